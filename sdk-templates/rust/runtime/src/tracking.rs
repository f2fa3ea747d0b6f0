//! What has become of a message: its status, and waiting for its end. The client polls, so the
//! broker keeps no waiters, and any process that knows the id can ask.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use qwerq_proto::tracked::{outcome, state};
use qwerq_proto::{ErrorCode, op, wire};
use tokio::time::Instant;

use crate::client::Client;
use crate::error::Error;
use crate::id::MessageId;
use crate::progress::Progress;
use crate::queue::Queue;
use crate::wire_time::{YEAR, from_epoch_millis};

/// The first and the longest pause between two questions of [`Client::wait`].
const PAUSE_FIRST: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Where a message stands in one group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stage {
    /// It is not due yet.
    Delayed,
    /// It waits for a consumer.
    Waiting,
    /// A consumer holds it.
    InFlight,
    /// It waits for its next attempt.
    Retrying,
    /// Its handler has snoozed it.
    Snoozed,
    /// It is in the dead letter queue.
    DeadLetter,
    /// The group has ended it; [`MessageStatus::outcome`] says how.
    Finished,
    /// It is in a stream without groups.
    Stored,
    /// The queue has no such message, no dead letter and no record of it.
    Unknown,
    /// A state that is newer than this client.
    Other,
}

/// How a message has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Ending {
    /// A consumer has acknowledged it.
    Acknowledged,
    /// It became a dead letter.
    DeadLettered,
    /// The queue's `on_failure` or an operator has dropped it.
    Dropped,
    /// Its time to live has passed.
    Expired,
    /// An outcome that is newer than this client.
    Other,
}

/// The status of a message in one group. `R` is the type of its result.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct MessageStatus<R = Bytes> {
    /// Where it stands.
    pub state: Stage,
    /// How it has ended; none: it has not, or no record says how.
    pub outcome: Option<Ending>,
    /// The group; empty if the queue has none.
    pub group: String,
    /// The attempt that runs, or else the next one. After the end: how many it has had.
    pub attempt: u32,
    /// The last report of the attempt that runs.
    pub progress: Option<Progress>,
    /// The result of its ack.
    pub result: Option<R>,
    /// The error that ended it, or else that of its last failed attempt.
    pub error: Option<String>,
    /// The reason of its dead letter, such as `rejected`.
    pub reason: Option<String>,
    /// The token has neither `call` nor `look`, so the result, the error and the reason are left
    /// out.
    pub withheld: bool,
    /// When the broker accepted it; none if it is unknown.
    pub published_at: Option<SystemTime>,
    /// When it falls due, or when its next attempt does.
    pub due_at: Option<SystemTime>,
    /// When it ended.
    pub ended_at: Option<SystemTime>,
    /// A sentence for people. For an unknown message it says how far back the records reach, or how
    /// to switch them on.
    pub note: String,
}

impl MessageStatus {
    fn of(status: wire::MessageStatusResponse) -> MessageStatus {
        let text = |text: String| Some(text).filter(|text| !text.is_empty());
        MessageStatus {
            state: stage(&status.state),
            outcome: ending(&status.outcome),
            group: status.group,
            attempt: status.attempt,
            progress: status.percent.map(|percent| {
                Progress::new(u8::try_from(percent).unwrap_or(u8::MAX), &status.progress_text)
            }),
            result: status.result,
            error: text(status.error),
            reason: text(status.reason),
            withheld: status.withheld,
            published_at: (status.published_at_ms != 0)
                .then(|| from_epoch_millis(status.published_at_ms)),
            due_at: status.due_at_ms.map(from_epoch_millis),
            ended_at: status.ended_at_ms.map(from_epoch_millis),
            note: status.note,
        }
    }

    pub(crate) fn decoded<R>(
        self,
        decode: impl FnOnce(Bytes) -> Result<R, Error>,
    ) -> Result<MessageStatus<R>, Error> {
        Ok(MessageStatus {
            result: self.result.map(decode).transpose()?,
            state: self.state,
            outcome: self.outcome,
            group: self.group,
            attempt: self.attempt,
            progress: self.progress,
            error: self.error,
            reason: self.reason,
            withheld: self.withheld,
            published_at: self.published_at,
            due_at: self.due_at,
            ended_at: self.ended_at,
            note: self.note,
        })
    }
}

