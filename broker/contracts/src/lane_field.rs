//! [`LaneField`] resolves a queue's `lane_by` or `find_by` field, and extracts its value from
//! payloads.
//!
//! It scans the wire bytes itself, and does not validate them. It does not depend on queues.

use std::collections::VecDeque;

use qwerq_proto::LANE_BYTES_MAX;

use crate::Contract;
use crate::descriptors::find::distance;
use crate::descriptors::schema::Label;
use crate::raw_fields::{RawFields, RawValue};
use crate::validator::tables::{FieldInfo, FieldKind, Tables, VarintKind};

/// The maximum number of fields to examine for a suggestion. The limit is needed because a type may
/// contain itself.
const LOOKED_AT_MAX: usize = 500;

/// The maximum number of paths that an error lists if none is similar.
const LISTED_MAX: usize = 5;

/// A singular string, integer or enum field of a contract's message type, or of a message in it.
#[derive(Debug)]
pub struct LaneField<'a> {
    tables: &'a Tables,
    /// Each field of the path, with the index of the message that declares it.
    steps: Vec<(u32, &'a FieldInfo)>,
}

/// The error for a path that cannot be used as a lane field.
#[derive(Debug)]
pub struct NoLaneField<'a> {
    tables: &'a Tables,
    path: &'a str,
    /// The part of the path that leads to `message`.
    prefix: &'a str,
    message: u32,
    /// The name at which resolution failed, and the field with that name, if there is one.
    name: &'a str,
    field: Option<&'a FieldInfo>,
}

impl Contract {
    /// Resolves a path such as `customer.id`, which uses the names of the .proto file.
    ///
    /// # Errors
    /// Fails if there is no such field, or if it is not a singular string, integer or enum.
    pub fn lane_field<'a>(&'a self, path: &'a str) -> Result<LaneField<'a>, NoLaneField<'a>> {
        let tables: &Tables = self.tables();
        let mut steps = Vec::new();
        let mut message = 0;
        let mut at = 0;
        for name in path.split('.') {
            let field = fields_of(tables, message).find(|field| tables.field_name(field) == name);
            let is_last = at + name.len() == path.len();
            let fits = |field: &&FieldInfo| {
                if is_last { can_be_lane(field) } else { is_singular_message(field) }
            };
            let Some(step) = field.filter(fits) else {
                return Err(NoLaneField {
                    tables,
                    path,
                    prefix: &path[..at],
                    message,
                    name,
                    field,
                });
            };
            steps.push((message, step));
            (message, at) = (step.target, at + name.len() + 1);
        }
        Ok(LaneField { tables, steps })
    }
}

fn fields_of(tables: &Tables, message: u32) -> impl Iterator<Item = &FieldInfo> {
    tables.field_range(message).map(|index| tables.field(index))
}

fn is_singular_message(field: &FieldInfo) -> bool {
    field.label != Label::Repeated && matches!(field.kind, FieldKind::Message | FieldKind::Group)
}

fn can_be_lane(field: &FieldInfo) -> bool {
    let is_name_or_number = match field.kind {
        FieldKind::Varint(VarintKind::Bool) | FieldKind::Float | FieldKind::Double => false,
        FieldKind::Bytes | FieldKind::Message | FieldKind::Group => false,
        FieldKind::String
        | FieldKind::Enum
        | FieldKind::Varint(_)
        | FieldKind::Fixed32 { .. }
        | FieldKind::Fixed64 { .. } => true,
    };
    is_name_or_number && field.label != Label::Repeated
}

