//! Converts the values that the functions of `#[qwerq(with = module)]` return and take.
//!
//! A macro cannot see their type, so the compiler selects the conversion from the impls of
//! [`Adapted`]. The parameter `How` is inferred, and only keeps those impls from overlapping.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Debug;
use std::hash::Hash;

use super::encoded::Encoded;
use crate::contract::outline::Outline;
use crate::contract::schema_type::{EnumType, MessageType};
use crate::contract::subset;
use crate::field::{Field, FieldError, ImpliedField, containers};
use crate::payload::Payload;

type Converted<T> = Result<T, FieldError>;

/// The name and outline of a message or enum. They are empty for other types.
pub type Binding = (&'static str, Outline);

/// A type that converts to a whole field, whose wire type is `W`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` does not fit this field of the contract",
    label = "the module must convert to and from the field's type in generated code"
)]
pub trait Adapted<W, How>: Sized {
    /// The type of the contract that the values are bound to.
    const BINDING: Binding = ("", &[]);

    /// Converts the result of the module's `to_wire`.
    fn into_field(self) -> Converted<W>;

    /// Returns the argument for the module's `from_wire`.
    fn from_field(wire: W) -> Converted<Self>;
}

/// Returns the binding of the type that a module's `from_wire` takes.
pub const fn binding<Own, W, T: Adapted<W, How>, How>(_: fn(T) -> Converted<Own>) -> Binding {
    T::BINDING
}

/// Marks the impl for a scalar or well-known type.
#[derive(Debug)]
pub struct AsValue;

// The bound on `W` excludes `Encoded`, for which an enum with data implements `Field`.
#[diagnostic::do_not_recommend]
impl<T: Field<W>, W: Field<W>> Adapted<W, AsValue> for T {
    fn into_field(self) -> Converted<W> {
        self.to_wire()
    }

    fn from_field(wire: W) -> Converted<T> {
        T::from_wire(wire)
    }
}

/// Marks the impls for a message or plain enum of the contract.
#[derive(Debug)]
pub struct AsBound;

#[diagnostic::do_not_recommend]
impl<T: EnumType + ImpliedField<i32>> Adapted<i32, AsBound> for T {
    const BINDING: Binding = (T::NAME, T::OUTLINE);

    fn into_field(self) -> Converted<i32> {
        self.to_implied()
    }

    fn from_field(wire: i32) -> Converted<T> {
        T::from_implied(wire)
    }
}

#[diagnostic::do_not_recommend]
impl<T: MessageType + Payload> Adapted<Encoded, AsBound> for T {
    const BINDING: Binding = (T::NAME, T::OUTLINE);

    fn into_field(self) -> Converted<Encoded> {
        match self.omitted_field() {
            Some(path) => Err(FieldError::new(subset::reason(&path))),
            None => Encoded::from_message(&self),
        }
    }

    fn from_field(wire: Encoded) -> Converted<T> {
        wire.into_message()
    }
}

/// Marks the impl for an optional field that must be set.
#[derive(Debug)]
pub struct Required<How>(How);

#[diagnostic::do_not_recommend]
impl<T: Adapted<W, How>, W, How> Adapted<Option<W>, Required<How>> for T {
    const BINDING: Binding = <T as Adapted<W, How>>::BINDING;

    fn into_field(self) -> Converted<Option<W>> {
        containers::optional(Some(self), T::into_field)
    }

    fn from_field(wire: Option<W>) -> Converted<T> {
        containers::required(wire, T::from_field)
    }
}

/// Marks the impls for containers.
#[derive(Debug)]
pub struct Each<How>(How);

#[diagnostic::do_not_recommend]
impl<T: Adapted<W, How>, W, How> Adapted<Option<W>, Each<How>> for Option<T> {
    const BINDING: Binding = T::BINDING;

    fn into_field(self) -> Converted<Option<W>> {
        containers::optional(self, T::into_field)
    }

    fn from_field(wire: Option<W>) -> Converted<Self> {
        containers::optional(wire, T::from_field)
    }
}

#[diagnostic::do_not_recommend]
impl<T: Adapted<W, How>, W, How> Adapted<Vec<W>, Each<How>> for Vec<T> {
    const BINDING: Binding = T::BINDING;

    fn into_field(self) -> Converted<Vec<W>> {
        containers::list(self, T::into_field)
    }

    fn from_field(wire: Vec<W>) -> Converted<Self> {
        containers::list(wire, T::from_field)
    }
}

macro_rules! map {
    ($map:ident where K: $($bounds:tt)*) => {
        #[diagnostic::do_not_recommend]
        impl<K, T, WireKey, W, How> Adapted<BTreeMap<WireKey, W>, Each<How>> for $map<K, T>
        where
            K: Field<WireKey> + $($bounds)*,
            T: Adapted<W, How>,
            WireKey: Clone + Debug + Ord,
        {
            const BINDING: Binding = T::BINDING;

            fn into_field(self) -> Converted<BTreeMap<WireKey, W>> {
                containers::map_to_wire(self, |key| key.to_wire(), T::into_field)
            }

            fn from_field(wire: BTreeMap<WireKey, W>) -> Converted<Self> {
                containers::map_from_wire(wire, K::from_wire, T::from_field)
            }
        }
    };
}

map!(BTreeMap where K: Ord);
map!(HashMap where K: Eq + Hash);
