//! Checks enums: reservations, aliases, the first value, and name collisions in generated code.

use std::collections::{HashMap, HashSet};

use super::{breach::Findings, names, part};
use crate::descriptor_proto::EnumDescriptor;
use crate::descriptors::schema::Enum;
use crate::raw_fields::{flag, varint};

/// `allow_alias`.
const ALLOW_ALIAS: u32 = 2;

/// `deprecated_legacy_json_field_conflicts`.
pub(super) const LEGACY_CONFLICTS: u32 = 6;

pub(super) fn reserved(found: &mut Findings, enumeration: &EnumDescriptor) {
    let names = names::names(found, part::ENUM_RESERVED_NAME, &enumeration.reserved_name);
    for (at, value) in (0..).zip(&enumeration.value) {
        if names.contains(value.name.as_str()) {
            found.add(
                &[part::VALUE, at, part::NAME],
                format!("the name `{}` is reserved in this enum", value.name),
            );
        }
        if enumeration
            .reserved_range
            .iter()
            .any(|range| (range.start..=range.end).contains(&value.number))
        {
            found.add(
                &[part::VALUE, at, 2],
                format!("the number {} is reserved in this enum", value.number),
            );
        }
    }
}

/// `allow_alias` must be set if and only if two values have the same number.
pub(super) fn aliases(found: &mut Findings, enumeration: &EnumDescriptor, options: &[u8]) {
    let mut numbers = HashSet::new();
    let alias = (0..).zip(&enumeration.value).find(|(_, value)| !numbers.insert(value.number));
    match (alias, varint(options, ALLOW_ALIAS)) {
        (None, Some(0)) => {
            found.add(&[part::ENUM_OPTIONS], "`allow_alias = false` has no effect; remove it")
        }
        (None, Some(_)) => found
            .add(&[part::ENUM_OPTIONS], "no two values have the same number; remove `allow_alias`"),
        (Some((at, value)), _) if !flag(options, ALLOW_ALIAS) => {
            let what = format!(
                "another value has the number {} too; if that is meant, add `option allow_alias = \
                 true;`",
                value.number
            );
            found.add(&[part::VALUE, at, 2], what);
        }
        _ => {}
    }
}

/// The first value of an open enum must be 0, because it is the default.
pub(super) fn first(found: &mut Findings, enumeration: &EnumDescriptor, linked: &Enum) {
    if !linked.closed && enumeration.value.first().is_some_and(|value| value.number != 0) {
        found.add(&[part::VALUE, 0, 2], "the first value of this enum must have the number 0");
    }
}

/// Finds values whose names collide in generated code, which strips the enum's name as a prefix and
/// changes the case.
pub(super) fn names(found: &mut Findings, enumeration: &EnumDescriptor, tolerated: bool) {
    if tolerated {
        return;
    }
    let prefix: String = enumeration
        .name
        .chars()
        .filter(|letter| *letter != '_')
        .map(|letter| letter.to_ascii_lowercase())
        .collect();
    let mut names: HashMap<String, (&str, i32)> = HashMap::new();
    for (at, value) in (0..).zip(&enumeration.value) {
        let (other, number) = *names
            .entry(pascal_case(without_prefix(&value.name, &prefix)))
            .or_insert((&value.name, value.number));
        if other != value.name && number != value.number {
            let what = format!(
                "`{other}` and `{}` have the same name in generated code, which leaves out `{}`",
                value.name, enumeration.name
            );
            found.add(&[part::VALUE, at, part::NAME], what);
        }
    }
}

/// Strips the enum's name from the front of a value's name, ignoring case and underscores.
fn without_prefix<'a>(name: &'a str, prefix: &str) -> &'a str {
    let mut left = prefix.chars();
    let mut wanted = left.next();
    for (at, letter) in name.char_indices() {
        match wanted {
            None => {
                let rest = name[at..].trim_start_matches('_');
                return if rest.is_empty() { name } else { rest };
            }
            Some(_) if letter == '_' => {}
            Some(expected) if letter.to_ascii_lowercase() == expected => wanted = left.next(),
            Some(_) => return name,
        }
    }
    name
}

fn pascal_case(name: &str) -> String {
    let words = name.split('_').filter(|word| !word.is_empty());
    words
        .flat_map(|word| {
            word.chars().enumerate().map(|(at, letter)| {
                if at == 0 { letter.to_ascii_uppercase() } else { letter.to_ascii_lowercase() }
            })
        })
        .collect()
}
