//! Finds what fills a queue, in the unit of the limit that it has reached.
//!
//! A group is named only if its backlog takes at least half of what that limit counts, because
//! users may delete the group that an error names.

use std::cmp::Reverse;
use std::ops::Range;

use crate::admit::rejection::Obstacle;
use crate::dispatch::Held;
use crate::group::Group;
use crate::ids::Seq;
use crate::options::{Mode, QueueOptions};
use crate::queue::Queue;

/// All groups of a queue together measure about this many runs of unsettled messages. The others
/// are extrapolated.
const RUNS_MAX: usize = 4_096;

/// The number of runs that each group may measure, however many groups there are.
const RUNS_OF_GROUP_MIN: usize = 16;

/// A limit on the size of a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Limit {
    /// `max_messages`.
    Messages,
    /// `max_bytes`.
    Bytes,
}

impl Limit {
    /// Returns the name of its option.
    #[must_use]
    pub fn option(self) -> &'static str {
        match self {
            Limit::Messages => "max_messages",
            Limit::Bytes => "max_bytes",
        }
    }

    /// Returns its value, which is 0 for no limit.
    #[must_use]
    pub fn value(self, options: &QueueOptions) -> u64 {
        self.of(Held { messages: options.max_messages, bytes: options.max_bytes })
    }

    /// Returns a usage in its unit.
    #[must_use]
    pub fn of(self, usage: Held) -> u64 {
        match self {
            Limit::Messages => usage.messages,
            Limit::Bytes => usage.bytes,
        }
    }
}

impl Queue {
    /// Returns the reason why a publish exceeds a limit.
    pub(super) fn obstacle(&self, limit: Limit) -> Obstacle {
        if self.options.mode == Mode::Stream && !self.options.evicts_settled() {
            Obstacle::Stream
        } else if 2 * limit.of(self.counted()) < limit.value(&self.options) {
            Obstacle::Burst
        } else {
            self.largest_share(limit)
        }
    }

    /// Returns what takes at least half of the queue, in the unit of a limit. A stream's settled
    /// events do not count.
    #[must_use]
    pub fn largest_share(&self, limit: Limit) -> Obstacle {
        let is_stream = self.options.mode == Mode::Stream;
        let total = limit.of(if is_stream { self.never_settled() } else { Held::by(self) });
        let is_most = |share: u64| share > 0 && 2 * share >= total;
        let delayed = Held { messages: self.delayed.count(), bytes: self.delayed.bytes() };
        if is_most(limit.of(delayed)) {
            return Obstacle::Delayed;
        }
        if is_most(limit.of(self.held_back())) {
            return Obstacle::HeldBack;
        }

        // Among equal backlogs, the group with the oldest message is the slowest.
        let backlogs = self.groups.values().map(|group| (self.backlog(group, limit), group));
        match backlogs.min_by_key(|(backlog, group)| (Reverse(*backlog), group.floor)) {
            None => Obstacle::NoGroup,
            Some((backlog, group)) if is_most(backlog) => Obstacle::Group(group.name.clone()),
            Some(_) => Obstacle::Mixed,
        }
    }

    /// Returns how much a group's unsettled messages count toward a limit.
    fn backlog(&self, group: &Group, limit: Limit) -> u64 {
        // The messages between settled ones may be unlike those that follow the last of them.
        let newest = group.settled_end().max(group.floor)..self.next_seq;
        let newest_count = newest.end - newest.start;
        let older_count = self.lag(group) - newest_count;
        self.measure(group, group.floor..newest.start, older_count, limit)
            + self.measure(group, newest, newest_count, limit)
    }

    /// Returns how much the `count` unsettled messages of a group in `seqs` count toward a limit.
    fn measure(&self, group: &Group, mut seqs: Range<Seq>, count: u64, limit: Limit) -> u64 {
        let replayed = self.replayed_events();
        let mut examined = 0;
        let mut amount = 0;
        for _ in 0..(RUNS_MAX / self.groups.len()).max(RUNS_OF_GROUP_MIN) {
            let start = group.next_unsettled(seqs.start);
            if start >= seqs.end {
                return amount;
            }

            let mut end = group.settled.next_start(start).unwrap_or(Seq::MAX).min(seqs.end);
            if let Some(run) = replayed.and_then(|replayed| replayed.find(start)) {
                end = end.min(run.end);
            } else {
                end = end.min(replayed.and_then(|it| it.next_start(start)).unwrap_or(Seq::MAX));
                amount += match limit {
                    Limit::Messages => end - start,
                    Limit::Bytes => self.messages.bytes_in(start..end),
                };
            }
            examined += end - start;
            seqs.start = end;
        }
        let estimate = u128::from(amount) * u128::from(count) / u128::from(examined);
        u64::try_from(estimate).unwrap_or(u64::MAX)
    }
}
