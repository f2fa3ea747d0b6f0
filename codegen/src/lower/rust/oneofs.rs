//! Lists the fields of messages with a oneof, so that consumers can detect members that were added
//! later. `qwerq::__private::Oneofs` defines the format.

use std::collections::BTreeMap;

use prost_types::{DescriptorProto, FieldDescriptorProto};

use super::declared::{self, Declared};
use crate::ir::Model;

/// Returns a tuple for each field, by the full name of each message that has a oneof.
pub(super) fn tables(schema: &Model) -> BTreeMap<String, Vec<String>> {
    let mut tables = BTreeMap::new();
    for (name, declared) in schema.files.iter().flat_map(|file| declared::types(&file.proto)) {
        if let Declared::Message(message) = declared
            && message.field.iter().any(|field| oneof_of(message, field).is_some())
        {
            let rows = message.field.iter().map(|field| {
                let oneof = oneof_of(message, field).unwrap_or_default();
                format!("({}, {:?}, {oneof:?})", field.number(), field.name())
            });
            tables.insert(name, rows.collect());
        }
    }
    tables
}

fn oneof_of<'m>(message: &'m DescriptorProto, field: &FieldDescriptorProto) -> Option<&'m str> {
    let index = field.oneof_index.filter(|_| !field.proto3_optional())?;
    Some(message.oneof_decl.get(usize::try_from(index).ok()?)?.name())
}
