//! The error type of service handlers.

use std::cell::RefCell;
use std::fmt;

use qwerq_proto::ErrorCode;

use crate::error_chain::with_causes;

tokio::task_local! {
    /// The last status that the running handler has made from an error, and that error's text with
    /// its sources. The fields of a [`Status`] are public, so it cannot gain one for them.
    static CONVERTED: RefCell<Option<(Status, String)>>;
}

/// The error that a service handler returns to its caller. The `?` operator converts any error to a
/// status with the code `internal`, so the error's text reaches the caller. For a code such as
/// `not-found`, return a [`CallError`](crate::call_errors::CallError) instead.
///
/// ```
/// use qwerq::{ErrorCode, Status};
///
/// fn units(text: &str) -> Result<u64, Status> {
///     let units: u64 = text.parse()?;
///     if units == 0 {
///         return Err(Status::new(ErrorCode::InvalidArgument, "nothing to price"));
///     }
///     Ok(units)
/// }
/// assert_eq!(units("0").unwrap_err().code, ErrorCode::InvalidArgument);
/// assert_eq!(units("many").unwrap_err().code, ErrorCode::Internal);
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// The error code. Its class distinguishes invalid requests, temporary failures and responder
    /// faults.
    pub code: ErrorCode,
    /// A human-readable explanation.
    pub message: String,
}

impl Status {
    /// Creates a status from an error code and a message.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Status {
        Status { code, message: message.into() }
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code, self.message)
    }
}

// Not an `Error` itself, so that all errors can be turned into it.
impl<E: std::error::Error> From<E> for Status {
    fn from(error: E) -> Status {
        let status = Status::new(ErrorCode::Internal, error.to_string());
        // Outside a handler, nothing logs the sources.
        let _ =
            CONVERTED.try_with(|last| last.replace(Some((status.clone(), with_causes(&error)))));
        status
    }
}

/// Runs a handler, during which [`causes_of`] knows the sources of its status.
pub(crate) fn keeping_causes<F: Future>(handler: F) -> impl Future<Output = F::Output> {
    CONVERTED.scope(RefCell::new(None), handler)
}

/// Returns the text and the sources of the error from which the running handler has made `status`.
pub(crate) fn causes_of(status: &Status) -> Option<String> {
    let (converted, causes) = CONVERTED.try_with(|last| last.borrow().clone()).ok()??;
    (converted == *status).then_some(causes)
}
