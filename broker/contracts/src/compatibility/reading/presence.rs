//! Finds the payloads with a zero that reads as unset, because its field has gained presence.

use super::narrowing::Check;
use super::{Difference, Reading};
use crate::raw_fields::{RawFields, RawValue};

impl Reading {
    /// Returns a field among `wanted` that has gained presence, and that the payload omits. Its
    /// writer has then meant zero, false or empty.
    #[must_use]
    pub fn first_unset(&self, payload: &[u8], wanted: &[Difference]) -> Option<&Difference> {
        if self.gained_presence.is_empty() {
            return None;
        }
        let mut open = vec![(0, payload)];
        while let Some((pair, message)) = open.pop() {
            let mut absent = self.presence_checks.get(&pair).cloned().unwrap_or_default();
            for field in RawFields::new(message) {
                absent.retain(|(number, _)| *number != field.number);
                if let Some(Check::Message(inner)) = self.member_checks.0.get(&(pair, field.number))
                    && let RawValue::Bytes(bytes) | RawValue::Group(bytes) = field.value
                {
                    open.push((*inner, bytes));
                }
            }
            let mut found = absent.iter().map(|(_, index)| &self.gained_presence[*index]);
            if let Some(difference) = found.find(|difference| wanted.contains(difference)) {
                return Some(difference);
            }
        }
        None
    }
}
