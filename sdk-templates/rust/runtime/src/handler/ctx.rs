//! The handler context and argument extractors. The handler's return value settles the message; see
//! `worker::attempt`.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::error::Error;
use crate::handler::failure::Failure;
use crate::handler::outcome::Outcome;
use crate::handler::run_order::RunOrder;
use crate::handler::stack::Origin;
use crate::handler::state::{MissingState, States};
use crate::id::MessageId;
use crate::lease::ack_result::AckResult;
use crate::lease::delivery::Delivery;
use crate::lease::progress::{Progress, Watched};
use crate::lease::settlement::{LeaseAction, Settlement};
use crate::lease::{Lease, Taken};
use crate::message::Headers;
use crate::stop::Stop;
use crate::sync::unpoisoned::Unpoisoned;

/// The context of one delivery attempt: message metadata, lease and shutdown state. Cheap to clone.
///
/// The lease is renewed automatically while the handler runs.
#[derive(Clone)]
pub struct Ctx {
    attempt: Arc<Attempt>,
}

struct Attempt {
    delivery: Delivery,
    group: Arc<str>,
    /// Taken when the message is settled.
    lease: Unpoisoned<Option<Lease>>,
    until: Option<Instant>,
    /// Whether the broker asked to be notified when processing starts.
    must_report: bool,
    begun_at: OnceLock<Instant>,
    snoozed: OnceLock<Duration>,
    /// The handler's result, if it returned one.
    result: Unpoisoned<Option<Box<AckResult>>>,
    /// Takes the progress in a test.
    watched: OnceLock<Arc<Unpoisoned<Watched>>>,
    is_settled: AtomicBool,
    /// Why the handler was cancelled.
    cancelled: OnceLock<String>,
    cancellation: Notify,
    states: Arc<States>,
    stop: Stop,
    /// The messages of a batch, which have the leases. Empty for a single message.
    members: Box<[Ctx]>,
    /// The outcome of one message of a batch, which overrides that of the handler.
    own_outcome: OnceLock<Box<Outcome>>,
    /// Without a group, the settlement of a message that has failed or was snoozed.
    unsent: Unpoisoned<Option<Box<Settlement>>>,
}

impl Ctx {
    pub(crate) fn new(delivery: Delivery, group: Arc<str>, states: Arc<States>, stop: Stop) -> Ctx {
        Ctx::with_members(delivery, group, states, stop, Box::default())
    }

    /// Creates the context of a batch, which must not be empty.
    pub(crate) fn of_batch(members: Box<[Ctx]>) -> Ctx {
        let Attempt { delivery, group, states, stop, .. } = &*members[0].attempt;
        let first = delivery.without_lease();
        Ctx::with_members(first, Arc::clone(group), Arc::clone(states), stop.clone(), members)
    }

    #[inline]
    fn with_members(
        mut delivery: Delivery,
        group: Arc<str>,
        states: Arc<States>,
        stop: Stop,
        members: Box<[Ctx]>,
    ) -> Ctx {
        let lease = delivery.take_lease();
        let until = match &lease {
            Some(lease) => Some(lease.renewed_until()),
            None => members.iter().filter_map(Ctx::renewed_until).min(),
        };
        let must_report = lease.as_ref().is_some_and(Lease::must_report);
        let attempt = Attempt {
            delivery,
            group,
            lease: Unpoisoned::new(lease),
            until,
            must_report,
            begun_at: OnceLock::new(),
            snoozed: OnceLock::new(),
            result: Unpoisoned::new(None),
            watched: OnceLock::new(),
            is_settled: AtomicBool::new(false),
            cancelled: OnceLock::new(),
            cancellation: Notify::new(),
            states,
            stop,
            members,
            own_outcome: OnceLock::new(),
            unsent: Unpoisoned::new(None),
        };
        Ctx { attempt: Arc::new(attempt) }
    }

    /// Returns the queue that the message came from.
    #[must_use]
    pub fn queue(&self) -> &str {
        self.attempt.delivery.queue()
    }

    /// Returns the consumer group; empty for a reader without one.
    #[must_use]
    pub fn group(&self) -> &str {
        &self.attempt.group
    }

    /// Returns the message's id.
    #[must_use]
    pub fn id(&self) -> MessageId {
        self.attempt.delivery.id
    }

