//! Builds the protocol classes that type a consumed subset in a strict output.
//!
//! At run time the body is an ordinary message. Its protocol has only the fields that are read.

use prost_types::{
    DescriptorProto, FieldDescriptorProto,
    field_descriptor_proto::{Label, Type as Kind},
};
use qwerq_sdk_templates::python::SubsetView;

use super::{
    clients::Clients,
    fields::{field_methods, is_message, map_entry, scalar},
    names::is_keyword,
    types::MESSAGE_MEMBERS,
};
use crate::lower::subset::paths_below;

impl Clients<'_> {
    /// Adds the protocol `name` for the `paths` of a message, and those of its nested subsets.
    pub(super) fn subset(&mut self, name: &str, full_name: &str, paths: &[&str]) {
        let (file, message) = self
            .types
            .message(self.files, full_name)
            .expect("every contract's types were found when the schema was resolved");
        let mut read = Vec::new();
        let mut fields = Vec::new();
        for field in &message.field {
            let below = paths_below(paths, message, field);
            if below.is_empty() {
                continue;
            }

            read.push(field.clone());
            if !is_keyword(field.name()) && !MESSAGE_MEMBERS.contains(&field.name()) {
                let nested = format!("{name}__{}", field.name());
                let annotation = self.annotation(&nested, message, field, &below);
                fields.push((field.name().to_owned(), annotation));
            }
        }

        self.subsets.push(SubsetView {
            name: name.to_owned(),
            message: full_name.trim_start_matches('.').to_owned(),
            fields,
            methods: field_methods(file, message, &read, "_builtins.bool"),
        });
    }

    /// Returns a field's read-only type. `nested` names its protocol if only parts of it are read.
    fn annotation(
        &mut self,
        nested: &str,
        message: &DescriptorProto,
        field: &FieldDescriptorProto,
        below: &[&str],
    ) -> String {
        if let Some((key, value)) = map_entry(message, field) {
            let value = self.element(nested, value, below);
            return format!("_typing.Mapping[_builtins.{}, {value}]", scalar(key));
        }
        let element = self.element(nested, field, below);
        match field.label() {
            Label::Repeated => format!("_typing.Sequence[{element}]"),
            Label::Optional | Label::Required => element,
        }
    }

    fn element(&mut self, nested: &str, field: &FieldDescriptorProto, below: &[&str]) -> String {
        let type_name = field.type_name();
        match field.r#type() {
            Kind::Enum if self.types.is_mapped(self.files, type_name) => "_typing.Any".to_owned(),
            Kind::Enum => format!("{}.ValueType", self.class(type_name)),
            _ if !is_message(field) => format!("_builtins.{}", scalar(field)),
            _ if below.contains(&"") => self.class(type_name),
            _ => {
                self.subset(nested, type_name, below);
                nested.to_owned()
            }
        }
    }
}
