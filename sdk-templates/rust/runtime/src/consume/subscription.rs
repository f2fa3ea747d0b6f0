//! Consuming a queue: options, and the subscription that yields deliveries. It survives reconnects.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use qwerq_proto::wire;
use tokio::sync::oneshot;

use crate::client::users::ConsumerHandle;
use crate::client::{Client, Declared};
use crate::codec::wire_time::{epoch_millis, millis};
use crate::consume::buffer::SubscriptionBuffer;
use crate::consume::credit::Credit;
use crate::consume::delivery::Delivery;
use crate::consume::yielding;
use crate::error::Error;
use crate::lease::Taken;

/// The default prefetch.
const PREFETCH_DEFAULT: u32 = 32;

/// The broker's maximum prefetch.
pub(crate) const PREFETCH_MAX: u32 = 65_536;

/// The number of messages, after subscribing or after a redelivery, that wait for earlier
/// settlements to be flushed. One of them may crash the process, and the broker charges an attempt
/// only to the oldest unsettled message.
const SUSPECTS: u32 = 32;

/// Options for [`Client::consume`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConsumeOptions {
    /// The consumer group. If empty, a queue uses the `default` group and a stream is read without
    /// a group.
    pub group: String,
    /// The maximum number of unsettled messages. If 0, defaults to 32 or twice `concurrency`,
    /// whichever is greater.
    pub prefetch: u32,
    /// The maximum total payload size of unsettled messages, in bytes. Defaults to 16 MiB if 0.
    pub prefetch_bytes: u64,
    /// The number of messages processed concurrently, up to 65,536. After a disconnect, only the
    /// oldest `concurrency` messages use up an attempt. Defaults to 1 if 0.
    pub concurrency: u32,
    /// How long a lease lasts between renewals. Defaults to the queue's visibility timeout.
    pub visibility_timeout: Option<Duration>,
    /// The start position. Defaults to the beginning for a new group, and to the end for a stream
    /// reader without a group.
    pub start_at: Option<StartAt>,
    /// Whether to observe newly published messages without a group or leases. Defaults to `false`.
    pub tail: bool,
    /// The fingerprint of the contract that the consumer was generated from.
    pub contract: Option<[u8; 32]>,
}

impl ConsumeOptions {
    /// Creates the default options: the queue's default group, a prefetch of 32 and a concurrency
    /// of 1.
    #[must_use]
    pub fn new() -> ConsumeOptions {
        ConsumeOptions::default()
    }

    /// Sets the consumer group. Defaults to `default` on a queue and to no group on a stream.
    #[must_use]
    pub fn group(mut self, group: impl Into<String>) -> ConsumeOptions {
        self.group = group.into();
        self
    }

    /// Sets the maximum number of unsettled messages. Defaults to 32 or twice the concurrency,
    /// whichever is greater.
    #[must_use]
    pub fn prefetch(mut self, messages: u32) -> ConsumeOptions {
        self.prefetch = messages;
        self
    }

    /// Sets the maximum total payload size of unsettled messages. Defaults to 16 MiB.
    #[must_use]
    pub fn prefetch_bytes(mut self, bytes: u64) -> ConsumeOptions {
        self.prefetch_bytes = bytes;
        self
    }

    /// Sets the number of messages that the consumer processes concurrently. Defaults to 1.
    #[must_use]
    pub fn concurrency(mut self, messages: u32) -> ConsumeOptions {
        self.concurrency = messages;
        self
    }

    /// Sets how long a lease lasts between renewals. Defaults to the queue's visibility timeout.
    #[must_use]
    pub fn visibility_timeout(mut self, timeout: Duration) -> ConsumeOptions {
        self.visibility_timeout = Some(timeout);
        self
    }

    /// Sets the start position of a new group or of a reader without a group.
    #[must_use]
    pub fn start_at(mut self, start: StartAt) -> ConsumeOptions {
        self.start_at = Some(start);
        self
    }

    /// Observes newly published messages without a group or leases.
    #[must_use]
    pub fn tail(mut self) -> ConsumeOptions {
        self.tail = true;
        self
    }

    /// Returns the effective prefetch. The default scales with the concurrency.
    pub(crate) fn prefetch_or_default(&self) -> u32 {
        match self.prefetch {
            0 => self.concurrency.saturating_mul(2).clamp(PREFETCH_DEFAULT, PREFETCH_MAX),
            messages => messages,
        }
    }

    /// Builds the CONSUME request. A reader without a group resumes at `position` after a
    /// reconnect. A tail can only begin at the end.
    pub(crate) fn to_wire(
        &self,
        number: u32,
        queue: &str,
        serve: bool,
        position: Option<u64>,
    ) -> wire::Consume {
        let own_position = position.filter(|_| !self.tail && self.group.is_empty());
        let start_at = own_position.map(StartAt::Offset).or(self.start_at);
        let role = match (serve, self.tail) {
            (true, _) => wire::Role::Serve,
            (false, true) => wire::Role::Tail,
            (false, false) => wire::Role::Consume,
        };
        wire::Consume {
            subscription: number,
            queue: queue.to_owned(),
            group: self.group.clone(),
            prefetch: if serve { self.prefetch } else { self.prefetch_or_default() },
            prefetch_bytes: self.prefetch_bytes,
            concurrency: self.concurrency.min(PREFETCH_MAX),
            visibility_timeout_ms: self.visibility_timeout.map(millis).unwrap_or_default(),
            start_at: start_at.map(StartAt::into_wire),
            role: role.into(),
            contract: self
                .contract
                .map_or_else(Bytes::new, |contract| Bytes::copy_from_slice(&contract)),
            reads: None,
            adaptive: false,
            filter: String::new(),
            follows_controls: !serve && !self.tail,
            returns_results: false,
            shared_limit_id: 0,
            shared_limit: 0,
            claims: false,
            resumes: false,
            weight: 0,
            batch_size: 0,
            key_runs: false,
            descriptors: Bytes::new(),
        }
    }
}

/// The start position of a consumer group or reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartAt {
    /// The oldest stored message.
    Beginning,
    /// The next message to be published.
    End,
    /// The message with this sequence number or stream offset.
    Offset(u64),
    /// The first message published at or after this time.
    Time(SystemTime),
}

impl StartAt {
    pub(crate) fn into_wire(self) -> wire::StartAt {
        use wire::start_at::At;
        let at = match self {
            StartAt::Beginning => At::Beginning(true),
            StartAt::End => At::End(true),
            StartAt::Offset(offset) => At::Offset(offset),
            StartAt::Time(time) => At::TimeMs(epoch_millis(time)),
        };
        wire::StartAt { at: Some(at) }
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
    pub(crate) fn log(&self) -> &crate::log::Log {
        &self.client.shared().log
    }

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
