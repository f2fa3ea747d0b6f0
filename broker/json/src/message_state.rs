//! The state of a message in a consumer group, and its failed attempts.

use qwerq_broker::timestamp::format_ms;
use qwerq_proto::wire;
use serde::Serialize;
use utoipa::ToSchema;

use crate::{Progress, id_text, non_empty};

/// The state of a message in a group.
#[derive(Debug, Serialize, ToSchema)]
pub struct MessageState {
    /// The consumer group.
    pub group: String,
    /// The position of the message.
    pub seq: u64,
    /// The id of the message.
    #[schema(example = "01KBCS6XTW0000000000000001")]
    pub id: String,
    /// Its ordering key.
    pub ordering_key: Option<String>,
    /// `in-flight`, `retrying`, `snoozed`, `waiting` or `settled`.
    #[schema(example = "retrying")]
    pub state: String,
    /// The attempt that runs, or else the next one; 0 if the message is settled.
    pub attempt: u32,
    /// The client that holds it.
    pub consumer: Option<String>,
    /// The address and port of that client.
    pub consumer_address: Option<String>,
    /// It waits in that client and has not begun, as far as the broker knows.
    pub waits_in_client: bool,
    /// When that client got it.
    #[schema(format = DateTime)]
    pub held_since: Option<String>,
    /// When its next attempt is due.
    #[schema(format = DateTime)]
    pub next_try: Option<String>,
    /// The reason of its last failed attempt.
    pub last_error: Option<String>,
    /// Its last failed attempts since the broker started, the oldest first. A list has only the
    /// last one.
    pub failures: Vec<FailedAttempt>,
    /// What the handler of the running attempt has reported last.
    pub progress: Option<Progress>,
}

/// An attempt that has failed.
#[derive(Debug, Serialize, ToSchema)]
pub struct FailedAttempt {
    /// Its number, from 1.
    pub attempt: u32,
    /// When it failed.
    #[schema(format = DateTime)]
    pub at: String,
    /// The client that held the message.
    pub consumer: Option<String>,
    /// `nack`, `timeout`, `disconnect` or `operator`.
    #[schema(example = "nack")]
    pub how: String,
    /// The consumer's reason. A long one has lost its middle.
    pub error: Option<String>,
}

impl From<wire::FailedAttempt> for FailedAttempt {
    fn from(failed: wire::FailedAttempt) -> FailedAttempt {
        FailedAttempt {
            attempt: failed.attempt,
            at: format_ms(failed.at_ms),
            consumer: non_empty(failed.consumer),
            how: failed.how,
            error: non_empty(failed.error),
        }
    }
}

impl From<wire::MessageState> for MessageState {
    fn from(state: wire::MessageState) -> MessageState {
        MessageState {
            group: state.group,
            seq: state.seq,
            id: id_text(&state.id),
            ordering_key: non_empty(state.ordering_key),
            state: state.state,
            attempt: state.attempt,
            consumer: non_empty(state.consumer),
            consumer_address: non_empty(state.consumer_address),
            waits_in_client: state.waits_in_client,
            held_since: state.held_since_ms.map(format_ms),
            next_try: state.next_try_ms.map(format_ms),
            last_error: state.failures.last().and_then(|last| non_empty(last.error.clone())),
            failures: state.failures.into_iter().map(FailedAttempt::from).collect(),
            progress: Progress::new(state.percent, state.progress_text),
        }
    }
}
