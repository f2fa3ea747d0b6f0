//! Consuming a queue: options, and the subscription that yields deliveries. It survives reconnects;
//! its leases do not.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use qwerq_proto::wire;
use tokio::sync::oneshot;

use crate::client::{Client, Reads};
use crate::client_users::ConsumerHandle;
use crate::credit::Credit;
use crate::delivery::Delivery;
use crate::error::Error;
use crate::lease::Taken;
use crate::subscription_buffer::SubscriptionBuffer;
use crate::turn;
use crate::wire_time::{epoch_millis, millis};

/// Messages that a subscription holds at most when nobody says.
const PREFETCH_DEFAULT: u32 = 32;

/// The most that a broker grants.
pub(crate) const PREFETCH_MAX: u32 = 65_536;

/// So many messages wait until the settlements before them are written, at the start of a
/// subscription and from a redelivered message on. One of them may be what crashed the process, and
/// the broker counts an attempt only for the oldest message that a crash leaves.
const SUSPECTS: u32 = 32;

/// How to consume.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConsumeOptions {
    /// The consumer group. Empty: `default` on a queue; no group, a reader of its own, on a stream.
    pub group: String,
    /// Unsettled messages at most. 0: 32, or twice `concurrency` if that is more.
    pub prefetch: u32,
    /// Unsettled payload bytes at most. 0: 16 MiB.
    pub prefetch_bytes: u64,
    /// Messages worked on at once; only the oldest so many count an attempt when the connection is
    /// lost. 0: 1. At most 65,536, as many as the broker gives.
    pub concurrency: u32,
    /// How long a lease lasts between renewals. `None`: as the queue says.
    pub visibility_timeout: Option<Duration>,
    /// Where a new group, or a reader without one, begins.
    pub start_at: Option<StartAt>,
    /// Follow the tail without a group and without leases.
    pub tail: bool,
    /// The fingerprint of the contract that the consumer was generated from.
    pub contract: Option<[u8; 32]>,
}

impl ConsumeOptions {
    /// The queue's default group, prefetch 32, one message at a time.
    #[must_use]
    pub fn new() -> ConsumeOptions {
        ConsumeOptions::default()
    }

    /// Consumes in that group.
    #[must_use]
    pub fn group(mut self, group: impl Into<String>) -> ConsumeOptions {
        self.group = group.into();
        self
    }

    /// Holds at most so many unsettled messages.
    #[must_use]
    pub fn prefetch(mut self, messages: u32) -> ConsumeOptions {
        self.prefetch = messages;
        self
    }

    /// Holds at most so many unsettled payload bytes.
    #[must_use]
    pub fn prefetch_bytes(mut self, bytes: u64) -> ConsumeOptions {
        self.prefetch_bytes = bytes;
        self
    }

    /// Says how many messages are worked on at once.
    #[must_use]
    pub fn concurrency(mut self, messages: u32) -> ConsumeOptions {
        self.concurrency = messages;
        self
    }

    /// Sets how long a lease lasts between renewals.
    #[must_use]
    pub fn visibility_timeout(mut self, timeout: Duration) -> ConsumeOptions {
        self.visibility_timeout = Some(timeout);
        self
    }

    /// Says where a new group, or a reader without one, begins.
    #[must_use]
    pub fn start_at(mut self, start: StartAt) -> ConsumeOptions {
        self.start_at = Some(start);
        self
    }

    /// Follows the tail without a group and without leases.
    #[must_use]
    pub fn tail(mut self) -> ConsumeOptions {
        self.tail = true;
        self
    }

    /// Unsettled messages at most, with the default put in: enough for as many as are worked on at
    /// once.
    pub(crate) fn prefetch_or_default(&self) -> u32 {
        match self.prefetch {
            0 => self.concurrency.saturating_mul(2).clamp(PREFETCH_DEFAULT, PREFETCH_MAX),
            messages => messages,
        }
    }

    /// CONSUME; a reader that keeps its own position goes on at `position` after a reconnect. A
    /// tail can only begin at the end.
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
        }
    }
}

/// Where a group or a reader begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartAt {
    /// With the oldest message that is there.
    Beginning,
    /// With the next message that is published.
    End,
    /// With that seq or offset.
    Offset(u64),
    /// With the first message published at or after that time.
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

