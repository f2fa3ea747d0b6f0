//! Delivered messages and the methods that settle them.
//!
//! `lease` tracks the leases, including those of deliveries dropped unsettled.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use qwerq_proto::PRIORITY_DEFAULT;
use tracing::debug;

use crate::codec::delivery_decoder::Arrival;
use crate::codec::wire_time::from_epoch_millis;
use crate::error::Error;
use crate::id::{LeaseId, MessageId};
use crate::lease::progress::Progress;
use crate::lease::settlement::Settlement;
use crate::lease::{Lease, Taken};
use crate::message::Headers;

/// A message that this consumer holds a lease on. Settle it: [`ack`](Delivery::ack),
/// [`nack`](Delivery::nack), [`snooze`](Delivery::snooze), [`reject`](Delivery::reject) or
/// [`release`](Delivery::release).
///
/// The client renews the lease while this value exists. A delivery that is dropped unsettled
/// occupies a prefetch slot until its visibility timeout expires or the subscription or client
/// closes. Either way it uses up an attempt.
///
/// Settling a delivery whose lease has ended is not an error; the broker redelivers the message.
/// Use [`ack_confirmed`](Delivery::ack_confirmed) to detect that case.
///
/// The payload shares its allocation with the socket's read buffer (up to 64 KiB, or its whole
/// frame). Copy small payloads that you keep for a long time.
#[derive(Debug)]
#[non_exhaustive]
#[must_use = "an unsettled delivery comes back when its lease ends"]
pub struct Delivery {
    /// The message's id.
    pub id: MessageId,
    /// The message's position in the queue.
    pub seq: u64,
    /// The delivery attempt number within this group, starting at 1.
    pub attempt: u32,
    /// When the broker accepted the message.
    pub published_at: SystemTime,
    /// The message's headers.
    pub headers: Headers,
    /// The message's payload, byte for byte as it was published.
    pub payload: Bytes,
    /// The contract version that validated the message, or 0 if the queue has no contract.
    pub schema_version: u32,
    /// The message's ordering key.
    pub ordering_key: Option<String>,
    /// The message's lane, or `None` for the unnamed lane.
    pub lane: Option<String>,
    /// The message's priority, from 0 to 9. Defaults to 4.
    pub priority: u8,
    /// The delay key that the message was published with.
    pub delay_key: Option<String>,
    /// The number of messages before this one that a stream's retention deleted before the group
    /// received them.
    pub skipped: u64,
    /// The position of the previous message in its key run.
    pub(crate) follows: Option<u64>,
    /// Whether it is a dead letter that its handler's contract version would misread.
    pub(crate) is_unreadable: bool,
    last_attempt: bool,
    queue: Arc<str>,
    lease: Option<Lease>,
}

impl Delivery {
    pub(crate) fn new(queue: Arc<str>, arrival: Arrival, lease: Option<Lease>) -> Delivery {
        Delivery {
            id: arrival.id,
            seq: arrival.seq,
            attempt: arrival.attempt,
            last_attempt: arrival.last_attempt,
            published_at: from_epoch_millis(arrival.published_at_ms),
            headers: Headers::from_wire(arrival.headers),
            payload: arrival.payload,
            schema_version: arrival.schema_version,
            ordering_key: arrival.ordering_key,
            lane: arrival.lane,
            priority: arrival.priority.unwrap_or(PRIORITY_DEFAULT),
            delay_key: arrival.delay_key,
            skipped: arrival.skipped,
            follows: arrival.follows,
            is_unreadable: arrival.unreadable,
            queue,
            lease,
        }
    }

    /// Marks the message as handed to the program. Returns `false` if its lease has already ended.
    pub(crate) fn take(&mut self, taken: Taken) -> bool {
        self.lease.as_mut().is_none_or(|lease| lease.take(taken))
    }

    /// See [`Lease::report_begun`].
    pub(crate) fn report_begun(&mut self) -> bool {
        self.lease.as_mut().is_some_and(Lease::report_begun)
    }

    /// Returns a copy of the message without its lease.
    pub(crate) fn without_lease(&self) -> Delivery {
        Delivery {
            headers: self.headers.clone(),
            payload: self.payload.clone(),
            ordering_key: self.ordering_key.clone(),
            lane: self.lane.clone(),
            delay_key: self.delay_key.clone(),
            queue: Arc::clone(&self.queue),
            lease: None,
            ..*self
        }
    }

    /// Separates the lease from the message data.
    pub(crate) fn take_lease(&mut self) -> Option<Lease> {
        self.lease.take()
    }

    /// Returns the queue that the message came from.
    #[must_use]
    pub fn queue(&self) -> &str {
        &self.queue
    }

    /// Returns whether a failure of this attempt exhausts the message's `max_deliveries`. Always
    /// `false` if the queue retries forever.
    #[must_use]
    pub fn is_last_attempt(&self) -> bool {
        self.last_attempt
    }

    /// Returns the lease id, or `None` if the delivery has no lease, as when tailing a queue.
    #[must_use]
    pub fn lease_id(&self) -> Option<&LeaseId> {
        self.lease.as_ref().map(Lease::id)
    }

    /// Returns whether the lease is known to have ended, because the subscription closed, the
    /// broker revoked it, or it could not be claimed after a reconnect.
    #[must_use]
    pub fn is_stale(&self) -> bool {
        self.lease.as_ref().is_some_and(Lease::is_lost)
    }

