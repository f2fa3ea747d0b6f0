//! The structure of `google/protobuf/descriptor.proto`, for editing encoded descriptors without
//! losing custom options.

use qwerq_contracts::editions::Options;

/// A message of descriptor.proto.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    File,
    Message,
    Field,
    Extension,
    Oneof,
    Enum,
    EnumValue,
    Service,
    Method,
    ExtensionRange,
    Options(Options),
    Features,
    /// Any other value, which is copied unchanged.
    Leaf,
}

impl Part {
    /// Returns the type of a field, or `None` if descriptor.proto does not declare it.
    pub(crate) fn field(self, number: u32) -> Option<Part> {
        let leaf = |numbers: &[u32]| numbers.contains(&number).then_some(Part::Leaf);
        match (self, number) {
            (Part::File, 4) | (Part::Message, 3) => Some(Part::Message),
            (Part::File, 5) | (Part::Message, 4) => Some(Part::Enum),
            (Part::File, 6) => Some(Part::Service),
            (Part::File, 7) | (Part::Message, 6) => Some(Part::Extension),
            (Part::File, 8) => Some(Part::Options(Options::File)),
            (Part::File, _) => leaf(&[1, 2, 3, 9, 10, 11, 12, 14, 15]),
            (Part::Message, 2) => Some(Part::Field),
            (Part::Message, 5) => Some(Part::ExtensionRange),
            (Part::Message, 7) => Some(Part::Options(Options::Message)),
            (Part::Message, 8) => Some(Part::Oneof),
            (Part::Message, _) => leaf(&[1, 9, 10, 11]),
            (Part::Field | Part::Extension, 8) => Some(Part::Options(Options::Field)),
            (Part::Field | Part::Extension, _) => leaf(&[1, 2, 3, 4, 5, 6, 7, 9, 10, 17]),
            (Part::Oneof, 2) => Some(Part::Options(Options::Oneof)),
            (Part::Oneof, _) => leaf(&[1]),
            (Part::Enum, 2) => Some(Part::EnumValue),
            (Part::Enum, 3) => Some(Part::Options(Options::Enum)),
            (Part::Enum, _) => leaf(&[1, 4, 5, 6]),
            (Part::EnumValue, 3) => Some(Part::Options(Options::EnumValue)),
            (Part::EnumValue, _) => leaf(&[1, 2]),
            (Part::Service, 2) => Some(Part::Method),
            (Part::Service, 3) => Some(Part::Options(Options::Service)),
            (Part::Service, _) => leaf(&[1]),
            (Part::Method, 4) => Some(Part::Options(Options::Method)),
            (Part::Method, _) => leaf(&[1, 2, 3, 5, 6]),
            (Part::ExtensionRange, 3) => Some(Part::Options(Options::ExtensionRange)),
            (Part::ExtensionRange, _) => leaf(&[1, 2]),
            (Part::Options(of), _) if number == of.features() => Some(Part::Features),
            (Part::Options(of), _) => leaf(declared(of)),
            (Part::Features, _) => leaf(&[1, 2, 3, 4, 5, 6, 7, 8]),
            (Part::Leaf, _) => None,
        }
    }

    /// Returns whether the field is singular, in which case repeated occurrences are merged.
    pub(crate) fn is_singular(self) -> bool {
        matches!(self, Part::Options(_) | Part::Features)
    }
}

/// The options that descriptor.proto declares, beside `features`.
fn declared(options: Options) -> &'static [u32] {
    match options {
        Options::File => {
            &[1, 8, 9, 10, 11, 16, 17, 18, 20, 23, 27, 31, 36, 37, 39, 40, 41, 44, 45, 999]
        }
        Options::Message => &[1, 2, 3, 7, 11, 999],
        Options::Field => &[1, 2, 3, 5, 6, 10, 15, 16, 17, 19, 20, 22, 999],
        Options::Oneof => &[999],
        Options::ExtensionRange => &[2, 3, 999],
        Options::Enum => &[2, 3, 6, 999],
        Options::EnumValue => &[1, 3, 4, 999],
        Options::Service | Options::Method => &[33, 34, 999],
    }
}
