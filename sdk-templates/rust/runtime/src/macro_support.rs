//! What the code of the attribute macros calls and nobody else should: it changes without notice.
//! What the macros check with it is said in docs/rust.md.

use std::any::Any;
use std::error::Error;
use std::fmt::{Debug, Display};
use std::marker::PhantomData;

use crate::contract::{Contract, ContractInfo};
use crate::schema_type::MessageType;
use crate::worker::body::Raw;
use crate::worker::ctx::Ctx;
use crate::worker::failure::{Failure, IntoFailure, with_causes};

/// How an error becomes a failure: by [`IntoFailure`] if it has it, else by its text and its
/// causes, else by its text. A call of `failure_kind` on a reference picks the first trait that
/// fits, since the compiler looks for a method on `&E` first, then for one on `&&E`, then for one
/// on `&mut &E`.
pub trait BySaying {
    /// The first choice.
    fn failure_kind(&self) -> Saying {
        Saying
    }
}

impl<E: IntoFailure> BySaying for E {}

/// The second choice; see [`BySaying`].
pub trait ByCauses {
    /// The second choice.
    fn failure_kind(&self) -> Causes {
        Causes
    }
}

impl<E: Error> ByCauses for &E {}

/// The last choice; see [`BySaying`].
pub trait ByText {
    /// The last choice.
    fn failure_kind(&mut self) -> Text {
        Text
    }
}

impl<E: Display> ByText for &E {}

/// The error says what it means.
#[derive(Debug)]
pub struct Saying;

impl Saying {
    /// What it says.
    pub fn failure<E: IntoFailure>(self, error: E) -> Failure {
        error.into_failure()
    }
}

/// The error knows its causes.
#[derive(Debug)]
pub struct Causes;

impl Causes {
    /// Its text and theirs.
    pub fn failure<E: Error>(self, error: E) -> Failure {
        Failure::from(error)
    }
}

/// The error has only a text.
#[derive(Debug)]
pub struct Text;

impl Text {
    /// The text, with the causes where the error's alternate form has them.
    pub fn failure<E: Display + 'static>(self, error: E) -> Failure {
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

/// The debug form of an error, if it has one; chosen as [`BySaying`] is. That of `anyhow` has the
/// backtrace.
pub trait ByDebug {
    /// The first choice.
    fn failure_debug(&self) -> String;
}

impl<E: Debug> ByDebug for E {
    fn failure_debug(&self) -> String {
        format!("{self:?}")
    }
}

/// The last choice; see [`ByDebug`].
pub trait NotDebug {
    /// Nothing.
    fn failure_debug(&mut self) -> String {
        String::new()
    }
}

impl<E> NotDebug for &E {}

/// Finds a type's contract, if it has one: the constant of the type is found before that of
/// [`NotBound`], where the bound holds.
#[derive(Debug)]
pub struct Bound<T>(PhantomData<T>);

impl<T: Contract> Bound<T> {
    /// The contract that the type is bound to.
    pub const CONTRACT: Option<ContractInfo> = Some(ContractInfo::of::<T>());
}

/// Every type without a contract; see [`Bound`].
pub trait NotBound {
    /// None.
    const CONTRACT: Option<ContractInfo> = None;
}

impl<T> NotBound for Bound<T> {}

/// What a consumer's function returns.
#[diagnostic::on_unimplemented(
    message = "a consumer cannot return `{Self}`",
    label = "not a `Result<(), E>`",
    note = "return `Ok(())` to acknowledge the message and an error to have it delivered again"
)]
pub trait Returned {
    /// The error.
    type Error;

    /// As a result.
    ///
    /// # Errors
    /// When it is one.
    fn into_result(self) -> Result<(), Self::Error>;
}

impl<E> Returned for Result<(), E> {
    type Error = E;

    fn into_result(self) -> Result<(), E> {
        self
    }
}

/// What a consumer's function returns where the queue has results.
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

    /// Leaves the result with the attempt.
    ///
    /// # Errors
    /// When it is one.
    fn into_result(self, ctx: &Ctx) -> Result<(), Self::Error>;
}

#[diagnostic::do_not_recommend]
impl<T: prost::Message + MessageType, E> Processed for Result<T, E> {
    type Error = E;
    const NAME: &'static str = T::NAME;

    fn into_result(self, ctx: &Ctx) -> Result<(), E> {
        self.map(|result| ctx.set_result(result.encode_to_vec().into()))
    }
}

impl<E> Processed for Result<Raw, E> {
    type Error = E;
    const NAME: &'static str = "";

    fn into_result(self, ctx: &Ctx) -> Result<(), E> {
        self.map(|Raw(result)| ctx.set_result(result))
    }
}

/// How long parts are together, at compile time.
#[must_use]
pub const fn length(parts: &[&str]) -> usize {
    let (mut at, mut bytes) = (0, 0);
    while at < parts.len() {
        bytes += parts[at].len();
        at += 1;
    }
    bytes
}

/// The parts in a row, at compile time; `N` is their [`length`].
#[must_use]
pub const fn joined<const N: usize>(parts: &[&str]) -> [u8; N] {
    let mut bytes = [0; N];
    let (mut part, mut written) = (0, 0);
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

/// [`joined`] bytes as the text that they are.
#[must_use]
pub const fn text(bytes: &[u8]) -> &str {
    match std::str::from_utf8(bytes) {
        Ok(text) => text,
        Err(_) => "",
    }
}
