//! Support code for the attribute macros, which may change without notice. docs/clients/rust.md
//! describes their checks.

pub mod call_errors;
pub(crate) mod enum_numbers;

use std::any::Any;
use std::error::Error;
use std::fmt::{Debug, Display};
use std::marker::PhantomData;

use crate::contract::any::AnyContract;
use crate::contract::outline::Outline;
use crate::contract::schema_type::MessageType;
use crate::error_chain::with_causes;
use crate::handler::ctx::Ctx;
use crate::handler::failure::{Failure, IntoFailure};
use crate::lease::ack_result::AckResult;
use crate::payload::Encode;
use crate::worker::body::Raw;

/// The error of a handler. `Infallible` is the never type, so generated code that passed on the
/// error itself would get the warning `unreachable_code`.
#[derive(Debug)]
pub struct Caught<E>(pub E);

/// Selects how an error becomes a failure, by autoref specialization: through [`IntoFailure`] if
/// implemented, then `Error`, then `Display`. Method lookup for `failure_kind` tries `&E`, `&&E`
/// and `&mut &E` in that order.
pub trait ByIntoFailure {
    /// Returns the marker that selects this conversion.
    fn failure_kind(&self) -> Saying {
        Saying
    }
}

impl<E: IntoFailure> ByIntoFailure for E {}

/// The second choice; see [`ByIntoFailure`].
pub trait ByCauses {
    /// Returns the marker that selects this conversion.
    fn failure_kind(&self) -> Causes {
        Causes
    }
}

impl<E: Error> ByCauses for &E {}

/// The last choice; see [`ByIntoFailure`].
pub trait ByText {
    /// Returns the marker that selects this conversion.
    fn failure_kind(&mut self) -> Text {
        Text
    }
}

impl<E: Display> ByText for &E {}

/// Converts errors that implement [`IntoFailure`].
#[derive(Debug)]
pub struct Saying;

impl Saying {
    /// Returns the failure that the error specifies.
    pub fn failure<E: IntoFailure>(self, Caught(error): Caught<E>) -> Failure {
        error.into_failure()
    }
}

/// Converts standard errors.
#[derive(Debug)]
pub struct Causes;

impl Causes {
    /// Builds a failure from the error and its source chain.
    pub fn failure<E: Error>(self, Caught(error): Caught<E>) -> Failure {
        Failure::from(error)
    }
}

/// Converts errors that only implement `Display`.
#[derive(Debug)]
pub struct Text;

impl Text {
    /// The text, with the causes where the error's alternate form has them.
    pub fn failure<E: Display + 'static>(self, Caught(error): Caught<E>) -> Failure {
        Failure::of_error(None, || {
            // The text of a boxed error leaves its causes out, and a verdict may be among them.
            let _ = boxed(&error).map(with_causes);
            format!("{error:#}")
        })
    }
}

fn boxed(error: &dyn Any) -> Option<&dyn Error> {
    if let Some(error) = error.downcast_ref::<Box<dyn Error + Send + Sync>>() {
        return Some(&**error);
    }
    if let Some(error) = error.downcast_ref::<Box<dyn Error + Send>>() {
        return Some(&**error);
    }
    Some(&**error.downcast_ref::<Box<dyn Error>>()?)
}

/// The debug form of an error, if it has one; chosen as [`ByIntoFailure`] is. That of `anyhow` has the
/// backtrace.
pub trait ByDebug {
    /// Returns the error's `Debug` output.
    fn failure_debug(&self) -> String;
}

impl<E: Debug> ByDebug for E {
    fn failure_debug(&self) -> String {
        format!("{self:?}")
    }
}

/// The last choice; see [`ByDebug`].
pub trait NotDebug {
    /// Returns an empty string.
    fn failure_debug(&mut self) -> String {
        String::new()
    }
}

impl<E> NotDebug for &E {}

