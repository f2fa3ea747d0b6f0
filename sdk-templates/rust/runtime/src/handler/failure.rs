//! Handler failures, which retry, snooze or reject a message.
//!
//! Applications map their own errors with [`IntoFailure`]. `worker::attempt` applies the result.

use std::cell::RefCell;
use std::fmt;
use std::panic::Location;
use std::time::Duration;

use crate::error_chain::with_causes;
use crate::handler::stack::{self, Origin};
use crate::lease::settlement::{LeaseAction, SNOOZED, Settlement};

/// The maximum length of a reason that is sent, in bytes, which is as much as the broker keeps of
/// it: a chain of errors may be long.
const REASON_BYTES_MAX: usize = 4096;

thread_local! {
    /// While [`Failure::of_error`] writes an error's text: the failures that are part of that text,
    /// outermost first.
    static DISPLAYED: RefCell<Option<Vec<Failure>>> = const { RefCell::new(None) };
}

/// A handler error that decides whether the message is retried, snoozed or rejected.
///
/// The `?` operator converts any [`std::error::Error`] to a retry after the queue's backoff, unless
/// that error wraps another `Failure`; see [`Failure::into_error`]. It does not call
/// [`IntoFailure`], which applies only to the error type that the handler itself returns.
///
/// ```
/// use std::time::Duration;
/// use qwerq::Failure;
///
/// fn bill(cents: &str) -> Result<(), Failure> {
///     let cents: u64 = cents.parse()?;
///     match cents {
///         0 => Err(Failure::reject("nothing to bill")),
///         1..=99 => Err(Failure::retry_after(Duration::from_secs(60), "too little to bill now")),
///         _ => Ok(()),
///     }
/// }
/// assert_eq!(bill("0"), Err(Failure::reject("nothing to bill")));
/// assert_eq!(bill("much"), Err(Failure::retry("invalid digit found in string")));
/// ```
#[derive(Debug, Clone, Eq)]
#[must_use = "a failure says nothing until it is returned"]
pub struct Failure {
    reason: String,
    then: Then,
    /// The path of the type of the error that it was made from.
    error_type: Option<&'static str>,
    /// The source location that created the failure.
    place: &'static Location<'static>,
    /// Stack frames, used instead of `place` when available.
    frames: String,
}

