//! Names of the oneofs that the compiler makes for `optional` in proto3: `_id`, with as many `X` in
//! front as it takes to be free.

use std::collections::HashSet;

use prost_types::{DescriptorProto, FileDescriptorProto};

pub(super) fn name_synthetic(file: &mut FileDescriptorProto) {
    file.message_type.iter_mut().for_each(visit_message);
}

fn visit_message(message: &mut DescriptorProto) {
    message.nested_type.iter_mut().for_each(visit_message);
    let is_synthetic: HashSet<i32> = message
        .field
        .iter()
        .filter(|field| field.proto3_optional())
        .filter_map(|field| field.oneof_index)
        .collect();
    if is_synthetic.is_empty() {
        return;
    }

    let written = (0..)
        .zip(&message.oneof_decl)
        .filter(|(at, _)| !is_synthetic.contains(at))
        .map(|(_, oneof)| oneof.name().to_owned());
    let mut taken: HashSet<String> =
        message.field.iter().map(|field| field.name().to_owned()).chain(written).collect();
    for field in message.field.iter().filter(|field| field.proto3_optional()) {
        let mut name = if field.name().starts_with('_') {
            field.name().to_owned()
        } else {
            format!("_{}", field.name())
        };
        while !taken.insert(name.clone()) {
            name.insert(0, 'X');
        }
        let oneof =
            field.oneof_index.and_then(|at| message.oneof_decl.get_mut(usize::try_from(at).ok()?));
        if let Some(oneof) = oneof {
            oneof.name = Some(name);
        }
    }
}