impl LaneField<'_> {
    /// Returns a payload's lane: the field's decoded value, with numbers in decimal, truncated to
    /// `LANE_BYTES_MAX`. It is empty if the field is absent, empty or zero, regardless of a
    /// declared default. An invalid payload is read as far as possible.
    #[must_use]
    pub fn lane(&self, payload: &[u8]) -> String {
        self.read(payload, LANE_BYTES_MAX)
    }

    /// Like [`LaneField::lane`], but without the length limit.
    #[must_use]
    pub fn value(&self, payload: &[u8]) -> String {
        self.read(payload, usize::MAX)
    }

    fn read(&self, payload: &[u8], bytes_max: usize) -> String {
        let mut value = None;
        self.walk(&self.steps, payload, &mut value);
        let (Some(value), Some((_, field))) = (value, self.steps.last()) else {
            return String::new();
        };
        if let RawValue::Bytes(bytes) = value {
            let text = std::str::from_utf8(bytes).unwrap_or_default();
            return text[..text.floor_char_boundary(bytes_max)].to_owned();
        }
        lane_of_number(number(field.kind, value))
    }

    /// Converts a user's name for a lane, such as an enum value's name or a number with leading
    /// zeros, to the lane itself. Returns `None` if no payload can have such a lane.
    #[must_use]
    pub fn lane_named(&self, name: &str) -> Option<String> {
        if name.is_empty()
            || self.steps.last().is_some_and(|(_, field)| field.kind == FieldKind::String)
        {
            return Some(name.to_owned());
        }
        let value =
            self.values().find(|(value, _)| *value == name).map(|(_, number)| i128::from(number));
        value.or_else(|| name.parse().ok()).map(lane_of_number)
    }

    /// Returns the names and numbers of the field's enum values, or nothing if it is not an enum.
    pub fn values(&self) -> impl Iterator<Item = (&str, i32)> {
        let field =
            self.steps.last().map(|(_, field)| field).filter(|field| field.kind == FieldKind::Enum);
        field
            .into_iter()
            .flat_map(|field| self.tables.declarations.enums[field.target as usize].values())
    }

    /// Merges one part of a message into `value`. The last value wins, and another member of a
    /// oneof clears what came before it.
    fn walk<'p>(
        &self,
        steps: &[(u32, &FieldInfo)],
        part: &'p [u8],
        value: &mut Option<RawValue<'p>>,
    ) {
        let Some(((message, wanted), rest)) = steps.split_first() else { return };
        for found in RawFields::new(part) {
            if found.number == wanted.number && has_wire_type(wanted, found.value) {
                match found.value {
                    RawValue::Bytes(inner) | RawValue::Group(inner) if !rest.is_empty() => {
                        self.walk(rest, inner, value)
                    }
                    last => *value = Some(last),
                }
            } else if wanted.oneof.is_some()
                && let Some(other) = self
                    .tables
                    .find_field(*message, found.number)
                    .map(|index| self.tables.field(index))
                && other.oneof == wanted.oneof
                && has_wire_type(other, found.value)
            {
                *value = None;
            }
        }
    }
}

fn lane_of_number(number: i128) -> String {
    if number == 0 { String::new() } else { number.to_string() }
}

/// To a decoder, a value of another wire type is an unknown field.
fn has_wire_type(field: &FieldInfo, value: RawValue<'_>) -> bool {
    let wire = match value {
        RawValue::Varint(_) => 0,
        RawValue::Fixed64(_) => 1,
        RawValue::Bytes(_) => 2,
        RawValue::Group(_) => 3,
        RawValue::Fixed32(_) => 5,
    };
    field.kind.wire() == wire
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "a field of 32 bits has the low bits of its varint"
)]
pub(crate) fn number(kind: FieldKind, value: RawValue<'_>) -> i128 {
    let bits = match value {
        RawValue::Varint(bits) => bits,
        RawValue::Fixed64(bytes) => u64::from_le_bytes(bytes),
        RawValue::Fixed32(bytes) => u32::from_le_bytes(bytes).into(),
        RawValue::Bytes(_) | RawValue::Group(_) => 0,
    };
    let low = bits as u32;
    let zigzag = |bits: u64| i128::from(bits >> 1) ^ -i128::from(bits & 1);
    match kind {
        FieldKind::Varint(VarintKind::Int32)
        | FieldKind::Enum
        | FieldKind::Fixed32 { signed: true } => low.cast_signed().into(),
        FieldKind::Varint(VarintKind::Int64) | FieldKind::Fixed64 { signed: true } => {
            bits.cast_signed().into()
        }
        FieldKind::Varint(VarintKind::Uint32) => low.into(),
        FieldKind::Varint(VarintKind::Sint32) => zigzag(low.into()),
        FieldKind::Varint(VarintKind::Sint64) => zigzag(bits),
        _ => bits.into(),
    }
}

