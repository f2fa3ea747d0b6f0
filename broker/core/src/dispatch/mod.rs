//! The leader's volatile state: subscriptions, credit, leases, key locks and timers. It is rebuilt
//! from [`State`].
//!
//! Dispatch checks a lease and returns a [`Proposal`]. The lease stays *settling* until
//! [`Dispatch::applied`] reports that the entry is committed. A restart or failover ends all leases
//! that are not stored, without counting an attempt. A delivery names a subscription, and the shard
//! maps that to a connection.
//!
//! Start with `deliver/`, which grants leases, and `verdict.rs`, which decides how they end. The
//! modules are layered; docs/contributing/architecture.md has their order.

mod applied;
mod consumers;
mod context;
mod deliver;
mod expiry;
mod filter;
mod inspect;
mod lease;
mod lease_id;
mod memory;
mod proposal;
mod record_retention;
mod retention;
mod rewind;
mod select;
mod steps;
mod table;
mod throughput;
mod unique_keys;
mod verdict;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::group::Group;
use crate::ids::{GroupId, Millis, QueueId, Seq, SessionId, SubscriptionKey};
use crate::queue::Queue;
use crate::state::State;

pub use consumers::Consumer;
use consumers::adaptive::is_controlled;
use consumers::batchers::Batcher;
pub use consumers::batchers::Batching;
use consumers::reader::Readers;
pub use consumers::reader::Reading;
pub use consumers::slots::SharedLimit;
use consumers::subscription::Subscription;
pub use consumers::subscription::{Bounds, DELIVERY_OVERHEAD_BYTES, Subscribe};
use context::Context;
use expiry::Sweeps;
use filter::Filters;
pub use filter::Verdict;
pub use filter::overflow::NoRoom;
use filter::overflow::Overflow;
use filter::unmatched::Routing;
pub use inspect::explain::Head;
pub use inspect::explain_flow::AHEAD_COUNTED_MAX;
pub use inspect::key_limit::KeyLimit;
pub use inspect::leases::Holding;
pub use inspect::obstacle::{Consumers, Obstacle, Scope};
pub use inspect::symptoms::{GRACE_MS, LATE_MS, Symptom, SymptomKind};
use lease::grace::GracePeriods;
pub use lease::grace::PAUSE_MIN_MS;
pub use lease::intervention::{Inapplicable, Intervention};
pub use lease::receipts::{Receipt, Redeemed, Redemption, Standing};
pub use lease::run_order::RunTurn;
pub use lease_id::LeaseId;
use lease_id::LeaseIds;
pub use memory::Indexes;
pub use proposal::{DeadLetter, Ending, Proposal, Reason};
pub use retention::Held;
use retention::Retention;
pub(crate) use retention::propose_removal;
use select::group_dispatch::GroupDispatch;
use select::groups::Groups;
use select::history::Histories;
pub use select::key_batches::KEY_BATCH_MAX;
use select::meter::InitialRates;
pub use select::runs::{HeldSettlement, Outcome};
use steps::StepScheduler;
use table::Leases;
pub use table::notices::{Notice, NoticeKind};
pub use throughput::Settlements;
pub use unique_keys::KeyHolder;

/// A callback that returns whether the payload of a message is in memory. If not, the message is
/// not leased yet, and its lane or reader waits for [`Dispatch::payloads_ready`]. Other lanes of
/// the same priority continue, so one pass may ask about many messages.
pub type IsReady<'a> = &'a mut dyn FnMut(QueueId, Seq) -> bool;

/// Identifies a consumer group across all queues.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupKey {
    /// The queue.
    pub queue: QueueId,
    /// The group.
    pub group: GroupId,
}

/// A message to send to a consumer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Delivery {
    /// The recipient.
    pub subscription: SubscriptionKey,
    /// The token that an ack must present.
    pub lease_id: LeaseId,
    /// The message's queue.
    pub queue: QueueId,
    /// The message's position.
    pub seq: Seq,
    /// 1 for the first delivery.
    pub attempt: u32,
    /// Whether the message is dead-lettered or dropped if this attempt fails.
    pub is_last_attempt: bool,
    /// For a stream, the number of messages that retention removed since the group's last delivery.
    pub skipped: u64,
    /// How long the lease lasts, in milliseconds.
    pub lease_ms: u64,
    /// When the message was published, or became due if it was delayed.
    pub at: Millis,
    /// The previous message of its key run, which the same subscription holds.
    pub follows: Option<Seq>,
}

/// The current activity of a group, for operators.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct GroupStats {
    /// Leased messages.
    pub in_flight: u64,
    /// Messages that wait for their retry.
    pub backing_off: u64,
    /// Open subscriptions and waiting pulls.
    pub consumers: u32,
    /// Ordering keys whose next message waits for a delivered one.
    pub blocked_keys: u64,
    /// Deliveries that were settled since the broker started, failed ones included.
    pub settlements: u64,
    /// The sum of their times from delivery to settlement.
    pub settlement_ms: u64,
    /// Like `settlement_ms`, without the time spent waiting in a consumer's prefetch.
    pub handler_ms: u64,
    /// The messages that its stream deleted before the group had settled them.
    pub gaps: Gaps,
}

