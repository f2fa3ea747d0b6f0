//! Why a message, an ordering key or a group does not move, as far as state and leases tell. Words for people are the shell's, and so is
//! what only payloads tell: ids, and dead letters. Limits and turns are in `explain_flow.rs`.

use crate::dispatch::eligibility::horizon;
use crate::dispatch::explain_flow::Scope;
use crate::dispatch::group_run::Context;
use crate::dispatch::isolation::{Isolation, is_suspect};
use crate::dispatch::{Dispatch, GroupKey};
use crate::ids::{Millis, Seq, SessionId};
use crate::properties::Priority;
use crate::rate::Rate;
use crate::state::State;

/// Messages that a search for an ordering key looks at, at most; they are in memory.
const LOOKED_AT_MAX: usize = 1_000_000;

/// What is in the way, or what happens instead.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Obstacle {
    /// The queue has no such message, and never had or has no more.
    NotFound,
    /// The group is done with it.
    Settled,
    /// Its time to live has passed, and it is being taken away.
    Expired,
    /// The group's filter has not judged it yet, or must judge others first, or is settling it.
    Filtering,
    /// A consumer has it.
    Leased {
        /// The connection that got it.
        session: SessionId,
        /// The lease outlives the connection.
        is_detached: bool,
        /// 1 for the first delivery.
        attempt: u32,
        /// Until the lease expires.
        remaining_ms: u64,
        /// A suspect: its consumer gets nothing else.
        is_alone: bool,
        /// It waits in its client, as far as the broker knows.
        waits: bool,
    },
    /// The end of its lease is on its way to the disk.
    Settling {
        /// Which delivery ends.
        attempt: u32,
    },
    /// It waits for its next delivery.
    BackingOff {
        /// Deliveries that ended and counted.
        attempts: u32,
        /// Until then.
        remaining_ms: u64,
    },
    /// Another message of its ordering key is first.
    KeyBlocked {
        /// Which.
        by: Seq,
        /// What that one waits for.
        because: Box<Obstacle>,
    },
    /// A suspect, to be delivered alone.
    IsolatedSuspect {
        /// The suspect whose turn it is.
        after: Option<Seq>,
        /// A consumer is kept until it is idle, and so long at most.
        remaining_ms: Option<u64>,
    },
    /// The group has no consumer.
    NoConsumer,
    /// No consumer may hold more than it does.
    NoCredit(Consumers),
    /// After a lease expired nothing was heard from any consumer.
    SilentConsumers(Consumers),
    /// The group has settled too much out of order.
    Paused {
        /// Intervals of settled messages above the floor.
        intervals: u64,
        /// How many the queue allows: its option `max_unsettled`.
        limit: u64,
    },
    /// An operator has paused the deliveries.
    PausedByOperator {
        /// Whose.
        scope: Scope,
        /// Until the pause ends; `None`: an operator must end it.
        remaining_ms: Option<u64>,
    },
    /// The group or the lane has as many leases as it may.
    AtLimit {
        /// Which.
        scope: Scope,
        /// Its leases. They are more than the limit if that was lowered.
        in_flight: u64,
        /// How many it may have.
        limit: u64,
    },
    /// The group or the lane has had as many deliveries as its rate allows.
    OverRate {
        /// Which.
        scope: Scope,
        /// Its rate.
        rate: Rate,
        /// Until the next delivery.
        remaining_ms: u64,
    },
    /// The consumers are busy, and more urgent messages wait.
    LowerPriority {
        /// The message's own.
        priority: Priority,
        /// How many, up to [`AHEAD_COUNTED_MAX`](super::AHEAD_COUNTED_MAX).
        ahead: u64,
    },
    /// The consumers are busy, and other lanes have their turn first.
    OtherLanes {
        /// How many.
        ahead: u64,
        /// The leases of the message's lane.
        in_flight: u64,
    },
    /// Nothing: it goes to the next consumer.
    Ready,
    /// The group has settled everything.
    Idle,
}

