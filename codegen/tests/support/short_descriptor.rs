//! The short form of wire.proto's descriptor, which the TypeScript runtime carries: half as long
//! when it is compressed.
//!
//! A line for each message, `Publish queueI itemsK*.PublishItem atomicH`: its name and its fields.
//! A field has its JSON name, which compresses well because the client's code uses it too. Behind
//! it stand its type (the letter with that place in the alphabet), its number unless it follows the
//! one before, and a mark: `*` repeated, `?` optional, `%` a map from text to text. Then `.MESSAGE`
//! if it has a message type, and `|ONEOF` if it is in one. There are no enums.
//! `sdk-templates/typescript/runtime/src/wire_file.ts` reads it.

use prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorProto, field_descriptor_proto::Label,
};

/// The short form.
///
/// # Panics
/// When the file has what the form cannot say.
pub(crate) fn short(file: &FileDescriptorProto) -> String {
    assert!(file.enum_type.is_empty(), "the form has no enums");
    file.message_type.iter().map(message).collect::<Vec<_>>().join("\n")
}

fn message(message: &DescriptorProto) -> String {
    let mut text = message.name().to_owned();
    let mut before = 0;
    for field in &message.field {
        let json_name = field.json_name();
        assert!(json_name.chars().all(|c| c.is_ascii_alphabetic()), "the form has only letters");
        text += &format!(
            " {json_name}{}",
            char::from(b'@' + u8::try_from(field.r#type.expect("a type")).expect("18 types"))
        );
        if field.number() != before + 1 {
            text += &field.number().to_string();
        }
        before = field.number();
        text += &rest(message, field);
    }
    text
}

fn rest(message: &DescriptorProto, field: &FieldDescriptorProto) -> String {
    let word = field.type_name().trim_start_matches(".qwerq.v1");
    match field.oneof_index {
        _ if word.starts_with(&format!(".{}.", message.name())) => "%".to_owned(),
        Some(_) if field.proto3_optional() => format!("?{word}"),
        Some(oneof) => format!(
            "{word}|{}",
            message.oneof_decl[usize::try_from(oneof).expect("an index")].name()
        ),
        None if field.label() == Label::Repeated => format!("*{word}"),
        None => word.to_owned(),
    }
}