/// Counts the messages that a stream deleted before a group had settled them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Gaps {
    /// The number since startup, or since this node began to lead.
    pub skipped: u64,
    /// The number from before that, in gaps that no consumer had passed by then.
    pub inherited: u64,
    /// When the last one was deleted or inherited, or `None` if both numbers are 0.
    pub last_at: Option<Millis>,
    /// When `max_age` last removed an unsettled message, or a limit did although the stream is not
    /// meant to drop its oldest messages.
    pub lost_at: Option<Millis>,
}

/// Leases and credit of one shard.
#[derive(Debug)]
pub struct Dispatch {
    began_at: Millis,
    groups: Groups,
    subscriptions: BTreeMap<SubscriptionKey, Subscription>,
    /// Closed subscriptions that still hold leases. The serial distinguishes them from a later
    /// subscription with the same key.
    closed: BTreeMap<(SubscriptionKey, u64), Subscription>,
    /// The number of subscriptions opened so far, from which each takes its serial.
    opened: u64,
    leases: Leases,
    grace: GracePeriods,
    /// Retries that are not due yet.
    retries: BTreeSet<(Millis, GroupKey, Seq)>,
    /// The deadlines at which suspects are delivered even if their reserved consumer is not idle.
    isolations: BTreeSet<(Millis, GroupKey)>,
    /// The times at which consumers receive messages again after a recall.
    skips: BTreeSet<(Millis, SubscriptionKey)>,
    /// The open subscriptions of each group that follow controls, each with a hash of the rate
    /// limits that it saw last.
    followers: BTreeMap<GroupKey, BTreeMap<SubscriptionKey, Option<u64>>>,
    /// The open subscriptions that collect batches.
    batchers: BTreeMap<(GroupKey, SubscriptionKey), Batcher>,
    /// See [`Dispatch::take_blocked`].
    blocked: Vec<SubscriptionKey>,
    /// See [`Dispatch::has_runs`].
    has_runs: bool,
    /// Groups that may have something to deliver.
    runnable: VecDeque<GroupKey>,
    /// Subscriptions that are throttled because a lease expired or the socket is full. They receive
    /// nothing until a frame arrives from their connection.
    silent: BTreeSet<SubscriptionKey>,
    /// Connections that the broker does not read from.
    unread_sessions: BTreeSet<SessionId>,
    ended: Vec<SubscriptionKey>,
    steps: StepScheduler,
    filters: Filters,
    routing: Routing,
    overflow: Overflow,
    sweeps: Sweeps,
    retention: Retention,
    readers: Readers,
    /// Whether deliveries have stopped for a shutdown or a leadership transfer.
    is_draining: bool,
}

impl Dispatch {
    /// Like [`Dispatch::beginning_at`], at the state's last recorded time.
    #[must_use]
    pub fn new(state: &State, secret: u64) -> Dispatch {
        Dispatch::beginning_at(state, secret, state.clock())
    }

    /// Rebuilds the dispatch state from `state`, including its stored leases. `secret` makes lease
    /// ids unguessable. Each rate limit waits one interval from `now`.
    #[must_use]
    pub fn beginning_at(state: &State, secret: u64, now: Millis) -> Dispatch {
        let mut dispatch = Dispatch {
            began_at: now,
            groups: Groups::default(),
            subscriptions: BTreeMap::new(),
            closed: BTreeMap::new(),
            opened: 0,
            leases: Leases::new(LeaseIds::new(state.epoch(), secret)),
            grace: GracePeriods::default(),
            retries: BTreeSet::new(),
            isolations: BTreeSet::new(),
            skips: BTreeSet::new(),
            followers: BTreeMap::new(),
            batchers: BTreeMap::new(),
            blocked: Vec::new(),
            has_runs: false,
            runnable: VecDeque::new(),
            silent: BTreeSet::new(),
            unread_sessions: BTreeSet::new(),
            ended: Vec::new(),
            steps: StepScheduler::default(),
            filters: Filters::default(),
            routing: Routing::beginning_with(state),
            overflow: Overflow::beginning_with(state),
            sweeps: Sweeps::default(),
            retention: Retention::default(),
            readers: Readers::default(),
            is_draining: false,
        };
        for queue in state.stored_queues() {
            dispatch.retention.grew(queue);
            if let Some(next) = queue.messages().next_expiry(0) {
                dispatch.sweeps.schedule(queue.id, next);
            }
            for group in queue.groups().values() {
                dispatch
                    .add_group(Context { queue, group, now }, InitialRates::new(queue, group, now));
            }
        }
        dispatch
    }

