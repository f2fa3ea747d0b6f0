//! Client errors, classified by remedy: change the request (`Refused`), retry (`Unavailable`), wait
//! for the reconnect (`Disconnected`), or fix the deployment (`Fault`, `Protocol`, `Connect`).
//!
//! Codes are the broker's; each has a page `docs/errors/<name>.md`. See `qwerq_proto::error`.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use qwerq_proto::{APPLICATION_ERROR, Class, ErrorCode, HANDLER_DETAIL, wire};

use crate::transport::tls;

/// The error detail that records whether the request was sent: `no` or `maybe`.
const SENT: &str = "sent";
const MAYBE: &str = "maybe";

/// Any failure of a call into this crate. Small and cheap to clone.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The broker refused the request; change it before trying again.
    #[error("{0}")]
    Refused(Box<Refusal>),
    /// The request is valid but cannot be served now. Retry after [`Error::retry_after`].
    #[error("{0}")]
    Unavailable(Box<Refusal>),
    /// The broker or a call's handler had an internal error. See its log for the cause.
    #[error("{} failed: {}", .0.origin(), .0)]
    Fault(Box<Refusal>),
    /// The connection was lost before the reply came. The client reconnects by itself; only this
    /// request is lost.
    #[error("{}", disconnected(*.maybe_stored))]
    Disconnected {
        /// Whether the request was sent, so the broker may have executed it. Publishes with an
        /// idempotency key are retried safely.
        maybe_stored: bool,
    },
    /// No broker could be reached.
    #[error("{0}")]
    Connect(Arc<ConnectError>),
    /// The client or broker violated the protocol, and the connection was closed.
    #[error("protocol error: {0}")]
    Protocol(Arc<str>),
    /// A payload could not be decoded as the contract's message type.
    #[error("{0}")]
    Decode(Arc<DecodeError>),
    /// The client was closed, by `close`, because it gave up on reconnecting, or because its
    /// runtime has ended.
    #[error("the client is closed; connect a new one")]
    Closed,
}

fn disconnected(maybe_stored: bool) -> &'static str {
    if maybe_stored {
        "the connection was lost before the broker replied; the request may have been carried out \
         (if it was a call, its handler may have run)"
    } else {
        "the connection was lost before the request was sent; send it again"
    }
}

/// The broker's error response to a request.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Refusal {
    /// The stable numeric code, whose thousands digit is the error class. [`Refusal::known`]
    /// converts it to an enum.
    pub code: u32,
    /// The stable kebab-case name, also the name of its page under docs/errors/.
    pub name: String,
    /// A human-readable description of the problem and how to fix it.
    pub message: String,
    /// Machine-readable details: `path`, `offset`, `type`, `version`, `limit`, `queue`, ...
    pub details: BTreeMap<String, String>,
    /// How long to wait before retrying, if the broker suggested a delay.
    pub retry_after: Option<Duration>,
    /// The called queue, if its responder has sent this fault.
    pub(crate) responder: Option<String>,
}

/// A value rule of the contract that a message breaks.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct BrokenRule {
    /// The path of the field, such as `lines[3].quantity`; empty for a rule of the whole message.
    pub field: String,
    /// The rule's id, such as `int64.gt`.
    pub rule: String,
    /// The rule's human-readable error message.
    pub message: String,
}

impl Refusal {
    /// Returns the value rules that the message breaks, 20 at most. Empty for other refusals.
    #[must_use]
    pub fn broken_rules(&self) -> Vec<BrokenRule> {
        if self.known() != Some(ErrorCode::SchemaViolation) {
            return Vec::new();
        }
        let broken = |number: usize| {
            let detail = |name: &str| match number {
                1 => self.detail(name).map(str::to_owned),
                _ => self.detail(&format!("{name}.{number}")).map(str::to_owned),
            };
            let field = detail("path").unwrap_or_default();
            let message = detail("rule_message").unwrap_or_default();
            detail("rule").map(|rule| BrokenRule { field, rule, message })
        };
        (1..=self.details.len()).map_while(broken).collect()
    }

    /// Returns the code, if this version of the client knows it.
    #[must_use]
    pub fn known(&self) -> Option<ErrorCode> {
        ErrorCode::from_u32(self.code)
    }

    /// Returns the entry of `details` with this name.
    #[must_use]
    pub fn detail(&self, name: &str) -> Option<&str> {
        self.details.get(name).map(String::as_str)
    }

