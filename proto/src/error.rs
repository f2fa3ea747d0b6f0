//! Stable error codes. The thousands digit is the class, so clients can handle codes that they do
//! not know.
//!
//! Every code has a page `docs/errors/<name>.md`; a test in the root package compares the two.

use std::fmt;

use crate::{Excerpt, wire};

/// The maximum length of an error message, in bytes.
const MESSAGE_BYTES_MAX: usize = 8 << 10;

/// The maximum length of a value of a detail, in bytes.
const DETAIL_BYTES_MAX: usize = 4 << 10;

/// The category of an error, which determines how to handle it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Class {
    /// 1xxx: the request is invalid and must be changed.
    Rejection,
    /// 2xxx: the failure is temporary, and the request can be retried.
    Unavailable,
    /// 3xxx: the peer violated the protocol, and the connection closes.
    Protocol,
    /// 4xxx: the broker had an internal error that needs an operator.
    Fault,
}

impl Class {
    /// Returns the class of a numeric code, even one that this version does not know.
    #[must_use]
    pub fn of(code: u32) -> Option<Class> {
        match code / 1000 {
            1 => Some(Class::Rejection),
            2 => Some(Class::Unavailable),
            3 => Some(Class::Protocol),
            4 => Some(Class::Fault),
            _ => None,
        }
    }
}

macro_rules! codes {
    ($(
        $name:ident = $value:literal, $text:literal, $doc:literal $(, clears: $clears:literal)?;
    )*) => {
        /// A stable error code.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        #[repr(u32)]
        pub enum ErrorCode {
            $(#[doc = $doc] $name = $value,)*
        }

        impl ErrorCode {
            /// Every code, in numeric order.
            pub const ALL: &'static [ErrorCode] = &[$(ErrorCode::$name,)*];

            /// Returns the code of that number, if this version knows it.
            #[must_use]
            pub fn from_u32(value: u32) -> Option<ErrorCode> {
                match value {
                    $($value => Some(ErrorCode::$name),)*
                    _ => None,
                }
            }

            /// Returns the stable kebab-case name, such as `queue-full`; also the name of its page
            /// under docs/errors/.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self {
                    $(ErrorCode::$name => $text,)*
                }
            }

            /// Returns whether the request itself is at fault, so that retrying it is pointless.
            ///
            /// This holds for rejections, except those that depend on the broker's state or setup,
            /// such as a full queue or a missing permission.
            #[must_use]
            pub fn is_permanent(self) -> bool {
                let clears: &[bool] = match self {
                    $(ErrorCode::$name => &[$($clears)?],)*
                };
                self.class() == Class::Rejection && !clears.contains(&true)
            }

            /// Returns a one-sentence description of the code.
            #[must_use]
            pub fn summary(self) -> &'static str {
                match self {
                    $(ErrorCode::$name => $doc,)*
                }
            }
        }
    };
}

