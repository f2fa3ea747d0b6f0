//! What becomes of a call: the events that it causes, and the reasons why it is refused or ends.

use std::sync::Arc;

use super::{CallId, Caller, Timing};
use crate::ids::SubscriptionKey;

/// A message that the broker must send to a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// A request was assigned to a responder.
    Handed {
        /// The responder.
        to: SubscriptionKey,
        /// The id that the reply must include.
        call: CallId,
        /// The unchanged request.
        request: Arc<Vec<u8>>,
        /// Time left until the deadline, in milliseconds; at least 1.
        remaining_ms: u64,
    },
    /// A call ended without a reply.
    Ended {
        /// The caller.
        caller: Caller,
        /// The queue that it called.
        queue: Arc<str>,
        /// The reason.
        end: End,
        /// Its arrival and deadline.
        timing: Timing,
    },
}

/// Why a call ended without a reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum End {
    /// Its deadline passed.
    TimedOut {
        /// Whether a responder had received the call.
        handed: bool,
    },
    /// The call's responder disconnected, or unsubscribed without keeping its calls.
    ResponderLost,
    /// The last responder left while the call was waiting.
    NoResponders,
    /// The responder that [`await_responders`](super::Calls::await_responders) expected did not
    /// connect in time.
    NotReconnected,
    /// The caller cancelled it.
    Cancelled,
    /// The caller disconnected.
    CallerLost,
    /// A [`Pause`](super::Pause) began while the call was waiting. No handler has seen it.
    TurnedAway,
}

/// Why a call is refused. Nothing has changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NotTaken {
    /// The queue has no responders.
    #[error("it has no responders")]
    NoResponders,
    /// All responders are busy, and the queue has reached its limit of waiting calls or bytes.
    #[error("its responders are busy, and {calls} calls with {bytes} bytes are already waiting")]
    LineFull {
        /// The number of waiting calls.
        calls: usize,
        /// The total size of their requests, in bytes.
        bytes: u64,
    },
    /// The line is full of calls that waited for a restart or a failover, and will have room soon.
    /// The caller sends the call again.
    #[error("its responders are catching up after a restart or failover")]
    CatchingUp,
    /// The connection has another call in flight with the same request id.
    #[error("a call with the same request id is still waiting for its reply")]
    RequestIdInUse,
    /// A [`Pause`](super::Pause) does not admit the call.
    #[error("the broker is about to stop or to hand over")]
    Paused,
}
