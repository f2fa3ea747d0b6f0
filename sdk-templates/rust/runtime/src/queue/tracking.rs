//! Queries a message's status and waits for it to finish. The client polls, so the broker keeps no
//! waiters, and any process that knows the id can ask.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use qwerq_proto::tracked::{outcome, state};
use qwerq_proto::{ErrorCode, op, wire};
use tokio::time::Instant;

use crate::client::Client;
use crate::codec::wire_time::{YEAR, from_epoch_millis};
use crate::deadlock::Waiting;
use crate::error::Error;
use crate::id::MessageId;
use crate::lease::progress::Progress;
use crate::payload::Payload;
use crate::queue::Queue;

/// The initial and maximum polling intervals of [`Client::wait`].
const PAUSE_FIRST: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The state of a message in one consumer group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stage {
    /// The message is not due yet.
    Delayed,
    /// The message is waiting for a consumer.
    Waiting,
    /// The message is leased to a consumer.
    InFlight,
    /// The message is waiting for its next attempt.
    Retrying,
    /// The handler postponed the message.
    Snoozed,
    /// The message is in the dead letter queue.
    DeadLetter,
    /// The group has finished the message; see [`MessageStatus::outcome`].
    Finished,
    /// The message is in a stream without groups.
    Stored,
    /// The queue has no such message, no dead letter and no record of it.
    Unknown,
    /// A state that is newer than this client.
    Other,
}

/// The final outcome of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Ending {
    /// A consumer acknowledged the message.
    Acknowledged,
    /// The message was dead-lettered.
    DeadLettered,
    /// The queue's `on_failure` policy or an operator dropped the message.
    Dropped,
    /// The message's time to live expired.
    Expired,
    /// An outcome that is newer than this client.
    Other,
}

/// The status of a message in one group. `R` is the type of its result.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct MessageStatus<R = Bytes> {
    /// The state of a message in one consumer group.
    pub state: Stage,
    /// The final outcome, or `None` if the message is unfinished or has no record.
    pub outcome: Option<Ending>,
    /// The group; empty if the queue has none.
    pub group: String,
    /// The number of the current or next attempt. For a finished message, the total number of
    /// attempts.
    pub attempt: u32,
    /// The latest progress report of the current attempt.
    pub progress: Option<Progress>,
    /// The result that the handler returned, if any.
    pub result: Option<R>,
    /// The final error, or the error of the most recent failed attempt.
    pub error: Option<String>,
    /// The dead letter reason, such as `rejected`.
    pub reason: Option<String>,
    /// Whether the result, error and reason are omitted because the token has neither the `call`
    /// nor the `look` permission.
    pub withheld: bool,
    /// When the broker accepted the message; none if it is unknown.
    pub published_at: Option<SystemTime>,
    /// When the delayed message or its next retry is due.
    pub due_at: Option<SystemTime>,
    /// When the message finished.
    pub ended_at: Option<SystemTime>,
    /// A human-readable note. For an unknown message, it explains how far back records go or how to
    /// enable them.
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
    let id = Bytes::copy_from_slice(id.as_bytes());
    let group = group.unwrap_or_default().to_owned();
    wire::MessageStatus { queue: queue.to_owned(), id, group, waits, ..Default::default() }
}

impl Client {
    /// Returns the status of the newest message with this id. `group` defaults to `default`, or
    /// else to the queue's oldest group. Waits for this client's pending publishes to the queue
    /// first.
    ///
    /// # Errors
    /// Fails with `queue-not-found` or `group-not-found`. An unknown id is no error.
    pub async fn message_status(
        &self,
        queue: &str,
        id: MessageId,
        group: Option<&str>,
    ) -> Result<MessageStatus, Error> {
        self.current_status(&question(queue, id, group, false)).await
    }

    async fn current_status(&self, question: &wire::MessageStatus) -> Result<MessageStatus, Error> {
        self.after_earlier_publishes(&question.queue).await;
        self.ask_status(question).await.map(MessageStatus::of)
    }

    async fn ask_status(
        &self,
        question: &wire::MessageStatus,
    ) -> Result<wire::MessageStatusResponse, Error> {
        let status = self.ask(op::MessageStatus, question).await?;
        self.shared().log.broker_warning(&question.queue, &status.warning);
        Ok(status)
    }

    /// Waits until the message with this id is acknowledged and returns its result, if any. The
    /// queue must keep records of finished messages (`keep_finished`). The wait continues across
    /// reconnects.
    ///
    /// ```no_run
    /// # async fn example(client: qwerq::Client) -> Result<(), qwerq::Error> {
    /// use std::time::Duration;
    ///
    /// let job = client.publish("reports", qwerq::Message::new("monthly")).await?;
    /// let result = client.wait("reports", job.id, Duration::from_secs(60), None).await?;
    /// println!("{result:?}");
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Fails with `message-failed` if the message was dead-lettered, dropped or expired; the
    /// `error` detail holds the handler's error.
    ///
    /// Also fails with `message-not-found` if the id is unknown or the message is deleted
    /// meanwhile, `timeout` (which does not affect the message), `records-off`, `forbidden` without
    /// the `call` or `look` permission, or any error of [`Client::message_status`].
    pub async fn wait(
        &self,
        queue: &str,
        id: MessageId,
        timeout: Duration,
        group: Option<&str>,
    ) -> Result<Option<Bytes>, Error> {
        self.wait_for(id, &question(queue, id, group, true), timeout).await
    }

    async fn wait_for(
        &self,
        id: MessageId,
        question: &wire::MessageStatus,
        timeout: Duration,
    ) -> Result<Option<Bytes>, Error> {
        let queue = question.queue.as_str();
        let until = Instant::now() + timeout.min(YEAR);
        let waiting = Waiting::begin(&self.shared().log, queue);
        tokio::time::timeout_at(until, self.poll(question, until)).await.unwrap_or_else(|_| {
            let advice = waiting.as_ref().map_or_else(
                || "wait again, or ask for its status".to_owned(),
                |waiting| format!("possible deadlock: {}", waiting.cause(queue)),
            );
            let text = format!(
                "message {id} of queue {queue} was not reported as finished within \
                     {timeout:?}; {advice}"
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
            match self.ask_status(question).await {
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

impl<M: Payload> Queue<M> {
    /// Returns the status of the message with this id.
    ///
    /// # Errors
    /// See [`Client::message_status`].
    pub async fn status(&self, id: MessageId, group: Option<&str>) -> Result<MessageStatus, Error> {
        self.publisher().client().current_status(&self.question(id, group, false)).await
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
        self.publisher().client().wait_for(id, &self.question(id, group, true), timeout).await
    }

    fn question(&self, id: MessageId, group: Option<&str>, waits: bool) -> wire::MessageStatus {
        wire::MessageStatus {
            contract: self.contract().fingerprint_to_wire(),
            descriptors: self.contract().descriptors_to_wire(),
            ..question(self.queue_name(), id, group, waits)
        }
    }
}
