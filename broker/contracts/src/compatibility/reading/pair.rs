//! The fields of a version, and the pairs of message types that a writer and a reader have at the
//! same place in a payload.

use qwerq_proto::excerpt;

use super::narrowing::Integer;
use crate::Contract;
use crate::canonical::default_json_name;
use crate::compatibility::reads::Part;
use crate::descriptors::schema::Label;
use crate::registry::Side;
use crate::validator::tables::{FieldInfo, FieldKind, Tables};
use crate::values::declarations::WellKnown;
use crate::values::reader::Stored;

/// The number of a map entry's key field.
const MAP_KEY: u32 = 1;

/// The selection of a reader that reads a whole message. Pairs are identified by its address.
pub(super) static WHOLE: Part = Part::All;

/// A field of one version.
#[derive(Clone, Copy)]
pub(super) struct Field<'a> {
    pub(super) tables: &'a Tables,
    index: u32,
    pub(super) info: &'a FieldInfo,
}

/// The message types that the writer and the reader have at the same place.
#[derive(Clone, Copy)]
pub(super) struct Pair<'a> {
    pub(super) written: u32,
    pub(super) read: u32,
    pub(super) part: &'a Part,
    /// The reader's map field, if these are its entries.
    pub(super) map: Option<Field<'a>>,
}

impl<'a> Pair<'a> {
    /// Returns the pair of two versions' message types, or of their reply or result types. Returns
    /// `None` if one of them has no such type.
    pub(super) fn root(
        writer: &Contract,
        reader: &Contract,
        side: Side,
        part: &'a Part,
    ) -> Option<Pair<'a>> {
        Some(Pair { written: writer.root(side)?, read: reader.root(side)?, part, map: None })
    }

    /// Returns the pair of two fields' message types.
    pub(super) fn inside(written: Field<'a>, read: Field<'a>, part: &'a Part) -> Pair<'a> {
        let map = read.info.map.then_some(read);
        Pair { written: written.info.target, read: read.info.target, part, map }
    }

    /// Checks the selection against the reader's type. A client that names an unknown field is
    /// assumed to read everything.
    pub(super) fn resolved(self, reader: &Tables) -> Pair<'a> {
        let is_known = |name: &String| fields(reader, self.read).any(|it| it.is_called(name));
        match self.part {
            Part::Some(parts) if self.map.is_some() || parts.keys().all(is_known) => self,
            _ => Pair { part: &WHOLE, ..self },
        }
    }

    /// Returns what is read of a field of the reader's type, or `None` if it is not read.
    pub(super) fn part_below(self, field: Field<'_>) -> Option<&'a Part> {
        let Part::Some(parts) = self.part else { return Some(&WHOLE) };
        if self.map.is_some() {
            // A path continues in a map's values.
            return Some(if field.info.number == MAP_KEY { &WHOLE } else { self.part });
        }
        let mut named = parts.iter().filter(|(name, _)| field.is_called(name));
        let (_, part) = named.next()?;
        Some(if named.next().is_some() { &WHOLE } else { part })
    }
}

pub(super) fn fields(tables: &Tables, message: u32) -> impl Iterator<Item = Field<'_>> {
    tables.field_range(message).map(|index| Field::new(tables, index))
}

pub(super) fn numbered(tables: &Tables, message: u32, number: u32) -> Option<Field<'_>> {
    tables.find_field(message, number).map(|index| Field::new(tables, index))
}

/// `Timestamp` and `Duration` have the same fields, but not the same meaning.
pub(super) fn confuses_time_and_duration(written: Field<'_>, read: Field<'_>) -> bool {
    let types = [written, read].map(|it| it.tables.declarations.well_known(it.info.target));
    types.contains(&WellKnown::Timestamp) && types.contains(&WellKnown::Duration)
}

impl<'a> Field<'a> {
    fn new(tables: &'a Tables, index: u32) -> Field<'a> {
        Field { tables, index, info: tables.field(index) }
    }

    pub(super) fn name(self) -> &'a str {
        self.tables.field_name(self.info)
    }

    pub(super) fn path(self) -> String {
        let message = self.tables.message_name(self.tables.message_of(self.index));
        format!("{}.{}", excerpt(message), excerpt(self.name()))
    }

    /// The full name of the field's oneof.
    pub(super) fn oneof_path(self) -> Option<String> {
        let message = self.tables.message_name(self.tables.message_of(self.index));
        Some(format!("{}.{}", excerpt(message), excerpt(self.oneof_name()?)))
    }

    pub(super) fn has_presence(self) -> bool {
        self.tables.declarations.has_presence(self.index)
    }

    /// The default of a scalar field, if it is not zero or empty.
    pub(super) fn default(self) -> Option<Stored<'a>> {
        self.tables.declarations.default(self.index)
    }

    pub(super) fn oneof_name(self) -> Option<&'a str> {
        let oneof = self.info.oneof?;
        self.tables.declarations.oneof_name(self.tables.message_of(self.index), oneof)
    }

    /// Whether a client may declare the field by this name.
    fn is_called(self, name: &str) -> bool {
        if self.name() == name || self.oneof_name() == Some(name) {
            return true;
        }
        match self.tables.declarations.chosen_json_name(self.index) {
            Some(json_name) => json_name == name,
            None => default_json_name(self.name()) == name,
        }
    }

    /// Formats the default value, unless it is zero or empty.
    pub(super) fn default_text(self) -> Option<String> {
        match (self.default()?, self.info.kind) {
            (Stored::Bytes([]) | Stored::Message(_), _) => None,
            (Stored::Bytes(bytes), _) => Some(format!("\"{}\"", bytes.escape_ascii())),
            (Stored::Number(bits), FieldKind::Double) => Some(f64::from_bits(bits).to_string()),
            (Stored::Number(bits), FieldKind::Float) => {
                Some(f32::from_bits(u32::try_from(bits).ok()?).to_string())
            }
            (Stored::Number(raw), kind) => Some(Integer::from_kind(kind)?.decode(raw).to_string()),
        }
    }

    /// Formats the field much as a .proto file declares it.
    pub(super) fn declaration(self) -> String {
        let label = match self.info.label {
            Label::Repeated if !self.info.map => "repeated ",
            Label::Required => "required ",
            _ => "",
        };
        let type_name = self.tables.type_name(self.info);
        let mut text = format!("{label}{type_name} {} = {}", self.name(), self.info.number);
        if let Some(default) = self.default_text() {
            text.push_str(&format!(" [default = {default}]"));
        }
        if let Some(oneof) = self.oneof_name() {
            text = format!("oneof {oneof} {{ {text} }}");
        }
        excerpt(&text).to_string()
    }
}
