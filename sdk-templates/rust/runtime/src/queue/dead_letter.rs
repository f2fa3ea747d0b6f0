//! Typed dead letters and the failure details in their headers. The requests are in `dead_letters`.

use std::time::SystemTime;

use prost_types::Timestamp;

use crate::admin::dead_letters::DeadLetterFilter;
use crate::consume_options::ConsumeOptions;
use crate::error::{DecodeError, Error};
use crate::lease::delivery::Peeked;
use crate::message::Headers;
use crate::payload::Payload;
use crate::queue::{Queue, TypedSubscription};

/// The suffix of a dead letter queue's name.
pub(crate) const QUEUE_SUFFIX: &str = ".dlq";

/// Why a message is a dead letter.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadLetterInfo {
    /// The dead letter reason: `max-deliveries`, `rejected`, `invalid`, `expired`, `damaged`,
    /// `unmatched`, `unevaluated`, `incompatible` or `parts-failed`.
    pub reason: String,
    /// The error reported by the consumer, or the schema violation if the reason is `invalid`.
    pub error: String,
    /// The handler's stack trace, or empty if the consumer sent none.
    pub stack: String,
    /// The source queue.
    pub queue: String,
    /// The message's position in the source queue, or `None` if it was never stored there.
    pub seq: Option<u64>,
    /// The consumer group that dead-lettered the message, if any.
    pub group: Option<String>,
    /// The number of completed delivery attempts.
    pub attempts: u32,
    /// When the first attempt failed.
    pub first_failed_at: Option<SystemTime>,
    /// When the message was dead-lettered.
    pub failed_at: Option<SystemTime>,
}

/// A dead letter of a queue with a contract. See [`Queue::dead_letters`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct DeadLetter<M> {
    /// The decoded message, or the decoding error.
    pub body: Result<M, DecodeError>,
    /// Why the message was dead-lettered.
    pub info: DeadLetterInfo,
    /// The raw stored message.
    pub stored: Peeked,
}

/// A page of dead letters. See [`Queue::dead_letters`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct DeadLetters<M> {
    /// The matching dead letters, oldest first. May be empty even if more pages follow; check
    /// `next_seq`.
    pub letters: Vec<DeadLetter<M>>,
    /// The `from_seq` of the next page, or `None` on the last page.
    pub next_seq: Option<u64>,
}

impl<M: Payload> Queue<M> {
    /// Returns a page of this queue's dead letters, decoded. See
    /// [`Client::dead_letters`](crate::Client::dead_letters).
    ///
    /// # Errors
    /// See [`Client::dead_letters`](crate::Client::dead_letters).
    pub async fn dead_letters(
        &self,
        filter: &DeadLetterFilter,
        from_seq: u64,
    ) -> Result<DeadLetters<M>, Error> {
        let selection = self.publisher().client().select_dead_letters(self.queue_name(), filter);
        let page = selection.page_for(Some(self.contract()), from_seq).await?;
        let typed = |stored: Peeked| DeadLetter {
            body: self.decode(stored.seq, &stored.payload),
            info: stored.headers.dead_letter().unwrap_or_default(),
            stored,
        };
        Ok(DeadLetters {
            letters: page.letters.into_iter().map(typed).collect(),
            next_seq: page.next_seq,
        })
    }

    /// Subscribes to this queue's dead letters. Use [`Headers::dead_letter`] to see why each one
    /// failed.
    ///
    /// # Errors
    /// Fails with `queue-not-found` as long as there has been no dead letter; see
    /// [`Client::consume`](crate::Client::consume).
    pub async fn consume_dead_letters(
        &self,
        options: ConsumeOptions,
    ) -> Result<TypedSubscription<M>, Error> {
        self.consume_from(&format!("{}{QUEUE_SUFFIX}", self.queue_name()), options).await
    }
}

impl Headers {
    /// Parses the failure details from a dead letter's headers. Returns `None` for other messages.
    #[must_use]
    pub fn dead_letter(&self) -> Option<DeadLetterInfo> {
        let text = |name| self.get(name).unwrap_or_default().to_owned();
        let time = |name| SystemTime::try_from(self.get(name)?.parse::<Timestamp>().ok()?).ok();
        Some(DeadLetterInfo {
            reason: self.get("qwerq-reason")?.to_owned(),
            error: text("qwerq-error"),
            stack: text("qwerq-stack"),
            queue: text("qwerq-source-queue"),
            seq: self.get("qwerq-source-seq").and_then(|seq| seq.parse().ok()),
            group: self.get("qwerq-group").map(str::to_owned),
            attempts: self
                .get("qwerq-attempts")
                .and_then(|attempts| attempts.parse().ok())
                .unwrap_or_default(),
            first_failed_at: time("qwerq-first-failed-at"),
            failed_at: time("qwerq-failed-at"),
        })
    }
}