    /// Returns the path of the field that breaks the contract, such as `lines[3].price.units`.
    #[must_use]
    pub fn path(&self) -> Option<&str> {
        self.detail("path")
    }

    /// Returns the byte offset of the contract violation in the payload.
    #[must_use]
    pub fn offset(&self) -> Option<u64> {
        self.detail("offset")?.parse().ok()
    }

    /// Names the party that has failed.
    fn origin(&self) -> String {
        match &self.responder {
            Some(queue) => format!("the handler of {queue}"),
            None => "the broker".to_owned(),
        }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({}): {}", self.name, self.code, self.message)?;
        // Other codes name no queue, because programs forward and compare their text.
        match self.detail(HANDLER_DETAIL).filter(|_| self.code == APPLICATION_ERROR) {
            Some(queue) if !self.message.contains(queue) => write!(f, " (calling {queue})"),
            _ => Ok(()),
        }
    }
}

/// No broker could be reached.
#[derive(Debug, thiserror::Error)]
#[error("cannot reach a broker at {} (tried: {}): {source}{}", .addr, .tried.join(", "), question(.source))]
#[non_exhaustive]
pub struct ConnectError {
    /// The configured addresses, with credentials redacted.
    pub addr: String,
    /// The address and error of each attempt.
    pub tried: Vec<String>,
    /// The error of the last attempt.
    pub source: io::Error,
}

/// Returns a troubleshooting hint, unless the error already explains the cause.
fn question(source: &io::Error) -> &'static str {
    if tls::is_final(source) { "" } else { "; is it running, and is the address right?" }
}

/// A payload could not be decoded as the contract's message type.
#[derive(Debug, Clone, thiserror::Error)]
#[error("the payload (queue {queue}, seq {seq}) is not a {message_type}: {source}")]
#[non_exhaustive]
pub struct DecodeError {
    /// The queue that the message came from.
    pub queue: String,
    /// The message's position in the queue.
    pub seq: u64,
    /// The full protobuf name that was expected.
    pub message_type: String,
    /// The underlying decoding error.
    pub source: prost::DecodeError,
}

impl Error {
    /// Returns the details of a `Refused`, `Unavailable` or `Fault` error.
    #[must_use]
    pub fn refusal(&self) -> Option<&Refusal> {
        match self {
            Error::Refused(refusal) | Error::Unavailable(refusal) | Error::Fault(refusal) => {
                Some(refusal)
            }
            _ => None,
        }
    }

    /// Returns the broker's code, if there is one and this version knows it.
    #[must_use]
    pub fn code(&self) -> Option<ErrorCode> {
        self.refusal().and_then(Refusal::known)
    }

    /// Returns whether the error has this [`AppCode`](crate::call_errors::AppCode) or name.
    pub fn has_code(&self, code: impl AsRef<str>) -> bool {
        self.refusal().is_some_and(|refusal| refusal.name == code.as_ref())
    }

    /// Returns the called queue if its handler returned this error. The handler may then have had
    /// effects, whatever the code is.
    #[must_use]
    pub fn handler(&self) -> Option<&str> {
        self.refusal()?.detail(HANDLER_DETAIL)
    }