    /// Returns the message's position in the queue.
    #[must_use]
    pub fn seq(&self) -> u64 {
        self.attempt.delivery.seq
    }

    /// The delivery attempt number within this group, starting at 1.
    #[must_use]
    pub fn attempt(&self) -> u32 {
        self.attempt.delivery.attempt
    }

    /// Returns whether a failure now is final. See [`Delivery::is_last_attempt`].
    #[must_use]
    pub fn is_last_attempt(&self) -> bool {
        self.messages().iter().any(|message| message.attempt.delivery.is_last_attempt())
    }

    /// Returns when the broker accepted the message.
    #[must_use]
    pub fn published_at(&self) -> SystemTime {
        self.attempt.delivery.published_at
    }

    /// Returns the message's headers.
    #[must_use]
    pub fn headers(&self) -> &Headers {
        &self.attempt.delivery.headers
    }

    /// Returns the message's payload, byte for byte as it was published.
    #[must_use]
    pub fn payload(&self) -> &Bytes {
        &self.attempt.delivery.payload
    }

    /// Returns the version of the contract that the message was accepted under; 0 on a queue
    /// without one.
    #[must_use]
    pub fn schema_version(&self) -> u32 {
        self.attempt.delivery.schema_version
    }

    /// Returns the message's ordering key.
    #[must_use]
    pub fn ordering_key(&self) -> Option<&str> {
        self.attempt.delivery.ordering_key.as_deref()
    }

    /// The message's lane, or `None` for the unnamed lane.
    #[must_use]
    pub fn lane(&self) -> Option<&str> {
        self.attempt.delivery.lane.as_deref()
    }

    /// The message's priority, from 0 to 9. Defaults to 4.
    #[must_use]
    pub fn priority(&self) -> u8 {
        self.attempt.delivery.priority
    }

    /// Returns the delay key that the message was published with.
    #[must_use]
    pub fn delay_key(&self) -> Option<&str> {
        self.attempt.delivery.delay_key.as_deref()
    }

    /// The number of messages before this one that a stream's retention deleted before the group
    /// received them.
    #[must_use]
    pub fn skipped(&self) -> u64 {
        self.attempt.delivery.skipped
    }

