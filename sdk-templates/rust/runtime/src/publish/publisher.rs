//! Publishing to one queue: one message and its receipt, many at once, or pipelined under the
//! window.
//!
//! A publish is encoded by its caller, joins the batch that waits for the connection and goes out
//! with it. See `pending::batch`.

use std::collections::VecDeque;
use std::future::Future;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use qwerq_proto::ErrorCode;
use tokio::time::Instant;

use crate::client::Client;
use crate::codec::wire_time::YEAR;
use crate::contract::value_rules::PayloadCheck;
use crate::error::Error;
use crate::hooks::PublishEnd;
use crate::message::{Message, PublishOptions, Published};
use crate::pending::batch::{Batch, Place, PublishQueue};
use crate::pending::retry_key::{Resend, RetryKeys};
use crate::pending::submit::{Reader, Submit};
use crate::publish::all::{self, BatchError};
use crate::sync::outcome::Outcome;

/// Publishes to one queue. Cheap to clone; all clones share the client's window and connection.
///
/// Messages that one task submits to one queue are stored in that order, as long as the broker does
/// not answer `overloaded`, which sends them a second time.
///
/// ```no_run
/// # async fn example(client: qwerq::Client) -> Result<(), qwerq::Error> {
/// let publisher = client.publisher("events");
/// let events = (0..1000).map(|n| qwerq::Message::new(format!("event {n}")));
/// let receipt = publisher.submit_many(events).await;
/// for result in receipt.await {
///     result?;
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Publisher {
    client: Client,
    publish_queue: Arc<PublishQueue>,
    value_rules: Option<PayloadCheck>,
}

/// The maximum number of messages enqueued per lock acquisition.
const CHUNK_MESSAGES_MAX: u32 = 256;

/// The maximum payload bytes enqueued per lock acquisition, unless one message is larger.
const CHUNK_BYTES_MAX: u32 = 256 * 1024;

impl Publisher {
    pub(crate) fn new(client: Client, publish_queue: Arc<PublishQueue>) -> Publisher {
        Publisher { client, publish_queue, value_rules: None }
    }

    pub(crate) fn with_value_rules(self, value_rules: Option<PayloadCheck>) -> Publisher {
        Publisher { value_rules, ..self }
    }

    /// Sets the descriptors with which a broker checks the payloads of an unknown contract.
    pub(crate) fn described_by(self, descriptors: &'static [u8]) -> Publisher {
        self.publish_queue.descriptors.get_or_init(|| descriptors);
        self
    }

    /// Returns a publisher with the same settings for another queue.
    pub(crate) fn named(&self, queue: &str, contract: Option<[u8; 32]>) -> Publisher {
        Publisher {
            publish_queue: self.client.shared().publish_queue(queue, contract),
            ..self.clone()
        }
    }

    /// Validates the message's options, size and value rules.
    pub(crate) fn check(&self, message: &Message) -> Result<(), Error> {
        self.client.check(message)?;
        self.check_rules(message)
    }

    fn check_rules(&self, message: &Message) -> Result<(), Error> {
        self.value_rules.map_or(Ok(()), |check| check(&message.payload))
    }

    /// Returns the queue's name.
    #[must_use]
    pub fn queue(&self) -> &str {
        &self.publish_queue.queue
    }

    /// Returns the client that this publisher uses.
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Publishes one message and waits until it is durable. When the future is dropped before the
    /// message was written, it is not sent.
    ///
    /// # Errors
    /// Fails with [`Error::Refused`] if the broker rejects the message (`schema-violation`,
    /// `queue-full`, ...), [`Error::Unavailable`] if it stays overloaded, [`Error::Disconnected`]
    /// if the connection is lost while a message without an idempotency key is in flight, or
    /// [`Error::Closed`].
    pub async fn publish(&self, message: Message) -> Result<Published, Error> {
        let receipt = self.enqueue(message, None).await?;
        Awaited::new(self, receipt).result().await
    }

