//! The subscription that yields the deliveries of a queue. It survives reconnects.

use std::collections::VecDeque;
use std::sync::Arc;

use qwerq_proto::wire;
use tokio::sync::oneshot;

use crate::client::Client;
use crate::client::users::ConsumerHandle;
use crate::consume::credit::Credit;
use crate::consume_options::ConsumeOptions;
use crate::contract::declared::Declared;
use crate::error::Error;
use crate::lease::Taken;
use crate::lease::delivery::Delivery;
use crate::shared::buffer::SubscriptionBuffer;
use crate::shared::{AnyBuffer, Open, yielding};

/// The number of messages, after subscribing or after a redelivery, that wait for earlier
/// settlements to be flushed. One of them may crash the process, and the broker charges an attempt
/// only to the oldest unsettled message.
const SUSPECTS: u32 = 32;

impl Client {
    /// Subscribes to a queue. Receive its messages with [`Subscription::next`].
    ///
    /// ```no_run
    /// # async fn example(client: qwerq::Client) -> Result<(), qwerq::Error> {
    /// let options = qwerq::ConsumeOptions::new().group("billing");
    /// let mut orders = client.consume("orders", options).await?;
    /// while let Some(delivery) = orders.next().await {
    ///     let delivery = delivery?;
    ///     if delivery.payload.is_empty() {
    ///         delivery.reject("empty order")?;
    ///     } else {
    ///         delivery.ack()?;
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Fails with [`Error::Refused`] (`queue-not-found`, `group-required`, `invalid-name`, ...),
    /// [`Error::Disconnected`], [`Error::Closed`].
    pub async fn consume(
        &self,
        queue: &str,
        options: ConsumeOptions,
    ) -> Result<Subscription, Error> {
        self.consume_reading(queue, options, Declared::default()).await
    }

    /// Like [`Client::consume`], for a typed consumer.
    pub(crate) async fn consume_reading(
        &self,
        queue: &str,
        options: ConsumeOptions,
        declared: Declared,
    ) -> Result<Subscription, Error> {
        let buffer: Arc<SubscriptionBuffer<Delivery>> =
            Arc::new(SubscriptionBuffer::new(self.next_subscription(), queue.into()));
        Subscription::open(self, buffer, options, declared, false).await
    }

    async fn open_consume(
        &self,
        buffer: Arc<SubscriptionBuffer<Delivery>>,
        options: ConsumeOptions,
        declared: Declared,
        adaptive: bool,
    ) -> Result<wire::ConsumeAck, Error> {
        self.subscribe(Open {
            buffer: AnyBuffer::Deliveries(buffer),
            options: Arc::new(options),
            declared,
            adaptive,
        })
        .await
    }
}

/// A stream of deliveries from a queue, created by [`Client::consume`].
///
/// It resubscribes after a reconnect. Prefetched messages are discarded if their lease ends with
/// the connection or the broker revokes it. Leased messages are returned by priority, but never
/// overtake a message with the same ordering key.
///
/// When the subscription ends, messages that were received and dropped unsettled use up an attempt.
/// Prefetched messages do not. Dropping it unsubscribes as [`Subscription::drain`] does, without
/// waiting.
#[derive(Debug)]
pub struct Subscription {
    client: ConsumerHandle,
    buffer: Arc<SubscriptionBuffer<Delivery>>,
    group: String,
    group_existed: bool,
    ready: VecDeque<Delivery>,
    credit: Credit,
    /// How many of the next messages are suspects; see [`SUSPECTS`].
    suspects: u32,
    /// A flush wait that was cancelled. The next call resumes it.
    written: Option<oneshot::Receiver<()>>,
    /// Unsubscribed, or ended by the broker.
    over: bool,
}

impl Subscription {
    /// The subscription exists before the broker has agreed, so that a dropped future unsubscribes.
    pub(crate) async fn open(
        client: &Client,
        buffer: Arc<SubscriptionBuffer<Delivery>>,
        options: ConsumeOptions,
        declared: Declared,
        adaptive: bool,
    ) -> Result<Subscription, Error> {
        let mut subscription = Subscription {
            client: ConsumerHandle::new(client.clone(), buffer.number),
            buffer: Arc::clone(&buffer),
            group: String::new(),
            group_existed: false,
            ready: VecDeque::new(),
            credit: Credit::new(options.prefetch_or_default(), options.prefetch_bytes),
            suspects: SUSPECTS,
            written: None,
            over: false,
        };
        match client.open_consume(buffer, options, declared, adaptive).await {
            Ok(ack) => {
                subscription.group = ack.group;
                subscription.group_existed = ack.group_existed;
                Ok(subscription)
            }
            Err(error) => {
                subscription.over = true;
                Err(error)
            }
        }
    }