    /// Builds a group's dispatch state from its durable state: retries, key locks and stored
    /// leases.
    fn add_group(&mut self, context: Context<'_>, start: InitialRates) {
        let Context { queue, group, .. } = context;
        let key = GroupKey { queue: queue.id, group: group.id };
        let mut live = GroupDispatch::new(group.ack_floor());
        live.skipped = group.skipped();
        live.lanes.start = start;
        live.is_controlled = is_controlled(queue, group);
        live.histories = Histories::restore(context);

        // Collected trees are compact, which matters if millions of messages wait for a retry.
        let retries = group.attempts().iter().filter(|(seq, _)| !group.leases.has(**seq));
        live.backing_off = retries.map(|(seq, attempt)| (*seq, attempt.not_before)).collect();
        self.retries.extend(live.backing_off.iter().map(|(seq, at)| (*at, key, *seq)));
        for seq in group.attempts().keys() {
            if let Some(meta) = queue.messages().get(*seq) {
                let lane = live.lanes.find_or_add(meta.properties.lane, context);
                live.pin_lane(*seq, lane);
                if queue.options.receipt_key.is_none() {
                    live.keys.lock(meta.properties.key, *seq);
                }
            }
        }

        if live.skipped > 0 {
            live.gaps =
                Gaps { inherited: live.skipped, last_at: Some(context.now), ..Gaps::default() };
        }

        self.leases.restore(context, &mut live);
        live.restore_copies(context);
        if queue.options.receipt_key.is_some() {
            live.restore_keys(context);
        }
        self.groups.insert(key, live);
        self.retention.use_changed(key);
        self.restart_filter(context);
    }

    /// Runs the timers for lease timeouts, retries, message expiry and retention, and returns the
    /// resulting proposals. It also begins the [next step](Dispatch::next_step).
    pub fn tick(&mut self, state: &State, now: Millis) -> Vec<Proposal> {
        self.requeue_due_retries(now);
        self.next_step();
        self.release_stale_keys(state, now);
        self.end_waits_for_limits(now);
        self.end_waits_for_idle(now);
        self.end_skips(now);
        let mut proposals = Vec::new();
        self.expire_leases(state, now, &mut proposals);
        self.overflow.release(state, now, &mut proposals);
        self.propose_filtered(state, now, &mut proposals);
        self.expire(state, now, &mut proposals);
        self.apply_retention(state, now, &mut proposals);
        proposals
    }

    /// Requeues the messages whose backoff has ended.
    fn requeue_due_retries(&mut self, now: Millis) {
        while let Some(&(at, key, seq)) = self.retries.first().filter(|(at, ..)| *at <= now) {
            self.retries.remove(&(at, key, seq));
            if let Some(live) = self.groups.get_mut(&key) {
                live.backing_off.remove(&seq);
                live.requeue(seq);
                self.make_runnable(key);
            }
        }
    }

