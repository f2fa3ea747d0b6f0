//! A queue with a contract: publishes and consumes typed messages over the untyped client.

mod cancel;
pub(crate) mod control;
pub(crate) mod dead_letter;
pub(crate) mod named;
mod parts;
pub(crate) mod result;
pub(crate) mod schedules;
pub(crate) mod tracking;
pub(crate) mod without_records;

use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use bytes::Bytes;

use crate::client::Client;
use crate::consume::fetch::FetchOptions;
use crate::consume::subscription::Subscription;
use crate::consume_options::ConsumeOptions;
use crate::contract::ContractInfo;
use crate::contract::any::AnyContract;
use crate::contract::declared::Declared;
use crate::contract::subset::{OmittedField, encode_whole};
use crate::error::{DecodeError, Error};
use crate::lease::delivery::Delivery;
use crate::lease::settlement::Settlement;
use crate::message::{Message, PublishOptions, Published};
use crate::payload::Payload;
use crate::publish::all::{self, BatchError, Outgoing};
use crate::publish::publisher::{Publisher, Receipt};

/// A handle to a queue whose messages are of type `M`. Cheap to clone.
///
/// ```no_run
/// # async fn example(orders: qwerq::Queue<String>, order: String) -> Result<(), qwerq::Error> {
/// orders.publish(&order).await?;
///
/// let mut subscription = orders.consume(qwerq::ConsumeOptions::new()).await?;
/// while let Some(message) = subscription.next().await {
///     let message = message?;
///     println!("{:?}", message.body);
///     message.ack()?;
/// }
/// # Ok(())
/// # }
/// ```
pub struct Queue<M> {
    publisher: Publisher,
    contract: ContractInfo,
    omitted: OmittedField<M>,
}

impl Client {
    /// Returns a typed handle to the queue of contract `C`.
    #[must_use]
    pub fn queue<C: AnyContract>(&self) -> Queue<C::Body> {
        Queue::new::<C>(self)
    }
}

impl<M: Payload> Queue<M> {
    pub(crate) fn new<C: AnyContract<Body = M>>(client: &Client) -> Queue<M> {
        let contract = ContractInfo::of::<C>();
        let publisher = client
            .publisher_under(contract.queue, contract.known_fingerprint())
            .described_by(contract.descriptors)
            .with_value_rules(C::PAYLOAD_CHECK);
        Queue { publisher, contract, omitted: C::OMITTED_FROM_BODY }
    }

    /// Returns the contract that this handle was made for.
    #[must_use]
    pub fn contract(&self) -> &ContractInfo {
        &self.contract
    }

    /// Publishes one message and waits until it is durable.
    ///
    /// # Errors
    /// See [`Client::publish`].
    pub async fn publish(&self, message: &M) -> Result<Published, Error> {
        self.publish_with(message, PublishOptions::new()).await
    }

    /// Publishes one message with headers, keys or delays and waits until it is durable.
    ///
    /// # Errors
    /// See [`Client::publish`].
    pub async fn publish_with(
        &self,
        message: &M,
        options: PublishOptions,
    ) -> Result<Published, Error> {
        self.publisher.publish(self.encode(message)?.with(options)).await
    }

    /// Publishes one message and waits at most `limit` until it is durable.
    ///
    /// # Errors
    /// See [`Publisher::publish_within`].
    pub async fn publish_within(
        &self,
        limit: Duration,
        message: &M,
        options: PublishOptions,
    ) -> Result<Published, Error> {
        self.publisher.publish_within(limit, self.encode(message)?.with(options)).await
    }

    /// Publishes a batch and fails if any message is refused. The error holds every result. An item
    /// is a message, or a message and its options:
    ///
    /// ```
    /// # async fn example<M: qwerq::payload::Payload>(orders: qwerq::Queue<M>, new: Vec<M>) -> Result<(), qwerq::Error> {
    /// use qwerq::PublishOptions;
    ///
    /// orders.publish_all(&new).await?;
    /// orders.publish_all(new.iter().map(|order| (order, PublishOptions::new().ordering_key("ada")))).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Publisher::publish_all`]. If a message cannot be encoded, none is sent. That message's
    /// result has its own error, and those of the valid ones have the detail `caused_by`, which is
    /// its zero-based index.
    pub async fn publish_all<'m, I>(&self, messages: I) -> Result<Vec<Published>, BatchError>
    where
        I: IntoIterator<Item: Into<Outgoing<'m, M>>>,
        M: 'm,
    {
        self.publish_all_with(messages, PublishOptions::new()).await
    }

