//! One dead letter: the message of its queue's type, and what the broker's headers say about its
//! end. Asking for letters is `dead_letters`' part.

use std::time::SystemTime;

use prost_types::Timestamp;

use crate::dead_letters::DeadLetterFilter;
use crate::delivery::Peeked;
use crate::error::{DecodeError, Error};
use crate::message::Headers;
use crate::queue::{Queue, TypedSubscription};
use crate::subscription::ConsumeOptions;

/// What the name of a queue's dead letter queue ends with.
const QUEUE_SUFFIX: &str = ".dlq";

/// Why a message is a dead letter.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadLetterInfo {
    /// `max-deliveries`, `rejected`, `invalid`, `expired`, `damaged`, `unmatched` or
    /// `parts-failed`.
    pub reason: String,
    /// The consumer's words; for `invalid` the violation.
    pub error: String,
    /// Where the handler failed; empty if the consumer did not say.
    pub stack: String,
    /// The queue that it comes from.
    pub queue: String,
    /// Where it was there; none: it was never stored.
    pub seq: Option<u64>,
    /// The group that it belongs to; none: it belongs to no group.
    pub group: Option<String>,
    /// Deliveries that ended.
    pub attempts: u32,
    /// When the first of them ended.
    pub first_failed_at: Option<SystemTime>,
    /// When it became a dead letter.
    pub failed_at: Option<SystemTime>,
}

/// A dead letter of a queue with a contract. See [`Queue::dead_letters`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct DeadLetter<M> {
    /// The message, or why its payload is none.
    pub body: Result<M, DecodeError>,
    /// Why it is a dead letter.
    pub info: DeadLetterInfo,
    /// The letter as it is stored.
    pub stored: Peeked,
}

/// Some of a queue's dead letters. See [`Queue::dead_letters`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct DeadLetters<M> {
    /// The letters, oldest first; none of those that were looked at may be meant.
    pub letters: Vec<DeadLetter<M>>,
    /// Where the next page begins; `None`: there are no more.
    pub next_seq: Option<u64>,
}

impl<M: prost::Message + Default> Queue<M> {
    /// A page of this queue's dead letters, decoded. See
    /// [`Client::dead_letters`](crate::Client::dead_letters).
    ///
    /// # Errors
    /// See [`Client::dead_letters`](crate::Client::dead_letters).
    pub async fn dead_letters(
        &self,
        filter: &DeadLetterFilter,
        from_seq: u64,
    ) -> Result<DeadLetters<M>, Error> {
        let page =
            self.publisher().client().dead_letters(self.contract().queue, filter, from_seq).await?;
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

    /// Consumes this queue's dead letters. What happened to each stands in its headers:
    /// [`Headers::dead_letter`].
    ///
    /// # Errors
    /// `queue-not-found` as long as there has been no dead letter; see
    /// [`Client::consume`](crate::Client::consume).
    pub async fn consume_dead_letters(
        &self,
        options: ConsumeOptions,
    ) -> Result<TypedSubscription<M>, Error> {
        // Each letter is under the version that it was accepted under.
        self.consume_from(
            &format!("{}{QUEUE_SUFFIX}", self.contract().queue),
            ConsumeOptions { contract: None, ..options },
        )
        .await
    }
}

impl Headers {
    /// What a dead letter's headers say about its end; `None` when the message is no dead letter.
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
