//! Matches the field paths of a `subset`, such as `lines.article`, with the fields of a message.

use prost_types::{DescriptorProto, FieldDescriptorProto};
use qwerq_contracts::default_json_name;

/// Returns the rest of each path that begins with the field. An empty rest selects all of it.
pub(super) fn paths_below<'p>(
    paths: &[&'p str],
    message: &DescriptorProto,
    field: &FieldDescriptorProto,
) -> Vec<&'p str> {
    paths
        .iter()
        .map(|path| path.split_once('.').unwrap_or((path, "")))
        .filter(|(step, _)| selects(step, message, field))
        .map(|(_, rest)| rest)
        .collect()
}

/// Returns whether a step of a path is the field's name, its JSON name or the name of its oneof.
fn selects(step: &str, message: &DescriptorProto, field: &FieldDescriptorProto) -> bool {
    let oneof = field.oneof_index.and_then(|at| message.oneof_decl.get(usize::try_from(at).ok()?));
    let is_json_name = match &field.json_name {
        Some(name) => name == step,
        None => default_json_name(field.name()) == step,
    };
    field.name() == step || is_json_name || oneof.is_some_and(|oneof| oneof.name() == step)
}
