//! Size limits for a new contract. They bound the CPU time and the memory of a registration.
//!
//! The limits are far above the largest public schemas, and do not apply to stored contracts. They
//! cover everything whose cost grows faster than linearly, in our code or in `prost-reflect`.
//! Linear costs are already bounded by the frame size.

use std::collections::HashMap;

use bytes::Bytes;
use prost::Message as _;

use super::{
    error::SchemaError,
    imports::{UNINTERPRETED_OPTION, uninterpreted},
    not_a_set,
};
use crate::descriptor_proto::{EnumDescriptor, FieldDescriptor, FileDescriptor, MessageDescriptor};
use crate::raw_fields::{RawFields, RawValue};

/// The maximum number of files in a contract.
pub const FILES_MAX: usize = 16_384;

/// The maximum total number of messages, fields, enums, values, imports, reservations and
/// uninterpreted options in a contract.
const DEFINITIONS_MAX: u64 = 1_000_000;

/// The maximum length of a full name or a file name, in bytes.
const NAME_BYTES_MAX: usize = 4_096;

/// The maximum total bytes of all full names, each counted with its file's name. Libraries keep
/// several copies of them.
const NAMES_BYTES_MAX: u64 = 128 << 20;

/// The maximum nesting depth of an option's value, as in protobuf's own libraries.
const OPTION_DEPTH_MAX: usize = 100;

/// The maximum nesting depth of descriptor messages during decoding.
const NESTING_MAX: u32 = 100;

/// The maximum number of comparisons of a number with a range, a default with a value, or a
/// location with an option. `prost-reflect` searches linearly.
const COMPARISONS_MAX: u64 = 100_000_000;

/// The maximum product of custom option uses and option definitions of the same kind.
/// `prost-reflect` searches all definitions for each use.
const OPTION_LOOKUPS_MAX: u64 = 100_000_000;

/// The lowest field number of a custom option.
const CUSTOM_OPTIONS: u32 = 1_000;

/// The maximum bytes of file options in the canonical form, which repeats them for each message and
/// enum of the file.
const REPEATED_OPTIONS_BYTES_MAX: u64 = 256 << 20;

/// Checks the raw files of a new contract against the limits.
///
/// # Errors
/// Returns [`SchemaError::LimitExceeded`] if one is exceeded, and fails if a file does not decode.
pub fn check_size(raw_files: &[Bytes]) -> Result<(), SchemaError> {
    if let Some(raw) = raw_files.get(FILES_MAX) {
        let file = name_of(raw);
        let what = format!("the contract has {} files", raw_files.len());
        return Err(SchemaError::LimitExceeded { file, what, max: format!("{FILES_MAX} files") });
    }

    // Count before decoding: an empty definition takes two bytes encoded, but hundreds decoded.
    let mut counted = Size::default();
    for raw in raw_files {
        let mut definitions = Definitions::default();
        definitions.count(raw, Part::File, NESTING_MAX);
        counted.definitions += definitions.total;
        counted.check().map_err(|(what, max)| SchemaError::LimitExceeded {
            file: name_of(raw),
            what,
            max,
        })?;
    }

    let files = raw_files
        .iter()
        .map(|raw| FileDescriptor::decode(raw.clone()).map_err(not_a_set))
        .collect::<Result<Vec<_>, _>>()?;
    let mut size = Size::default();
    for file in &files {
        size.note_types(file);
    }

    for (file, raw) in files.iter().zip(raw_files) {
        size.file(file, raw).map_err(|(what, max)| SchemaError::LimitExceeded {
            file: shortened(&file.name),
            what,
            max,
        })?;
    }
    Ok(())
}

