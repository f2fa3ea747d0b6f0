//! Tracks the nested types that remain to be printed. Map entries and groups are printed with their
//! field, and other types in declaration order.

use std::collections::HashMap;

use prost_types::{DescriptorProto, FieldDescriptorProto, field_descriptor_proto::Type};

use super::{is_entry, join};

/// Nested types, in the order of the descriptor.
pub(super) struct Nested<'a> {
    /// The types that remain to be printed. Printed ones are `None`.
    waiting: Vec<Option<&'a DescriptorProto>>,
    /// All types before this index are written, except map entries.
    next: usize,
    /// The index of each type, by full name.
    places: HashMap<String, usize>,
}

impl<'a> Nested<'a> {
    pub(super) fn new(scope: &str, types: &'a [DescriptorProto]) -> Nested<'a> {
        let places =
            types.iter().enumerate().map(|(at, nested)| (join(scope, nested.name()), at)).collect();
        Nested { waiting: types.iter().map(Some).collect(), next: 0, places }
    }

    /// The index of the type that is written inline with the field: a map entry or a group.
    fn own_type(&self, field: &FieldDescriptorProto) -> Option<usize> {
        let at = *self.places.get(field.type_name().trim_start_matches('.'))?;
        let nested = self.waiting[at]?;
        (field.r#type() == Type::Group || is_entry(nested)).then_some(at)
    }

    /// Takes the types that precede the field's inline type. Writing them first preserves the
    /// declaration order.
    pub(super) fn take_before_own_type(
        &mut self,
        field: &FieldDescriptorProto,
    ) -> Vec<&'a DescriptorProto> {
        let Some(at) = self.own_type(field).filter(|at| *at > self.next) else { return Vec::new() };
        let before = self.waiting[self.next..at]
            .iter_mut()
            .filter(|nested| nested.is_some_and(|nested| !is_entry(nested)));
        let before = before.filter_map(Option::take).collect();
        self.next = at;
        before
    }

    /// Takes the type that is written with the field, if there is one.
    pub(super) fn take_own_type(
        &mut self,
        field: &FieldDescriptorProto,
    ) -> Option<&'a DescriptorProto> {
        self.own_type(field).and_then(|at| self.waiting[at].take())
    }

    /// Returns the types that have not been printed.
    pub(super) fn rest(self) -> impl Iterator<Item = &'a DescriptorProto> {
        self.waiting.into_iter().flatten()
    }
}
