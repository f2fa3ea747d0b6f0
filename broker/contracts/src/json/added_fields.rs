//! Decides whether a later version of a type may convert a payload in place of its own version.
//!
//! In permissive mode, a publisher can send a new field before its contract is registered. Filters
//! and generated consumers see that field in the stored message, so JSON readers get it too.

use std::collections::HashSet;

use prost_reflect::{Cardinality, DynamicMessage, Kind, MessageDescriptor};

/// Whether `active` only adds fields and enum values to `written`, and can decode the payload. Its
/// JSON then differs from that of `written` only by those additions.
#[must_use]
pub fn can_replace(
    written: &MessageDescriptor,
    active: &MessageDescriptor,
    payload: &[u8],
) -> bool {
    only_adds(written, active) && DynamicMessage::decode(active.clone(), payload).is_ok()
}

fn only_adds(written: &MessageDescriptor, active: &MessageDescriptor) -> bool {
    let mut seen = HashSet::from([written.full_name().to_owned()]);
    let mut open = vec![(written.clone(), active.clone())];
    while let Some((written, active)) = open.pop() {
        let requires_more = active.fields().any(|field| {
            field.cardinality() == Cardinality::Required
                && written.get_field(field.number()).is_none()
        });
        if requires_more || written.full_name() != active.full_name() {
            return false;
        }
        if written
            .extensions()
            .any(|old| active.get_extension_by_full_name(old.full_name()).is_none())
        {
            return false;
        }

        for old in written.fields() {
            let Some(new) = active.get_field(old.number()) else { return false };
            let oneofs =
                [&old, &new].map(|it| it.containing_oneof().map(|it| it.name().to_owned()));
            let has_same_form = old.json_name() == new.json_name()
                && old.cardinality() == new.cardinality()
                && old.supports_presence() == new.supports_presence()
                && oneofs[0] == oneofs[1];
            let has_same_type = match (old.kind(), new.kind()) {
                (Kind::Message(old), Kind::Message(new)) => {
                    let has_same_name = old.full_name() == new.full_name();
                    if seen.insert(old.full_name().to_owned()) {
                        open.push((old, new));
                    }
                    has_same_name
                }
                (Kind::Enum(old), Kind::Enum(new)) => old.values().all(|value| {
                    let names = [&old, &new].map(|it| it.get_value(value.number()));
                    matches!(names, [Some(old), Some(new)] if old.name() == new.name())
                }),
                (old, new) => old == new,
            };
            if !has_same_form || !has_same_type {
                return false;
            }
        }
    }
    true
}
