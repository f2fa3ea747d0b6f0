//! Protobuf syntaxes and editions: their numbers, default features and overrides.
//!
//! The numbers are those of `google/protobuf/descriptor.proto` of protobuf 35. All code that reads
//! descriptors uses this module, except the macros of the crate `qwerq`, which have a small reader
//! that compiles faster. `features` has the features and their inheritance, `visibility` the new
//! syntax of edition 2024, and `style` its naming style.

mod features;
pub(crate) mod style;
mod visibility;

pub use self::features::{Feature, Features, FileFeatures, MessageFeatures, Presence, settings};
pub use self::visibility::Visibility;
pub(crate) use self::{features::own_feature, visibility::Additions};

/// The newest supported `google.protobuf.Edition`, which is 2024.
pub const EDITION_MAX: i32 = 1001;

/// A comment that makes a file in an edition keep its `RETENTION_SOURCE` options, as `protoc
/// --retain_options` and `buf build` do.
pub const RETAIN_OPTIONS: &str = "// qwer-q: retain_options";

/// The syntax or edition of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Syntax {
    /// `syntax = "proto2"`, or none at all.
    Proto2,
    /// `syntax = "proto3"`.
    Proto3,
    /// `edition = "2023"`.
    Edition2023,
    /// `edition = "2024"`.
    Edition2024,
}

impl Syntax {
    /// Reads the `syntax` and `edition` of a FileDescriptorProto. Returns `None` if they are not
    /// supported.
    #[must_use]
    pub fn of(syntax: &str, edition: i32) -> Option<Syntax> {
        match (syntax, edition) {
            ("" | "proto2", _) | ("editions", 998) => Some(Syntax::Proto2),
            ("proto3", _) | ("editions", 999) => Some(Syntax::Proto3),
            ("editions", 1000) => Some(Syntax::Edition2023),
            ("editions", EDITION_MAX) => Some(Syntax::Edition2024),
            _ => None,
        }
    }

    /// Its number in `google.protobuf.Edition`.
    #[must_use]
    pub fn edition(self) -> i32 {
        match self {
            Syntax::Proto2 => 998,
            Syntax::Proto3 => 999,
            Syntax::Edition2023 => 1000,
            Syntax::Edition2024 => EDITION_MAX,
        }
    }

    /// Whether this is an edition, and so supports features.
    #[must_use]
    pub fn is_edition(self) -> bool {
        matches!(self, Syntax::Edition2023 | Syntax::Edition2024)
    }

    /// Returns a name such as `proto3` or `edition 2023`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Syntax::Proto2 => "proto2",
            Syntax::Proto3 => "proto3",
            Syntax::Edition2023 => "edition 2023",
            Syntax::Edition2024 => "edition 2024",
        }
    }

    /// The default features.
    #[must_use]
    pub fn features(self) -> Features {
        let proto2 = Features {
            presence: Presence::Explicit,
            closed_enums: true,
            packed: false,
            delimited: false,
        };
        match self {
            Syntax::Proto2 => proto2,
            Syntax::Proto3 => Features {
                presence: Presence::Implicit,
                closed_enums: false,
                packed: true,
                ..proto2
            },
            Syntax::Edition2023 | Syntax::Edition2024 => {
                Features { closed_enums: false, packed: true, ..proto2 }
            }
        }
    }
}

/// The kinds of options message. Each has a `features` field, with a different number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Options {
    /// `google.protobuf.FileOptions`.
    File,
    /// `google.protobuf.MessageOptions`.
    Message,
    /// `google.protobuf.FieldOptions`.
    Field,
    /// `google.protobuf.OneofOptions`.
    Oneof,
    /// `google.protobuf.ExtensionRangeOptions`.
    ExtensionRange,
    /// `google.protobuf.EnumOptions`.
    Enum,
    /// `google.protobuf.EnumValueOptions`.
    EnumValue,
    /// `google.protobuf.ServiceOptions`.
    Service,
    /// `google.protobuf.MethodOptions`.
    Method,
}

impl Options {
    /// Returns the kind with this full name.
    #[must_use]
    pub fn named(full_name: &str) -> Option<Options> {
        Some(match full_name.strip_prefix("google.protobuf.")? {
            "FileOptions" => Options::File,
            "MessageOptions" => Options::Message,
            "FieldOptions" => Options::Field,
            "OneofOptions" => Options::Oneof,
            "ExtensionRangeOptions" => Options::ExtensionRange,
            "EnumOptions" => Options::Enum,
            "EnumValueOptions" => Options::EnumValue,
            "ServiceOptions" => Options::Service,
            "MethodOptions" => Options::Method,
            _ => return None,
        })
    }

    /// The full name.
    #[must_use]
    pub fn full_name(self) -> &'static str {
        match self {
            Options::File => "google.protobuf.FileOptions",
            Options::Message => "google.protobuf.MessageOptions",
            Options::Field => "google.protobuf.FieldOptions",
            Options::Oneof => "google.protobuf.OneofOptions",
            Options::ExtensionRange => "google.protobuf.ExtensionRangeOptions",
            Options::Enum => "google.protobuf.EnumOptions",
            Options::EnumValue => "google.protobuf.EnumValueOptions",
            Options::Service => "google.protobuf.ServiceOptions",
            Options::Method => "google.protobuf.MethodOptions",
        }
    }

    /// The number of `features`.
    #[must_use]
    pub fn features(self) -> u32 {
        match self {
            Options::File | Options::ExtensionRange => 50,
            Options::Message => 12,
            Options::Field => 21,
            Options::Oneof => 1,
            Options::Enum => 7,
            Options::EnumValue => 2,
            Options::Service => 34,
            Options::Method => 35,
        }
    }
}
