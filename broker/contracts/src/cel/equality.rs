//! [`Equality`]: recognizes the filters that compare one field with constants, such as
//! `region == "EU"`, so that many of them can share one read of that field.
//!
//! It only proves that a filter is false. Every other result comes from the evaluator.

use std::hash::BuildHasher as _;
use std::sync::Arc;

use rustc_hash::FxBuildHasher;

use super::program::{Comparison, Constant, Node, Program};
use crate::validator::tables::Tables;
use crate::values::{
    reader::{Message, Reader},
    steps::{STEPS_BASE, Steps},
    value::Value,
};

/// The maximum number of times that the condition reads its field.
///
/// A filter that runs out of steps fails instead of being false. So these reads together may use
/// half of a payload's steps, and the constants get the other half.
const READS_MAX: u64 = 64;

/// An upper bound for the steps of one comparison, apart from its field and the bytes of a text.
const COMPARISON_STEPS: usize = 8;

/// A condition without which a filter is false: a field has one of some values.
#[derive(Debug)]
pub struct Equality {
    tables: Arc<Tables>,
    path: Arc<str>,
    /// Evaluates to the field's value.
    field: Program,
    /// The sorted hashes of the values.
    hashes: Vec<u32>,
}

/// The comparisons of a condition.
#[derive(Default)]
struct Terms<'a> {
    /// The field indices of the path that each comparison reads.
    reads: Vec<Vec<u32>>,
    constants: Vec<&'a Constant>,
}

impl Equality {
    /// Returns the condition that a program begins with, if it has the form `field == constant`,
    /// `field in [constants]`, or several of those joined by `||`.
    pub(crate) fn of(tables: &Arc<Tables>, program: &Program) -> Option<Equality> {
        // A later operand of `&&` is not reached if an earlier one runs out of steps.
        let mut condition = &program.root;
        while let Node::Logic { decides: false, operands } = condition {
            condition = operands.first()?;
        }
        let mut terms = Terms::default();
        terms.add(condition)?;

        let indices = terms.reads.first()?;
        let mut steps = program.memos;
        let mut hashes = Vec::new();
        for constant in &terms.constants {
            let value = constant.value();
            steps += COMPARISON_STEPS + value.bytes().map_or(0, <[u8]>::len);
            hashes.push(hash(&value)?);
        }
        hashes.sort_unstable();
        let is_cheap = terms.reads.len() as u64 <= READS_MAX && steps as u64 <= STEPS_BASE / 4;
        if !is_cheap || terms.reads.iter().any(|other| other != indices) {
            return None;
        }

        let mut root = Node::This;
        let mut names = Vec::new();
        for &index in indices {
            root = Node::Field(Box::new(root), index);
            names.push(tables.field_name(tables.field(index)));
        }
        Some(Equality {
            tables: Arc::clone(tables),
            path: names.join(".").into(),
            field: Program { root, memos: 0, uses_now: false },
            hashes,
        })
    }

    /// Returns the path of the field, such as `customer.region`.
    #[must_use]
    pub fn path(&self) -> &Arc<str> {
        &self.path
    }

    /// Returns the hash of the field's value in a payload. It is valid for each condition with the
    /// same path and contract. Returns `None` if only the evaluator can judge this payload.
    #[must_use]
    pub fn hash_in(&self, payload: &[u8]) -> Option<u32> {
        let steps = Steps::new(Steps::for_filter(payload).left() / 2 / READS_MAX);
        let mut reader = Reader { tables: &self.tables, steps };
        let this = Value::Message(Message::new(0, payload));
        hash(&self.field.evaluate(&mut reader, &this, 0).ok()?)
    }

    /// Returns whether the filter is false for each payload whose value has this hash.
    #[must_use]
    #[inline]
    pub fn excludes(&self, hash: u32) -> bool {
        match self.hashes[..] {
            [only] => only != hash,
            _ => self.hashes.binary_search(&hash).is_err(),
        }
    }
}

impl<'a> Terms<'a> {
    /// Adds the comparisons of a node. Returns `None` if it consists of anything else.
    fn add(&mut self, node: &'a Node) -> Option<()> {
        let (field, constants) = match node {
            Node::Logic { decides: true, operands } => {
                return operands.iter().try_for_each(|operand| self.add(operand));
            }
            Node::Compare(Comparison::Equal, left, right) => match **left {
                Node::Constant(_) => (right, std::slice::from_ref(&**left)),
                _ => (left, std::slice::from_ref(&**right)),
            },
            Node::In(element, list) if let Node::List(nodes) = &**list => (element, &nodes[..]),
            _ => return None,
        };

        self.reads.push(field_indices(field)?);
        for node in constants {
            let Node::Constant(constant) = node else { return None };
            self.constants.push(constant);
        }
        Some(())
    }
}

/// Returns the fields that lead from the payload to a node, if it only selects fields.
fn field_indices(node: &Node) -> Option<Vec<u32>> {
    match node {
        Node::This => Some(Vec::new()),
        Node::Field(parent, index) => {
            let mut indices = field_indices(parent)?;
            indices.push(*index);
            Some(indices)
        }
        _ => None,
    }
}

/// Hashes a text, a whole number or a boolean. Equal values have the same hash, whatever their types.
#[expect(clippy::cast_possible_truncation, reason = "a collision only costs an evaluation")]
fn hash(value: &Value<'_>) -> Option<u32> {
    Some(FxBuildHasher.hash_one(value.key()?) as u32)
}