impl PartialEq for Failure {
    /// The type of the error does not count, so that a test can name the failure that it expects.
    fn eq(&self, other: &Failure) -> bool {
        (&self.reason, &self.then) == (&other.reason, &other.then)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Then {
    Retry { after: Option<Duration> },
    Reject,
    Snooze { delay: Duration },
}

impl Failure {
    /// Creates a failure that retries the message after the queue's `retry_backoff`, up to
    /// `max_deliveries` attempts.
    #[track_caller]
    pub fn retry(reason: impl Into<String>) -> Failure {
        Failure::new(reason.into(), Then::Retry { after: None })
    }

    /// Creates a failure that retries the message after `delay`, up to the queue's `max_deliveries`
    /// attempts.
    #[track_caller]
    pub fn retry_after(delay: Duration, reason: impl Into<String>) -> Failure {
        Failure::new(reason.into(), Then::Retry { after: Some(delay) })
    }

    /// Creates a failure that skips further retries. The queue's `on_failure` policy applies, which
    /// dead-letters the message by default.
    #[track_caller]
    pub fn reject(reason: impl Into<String>) -> Failure {
        Failure::new(reason.into(), Then::Reject)
    }

    /// Postpones the message by `delay` without using up an attempt. Later messages with the same
    /// ordering key keep waiting for it. Nothing is logged, and hooks get `Ok`; see
    /// [`Ctx::snoozed`](crate::Ctx::snoozed).
    #[track_caller]
    pub fn snooze(delay: Duration) -> Failure {
        Failure::new(SNOOZED.to_owned(), Then::Snooze { delay })
    }

    /// Converts the failure to a standard error. It still decides how the message is settled from
    /// anywhere in the source chain of a handler's error. `anyhow` also takes a failure as it is:
    /// `anyhow!(failure)`, or `.context(failure)`.
    #[must_use]
    pub fn into_error(self) -> Verdict {
        Verdict(Box::new(self))
    }

    #[track_caller]
    fn new(reason: String, then: Then) -> Failure {
        Failure { reason, then, error_type: None, place: Location::caller(), frames: String::new() }
    }

    /// The failure for an error whose text `write` makes. If a failure is displayed meanwhile, that
    /// one decides. Downcasting would not find it: `anyhow`, `io::Error` and transparent errors
    /// hide the type of what they wrap, but they all display it.
    #[track_caller]
    pub(crate) fn of_error(
        error_type: Option<&'static str>,
        write: impl FnOnce() -> String,
    ) -> Failure {
        DISPLAYED.set(Some(Vec::new()));
        let text = write();
        match DISPLAYED.take().into_iter().flatten().next() {
            Some(inner) if text.contains(&inner.reason) => Failure { reason: text, ..inner },
            Some(inner) => Failure { reason: format!("{text}: {}", inner.reason), ..inner },
            None => Failure { error_type, ..Failure::retry(text) },
        }
    }

    /// Attaches any backtrace in an error's `Debug` output. Called by generated code.
    #[doc(hidden)]
    pub fn with_debug(self, debug: &str) -> Failure {
        self.with_frames(stack::frames(debug))
    }

    pub(crate) fn with_frames(self, frames: String) -> Failure {
        if frames.is_empty() { self } else { Failure { frames, ..self } }
    }

    /// The delay, if it is a snooze.
    pub(crate) fn snoozes(&self) -> Option<Duration> {
        if let Then::Snooze { delay } = self.then { Some(delay) } else { None }
    }

    /// Converts the failure to a settlement with a stack trace that ends at `origin`.
    pub(crate) fn into_action(self, origin: Origin) -> LeaseAction {
        if self.snoozes().is_some() {
            return LeaseAction::Settle(self.into_settlement());
        }
        let stack = if self.frames.is_empty() {
            stack::of(origin, &stack::line(self.place))
        } else {
            stack::of(origin, &self.frames)
        };
        LeaseAction::Failed(self.into_settlement(), stack)
    }

    /// Returns the error text, which is recorded if the message is dead-lettered.
    #[must_use]
    pub fn reason(&self) -> &str {
        &self.reason
    }

    /// Puts the type of its error in front of the reason:
    /// `ParseIntError: invalid digit found in string`.
    pub(crate) fn with_error_type(mut self) -> Failure {
        if let Some(path) = self.error_type.take() {
            self.reason = format!("{}: {}", short_name(path), self.reason);
        }
        self
    }

    pub(crate) fn into_settlement(mut self) -> Settlement {
        if self.reason.len() > REASON_BYTES_MAX {
            self.reason.truncate(self.reason.floor_char_boundary(REASON_BYTES_MAX));
        }
        match self.then {
            Then::Retry { after } => Settlement::Nack { delay: after, reason: self.reason },
            Then::Reject => Settlement::Reject { reason: self.reason },
            Then::Snooze { delay } => Settlement::Snooze { delay },
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Thread-locals are unavailable while a thread exits.
        let _ = DISPLAYED.try_with(|displayed| {
            if let Some(failures) = displayed.borrow_mut().as_mut() {
                failures.push(self.clone());
            }
        });
        f.write_str(&self.reason)
    }
}

/// A [`Failure`] as a standard error, which other errors can have as their cause. See
/// [`Failure::into_error`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verdict(Box<Failure>);

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl std::error::Error for Verdict {}

// Not an `Error` itself, so that all errors can be turned into it.
impl<E: std::error::Error> From<E> for Failure {
    /// The reason has the error's text and those of its causes.
    #[track_caller]
    fn from(error: E) -> Failure {
        Failure::of_error(Some(std::any::type_name::<E>()), || with_causes(&error))
    }
}

/// A type's name without its path and its parameters. Many types are called `Error`; these keep
/// their module, as in `io::Error`.
fn short_name(path: &str) -> String {
    let mut parts = path.split('<').next().unwrap_or(path).rsplit("::");
    match (parts.next().unwrap_or(path), parts.find(|module| !module.starts_with("error"))) {
        ("Error", Some(module)) => format!("{module}::Error"),
        (name, _) => name.to_owned(),
    }
}

/// Maps an application error to a retry, snooze or rejection.
///
/// A consumer may return any error that can be displayed; without this trait it means
/// [`Failure::retry`].
///
/// ```
/// use std::time::Duration;
/// use qwerq::{Failure, IntoFailure};
///
/// enum BillingError {
///     UnknownCustomer(String),
///     ProviderBusy { retry_after: Duration },
/// }
///
/// impl IntoFailure for BillingError {
///     fn into_failure(self) -> Failure {
///         match self {
///             BillingError::UnknownCustomer(id) => Failure::reject(format!("no customer {id}")),
///             BillingError::ProviderBusy { retry_after } => Failure::retry_after(retry_after, "the provider is busy"),
///         }
///     }
/// }
/// ```
pub trait IntoFailure {
    /// Converts this error to the failure that settles the message.
    fn into_failure(self) -> Failure;
}

impl IntoFailure for Failure {
    fn into_failure(self) -> Failure {
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    enum Billing {
        #[error("cannot bill")]
        Silent(#[source] std::num::ParseIntError),
        #[error("cannot bill: {0}")]
        Telling(#[source] std::num::ParseIntError),
        #[error("the order failed")]
        Outer(#[source] Box<Billing>),
    }

    #[test]
    fn a_failure_has_every_cause_once() {
        let number = || "x".parse::<u64>().expect_err("no number");
        let expected = "cannot bill: invalid digit found in string";
        assert_eq!(Failure::from(Billing::Silent(number())).reason(), expected);
        assert_eq!(Failure::from(Billing::Telling(number())).reason(), expected);
        let outer = Billing::Outer(Box::new(Billing::Silent(number())));
        assert_eq!(Failure::from(outer).reason(), format!("the order failed: {expected}"));
    }

    #[test]
    fn the_type_of_an_error_is_named_as_programs_write_it() {
        let named = |failure: Failure| failure.with_error_type().reason;
        assert_eq!(named(std::io::Error::other("refused").into()), "io::Error: refused");
        assert_eq!(
            named(std::sync::mpsc::SendError(fmt::Error).into()),
            "SendError: sending on a closed channel"
        );
        assert_eq!(named(Failure::retry("later")), "later");
    }

    #[test]
    fn a_failure_wrapped_in_another_error_still_decides_the_settlement() {
        #[derive(Debug, thiserror::Error)]
        #[error("cannot bill")]
        struct Outer(#[source] std::io::Error);

        let inside =
            |failure: Failure| Failure::from(Outer(std::io::Error::other(failure.into_error())));
        assert_eq!(
            inside(Failure::reject("no customer")),
            Failure::reject("cannot bill: no customer")
        );
        assert_eq!(
            inside(Failure::snooze(Duration::from_secs(3))).snoozes(),
            Some(Duration::from_secs(3))
        );
        // A failure that was displayed earlier decides nothing.
        assert_eq!(
            Failure::from(std::io::Error::other(Failure::reject("no").to_string())),
            Failure::retry("no")
        );
    }

    #[test]
    fn a_long_reason_is_cut_at_a_character_boundary() {
        let Settlement::Reject { reason } =
            Failure::reject("ä".repeat(REASON_BYTES_MAX)).into_settlement()
        else {
            panic!("a rejection rejects")
        };
        assert_eq!(reason, "ä".repeat(REASON_BYTES_MAX / 2));
        assert_eq!(
            Failure::retry("short").into_settlement(),
            Settlement::Nack { delay: None, reason: "short".to_owned() }
        );
    }
}