    /// Like [`Queue::publish_all`], with default options for all messages; see
    /// [`Publisher::publish_all_with`].
    ///
    /// # Errors
    /// See [`Publisher::publish_all`].
    pub async fn publish_all_with<'m, I>(
        &self,
        messages: I,
        options: PublishOptions,
    ) -> Result<Vec<Published>, BatchError>
    where
        I: IntoIterator<Item: Into<Outgoing<'m, M>>>,
        M: 'm,
    {
        match all::all_or_none(self.encode_all(messages)) {
            Ok(messages) => self.publisher.publish_all_with(messages, options).await,
            Err(results) => all::all(results),
        }
    }

    /// Publishes a batch in one frame and waits until it is durable. Either all messages are stored
    /// or none are.
    ///
    /// # Errors
    /// Returns the error of the first refused message, or `message-too-large` if the batch exceeds
    /// the frame limit. See also [`Publisher::publish`].
    pub async fn publish_atomic<'m>(
        &self,
        messages: impl IntoIterator<Item = &'m M>,
    ) -> Result<Vec<Published>, Error>
    where
        M: 'm,
    {
        let encoded: Result<Vec<_>, _> = self.encode_all(messages);
        self.publisher.publish_atomic(encoded?).await
    }

    /// Queues a message for sending, waiting only for space in the publish window. Await the
    /// receipt for the broker's confirmation. The message is sent even if the receipt is dropped.
    ///
    /// # Errors
    /// See [`Publisher::submit`].
    pub async fn submit(&self, message: &M, options: PublishOptions) -> Result<Receipt, Error> {
        self.publisher.submit(self.encode(message)?.with(options)).await
    }

    /// Returns the untyped publisher under this contract.
    #[must_use]
    pub fn publisher(&self) -> &Publisher {
        &self.publisher
    }

    /// Opens a subscription that yields decoded messages.
    ///
    /// # Errors
    /// See [`Client::consume`].
    pub async fn consume(&self, options: ConsumeOptions) -> Result<TypedSubscription<M>, Error> {
        self.consume_from(self.queue_name(), options).await
    }

    /// Consumes another queue with messages of this one's type.
    pub(crate) async fn consume_from(
        &self,
        queue: &str,
        options: ConsumeOptions,
    ) -> Result<TypedSubscription<M>, Error> {
        let options = ConsumeOptions { contract: self.contract.known_fingerprint(), ..options };
        let inner = self
            .publisher
            .client()
            .consume_reading(queue, options, Declared::of(&self.contract))
            .await?;
        Ok(TypedSubscription { inner, contract: self.contract, message: PhantomData })
    }

    /// Pulls and decodes messages; see [`Client::fetch`]. A message that fails to decode is
    /// returned as an `Err` item and is still leased.
    ///
    /// # Errors
    /// See [`Client::fetch`].
    pub async fn fetch(
        &self,
        options: FetchOptions,
    ) -> Result<Vec<Result<Typed<M>, Box<Undecodable>>>, Error> {
        let options = FetchOptions { contract: self.contract.known_fingerprint(), ..options };
        let deliveries = self
            .publisher
            .client()
            .fetch_reading(self.queue_name(), options, Declared::of(&self.contract))
            .await?;
        Ok(deliveries.into_iter().map(|delivery| Typed::decode(delivery, &self.contract)).collect())
    }

    /// Encodes a message, unless it is or contains a subset, or a field does not convert.
    pub(crate) fn encode(&self, message: &M) -> Result<Message, Error> {
        encode_whole(message, self.omitted).map(Message::new)
    }

    /// Encodes a whole batch. If the caller's iterator lived across an await, the compiler could
    /// not prove that the future is `Send`.
    pub(crate) fn encode_all<'m, C>(
        &self,
        items: impl IntoIterator<Item: Into<Outgoing<'m, M>>>,
    ) -> C
    where
        C: FromIterator<Result<Message, Error>>,
        M: 'm,
    {
        let items: Vec<Outgoing<'m, M>> = items.into_iter().map(Into::into).collect();
        let count = items.len();
        let encode = |(index, item): (usize, Outgoing<'m, M>)| match self.encode(item.message) {
            Ok(message) => Ok(message.with(item.options)),
            Err(error) => Err(all::at_index(error, index, count)),
        };
        items.into_iter().enumerate().map(encode).collect()
    }

    /// Reads a stored payload.
    pub(crate) fn decode(&self, seq: u64, payload: &Bytes) -> Result<M, DecodeError> {
        M::decode_payload(payload.clone()).map_err(|source| DecodeError {
            queue: self.queue_name().to_owned(),
            seq,
            message_type: self.contract.message_type.to_owned(),
            source,
        })
    }
}

