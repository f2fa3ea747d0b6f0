//! Carries edition data that prost's descriptor types cannot represent into the compiled file.
//!
//! The parser and the library that resolves names know proto2 only, so they get such a file as
//! proto2. `parse/editions.rs` fills an [`Edition`], and `link.rs` writes it into the result.

use std::collections::HashMap;

use prost::bytes::Bytes;
use prost::encoding::{WireType, encode_key, encode_varint};
use prost_types::{DescriptorProto, FieldDescriptorProto, SourceCodeInfo};
use qwerq_contracts::editions::{Syntax, Visibility};

use crate::descriptor::wire_fields::split;

// Fields of a file.
const DEPENDENCY: i32 = 3;
const OPTION_DEPENDENCY: i32 = 15;

// Fields of a message, and of an enum.
const NESTED_MESSAGE: u32 = 3;
const NESTED_ENUM: u32 = 4;
const MESSAGE_VISIBILITY: u32 = 11;
const ENUM_VISIBILITY: u32 = 6;

#[derive(Debug)]
pub(super) struct Edition {
    pub(super) syntax: Syntax,
    /// The number of trailing imports that are `import option`.
    pub(super) option_imports: usize,
    /// By the path of a message or enum.
    pub(super) visibility: HashMap<Vec<i32>, Visibility>,
    /// Whether the source has the comment that preserves source-retention options.
    pub(super) retains_options: bool,
}

impl Edition {
    /// Splits the option imports off `imports` and updates their source location paths.
    pub(super) fn take_option_imports(
        &self,
        imports: &mut Vec<String>,
        places: Option<&mut SourceCodeInfo>,
    ) -> Vec<String> {
        let option_imports = imports.split_off(imports.len().saturating_sub(self.option_imports));
        let first = i32::try_from(imports.len()).expect("the number of imports is limited");
        for location in places.into_iter().flat_map(|places| &mut places.location) {
            if let [DEPENDENCY, at] = location.path[..]
                && at >= first
            {
                location.path = vec![OPTION_DEPENDENCY, at - first];
            }
        }
        option_imports
    }

    /// Adds `export` and `local` to the raw messages and enums at the top level of a file.
    pub(super) fn add_visibility(&self, messages: &mut [Bytes], enums: &mut [Bytes]) {
        if self.visibility.is_empty() {
            return;
        }
        for (at, raw) in (0..).zip(messages) {
            *raw = self.message(&[4, at], raw).into();
        }
        for (at, raw) in (0..).zip(enums) {
            *raw = self.with_word(&[5, at], raw.to_vec(), ENUM_VISIBILITY).into();
        }
    }

    fn message(&self, path: &[i32], raw: &[u8]) -> Vec<u8> {
        let mut out = Vec::with_capacity(raw.len());
        let mut messages = 0..;
        let mut enums = 0..;
        for field in split(raw).expect("the library's own output decodes") {
            let inner = |at: Option<i32>| {
                [path, &[field.number.cast_signed(), at.unwrap_or_default()]].concat()
            };
            let content = match (field.number, field.content) {
                (NESTED_MESSAGE, Some(raw)) => self.message(&inner(messages.next()), raw),
                (NESTED_ENUM, Some(raw)) => {
                    self.with_word(&inner(enums.next()), raw.to_vec(), ENUM_VISIBILITY)
                }
                _ => {
                    out.extend_from_slice(field.whole);
                    continue;
                }
            };
            prost::encoding::bytes::encode(field.number, &content, &mut out);
        }
        self.with_word(path, out, MESSAGE_VISIBILITY)
    }

    fn with_word(&self, path: &[i32], mut raw: Vec<u8>, number: u32) -> Vec<u8> {
        if let Some(visibility) = self.visibility.get(path) {
            encode_key(number, WireType::Varint, &mut raw);
            encode_varint(*visibility as u64, &mut raw);
        }
        raw
    }
}

/// Copies the features of each map to its key and its value, as protoc does.
pub(super) fn copy_features_to_map_entries(message: &mut DescriptorProto) {
    let fields: HashMap<&str, &FieldDescriptorProto> = message
        .field
        .iter()
        .filter(|field| field.r#type.is_some())
        .map(|field| (field.type_name(), field))
        .collect();
    for nested in &mut message.nested_type {
        let is_entry = nested.options.as_ref().is_some_and(|options| options.map_entry());
        let Some(map) = fields.get(nested.name()).filter(|_| is_entry) else {
            copy_features_to_map_entries(nested);
            continue;
        };
        for option in map.options.iter().flat_map(|options| &options.uninterpreted_option) {
            if option
                .name
                .first()
                .is_some_and(|part| part.name_part == "features" && !part.is_extension)
            {
                for field in &mut nested.field {
                    field.options.get_or_insert_default().uninterpreted_option.push(option.clone());
                }
            }
        }
    }
}
