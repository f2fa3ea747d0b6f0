//! Checks that two programs, compiled for two versions of a contract, return the same results on
//! the old version's payloads.
//!
//! It walks both programs in lockstep. Compiled programs no longer contain formatting or the names
//! of fields and variables. `values/difference.rs` compares the fields that they read.

use super::{
    program::{Constant, Loop, LoopKind, Node, Program},
    signatures::Function,
};
use crate::raw_fields::{RawFields, RawValue};
use crate::values::difference::{Equivalence, Use, Versions};

/// The error for programs that differ in themselves, and not only in the fields that they read.
pub(crate) const OTHER_MEANING: &str = "a name or constant in the expression changes its meaning";

impl Program {
    /// Checks that `new` returns the same result. Returns how the program uses `this`, so that the
    /// caller can compare that value.
    pub(crate) fn means_the_same(
        &self,
        new: &Program,
        versions: &mut Versions<'_>,
    ) -> Result<Use, String> {
        let mut walk = EquivalenceWalk::new(versions);
        walk.node(&self.root, &new.root, Use::Compares).and_then(|()| walk.end())
    }

    /// The conditions that a rule joins with `&&`.
    pub(crate) fn conditions(&self) -> impl Iterator<Item = Condition<'_>> {
        match &self.root {
            Node::Logic { decides: false, operands } => operands.iter().map(Condition),
            root => std::slice::from_ref(root).iter().map(Condition),
        }
    }
}

/// One conjunct of a rule. Every accepted value satisfies it.
#[derive(Clone, Copy)]
pub(crate) struct Condition<'p>(&'p Node);

impl Condition<'_> {
    /// Checks that `new` accepts the same values. Returns how the condition uses `this`, so that
    /// the caller can compare that value.
    pub(crate) fn accepts_the_same(
        self,
        new: Condition<'_>,
        versions: &mut Versions<'_>,
    ) -> Result<Use, String> {
        let mut walk = EquivalenceWalk::new(versions);
        walk.verdict(self.0, new.0).and_then(|()| walk.end())
    }
}

struct EquivalenceWalk<'w, 't> {
    versions: &'w mut Versions<'t>,
    this: Use,
    /// How the variables of the loops are used, the outermost first.
    locals: Vec<Use>,
    /// Whether two constants differ. The walk continues, because a changed field may provide a more
    /// precise reason.
    has_other_constant: bool,
}

impl<'w, 't> EquivalenceWalk<'w, 't> {
    fn new(versions: &'w mut Versions<'t>) -> EquivalenceWalk<'w, 't> {
        EquivalenceWalk {
            versions,
            this: Use::Selects,
            locals: Vec::new(),
            has_other_constant: false,
        }
    }

    fn end(&self) -> Result<Use, String> {
        if self.has_other_constant { Err(OTHER_MEANING.to_owned()) } else { Ok(self.this) }
    }

    /// Compares the results of two rules. Any non-empty string is a violation, whatever its text.
    fn verdict(&mut self, old: &Node, new: &Node) -> Equivalence {
        match (old, new) {
            (Node::Constant(Constant::String(old)), Node::Constant(Constant::String(new)))
                if old.is_empty() == new.is_empty() =>
            {
                Ok(())
            }
            (Node::Conditional(old), Node::Conditional(new)) => {
                self.node(&old[0], &new[0], Use::Compares)?;
                self.verdict(&old[1], &new[1]).and_then(|()| self.verdict(&old[2], &new[2]))
            }
            _ => self.node(old, new, Use::Compares),
        }
    }

