//! Acks that carry a handler's result, and the typed handle for queues with a result type.
//!
//! `tracking` retrieves the results.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use qwerq_proto::ErrorCode;

use crate::client::Client;
use crate::contract::any::AnyResultContract;
use crate::contract::subset::OmittedField;
use crate::error::{DecodeError, Error};
use crate::id::MessageId;
use crate::lease::ack_result::AckResult;
use crate::lease::delivery::Delivery;
use crate::lease::settlement::LeaseAction;
use crate::lease::{Confirmation, Lease};
use crate::payload::Payload;
use crate::queue::tracking::MessageStatus;
use crate::queue::{Queue, Typed};

/// Acknowledges with a result. `None` if there is no lease, or it has ended.
fn ack(lease: Option<Lease>, result: AckResult) -> Result<Option<Confirmation>, Error> {
    let Some(lease) = lease else { return Ok(None) };
    let refused = result.reason.clone();
    let confirmation = lease.end_confirmed(LeaseAction::Result(Box::new(result))).ok();
    refused.map_or(Ok(confirmation), |reason| Err(Error::local(ErrorCode::MessageTooLarge, reason)))
}

impl Delivery {
    /// Acknowledges the message and stores `result` for [`Client::wait`]. Does not wait for the
    /// broker. A result that breaks the contract makes the message a dead letter, and the client
    /// logs that.
    ///
    /// # Errors
    /// Fails with `message-too-large` if the result exceeds 64 KiB, which dead-letters the message.
    pub fn ack_with(mut self, result: impl Into<Bytes>) -> Result<(), Error> {
        ack(self.take_lease(), AckResult::new(result.into())).map(drop)
    }

    /// Like [`Delivery::ack_with`], but waits until the ack is durable.
    ///
    /// # Errors
    /// Fails with `schema-violation`, or any error of [`Delivery::ack_with`] or
    /// [`Delivery::ack_confirmed`].
    pub async fn ack_with_confirmed(mut self, result: impl Into<Bytes>) -> Result<(), Error> {
        let Some(lease) = self.take_lease() else { return Ok(()) };
        ack(Some(lease), AckResult::new(result.into()))?
            .ok_or_else(Error::stale_lease)?
            .wait()
            .await
    }
}

/// A [`Queue`] of messages of type `M` whose handlers return results of type `R`. It has all
/// methods of that queue. Cheap to clone.
pub struct ResultQueue<M, R> {
    queue: Queue<M>,
    result_type: &'static str,
    omitted: OmittedField<R>,
}

impl Client {
    /// Returns a typed handle to the queue of contract `C`, with its results.
    #[must_use]
    pub fn result_queue<C: AnyResultContract>(&self) -> ResultQueue<C::Body, C::ResultBody> {
        ResultQueue {
            queue: self.queue::<C>(),
            result_type: C::RESULT_NAME,
            omitted: C::OMITTED_FROM_RESULT_BODY,
        }
    }
}

impl<M: Payload, R: Payload> ResultQueue<M, R> {
    /// Like [`Queue::named`], but keeps the result type.
    #[must_use]
    pub fn named(&self, name: &str) -> ResultQueue<M, R> {
        ResultQueue { queue: self.queue.named(name), ..*self }
    }

    /// Acknowledges a message with its result, for use in a manual consumer loop. A function
    /// annotated with `#[qwerq::consumer]` returns the result instead.
    ///
    /// # Errors
    /// See [`Delivery::ack_with`]. A `subset` or a field that does not convert fails with
    /// `invalid-argument`, and dead-letters the message.
    pub fn ack(&self, mut message: Typed<M>, result: &R) -> Result<(), Error> {
        let contract = self.contract().known_fingerprint();
        let encoded = AckResult::try_encode(result, self.omitted);
        let sent = encoded.clone().unwrap_or_else(AckResult::unsent);
        let acked = ack(message.delivery.take_lease(), AckResult { contract, ..sent }).map(drop);
        encoded.map_err(|reason| Error::local(ErrorCode::InvalidArgument, reason)).and(acked)
    }

    /// Returns the status of the message with this id, including its decoded result.
    ///
    /// # Errors
    /// See [`Client::message_status`]; [`Error::Decode`].
    pub async fn status(
        &self,
        id: MessageId,
        group: Option<&str>,
    ) -> Result<MessageStatus<R>, Error> {
        self.queue.status(id, group).await?.decoded(|result| self.decode_result(result))
    }

    /// Waits until the message with that id is acknowledged, and returns its result. `None` if the
    /// ack had none.
    ///
    /// # Errors
    /// See [`Client::wait`]; [`Error::Decode`].
    pub async fn wait(
        &self,
        id: MessageId,
        timeout: Duration,
        group: Option<&str>,
    ) -> Result<Option<R>, Error> {
        self.queue
            .wait(id, timeout, group)
            .await?
            .map(|result| self.decode_result(result))
            .transpose()
    }

    fn decode_result(&self, result: Bytes) -> Result<R, Error> {
        let queue = self.queue_name().to_owned();
        let message_type = self.result_type.to_owned();
        R::decode_payload(result).map_err(|source| {
            Error::Decode(Arc::new(DecodeError { queue, seq: 0, message_type, source }))
        })
    }
}

impl<M, R> Deref for ResultQueue<M, R> {
    type Target = Queue<M>;

    fn deref(&self) -> &Queue<M> {
        &self.queue
    }
}

impl<M, R> From<ResultQueue<M, R>> for Queue<M> {
    fn from(queue: ResultQueue<M, R>) -> Queue<M> {
        queue.queue
    }
}

impl<M, R> Clone for ResultQueue<M, R> {
    fn clone(&self) -> ResultQueue<M, R> {
        ResultQueue {
            queue: self.queue.clone(),
            result_type: self.result_type,
            omitted: self.omitted,
        }
    }
}

impl<M, R> fmt::Debug for ResultQueue<M, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ResultQueue")
            .field("queue", &self.queue)
            .field("result_type", &self.result_type)
            .finish()
    }
}