    /// Publishes one message and waits at most `limit` until it is durable.
    ///
    /// # Errors
    /// See [`Publisher::publish`]. After a `timeout`, [`Error::maybe_stored`] reports whether the
    /// message may have been sent.
    pub async fn publish_within(
        &self,
        limit: Duration,
        message: Message,
    ) -> Result<Published, Error> {
        let until = Instant::now() + limit.min(YEAR);
        let enqueued = self.enqueue(message, None);
        let Ok(receipt) = tokio::time::timeout_at(until, enqueued).await else {
            return Err(Error::publish_timeout(limit, false));
        };
        let mut awaited = Awaited::new(self, receipt?);
        let result = tokio::time::timeout_at(until, awaited.result()).await;
        result.unwrap_or_else(|_| Err(Error::publish_timeout(limit, awaited.give_up())))
    }

    /// Queues a message for sending, waiting only for space in the publish window. After a lost
    /// connection, the message is resent for up to two minutes, and the broker stores it once.
    ///
    /// The receipt may be dropped. A failure is logged, and unless the receipt reports it, it fails
    /// the attempt of the handler that submitted the message, or else [`Client::close`].
    ///
    /// # Errors
    /// Fails with [`Error::Closed`], `invalid-argument` for a wrong lane, priority or delay key, or
    /// `message-too-large` if the message exceeds the frame limit.
    pub async fn submit(&self, message: Message) -> Result<Receipt, Error> {
        self.enqueue(message, Some(self.begin_submit())).await
    }

    fn begin_submit(&self) -> Submit {
        Submit::begin(&self.publish_queue.queue, &self.client.shared().unreported)
    }

    async fn enqueue(
        &self,
        mut message: Message,
        submit: Option<Submit>,
    ) -> Result<Receipt, Error> {
        self.client.shared().yield_without_runtime().await;
        let window = self.client.window();
        let cost = window.cost(message.payload.len());
        let end = self.client.hooks().publish(self.queue(), &mut message);
        let room = match self.check(&message) {
            Ok(()) => window.take(1, cost).await,
            Err(error) => Err(error),
        };
        match room {
            Ok(()) => Ok(self.enter(message, cost, end, submit.as_ref())),
            Err(error) => Err(tell([end], error)),
        }
    }

    /// Like [`Publisher::submit`], but gives the message back instead of waiting when the window is
    /// full.
    ///
    /// # Errors
    /// See [`Publisher::submit`].
    pub fn try_submit(&self, mut message: Message) -> Result<Result<Receipt, Message>, Error> {
        self.check(&message)?;
        let cost = self.client.window().cost(message.payload.len());
        if !self.client.window().try_take(1, cost)? {
            return Ok(Err(message));
        }
        let end = self.client.hooks().publish(self.queue(), &mut message);
        Ok(Ok(self.enter(message, cost, end, Some(&self.begin_submit()))))
    }

    /// Queues several messages for sending, waiting for space in the publish window as needed.
    /// Returns one receipt for all of them. This is the most efficient way to publish in bulk.
    ///
    /// Failures are reported as for [`Publisher::submit`]. But like those of
    /// [`Publisher::publish_all`], the messages fail with their connection to a single broker.
    pub async fn submit_many(
        &self,
        messages: impl IntoIterator<Item = Message, IntoIter = impl Iterator<Item = Message>>,
    ) -> BatchReceipt {
        let submit = self.begin_submit();
        let mut receipt = BatchReceipt::new(Some(&submit));
        self.enter_many(messages, Some(&submit), &mut receipt).await;
        receipt
    }