    /// Acknowledges the message as processed. Acks are batched, and this method does not wait for
    /// the broker.
    ///
    /// # Errors
    /// Never fails, even if the lease has ended; see [`Delivery`].
    pub fn ack(self) -> Result<(), Error> {
        self.settle(Settlement::Ack)
    }

    /// Acknowledges the message and waits until the ack is durable.
    ///
    /// # Errors
    /// Fails with `stale-lease`, or [`Error::Disconnected`] when the connection was lost before the
    /// confirmation.
    pub async fn ack_confirmed(self) -> Result<(), Error> {
        self.settle_confirmed(Settlement::Ack).await
    }

    /// Fails this attempt. The message is redelivered after the queue's retry backoff.
    ///
    /// # Errors
    /// Never fails, even if the lease has ended; see [`Delivery`].
    pub fn nack(self) -> Result<(), Error> {
        self.settle(Settlement::Nack { delay: None, reason: String::new() })
    }

    /// Fails this attempt. The message is redelivered after `delay`.
    ///
    /// # Errors
    /// Never fails, even if the lease has ended; see [`Delivery`].
    pub fn nack_after(self, delay: Duration) -> Result<(), Error> {
        self.settle(Settlement::Nack { delay: Some(delay), reason: String::new() })
    }

    /// Postpones the message by `delay` without using up an attempt. Later messages with the same
    /// ordering key keep waiting for it.
    ///
    /// # Errors
    /// Never fails, even if the lease has ended; see [`Delivery`].
    pub fn snooze(self, delay: Duration) -> Result<(), Error> {
        self.settle(Settlement::Snooze { delay })
    }

    /// Rejects the message without further retries. The queue's `on_failure` policy applies, which
    /// by default dead-letters it with `reason`.
    ///
    /// # Errors
    /// Never fails, even if the lease has ended; see [`Delivery`].
    pub fn reject(self, reason: impl Into<String>) -> Result<(), Error> {
        self.settle(Settlement::Reject { reason: reason.into() })
    }

    /// Returns the message to the queue without using up an attempt.
    ///
    /// # Errors
    /// Never fails, even if the lease has ended; see [`Delivery`].
    pub fn release(self) -> Result<(), Error> {
        self.settle(Settlement::Release)
    }

    /// Applies a [`Settlement`] to the message without waiting for the broker.
    ///
    /// # Errors
    /// Never fails, even if the lease has ended; see [`Delivery`].
    pub fn settle(mut self, settlement: Settlement) -> Result<(), Error> {
        if let Some(lease) = self.lease.take()
            && !lease.settle(settlement)
        {
            debug!(
                target: "qwerq::delivery",
                queue = &*self.queue,
                seq = self.seq,
                "the lease had ended; the message is delivered again"
            );
        }
        Ok(())
    }

    /// Applies a [`Settlement`] to the message and waits until it is durable.
    ///
    /// # Errors
    /// Fails with `stale-lease`, or [`Error::Disconnected`] when the connection was lost before the
    /// confirmation.
    pub async fn settle_confirmed(mut self, settlement: Settlement) -> Result<(), Error> {
        match self.lease.take() {
            Some(lease) => lease.settle_confirmed(settlement)?.wait().await,
            None => Ok(()),
        }
    }

    /// Sets the lease to expire `length` from now and uses that length for later renewals. This is
    /// rarely needed, because the client renews leases automatically.
    ///
    /// # Errors
    /// Fails with `stale-lease`, or [`Error::Disconnected`] when the connection was lost before the
    /// answer.
    pub async fn extend(&self, length: Duration) -> Result<(), Error> {
        match &self.lease {
            Some(lease) => lease.extend(length)?.wait().await,
            None => Ok(()),
        }
    }

    /// Reports progress, which [`Client::message_status`](crate::Client::message_status) exposes.
    /// Call it as often as you like: the latest report is sent within 250 ms. Progress is not
    /// persisted and is ignored after the lease ends.
    ///
    /// # Errors
    /// This version never fails.
    pub fn progress(&self, percent: u8, text: &str) -> Result<(), Error> {
        if let Some(lease) = &self.lease {
            lease.progress(Progress::new(percent, text));
        }
        Ok(())
    }
}

/// A stored message that was read without leasing it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Peeked {
    /// The message's id.
    pub id: MessageId,
    /// The message's position in the queue.
    pub seq: u64,
    /// When the broker accepted the message.
    pub published_at: SystemTime,
    /// The message's headers.
    pub headers: Headers,
    /// The message's payload.
    pub payload: Bytes,
    /// The contract version that validated the message, or 0 if the queue has no contract.
    pub schema_version: u32,
    /// The message's ordering key.
    pub ordering_key: Option<String>,
    /// The message's lane, or `None` for the unnamed lane.
    pub lane: Option<String>,
    /// The message's priority, from 0 to 9. Defaults to 4.
    pub priority: u8,
    /// The delay key that the message was published with.
    pub delay_key: Option<String>,
    /// The unique key that the message was published with.
    pub unique_key: Option<String>,
}

impl Peeked {
    pub(crate) fn new(arrival: Arrival) -> Peeked {
        Peeked {
            id: arrival.id,
            seq: arrival.seq,
            published_at: from_epoch_millis(arrival.published_at_ms),
            headers: Headers::from_wire(arrival.headers),
            payload: arrival.payload,
            schema_version: arrival.schema_version,
            ordering_key: arrival.ordering_key,
            lane: arrival.lane,
            priority: arrival.priority.unwrap_or(PRIORITY_DEFAULT),
            delay_key: arrival.delay_key,
            unique_key: arrival.unique_key.map(String::from),
        }
    }
}