fn stage(word: &str) -> Stage {
    match word {
        state::DELAYED => Stage::Delayed,
        state::WAITING => Stage::Waiting,
        state::IN_FLIGHT => Stage::InFlight,
        state::RETRYING => Stage::Retrying,
        state::SNOOZED => Stage::Snoozed,
        state::DEAD_LETTER => Stage::DeadLetter,
        state::FINISHED => Stage::Finished,
        state::STORED => Stage::Stored,
        state::UNKNOWN => Stage::Unknown,
        _ => Stage::Other,
    }
}

fn ending(word: &str) -> Option<Ending> {
    match word {
        "" => None,
        outcome::ACKNOWLEDGED => Some(Ending::Acknowledged),
        outcome::DEAD_LETTERED => Some(Ending::DeadLettered),
        outcome::DROPPED => Some(Ending::Dropped),
        outcome::EXPIRED => Some(Ending::Expired),
        _ => Some(Ending::Other),
    }
}

fn question(queue: &str, id: MessageId, group: Option<&str>, waits: bool) -> wire::MessageStatus {
    let (id, group) = (Bytes::copy_from_slice(id.as_bytes()), group.unwrap_or_default().to_owned());
    wire::MessageStatus { queue: queue.to_owned(), id, group, waits }
}

impl Client {
    /// Where the newest message with that id stands. Without `group` it is about `default`, or else
    /// about the queue's oldest group. It first waits for the results of what this client has
    /// submitted to the queue.
    ///
    /// # Errors
    /// `queue-not-found`, `group-not-found`, `unsupported` if the broker is too old. An unknown id
    /// is no error.
    pub async fn message_status(
        &self,
        queue: &str,
        id: MessageId,
        group: Option<&str>,
    ) -> Result<MessageStatus, Error> {
        self.after_earlier_publishes(queue).await;
        self.ask(op::MessageStatus, &question(queue, id, group, false)).await.map(MessageStatus::of)
    }

    /// Waits until the message with that id is acknowledged, and gives its result. `None`: the ack
    /// had none. The queue must keep records. It goes on after a lost connection.
    ///
    /// # Errors
    /// `message-failed` if the message became a dead letter, was dropped or has expired; the detail
    /// `error` is the handler's. `message-not-found` if the id is unknown, or the message is
    /// removed meanwhile. `timeout`, which leaves the message as it is. `records-off`, `forbidden`
    /// without the right `call` or `look`, and those of [`Client::message_status`].
    pub async fn wait(
        &self,
        queue: &str,
        id: MessageId,
        timeout: Duration,
        group: Option<&str>,
    ) -> Result<Option<Bytes>, Error> {
        let until = Instant::now() + timeout.min(YEAR);
        tokio::time::timeout_at(until, self.poll(&question(queue, id, group, true), until))
            .await
            .unwrap_or_else(|_| {
                let text = format!(
                    "message {id} of queue {queue} was not seen to end within \
                {timeout:?}; wait again, or ask for its status"
                );
                Err(Error::local(ErrorCode::Timeout, text))
            })
    }

    async fn poll(
        &self,
        question: &wire::MessageStatus,
        until: Instant,
    ) -> Result<Option<Bytes>, Error> {
        self.after_earlier_publishes(&question.queue).await;
        let mut pause = PAUSE_FIRST;
        loop {
            match self.ask(op::MessageStatus, question).await {
                Ok(status) if status.state == state::FINISHED => return Ok(status.result),
                // The broker answers with an error once the message cannot be acknowledged any
                // more.
                Ok(_) | Err(Error::Unavailable(_) | Error::Disconnected { .. }) => {}
                Err(error) => return Err(error),
            }
            // The pauses shrink before the timeout, so that a late end is still seen.
            let left = until.saturating_duration_since(Instant::now());
            tokio::time::sleep(pause.min(left / 2).max(PAUSE_FIRST)).await;
            pause = (pause * 3 / 2).min(PAUSE_MAX);
        }
    }
}

impl<M: prost::Message + Default> Queue<M> {
    /// Where the message with that id stands.
    ///
    /// # Errors
    /// See [`Client::message_status`].
    pub async fn status(&self, id: MessageId, group: Option<&str>) -> Result<MessageStatus, Error> {
        self.publisher().client().message_status(self.contract().queue, id, group).await
    }

    /// Waits until the message with that id is acknowledged.
    /// [`ResultQueue::wait`](crate::ResultQueue::wait) also decodes the result.
    ///
    /// # Errors
    /// See [`Client::wait`].
    pub async fn wait(
        &self,
        id: MessageId,
        timeout: Duration,
        group: Option<&str>,
    ) -> Result<Option<Bytes>, Error> {
        self.publisher().client().wait(self.contract().queue, id, timeout, group).await
    }
}
