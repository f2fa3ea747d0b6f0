//! Checks reserved field names and JSON names.

use std::collections::{HashMap, HashSet, hash_map::Entry};

use super::{breach::Findings, part};
use crate::canonical::default_json_name;
use crate::descriptor_proto::MessageDescriptor;
use crate::descriptors::schema::{LinkedFiles, Message};
use crate::editions::{Options, Syntax, own_feature};
use crate::raw_fields::flag;

/// `deprecated_legacy_json_field_conflicts` of a message.
const LEGACY_CONFLICTS: u32 = 11;

pub(super) fn reserved(found: &mut Findings, message: &MessageDescriptor) {
    let names = names(found, part::RESERVED_NAME, &message.reserved_name);
    for (at, field) in
        (0..).zip(&message.field).filter(|(_, field)| names.contains(field.name.as_str()))
    {
        found.add(
            &[part::FIELD, at, part::NAME],
            format!("the name `{}` is reserved in this message", field.name),
        );
    }
}

/// Returns the reserved names, and reports duplicates.
pub(super) fn names<'a>(
    found: &mut Findings,
    list: i32,
    reserved: &'a [String],
) -> HashSet<&'a str> {
    let mut names = HashSet::new();
    for (at, name) in (0..).zip(reserved) {
        if !names.insert(name.as_str()) {
            found.add(&[list, at], format!("the name `{name}` is reserved twice"));
        }
    }
    names
}

/// A field's name in JSON.
#[derive(Clone, Copy)]
struct JsonName<'a> {
    field: &'a str,
    is_custom: bool,
}

/// Checks the custom and the default JSON names of a message's fields for conflicts.
pub(super) fn in_json(
    found: &mut Findings,
    message: &MessageDescriptor,
    linked: &Message,
    schema: &LinkedFiles,
) {
    let defaults: Vec<String> =
        message.field.iter().map(|field| default_json_name(&field.name)).collect();
    let custom =
        |at: usize| message.field[at].json_name.as_deref().filter(|name| *name != defaults[at]);
    for at in 0..message.field.len() {
        let Some(name) = custom(at) else { continue };
        let place = [part::FIELD, to_i32(at), part::JSON_NAME];
        if name.contains('\0') {
            found.add(&place, "a JSON name cannot contain a NUL character");
        } else if name.starts_with('[') && name.ends_with(']') {
            found.add(
                &place,
                format!("the JSON name `{name}` looks like an extension; leave out the brackets"),
            );
        }
    }

    if flag(&linked.options, LEGACY_CONFLICTS) {
        return;
    }
    let lenient = is_lenient(linked, schema);
    // Default names are also checked on their own, because field masks use only those.
    for with_custom in [false, true] {
        let mut names: HashMap<&str, JsonName<'_>> = HashMap::new();
        for (at, field) in message.field.iter().enumerate() {
            let custom = custom(at).filter(|_| with_custom);
            let name = custom.unwrap_or(&defaults[at]);
            let own = JsonName { field: &field.name, is_custom: custom.is_some() };
            let other = match names.entry(name) {
                Entry::Vacant(vacant) => {
                    vacant.insert(own);
                    continue;
                }
                Entry::Occupied(occupied) => *occupied.get(),
            };
            let both_by_default = !own.is_custom && !other.is_custom;
            let already_reported = with_custom && both_by_default;
            let tolerated = lenient && !(own.is_custom && other.is_custom);
            if !already_reported && !tolerated {
                let what = format!(
                    "`{}` and `{}` have the same name in JSON, `{name}`; give one of them another \
                     `json_name`",
                    other.field, own.field
                );
                found.add(&[part::FIELD, to_i32(at), part::NAME], what);
            }
        }
    }
}

/// Whether default JSON names may conflict. proto2 has always allowed that.
fn is_lenient(message: &Message, schema: &LinkedFiles) -> bool {
    const FEATURE: &str = "json_format";
    let file = schema.file(message.file);
    let around = |message: &&Message| {
        Some(schema.message(schema.find_message(message.full_name.rsplit_once('.')?.0)?))
    };
    let own = std::iter::successors(Some(message), around)
        .find_map(|message| own_feature(&message.options, Options::Message, FEATURE));
    let format = own.or_else(|| own_feature(&file.options, Options::File, FEATURE));
    format.map_or(file.syntax == Syntax::Proto2, |format| format == "LEGACY_BEST_EFFORT")
}

fn to_i32(at: usize) -> i32 {
    i32::try_from(at).unwrap_or(i32::MAX)
}