/// An open subscription. It is opened again after every reconnect; deliveries of the lost
/// connection that nobody has taken yet vanish from it, since their leases have ended. So do those
/// that the broker takes back. Of the leased messages that wait, the one with the highest priority
/// comes first, but none passes one with the same ordering key.
///
/// However it ends, a message that was taken from it and dropped unsettled costs an attempt, and
/// one that nobody has taken goes back uncounted. Dropping it unsubscribes as
/// [`Subscription::drain`] does, without waiting.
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
    /// A wait for the socket that was cancelled; the next call goes on with it.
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
        reads: Reads,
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
        match client.open_consume(buffer, options, reads, adaptive).await {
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

    /// The queue's name.
    #[must_use]
    pub fn queue(&self) -> &str {
        &self.buffer.queue
    }

    /// The group that it consumes in, as the broker says; empty for a reader without one.
    #[must_use]
    pub fn group(&self) -> &str {
        &self.group
    }

    /// The group was there before, so `start_at` was ignored.
    #[must_use]
    pub fn group_existed(&self) -> bool {
        self.group_existed
    }

    /// Of [a tail with a filter](Client::tail_where): how many messages the broker could not
    /// evaluate so far, and why not the first one. They do not match.
    #[must_use]
    pub fn unevaluated(&self) -> wire::Searched {
        self.buffer.unevaluated()
    }

    /// The next delivery. `None` when the subscription has ended; before that, once, the error that
    /// ended it, if any. A lost connection is not an end. Cancel safe.
    pub async fn next(&mut self) -> Option<Result<Delivery, Error>> {
        loop {
            if let Err(error) = self.refill().await? {
                return Some(Err(error));
            }
            turn::before_handler(self.client.shared(), 1).await;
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

    /// As [`Subscription::next`], but the message still counts as waiting. A worker takes it when
    /// its handler begins.
    pub(crate) async fn next_waiting(&mut self, at_once: u32) -> Option<Result<Delivery, Error>> {
        if let Err(error) = self.refill().await? {
            return Some(Err(error));
        }
        // An urgent message may have reached the socket while the last handler blocked the thread.
        turn::before_handler(self.client.shared(), at_once).await;
        self.sort_in();
        if self.is_next_suspect() {
            self.settlements_written().await;
        }
        Some(Ok(self.pop()))
    }

    /// The same, if there is a message that need not wait for anything.
    pub(crate) fn try_next_waiting(&mut self) -> Option<Delivery> {
        self.sort_in();
        (!self.ready.is_empty() && !self.is_next_suspect()).then(|| self.pop())
    }

    /// Lets urgent messages that have arrived meanwhile pass those that are ready.
    fn sort_in(&mut self) {
        if self.buffer.has_priorities() {
            self.buffer.clear().into_iter().for_each(|delivery| line_up(&mut self.ready, delivery));
        }
    }

    fn is_next_suspect(&self) -> bool {
        self.ready.front().is_some_and(|next| {
            next.attempt > 1 || (self.suspects > 0 && next.lease_id().is_some())
        })
    }

    /// A delivery is large, and each call that returns one copies it. So this is inlined, and looks
    /// at the delivery where it lies.
    #[inline]
    fn pop(&mut self) -> Delivery {
        let next = self.ready.front().expect("the caller has refilled");
        self.suspects = if next.attempt > 1 { SUSPECTS } else { self.suspects.saturating_sub(1) };
        self.credit.take(next);
        self.replenish(false);
        self.ready.pop_front().expect("the caller has refilled")
    }

    /// The next message may crash the process. What was settled before it must not be lost with it.
    async fn settlements_written(&mut self) {
        let _ = self.written.get_or_insert_with(|| turn::ask(self.client.shared(), true)).await;
        self.written = None;
    }

    /// Appends all deliveries that are there, waiting for the first; returns how many. `None` and
    /// errors as with [`Subscription::next`]. Cancel safe.
    ///
    /// The program works on the oldest of a batch: when the subscription ends, only that one of the
    /// unsettled ones costs an attempt.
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
                into[before..].iter().for_each(|delivery| self.credit.take(delivery));
                self.replenish(false);
                return Some(Ok(into.len() - before));
            }
        }
    }

    /// Waits until a delivery is ready.
    async fn refill(&mut self) -> Option<Result<(), Error>> {
        if !self.ready.is_empty() {
            return Some(Ok(()));
        }
        self.replenish(true);
        let refilled = std::future::poll_fn(|cx| self.buffer.poll_take(&mut self.ready, cx)).await;
        self.over |= !matches!(refilled, Some(Ok(())));
        if self.buffer.has_priorities() {
            std::mem::take(&mut self.ready)
                .into_iter()
                .for_each(|delivery| line_up(&mut self.ready, delivery));
        }
        refilled
    }

    /// Ends the subscription and all leases that came by it, those of deliveries that are being
    /// worked on too: settle these first, or use [`Subscription::drain`]. Settlements made so far
    /// still count.
    ///
    /// # Errors
    /// [`Error::Disconnected`] or [`Error::Closed`]; the leases have ended then as well.
    pub async fn close(mut self) -> Result<(), Error> {
        self.unsubscribe(false).await
    }

    /// Ends the subscription, but lets deliveries that were handed out keep their leases until they
    /// are settled or dropped.
    ///
    /// # Errors
    /// [`Error::Disconnected`] or [`Error::Closed`]; the leases have ended then.
    pub async fn drain(mut self) -> Result<(), Error> {
        self.unsubscribe(true).await
    }

    /// Changes how much the subscription may hold; 0 messages pause it.
    ///
    /// # Errors
    /// [`Error::Closed`].
    pub fn set_prefetch(&self, messages: u32, bytes: u64) -> Result<(), Error> {
        self.credit.set(messages, bytes);
        self.buffer.set_credit(messages, bytes);
        self.client.credit(self.buffer.number, messages, bytes)
    }

    /// Lets the broker go on sending what needs no settlement.
    fn replenish(&mut self, about_to_wait: bool) {
        if let Some((messages, bytes)) = self.credit.due(about_to_wait) {
            // A closed client sends nothing more, and the buffer says so.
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