    /// Enqueues messages as the window allows.
    ///
    /// The compiler cannot prove a future `Send` if it stores an associated type of an iterator
    /// whose closure takes a reference. So this method and its callers make `IntoIter` a type
    /// parameter, and it avoids `Peekable`, which stores an `Item`.
    async fn enter_many(
        &self,
        messages: impl IntoIterator<Item = Message, IntoIter = impl Iterator<Item = Message>>,
        submit: Option<&Submit>,
        receipt: &mut BatchReceipt,
    ) {
        let fail = |receipt: &mut BatchReceipt, error: Error| {
            if let Some(submit) = submit {
                submit.fail(&self.client.shared().log, &error);
            }
            receipt.parts.push_back(Part::Failed(error));
        };
        self.client.shared().yield_without_runtime().await;
        let window = self.client.window();
        let chunk_messages = window.messages_max().min(CHUNK_MESSAGES_MAX) as usize;
        let chunk_bytes = window.bytes_max().min(CHUNK_BYTES_MAX);
        let mut messages = messages.into_iter();
        let mut pending = messages.next();
        while let Some(next) = &pending {
            if let Err(error) = self.check(next) {
                pending = messages.next();
                fail(receipt, error);
                continue;
            }

            let mut chunk: Vec<(Message, u32)> =
                Vec::with_capacity(messages.size_hint().0.saturating_add(1).min(chunk_messages));
            let mut ends = VecDeque::new();
            let mut cost_total = 0;
            while let Some(mut message) = pending.take_if(|next| {
                let room =
                    cost_total + window.cost(next.payload.len()) <= chunk_bytes || chunk.is_empty();
                // The first one has just been checked.
                room && chunk.len() < chunk_messages
                    && (chunk.is_empty() || self.check(next).is_ok())
            }) {
                let cost = window.cost(message.payload.len());
                cost_total += cost;
                ends.push_back(self.client.hooks().publish(self.queue(), &mut message));
                chunk.push((message, cost));
                pending = messages.next();
            }

            let count = u32::try_from(chunk.len()).expect("at most the chunk's limit");
            match window.take(count, cost_total).await {
                Ok(()) => {
                    let room = self.client.frame_room();
                    let keys = self.client.shared().retry_keys_for(Resend::ToCluster);
                    let listed = self.publish_queue.push(
                        chunk.into_iter(),
                        room,
                        keys,
                        submit,
                        |outcome, index| {
                            if let Some(end) = ends.pop_front().flatten() {
                                outcome.listen(index, end);
                            }
                            receipt.add(outcome, index);
                        },
                    );
                    self.client.list(listed, &self.publish_queue);
                }
                Err(error) => {
                    let error = tell(ends, error);
                    (0..count).for_each(|_| fail(receipt, error.clone()));
                }
            }
        }
    }

    /// Publishes a batch, waits for all results and fails if any message is refused. The other
    /// messages are still published, and the error holds every result.
    ///
    /// # Errors
    /// [`BatchError`] with one result for each message.
    pub async fn publish_all(
        &self,
        messages: impl IntoIterator<Item = Message, IntoIter = impl Iterator<Item = Message>>,
    ) -> Result<Vec<Published>, BatchError> {
        let mut awaited = Awaited::new(self, BatchReceipt::default());
        self.enter_many(messages, None, &mut awaited.receipt).await;
        all::all(awaited.result().await)
    }

    /// Like [`Publisher::publish_all`], with default options that each message can override. A
    /// shared idempotency key `KEY` is used as is for the first message, then as `KEY#1`, `KEY#2`
    /// and so on.
    ///
    /// # Errors
    /// See [`Publisher::publish_all`].
    pub async fn publish_all_with(
        &self,
        messages: impl IntoIterator<Item = Message>,
        options: PublishOptions,
    ) -> Result<Vec<Published>, BatchError> {
        match all::with_options(messages, &options) {
            Ok(messages) => self.publish_all(messages).await,
            Err(refused) => all::all(refused),
        }
    }

    /// Publishes a batch in one frame and waits until it is durable. Either all messages are stored
    /// or none are.
    ///
    /// # Errors
    /// Returns the error of the first refused message, or `message-too-large` if the batch exceeds
    /// the frame limit. See also [`Publisher::publish`].
    pub async fn publish_atomic(
        &self,
        messages: impl IntoIterator<Item = Message>,
    ) -> Result<Vec<Published>, Error> {
        let receipt = self.enqueue_atomic(messages, None).await?;
        let results = Awaited::new(self, receipt).result().await;
        let first_cause = results
            .iter()
            .filter_map(|result| result.as_ref().err())
            .find(|error| error.code() != Some(ErrorCode::AtomicRefused))
            .cloned();
        match first_cause {
            Some(error) => Err(error),
            None => results.into_iter().collect(),
        }
    }

