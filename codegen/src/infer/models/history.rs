//! The messages that existed before this run, which queues may therefore hold.
//!
//! Only a new field may get a type that preserves its default. An existing one keeps its bytes, also
//! if it was deleted from the .proto file and only the lock still knows it.

use std::collections::BTreeMap;

use prost_reflect::FieldDescriptor;

use super::draft::{Element, FieldType, Label};
use super::numbers::element_name;
use super::outline::Outline;
use super::project::Project;
use crate::descriptor::qualified;

/// The types of a message's fields, by name.
pub(super) type Fields = BTreeMap<String, FieldType>;

/// The file and the lock, as they were before this run.
#[derive(Clone, Copy)]
pub(super) struct History<'a> {
    pub(super) outline: &'a Outline,
    pub(super) project: &'a Project,
}

impl History<'_> {
    /// Returns the fields of the message at `path`, or `None` if the message is new.
    pub(super) fn fields(self, path: &str) -> Option<Fields> {
        let full_name = qualified(&self.outline.package, path);
        let declared = self.outline.types.get(path);
        let locked =
            self.project.locked.iter().find_map(|pool| pool.get_message_by_name(&full_name));
        if declared.is_none() && locked.is_none() {
            return None;
        }

        let reserved = declared.map_or(&[][..], |declared| &declared.reserved_numbers);
        let mut fields = Fields::new();
        for field in locked.iter().flat_map(prost_reflect::MessageDescriptor::fields) {
            if !reserved.iter().any(|range| range.contains(&field.number().into())) {
                fields.insert(field.name().to_owned(), self.locked_type(&field));
            }
        }
        for member in self.outline.members(path) {
            if let Some(ty) = self.outline.field_type(path, member) {
                fields.insert(member.name.clone(), ty);
            }
        }
        Some(fields)
    }

    fn locked_type(self, field: &FieldDescriptor) -> FieldType {
        let kind = field.kind();
        let label = match kind.as_message() {
            Some(entry) if field.is_map() => {
                Label::Map(element_name(&entry.map_entry_key_field().kind()))
            }
            _ if field.is_list() => Label::Repeated,
            _ if field.field_descriptor_proto().proto3_optional() => Label::Optional,
            _ => Label::Plain,
        };

        let name = element_name(&kind);
        let element = match self.outline.path_in_package(&name) {
            Some(path) => Element::Local(path.to_owned()),
            None => Element::Named(name),
        };
        FieldType { label, element }
    }
}
