//! Checks the invariants of lanes, priorities and queue limits, which every fourth seed enables.
//!
//! It sees only what clients could see, and when a shard has opened leases. It knows nothing of
//! dispatch. A broken rule is a panic.

use std::collections::BTreeMap;
use std::time::Duration;

use qwerq_core::{QueueOptions, Rate, SessionId};
use qwerq_proto::wire;

use super::ledger::Number;

const MAX_IN_FLIGHT: u64 = 3;
const LANE_MAX_IN_FLIGHT: u64 = 2;
const RATE: Rate = Rate { count: 8, span_ms: 1_000 };
const LANE_RATE: Rate = Rate { count: 2, span_ms: 400 };

/// How long the consumers' leases last.
pub(super) const LEASE_MS: u64 = 1_500;

/// Adds the limits to a queue's options.
pub(super) fn limited(options: QueueOptions) -> QueueOptions {
    QueueOptions {
        max_in_flight: MAX_IN_FLIGHT,
        lane_max_in_flight: LANE_MAX_IN_FLIGHT,
        rate: Some(RATE),
        lane_rate: Some(LANE_RATE),
        ..options
    }
}

/// The lane and the priority of a message. They do not depend on its ordering key, so the order of
/// a key must win against both.
pub(super) fn lane_and_priority(number: Number) -> (&'static str, Option<u32>) {
    let pick = |among: u64| usize::try_from((number + number / 1_000) % among).expect("small");
    (["large", "large", "", "large", "small"][pick(5)], [None, Some(9), Some(0)][pick(3)])
}

/// Returns the shortest true duration of a span that a node's clock measures as `ms`.
fn at_least(ms: u64) -> Duration {
    Duration::from_millis(ms) * 9 / 10
}

/// The deliveries of a run.
#[derive(Default)]
pub(super) struct Limits {
    /// The leases that are certainly still held, with their session and earliest expiry.
    leases: BTreeMap<Number, (SessionId, Duration)>,
    /// Each delivery with the earliest time at which its lease may have begun.
    deliveries: Vec<(Number, Duration)>,
    /// Sessions that have ended, or are about to.
    closed: Vec<SessionId>,
}

impl Limits {
    /// Records and checks a delivery that leaves a node at `now`. Its lease began at `since` or
    /// later.
    pub(super) fn delivers(
        &mut self,
        number: Number,
        message: &wire::Delivered,
        to: SessionId,
        since: Duration,
        now: Duration,
    ) {
        let (lane, priority) = lane_and_priority(number);
        assert_eq!((message.lane.as_str(), message.priority), (lane, priority), "message {number}");
        self.leases.insert(number, (to, since + at_least(LEASE_MS)));
        self.leases.retain(|_, (session, until)| now < *until && !self.closed.contains(session));
        self.deliveries.push((number, since));
        for (scope, max_in_flight, rate) in
            [(None, MAX_IN_FLIGHT, RATE), (Some(lane), LANE_MAX_IN_FLIGHT, LANE_RATE)]
        {
            let counts =
                |number: Number| scope.is_none_or(|lane| lane_and_priority(number).0 == lane);
            let leased: Vec<_> = self.leases.keys().filter(|number| counts(**number)).collect();
            assert!(
                leased.len() as u64 <= max_in_flight,
                "messages {leased:?} are in flight at once; lane: {scope:?}"
            );
            let mut recent = self.deliveries.iter().rev().filter(|(number, _)| counts(*number));
            if let Some((first, then)) = recent.nth(rate.count as usize) {
                assert!(
                    now - *then >= at_least(rate.span_ms),
                    "the deliveries from message {first} to {number} exceed {rate:?}; lane: \
                     {scope:?}"
                );
            }
        }
    }

    /// Records that a consumer asks to end the lease of a message.
    pub(super) fn releases(&mut self, number: Number) {
        self.leases.remove(&number);
    }

    /// Records that a node is about to notice a closed connection.
    pub(super) fn closes(&mut self, session: SessionId) {
        self.closed.push(session);
    }

    /// Records a new leadership, which starts without leases. The rate limits carry over.
    pub(super) fn changes_leader(&mut self) {
        self.leases.clear();
    }
}
