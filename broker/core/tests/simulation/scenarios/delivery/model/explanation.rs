//! Checks that EXPLAIN is truthful.

use qwerq_core::dispatch::{Dispatch, GroupKey, Obstacle, Scope};
use qwerq_core::{Millis, Seq, State};

use super::Model;
use super::suspect::is_suspect;

impl Model {
    /// Checks the obstacle that dispatch reports for a message against the rules, and returns it.
    pub(crate) fn check_explanation(
        &self,
        dispatch: &Dispatch,
        state: &State,
        now: Millis,
        key: GroupKey,
        seq: Seq,
    ) -> Obstacle {
        let given = dispatch.explain_message(state, now, key, seq);
        let queue = &self.queues[&key.queue];
        let group = self.group(key).unwrap();
        let lease = self.leases.iter().find(|lease| lease.group == key && lease.seq == seq);
        let stored = queue.stored.get(&seq);
        let lane = |scope: &Scope| {
            matches!(scope, Scope::Lane | Scope::LaneOfQueue).then(|| stored.unwrap().lane)
        };
        let is_true = match &given {
            Obstacle::NotFound => stored.is_none() && !group.settled.contains(&seq),
            Obstacle::Settled => group.settled.contains(&seq),
            Obstacle::Settling { attempt } => {
                lease.is_some_and(|lease| lease.settling && lease.attempt == *attempt)
            }
            Obstacle::Leased { attempt, remaining_ms, is_alone, .. } => {
                lease.is_some_and(|lease| {
                    let remaining = lease.deadline.saturating_sub(now);
                    !lease.settling
                        && (lease.attempt, remaining, lease.alone)
                            == (*attempt, *remaining_ms, *is_alone)
                })
            }
            Obstacle::Expired => {
                lease.is_none() && stored.is_some_and(|stored| stored.is_expired(now))
            }
            Obstacle::BackingOff { attempts, remaining_ms } => {
                let until = group
                    .attempts
                    .get(&seq)
                    .map(|attempt| (attempt.ended, attempt.not_before.saturating_sub(now)));
                group.waiting.contains(&seq) && until == Some((*attempts, *remaining_ms))
            }
            Obstacle::KeyBlocked { by, .. } => {
                let is_first = queue
                    .stored
                    .get(by)
                    .is_some_and(|first| stored.is_some_and(|stored| stored.key == first.key));
                is_first && *by < seq && !group.settled.contains(by)
            }
            Obstacle::Paused { .. } => queue.pauses(group, seq),
            Obstacle::IsolatedSuspect { .. } => is_suspect(queue, group, seq),
            Obstacle::PausedByOperator { remaining_ms, .. } => {
                let until = queue
                    .paused_until(group, None)
                    .max(queue.paused_until(group, Some(stored.unwrap().lane)));
                now < until && remaining_ms.map_or(Millis::MAX, |ms| now + ms) == until
            }
            Obstacle::AtLimit { scope, in_flight, limit } => {
                (self.in_flight(key, lane(scope)), queue.limits(group, lane(scope)).max_in_flight)
                    == (*in_flight, *limit)
                    && in_flight >= limit
            }
            Obstacle::OverRate { scope, rate, remaining_ms } => {
                queue.limits(group, lane(scope)).rate == Some(*rate)
                    && self.rate_allows_at(key, lane(scope)) == now + remaining_ms
            }
            Obstacle::LowerPriority { priority, ahead } => {
                let higher = queue.unsettled(group).filter(|(seq, other)| {
                    other.priority > *priority && !self.is_leased(key, *seq)
                });
                *priority == stored.unwrap().priority
                    && (1..=u64::try_from(higher.count()).unwrap()).contains(ahead)
            }
            Obstacle::OtherLanes { ahead, in_flight } => {
                let others = queue
                    .unsettled(group)
                    .map(|(_, other)| other.lane)
                    .filter(|lane| *lane != stored.unwrap().lane);
                let others =
                    u64::try_from(others.collect::<std::collections::BTreeSet<_>>().len()).unwrap();
                (1..=others).contains(ahead)
                    && *in_flight == self.in_flight(key, Some(stored.unwrap().lane))
            }
            Obstacle::NoConsumer => self.consumers(key) == 0,
            _ => lease.is_none() && self.consumers(key) > 0,
        };
        assert!(is_true, "{seq} of {key:?} does not move because of {given:?}, which is not so");

        let is_unmoved = !group.settled.contains(&seq) && stored.is_some() && lease.is_none();
        let is_unstopped =
            matches!(given, Obstacle::Ready | Obstacle::NoConsumer | Obstacle::NoCredit(_));
        assert!(
            !is_unstopped || self.opens_at(key, stored.unwrap().lane) <= now,
            "a limit or pause stops {seq} of {key:?}, not {given:?}"
        );

        let must = is_unmoved && stored.is_some_and(|stored| stored.is_expired(now));
        assert!(
            !must || given == Obstacle::Expired,
            "{seq} of {key:?} has expired, and not {given:?}"
        );
        given
    }
}