    /// Returns the queue's name.
    #[must_use]
    pub fn queue(&self) -> &str {
        &self.buffer.queue
    }

    /// Returns the consumer group, or an empty string for a reader without one.
    #[must_use]
    pub fn group(&self) -> &str {
        &self.group
    }

    /// Returns whether the group already existed, in which case `start_at` was ignored.
    #[must_use]
    pub fn group_existed(&self) -> bool {
        self.group_existed
    }

    /// Returns how many messages a [filtered tail](Client::tail_where) has skipped because the
    /// filter could not be evaluated, and the first such error.
    #[must_use]
    pub fn unevaluated(&self) -> wire::Searched {
        self.buffer.unevaluated()
    }

    /// Waits for the next delivery, across reconnects. Returns `None` once the subscription has
    /// ended. If an error ended it, that error is returned first. Cancel safe.
    pub async fn next(&mut self) -> Option<Result<Delivery, Error>> {
        loop {
            if let Err(error) = self.refill().await? {
                return Some(Err(error));
            }
            yielding::before_handler(self.client.shared(), 1).await;
            self.sort_in();
            if self.is_next_suspect() {
                self.settlements_written().await;
            }

            // The loop's body may block the thread that would write the report.
            if self.ready.front_mut().is_some_and(Delivery::report_begun) {
                self.settlements_written().await;
            }
            let mut delivery = self.pop();
            if delivery.take(Taken::Alone) {
                return Some(Ok(delivery));
            }
        }
    }

    /// Same as [`Subscription::next`], but the message still counts as waiting. A worker takes it
    /// when its handler begins.
    pub(crate) async fn next_waiting(&mut self, at_once: u32) -> Option<Result<Delivery, Error>> {
        if let Err(error) = self.refill().await? {
            return Some(Err(error));
        }
        // An urgent message may have reached the socket while the last handler blocked the thread.
        yielding::before_handler(self.client.shared(), at_once).await;
        self.sort_in();
        if self.is_next_suspect() {
            self.settlements_written().await;
        }
        Some(Ok(self.pop()))
    }

    /// Like `next_waiting`, but returns `None` instead of waiting.
    pub(crate) fn try_next_waiting(&mut self) -> Option<Delivery> {
        self.sort_in();
        (!self.ready.is_empty() && !self.is_next_suspect()).then(|| self.pop())
    }

    /// Makes a waiting message the next one again.
    pub(crate) fn put_back(&mut self, delivery: Delivery) {
        self.credit.put_back(&delivery);
        self.ready.push_front(delivery);
    }

    /// Discards leading messages whose leases have ended. Returns whether another one is ready.
    pub(crate) fn skip_stale(&mut self) -> bool {
        if self.buffer.has_priorities() {
            self.sort_in();
        } else {
            self.ready.append(&mut self.buffer.clear());
        }
        while self.ready.front().is_some_and(Delivery::is_stale) {
            self.ready.pop_front();
        }
        !self.ready.is_empty()
    }

    /// Returns the buffered messages, unless there are none. The first one is not stale.
    pub(crate) fn upcoming(&mut self) -> Option<&VecDeque<Delivery>> {
        self.skip_stale().then_some(&self.ready)
    }

    /// See [`SubscriptionBuffer::take_blocked`].
    pub(crate) fn take_blocked(&self) -> bool {
        self.buffer.take_blocked()
    }

    /// Lets urgent messages that have arrived meanwhile pass those that are ready.
    fn sort_in(&mut self) {
        if self.buffer.has_priorities() {
            for delivery in self.buffer.clear() {
                line_up(&mut self.ready, delivery);
            }
        }
    }

    fn is_next_suspect(&self) -> bool {
        self.ready.front().is_some_and(|next| {
            next.attempt > 1 || (self.suspects > 0 && next.lease_id().is_some())
        })
    }

    /// Takes the next delivery. Deliveries are large, so this is inlined and inspects it in place
    /// to avoid copies.
    #[inline]
    pub(crate) fn pop(&mut self) -> Delivery {
        let next = self.ready.front().expect("the caller has refilled");
        self.suspects = if next.attempt > 1 { SUSPECTS } else { self.suspects.saturating_sub(1) };
        self.credit.take(next);
        self.replenish(false);
        self.ready.pop_front().expect("the caller has refilled")
    }