/// Estimates the peak memory for compiling a descriptor set, in bytes, without decoding it. The
/// factors are measured.
#[must_use]
pub fn compile_memory(descriptor_set: &[u8]) -> u64 {
    const PER_DEFINITION: u64 = 1_600;
    const PER_ENUM_VALUE: u64 = 900;
    const PER_BYTE: u64 = 8;

    let mut definitions = Definitions::default();
    for file in RawFields::new(descriptor_set) {
        if let RawValue::Bytes(raw) = file.value {
            definitions.count(raw, Part::File, NESTING_MAX);
        }
    }

    let Definitions { total, enum_values } = definitions;
    // A set with too many definitions is refused before it is decoded.
    if total > DEFINITIONS_MAX {
        return descriptor_set.len() as u64;
    }
    (total - enum_values) * PER_DEFINITION
        + enum_values * PER_ENUM_VALUE
        + descriptor_set.len() as u64 * PER_BYTE
}

/// Reads the name of an undecoded file, for an error.
fn name_of(raw: &[u8]) -> String {
    match RawFields::new(raw).filter(|field| field.number == 1).last().map(|field| field.value) {
        Some(RawValue::Bytes(name)) => shortened(&String::from_utf8_lossy(name)),
        _ => String::new(),
    }
}

/// A kind of descriptor message that contains definitions.
#[derive(Clone, Copy)]
enum Part {
    File,
    Message,
    Enum,
    Service,
    /// A field, enum value, method, oneof or extension range, with the field number of its options.
    Member(u32),
    Options,
    /// An option that is not interpreted.
    Option,
}

/// The number of definitions in undecoded descriptors.
#[derive(Default)]
struct Definitions {
    total: u64,
    /// The enum values among them, which need less memory.
    enum_values: u64,
}

impl Definitions {
    /// Adds the definitions in a part. The field numbers are those of descriptor.proto.
    fn count(&mut self, raw: &[u8], part: Part, depth: u32) {
        let Some(depth) = depth.checked_sub(1) else { return };
        for field in RawFields::new(raw) {
            let (own, inner) = match (part, field.number) {
                (Part::File, 4) | (Part::Message, 3) => (1, Part::Message),
                (Part::File, 5) | (Part::Message, 4) => (1, Part::Enum),
                (Part::File, 6) => (1, Part::Service),
                (Part::File, 7) | (Part::Message, 2 | 6) => (1, Part::Member(8)),
                (Part::Message, 5) => (1, Part::Member(3)),
                (Part::Enum, 2) => {
                    self.enum_values += 1;
                    (1, Part::Member(3))
                }
                (Part::Message, 8) => (1, Part::Member(2)),
                (Part::Service, 2) => (1, Part::Member(4)),
                (Part::File, 8) | (Part::Message, 7) | (Part::Enum | Part::Service, 3) => {
                    (0, Part::Options)
                }
                (Part::Member(options), number) if number == options => (0, Part::Options),
                (Part::Options, UNINTERPRETED_OPTION) => (1, Part::Option),
                // Imports, reservations, and the parts of an option's name.
                (Part::File, 3)
                | (Part::Message, 9 | 10)
                | (Part::Enum, 4 | 5)
                | (Part::Option, 2) => {
                    self.total += 1;
                    continue;
                }
                _ => continue,
            };
            self.total += own;
            if let RawValue::Bytes(raw) = field.value {
                self.count(raw, inner, depth);
            }
        }
    }
}

/// The quantity that is too large, and its limit.
type LimitExceeded = (String, String);

#[derive(Default)]
struct Size<'a> {
    definitions: u64,
    names_bytes: u64,
    comparisons: u64,
    repeated_options_bytes: u64,
    option_lookups: u64,
    /// Options of the current file that are not interpreted.
    uninterpreted: u64,
    /// Length of the current file's name.
    file_name: u64,
    /// Types of the current file.
    types: u64,
    /// The highest range count among the messages with each short name. Names are not resolved yet.
    ranges: HashMap<&'a str, u64>,
    /// The highest value count among the enums with each short name.
    values: HashMap<&'a str, u64>,
    /// The number of extensions of the messages with each short name.
    extensions: HashMap<&'a str, u64>,
}