    /// Queues an all-or-nothing batch for sending, waiting only for space in the publish window. If
    /// one message is refused, the others fail with `atomic-refused`.
    ///
    /// It is resent, and its failure is reported, as for [`Publisher::submit`].
    ///
    /// # Errors
    /// Fails with `message-too-large` when one frame cannot carry them all; [`Error::Closed`].
    pub async fn submit_atomic(
        &self,
        messages: impl IntoIterator<Item = Message>,
    ) -> Result<BatchReceipt, Error> {
        self.enqueue_atomic(messages, Some(&self.begin_submit())).await
    }

    async fn enqueue_atomic(
        &self,
        messages: impl IntoIterator<Item = Message>,
        submit: Option<&Submit>,
    ) -> Result<BatchReceipt, Error> {
        self.client.shared().yield_without_runtime().await;
        let mut ends = Vec::new();
        let mut wrong = None;
        let messages = messages.into_iter().map(|mut message| {
            if wrong.is_none() {
                let error = message.options.check().err();
                let error = error.or_else(|| self.check_rules(&message).err());
                wrong = error.map(|error| (ends.len(), error));
            }
            ends.push(self.client.hooks().publish(self.queue(), &mut message));
            message
        });
        let mut batch = Batch::atomic(messages, self.retry_keys(submit));
        let mut receipt = BatchReceipt::new(submit);
        if batch.entries.is_empty() {
            return Ok(receipt);
        }

        let window = self.client.window();
        let cost = window.cost(batch.items.len());
        let count =
            u32::try_from(batch.entries.len()).expect("a frame holds far fewer than 4 G messages");
        let places = count.min(window.messages_max());
        batch.charge(places, cost);
        let wrong = wrong.map(|(index, error)| all::at_index(error, index, ends.len()));
        let room = match wrong.map_or_else(|| self.client.check_frame(batch.items.len()), Err) {
            Ok(()) => window.take(places, cost).await,
            Err(error) => Err(error),
        };
        if let Err(error) = room {
            self.client.shared().retry_keys.settle(batch.retry_numbers());
            return Err(tell(ends, error));
        }

        for (index, end) in (0..count).zip(ends) {
            if let Some(end) = end {
                batch.outcome.listen(index, end);
            }
        }

        if let Some(submit) = submit {
            batch.mark_submitted(0..count, submit);
        }
        receipt.parts.push_back(Part::Stored(Arc::clone(&batch.outcome), 0..count));
        self.client.list(self.publish_queue.push_atomic(batch), &self.publish_queue);
        Ok(receipt)
    }

    /// Returns the source of retry keys, if the messages are to be resent.
    fn retry_keys(&self, submit: Option<&Submit>) -> Option<&RetryKeys> {
        let resend = if submit.is_some() { Resend::ToAnyBroker } else { Resend::ToCluster };
        self.client.shared().retry_keys_for(resend)
    }

    fn enter(
        &self,
        message: Message,
        cost: u32,
        mut end: Option<PublishEnd>,
        submit: Option<&Submit>,
    ) -> Receipt {
        let mut place = None;
        let room = self.client.frame_room();
        let listed = self.publish_queue.push(
            std::iter::once((message, cost)),
            room,
            self.retry_keys(submit),
            submit,
            |outcome, index| {
                if let Some(end) = end.take() {
                    outcome.listen(index, end);
                }
                place = Some(Place { outcome: Arc::clone(outcome), index });
            },
        );
        self.client.list(listed, &self.publish_queue);
        Receipt {
            place: place.expect("the publish_queue places every message"),
            reader: submit.map(Submit::reader),
        }
    }
}

/// Reports `error` to the hooks of messages that were never enqueued.
fn tell(ends: impl IntoIterator<Item = Option<PublishEnd>>, error: Error) -> Error {
    let result = Err(error);
    ends.into_iter().flatten().for_each(|end| end(&result));
    let Err(error) = result else { unreachable!("it was made a line ago") };
    error
}

/// A guard around an awaited receipt. Dropping it early withdraws unsent messages.
struct Awaited<'p, R: Places> {
    publisher: &'p Publisher,
    receipt: R,
    over: bool,
}

