//! Selects how a service method's error becomes a [`CallError`], by autoref specialization: through
//! [`IntoCallError`] if implemented, then `Into`, then `Display`. Method lookup for
//! `call_error_kind` tries `&E`, `&&E` and `&mut &E` in that order.

use std::fmt::Display;

use super::{Caught, boxed};
use crate::error_chain::with_causes;
use crate::rpc::error::{CallError, IntoCallError};

/// The first choice.
pub trait ByIntoCallError {
    /// Returns the marker that selects this conversion.
    fn call_error_kind(&self) -> Mapped {
        Mapped
    }
}

impl<E: IntoCallError> ByIntoCallError for E {}

/// The second choice.
pub trait ByInto {
    /// Returns the marker that selects this conversion.
    fn call_error_kind(&self) -> Converted {
        Converted
    }
}

impl<E: Into<CallError>> ByInto for &E {}

/// The last choice.
pub trait ByText {
    /// Returns the marker that selects this conversion.
    fn call_error_kind(&mut self) -> Displayed {
        Displayed
    }
}

impl<E: Display> ByText for &E {}

/// Converts errors that implement [`IntoCallError`].
#[derive(Debug)]
pub struct Mapped;

impl Mapped {
    /// Returns the error that the application has chosen.
    pub fn call_error(self, Caught(error): Caught<impl IntoCallError>) -> CallError {
        error.into_call_error()
    }
}

/// Converts the errors that the `?` operator converts.
#[derive(Debug)]
pub struct Converted;

impl Converted {
    /// Returns what the `?` operator would.
    pub fn call_error(self, Caught(error): Caught<impl Into<CallError>>) -> CallError {
        error.into()
    }
}

/// Converts errors that only implement `Display`, such as `anyhow::Error` and `Box<dyn Error>`.
#[derive(Debug)]
pub struct Displayed;

impl Displayed {
    /// Returns the [`CallError`] that the error wraps, or else `internal` with the error's text.
    pub fn call_error<E: Display + 'static>(self, Caught(error): Caught<E>) -> CallError {
        let (causes, wrapped) = CallError::displayed_by(|| match boxed(&error) {
            Some(error) => with_causes(error),
            None => format!("{error:#}"),
        });
        wrapped.unwrap_or_else(|| CallError::internal(error.to_string(), causes))
    }
}