// `clears` marks a rejection that may not recur when the same request is retried.
codes! {
    InvalidArgument = 1001, "invalid-argument", "A request field has an invalid value.";
    InvalidName = 1002, "invalid-name", "A queue or group name breaks the naming rule.";
    QueueNotFound = 1003, "queue-not-found", "There is no queue of that name.", clears: true;
    QueueExists = 1004, "queue-exists", "The queue exists with other options.";
    GroupNotFound = 1005, "group-not-found", "The queue has no consumer group of that name.",
        clears: true;
    GroupRequired = 1006, "group-required", "The queue has named groups and no `default`; say \
        which group consumes.";
    QueueFull = 1007, "queue-full", "The queue is at one of its limits.", clears: true;
    MessageTooLarge = 1008, "message-too-large", "The message is larger than the queue's max_message_bytes.";
    DedupFull = 1009, "dedup-full", "The queue remembers as many idempotency keys as \
        dedup_max_keys allows.", clears: true;
    ReservedQueue = 1010, "reserved-queue", "Only the broker writes to a dead letter queue.";
    InvalidHeader = 1011, "invalid-header", "A header is reserved, repeated, or beyond the limits.";
    StaleLease = 1012, "stale-lease", "The lease has expired, was settled, or was not claimed \
        after a restart or failover.";
    UnknownSubscription = 1013, "unknown-subscription", "The connection has no subscription of that number.";
    SubscriptionExists = 1014, "subscription-exists", "The connection already has a subscription of that number.";
    Unsupported = 1015, "unsupported", "The broker does not support this request.",
        clears: true;
    Unauthorized = 1016, "unauthorized", "The token is missing or wrong.", clears: true;
    AtomicRefused = 1017, "atomic-refused", "Another item of the same atomic publish was refused.",
        clears: true;
    WrongMode = 1018, "wrong-mode", "The request does not fit the queue's mode.";
    GroupExists = 1019, "group-exists", "The queue already has a consumer group of that name.";
    OriginRefused = 1020, "origin-refused", "The broker does not answer HTTP requests with this \
        Host or Origin.";
    TlsRequired = 1021, "tls-required", "The broker requires TLS, but the connection is not \
        encrypted.", clears: true;
    Forbidden = 1022, "forbidden", "The token lacks the permission that the request requires.",
        clears: true;
    TokenNotFound = 1023, "token-not-found", "There is no token of that name.";
    TokenExists = 1024, "token-exists", "There is a token of that name already.";
    ScheduleNotFound = 1031, "schedule-not-found", "The queue has no schedule of that name.";
    ScheduleExists = 1032, "schedule-exists", "The schedule exists with other times or another message.";
    MessageNotFound = 1033, "message-not-found", "The queue stores no message at that position, \
        or with that id.";
    WrongMessageState = 1034, "wrong-message-state", "The request does not fit the state of the \
        message in its group.";
    GroupNotDeclared = 1036, "group-not-declared", "The queue has no such group, and its \
        consumers may not create one.";
    RecordsOff = 1037, "records-off", "The queue keeps no records, so nobody can wait for one of \
        its messages.";
    MessageFailed = 1038, "message-failed", "The awaited message became a dead letter, was \
        dropped, or has expired.";
    HarmfulChange = 1039, "harmful-change", "The change would delete or strand stored data, and \
        the request does not accept that.";
    DefinitionChanged = 1040, "definition-changed", "Another client has changed the queue since \
        the request was prepared.";
    SchemaViolation = 1101, "schema-violation", "The payload breaks the queue's contract.";
    ContractRequired = 1102, "contract-required", "Strict mode: the queue has no contract.",
        clears: true;
    SchemaNotFound = 1103, "schema-not-found", "The queue has no contract, or not that version \
        of it.", clears: true;
    SchemaInvalid = 1104, "schema-invalid", "The descriptor set is not valid.";
    SchemaIncompatible = 1105, "schema-incompatible", "The new version breaks the queue's compatibility rule.";
    ContractUnknown = 1106, "contract-unknown", "The broker does not know the \
        publisher's contract.", clears: true;
    VersionRetired = 1107, "version-retired", "The publisher's version of the contract has been retired.";
    TypeNotFound = 1108, "type-not-found", "The descriptor set holds no message of that name.";
    ReplyTypeMissing = 1109, "reply-type-missing", "The queue's contract has no reply type, so it \
        cannot be called.";
    InvalidExpression = 1110, "invalid-expression", "The expression of a filter is not valid for \
        the queue's contract.";
    Overloaded = 2001, "overloaded", "Too many requests are waiting.";
    NotLeader = 2002, "not-leader", "This node is not the leader; the details name the leader.";
    Timeout = 2003, "timeout", "The deadline passed.";
    NoResponders = 2004, "no-responders", "Nobody serves calls on this queue.";
    ResponderLost = 2005, "responder-lost", "The responder disconnected before it replied.";
    StorageFull = 2006, "storage-full", "The disk, the space for the store, or the \
        broker's memory is almost full.";
    Draining = 2007, "draining", "The broker is shutting down.";
    Cancelled = 2008, "cancelled", "The client cancelled the request.";
    Starting = 2009, "starting", "The broker is starting and is still loading its data.";
    FrameTooLarge = 3001, "frame-too-large", "A frame is longer than the negotiated limit.";
    MalformedFrame = 3002, "malformed-frame", "A frame cannot be parsed.";
    MalformedMessage = 3003, "malformed-message", "A frame's payload is not the message that its \
        opcode demands.";
    HelloRequired = 3004, "hello-required", "The first frame must be HELLO, and only the first.";
    HelloTimeout = 3005, "hello-timeout", "No HELLO arrived in time.";
    VersionUnsupported = 3006, "version-unsupported", "Client and broker share no protocol version.";
    UnnegotiatedFlag = 3007, "unnegotiated-flag", "A frame carries a flag that was not negotiated.";
    HeartbeatLost = 3008, "heartbeat-lost", "The peer was silent for two heartbeat intervals.";
    CorrelationRequired = 3009, "correlation-required", "A request that may wait needs a request id.";
    Internal = 4001, "internal", "The broker failed; its log says why.";
}

impl ErrorCode {
    /// Returns the code's class.
    #[must_use]
    pub fn class(self) -> Class {
        Class::of(self as u32).expect("every code is in 1000..5000")
    }

    /// Builds an ERROR with this code. A message over 8 KiB is truncated in the middle.
    #[must_use]
    pub fn with(self, message: impl Into<String>) -> wire::Error {
        let message = Excerpt::<MESSAGE_BYTES_MAX>::from(message.into());
        wire::Error {
            code: self as u32,
            name: self.name().to_owned(),
            message: message.into(),
            ..wire::Error::default()
        }
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl wire::Error {
    /// Adds a machine-readable detail, such as `path` or `offset`. A value over 4 KiB is truncated
    /// in the middle.
    #[must_use]
    pub fn detail(mut self, name: &str, value: impl ToString) -> wire::Error {
        self.details
            .insert(name.to_owned(), Excerpt::<DETAIL_BYTES_MAX>::from(value.to_string()).into());
        self
    }

    /// Sets the suggested retry delay in milliseconds.
    #[must_use]
    pub fn retry_after_ms(mut self, ms: u64) -> wire::Error {
        self.retry_after_ms = ms;
        self
    }

    /// Returns the code, if this version knows it.
    #[must_use]
    pub fn known_code(&self) -> Option<ErrorCode> {
        ErrorCode::from_u32(self.code)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_unique_ordered_and_classed() {
        for pair in ErrorCode::ALL.windows(2) {
            assert!((pair[0] as u32) < pair[1] as u32);
            assert_ne!(pair[0].name(), pair[1].name());
        }
        for code in ErrorCode::ALL {
            assert_eq!(ErrorCode::from_u32(*code as u32), Some(*code));
            let _ = code.class();
        }
        assert_eq!(Class::of(1999), Some(Class::Rejection));
        assert_eq!(Class::of(7), None);
    }
}
