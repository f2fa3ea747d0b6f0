//! [`LaneCensus`]: counts the messages of each lane of a queue, and finds the largest lanes.
//!
//! These counts are not maintained, so it reads the columns of all stored messages. It works in
//! steps, and messages may be added or removed in between. It knows lanes by their hashes only. The
//! broker's `shard/inspect/lanes.rs` reads their names. Very many lanes are counted in several
//! passes, so that the count also works when memory is short.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::dispatch::{Dispatch, GroupKey};
use crate::group::Group;
use crate::ids::{Millis, Seq};
use crate::queue::Queue;

/// One pass over the messages counts about this many lanes, which takes 7 MB.
const LANES_PER_PASS: usize = 65_536;

/// More lanes than fit into this many passes make each pass larger, which bounds the time.
const PASSES_MAX: usize = 64;

/// The message counts of one lane.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LaneCount {
    /// The hash of its name.
    pub lane: u64,
    /// Messages that at least one of the groups has neither settled nor leased.
    pub waiting: u64,
    /// Leases of all the groups.
    pub in_flight: u64,
    /// When the oldest waiting message arrived or became due.
    pub oldest_at: Option<Millis>,
    /// Its newest and its oldest message. Their stored forms have the lane's name.
    pub samples: [Seq; 2],
}

impl LaneCount {
    /// Returns its sort key: the largest lane first, then the lane with the oldest message.
    fn rank(&self) -> Rank {
        (Reverse(self.waiting + self.in_flight), self.samples[1], self.lane)
    }
}

type Rank = (Reverse<u64>, Seq, u64);

/// A count in progress.
#[derive(Debug)]
pub struct LaneCensus {
    /// `next..end` are the positions still to be counted. Later messages are left out, so that the
    /// count terminates.
    next: Seq,
    end: Seq,
    /// The current pass counts the lanes whose hash leaves this remainder when divided by `passes`.
    pass: u64,
    passes: u64,
    limit: usize,
    /// The lanes that are listed regardless of their size.
    wanted: BTreeSet<u64>,
    /// A tree rather than a hash table, because it grows without moving all its entries in one
    /// step.
    counted: BTreeMap<u64, LaneCount>,
    largest: BTreeMap<Rank, LaneCount>,
    of_wanted: BTreeMap<Rank, LaneCount>,
    total: u64,
}

impl LaneCensus {
    /// Begins to count the messages that `queue` has now. The result has the `limit` largest lanes,
    /// and those in `wanted`.
    #[must_use]
    pub fn new(queue: &Queue, limit: usize, wanted: BTreeSet<u64>) -> LaneCensus {
        let (counted, largest, of_wanted) = Default::default();
        LaneCensus {
            next: 0,
            end: queue.next_seq(),
            pass: 0,
            passes: queue.stored_lanes.lanes().div_ceil(LANES_PER_PASS).clamp(1, PASSES_MAX) as u64,
            limit,
            wanted,
            counted,
            largest,
            of_wanted,
            total: 0,
        }
    }

    /// Continues the count for about `work` lookups. It counts for `groups`; if there are none,
    /// every message is waiting. When it has finished, it returns the lanes, largest first, and the
    /// total number of lanes.
    pub fn step(
        &mut self,
        queue: &Queue,
        groups: &[&Group],
        dispatch: &Dispatch,
        work: usize,
    ) -> Option<(Vec<LaneCount>, u64)> {
        let mut done = 0;
        while done < work {
            if let Some(seq) = queue.messages().next_at(self.next).filter(|seq| *seq < self.end) {
                if self.is_in_pass(queue, seq) {
                    self.count(queue, groups, dispatch, seq);
                    done += groups.len();
                }
                self.next = seq + 1;
            } else if let Some((_, count)) = self.counted.pop_first() {
                self.choose(count);
            } else if self.pass + 1 < self.passes {
                self.pass += 1;
                self.next = 0;
            } else {
                return Some(self.finish());
            }
            done += 1;
        }
        None
    }

    fn is_in_pass(&self, queue: &Queue, seq: Seq) -> bool {
        let lane = || queue.messages().get(seq).map(|meta| meta.properties.lane);
        self.passes == 1 || lane().is_some_and(|lane| lane % self.passes == self.pass)
    }

    fn count(&mut self, queue: &Queue, groups: &[&Group], dispatch: &Dispatch, seq: Seq) {
        let mut waits = groups.is_empty();
        let mut leases = 0;
        for group in groups.iter().filter(|group| !group.is_settled(seq)) {
            let is_leased = dispatch.has_lease(GroupKey { queue: queue.id, group: group.id }, seq);
            waits |= !is_leased;
            leases += u64::from(is_leased);
        }

        let Some(meta) = queue.messages().get(seq).filter(|_| waits || leases > 0) else { return };
        let lane = meta.properties.lane;
        let count = self.counted.entry(lane).or_insert(LaneCount {
            lane,
            samples: [seq; 2],
            ..LaneCount::default()
        });
        count.waiting += u64::from(waits);
        count.in_flight += leases;
        count.oldest_at = count.oldest_at.or(waits.then_some(meta.at));
        count.samples[0] = seq;
    }

    fn choose(&mut self, count: LaneCount) {
        self.total += 1;
        if self.wanted.remove(&count.lane) {
            self.of_wanted.insert(count.rank(), count);
        }
        self.largest.insert(count.rank(), count);
        if self.largest.len() > self.limit {
            self.largest.pop_last();
        }
    }

    fn finish(&mut self) -> (Vec<LaneCount>, u64) {
        self.largest.append(&mut self.of_wanted);
        let empty =
            self.wanted.iter().map(|lane| LaneCount { lane: *lane, ..LaneCount::default() });
        (
            self.largest.values().copied().chain(empty).collect(),
            self.total + self.wanted.len() as u64,
        )
    }
}
