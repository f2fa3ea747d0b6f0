//! A builder for the standard rules of one type, such as those in a `StringRules`. It records which
//! fields were read; the others are predefined rules.

use super::options::{each, present};
use crate::raw_fields::varint;
use crate::value_rules::standard::Test;

pub(super) struct Draft<'o> {
    /// The name of the type in rule ids, such as `string`.
    pub(super) kind: &'static str,
    pub(super) options: &'o [u8],
    pub(super) rules: Vec<Rule>,
    /// The field number of each invalid rule, with the reason.
    pub(super) invalid_rules: Vec<(u32, String)>,
    known: Vec<u32>,
}

pub(super) struct Rule {
    /// The number and the name of its field.
    pub(super) number: u32,
    pub(super) name: &'static str,
    /// The number of options that it covers. A lower and an upper bound form one rule.
    pub(super) options: usize,
    /// Each test with its id, excluding the type prefix, and its message.
    pub(super) tests: Vec<(Test, String, String)>,
}

impl<'o> Draft<'o> {
    pub(super) fn new(kind: &'static str, options: &'o [u8]) -> Draft<'o> {
        Draft { kind, options, rules: Vec::new(), invalid_rules: Vec::new(), known: Vec::new() }
    }

    /// Adds a rule whose id is its name.
    pub(super) fn add(&mut self, number: u32, name: &'static str, test: Test, message: String) {
        self.rules.push(Rule {
            number,
            name,
            options: 1,
            tests: vec![(test, name.to_owned(), message)],
        });
    }

    pub(super) fn knows(&mut self, numbers: &[u32]) {
        self.known.extend(numbers);
    }

    pub(super) fn varint(&mut self, number: u32) -> Option<u64> {
        self.known.push(number);
        varint(self.options, number)
    }

    pub(super) fn flag(&mut self, number: u32) -> bool {
        self.varint(number).is_some_and(|value| value != 0)
    }

    pub(super) fn bytes(&mut self, number: u32) -> Option<&'o [u8]> {
        self.list(number).pop()
    }

    pub(super) fn list(&mut self, number: u32) -> Vec<&'o [u8]> {
        self.known.push(number);
        each(self.options, number).collect()
    }

    /// The numbers of the fields that are set and were not read.
    pub(super) fn others(&self) -> Vec<u32> {
        present(self.options).into_iter().filter(|number| !self.known.contains(number)).collect()
    }
}

/// Formats a list for an error message. Only 200 values are included, because the message is
/// truncated before that.
pub(super) fn shown_list(values: impl IntoIterator<Item = String>) -> String {
    format!("[{}]", values.into_iter().take(200).collect::<Vec<_>>().join(", "))
}
