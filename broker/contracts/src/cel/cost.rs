//! Estimates the cost of nested loops. A payload's step budget grows linearly with its size, so a
//! quadratic program exhausts it on long lists.

use super::{
    program::{LoopKind, Node, Program},
    signatures::Function,
};

/// The approximate cost of finding a field in a small message.
const FIELD_STEPS: u64 = 6;

/// A list or a map of the payload.
#[derive(Clone, Copy)]
pub(crate) struct Collection {
    pub(crate) is_map: bool,
    /// The maximum number of elements that the rules allow.
    pub(crate) max: Option<u64>,
}

impl Program {
    /// The worst-case steps of its nested loops, or 0 if it has none. `collection` describes a
    /// field, or `this` for `None`.
    pub(crate) fn nested_steps(&self, collection: &dyn Fn(Option<u32>) -> Collection) -> u64 {
        Estimate { collection, lengths: Vec::new(), nested: 0 }.of(&self.root)
    }
}

struct Estimate<'e> {
    collection: &'e dyn Fn(Option<u32>) -> Collection,
    /// The maximum length of each enclosing loop's range, or `None` for a range that does not come
    /// from the payload.
    lengths: Vec<Option<u64>>,
    nested: u64,
}

/// The elements that a loop or a search goes through.
struct Range {
    /// The number of enclosing loops that they depend on.
    loops: usize,
    collection: Collection,
}

impl Estimate<'_> {
    fn of(mut self, root: &Node) -> u64 {
        self.steps(root);
        self.nested
    }

    /// The steps of a node, counting one iteration of each loop.
    fn steps(&mut self, node: &Node) -> u64 {
        1 + match node {
            Node::Constant(_) | Node::This | Node::Now | Node::Local(_) => 0,
            Node::Memoized { node, .. } => self.steps(node).min(1),
            Node::Field(target, _) | Node::HasField(target, _) => FIELD_STEPS + self.steps(target),
            Node::Not(operand) | Node::Negate(operand) | Node::Matches(operand, _) => {
                self.steps(operand)
            }
            Node::Member(left, right)
            | Node::HasMember(left, right)
            | Node::Index(left, right)
            | Node::Compare(_, left, right)
            | Node::Arithmetic(_, left, right) => self.steps(left) + self.steps(right),
            Node::In(element, collection) => {
                self.pass(self.range(collection).filter(|range| !range.collection.is_map), 1);
                self.steps(element) + self.steps(collection)
            }
            Node::Call(Function::Unique, operands) => {
                self.pass(self.range(&operands[0]), FIELD_STEPS);
                self.steps(&operands[0])
            }
            Node::List(parts)
            | Node::Map(parts)
            | Node::Call(_, parts)
            | Node::Logic { operands: parts, .. } => {
                parts.iter().map(|part| self.steps(part)).sum()
            }
            Node::Conditional(parts) => parts.iter().map(|part| self.steps(part)).sum(),
            Node::Loop(each) => {
                let before = self.steps(&each.range);
                let range = self.range(&each.range);
                self.lengths
                    .push(range.as_ref().map(|range| range.collection.max.unwrap_or(u64::MAX)));
                let round = self.steps(&each.condition)
                    + if let LoopKind::Collect(result) = &each.kind {
                        self.steps(result)
                    } else {
                        0
                    };
                self.lengths.pop();
                self.pass(range, round);
                before + round
            }
        }
    }

    /// Adds the cost of iterating a range that outer loops repeat. A range inside a loop's own
    /// element is not repeated by that loop.
    fn pass(&mut self, range: Option<Range>, round: u64) {
        let Some(range) = range else { return };
        if let Some(repeats) =
            self.lengths.iter().skip(range.loops).flatten().copied().reduce(u64::saturating_mul)
        {
            self.nested = self.nested.saturating_add(
                repeats
                    .saturating_mul(range.collection.max.unwrap_or(u64::MAX))
                    .saturating_mul(round),
            );
        }
    }

    /// Returns the range that `node` evaluates to, or `None` if its elements do not come from the
    /// payload.
    fn range(&self, node: &Node) -> Option<Range> {
        let unbounded = Collection { is_map: false, max: None };
        match node {
            Node::This => Some(Range { loops: 0, collection: (self.collection)(None) }),
            Node::Local(index) => Some(Range { loops: index + 1, collection: unbounded }),
            Node::Memoized { node, .. } => self.range(node),
            Node::Field(target, field) => {
                Some(Range { collection: (self.collection)(Some(*field)), ..self.range(target)? })
            }
            Node::Loop(each) => self.range(&each.range).map(|range| Range {
                collection: Collection { is_map: false, ..range.collection },
                ..range
            }),
            Node::Member(target, key) | Node::Index(target, key) => {
                let loops =
                    self.range(target)?.loops.max(self.range(key).map_or(0, |key| key.loops));
                Some(Range { loops, collection: unbounded })
            }
            Node::Call(_, operands) => {
                Some(Range { collection: unbounded, ..self.range(operands.first()?)? })
            }
            Node::Arithmetic(_, left, right) => Some(Range {
                collection: unbounded,
                ..self.range(left).or_else(|| self.range(right))?
            }),
            _ => None,
        }
    }
}