/// Why consumers take nothing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Consumers {
    /// Open subscriptions and waiting pulls.
    pub all: u32,
    /// Those that were not heard after a lease of theirs expired.
    pub silent: u32,
    /// Those that have asked for nothing: their prefetch is 0.
    pub paused: u32,
    /// Those that are kept for a suspect.
    pub reserved: u32,
    /// Those that get no messages for now, because messages were recalled from them.
    pub stalled: u32,
    /// What they hold together.
    pub in_flight: u64,
}

impl Obstacle {
    /// Its stable name in kebab case.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Obstacle::NotFound => "not-found",
            Obstacle::Settled => "settled",
            Obstacle::Expired => "expired",
            Obstacle::Filtering => "filtering",
            Obstacle::Leased { .. } => "leased",
            Obstacle::Settling { .. } => "settling",
            Obstacle::BackingOff { .. } => "backing-off",
            Obstacle::KeyBlocked { .. } => "key-blocked",
            Obstacle::IsolatedSuspect { .. } => "isolated-suspect",
            Obstacle::NoConsumer => "no-consumer",
            Obstacle::NoCredit(_) => "no-credit",
            Obstacle::SilentConsumers(_) => "silent-consumers",
            Obstacle::Paused { .. } => "paused",
            Obstacle::PausedByOperator { .. } => "paused-by-operator",
            Obstacle::AtLimit { .. } => "at-limit",
            Obstacle::OverRate { .. } => "over-rate",
            Obstacle::LowerPriority { .. } => "lower-priority",
            Obstacle::OtherLanes { .. } => "other-lanes",
            Obstacle::Ready => "ready",
            Obstacle::Idle => "idle",
        }
    }
}

/// A message that explains a key or a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Head {
    /// Which; none: no message is concerned.
    pub seq: Option<Seq>,
    /// What is in its way, or the group's.
    pub obstacle: Obstacle,
}

impl Dispatch {
    /// What is in the way of one message in a group that exists.
    #[must_use]
    pub fn explain_message(&self, state: &State, now: Millis, key: GroupKey, seq: Seq) -> Obstacle {
        let Some(context @ Context { queue, group, .. }) = Context::of(state, key, now) else { return Obstacle::NotFound };
        let (Some(run), true) = (self.groups.get(&key), seq < queue.next_seq()) else { return Obstacle::NotFound };
        if group.is_settled(seq) {
            return Obstacle::Settled;
        }
        let Some(facts) = queue.messages().get(seq) else { return Obstacle::NotFound };
        if let Some(counter) = run.leased.get(&seq) {
            return self.explain_lease(now, *counter);
        }
        if let Some(obstacle) = run.filter.as_ref().and_then(|filter| filter.explain(context, seq)) {
            return obstacle;
        }
        if facts.is_expired(now) {
            return Obstacle::Expired;
        }
        if let Some(until) = run.backing_off.get(&seq) {
            let attempts = group.attempts().get(&seq).map_or(0, |attempt| attempt.ended);
            return Obstacle::BackingOff { attempts, remaining_ms: until.saturating_sub(now) };
        }
        if let Some(holder) = run.keys.holder(facts.properties.key).filter(|holder| *holder != seq) {
            return Obstacle::KeyBlocked { by: holder, because: Box::new(self.explain_message(state, now, key, holder)) };
        }
        if let Some(obstacle) = run.explain_limits(context, facts.properties.lane) {
            return obstacle;
        }
        let waits_alone = run.suspects.contains_key(&seq) || (run.ready.contains(&seq) && is_suspect(queue, group, seq));
        match run.isolation.filter(|_| waits_alone) {
            Some(Isolation::Running { counter }) => {
                Obstacle::IsolatedSuspect { after: self.leases.get(counter).map(|lease| lease.seq), remaining_ms: None }
            }
            Some(Isolation::Reserved { until, .. }) => {
                Obstacle::IsolatedSuspect { after: None, remaining_ms: Some(until.saturating_sub(now)) }
            }
            None if seq >= horizon(context) && !run.was_delivered(seq) => {
                Obstacle::Paused { intervals: group.settled_intervals() as u64, limit: queue.options.max_unsettled }
            }
            None => match self.explain_consumers(key) {
                Some(busy @ Obstacle::NoCredit(_)) if !waits_alone => run.explain_turn(context, facts.properties).unwrap_or(busy),
                other => other.unwrap_or(Obstacle::Ready),
            },
        }
    }