    /// Returns how much longer the lease will be renewed
    /// ([`ClientBuilder::max_lease`](crate::ClientBuilder::max_lease)). After that, the message is
    /// redelivered even if the handler has not finished.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.attempt
            .until
            .map_or(Duration::MAX, |until| until.saturating_duration_since(Instant::now()))
    }

    /// Returns whether the lease has expired, was revoked or was lost with the connection. Check
    /// this before work that two consumers must not do concurrently.
    #[must_use]
    pub fn is_stale(&self) -> bool {
        self.attempt.cancelled.get().is_some()
            || self.attempt.lease.lock().as_ref().is_some_and(Lease::is_lost)
            || self.attempt.members.iter().any(Ctx::is_stale)
    }

    /// Sets the lease to expire `length` from now and uses that length for later renewals. This is
    /// rarely needed, because the client renews leases automatically.
    ///
    /// # Errors
    /// Fails with `stale-lease`, or [`Error::Disconnected`] when the connection was lost before the
    /// answer.
    pub async fn extend(&self, length: Duration) -> Result<(), Error> {
        let mut confirmations = Vec::new();
        for message in self.messages() {
            if let Some(lease) = &*message.attempt.lease.lock() {
                confirmations.push(lease.extend(length)?);
            }
        }
        for confirmation in confirmations {
            confirmation.wait().await?;
        }
        Ok(())
    }

    /// Reports the handler's progress; see [`Delivery::progress`].
    ///
    /// # Errors
    /// This version never fails.
    pub fn progress(&self, percent: u8, text: &str) -> Result<(), Error> {
        if !self.attempt.members.is_empty() {
            return self.attempt.members.iter().try_for_each(|it| it.progress(percent, text));
        }
        let progress = Progress::new(percent, text);
        if let Some(watched) = self.attempt.watched.get() {
            watched.lock().progress.push(progress);
            return Ok(());
        }
        if let Some(lease) = self.attempt.lease.lock().as_ref() {
            lease.progress(progress);
        }
        Ok(())
    }

    /// Returns whether the app is shutting down. Running handlers may finish, but long-running ones
    /// can check this to return early.
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        self.attempt.stop.is_stopping()
    }

    /// Waits until the app is stopping.
    pub async fn stopping(&self) {
        self.attempt.stop.stopping().await;
    }

    /// Returns the delay if the handler snoozed the message. Hooks use it to tell a snooze from a
    /// success, since both return `Ok`.
    #[must_use]
    pub fn snoozed(&self) -> Option<Duration> {
        self.attempt.snoozed.get().copied()
    }

    /// Returns the contexts of a batch's messages, or else only this one.
    pub(crate) fn messages(&self) -> &[Ctx] {
        let members = &self.attempt.members;
        if members.is_empty() { std::slice::from_ref(self) } else { members }
    }

    /// Gives a message of a batch its own outcome. Returns `false` if it already has one.
    pub(crate) fn set_own_outcome(&self, outcome: Outcome) -> bool {
        self.attempt.own_outcome.set(Box::new(outcome)).is_ok()
    }

    pub(crate) fn own_outcome(&self) -> Option<&Outcome> {
        self.attempt.own_outcome.get().map(Box::as_ref)
    }

    pub(crate) fn is_settled(&self) -> bool {
        self.attempt.is_settled.load(Ordering::Acquire)
    }

    pub(crate) fn set_result(&self, result: AckResult) {
        *self.attempt.result.lock() = Some(Box::new(result));
    }

    pub(crate) fn result(&self) -> Option<Box<AckResult>> {
        self.attempt.result.lock().clone()
    }

    pub(crate) fn watch(&self, watched: Arc<Unpoisoned<Watched>>) {
        self.attempt.watched.get_or_init(|| watched);
    }

    pub(crate) fn note_snooze(&self, delay: Duration) {
        self.attempt.snoozed.get_or_init(|| delay);
    }

    /// See [`Lease::report_begun`].
    pub(crate) fn report_begun(&self) -> bool {
        self.attempt.must_report
            && self.attempt.lease.lock().as_mut().is_some_and(Lease::report_begun)
    }

    /// Why the broker wants the handler cancelled, if it does. A batch continues while it holds any
    /// lease.
    pub(crate) fn taken_back(&self) -> Option<Arc<str>> {
        let mut why = None;
        for message in self.messages() {
            if let Some(lease) = &*message.attempt.lease.lock() {
                if !lease.is_lost() {
                    return None;
                }
                why = why.or_else(|| lease.cancellation());
            }
        }
        why
    }

    #[doc(hidden)]
    #[must_use]
    pub fn delivery(&self) -> &Delivery {
        &self.attempt.delivery
    }

    pub(crate) fn states(&self) -> &States {
        &self.attempt.states
    }

    /// The handler is about to begin. Returns whether it may: the lease may have ended while the
    /// message waited.
    pub(crate) fn begin(&self, now: Instant) -> bool {
        let is_held = if self.attempt.members.is_empty() {
            self.attempt.lease.lock().as_mut().is_none_or(|lease| lease.take(Taken::Alone))
        } else {
            self.begin_members(now)
        };
        is_held && self.attempt.begun_at.set(now).is_ok()
    }

    /// Releases the messages of a batch whose lease has ended, and the later ones of their key
    /// runs. Returns whether any are left.
    fn begin_members(&self, now: Instant) -> bool {
        let mut order = RunOrder::default();
        let mut has_any = false;
        for member in &self.attempt.members {
            let delivery = member.delivery();
            if order.allows(delivery) && member.begin(now) {
                order.add(delivery);
                has_any = true;
            } else {
                member.settle(LeaseAction::Settle(Settlement::Release));
            }
        }
        has_any
    }

    pub(crate) fn begun_at(&self) -> Option<Instant> {
        self.attempt.begun_at.get().copied()
    }

    /// When renewals end; `None` without a lease.
    pub(crate) fn renewed_until(&self) -> Option<Instant> {
        self.attempt.until
    }

    /// When the lease runs out after `max_lease`. While it is still renewed, this is the time to
    /// ask again.
    pub(crate) fn last_lease_ends_at(&self, now: Instant) -> Option<Instant> {
        let until = self.attempt.until?;
        let of_message = |it: &Ctx| it.attempt.lease.lock().as_ref().and_then(Lease::settle_by);
        let settle_by = || self.messages().iter().filter_map(of_message).min();
        Some(if now < until { until } else { settle_by().unwrap_or(until) })
    }

    /// Fails the attempt and tells its handler. Returns false if the attempt had ended before.
    pub(crate) fn cancel(&self, origin: Origin, failure: Failure) -> bool {
        let reason = failure.reason().to_owned();
        let is_first = self.settle(failure.into_action(origin));
        if is_first {
            self.attempt.cancelled.get_or_init(|| reason);
            self.attempt.cancellation.notify_waiters();
        }
        is_first
    }

    /// Why the handler was cancelled, if it was.
    pub(crate) fn cancellation(&self) -> Option<Failure> {
        self.attempt.cancelled.get().map(Failure::retry)
    }

    /// Waits until the handler is cancelled.
    pub(crate) async fn cancelled(&self) -> Failure {
        loop {
            let cancellation = self.attempt.cancellation.notified();
            match self.cancellation() {
                Some(failure) => return failure,
                None => cancellation.await,
            }
        }
    }

    /// Whether a failure of the attempt would still have the message delivered again.
    pub(crate) fn can_fail(&self) -> bool {
        let is_open = |ctx: &Ctx| ctx.attempt.lease.lock().is_some();
        is_open(self) || self.attempt.members.iter().any(is_open)
    }

    /// Settles the message, or the unsettled ones of a batch. Only the first call takes effect and
    /// returns `true`.
    pub(crate) fn settle(&self, action: LeaseAction) -> bool {
        if self.attempt.is_settled.swap(true, Ordering::AcqRel) {
            return false;
        }
        for member in &self.attempt.members {
            member.settle(action.clone());
        }
        let lease = self.attempt.lease.lock().take();
        if let Some(lease) = lease {
            // If the lease has ended, the connection's task has logged why.
            lease.settle_with(action);
        } else if self.group().is_empty() {
            let unsent = action.settlement().filter(|it| !matches!(it, Settlement::Ack));
            *self.attempt.unsent.lock() = unsent.cloned().map(Box::new);
        }
        true
    }

    /// Takes the settlement of a message without a group, unless that was an ack.
    pub(crate) fn take_unsent(&self) -> Option<Settlement> {
        self.attempt.unsent.lock().take().map(|settlement| *settlement)
    }
}