impl<'a> Size<'a> {
    fn note_types(&mut self, file: &'a FileDescriptor) {
        let mut stack: Vec<&MessageDescriptor> = file.message_type.iter().collect();
        let mut enums: Vec<&EnumDescriptor> = file.enum_type.iter().collect();
        let mut extensions: Vec<&FieldDescriptor> = file.extension.iter().collect();
        while let Some(message) = stack.pop() {
            let ranges = self.ranges.entry(&message.name).or_default();
            *ranges = (*ranges).max(ranges_of(message));
            stack.extend(&message.nested_type);
            enums.extend(&message.enum_type);
            extensions.extend(&message.extension);
        }

        for extension in extensions {
            *self.extensions.entry(short(&extension.extendee)).or_default() += 1;
        }
        for enumeration in enums {
            let values = self.values.entry(&enumeration.name).or_default();
            *values = (*values).max(enumeration.value.len() as u64);
        }
    }

    fn file(&mut self, file: &FileDescriptor, raw: &[u8]) -> Result<(), LimitExceeded> {
        (self.uninterpreted, self.types, self.file_name) = (0, 0, file.name.len() as u64);
        self.name(0, &file.name)?;
        self.name(0, &file.package)?;
        for import in &file.dependency {
            self.name(0, import)?;
        }

        self.options("FileOptions", &file.options)?;
        for message in &file.message_type {
            self.message(file.package.len(), message)?;
        }
        for enumeration in &file.enum_type {
            self.enumeration(file.package.len(), enumeration)?;
        }

        for extension in &file.extension {
            self.field(file.package.len(), extension)?;
        }
        // Each prefix of a package name is a symbol, so their total length is quadratic.
        let parts = file.package.matches('.').count() as u64;
        self.names_bytes += parts * file.package.len() as u64 / 2;
        self.repeated_options_bytes +=
            self.types * file.options.iter().map(|part| part.len() as u64).sum::<u64>();
        self.comparisons += self.uninterpreted * locations(raw);
        self.check()
    }

    fn message(&mut self, scope: usize, message: &MessageDescriptor) -> Result<(), LimitExceeded> {
        self.types += 1;
        let name = self.name(scope, &message.name)?;
        self.options("MessageOptions", &message.options)?;
        self.comparisons += message.field.len() as u64 * ranges_of(message);
        for field in message.field.iter().chain(&message.extension) {
            self.field(name, field)?;
        }

        for oneof in &message.oneof_decl {
            self.name(name, &oneof.name)?;
            self.options("OneofOptions", &oneof.options)?;
        }
        for range in &message.extension_range {
            self.options("ExtensionRangeOptions", &range.options)?;
        }

        for enumeration in &message.enum_type {
            self.enumeration(name, enumeration)?;
        }
        for nested in &message.nested_type {
            self.message(name, nested)?;
        }
        self.check()
    }

    fn field(&mut self, scope: usize, field: &FieldDescriptor) -> Result<(), LimitExceeded> {
        self.name(scope, &field.name)?;
        if !field.extendee.is_empty() {
            self.comparisons +=
                self.ranges.get(short(&field.extendee)).copied().unwrap_or_default();
        }
        if field.default_value.is_some() && !field.type_name.is_empty() {
            self.comparisons +=
                self.values.get(short(&field.type_name)).copied().unwrap_or_default();
        }
        self.options("FieldOptions", &field.options)
    }

    fn enumeration(
        &mut self,
        scope: usize,
        enumeration: &EnumDescriptor,
    ) -> Result<(), LimitExceeded> {
        self.types += 1;
        self.name(scope, &enumeration.name)?;
        self.options("EnumOptions", &enumeration.options)?;
        self.comparisons += (enumeration.value.len() * enumeration.reserved_range.len()) as u64;
        let mut highest = i32::MIN;
        for (before, value) in (0u64..).zip(&enumeration.value) {
            // `prost-reflect` inserts values in order of their numbers, which shifts the higher
            // ones.
            if value.number < highest {
                self.comparisons += before;
            }
            highest = highest.max(value.number);
            self.name(scope, &value.name)?;
            self.options("EnumValueOptions", &value.options)?;
        }
        self.check()
    }

