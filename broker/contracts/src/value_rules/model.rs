//! The compiled rules of a message and of its fields.

use std::sync::Arc;

use super::standard::Test;
use crate::cel::{error::printable, program::Program};

#[derive(Debug, Default)]
pub(super) struct MessageRules {
    /// Its own expressions.
    pub(super) own: Arc<Checks>,
    pub(super) groups: Vec<Group>,
    /// The fields that have rules or contain messages with rules, in declaration order.
    pub(super) fields: Vec<FieldRules>,
}

/// Fields of which at most one may be set.
#[derive(Debug)]
pub(super) struct Group {
    /// The name of the oneof, or `None` for the rule `(buf.validate.message).oneof`.
    pub(super) oneof: Option<Box<str>>,
    /// Indices in the tables.
    pub(super) members: Vec<u32>,
    /// Whether one must be set.
    pub(super) required: bool,
}

#[derive(Debug)]
pub(super) struct FieldRules {
    /// The field in the tables.
    pub(super) index: u32,
    pub(super) required: bool,
    /// Whether the rules apply only to a field that is set. Otherwise they also check its default,
    /// or the empty list.
    pub(super) only_if_set: bool,
    /// For the value of a singular field, or for a list or a map as a whole.
    pub(super) whole: Arc<Checks>,
    pub(super) keys: Arc<Checks>,
    /// For the elements of a list, or the values of a map.
    pub(super) items: Arc<Checks>,
    /// The type of the messages in the field, if their rules are to be checked.
    pub(super) inner: Option<u32>,
}

/// The rules for one value.
#[derive(Debug, Default)]
pub(super) struct Checks {
    /// Whether zero and the empty string are exempt from the rules.
    pub(super) ignores_zero: bool,
    /// The labels are in a parallel vector, because the fast walk reads only the tests.
    pub(super) tests: Vec<Test>,
    pub(super) labels: Vec<Label>,
    pub(super) expressions: Vec<(Program, Label)>,
}

/// The id, path and message that a violation of the rule reports.
#[derive(Debug, Clone)]
pub(super) struct Label {
    pub(super) id: String,
    /// The rule's path in its field's options, such as `repeated.items.string.min_len`.
    pub(super) path: String,
    pub(super) message: String,
}

impl FieldRules {
    /// Whether it has rules besides those of the messages in it.
    pub(super) fn has_own(&self) -> bool {
        self.required || !self.whole.is_empty() || !self.keys.is_empty() || !self.items.is_empty()
    }
}

impl Checks {
    pub(super) fn is_empty(&self) -> bool {
        self.tests.is_empty() && self.expressions.is_empty()
    }
}

impl Label {
    pub(super) const MESSAGE_CHARS_MAX: usize = 500;
    const ID_CHARS_MAX: usize = 200;

    pub(super) fn new(id: &str, path: &str, message: &str) -> Label {
        let id = printable(id, Label::ID_CHARS_MAX);
        let path = printable(path, Label::MESSAGE_CHARS_MAX);
        Label { id, path, message: printable(message, Label::MESSAGE_CHARS_MAX) }
    }
}