impl fmt::Debug for Ctx {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ctx")
            .field("delivery", &self.attempt.delivery)
            .field("group", &self.attempt.group)
            .finish_non_exhaustive()
    }
}

/// An extractor for the consumer arguments that follow the message. Implemented by [`Ctx`],
/// [`State`](crate::State) and [`Headers`], and open to your own types.
///
/// ```
/// use qwerq::{Ctx, Failure, FromCtx};
///
/// struct Tenant(String);
///
/// impl FromCtx for Tenant {
///     fn from_ctx(ctx: &Ctx) -> Result<Tenant, Failure> {
///         let tenant = ctx.headers().get("tenant").ok_or_else(|| Failure::reject("no header `tenant`"))?;
///         Ok(Tenant(tenant.to_owned()))
///     }
/// }
/// ```
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be an argument of a consumer",
    label = "not an argument that can be made from a delivery",
    note = "after the message come `Ctx`, `State<T>`, `Headers`, and types that implement \
        `qwerq::FromCtx`"
)]
pub trait FromCtx: Sized {
    /// Extracts the argument for one attempt.
    ///
    /// # Errors
    /// A failure settles the message as if the handler had returned it.
    fn from_ctx(ctx: &Ctx) -> Result<Self, Failure>;

    /// Checks that the app has the state that this extractor needs. Called once at startup.
    ///
    /// # Errors
    /// Returns the missing state type.
    fn check(states: &States) -> Result<(), MissingState> {
        let _ = states;
        Ok(())
    }
}

impl FromCtx for Ctx {
    fn from_ctx(ctx: &Ctx) -> Result<Ctx, Failure> {
        Ok(ctx.clone())
    }
}

impl FromCtx for Headers {
    fn from_ctx(ctx: &Ctx) -> Result<Headers, Failure> {
        Ok(ctx.headers().clone())
    }
}
