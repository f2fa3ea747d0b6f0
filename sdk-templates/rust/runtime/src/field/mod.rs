//! Conversions between an application's field types and the types of the contract.
//!
//! `containers` converts lists, maps and optional values, and `unknown` has the errors for values
//! that a Rust type lacks. The other submodules implement [`Field`] for the standard library and
//! for the crates behind Cargo features.

#[cfg(feature = "chrono")]
mod chrono;
pub mod containers;
mod error;
mod integers;
#[cfg(feature = "jiff")]
mod jiff;
#[cfg(feature = "serde_json")]
mod json;
mod standard;
#[cfg(feature = "time")]
mod time;
mod time_range;
pub(crate) mod unknown;
#[cfg(feature = "uuid")]
mod uuid;

pub use error::FieldError;

/// A type that can be a field of a message, where the contract has the wire type `W`.
///
/// `W` is the type that generated code uses: `String`, `Vec<u8>`, `bool` or a number for a scalar
/// or its wrapper message, `i32` for an enum, and a type of [`prost_types`] for a well-known
/// message. An implementation also applies inside `Option`, `Vec` and maps.
///
/// [Derive](macro@crate::Field) it for a newtype, or implement it to validate values:
///
/// ```
/// use qwerq::{Field, FieldError};
///
/// struct Percent(u8);
///
/// impl Field<u32> for Percent {
///     fn to_wire(&self) -> Result<u32, FieldError> {
///         Ok(self.0.into())
///     }
///
///     fn from_wire(wire: u32) -> Result<Percent, FieldError> {
///         match u8::try_from(wire) {
///             Ok(percent @ 0..=100) => Ok(Percent(percent)),
///             _ => Err(FieldError::new("more than 100 percent")),
///         }
///     }
/// }
/// ```
///
/// # Provided conversions
///
/// | Cargo feature | Rust type | contract |
/// |---|---|---|
/// | | `SystemTime`, `Duration` | `Timestamp`, `Duration` |
/// | | `i8`, `i16`, `isize`, `u8`, `u16`, `usize` | any integer, with a range check |
/// | | `NonZero<T>`, `Arc<T>` | as `T` |
/// | | `Box<str>`, `Arc<str>`, `Cow<str>`, `PathBuf` | `string` |
/// | | `[u8; N]`, `Bytes`, `Box<[u8]>`, `Arc<[u8]>` | `bytes` |
/// | `uuid` | `Uuid` | `string`, `bytes` |
/// | `chrono` | `DateTime<Utc>`, `TimeDelta` | `Timestamp`, `Duration` |
/// | `chrono` | `NaiveDate`, `NaiveTime`, `NaiveDateTime`, `DateTime<FixedOffset>` | `string` |
/// | `time` | `OffsetDateTime`, `UtcDateTime`, `Duration` | `Timestamp`, `Duration` |
/// | `jiff` | `Timestamp`, `SignedDuration` | `Timestamp`, `Duration` |
/// | `serde_json` | `Value`, `Map<String, Value>` | `Struct`, `Value`, `ListValue` |
pub trait Field<W>: Sized {
    /// Converts the value for sending.
    ///
    /// # Errors
    /// Fails if `W` cannot represent the value. The message is then not sent.
    fn to_wire(&self) -> Result<W, FieldError>;

    /// Converts a received value. An unset scalar without presence arrives as zero or empty.
    ///
    /// # Errors
    /// Fails if the value is not valid for this type. The message is then undecodable.
    fn from_wire(wire: W) -> Result<Self, FieldError>;
}

/// A conversion that the macros use if a type does not implement [`Field<W>`].
///
/// It exists where an impl of `Field` would break applications: they may have their own for a plain
/// enum, and may rely on `W` being inferred for `DateTime<Utc>`.
pub trait ImpliedField<W>: Sized {
    /// Like [`Field::to_wire`].
    fn to_implied(&self) -> Result<W, FieldError>;

    /// Like [`Field::from_wire`].
    fn from_implied(wire: W) -> Result<Self, FieldError>;
}

/// Which Cargo features are enabled, for the macros' error messages.
#[expect(missing_docs, reason = "each constant is named after its feature")]
pub mod features {
    pub const CHRONO: bool = cfg!(feature = "chrono");
    pub const JIFF: bool = cfg!(feature = "jiff");
    pub const SERDE_JSON: bool = cfg!(feature = "serde_json");
    pub const TIME: bool = cfg!(feature = "time");
    pub const UUID: bool = cfg!(feature = "uuid");
}