    fn node(&mut self, old: &Node, new: &Node, used: Use) -> Equivalence {
        self.versions.charge(10)?;
        match (old, new) {
            (Node::Memoized { node, .. }, _) => self.node(node, new, used),
            (_, Node::Memoized { node, .. }) => self.node(old, node, used),
            (Node::Constant(old), Node::Constant(new)) => {
                self.has_other_constant |= old != new && format!("{old:?}") != format!("{new:?}");
                Ok(())
            }
            (Node::This, Node::This) => {
                self.this = self.this.max(used);
                Ok(())
            }
            (Node::Now, Node::Now) => Ok(()),
            (Node::Local(old), Node::Local(new)) if old == new => {
                self.locals[*old] = self.locals[*old].max(used);
                Ok(())
            }
            (Node::Field(old, before), Node::Field(new, after)) => {
                self.field(old, new, [*before, *after], used)
            }
            (Node::HasField(old, before), Node::HasField(new, after)) => self
                .field(old, new, [*before, *after], Use::Selects)
                .and_then(|()| self.versions.presence([*before, *after])),
            (Node::Member(old, before), Node::Member(new, after))
            | (Node::HasMember(old, before), Node::HasMember(new, after)) => {
                // A name that is computed at run time can select any field.
                self.node(
                    old,
                    new,
                    if matches!(**before, Node::Constant(_)) { used } else { Use::Calculates },
                )?;
                self.node(before, after, Use::Compares)
            }
            (Node::Index(old, before), Node::Index(new, after)) => {
                self.node(old, new, used).and_then(|()| self.node(before, after, Use::Compares))
            }
            (Node::List(old), Node::List(new)) | (Node::Map(old), Node::Map(new)) => {
                self.all(old, new, used.max(Use::Compares))
            }
            (Node::Not(old), Node::Not(new)) | (Node::Negate(old), Node::Negate(new)) => {
                self.node(old, new, Use::Calculates)
            }
            (
                Node::Logic { decides: a, operands: old },
                Node::Logic { decides: b, operands: new },
            ) if a == b => self.all(old, new, Use::Compares),
            (Node::Conditional(old), Node::Conditional(new)) => {
                self.all(&**old, &**new, used.max(Use::Compares))
            }
            (Node::Compare(a, left, right), Node::Compare(b, new_left, new_right)) if a == b => {
                self.node(left, new_left, Use::Compares)
                    .and_then(|()| self.node(right, new_right, Use::Compares))
            }
            (Node::In(left, right), Node::In(new_left, new_right)) => {
                // A constant is never a message, so `in` compares it only with keys or scalars.
                let searches =
                    if matches!(**left, Node::Constant(_)) { Use::Selects } else { Use::Compares };
                self.node(left, new_left, Use::Compares)
                    .and_then(|()| self.node(right, new_right, searches))
            }
            (Node::Arithmetic(a, left, right), Node::Arithmetic(b, new_left, new_right))
                if a == b =>
            {
                self.node(left, new_left, Use::Calculates)
                    .and_then(|()| self.node(right, new_right, Use::Calculates))
            }
            (Node::Call(a, old), Node::Call(b, new)) if a == b => self.all(
                old,
                new,
                if *a == Function::Size { Use::Selects } else { Use::Calculates },
            ),
            (Node::Matches(old, a), Node::Matches(new, b)) if a.text() == b.text() => {
                self.node(old, new, Use::Compares)
            }
            (Node::Loop(old), Node::Loop(new)) => self.each(old, new, used),
            _ => Err(OTHER_MEANING.to_owned()),
        }
    }

    fn all(&mut self, old: &[Node], new: &[Node], used: Use) -> Equivalence {
        if old.len() != new.len() {
            return Err(OTHER_MEANING.to_owned());
        }
        old.iter().zip(new).try_for_each(|(old, new)| self.node(old, new, used))
    }

    fn field(&mut self, old: &Node, new: &Node, fields: [u32; 2], used: Use) -> Equivalence {
        // This is `rule` of a predefined rule. The rules beside it do not matter, and neither does
        // its number.
        if let (
            Node::Constant(Constant::Message(_, old)),
            Node::Constant(Constant::Message(_, new)),
        ) = (old, new)
        {
            self.versions.charge(old.len() + new.len())?;
            let before = self.versions.old.field(fields[0]);
            let after = self.versions.new.field(fields[1]);
            self.has_other_constant |= before.kind != after.kind
                || !occurrences(old, before.number).eq(occurrences(new, after.number));
            return Ok(());
        }
        self.node(old, new, Use::Selects).and_then(|()| self.versions.field(fields, used))
    }

    fn each(&mut self, old: &Loop, new: &Loop, used: Use) -> Equivalence {
        self.locals.push(Use::Selects);
        self.node(&old.condition, &new.condition, Use::Compares)?;
        match (&old.kind, &new.kind) {
            (LoopKind::Collect(old), LoopKind::Collect(new)) => self.node(old, new, used)?,
            (LoopKind::All, LoopKind::All)
            | (LoopKind::Exists, LoopKind::Exists)
            | (LoopKind::ExistsOne, LoopKind::ExistsOne) => {}
            _ => return Err(OTHER_MEANING.to_owned()),
        }
        let of_elements = self.locals.pop().expect("the loop has added its variable");
        self.node(&old.range, &new.range, of_elements)
    }
}

fn occurrences(message: &[u8], number: u32) -> impl Iterator<Item = RawValue<'_>> {
    RawFields::new(message).filter(move |field| field.number == number).map(|field| field.value)
}
