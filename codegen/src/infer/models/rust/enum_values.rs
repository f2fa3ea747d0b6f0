//! Drafts the values of a `#[qwerq::enumeration]` enum.

use heck::ToShoutySnakeCase;

use super::ENUMERATION;
use super::item::{Item, Variant};
use super::members::existing_name;
use crate::infer::models::draft::{Member, split_name};
use crate::infer::models::outline::DeclaredMember;

/// Returns the values of the enum at `path`, with the zero value first, as proto3 requires.
pub(super) fn values(
    item: &Item,
    variants: &[Variant],
    path: &str,
    declared: &[DeclaredMember],
) -> Vec<Member> {
    let prefix = split_name(path).1.to_shouty_snake_case();
    let shares_numbers = !item.attributes.has(ENUMERATION, "own_numbers");
    // A program may store the numbers of such an enum, so a new contract adopts all of them.
    let adopts_implicit = declared.is_empty()
        && (item.attributes.has("repr", "")
            || variants.iter().any(|one| one.discriminant.is_some()));

    let mut values = Vec::new();
    let mut discriminant = -1;
    for variant in variants {
        discriminant = variant.discriminant.unwrap_or(discriminant + 1);
        if variant.attributes.has("qwerq", "other") || variant.attributes.is_test_only() {
            continue;
        }

        let number = if shares_numbers && (adopts_implicit || variant.discriminant.is_some()) {
            Some(discriminant)
        } else {
            (variant.name == "Unspecified").then_some(0)
        };
        let name = value_name(variant, &prefix, declared);
        let value =
            Member { name, doc: variant.attributes.doc.clone(), number, ..Member::default() };
        values.insert(if number == Some(0) { 0 } else { values.len() }, value);
    }

    let zero = match declared.first() {
        Some(first) => first.name.clone(),
        None if values.first().is_some_and(|first| first.number == Some(0)) => return values,
        None => format!("{prefix}_UNSPECIFIED"),
    };
    if zero.ends_with("UNSPECIFIED") && values.iter().all(|value| value.name != zero) {
        values.insert(0, Member { name: zero, number: Some(0), ..Member::default() });
    }
    values
}

/// Whether the enum at `path` has a variant for the number 0, which is the value of an unset field.
pub(super) fn accepts_zero(
    item: &Item,
    variants: &[Variant],
    path: &str,
    declared: &[DeclaredMember],
) -> bool {
    let prefix = split_name(path).1.to_shouty_snake_case();
    let zero = match declared.first() {
        Some(first) => Some(first.name.clone()),
        None => values(item, variants, path, declared).into_iter().next().map(|first| first.name),
    };
    variants.iter().any(|variant| {
        variant.attributes.has("qwerq", "other")
            || zero == Some(value_name(variant, &prefix, declared))
    })
}

fn value_name(variant: &Variant, prefix: &str, declared: &[DeclaredMember]) -> String {
    if let Some(name) = variant.attributes.get("qwerq", "name") {
        return name.to_owned();
    }

    let bare = variant.name.to_shouty_snake_case();
    let prefixed = format!("{prefix}_{bare}");
    let existing = existing_name(&prefixed, declared);
    existing.or_else(|| existing_name(&bare, declared)).unwrap_or(prefixed)
}
