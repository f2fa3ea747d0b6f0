//! The broker feature that each queue option and publish option needs.
//!
//! An older broker skips the fields that it does not know, so a client must refuse to send them.
//! The Rust client reads these tables, and `cargo xtask bless` writes them for the other clients.
//! A test fails if a field of wire.proto has no row.

use prost::encoding::{WireType, decode_key, decode_varint};

use crate::feature::Feature::{FlowControl, V0_1_1, V0_1_2};
use crate::feature::{Feature, Needed};
use crate::queue_option::QUEUE_OPTIONS;

/// One field of a wire message, and the feature that it needs.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Row {
    /// The field's number.
    pub number: u32,
    /// The field's name in wire.proto.
    pub name: &'static str,
    /// The feature, or `None` if the field may be sent to any broker that knows its message.
    pub needed: Option<Needed>,
    /// The values that need no feature, because an older broker already behaves that way. Numbers
    /// are in decimal, and `false` is 0.
    pub neutral: &'static [&'static str],
    /// The rows of the field's own fields, if it is a message.
    pub fields: &'static [Row],
}

/// The fields of [`QueueOptions`](crate::wire::QueueOptions), in the order of their numbers.
pub const QUEUE: &[Row] = &queue_rows();

/// The fields of [`PublishItem`](crate::wire::PublishItem).
pub const PUBLISH: &[Row] = &[
    always(1, "payload"),
    always(2, "headers"),
    always(3, "ordering_key"),
    always(4, "idempotency_key"),
    always(5, "delay_ms"),
    always(6, "deliver_at_ms"),
    always(7, "ttl_ms"),
    always(8, "id"),
    needs(9, "lane", FlowControl, "lanes").unless(&[""]),
    needs(10, "priority", FlowControl, "priorities").unless(&["4"]),
    needs(11, "delay_key", FlowControl, "delay keys").unless(&[""]),
    // Copying a message works without its attachment, so the caller decides whether to ask.
    always(12, "attachment"),
    needs(13, "max_delay_ms", V0_1_1, "a maximum delay"),
    needs(14, "unique_key", V0_1_1, "unique keys").unless(&[""]),
    needs(15, "parts", V0_1_1, "parts").with_fields(PARTS),
    needs(16, "part", V0_1_1, "parts").with_fields(PART),
    needs(17, "contract", V0_1_2, "a contract per message").unless(&[""]),
];

const PARTS: &[Row] = &[
    always(1, "count"),
    always(2, "group"),
    always(3, "ended"),
    needs(4, "require_success", V0_1_2, "a set that requires success").unless(&["0"]),
];

const PART: &[Row] =
    &[always(1, "queue"), always(2, "delay_key"), always(3, "index"), always(4, "id")];

/// Converts [`QUEUE_OPTIONS`], whose numbers start at 1 and have no gaps.
const fn queue_rows() -> [Row; QUEUE_OPTIONS.len()] {
    let mut rows = [always(0, ""); QUEUE_OPTIONS.len()];
    let mut options = QUEUE_OPTIONS;
    while let [option, rest @ ..] = options {
        let mut row = always(option.number, option.name);
        if let Some(requirement) = option.requirement {
            row.needed = Some(requirement.needed);
            row.neutral = requirement.neutral;
        }
        rows[option.number as usize - 1] = row;
        options = rest;
    }
    rows
}

const fn always(number: u32, name: &'static str) -> Row {
    Row { number, name, needed: None, neutral: &[], fields: &[] }
}

const fn needs(number: u32, name: &'static str, feature: Feature, what: &'static str) -> Row {
    Row { needed: Some(Needed { feature, what }), ..always(number, name) }
}

impl Row {
    const fn unless(self, neutral: &'static [&'static str]) -> Row {
        Row { neutral, ..self }
    }

    const fn with_fields(self, fields: &'static [Row]) -> Row {
        Row { fields, ..self }
    }

    fn needed_by(&'static self, value: Value<'_>) -> Option<&'static Needed> {
        let own = self.needed.as_ref()?;
        let is_neutral = self.neutral.iter().any(|text| match value {
            Value::Number(number) => text.parse::<u64>() == Ok(number),
            Value::Bytes(bytes) => text.as_bytes() == bytes,
        });
        (!is_neutral).then_some(own)
    }
}

/// Returns the newest feature that an encoded message needs. `rows` is the table of its type.
///
/// A broker that has this feature also has all older ones.
#[must_use]
pub fn needed_by(rows: &'static [Row], mut encoded: &[u8]) -> Option<&'static Needed> {
    let mut newest = None;
    while let Some((number, value)) = next_field(&mut encoded) {
        let Some(row) = rows.iter().find(|row| row.number == number) else { continue };

        let nested = match value {
            Value::Bytes(bytes) if !row.fields.is_empty() => needed_by(row.fields, bytes),
            _ => None,
        };
        let candidates = [newest, row.needed_by(value), nested];
        newest = candidates.into_iter().flatten().max_by_key(|needed| needed.feature);
    }
    newest
}

/// The value of an encoded field. Options have no fixed-width types.
#[derive(Clone, Copy)]
enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

fn next_field<'a>(encoded: &mut &'a [u8]) -> Option<(u32, Value<'a>)> {
    if encoded.is_empty() {
        return None;
    }
    let (number, wire_type) = decode_key(encoded).ok()?;
    let varint = decode_varint(encoded).ok()?;
    if wire_type != WireType::LengthDelimited {
        return Some((number, Value::Number(varint)));
    }

    let (bytes, rest) = (*encoded).split_at_checked(usize::try_from(varint).ok()?)?;
    *encoded = rest;
    Some((number, Value::Bytes(bytes)))
}