    /// Returns the next time at which [`Dispatch::tick`] has work.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Millis> {
        let lease = self.leases.next_deadline().map(|deadline| self.grace.postpone(deadline));
        let retry = self.retries.first().map(|(at, ..)| *at);
        let isolation = self.isolations.first().map(|(until, _)| *until);
        let skip = self.skips.first().map(|(until, _)| *until);
        let others = [
            lease,
            retry,
            isolation,
            skip,
            self.steps.next_deadline(),
            self.sweeps.next_deadline(),
            self.retention.next_deadline(),
            self.overflow.next_deadline(),
        ];
        others.into_iter().flatten().chain(self.filters.next_deadline()).min()
    }

    /// Takes the subscriptions whose group was deleted since the last call.
    pub fn take_ended(&mut self) -> Vec<SubscriptionKey> {
        std::mem::take(&mut self.ended)
    }

    /// Queues a group for a delivery attempt, and wakes its filter.
    fn make_runnable(&mut self, key: GroupKey) {
        let Some(live) = self.groups.get_mut(&key) else { return };
        if !live.queued {
            live.queued = true;
            self.runnable.push_back(key);
        }
        if let Some(filter) = &live.filter {
            self.filters.wake(key, filter);
        }
    }

    /// Returns the number of active leases, including settling ones.
    #[must_use]
    pub fn in_flight(&self) -> u64 {
        self.leases.count() as u64
    }

    /// Returns how many more messages all subscriptions and waiting pulls could accept. Readers do
    /// not count.
    #[must_use]
    pub fn free_credit(&self) -> u64 {
        let able = self.subscriptions.values().filter(|subscription| subscription.can_receive());
        able.map(|subscription| u64::from(subscription.bounds.messages - subscription.unacked()))
            .sum()
    }

    /// Returns how long a group has had no consumer, counted from startup at the earliest, or
    /// `None` if it has one.
    #[must_use]
    pub fn idle_ms(&self, key: GroupKey, now: Millis) -> Option<u64> {
        self.groups.get(&key)?.idle_since.map(|since| now.saturating_sub(since))
    }

    /// Returns the current activity of a group.
    #[must_use]
    pub fn group_stats(&self, key: GroupKey) -> GroupStats {
        self.groups.get(&key).map_or_else(GroupStats::default, |live| GroupStats {
            in_flight: live.leased.len() as u64,
            backing_off: live.backing_off.len() as u64,
            consumers: live.consumers,
            blocked_keys: live.blocked_keys(),
            settlements: live.settled.count,
            settlement_ms: live.settled.held_ms,
            handler_ms: live.settled.worked_ms,
            gaps: live.gaps,
        })
    }

    /// Estimates how many messages of a group wait behind another message of their ordering key.
    #[must_use]
    pub fn waiting_for_keys(&self, queue: &Queue, group: &Group) -> u64 {
        self.groups
            .get(&GroupKey { queue: queue.id, group: group.id })
            .map_or(0, |live| live.waiting_for_keys(queue, group))
    }

    /// Returns the arrival time of the oldest message that waits for a consumer, if any.
    #[must_use]
    pub fn waiting_since(&self, queue: &Queue, group: &Group) -> Option<Millis> {
        self.groups
            .get(&GroupKey { queue: queue.id, group: group.id })?
            .oldest_waiting(queue, group)
            .map(|meta| meta.at)
    }

    /// Returns the messages that a group is likely to deliver next: the head of each open lane,
    /// then those beyond the cursor.
    pub fn upcoming<'a>(
        &'a self,
        queue: &'a Queue,
        group: &'a Group,
    ) -> impl Iterator<Item = Seq> + 'a {
        self.groups.get(&GroupKey { queue: queue.id, group: group.id }).into_iter().flat_map(
            |live| {
                let heads = live
                    .lanes
                    .turns
                    .slots()
                    .iter()
                    .filter_map(|slot| Some(live.lanes.next_of(*slot)?.place.seq()));
                let unseen =
                    std::iter::successors(Some(group.next_unsettled(live.cursor)), |seq| {
                        Some(group.next_unsettled(seq + 1))
                    });
                heads.chain(unseen.take_while(|seq| *seq < queue.next_seq()))
            },
        )
    }

    /// Whether a subscription or reader with this key is open.
    #[must_use]
    pub fn has_subscription(&self, key: SubscriptionKey) -> bool {
        self.subscriptions.contains_key(&key) || self.readers.contains(key)
    }

    /// Checks that leases, groups and subscriptions agree with each other and with `state`.
    ///
    /// # Panics
    /// Panics if an invariant does not hold.
    pub fn check_invariants(&self, state: &State) {
        for (counter, lease) in self.leases.iter() {
            let live = &self.groups[&lease.group];
            assert_eq!(
                live.leased.get(&lease.seq),
                Some(&counter),
                "a lease and its group agree on {}",
                lease.seq
            );
            assert!(!live.ready.contains(&lease.seq), "{} is leased and ready at once", lease.seq);
            let group =
                &state.queue(lease.group.queue).expect("a leased message's queue exists").groups()
                    [&lease.group.group];
            assert!(!group.is_settled(lease.seq), "{} is leased and settled", lease.seq);
        }

        self.leases.check_invariants();
        let running =
            self.leases.iter().map(|(_, lease)| lease).filter(|lease| !lease.is_settling());
        self.leases.pools.check_invariants(running);
        for key in self.groups.keys() {
            let live = &self.groups[key];
            live.check_invariants(
                live.leased
                    .values()
                    .filter_map(|counter| self.leases.get(*counter))
                    .map(|lease| lease.lane),
            );
        }

        for (key, subscription) in &self.subscriptions {
            assert_eq!(
                self.leases.of(subscription.leases).count(),
                subscription.in_flight as usize,
                "subscription {key:?} counts its leases"
            );
            assert_eq!(
                subscription.silent,
                self.silent.contains(key),
                "silent subscriptions are listed"
            );

            let is_offered = self.groups[&subscription.group].is_offered(*key, subscription);
            assert_eq!(
                is_offered,
                subscription.has_credit(),
                "subscription {key:?} is offered while it has credit"
            );
        }

        self.readers.check_invariants(state);
        self.check_isolations(state);
        self.check_skips();
        self.check_filters(state);
        for (key, subscription) in &self.closed {
            assert!(!subscription.is_detached(), "detached leases need nobody");
            assert!(
                !subscription.leases.is_empty(),
                "closed subscription {key:?} still holds something"
            );
            assert_eq!(
                self.leases.of(subscription.leases).count(),
                subscription.in_flight as usize,
                "closed subscription {key:?} holds leases"
            );
        }
    }
}
