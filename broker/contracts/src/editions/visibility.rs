//! The syntax that edition 2024 adds: `import option`, and `export` or `local` before a type.
//!
//! The linker does not read these fields, so they cannot keep a stored contract from loading.

use std::collections::HashMap;

use prost::{DecodeError, Message};

use crate::descriptors::link::join;

/// `google.protobuf.SymbolVisibility`: the `local` or `export` keyword of a message or enum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Visibility {
    /// Only its own file can use the type.
    Local = 1,
    /// Other files can use it too.
    Export = 2,
}

#[derive(Clone, PartialEq, Message)]
struct File {
    #[prost(string, tag = "2")]
    package: String,
    #[prost(string, repeated, tag = "15")]
    option_imports: Vec<String>,
    #[prost(message, repeated, tag = "4")]
    messages: Vec<MessageType>,
    #[prost(message, repeated, tag = "5")]
    enums: Vec<EnumType>,
}

#[derive(Clone, PartialEq, Message)]
struct MessageType {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(int32, tag = "11")]
    visibility: i32,
    #[prost(message, repeated, tag = "3")]
    messages: Vec<MessageType>,
    #[prost(message, repeated, tag = "4")]
    enums: Vec<EnumType>,
}

#[derive(Clone, PartialEq, Message)]
struct EnumType {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(int32, tag = "6")]
    visibility: i32,
}

/// A file's option imports and visibility keywords.
#[derive(Debug, Default)]
pub(crate) struct Additions {
    /// The files of `import option`.
    pub(crate) option_imports: Vec<String>,
    /// The visibility of each type that is declared with `export` or `local`, by full name.
    pub(crate) visibility: HashMap<String, Visibility>,
}

impl Additions {
    /// Reads a raw FileDescriptorProto.
    pub(crate) fn read(raw_file: &[u8]) -> Result<Additions, DecodeError> {
        let file = File::decode(raw_file)?;
        let mut additions =
            Additions { option_imports: file.option_imports, visibility: HashMap::new() };
        additions.add(&file.package, &file.messages, &file.enums);
        Ok(additions)
    }

    fn add(&mut self, scope: &str, messages: &[MessageType], enums: &[EnumType]) {
        let types = messages
            .iter()
            .map(|own| (&own.name, own.visibility))
            .chain(enums.iter().map(|own| (&own.name, own.visibility)));
        for (name, number) in types {
            let visibility = [Visibility::Local, Visibility::Export]
                .into_iter()
                .find(|known| *known as i32 == number);
            self.visibility.extend(visibility.map(|visibility| (join(scope, name), visibility)));
        }
        for message in messages {
            self.add(&join(scope, &message.name), &message.messages, &message.enums);
        }
    }
}