    /// Returns whether the same request may succeed later. A lost publish without an idempotency
    /// key that may have been stored counts as retryable: the retry may then store it twice.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        matches!(self, Error::Unavailable(_) | Error::Disconnected { .. } | Error::Connect(_))
    }

    /// Returns whether the broker may have executed the request without confirming it. If `false`,
    /// a retry cannot create a duplicate.
    #[must_use]
    pub fn maybe_stored(&self) -> bool {
        match self {
            Error::Disconnected { maybe_stored } => *maybe_stored,
            _ => self.refusal().is_some_and(|refusal| refusal.detail(SENT) == Some(MAYBE)),
        }
    }

    /// Returns how long to wait before retrying, if the broker suggested a delay.
    #[must_use]
    pub fn retry_after(&self) -> Option<Duration> {
        self.refusal().and_then(|refusal| refusal.retry_after)
    }

    /// Returns the path of the field that breaks the contract.
    #[must_use]
    pub fn path(&self) -> Option<&str> {
        self.refusal().and_then(Refusal::path)
    }

    /// Returns the byte offset of the contract violation in the payload.
    #[must_use]
    pub fn offset(&self) -> Option<u64> {
        self.refusal().and_then(Refusal::offset)
    }

    /// See [`Refusal::broken_rules`]. Empty for other errors.
    #[must_use]
    pub fn broken_rules(&self) -> Vec<BrokenRule> {
        self.refusal().map(Refusal::broken_rules).unwrap_or_default()
    }

    /// Creates a client-side error with a broker error code.
    pub(crate) fn local(code: ErrorCode, message: impl Into<String>) -> Error {
        Error::from(wire::Error { message: message.into(), ..code.with("") })
    }

    /// Converts the error in the response to a call of `queue`. A fault there is the responder's,
    /// because the broker reports its own with an ERROR frame.
    pub(crate) fn from_responder(error: wire::Error, queue: &str) -> Error {
        let mut error = Error::from(error);
        if let Error::Fault(refusal) = &mut error {
            refusal.responder = Some(queue.to_owned());
        }
        error
    }

    /// Creates the error for a publish that timed out.
    pub(crate) fn publish_timeout(limit: Duration, maybe_sent: bool) -> Error {
        let (sent, text) = match maybe_sent {
            true => (
                MAYBE,
                "it was sent and may be stored (publish with an idempotency key to retry safely)",
            ),
            false => ("no", "it was not sent"),
        };
        Error::from(
            ErrorCode::Timeout
                .with(format!("the broker did not confirm the message within {limit:?}; {text}"))
                .detail(SENT, sent),
        )
    }

    /// Creates the error for a broker whose protocol version is lower than the client's.
    pub(crate) fn older_broker(ack: &wire::HelloAck) -> Error {
        let text = format!(
            "the broker is version {}, but this client is version {}; upgrade the broker first",
            ack.broker_version,
            env!("CARGO_PKG_VERSION")
        );
        // The class of this code would select `Error::Protocol`, which has no code to match on.
        Error::Refused(Box::new(ErrorCode::VersionUnsupported.with(text).into()))
    }

    pub(crate) fn stale_lease() -> Error {
        Error::local(
            ErrorCode::StaleLease,
            "the lease expired or its connection or subscription closed; settle the message when \
             it is redelivered",
        )
    }

    pub(crate) fn protocol(message: impl fmt::Display) -> Error {
        Error::Protocol(message.to_string().into())
    }
}

impl From<wire::Error> for Refusal {
    fn from(error: wire::Error) -> Refusal {
        Refusal {
            code: error.code,
            name: error.name,
            message: error.message,
            details: error.details.into_iter().collect(),
            retry_after: (error.retry_after_ms > 0)
                .then(|| Duration::from_millis(error.retry_after_ms)),
            responder: None,
        }
    }
}

impl From<wire::Error> for Error {
    fn from(error: wire::Error) -> Error {
        let class = Class::of(error.code);
        let refusal = Box::new(Refusal::from(error));
        match class {
            Some(Class::Rejection) => Error::Refused(refusal),
            Some(Class::Unavailable) => Error::Unavailable(refusal),
            Some(Class::Protocol) => Error::Protocol(refusal.to_string().into()),
            Some(Class::Fault) | None => Error::Fault(refusal),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_code_range_determines_the_error_variant_and_retryability() {
        let cases: &[(u32, &str, bool)] = &[
            (1007, "refused", false),
            (1999, "refused", false),
            (2001, "unavailable", true),
            (2999, "unavailable", true),
            (3001, "protocol", false),
            (4001, "fault", false),
            (9, "fault", false),
        ];
        for (code, kind, retryable) in cases {
            let error = Error::from(wire::Error { code: *code, ..Default::default() });
            let is = match error {
                Error::Refused(_) => "refused",
                Error::Unavailable(_) => "unavailable",
                Error::Protocol(_) => "protocol",
                Error::Fault(_) => "fault",
                _ => "other",
            };
            assert_eq!((is, error.is_retryable()), (*kind, *retryable), "{code}");
        }
    }

    #[test]
    fn a_violation_names_its_path_and_offset() {
        let error = Error::from(
            ErrorCode::SchemaViolation
                .with("lines[3].price is a varint")
                .detail("path", "lines[3].price")
                .detail("offset", 17),
        );
        assert_eq!(error.path(), Some("lines[3].price"));
        assert_eq!(error.offset(), Some(17));
        assert_eq!(error.code(), Some(ErrorCode::SchemaViolation));
        assert_eq!(error.to_string(), "schema-violation (1101): lines[3].price is a varint");
    }

    #[test]
    fn an_error_is_small() {
        assert!(size_of::<Error>() <= 24);
    }
}