/// Detects the fields that a type reads. If `T` is an `AnyContract` or a `MessageType`, an inherent
/// constant shadows the one from [`NotBound`].
#[derive(Debug)]
pub struct Bound<T>(PhantomData<T>);

impl<T: AnyContract> Bound<T> {
    /// The fields that the type reads, if it is a subset.
    pub const READS: Option<&'static [&'static str]> = T::CONTRACT.reads;
}

impl<T: MessageType> Bound<T> {
    /// Like [`Bound::READS`], for a message type that is not bound to a queue.
    pub const SUBSET: Option<&'static [&'static str]> = T::SUBSET;
}

/// Every type without a contract; see [`Bound`].
pub trait NotBound {
    /// The fallback for types without a contract.
    const READS: Option<&'static [&'static str]> = None;
    /// The fallback for types that are not bound to a message type.
    const SUBSET: Option<&'static [&'static str]> = None;
}

impl<T> NotBound for Bound<T> {}

/// A valid return type for a consumer function.
#[diagnostic::on_unimplemented(
    message = "a consumer cannot return `{Self}`",
    label = "not a `Result<(), E>`",
    note = "return `Ok(())` to acknowledge the message and an error to have it delivered again"
)]
pub trait Returned {
    /// The error.
    type Error;

    /// Converts the return value to a `Result`.
    ///
    /// # Errors
    /// Returns the handler's error.
    fn into_result(self) -> Result<(), Self::Error>;
}

impl<E> Returned for Result<(), E> {
    type Error = E;

    fn into_result(self) -> Result<(), E> {
        self
    }
}

/// A valid return type for a consumer of a queue with results.
#[diagnostic::on_unimplemented(
    message = "a consumer of this queue cannot return `{Self}`",
    label = "not a `Result` of the contract's result type",
    note = "return `Result<T, E>`, where `T` is the result type under `#[qwerq::message]`, a \
        generated message, or `()` for no result"
)]
pub trait Processed {
    /// The error.
    type Error;
    /// The full protobuf name of the result's type; empty for bytes.
    const NAME: &'static str;
    /// The members of the result's type.
    const OUTLINE: Outline = &[];

    /// Stores the handler's result in the context.
    ///
    /// # Errors
    /// Returns the handler's error.
    fn into_result(self, ctx: &Ctx) -> Result<(), Self::Error>;
}

#[diagnostic::do_not_recommend]
impl<T: Encode + MessageType, E> Processed for Result<T, E> {
    type Error = E;
    const NAME: &'static str = T::NAME;
    const OUTLINE: Outline = T::OUTLINE;

    fn into_result(self, ctx: &Ctx) -> Result<(), E> {
        self.map(|result| ctx.set_result(AckResult::encode(&result, T::omitted_field)))
    }
}

impl<E> Processed for Result<Raw, E> {
    type Error = E;
    const NAME: &'static str = "";

    fn into_result(self, ctx: &Ctx) -> Result<(), E> {
        self.map(|Raw(result)| ctx.set_result(AckResult::new(result)))
    }
}

/// Returns the total length of `parts` at compile time.
#[must_use]
pub const fn length(parts: &[&str]) -> usize {
    let mut at = 0;
    let mut bytes = 0;
    while at < parts.len() {
        bytes += parts[at].len();
        at += 1;
    }
    bytes
}

/// Concatenates `parts` at compile time. `N` must be their [`length`].
#[must_use]
pub const fn joined<const N: usize>(parts: &[&str]) -> [u8; N] {
    let mut bytes = [0; N];
    let mut part = 0;
    let mut written = 0;
    while part < parts.len() {
        let text = parts[part].as_bytes();
        let mut at = 0;
        while at < text.len() {
            bytes[written] = text[at];
            at += 1;
            written += 1;
        }
        part += 1;
    }
    bytes
}

/// Converts [`joined`] bytes to a string.
#[must_use]
pub const fn text(bytes: &[u8]) -> &str {
    match std::str::from_utf8(bytes) {
        Ok(text) => text,
        Err(_) => "",
    }
}