impl<M> Clone for Queue<M> {
    fn clone(&self) -> Queue<M> {
        Queue { publisher: self.publisher.clone(), ..*self }
    }
}

impl<M> fmt::Debug for Queue<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Queue").field("contract", &self.contract).finish_non_exhaustive()
    }
}

/// A subscription that yields decoded messages. See [`Subscription`].
#[derive(Debug)]
pub struct TypedSubscription<M> {
    inner: Subscription,
    contract: ContractInfo,
    message: PhantomData<fn() -> M>,
}

impl<M: Payload> TypedSubscription<M> {
    /// Waits for the next message. Returns `None` once the subscription has ended. Cancel safe.
    pub async fn next(&mut self) -> Option<Result<Typed<M>, ReceiveError>> {
        let delivery = match self.inner.next().await? {
            Ok(delivery) => delivery,
            Err(error) => return Some(Err(ReceiveError::Client(error))),
        };
        let decoded = Typed::decode(delivery, &self.contract);
        Some(decoded.map_err(ReceiveError::Undecodable))
    }

    /// Returns the untyped subscription, for batches or raw payloads.
    #[must_use]
    pub fn untyped(&mut self) -> &mut Subscription {
        &mut self.inner
    }

    /// Ends the subscription and all of its leases. See [`Subscription::close`].
    ///
    /// # Errors
    /// See [`Subscription::close`].
    pub async fn close(self) -> Result<(), Error> {
        self.inner.close().await
    }

    /// Ends the subscription but keeps the leases of messages already received. See
    /// [`Subscription::drain`].
    ///
    /// # Errors
    /// See [`Subscription::drain`].
    pub async fn drain(self) -> Result<(), Error> {
        self.inner.drain().await
    }
}

/// A decoded message and the delivery that it came in.
#[derive(Debug)]
pub struct Typed<M> {
    /// The message.
    pub body: M,
    /// The delivery: seq, attempt, headers, lease.
    pub delivery: Delivery,
}

impl<M: Payload> Typed<M> {
    fn decode(delivery: Delivery, contract: &ContractInfo) -> Result<Typed<M>, Box<Undecodable>> {
        match M::decode_payload(delivery.payload.clone()) {
            Ok(body) => Ok(Typed { body, delivery }),
            Err(source) => {
                let queue = delivery.queue().to_owned();
                let seq = delivery.seq;
                let error = DecodeError {
                    queue,
                    seq,
                    message_type: contract.message_type.to_owned(),
                    source,
                };
                Err(Box::new(Undecodable { delivery, error }))
            }
        }
    }
}

impl<M> Typed<M> {
    /// Returns whether a failure now is final. See [`Delivery::is_last_attempt`].
    #[must_use]
    pub fn is_last_attempt(&self) -> bool {
        self.delivery.is_last_attempt()
    }

    /// Acknowledges the message. See [`Delivery::ack`].
    ///
    /// # Errors
    /// See [`Delivery::ack`].
    pub fn ack(self) -> Result<(), Error> {
        self.delivery.ack()
    }

