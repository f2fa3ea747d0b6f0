//! Translates the source locations of options. The parser indexes them by source order, but
//! descriptor sets index them by field number.

use std::collections::HashMap;

use prost_reflect::{DescriptorPool, Kind, MessageDescriptor};
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FileDescriptorProto, SourceCodeInfo, UninterpretedOption,
};
use qwerq_contracts::for_each_candidate;

use crate::descriptor::qualified;

/// Number of `uninterpreted_option` in every options message.
const UNINTERPRETED_OPTION: i32 = 999;

/// The options of one file.
pub(super) struct OptionPlaces<'a> {
    pool: &'a DescriptorPool,
    file: &'a FileDescriptorProto,
    /// The field path that each option sets, keyed by the path of its options message.
    known: HashMap<Vec<i32>, Vec<Vec<i32>>>,
}

/// The uninterpreted options of one element.
struct Written<'a> {
    /// The name of the options message in `google.protobuf`.
    kind: &'static str,
    scope: String,
    options: &'a [UninterpretedOption],
}

impl<'a> OptionPlaces<'a> {
    /// `file` has its options as they were written; `pool` holds it with all that it imports.
    pub(super) fn new(pool: &'a DescriptorPool, file: &'a FileDescriptorProto) -> OptionPlaces<'a> {
        OptionPlaces { pool, file, known: HashMap::new() }
    }

    /// Rewrites location paths to their descriptor set form.
    pub(super) fn resolved(mut self, mut places: SourceCodeInfo) -> SourceCodeInfo {
        for location in &mut places.location {
            for at in 0..location.path.len().saturating_sub(1) {
                if location.path[at] == UNINTERPRETED_OPTION
                    && let Some(sets) = self.sets(&location.path[..at], location.path[at + 1])
                {
                    location.path.splice(at..at + 2, sets);
                    break;
                }
            }
        }
        places
    }

    /// Returns the field path that an option sets, including the index for a repeated field.
    fn sets(&mut self, options: &[i32], at: i32) -> Option<Vec<i32>> {
        if !self.known.contains_key(options) {
            let sets = written(self.file, options)
                .map(|written| self.all_set(&written))
                .unwrap_or_default();
            self.known.insert(options.to_vec(), sets);
        }
        self.known[options].get(usize::try_from(at).ok()?).cloned()
    }

    fn all_set(&self, written: &Written<'_>) -> Vec<Vec<i32>> {
        let kind = format!("google.protobuf.{}", written.kind);
        let options = self
            .pool
            .get_message_by_name(&kind)
            .or_else(|| DescriptorPool::global().get_message_by_name(&kind));
        let mut lengths: HashMap<Vec<i32>, i32> = HashMap::new();
        let sets = written.options.iter().map(|option| {
            let mut numbers = Vec::new();
            let mut message = options.clone();
            let mut is_list = false;
            for part in &option.name {
                let Some(within) = message.take() else { break };
                let (number, kind, list) = match part.is_extension {
                    true => self.extension(&written.scope, &part.name_part)?,
                    false => {
                        let field = within.get_field_by_name(&part.name_part)?;
                        (field.number(), field.kind(), field.is_list())
                    }
                };
                numbers.push(i32::try_from(number).ok()?);
                is_list = list;
                message = message_of(kind);
            }

            if is_list {
                let length = lengths.entry(numbers.clone()).or_default();
                numbers.push(*length);
                *length += 1;
            }
            Some(numbers)
        });
        sets.map(Option::unwrap_or_default).collect()
    }

    fn extension(&self, scope: &str, name: &str) -> Option<(u32, Kind, bool)> {
        let mut found = None;
        for_each_candidate(scope, name, |meaning| {
            if found.is_none() {
                found = self.pool.get_extension_by_name(meaning);
            }
        });
        found.map(|extension| (extension.number(), extension.kind(), extension.is_list()))
    }
}

fn message_of(kind: Kind) -> Option<MessageDescriptor> {
    match kind {
        Kind::Message(message) => Some(message),
        _ => None,
    }
}

/// Returns the uninterpreted options at `path`, if any.
fn written<'a>(file: &'a FileDescriptorProto, path: &[i32]) -> Option<Written<'a>> {
    let package = file.package();
    let (kind, scope, options) = match *path {
        [8] => ("FileOptions", package.to_owned(), &file.options.as_ref()?.uninterpreted_option),
        [4, at, ref rest @ ..] => {
            return find_in_message(package, item(&file.message_type, at)?, rest);
        }
        [5, at, ref rest @ ..] => return find_in_enum(package, item(&file.enum_type, at)?, rest),
        [6, at, ref rest @ ..] => {
            let service = item(&file.service, at)?;
            let scope = qualified(package, service.name());
            match *rest {
                [3] => ("ServiceOptions", scope, &service.options.as_ref()?.uninterpreted_option),
                [2, at, 4] => (
                    "MethodOptions",
                    scope,
                    &item(&service.method, at)?.options.as_ref()?.uninterpreted_option,
                ),
                _ => return None,
            }
        }
        [7, at, 8] => (
            "FieldOptions",
            package.to_owned(),
            &item(&file.extension, at)?.options.as_ref()?.uninterpreted_option,
        ),
        _ => return None,
    };
    Some(Written { kind, scope, options })
}

fn find_in_message<'a>(
    scope: &str,
    message: &'a DescriptorProto,
    path: &[i32],
) -> Option<Written<'a>> {
    let scope = qualified(scope, message.name());
    let (kind, options) = match *path {
        [7] => ("MessageOptions", &message.options.as_ref()?.uninterpreted_option),
        [2, at, 8] => {
            ("FieldOptions", &item(&message.field, at)?.options.as_ref()?.uninterpreted_option)
        }
        [6, at, 8] => {
            ("FieldOptions", &item(&message.extension, at)?.options.as_ref()?.uninterpreted_option)
        }
        [8, at, 2] => {
            ("OneofOptions", &item(&message.oneof_decl, at)?.options.as_ref()?.uninterpreted_option)
        }
        [5, at, 3] => (
            "ExtensionRangeOptions",
            &item(&message.extension_range, at)?.options.as_ref()?.uninterpreted_option,
        ),
        [3, at, ref rest @ ..] => {
            return find_in_message(&scope, item(&message.nested_type, at)?, rest);
        }
        [4, at, ref rest @ ..] => return find_in_enum(&scope, item(&message.enum_type, at)?, rest),
        _ => return None,
    };
    Some(Written { kind, scope, options })
}

fn find_in_enum<'a>(
    scope: &str,
    enumeration: &'a EnumDescriptorProto,
    path: &[i32],
) -> Option<Written<'a>> {
    let (kind, options) = match *path {
        [3] => ("EnumOptions", &enumeration.options.as_ref()?.uninterpreted_option),
        [2, at, 3] => (
            "EnumValueOptions",
            &item(&enumeration.value, at)?.options.as_ref()?.uninterpreted_option,
        ),
        _ => return None,
    };
    Some(Written { kind, scope: qualified(scope, enumeration.name()), options })
}

fn item<T>(items: &[T], at: i32) -> Option<&T> {
    items.get(usize::try_from(at).ok()?)
}
