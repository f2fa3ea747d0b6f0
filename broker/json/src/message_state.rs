//! The state of a message in a consumer group, and its failed attempts.

use qwerq_proto::wire;
use qwerq_text::timestamp::format_ms;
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
    /// The number of the running attempt, or else of the next one. It is 0 if the message is
    /// settled.
    pub attempt: u32,
    /// The client that holds the lease.
    pub consumer: Option<String>,
    /// The address and port of that client.
    pub consumer_address: Option<String>,
    /// Whether the message is still buffered in that client, as far as the broker knows.
    pub waits_in_client: bool,
    /// When that client received the message.
    #[schema(format = DateTime)]
    pub held_since: Option<String>,
    /// When its next attempt is due.
    #[schema(format = DateTime)]
    pub next_try: Option<String>,
    /// The reason of its last failed attempt.
    pub last_error: Option<String>,
    /// The most recent failed attempts since the broker started, oldest first. List responses
    /// include only the last one.
    pub failures: Vec<FailedAttempt>,
    /// The stack trace of the last failed attempt. It is absent from lists, and if the consumer
    /// sent none or the broker no longer has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stack: Option<String>,
    /// The latest progress report from the handler of the running attempt.
    pub progress: Option<Progress>,
}

/// An attempt that has failed.
#[derive(Debug, Serialize, ToSchema)]
pub struct FailedAttempt {
    /// The attempt number, starting at 1.
    pub attempt: u32,
    /// When it failed.
    #[schema(format = DateTime)]
    pub at: String,
    /// The client that held the message.
    pub consumer: Option<String>,
    /// `nack`, `timeout`, `disconnect` or `operator`.
    #[schema(example = "nack")]
    pub how: String,
    /// The reason that the consumer reported. A long reason is truncated in the middle.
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
            stack: None,
            progress: Progress::new(state.percent, state.progress_text),
        }
    }
}
