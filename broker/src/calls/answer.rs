//! Builds the errors for calls that end without a reply, and classifies each call's outcome for
//! metrics.

use qwerq_contracts::registry::Misread;
use qwerq_core::calls::{End, NotTaken, RESEND_AFTER_MS};
use qwerq_proto::{APPLICATION_ERROR, Class, ErrorCode, wire};

use crate::metrics::CallOutcome;

/// The `retry_after_ms` of a call that finds its queue full.
const FULL_LINE_RETRY_MS: u64 = 100;

/// The longest `retry_after_ms` of a call that is turned away. Callers resend at once on their next
/// connection, so this only matters if the broker serves calls again before it leaves.
const TURNED_AWAY_RETRY_MS_MAX: u64 = 250;

/// Builds the error for a call that no responder will receive, and that its caller may resend.
pub(super) fn turned_away(queue: &str, timeout_ms: u64) -> wire::Error {
    let error = ErrorCode::Draining
        .with("the broker is shutting down; reconnect and retry the call")
        .retry_after_ms((timeout_ms / 4).clamp(10, TURNED_AWAY_RETRY_MS_MAX))
        .detail("queue", queue);
    wire::Error { call_not_started: true, ..error }
}

/// Builds the error for a call that was still open at a handover.
pub(super) fn cut_by_handover(queue: &str) -> wire::Error {
    ErrorCode::ResponderLost
        .with(format!(
            "the leader changed before queue `{queue}` replied; the work may have been done anyway"
        ))
        .detail("queue", queue)
}

/// Builds the error for a refused call.
pub(super) fn not_taken(queue: &str, not_taken: NotTaken, timeout_ms: u64) -> wire::Error {
    let error = match not_taken {
        NotTaken::NoResponders => ErrorCode::NoResponders.with(format!(
            "nobody serves calls on queue `{queue}`; start its responder, then call again"
        )),
        NotTaken::LineFull { calls, bytes } => ErrorCode::Overloaded
            .with(format!("queue `{queue}`: {not_taken}; call again later, or add responders"))
            .retry_after_ms(FULL_LINE_RETRY_MS)
            .detail("waiting", calls)
            .detail("waiting_bytes", bytes),
        NotTaken::CatchingUp => {
            let error = ErrorCode::Overloaded
                .with(format!("queue `{queue}`: {not_taken}; call again"))
                .retry_after_ms(RESEND_AFTER_MS);
            wire::Error { call_not_started: true, ..error }
        }
        NotTaken::RequestIdInUse => ErrorCode::InvalidArgument
            .with(format!("queue `{queue}`: {not_taken}; reuse a request id only after its reply")),
        NotTaken::Paused => return turned_away(queue, timeout_ms),
    };
    error.detail("queue", queue)
}

/// Builds the error for a call that ended without a reply.
pub(super) fn ended(queue: &str, end: End, timeout_ms: u64) -> wire::Error {
    let error = match end {
        End::TimedOut { handed: true } => ErrorCode::Timeout
            .with(format!(
                "the responder of queue `{queue}` did not reply before the deadline; the work may \
                 have been done anyway"
            ))
            .detail("handed", true),
        End::TimedOut { handed: false } => ErrorCode::Timeout
            .with(format!(
                "the responders of queue `{queue}` were busy until the deadline; none \
                of them has seen the request"
            ))
            .detail("handed", false),
        End::ResponderLost => ErrorCode::ResponderLost.with(format!(
            "the responder of queue `{queue}` disconnected before it replied; the work may have \
             been done anyway"
        )),
        End::NoResponders => ErrorCode::NoResponders.with(format!(
            "the last responder of queue `{queue}` left while the call waited; none \
                of them has seen the request"
        )),
        End::NotReconnected => ErrorCode::NoResponders.with(format!(
            "no responder of queue `{queue}` has reconnected since the broker's restart or \
             failover; start its responder, then call again"
        )),
        End::Cancelled => {
            ErrorCode::Cancelled.with(format!("the call to queue `{queue}` was cancelled"))
        }
        End::CallerLost => ErrorCode::Draining.with(format!(
            "the broker began shutting down before queue `{queue}` replied; the work may have \
             been done anyway. Reconnect to the broker."
        )),
        End::TurnedAway => return turned_away(queue, timeout_ms),
    };
    error.detail("queue", queue)
}

/// Builds the caller's error for a reply that violated the contract with `error`.
pub(super) fn invalid_reply(queue: &str, error: wire::Error) -> wire::Error {
    let message = format!(
        "the responder of queue `{queue}` sent a reply that was refused: {}",
        error.message
    );
    wire::Error { message, ..error }.detail("side", "reply").detail("queue", queue)
}

/// Builds the caller's error for a request with a member that its responder lacks.
pub(super) fn unknown_member(queue: &str, misread: &Misread) -> wire::Error {
    ErrorCode::SchemaIncompatible
        .with(format!("the call to queue `{queue}` has not run: {}", misread.member_error()))
        .detail("queue", queue)
        .detail("path", &misread.difference.path)
}

/// Returns the metrics outcome of a call that ended without a reply. A call that is turned away has
/// none, because its caller sends it again.
pub(super) fn outcome(end: End) -> Option<CallOutcome> {
    match end {
        End::TimedOut { .. } => Some(CallOutcome::TimedOut),
        End::ResponderLost => Some(CallOutcome::ResponderLost),
        End::NoResponders | End::NotReconnected => Some(CallOutcome::NoResponders),
        End::Cancelled => Some(CallOutcome::Cancelled),
        End::CallerLost => Some(CallOutcome::CallerLost),
        End::TurnedAway => None,
    }
}

/// Returns the metrics outcome of a refused call.
pub(super) fn outcome_of_refusal(error: &wire::Error) -> CallOutcome {
    match error.known_code() {
        Some(ErrorCode::NoResponders) => CallOutcome::NoResponders,
        Some(ErrorCode::Overloaded) => CallOutcome::Overloaded,
        _ => CallOutcome::Refused,
    }
}

/// Returns whether a handler's error rejects the request, as opposed to reporting a fault. A
/// broker's rejection that names a queue was relayed from one of the handler's own requests.
pub(super) fn is_application_error(error: &wire::Error) -> bool {
    if error.code == APPLICATION_ERROR {
        return true;
    }
    Class::of(error.code) == Some(Class::Rejection)
        && !error.details.contains_key("queue")
        && !is_unsent_message(error)
}

/// Returns whether the responder's client refused to send a message, usually the reply: it exceeded
/// a frame, or the TypeScript encoder rejected one of its values.
fn is_unsent_message(error: &wire::Error) -> bool {
    error.known_code() == Some(ErrorCode::MessageTooLarge)
        || (error.message.starts_with("cannot encode ") && error.details.contains_key("path"))
}

/// Formats a call id for an error detail, truncating an overlong one.
pub(super) fn shown_id(bytes: &[u8]) -> String {
    const BYTES_MAX: usize = 64;
    hex::encode(&bytes[..bytes.len().min(BYTES_MAX)])
}
