//! Errors with an application's own code, which a handler returns to its caller.

use std::any::Any;
use std::cell::RefCell;
use std::fmt;

use qwerq_proto::{APPLICATION_ERROR, ErrorCode, HANDLER_DETAIL, wire};

use crate::codec::wire_time::millis;
use crate::error::Error;
use crate::error_chain::with_causes;
use crate::rpc::status::{self, Status};

thread_local! {
    /// The errors that have been displayed during [`CallError::displayed_by`], outermost first.
    static DISPLAYED: RefCell<Option<Vec<CallError>>> = const { RefCell::new(None) };
}

/// The name of an application error, such as `not-found`. Declare your own in kebab case, as in
/// `const DECLINED: AppCode = AppCode("card-declined");`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct AppCode(pub &'static str);

impl AppCode {
    /// The requested entity does not exist.
    pub const NOT_FOUND: AppCode = AppCode("not-found");
    /// The entity to create exists already.
    pub const ALREADY_EXISTS: AppCode = AppCode("already-exists");
    /// The caller is known, but may not make this call.
    pub const PERMISSION_DENIED: AppCode = AppCode("permission-denied");
    /// The call has no valid credentials.
    pub const UNAUTHENTICATED: AppCode = AppCode("unauthenticated");
    /// The system is not in the state that the call requires.
    pub const FAILED_PRECONDITION: AppCode = AppCode("failed-precondition");
}

impl AsRef<str> for AppCode {
    fn as_ref(&self) -> &str {
        self.0
    }
}

/// The error of a service handler: a code, a message and details. The caller tests for the code
/// with [`Error::has_code`].
///
/// The `?` operator keeps the code and details of a [`Status`] or of the handler's own failed
/// request. It converts any other error to `internal`, with that error's text. The responder logs
/// the error's sources too, but the caller does not receive them.
///
/// ```
/// use qwerq::call_errors::{AppCode, CallError};
///
/// let error = CallError::new(AppCode::NOT_FOUND, "no such wallet").with_detail("wallet", "w-7");
/// assert!(error.has_code(AppCode::NOT_FOUND));
/// assert_eq!(error.to_string(), "not-found: no such wallet");
/// ```
#[derive(Clone)]
pub struct CallError {
    error: Box<wire::Error>,
    is_relayed: bool,
    /// The text of the original error with its sources. It is only for the responder's log.
    causes: Option<String>,
}

impl CallError {
    /// Creates an error from an [`AppCode`] or a name. It is not retryable, unless the name is that
    /// of a retryable [`ErrorCode`]. An empty name means `internal`.
    pub fn new(code: impl AsRef<str>, message: impl Into<String>) -> CallError {
        let name = match code.as_ref() {
            "" => ErrorCode::Internal.name(),
            name => name,
        };
        let known = ErrorCode::ALL.iter().find(|code| code.name() == name);
        let error = wire::Error {
            code: known.map_or(APPLICATION_ERROR, |code| *code as u32),
            name: name.to_owned(),
            message: message.into(),
            ..wire::Error::default()
        };
        CallError { error: Box::new(error), is_relayed: false, causes: None }
    }

    /// Creates an `internal` error, for which the responder logs `causes` instead of `message`.
    pub(crate) fn internal(message: String, causes: String) -> CallError {
        CallError { causes: Some(causes), ..CallError::new(ErrorCode::Internal.name(), message) }
    }

    /// Returns the text that `write` makes, and the first error that it has displayed. Downcasting
    /// would not find that error, because `anyhow` hides the type of what it wraps.
    pub(crate) fn displayed_by(write: impl FnOnce() -> String) -> (String, Option<CallError>) {
        DISPLAYED.set(Some(Vec::new()));
        let text = write();
        (text, DISPLAYED.take().into_iter().flatten().next())
    }

    /// Adds a machine-readable detail. The name `handler` is reserved.
    #[must_use]
    pub fn with_detail(mut self, name: impl Into<String>, value: impl fmt::Display) -> CallError {
        self.error.details.insert(name.into(), value.to_string());
        self
    }