    /// Waits until earlier settlements are flushed, in case the next message crashes the process.
    pub(crate) async fn settlements_written(&mut self) {
        let _ = self.written.get_or_insert_with(|| yielding::ask(self.client.shared(), true)).await;
        self.written = None;
    }

    /// Waits for at least one delivery, appends all available ones to `into` and returns their
    /// count. Ends and fails like [`Subscription::next`]. Cancel safe.
    ///
    /// If the subscription ends before the batch is settled, only its oldest unsettled message uses
    /// up an attempt.
    pub async fn next_batch(&mut self, into: &mut Vec<Delivery>) -> Option<Result<usize, Error>> {
        let before = into.len();
        let taken = Taken::Together(self.client.next_batch());
        loop {
            if let Err(error) = self.refill().await? {
                return Some(Err(error));
            }
            self.sort_in();
            if self.ready.iter().any(|delivery| delivery.attempt > 1) {
                self.settlements_written().await;
            }

            into.extend(
                self.ready
                    .drain(..)
                    .filter_map(|mut delivery| delivery.take(taken).then_some(delivery)),
            );
            if into.len() > before {
                for delivery in &into[before..] {
                    self.credit.take(delivery);
                }
                self.replenish(false);
                return Some(Ok(into.len() - before));
            }
        }
    }

    /// Waits until a delivery is ready.
    pub(crate) async fn refill(&mut self) -> Option<Result<(), Error>> {
        if !self.ready.is_empty() {
            return Some(Ok(()));
        }
        self.replenish(true);
        let refilled = std::future::poll_fn(|cx| self.buffer.poll_take(&mut self.ready, cx)).await;
        self.over |= !matches!(refilled, Some(Ok(())));
        if self.buffer.has_priorities() {
            for delivery in std::mem::take(&mut self.ready) {
                line_up(&mut self.ready, delivery);
            }
        }
        refilled
    }

    /// Ends the subscription and all of its leases, including those of messages still being
    /// processed. Settle them first, or use [`Subscription::drain`]. Settlements made so far still
    /// count.
    ///
    /// # Errors
    /// Fails with [`Error::Disconnected`] or [`Error::Closed`]. In both cases all leases have
    /// ended.
    pub async fn close(mut self) -> Result<(), Error> {
        self.unsubscribe(false).await
    }

    /// Ends the subscription, but lets deliveries that were handed out keep their leases until they
    /// are settled or dropped.
    ///
    /// # Errors
    /// Fails with [`Error::Disconnected`] or [`Error::Closed`]. In both cases all leases have
    /// ended.
    pub async fn drain(mut self) -> Result<(), Error> {
        self.unsubscribe(true).await
    }

    /// Changes the prefetch limits. Setting `messages` to 0 pauses the subscription.
    ///
    /// # Errors
    /// Fails with [`Error::Closed`].
    pub fn set_prefetch(&self, messages: u32, bytes: u64) -> Result<(), Error> {
        self.credit.set(messages, bytes);
        self.buffer.set_credit(messages, bytes);
        self.client.credit(self.buffer.number, messages, bytes)
    }

    /// Sends more credit for unleased messages when it is due.
    fn replenish(&mut self, about_to_wait: bool) {
        if let Some((messages, bytes)) = self.credit.due(about_to_wait) {
            // If the client is closed, the buffer reports that.
            let _ = self.client.credit(self.buffer.number, messages, bytes);
        }
    }

    async fn unsubscribe(&mut self, keep_leases: bool) -> Result<(), Error> {
        if std::mem::replace(&mut self.over, true) {
            return Ok(());
        }
        self.client.unsubscribe(self.buffer.number, keep_leases).await
    }
}

/// Puts a message behind the last one that it must not pass: one that is at least as urgent, or one
/// with its ordering key.
fn line_up(waiting: &mut VecDeque<Delivery>, new: Delivery) {
    let stays_ahead = |other: &Delivery| {
        other.priority >= new.priority
            || (new.ordering_key.is_some() && other.ordering_key == new.ordering_key)
    };
    let place = waiting.iter().rposition(stays_ahead).map_or(0, |ahead| ahead + 1);
    waiting.insert(place, new);
}

impl Drop for Subscription {
    fn drop(&mut self) {
        if !self.over {
            self.client.unsubscribe_and_forget(self.buffer.number);
        }
    }
}
