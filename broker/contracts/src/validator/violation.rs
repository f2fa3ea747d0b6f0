//! A contract violation: its kind, field path, byte offset and human-readable message.

use std::fmt;

use qwerq_proto::{error::ErrorCode, wire};

/// The first violation of a contract in a payload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// Which rule is broken.
    pub kind: ViolationKind,
    /// The field's path: names joined by `.`, `[i]` for elements of repeated messages and strings,
    /// `[key]` for map values, a number for an unknown field, and `[full.name]` for an extension.
    /// It is empty for the root message itself. Value rules use protovalidate's form, in which
    /// every element has an index and string keys are quoted.
    pub path: String,
    /// The byte offset of the offending field's tag in the payload. For a missing required field it
    /// is the end of the enclosing message, for a time the start of its value, and for a value rule 0.
    pub offset: usize,
    /// The payload's message type, by full name.
    pub message_type: String,
    /// A sentence with the path, offset and type. For a value rule it has the path, the rule's id
    /// and its message.
    pub message: String,
    /// The id of the value rule, such as `string.email`. Empty for the other kinds.
    pub rule: String,
    /// The details of a violated value rule.
    pub detail: Option<Box<RuleDetail>>,
}

/// The parts of protovalidate's `Violation` besides the field path and the rule's id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RuleDetail {
    /// The rule's own message, such as `must be greater than 0`.
    pub message: String,
    /// The rule's path in its field's options, such as `repeated.items.string.min_len`. Empty for a
    /// message or a oneof.
    pub rule_path: String,
    /// Whether the key at the end of the path breaks the rule, and not its value.
    pub for_key: bool,
    /// Whether the rule could not be evaluated, because its expression failed or ran out of steps.
    pub unevaluated: bool,
}

macro_rules! kinds {
    ($($name:ident = $text:literal, $doc:literal;)*) => {
        /// The rule that a payload breaks.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum ViolationKind {
            $(#[doc = $doc] $name,)*
        }

        impl ViolationKind {
            /// Every kind.
            pub const ALL: &'static [ViolationKind] = &[$(ViolationKind::$name,)*];

            /// The stable kebab-case name.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self {
                    $(ViolationKind::$name => $text,)*
                }
            }
        }
    };
}

kinds! {
    Tag = "tag", "A tag is truncated, over five bytes, above 2^32-1, has field number 0 or wire \
        type 6 or 7.";
    Varint = "varint", "A varint value is over ten bytes.";
    Length = "length", "A length is over five bytes or above 2^31-1.";
    Truncated = "truncated", "A value or length ends past its container.";
    Group = "group", "A group's start and end tags do not match.";
    WireType = "wire-type", "A known field has a wire type that its declaration does not allow.";
    Utf8 = "utf8", "A string is not UTF-8.";
    Required = "required", "A required field is missing.";
    Depth = "depth", "More than 100 levels of messages, groups and map entries below the root.";
    UnknownField = "unknown-field", "Strict: the contract does not know the field.";
    UnknownEnumNumber = "unknown-enum-number", "Strict: the enum has no value of that number.";
    TimeRange = "time-range", "A Timestamp or Duration is outside of its type's range.";
    Rule = "rule", "A value rule of the contract is broken.";
}

impl fmt::Display for ViolationKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Violation {}

impl Violation {
    /// Builds the ERROR message for the publisher. `version` is the contract version that validated
    /// the payload.
    #[must_use]
    pub fn to_error(&self, version: u32) -> wire::Error {
        let error = ErrorCode::SchemaViolation
            .with(format!("{} (contract version {version})", self.message))
            .detail("violation", self.kind)
            .detail("path", &self.path);
        let error = match &self.detail {
            Some(detail) => {
                error.detail("rule", &self.rule).detail("rule_message", &detail.message)
            }
            None => error.detail("offset", self.offset),
        };
        error.detail("type", &self.message_type).detail("version", version)
    }
}
