//! [`Field`] for the integer types that protobuf lacks. Each fits every integer field, and its
//! range is checked in both directions.

use std::any::type_name;
use std::num::NonZero;

use super::{Field, FieldError};

macro_rules! range_checked {
    ($($own:ty),*) => {
        $(range_checked!($own => i32, i64, u32, u64);)*
    };
    ($own:ty => $($wire:ty),*) => {
        $(impl Field<$wire> for $own {
            fn to_wire(&self) -> Result<$wire, FieldError> {
                convert(*self)
            }

            fn from_wire(wire: $wire) -> Result<$own, FieldError> {
                convert(wire)
            }
        })*
    };
}

range_checked!(i8, i16, isize, u8, u16, usize);

// `W: Field<W>` selects the wire types, as in the impl for `Arc`.
macro_rules! non_zero {
    ($($own:ty),*) => {
        $(impl<W: Field<W>> Field<W> for NonZero<$own> where $own: Field<W> {
            fn to_wire(&self) -> Result<W, FieldError> {
                self.get().to_wire()
            }

            fn from_wire(wire: W) -> Result<NonZero<$own>, FieldError> {
                NonZero::new(<$own>::from_wire(wire)?)
                    .ok_or_else(|| FieldError::new("the number is zero or unset"))
            }
        })*
    };
}

non_zero!(i8, i16, i32, i64, isize, u8, u16, u32, u64, usize);

fn convert<A, B: TryFrom<A>>(number: A) -> Result<B, FieldError> {
    B::try_from(number).map_err(|_| {
        FieldError::new(format_args!("the number is outside the range of `{}`", type_name::<B>()))
    })
}