/// A receipt that exposes its result slots.
trait Places: Future + Unpin {
    /// Returns the slots that are still pending, by outcome.
    fn places(&self) -> impl Iterator<Item = (&Arc<Outcome<Published>>, Range<u32>)>;
}

impl<'p, R: Places> Awaited<'p, R> {
    fn new(publisher: &'p Publisher, receipt: R) -> Awaited<'p, R> {
        Awaited { publisher, receipt, over: false }
    }

    async fn result(&mut self) -> R::Output {
        let result = (&mut self.receipt).await;
        self.over = true;
        result
    }

    /// Returns whether something may have been sent.
    fn give_up(&mut self) -> bool {
        self.over = true;
        let mut maybe_sent = false;
        for (outcome, places) in self.receipt.places() {
            outcome.give_up(places);
            maybe_sent |= self.publisher.client.take_back(&self.publisher.publish_queue, outcome);
        }
        maybe_sent
    }
}

impl<R: Places> Drop for Awaited<'_, R> {
    fn drop(&mut self) {
        if !self.over {
            self.give_up();
        }
    }
}

impl Places for Receipt {
    fn places(&self) -> impl Iterator<Item = (&Arc<Outcome<Published>>, Range<u32>)> {
        std::iter::once((&self.place.outcome, self.place.index..self.place.index + 1))
    }
}

impl Places for BatchReceipt {
    fn places(&self) -> impl Iterator<Item = (&Arc<Outcome<Published>>, Range<u32>)> {
        self.parts.iter().filter_map(|part| match part {
            Part::Stored(outcome, range) => Some((outcome, range.clone())),
            Part::Failed(_) => None,
        })
    }
}

/// A future that resolves to the result of a submitted message. Dropping it does not cancel the
/// publish.
#[derive(Debug)]
#[must_use = "the message is durable only when its receipt says so"]
pub struct Receipt {
    place: Place,
    reader: Option<Reader>,
}

impl Future for Receipt {
    type Output = Result<Published, Error>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let result = self.place.outcome.poll(self.place.index, cx);
        if let Some(reader) = &self.reader {
            reader.polled(result.is_ready());
        }
        result
    }
}

/// A future that resolves to the results of a submitted batch, in input order.
#[derive(Debug, Default)]
#[must_use = "the messages are durable only when their receipt says so"]
pub struct BatchReceipt {
    parts: VecDeque<Part>,
    results: Vec<Result<Published, Error>>,
    reader: Option<Reader>,
}

#[derive(Debug)]
enum Part {
    /// Enqueued messages and their result slots.
    Stored(Arc<Outcome<Published>>, Range<u32>),
    /// A message that failed before it was enqueued.
    Failed(Error),
}

impl BatchReceipt {
    fn new(submit: Option<&Submit>) -> BatchReceipt {
        BatchReceipt { reader: submit.map(Submit::reader), ..BatchReceipt::default() }
    }

    fn add(&mut self, outcome: &Arc<Outcome<Published>>, index: u32) {
        match self.parts.back_mut() {
            Some(Part::Stored(last, range)) if Arc::ptr_eq(last, outcome) && range.end == index => {
                range.end += 1
            }
            _ => self.parts.push_back(Part::Stored(Arc::clone(outcome), index..index + 1)),
        }
    }

    fn poll_parts(&mut self, cx: &Context<'_>) -> Poll<()> {
        while let Some(part) = self.parts.front_mut() {
            match part {
                Part::Stored(outcome, range) => {
                    ready!(outcome.poll_range(range, &mut self.results, cx))
                }
                Part::Failed(error) => self.results.push(Err(error.clone())),
            }
            self.parts.pop_front();
        }
        Poll::Ready(())
    }
}

impl Future for BatchReceipt {
    type Output = Vec<Result<Published, Error>>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        let polled = this.poll_parts(cx);
        if let Some(reader) = &this.reader {
            reader.polled(polled.is_ready());
        }
        polled.map(|()| std::mem::take(&mut this.results))
    }
}
