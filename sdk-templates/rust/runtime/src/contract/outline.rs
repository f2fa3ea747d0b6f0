//! Compares a Rust type's fields with a contract at compile time.
//!
//! A type from another crate was checked against that crate's lock file, which may hold a different
//! version of the schema. Differences that corrupt values are errors. Fields that the contract
//! lacks or has renamed cause a warning, and fields that only the contract has are ignored.

use crate::contract::schema_type::is_same;

/// The members of a type and of the types that it contains, by full protobuf name. Empty if they
/// are unknown. Generated code depends on this format.
pub type Outline = &'static [(&'static str, &'static [Member])];

/// A field's number, name and type, such as `(4, "tags", "repeated string")`. The type omits
/// `optional` and `required`, and is empty for an enum value.
type Member = (i32, &'static str, &'static str);

/// The result of [`compare`].
#[derive(Debug, Clone, Copy)]
pub enum Comparison {
    /// The contract has every member of the Rust type.
    Compatible,
    /// The Rust type has members whose names the contract lacks.
    UnknownFields,
    /// In the named type, the first member has another number or type than the second, which is the
    /// contract's.
    Conflict(&'static str, Member, Member),
}

impl Comparison {
    /// Returns whether compilation must fail.
    #[must_use]
    pub const fn is_conflict(self) -> bool {
        matches!(self, Comparison::Conflict(..))
    }

    /// Returns whether the compiler should warn.
    #[must_use]
    pub const fn has_unknown_fields(self) -> bool {
        matches!(self, Comparison::UnknownFields)
    }

    /// Returns the parts of a conflict's error message, which starts with `before`.
    #[must_use]
    pub const fn explanation(self, before: &'static str) -> [&'static str; 8] {
        let Comparison::Conflict(
            owner,
            (number, name, own_type),
            (expected_number, _, expected_type),
        ) = self
        else {
            return [""; 8];
        };
        if number == expected_number {
            [before, owner, ".", name, " is ", own_type, " instead of ", expected_type]
        } else {
            [before, owner, ".", name, " has a different number", "", "", ""]
        }
    }
}

/// Compares the types that both outlines have.
#[must_use]
pub const fn compare(own: Outline, mut expected: Outline) -> Comparison {
    let mut result = Comparison::Compatible;
    while let [(owner, expected_members), rest @ ..] = expected {
        let mut members = members_of(own, owner);
        while let [member, rest @ ..] = members {
            match compare_member(owner, *member, expected_members) {
                Comparison::Compatible => {}
                Comparison::UnknownFields => result = Comparison::UnknownFields,
                conflict @ Comparison::Conflict(..) => return conflict,
            }
            members = rest;
        }
        expected = rest;
    }
    result
}

const fn members_of(mut outline: Outline, name: &str) -> &'static [Member] {
    while let [(owner, members), rest @ ..] = outline {
        if is_same(owner, name) {
            return members;
        }
        outline = rest;
    }
    &[]
}

const fn compare_member(owner: &'static str, own: Member, mut expected: &[Member]) -> Comparison {
    let (own_number, own_name, own_type) = own;
    while let [other @ (number, name, field_type), rest @ ..] = expected {
        let same_name = is_same(own_name, name);
        let conflicts =
            if own_number == *number { !can_read(own_type, field_type) } else { same_name };
        if conflicts {
            return Comparison::Conflict(owner, own, *other);
        }
        if same_name {
            return Comparison::Compatible;
        }
        expected = rest;
    }
    Comparison::UnknownFields
}

/// Returns whether a field of type `reader` decodes every value of type `writer` unchanged.
const fn can_read(reader: &str, writer: &str) -> bool {
    is_same(reader, writer)
        || matches!(
            (reader.as_bytes(), writer.as_bytes()),
            (b"int64", b"int32" | b"uint32")
                | (b"uint64", b"uint32")
                | (b"sint64", b"sint32")
                | (b"bytes", b"string")
        )
}

/// Turns a constant into a compiler warning. Stable Rust offers only deprecation for that.
#[derive(Debug)]
pub struct UnknownFields<const FOUND: bool>;

impl UnknownFields<false> {
    /// Compiles without a warning.
    pub const fn report() {}
}

impl UnknownFields<true> {
    /// Compiles with a warning.
    #[deprecated(
        note = "this type has fields or enum values that qwerq.lock lacks or has renamed; \
        run `qwer-q gen` here and in the type's crate"
    )]
    pub const fn report() {}
}
