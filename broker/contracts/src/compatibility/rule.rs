//! The compatibility rules, each with a stable ID, a description and a suggested fix.
//!
//! docs/reference/compatibility.md has a section for every id; broker/contracts/tests/compatibility
//! compares the two.

use std::fmt;

macro_rules! rules {
    ($($name:ident = $id:literal, $what:literal, $instead:literal;)*) => {
        /// A kind of contract change that can break clients.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Rule {
            $(#[doc = $what] $name,)*
        }

        impl Rule {
            /// Every rule.
            pub const ALL: &'static [Rule] = &[$(Rule::$name,)*];

            /// The stable id, also the heading of its section in docs/reference/compatibility.md.
            #[must_use]
            pub fn id(self) -> &'static str {
                match self { $(Rule::$name => $id,)* }
            }

            /// Describes the change in one sentence.
            #[must_use]
            pub fn what(self) -> &'static str {
                match self { $(Rule::$name => $what,)* }
            }

            /// A compatible alternative to the change.
            #[must_use]
            pub fn instead(self) -> &'static str {
                match self { $(Rule::$name => $instead,)* }
            }
        }
    };
}

rules! {
    FieldNumberNotReserved = "field-number-not-reserved",
        "A field was removed without reserving its number.",
        "reserve the number and the name of the removed field";
    FieldNameNotReserved = "field-name-not-reserved",
        "A field was removed without reserving its name, which JSON uses.",
        "reserve the name of the removed field too";
    FieldRemoved = "field-removed",
        "A field was removed; code that uses it no longer compiles.",
        "keep the field and mark it `deprecated`";
    FieldRenumbered = "field-renumbered",
        "A field's number changed.",
        "keep the number; for another meaning add a field with a new name and number";
    FieldRenamed = "field-renamed",
        "A field has another name.",
        "keep the name, or add a field and deprecate this one";
    JsonNameChanged = "json-name-changed",
        "A field's JSON name changed.",
        "keep the `json_name`";
    FieldTypeIncompatible = "field-type-incompatible",
        "A field changed to a type with an incompatible wire encoding.",
        "add a field of the new type under a new number and deprecate this one";
    FieldJsonIncompatible = "field-json-incompatible",
        "A field changed to a type that is compatible on the wire but not in JSON.",
        "add a field of the new type under a new number and deprecate this one";
    FieldTypeChanged = "field-type-changed",
        "A field's type changed in generated code.",
        "keep the type, or add a field of the new type";
    FieldCardinalityChanged = "field-cardinality-changed",
        "A field became repeated or singular.",
        "add a field beside this one under a new number";
    PresenceChanged = "presence-changed",
        "A field gained or lost the difference between unset and default.",
        "leave `optional` as it is";
    RequiredAdded = "required-added",
        "A required field was added, or a field became required.",
        "make it optional and check it where it is used";
    RequiredRemoved = "required-removed",
        "A field is no longer required, and old readers refuse messages without it.",
        "keep it required until no old reader is left, then register with --force";
    OneofJoined = "oneof-joined",
        "Fields that could be set together now exclude each other.",
        "keep the field outside, and add a new member to the oneof";
    OneofLeft = "oneof-left",
        "Fields that excluded each other can now be set together.",
        "keep the field in its oneof";
    OneofChanged = "oneof-changed",
        "A field's oneof changed in generated code.",
        "keep the oneof and its name";
    DefaultChanged = "default-changed",
        "A field's default value changed.",
        "keep the default";
    MessageTypeReplaced = "message-type-replaced",
        "A message type was replaced by one with a different name and structure.",
        "keep the type and change it by its own rules, or add a field of the new type";
    TypeRenamed = "type-renamed",
        "A type's full name changed in generated code.",
        "keep name and package";
    JsonFormChanged = "json-form-changed",
        "A well-known type with a JSON form of its own was replaced, or replaces another type.",
        "add a field of the new type under a new number and deprecate this one";
    EnumValueNumberNotReserved = "enum-value-number-not-reserved",
        "An enum value was removed without reserving its number.",
        "reserve the number and the name of the removed value";
    EnumValueNameNotReserved = "enum-value-name-not-reserved",
        "An enum value was removed without reserving its name, which JSON uses.",
        "reserve the name of the removed value too";
    EnumValueRemoved = "enum-value-removed",
        "An enum value was removed; code that uses it no longer compiles.",
        "keep the value and mark it `deprecated`";
    EnumValueRenumbered = "enum-value-renumbered",
        "An enum value's number changed.",
        "keep the number; for another meaning add a value";
    EnumValueRenamed = "enum-value-renamed",
        "An enum value was renamed, which changes its JSON form.",
        "keep the name; with `allow_alias` a new name may come after it";
    EnumOpennessChanged = "enum-openness-changed",
        "An enum changed between open (keeps unknown numbers) and closed.",
        "keep the file's syntax, or the enum's `enum_type` feature";
    ReservedNumberReleased = "reserved-number-released",
        "A number is no longer reserved.",
        "keep the reservation and use another number";
    ReservedNameReleased = "reserved-name-released",
        "A name is no longer reserved.",
        "keep the reservation and use another name";
    ExtensionRangeRemoved = "extension-range-removed",
        "An extension range was removed or narrowed.",
        "keep the extension range";
    MessageSetChanged = "message-set-changed",
        "The message became a message set, or is one no longer.",
        "keep `message_set_wire_format` as it is";
    ReplyTypeRemoved = "reply-type-removed",
        "The contract has no reply type any more, so the queue cannot be called.",
        "register with the reply type: --reply TYPE";
    ResultTypeRemoved = "result-type-removed",
        "The contract has no result type any more, so those who wait for a result cannot read it.",
        "register with the result type: --result TYPE";
    JsTypeChanged = "jstype-changed",
        "A 64-bit field's type changed in generated TypeScript.",
        "keep `jstype` as it is";
    StringBecameBytes = "string-became-bytes",
        "Warning: readers of the old version refuse a value that is not UTF-8.",
        "write UTF-8 until no old reader is left";
    IntegerNarrowed = "integer-narrowed",
        "Warning: the version with the narrower type truncates large values.",
        "stay within the smaller range until no client uses the narrower type";
    ClosedEnumValueAdded = "closed-enum-value-added",
        "Warning: old readers cannot read the new value of a closed enum. A queue retries such \
         messages, a call fails, and a stream's readers see the field's default.",
        "bring the readers up to date before anybody writes the value";
    ValueRuleStricter = "value-rule-stricter",
        "A value rule is new or stricter, so it can refuse what publishers send today.",
        "bring the publishers up to date first, and look for violations with `--rules warn` or \
         `contract check --last N`";
}

impl Rule {
    /// Whether the rule is only a warning, which no compatibility level refuses.
    #[must_use]
    pub fn is_warning(self) -> bool {
        matches!(
            self,
            Rule::StringBecameBytes
                | Rule::IntegerNarrowed
                | Rule::ClosedEnumValueAdded
                | Rule::ValueRuleStricter
        )
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.id())
    }
}
