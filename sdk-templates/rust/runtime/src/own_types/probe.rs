//! Asks the compiler which traits a concrete type implements, without failing if it does not.
//!
//! A probe has inherent items where its type meets a bound. Otherwise the same path resolves to
//! [`Fallback`]. The macros use the answers to choose a layout, and to report an unsupported type
//! once and in their own words.

#![expect(missing_docs, reason = "`Fallback` documents the items of all probes")]

use std::fmt::{Debug, Display};
use std::marker::PhantomData;
use std::str::FromStr;
use std::sync::{Arc, Once};

use super::encoded::Encoded;
use super::selection::ConvertsWithin;
use super::text;
use crate::contract::outline::Outline;
use crate::contract::schema_type::{EnumType, MessageType, OneofType};
use crate::field::unknown::unknown_value;
use crate::field::{self, FieldError, ImpliedField};
use crate::payload::Payload;

/// The answers for a type that does not meet a probe's bound.
pub trait Fallback {
    /// Whether the type meets the bound.
    const SUPPORTED: bool = false;
    /// Whether the two types differ.
    const DIFFERS: bool = true;
    /// Whether the type has its own field types.
    const CONVERTS: bool = false;
    /// Whether the enum's discriminants may differ from the contract's numbers.
    const HAS_OWN_NUMBERS: bool = false;
    /// Whether every value of the contract converts to a variant of the enum.
    const HAS_ALL_VALUES: bool = true;
    /// Whether the enum's default variant only marks an unset field.
    const DEFAULTS_TO_PLACEHOLDER: bool = false;
    /// The protobuf name that the type is bound to.
    const NAME: &'static str = "";
    /// The members that the type was built with.
    const OUTLINE: Outline = &[];

    /// Stands in for a conversion, next to a compile error.
    fn to_wire<T, W>(_: &T) -> Result<W, FieldError> {
        Err(FieldError::new("the field's type is not supported"))
    }

    /// Stands in for a conversion, next to a compile error.
    fn from_wire<T, W>(_: W) -> Result<T, FieldError> {
        Err(FieldError::new("the field's type is not supported"))
    }

    /// Stands in for the check of a text, next to a compile error.
    fn verify(_: &str, _: &str, _: bool, _: &Once) {}

    /// Finds no `subset`, because the type is no message of a contract.
    fn omitted_field<T>(_: &T) -> Option<String> {
        None
    }
}

