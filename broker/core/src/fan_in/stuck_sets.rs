//! [`StuckSets`]: finds the sets that cannot complete before their deadline, because parts are lost
//! or were never published.
//!
//! The leader walks through all open sets in small steps, so reading the result costs nothing. It
//! changes no state.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::Range;

use crate::delayed::DelayedKey;
use crate::entry::Applied;
use crate::fan_in::relation::Set;
use crate::ids::{Millis, QueueId};
use crate::queue::Queue;
use crate::state::State;
use crate::state::rosters::PartStatus;

/// The number of queues, sets and parts that one step examines.
const EXAMINED_AT_ONCE: u32 = 1_000;

/// The time between two steps.
const STEP_MS: u64 = 50;

/// The time between two passes while no entry is applied.
const IDLE_PASS_MS: u64 = 60_000;

/// A set that lacks only unpublished parts counts as abandoned by its publisher after this long
/// without a new part.
const ABANDONED_MS: u64 = 10 * 60_000;

/// The parts of a set that have not ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MissingParts {
    /// Parts that their group can still settle.
    pub queued: u32,
    /// Parts that were removed or skipped without an outcome.
    pub lost: u32,
    /// Parts that were never published.
    pub unpublished: u32,
}

impl MissingParts {
    /// Counts the missing parts of the message at `waiting`. Returns `None` unless it waits for a
    /// set with a roster.
    #[must_use]
    pub fn of(state: &State, queue: &Queue, waiting: DelayedKey) -> Option<MissingParts> {
        let set = queue.relations.set(waiting).filter(|set| set.has_roster)?;
        let mut missing = MissingParts::default();
        missing.count(state, queue, waiting, &set, 0..set.tally().count);
        Some(missing)
    }

    fn count(
        &mut self,
        state: &State,
        queue: &Queue,
        waiting: DelayedKey,
        set: &Set,
        indexes: Range<u32>,
    ) {
        for index in indexes.filter(|index| set.outcome(*index).is_none()) {
            match state.member(queue, waiting, set, index) {
                None => self.unpublished += 1,
                Some((_, PartStatus::Lost)) => self.lost += 1,
                Some(_) => self.queued += 1,
            }
        }
    }
}

/// The state and the results of the search.
#[derive(Debug, Default)]
pub struct StuckSets {
    /// The queues that may have open sets, each with the result of its last walk.
    queues: BTreeMap<QueueId, Findings>,
    walk: Option<Walk>,
    /// An entry was applied since the last pass began.
    is_stale: bool,
    last_step: Millis,
}

#[derive(Debug, Default)]
struct Findings {
    stuck: BTreeMap<DelayedKey, MissingParts>,
    /// For each set that lacks only unpublished parts, their number and when it last changed.
    idle: BTreeMap<DelayedKey, (u32, Millis)>,
}

/// The walk through one queue.
#[derive(Debug)]
struct Walk {
    queue: QueueId,
    /// The set and the index to examine next.
    waiting: DelayedKey,
    index: u32,
    missing: MissingParts,
    findings: Findings,
}

impl StuckSets {
    /// Starts the search for stuck sets when this node becomes the leader.
    #[must_use]
    pub fn new(state: &State) -> StuckSets {
        let queues = state
            .queues()
            .filter(|queue| may_have_sets(queue))
            .map(|queue| (queue.id, Findings::default()));
        StuckSets { queues: queues.collect(), is_stale: true, ..StuckSets::default() }
    }

    /// Schedules another pass after an entry was applied.
    #[inline]
    pub fn applied(&mut self, state: &State, applied: &Applied) {
        self.is_stale = true;
        if let Applied::Published { queue, .. } = applied
            && state.queue(*queue).is_some_and(may_have_sets)
        {
            self.queues.entry(*queue).or_default();
        }
    }

