//! Fan-in: publishes a set of parts and the message that follows them, and reads the parts'
//! outcomes.
//!
//! The comment on `Parts` in `wire.proto` describes the protocol.

use std::time::Duration;

use qwerq_proto::parts::{ACKNOWLEDGED_HEADER, COUNT_HEADER, FAILED_HEADER, MISSING_HEADER};
use qwerq_proto::{ErrorCode, op, wire};

use crate::client::Client;
use crate::error::Error;
use crate::handler::ctx::Ctx;
use crate::lease::delivery::Delivery;
use crate::message::flow_control::check_length;
use crate::message::{Headers, Message, PublishOptions, Published};
use crate::publish::all::{BatchError, KEY_BYTES_MAX, at_index};
use crate::publish::publisher::Publisher;

/// The outcomes of a fan-in's parts at the time its final message became due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartCounts {
    /// The total number of parts.
    pub count: u32,
    /// The number of acknowledged parts.
    pub acknowledged: u32,
    /// The number of parts that were dead-lettered, dropped or expired.
    pub failed: u32,
    /// The number of parts still unfinished at the deadline.
    pub missing: u32,
}

impl PartCounts {
    /// Parses the counts from a message's headers. Returns `None` if it is not a fan-in message.
    #[must_use]
    pub fn of(headers: &Headers) -> Option<PartCounts> {
        let number = |name: &str| headers.get(name)?.parse::<u32>().ok();
        Some(PartCounts {
            count: number(COUNT_HEADER)?,
            acknowledged: number(ACKNOWLEDGED_HEADER)?,
            failed: number(FAILED_HEADER)?,
            missing: number(MISSING_HEADER)?,
        })
    }
}

impl Delivery {
    /// Returns the outcomes of the message's parts, or `None` if it is not a fan-in message.
    #[must_use]
    pub fn parts(&self) -> Option<PartCounts> {
        PartCounts::of(&self.headers)
    }
}

impl Ctx {
    /// Returns the outcomes of the message's parts, or `None` if it is not a fan-in message.
    #[must_use]
    pub fn parts(&self) -> Option<PartCounts> {
        PartCounts::of(self.headers())
    }
}

/// A fan-in message, delivered once every part of a set is acknowledged. If a part fails or misses
/// the deadline, the message becomes a dead letter with the reason `parts-failed`. Created by
/// [`Queue::after_parts`](crate::Queue::after_parts).
#[derive(Debug, Clone)]
#[must_use = "nothing is published before `publish_parts`"]
pub struct AfterParts {
    publisher: Publisher,
    /// An encoding error is reported by `publish_parts`.
    message: Result<Message, Error>,
    key: String,
    deadline: Duration,
    group: String,
    require_success: bool,
}

impl AfterParts {
    pub(crate) fn new(
        publisher: &Publisher,
        message: Result<Message, Error>,
        key: String,
        deadline: Duration,
    ) -> AfterParts {
        AfterParts {
            publisher: publisher.clone(),
            message,
            key,
            deadline,
            group: String::new(),
            require_success: true,
        }
    }

    /// Sets the consumer group that must finish the parts. Defaults to the oldest group of their
    /// queue.
    pub fn group(mut self, group: impl Into<String>) -> AfterParts {
        self.group = group.into();
        self
    }

    /// Delivers the message even if parts have failed, or are missing at the deadline. Its handler
    /// should check [`Ctx::parts`].
    pub fn accept_failures(mut self) -> AfterParts {
        self.require_success = false;
        self
    }

    /// Delivers the message only if every part is acknowledged. This is the default, and undoes
    /// [`AfterParts::accept_failures`].
    pub fn require_success(mut self) -> AfterParts {
        self.require_success = true;
        self
    }

    /// Replaces the message's other options. With the idempotency key `K`, part 7 gets `K/7` unless
    /// it has a key of its own.
    pub fn with(mut self, options: PublishOptions) -> AfterParts {
        if let Ok(message) = &mut self.message {
            message.options = options;
        }
        self
    }
}

/// The receipts of [`Queue::publish_parts`](crate::Queue::publish_parts).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PublishedParts {
    /// The receipt of the fan-in message.
    pub after: Published,
    /// The receipts of the parts, in input order.
    pub parts: Vec<Published>,
}