    /// Acknowledges the message and waits until the ack is durable. See
    /// [`Delivery::ack_confirmed`].
    ///
    /// # Errors
    /// See [`Delivery::ack_confirmed`].
    pub async fn ack_confirmed(self) -> Result<(), Error> {
        self.delivery.ack_confirmed().await
    }

    /// Fails this attempt and retries after the queue's backoff. See [`Delivery::nack`].
    ///
    /// # Errors
    /// See [`Delivery::nack`].
    pub fn nack(self) -> Result<(), Error> {
        self.delivery.nack()
    }

    /// Fails this attempt and retries after `delay`. See [`Delivery::nack_after`].
    ///
    /// # Errors
    /// See [`Delivery::nack_after`].
    pub fn nack_after(self, delay: std::time::Duration) -> Result<(), Error> {
        self.delivery.nack_after(delay)
    }

    /// Postpones the message without using up an attempt. See [`Delivery::snooze`].
    ///
    /// # Errors
    /// See [`Delivery::snooze`].
    pub fn snooze(self, delay: Duration) -> Result<(), Error> {
        self.delivery.snooze(delay)
    }

    /// Rejects the message without further retries. See [`Delivery::reject`].
    ///
    /// # Errors
    /// See [`Delivery::reject`].
    pub fn reject(self, reason: impl Into<String>) -> Result<(), Error> {
        self.delivery.reject(reason)
    }

    /// Requeues the message without using up an attempt. See [`Delivery::release`].
    ///
    /// # Errors
    /// See [`Delivery::release`].
    pub fn release(self) -> Result<(), Error> {
        self.delivery.release()
    }

    /// Applies a settlement to the message. See [`Delivery::settle`].
    ///
    /// # Errors
    /// See [`Delivery::settle`].
    pub fn settle(self, settlement: Settlement) -> Result<(), Error> {
        self.delivery.settle(settlement)
    }

    /// Changes the length of the lease. See [`Delivery::extend`].
    ///
    /// # Errors
    /// See [`Delivery::extend`].
    pub async fn extend(&self, length: std::time::Duration) -> Result<(), Error> {
        self.delivery.extend(length).await
    }

    /// Reports progress. See [`Delivery::progress`].
    ///
    /// # Errors
    /// See [`Delivery::progress`].
    pub fn progress(&self, percent: u8, text: &str) -> Result<(), Error> {
        self.delivery.progress(percent, text)
    }

    /// Splits this value into the decoded message and its delivery.
    pub fn into_parts(self) -> (M, Delivery) {
        (self.body, self.delivery)
    }
}

/// The error returned by [`TypedSubscription::next`].
#[derive(Debug, thiserror::Error)]
pub enum ReceiveError {
    /// The payload could not be decoded as the contract's message type. The delivery is still
    /// leased: reject it, or nack it.
    #[error("{0}")]
    Undecodable(Box<Undecodable>),
    /// The subscription has ended.
    #[error(transparent)]
    Client(#[from] Error),
}

/// A delivery whose payload does not decode.
#[derive(Debug, thiserror::Error)]
#[error("{error}; reject the delivery to dead-letter it")]
pub struct Undecodable {
    /// The delivery, still leased.
    pub delivery: Delivery,
    /// The underlying decoding error.
    #[source]
    pub error: DecodeError,
}

impl Undecodable {
    /// Rejects the message with the decoding error as the reason.
    ///
    /// # Errors
    /// See [`Delivery::reject`].
    pub fn reject(self) -> Result<(), Error> {
        self.delivery.reject(self.error.to_string())
    }

    /// Returns the raw payload.
    #[must_use]
    pub fn payload(&self) -> &Bytes {
        &self.delivery.payload
    }
}

impl From<ReceiveError> for Error {
    fn from(error: ReceiveError) -> Error {
        match error {
            ReceiveError::Undecodable(undecodable) => {
                Error::Decode(std::sync::Arc::new(undecodable.error))
            }
            ReceiveError::Client(error) => error,
        }
    }
}