    /// Returns the stuck sets of a queue as of the last walk, earliest deadline first.
    pub fn of<'a>(
        &'a self,
        queue: &'a Queue,
    ) -> impl Iterator<Item = (DelayedKey, MissingParts)> + 'a {
        let found = self.queues.get(&queue.id).into_iter().flat_map(|findings| &findings.stuck);
        found
            .map(|(waiting, missing)| (*waiting, *missing))
            .filter(|(waiting, _)| queue.relations.row(*waiting).is_some())
    }

    /// Returns the number of stuck sets in a queue. It may include sets that have become due since
    /// the last walk.
    #[must_use]
    pub fn count(&self, queue: &Queue) -> u64 {
        self.of(queue).next().map_or(0, |_| self.queues[&queue.id].stuck.len() as u64)
    }

    /// Returns the next time at which [`StuckSets::step`] has work.
    #[must_use]
    pub fn next_step(&self) -> Option<Millis> {
        let pause = if self.is_stale || self.walk.is_some() { STEP_MS } else { IDLE_PASS_MS };
        (!self.queues.is_empty()).then_some(self.last_step + pause)
    }

    /// Examines the next parts, if a step is due.
    pub fn step(&mut self, state: &State, now: Millis) {
        if self.next_step().is_none_or(|at| at > now) {
            return;
        }
        self.last_step = now;
        if self.walk.is_none() {
            self.is_stale = false;
            self.walk = self.queues.keys().next().copied().map(Walk::new);
        }

        let mut budget = EXAMINED_AT_ONCE;
        while budget > 0
            && let Some(walk) = &mut self.walk
        {
            budget -= 1;
            let id = walk.queue;
            match state.queue(id).filter(|queue| may_have_sets(queue)) {
                Some(queue) if walk.advance(state, queue, &self.queues[&id], now, &mut budget) => {
                    continue;
                }
                Some(_) => self.queues.insert(id, std::mem::take(&mut walk.findings)),
                None => self.queues.remove(&id),
            };
            self.walk =
                self.queues.range((Excluded(id), Unbounded)).next().map(|(id, _)| Walk::new(*id));
        }
    }
}

impl Walk {
    fn new(queue: QueueId) -> Walk {
        Walk {
            queue,
            waiting: DelayedKey::AFTER_POSITIONS,
            index: 0,
            missing: MissingParts::default(),
            findings: Findings::default(),
        }
    }

    fn go_to(&mut self, waiting: DelayedKey) {
        self.waiting = waiting;
        self.index = 0;
        self.missing = MissingParts::default();
    }

    /// Examines up to `budget` parts of the next set. Returns `false` at the end of the queue.
    fn advance(
        &mut self,
        state: &State,
        queue: &Queue,
        before: &Findings,
        now: Millis,
        budget: &mut u32,
    ) -> bool {
        let Some(waiting) = queue.relations.places(self.waiting).next() else { return false };
        if waiting != self.waiting {
            self.go_to(waiting);
        }
        if let Some(set) = queue.relations.set(waiting).filter(|set| set.has_roster) {
            let end = set.tally().count.min(self.index + *budget);
            self.missing.count(state, queue, waiting, &set, self.index..end);
            *budget -= end - self.index;
            self.index = end;
            if end < set.tally().count {
                return true;
            }
            self.judge(before, now);
        }
        self.go_to(DelayedKey { number: waiting.number + 1, ..waiting });
        true
    }

    /// Decides whether the set that was just counted is stuck.
    fn judge(&mut self, before: &Findings, now: Millis) {
        let MissingParts { queued, lost, unpublished } = self.missing;
        let mut is_stuck = lost > 0;
        if queued == 0 && unpublished > 0 {
            let unchanged =
                before.idle.get(&self.waiting).filter(|(count, _)| *count == unpublished);
            let since = unchanged.map_or(now, |(_, since)| *since);
            self.findings.idle.insert(self.waiting, (unpublished, since));
            is_stuck |= now >= since + ABANDONED_MS;
        }
        if is_stuck {
            self.findings.stuck.insert(self.waiting, self.missing);
        }
    }
}

fn may_have_sets(queue: &Queue) -> bool {
    !queue.relations.is_empty() && queue.delayed.count() > 0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::{Item, Publish};
    use crate::{Body, Entry, MessageId, NewRelation, Properties, QueueOptions};

    #[test]
    fn a_large_set_whose_publisher_has_stopped_is_stuck_after_ten_minutes() {
        let mut state = State::default();
        state.apply(Entry {
            now: 1,
            body: state.create_queue("reports", QueueOptions::for_new_queues()),
        });
        let mut set = Set::new(MessageId([7; 16]), 2_500, "", &[]).unwrap();
        set.has_roster = true;
        let relation = Some(Box::new(NewRelation { latest: 0, set: Some(set), part: None }));
        let item = Item {
            size: 1,
            properties: Properties::PLAIN,
            due: 1 << 40,
            stored: 0..1,
            dedup: None,
            delay_key: Some("k".into()),
            relation,
            uniqueness: None,
        };
        state.apply(Entry {
            now: 1,
            body: Body::Publish(Publish { queue: QueueId(0), items: vec![item] }),
        });

        let queue = state.queue(QueueId(0)).unwrap();
        let mut search = StuckSets::new(&state);
        while search.count(queue) == 0 {
            search.step(&state, search.next_step().unwrap());
            assert!(search.last_step < ABANDONED_MS + 2 * IDLE_PASS_MS);
        }

        assert!(search.last_step >= ABANDONED_MS);
        assert_eq!(
            search.of(queue).next().unwrap().1,
            MissingParts { queued: 0, lost: 0, unpublished: 2_500 }
        );
    }
}
