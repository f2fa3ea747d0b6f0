//! [`Field`] for the wire types themselves, and for the standard library.

use std::borrow::Cow;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use prost_types::Timestamp;

use super::time_range::{self, out_of_range};
use super::{Field, FieldError, ImpliedField};

// A blanket impl would overlap with the generic impls that the derive macro generates.
macro_rules! identity {
    ($($wire:ty),* $(,)?) => {
        $(impl Field<$wire> for $wire {
            fn to_wire(&self) -> Result<$wire, FieldError> {
                Ok(Clone::clone(self))
            }

            fn from_wire(wire: $wire) -> Result<$wire, FieldError> {
                Ok(wire)
            }
        })*
    };
}

identity!((), bool, f32, f64, i32, i64, u32, u64, String, Vec<u8>);
identity!(prost_types::Any, prost_types::Duration, prost_types::FieldMask, Timestamp);
identity!(prost_types::ListValue, prost_types::Struct, prost_types::Value);

macro_rules! owned_slices {
    ($wire:ty: $($own:ty),*) => {
        $(impl Field<$wire> for $own {
            fn to_wire(&self) -> Result<$wire, FieldError> {
                Ok(self[..].into())
            }

            fn from_wire(wire: $wire) -> Result<Self, FieldError> {
                Ok(wire.into())
            }
        })*
    };
}

owned_slices!(String: Arc<str>, Box<str>, Cow<'_, str>);
owned_slices!(Vec<u8>: Arc<[u8]>, Box<[u8]>, Bytes);

// `W: Field<W>` selects the wire types, so an application can have this impl for its own `W`.
impl<T: Field<W>, W: Field<W>> Field<W> for Arc<T> {
    fn to_wire(&self) -> Result<W, FieldError> {
        T::to_wire(self)
    }

    fn from_wire(wire: W) -> Result<Arc<T>, FieldError> {
        T::from_wire(wire).map(Arc::new)
    }
}

impl<T: ImpliedField<W>, W> ImpliedField<W> for Arc<T> {
    fn to_implied(&self) -> Result<W, FieldError> {
        T::to_implied(self)
    }

    fn from_implied(wire: W) -> Result<Arc<T>, FieldError> {
        T::from_implied(wire).map(Arc::new)
    }
}

/// Only a path that is valid UTF-8 can be sent.
impl Field<String> for PathBuf {
    fn to_wire(&self) -> Result<String, FieldError> {
        let text = self.to_str().ok_or_else(|| FieldError::new("the path is not valid UTF-8"))?;
        Ok(text.to_owned())
    }

    fn from_wire(wire: String) -> Result<PathBuf, FieldError> {
        Ok(wire.into())
    }
}

impl<const N: usize> Field<Vec<u8>> for [u8; N] {
    fn to_wire(&self) -> Result<Vec<u8>, FieldError> {
        Ok(self.to_vec())
    }

    fn from_wire(wire: Vec<u8>) -> Result<[u8; N], FieldError> {
        let length = wire.len();
        wire.try_into()
            .map_err(|_| FieldError::new(format_args!("expected {N} bytes, found {length}")))
    }
}

impl Field<Timestamp> for SystemTime {
    fn to_wire(&self) -> Result<Timestamp, FieldError> {
        let nanos = match self.duration_since(SystemTime::UNIX_EPOCH) {
            Ok(after) => after.as_nanos().cast_signed(),
            Err(before) => -before.duration().as_nanos().cast_signed(),
        };
        time_range::timestamp(nanos)
    }

    fn from_wire(wire: Timestamp) -> Result<SystemTime, FieldError> {
        time_range::timestamp_nanos(wire)?;
        wire.try_into().map_err(|_| out_of_range())
    }
}

impl Field<prost_types::Duration> for Duration {
    fn to_wire(&self) -> Result<prost_types::Duration, FieldError> {
        time_range::duration(self.as_nanos().cast_signed())
    }

    fn from_wire(wire: prost_types::Duration) -> Result<Duration, FieldError> {
        let nanos = u128::try_from(time_range::duration_nanos(wire)?)
            .map_err(|_| FieldError::new("the duration is negative"))?;
        Ok(Duration::from_nanos_u128(nanos))
    }
}