    /// Counts a definition, and returns the length of its full name.
    fn name(&mut self, scope: usize, name: &str) -> Result<usize, LimitExceeded> {
        let bytes = scope + 1 + name.len();
        if bytes > NAME_BYTES_MAX {
            return Err((
                format!("the name `{}` has {bytes} bytes with its scope", shortened(name)),
                format!("{NAME_BYTES_MAX} bytes"),
            ));
        }
        self.definitions += 1;
        self.names_bytes += bytes as u64 + self.file_name;
        Ok(bytes)
    }

    fn options(&mut self, kind: &str, parts: &[Bytes]) -> Result<(), LimitExceeded> {
        if let Some(definitions) = self.extensions.get(kind) {
            let is_custom =
                |number: u32| number >= CUSTOM_OPTIONS || number == UNINTERPRETED_OPTION;
            let custom = parts
                .iter()
                .flat_map(|part| RawFields::new(part))
                .filter(|field| is_custom(field.number))
                .count();
            self.option_lookups += definitions * custom as u64;
        }
        for option in parts.iter().flat_map(|part| uninterpreted(part)) {
            self.uninterpreted += 1;
            for part in RawFields::new(option) {
                if let (AGGREGATE_VALUE, RawValue::Bytes(text)) = (part.number, part.value) {
                    check_depth(text)?;
                }
            }
        }
        Ok(())
    }

    fn check(&self) -> Result<(), LimitExceeded> {
        let limits = [
            (
                self.option_lookups,
                OPTION_LOOKUPS_MAX,
                "pairs of a custom option and a definition of one",
            ),
            (
                self.definitions,
                DEFINITIONS_MAX,
                "messages, fields, enums, values, imports and other definitions",
            ),
            (self.names_bytes, NAMES_BYTES_MAX, "bytes of full names and the names of their files"),
            (
                self.comparisons,
                COMPARISONS_MAX,
                "pairs of a number and a range, a default and a value, or an option and a place",
            ),
            (
                self.repeated_options_bytes,
                REPEATED_OPTIONS_BYTES_MAX,
                "bytes of file options, counted for each message and enum of the file",
            ),
        ];
        match limits.into_iter().find(|(size, max, _)| size > max) {
            Some((size, max, what)) => Err((
                format!("including this file, the contract has {size} {what}"),
                max.to_string(),
            )),
            None => Ok(()),
        }
    }
}

/// Number of `aggregate_value` in an uninterpreted option: the text of a message.
const AGGREGATE_VALUE: u32 = 8;

/// Checks the nesting depth of an option value in text format.
pub(super) fn check_depth(text: &[u8]) -> Result<(), (String, String)> {
    let mut depth = 0usize;
    let mut quote = None;
    let mut bytes = text.iter();
    while let Some(&byte) = bytes.next() {
        match (quote, byte) {
            (Some(_), b'\\') => {
                bytes.next();
            }
            (Some(open), _) if open == byte => quote = None,
            (Some(_), _) => {}
            (None, b'"' | b'\'') => quote = Some(byte),
            (None, b'{' | b'<' | b'[') => depth += 1,
            (None, b'}' | b'>' | b']') => depth = depth.saturating_sub(1),
            (None, _) => {}
        }
        if depth > OPTION_DEPTH_MAX {
            return Err((
                "an option value is nested too deeply".to_owned(),
                format!("{OPTION_DEPTH_MAX} levels"),
            ));
        }
    }
    Ok(())
}

fn ranges_of(message: &MessageDescriptor) -> u64 {
    (message.reserved_range.len() + message.extension_range.len()) as u64
}

fn short(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or_default()
}

/// The number of locations in a file's `source_code_info`.
fn locations(raw: &[u8]) -> u64 {
    let infos = RawFields::new(raw).filter_map(|field| match field.value {
        RawValue::Bytes(info) if field.number == 9 => Some(RawFields::new(info).count() as u64),
        _ => None,
    });
    infos.sum()
}

/// Truncates a name for an error.
fn shortened(name: &str) -> String {
    const CHARS_MAX: usize = 200;
    if name.chars().count() <= CHARS_MAX {
        name.to_owned()
    } else {
        name.chars().take(CHARS_MAX).chain("...".chars()).collect()
    }
}