    /// What is in the way of an ordering key, by its hash: what is in the way of its first message.
    #[must_use]
    pub fn explain_key(&self, state: &State, now: Millis, key: GroupKey, hash: u64) -> Head {
        let nothing = Head { seq: None, obstacle: Obstacle::NotFound };
        let (Some(Context { queue, group, .. }), Some(run)) = (Context::of(state, key, now), self.groups.get(&key)) else { return nothing };
        let fresh = || {
            let mut fresh = run.fresh(queue, group).take(LOOKED_AT_MAX);
            fresh.find(|seq| queue.messages().get(*seq).is_some_and(|facts| facts.properties.key == hash))
        };
        let Some(seq) = run.keys.holder(hash).or_else(fresh) else { return nothing };
        Head { seq: Some(seq), obstacle: self.explain_message(state, now, key, seq) }
    }

    /// What is in the way of a group: of what it would deliver next, or else of the first message that it has not settled.
    #[must_use]
    pub fn explain_group(&self, state: &State, now: Millis, key: GroupKey) -> Head {
        let (Some(context @ Context { queue, group, .. }), Some(run)) = (Context::of(state, key, now), self.groups.get(&key)) else {
            return Head { seq: None, obstacle: Obstacle::NotFound };
        };
        if queue.lag(group) == 0 {
            return Head { seq: None, obstacle: Obstacle::Idle };
        }
        // One that waits for its ordering key is nothing that a consumer could have.
        let fresh = || run.fresh(queue, group).take(LOOKED_AT_MAX).find(|seq| !run.waits_for_key(queue, *seq));
        let next = run.next_in_lanes(context).or(run.ready.first().copied()).or_else(fresh).or(run.suspects.keys().next().copied());
        let seq = next.unwrap_or_else(|| group.ack_floor());
        let lane = queue.messages().get(seq).map_or(0, |facts| facts.properties.lane);
        let next = next.filter(|seq| run.filter.as_ref().is_none_or(|filter| filter.explain(context, *seq).is_none()));
        let obstacle = next.and_then(|_| run.explain_limits(context, lane).or_else(|| self.explain_consumers(key)));
        Head { seq: Some(seq), obstacle: obstacle.unwrap_or_else(|| self.explain_message(state, now, key, seq)) }
    }

    fn explain_lease(&self, now: Millis, counter: u64) -> Obstacle {
        let lease = self.leases.get(counter).expect("the group names leases in force");
        if lease.settling {
            return Obstacle::Settling { attempt: lease.attempt };
        }
        Obstacle::Leased {
            session: lease.subscription.session,
            is_detached: lease.is_detached(),
            attempt: lease.attempt,
            remaining_ms: lease.deadline.saturating_sub(now),
            is_alone: self.groups.get(&lease.group).is_some_and(|run| run.isolation == Some(Isolation::Running { counter })),
            waits: lease.progress.since().is_none(),
        }
    }

    /// Why nobody takes anything, if that is so.
    fn explain_consumers(&self, key: GroupKey) -> Option<Obstacle> {
        let run = self.groups.get(&key)?;
        if run.consumers == 0 {
            return Some(Obstacle::NoConsumer);
        }
        if run.least_loaded().is_some() {
            return None;
        }
        let mut consumers = Consumers::default();
        for subscription in self.subscriptions.values().filter(|subscription| subscription.group == key) {
            consumers.all += 1;
            consumers.silent += u32::from(subscription.silent);
            consumers.paused += u32::from(subscription.bounds.messages == 0);
            consumers.reserved += u32::from(subscription.reserved);
            consumers.stalled += u32::from(subscription.is_skipped());
            consumers.in_flight += u64::from(subscription.in_flight);
        }
        let obstacle = if consumers.silent == consumers.all { Obstacle::SilentConsumers } else { Obstacle::NoCredit };
        Some(obstacle(consumers))
    }
}