impl NoLaneField<'_> {
    /// What is wrong with the path.
    #[must_use]
    pub fn cause(&self) -> String {
        self.cause_for("a lane")
    }

    /// Like [`NoLaneField::cause`], for another use of the field. `user` completes the sentence
    /// "... needs one string, integer or enum".
    #[must_use]
    pub fn cause_for(&self, user: &str) -> String {
        let NoLaneField { tables, path, prefix, message, name, field } = *self;
        let Some(field) = field else {
            return format!("{} has no field `{name}`", tables.message_name(message));
        };
        let what = match field.label {
            Label::Repeated if field.map => "is a map".to_owned(),
            Label::Repeated => "is repeated".to_owned(),
            _ if is_singular_message(field) => "is a message".to_owned(),
            _ => format!("has the type {}", tables.type_name(field)),
        };
        match field.label != Label::Repeated && prefix.len() + name.len() < path.len() {
            true => format!("`{prefix}{name}` {what}, so it has no fields"),
            false => {
                format!("`{prefix}{name}` {what}, and {user} needs one string, integer or enum")
            }
        }
    }

    /// Suggests the path that was probably meant, or else lists some valid ones.
    #[must_use]
    pub fn suggestion(&self) -> String {
        let mut paths = match self.field.filter(|field| is_singular_message(field)) {
            Some(field) => lane_paths(self.tables, format!("{}.", self.path), field.target),
            None => lane_paths(self.tables, self.prefix.to_owned(), self.message),
        };
        if paths.is_empty() {
            paths = lane_paths(self.tables, String::new(), 0);
        }

        // The JSON name of a field differs from its name only in capitals and underscores.
        let plain = |path: &str| path.replace('_', "").to_lowercase();
        let wanted = plain(self.path);
        let away = |path: &str| match plain(path) {
            path if path.ends_with(&format!(".{wanted}")) => 1,
            path => distance(&wanted, &path),
        };
        let near = paths
            .iter()
            .map(|path| (away(path), path))
            .filter(|(away, _)| *away <= (self.name.len() / 3).max(1));
        match near.min_by_key(|(away, _)| *away) {
            Some((_, meant)) if self.field.is_none() => format!("did you mean `{meant}`?"),
            _ if paths.is_empty() => {
                "add a string, integer or enum field to the contract".to_owned()
            }
            _ => format!(
                "use a field such as `{}`",
                paths[..paths.len().min(LISTED_MAX)].join("`, `")
            ),
        }
    }
}

/// Returns the valid lane paths below a message, shallowest first.
fn lane_paths(tables: &Tables, prefix: String, message: u32) -> Vec<String> {
    let mut paths = Vec::new();
    let mut open = VecDeque::from([(prefix, message)]);
    let mut left = LOOKED_AT_MAX;
    while let Some((prefix, message)) = open.pop_front() {
        for field in fields_of(tables, message).take(left) {
            left -= 1;
            let path = format!("{prefix}{}", tables.field_name(field));
            match field {
                // Paths cannot refer to extensions.
                _ if path.ends_with(']') || path.len() > qwerq_proto::LANE_BY_BYTES_MAX => {}
                field if can_be_lane(field) => paths.push(path),
                field if is_singular_message(field) => open.push_back((path + ".", field.target)),
                _ => {}
            }
        }
    }
    paths
}