/// The error returned when a fan-in set is not published completely.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum PartsError {
    /// No part was sent: an option is wrong, or the message that follows the parts was not
    /// confirmed.
    #[error(transparent)]
    NotBegun(#[from] Error),
    /// Some parts were not published. Unless you repeat the call, they count as missing at the
    /// deadline.
    #[error("{error}; repeat the call, or these parts will count as missing at the deadline")]
    Parts {
        /// The receipt of the message that follows the parts.
        after: Box<Published>,
        /// The result of each part.
        #[source]
        error: BatchError,
    },
}

/// Keeps only the first failure.
impl From<PartsError> for Error {
    fn from(error: PartsError) -> Error {
        match error {
            PartsError::NotBegun(error) => error,
            PartsError::Parts { error, .. } => error.into(),
        }
    }
}

impl Client {
    /// Releases the fan-in message with `delay_key` now, as if its deadline had passed. Returns the
    /// state of its parts at that moment.
    ///
    /// # Errors
    /// Fails with `message-not-found` if no such message waits for parts; see [`Error`].
    pub async fn release_set(&self, queue: &str, delay_key: &str) -> Result<wire::Parts, Error> {
        self.ask(
            op::SetRelease,
            &wire::SetRelease { queue: queue.to_owned(), delay_key: delay_key.to_owned() },
        )
        .await
    }
}

impl Publisher {
    /// Prepares a fan-in message for this queue; see
    /// [`Queue::after_parts`](crate::Queue::after_parts).
    pub fn after_parts(
        &self,
        message: Message,
        key: impl Into<String>,
        deadline: Duration,
    ) -> AfterParts {
        AfterParts::new(self, Ok(message), key.into(), deadline)
    }

    /// Publishes parts to this queue, and the message that follows them; see
    /// [`Queue::publish_parts`](crate::Queue::publish_parts).
    ///
    /// ```no_run
    /// # async fn example(client: qwerq::Client) -> Result<(), qwerq::Error> {
    /// use std::time::Duration;
    /// use qwerq::Message;
    ///
    /// let deadline = Duration::from_secs(600);
    /// let merge = client.publisher("merge").after_parts(Message::new("book"), "book-7", deadline);
    /// let pages = [Message::new("page 1"), Message::new("page 2")];
    /// client.publisher("render").publish_parts(pages, merge).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`PartsError`].
    pub async fn publish_parts(
        &self,
        parts: impl IntoIterator<Item = Message>,
        after: AfterParts,
    ) -> Result<PublishedParts, PartsError> {
        let AfterParts { publisher, message, key, deadline, group, require_success } = after;
        let mut message = message?;
        let mut parts: Vec<Message> = parts.into_iter().collect();
        let shared_key = message.options.idempotency_key.clone().filter(|key| !key.is_empty());
        let count = parts.len();
        for (index, part) in (0_u32..).zip(&mut parts) {
            part.options =
                std::mem::take(&mut part.options).part_of(publisher.queue(), &key, index, None);
            if let (None, Some(shared_key)) = (&part.options.idempotency_key, &shared_key) {
                let own = format!("{shared_key}/{index}");
                check_length("idempotency key of a part", &own, KEY_BYTES_MAX)?;
                part.options.idempotency_key = Some(own);
            }
            self.check(part).map_err(|error| at_index(error, index as usize, count))?;
        }

        let count = u32::try_from(count).unwrap_or(u32::MAX);
        let set = wire::Parts { count, group, require_success, ..wire::Parts::default() };
        message.options = message.options.delay(deadline).delay_key(&key).raw_parts(set);
        let after = publisher.publish(message).await?;
        if let Some(violation) = &after.dead_lettered {
            let text = format!(
                "the message that follows the parts became a dead letter, so no part was sent: {}",
                violation.message
            );
            return Err(Error::local(ErrorCode::SchemaViolation, text).into());
        }

        let id = Some(after.id);
        let bound = (0_u32..).zip(parts).map(|(index, Message { payload, options })| Message {
            payload,
            options: options.part_of(publisher.queue(), &key, index, id),
        });
        match self.publish_all(bound.collect::<Vec<_>>()).await {
            Ok(parts) => Ok(PublishedParts { after, parts }),
            Err(error) => Err(PartsError::Parts { after: Box::new(after), error }),
        }
    }
}