macro_rules! probes {
    ($($(#[$doc:meta])* $name:ident<$($parameter:ident),*>;)*) => {$(
        $(#[$doc])*
        #[derive(Debug)]
        pub struct $name<$($parameter),*>($(PhantomData<$parameter>),*);

        impl<$($parameter),*> Fallback for $name<$($parameter),*> {}
    )*};
}

probes! {
    /// Whether `T` is `W`.
    Same<T, W>;
    /// Whether `T` converts to `W`.
    Field<T, W>;
    /// Whether `T` has an implied conversion to `W`.
    Implied<T, W>;
    /// Whether `T` is a message.
    Message<T>;
    /// Whether `T` is bound to an enum.
    Enum<T>;
    /// Whether `T` is bound to a oneof.
    Oneof<T>;
    /// Whether `T` is a prost message.
    Prost<T>;
    /// Whether `T` implements `Debug`.
    HasDebug<T>;
    /// Whether `T` implements `Default`.
    HasDefault<T>;
}

/// Whether `T` has its own field types.
#[derive(Debug)]
pub struct Within<T, const HOPS: u8>(PhantomData<T>);

impl<T, const HOPS: u8> Fallback for Within<T, HOPS> {}

impl<T: ConvertsWithin<HOPS>, const HOPS: u8> Within<T, HOPS> {
    pub const CONVERTS: bool = T::CONVERTS;
}

impl<T> Same<T, T> {
    pub const DIFFERS: bool = false;
}

impl<T: field::Field<W>, W> Field<T, W> {
    pub const SUPPORTED: bool = true;

    pub fn to_wire(value: &T) -> Result<W, FieldError> {
        value.to_wire()
    }

    pub fn from_wire(wire: W) -> Result<T, FieldError> {
        T::from_wire(wire)
    }
}

impl<T: ImpliedField<W>, W> Implied<T, W> {
    pub const SUPPORTED: bool = true;
}

/// The first conversion that `T` has, given the answers of [`Field`] and [`Implied`].
#[derive(Debug)]
pub struct First<T, W, const FIELD: bool, const IMPLIED: bool>(PhantomData<(T, W)>);

impl<T, W, const FIELD: bool, const IMPLIED: bool> Fallback for First<T, W, FIELD, IMPLIED> {}

impl<T: field::Field<W>, W, const IMPLIED: bool> First<T, W, true, IMPLIED> {
    pub const SUPPORTED: bool = true;

    pub fn to_wire(value: &T) -> Result<W, FieldError> {
        value.to_wire()
    }

    pub fn from_wire(wire: W) -> Result<T, FieldError> {
        T::from_wire(wire)
    }
}

impl<T: ImpliedField<W>, W> First<T, W, false, true> {
    pub const SUPPORTED: bool = true;

    pub fn to_wire(value: &T) -> Result<W, FieldError> {
        value.to_implied()
    }

    pub fn from_wire(wire: W) -> Result<T, FieldError> {
        T::from_implied(wire)
    }
}

/// An enum that `qwer-q gen` generated.
impl<T: EnumType + Copy + Into<i32> + TryFrom<i32>> First<T, i32, false, false> {
    pub const SUPPORTED: bool = true;

    pub fn to_wire(value: &T) -> Result<i32, FieldError> {
        Ok((*value).into())
    }

    pub fn from_wire(wire: i32) -> Result<T, FieldError> {
        T::try_from(wire).map_err(|_| unknown_value::<T>(wire))
    }
}

impl<T: EnumType + Copy + Into<i32> + TryFrom<i32>> First<Arc<T>, i32, false, false> {
    pub const SUPPORTED: bool = true;

    pub fn to_wire(value: &Arc<T>) -> Result<i32, FieldError> {
        First::<T, i32, false, false>::to_wire(value)
    }

    pub fn from_wire(wire: i32) -> Result<Arc<T>, FieldError> {
        First::<T, i32, false, false>::from_wire(wire).map(Arc::new)
    }
}

/// Whether `T` converts to and from text: by itself if `DIRECT`, and otherwise as an `Arc`.
#[derive(Debug)]
pub struct Text<T, const DIRECT: bool>(PhantomData<T>);

impl<T, const DIRECT: bool> Fallback for Text<T, DIRECT> {}

impl<T: Display + FromStr<Err: Display>> Text<T, true> {
    pub const SUPPORTED: bool = true;

    pub fn to_wire(value: &T) -> Result<String, FieldError> {
        text::to_text(value)
    }

    pub fn from_wire(wire: String) -> Result<T, FieldError> {
        text::from_text(&wire)
    }

    pub fn verify(wire: &str, subject: &str, is_test: bool, warning: &Once) {
        text::verify_text::<T>(wire, subject, is_test, warning);
    }
}

impl<T: Display + FromStr<Err: Display>> Text<Arc<T>, false> {
    pub const SUPPORTED: bool = true;

    pub fn to_wire(value: &Arc<T>) -> Result<String, FieldError> {
        text::to_text(value)
    }

    pub fn from_wire(wire: String) -> Result<Arc<T>, FieldError> {
        text::from_text(&wire).map(Arc::new)
    }

    pub fn verify(wire: &str, subject: &str, is_test: bool, warning: &Once) {
        text::verify_text::<T>(wire, subject, is_test, warning);
    }
}

impl<T: Payload> Message<T> {
    pub const SUPPORTED: bool = true;

    pub fn to_wire(value: &T) -> Result<Encoded, FieldError> {
        Encoded::from_message(value)
    }

    pub fn from_wire(wire: Encoded) -> Result<T, FieldError> {
        wire.into_message()
    }
}

impl<T: MessageType> Message<T> {
    pub const NAME: &'static str = T::NAME;
    pub const OUTLINE: Outline = T::OUTLINE;

    pub fn omitted_field(value: &T) -> Option<String> {
        value.omitted_field()
    }
}

impl<T: EnumType> Enum<T> {
    pub const HAS_OWN_NUMBERS: bool = T::HAS_OWN_NUMBERS;
    pub const HAS_ALL_VALUES: bool = T::HAS_ALL_VALUES;
    pub const DEFAULTS_TO_PLACEHOLDER: bool = T::DEFAULTS_TO_PLACEHOLDER;
    pub const NAME: &'static str = T::NAME;
    pub const OUTLINE: Outline = T::OUTLINE;
}

impl<T: EnumType> Enum<Arc<T>> {
    pub const NAME: &'static str = T::NAME;
    pub const OUTLINE: Outline = T::OUTLINE;
}

impl<T: OneofType> Oneof<T> {
    pub const NAME: &'static str = T::NAME;
    pub const OUTLINE: Outline = T::OUTLINE;

    pub fn omitted_field(value: &T) -> Option<String> {
        value.omitted_field()
    }
}

impl<T: prost::Message + Default> Prost<T> {
    pub const SUPPORTED: bool = true;
}

impl<T: Debug> HasDebug<T> {
    pub const SUPPORTED: bool = true;
}

impl<T: Default> HasDefault<T> {
    pub const SUPPORTED: bool = true;
}
