//! Enables one of two sets of impls for a struct, depending on a constant.
//!
//! A struct whose fields all have prost's types is a prost message, and any other struct converts
//! to one. Only the compiler knows which, because a macro cannot resolve a type's name.

use prost::encoding::{DecodeContext, WireType};

use super::encoded::{Encoded, Merged};
use crate::field::FieldError;

/// A type-level boolean for `where` clauses. It is true if a message holds the application's own
/// field types, and so must be converted before prost can encode it.
#[derive(Debug)]
pub struct Converts<const YES: bool>;

/// The decision that the `where` clauses of a type's impls test. `PART` tells the message, reply
/// and result of a contract apart.
pub trait FieldTypes<const PART: u8> {
    /// A [`Converts`].
    type Own;
}

/// Tells an enclosing struct whether this type converts. It follows at most `HOPS` recursive
/// fields.
pub trait ConvertsWithin<const HOPS: u8> {
    /// Whether a field does not have prost's type.
    const CONVERTS: bool;
}

/// Returns whether any of the conditions holds, at compile time.
#[must_use]
pub const fn any(mut conditions: &[bool]) -> bool {
    while let [first, rest @ ..] = conditions {
        if *first {
            return true;
        }
        conditions = rest;
    }
    false
}

/// Lets the code that encodes a field in place compile for a struct that converts, where it is
/// disabled. There the field, whose type is `Own`, appears to have the type `Wire`.
pub trait Select<Own, Wire> {
    /// The type that prost's functions get.
    type Type;

    /// Borrows a field.
    fn view(field: &Own) -> &Self::Type;

    /// Borrows a field mutably.
    fn view_mut(field: &mut Own) -> &mut Self::Type;

    /// Makes a value the field's.
    fn adopt(value: Self::Type) -> Own;
}

impl<Own, Wire> Select<Own, Wire> for Converts<false> {
    type Type = Own;

    #[inline(always)]
    fn view(field: &Own) -> &Own {
        field
    }

    #[inline(always)]
    fn view_mut(field: &mut Own) -> &mut Own {
        field
    }

    #[inline(always)]
    fn adopt(value: Own) -> Own {
        value
    }
}

impl<Own, Wire> Select<Own, Wire> for Converts<true> {
    type Type = Wire;

    fn view(_: &Own) -> &Wire {
        disabled()
    }

    fn view_mut(_: &mut Own) -> &mut Wire {
        disabled()
    }

    fn adopt(_: Wire) -> Own {
        disabled()
    }
}

fn disabled() -> ! {
    unreachable!("a struct that converts does not implement `prost::Message`")
}

/// A oneof with a conversion. prost's methods are ignored.
impl Converts<true> {
    /// Encodes a oneof with `convert`.
    pub fn oneof_to_wire<T>(
        oneof: &T,
        convert: impl FnOnce(&T) -> Result<Encoded, FieldError>,
        _encode: impl FnOnce(&Encoded, &mut Vec<u8>),
    ) -> Result<Encoded, FieldError> {
        convert(oneof)
    }

    /// Decodes a oneof with `convert`.
    pub fn oneof_from_wire<T>(
        wire: Encoded,
        convert: impl FnOnce(Encoded) -> Result<T, FieldError>,
        _merge: impl Fn(&mut Option<Encoded>, u32, WireType, &mut &[u8], DecodeContext) -> Merged,
    ) -> Result<T, FieldError> {
        convert(wire)
    }
}

/// A oneof that prost derived, which has inherent methods but no trait.
impl Converts<false> {
    /// Encodes a oneof with `encode`.
    pub fn oneof_to_wire<T>(
        oneof: &T,
        _convert: impl FnOnce(&T) -> Result<Encoded, FieldError>,
        encode: impl FnOnce(&T, &mut Vec<u8>),
    ) -> Result<Encoded, FieldError> {
        Ok(Encoded::from_oneof(oneof, encode))
    }

    /// Decodes a oneof with `merge`.
    pub fn oneof_from_wire<T>(
        wire: Encoded,
        _convert: impl FnOnce(Encoded) -> Result<T, FieldError>,
        merge: impl Fn(&mut Option<T>, u32, WireType, &mut &[u8], DecodeContext) -> Merged,
    ) -> Result<T, FieldError> {
        wire.to_oneof(merge)
    }
}