    /// Returns whether the error has this [`AppCode`] or name.
    pub fn has_code(&self, code: impl AsRef<str>) -> bool {
        self.error.name == code.as_ref()
    }

    /// Returns the human-readable explanation.
    #[must_use]
    pub fn message(&self) -> &str {
        &self.error.message
    }

    /// Returns the detail with this name.
    #[must_use]
    pub fn detail(&self, name: &str) -> Option<&str> {
        self.error.details.get(name).map(String::as_str)
    }

    /// Returns the explanation for the responder's log, which includes the error's sources.
    pub(crate) fn message_with_causes(&self) -> &str {
        self.causes.as_deref().unwrap_or(self.message())
    }

    /// Whether this is the failure of a request that the handler made. Passing on an application
    /// error or `invalid-argument` does not count, because those are answers.
    pub(crate) fn is_relayed_fault(&self) -> bool {
        self.is_relayed
            && self.error.code != APPLICATION_ERROR
            && self.error.known_code() != Some(ErrorCode::InvalidArgument)
    }

    /// Marks the error as returned by the handler of `queue`.
    pub(crate) fn returned_by(self, queue: &str) -> CallError {
        self.with_detail(HANDLER_DETAIL, queue)
    }

    /// Returns the closest status. An application's code moves into the message.
    pub(crate) fn to_status(&self) -> Status {
        match self.error.known_code() {
            Some(code) => Status::new(code, self.message()),
            None => Status::new(ErrorCode::InvalidArgument, self.to_string()),
        }
    }

    pub(crate) fn into_wire(self) -> wire::Error {
        *self.error
    }
}

impl PartialEq for CallError {
    /// The sources do not count, so that a test can name the error that it expects.
    fn eq(&self, other: &CallError) -> bool {
        (&self.error, self.is_relayed) == (&other.error, other.is_relayed)
    }
}

impl fmt::Debug for CallError {
    /// Omits the sources, because a handler may put this text into its answer.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallError")
            .field("error", &self.error)
            .field("is_relayed", &self.is_relayed)
            .finish()
    }
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Thread-locals are unavailable while a thread exits.
        let _ = DISPLAYED.try_with(|displayed| {
            if let Some(errors) = displayed.borrow_mut().as_mut() {
                errors.push(self.clone());
            }
        });
        write!(f, "{}: {}", self.error.name, self.error.message)
    }
}

impl From<Status> for CallError {
    fn from(status: Status) -> CallError {
        let causes = status::causes_of(&status);
        CallError { causes, ..CallError::new(status.code.name(), status.message) }
    }
}

// `CallError` must not implement `Error`, or this would overlap with `From<T> for T`.
impl<E: std::error::Error + 'static> From<E> for CallError {
    fn from(error: E) -> CallError {
        let any: &dyn Any = &error;
        let Some(refusal) = any.downcast_ref::<Error>().and_then(Error::refusal) else {
            return CallError::internal(error.to_string(), with_causes(&error));
        };

        let mut relayed = CallError::new(&refusal.name, refusal.message.as_str());
        relayed.error.code = refusal.code;
        relayed.error.details.extend(refusal.details.clone());
        relayed.error.retry_after_ms = refusal.retry_after.map_or(0, millis);
        relayed.is_relayed = true;
        relayed
    }
}

/// Maps an application's error to the code that its caller receives.
///
/// A method of a `#[qwerq::service]` may return any error that can be displayed; without this trait
/// it means `internal`. The `?` operator does not call it, so return the type itself.
///
/// ```
/// use qwerq::call_errors::{AppCode, CallError, IntoCallError};
///
/// enum TeamError {
///     Unknown(String),
///     Database(std::io::Error),
/// }
///
/// impl IntoCallError for TeamError {
///     fn into_call_error(self) -> CallError {
///         match self {
///             TeamError::Unknown(id) => CallError::new(AppCode::NOT_FOUND, format!("no team {id}")),
///             TeamError::Database(error) => error.into(),
///         }
///     }
/// }
/// ```
pub trait IntoCallError {
    /// Converts this error to the answer of the call.
    fn into_call_error(self) -> CallError;
}
