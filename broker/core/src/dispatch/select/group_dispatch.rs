//! [`GroupDispatch`]: the volatile state of one group. It tracks where each message is, and which
//! consumers have credit.
//!
//! An unsettled message is in one state: beyond the cursor, behind its ordering key, in its lane,
//! behind a leased copy, leased, backing off, or a suspect. The other files move it towards a
//! consumer. This one handles its return and its settlement.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::{FxHashMap, FxHashSet};

use crate::collections::seq_map::SeqMap;
use crate::dispatch::Gaps;
use crate::dispatch::select::budget::StepBudget;
use crate::dispatch::select::copies::Copies;
use crate::dispatch::select::eligibility::unsettled;
use crate::dispatch::select::failed_batches::FailedBatches;
use crate::dispatch::select::filtering::Filtering;
use crate::dispatch::select::history::Histories;
use crate::dispatch::select::keys::{KeyBatches, Keys};
use crate::dispatch::select::lanes::{Lanes, Slot};
use crate::dispatch::select::line::PlaceInLine;
use crate::dispatch::select::meter::Meter;
use crate::dispatch::select::offers::Offers;
use crate::dispatch::select::returns::Returns;
use crate::dispatch::select::runs::Runs;
use crate::dispatch::select::suspects::{Isolation, Suspect};
use crate::dispatch::throughput::GroupThroughput;
use crate::group::Group;
use crate::ids::{Millis, Seq, SessionId, SubscriptionKey};
use crate::messages::properties::Priority;
use crate::queue::Queue;

/// The maximum number of settled messages to skip at once when an ordering key is passed on.
const WAITERS_SKIPPED_MAX: u64 = 256;

/// The number of keys that a purge releases at once. Later steps release the others.
const RELEASED_AT_ONCE: u64 = 4_096;

/// The volatile state of a group. Variables of this type are called `live`, to distinguish them
/// from the durable [`Group`].
#[derive(Debug, Default)]
pub(crate) struct GroupDispatch {
    /// The first message that was not examined yet.
    pub(crate) cursor: Seq,
    pub(crate) keys: Keys,
    pub(crate) batches: KeyBatches,
    pub(crate) runs: Runs,
    pub(crate) failed: FailedBatches,
    pub(crate) copies: Copies,
    /// For each lane, the last retry delivered to a pull with receipts, and the final retry of that
    /// round.
    pub(crate) rounds: FxHashMap<Slot, (PlaceInLine, PlaceInLine)>,
    pub(crate) lanes: Lanes,
    /// The epoch and counter of the last lease before the latest seek. Receipts up to that lease
    /// are invalid.
    pub(crate) sought_after: (u64, u64),
    /// The progress of its filter, if it has one.
    pub(crate) filter: Option<Box<Filtering>>,
    /// The position at which the group started. It skipped the messages below.
    pub(crate) skipped_below: Seq,
    /// Its former filters evaluated only messages below this position.
    pub(crate) formerly_judged_below: Seq,
    /// Messages behind the cursor that are no longer settled, until they are sorted.
    pub(crate) reopened: BTreeSet<Seq>,
    /// Messages that were delivered before, and wait for a consumer again.
    pub(crate) ready: BTreeSet<Seq>,
    /// The subset of `ready` that is not sorted into lanes yet.
    pub(crate) returned: Vec<Seq>,
    pub(crate) returns: Returns,
    /// Messages that wait to be delivered alone, or in a part of a crashed batch.
    pub(crate) suspects: BTreeMap<Seq, Suspect>,
    /// The search for the next suspect starts here, and wraps around.
    pub(crate) suspects_from: Seq,
    /// Messages that have lost at most this many attempts in a row are cleared; see `suspects.rs`.
    pub(crate) cleared_attempts: u8,
    pub(crate) isolation: Option<Isolation>,
    /// Leased messages and their lease's counter.
    pub(crate) leased: SeqMap<u64>,
    /// Messages whose claimable leases were restored, or that were delivered before a
    /// [rewind](GroupDispatch::rewind). The cursor skips them even after a release.
    pub(crate) restored: BTreeSet<Seq>,
    /// Messages that wait for their retry, and until when. There may be millions, and a hash table
    /// that doubles would need more memory at once than the limit leaves.
    pub(crate) backing_off: BTreeMap<Seq, Millis>,
    /// The named lanes of messages whose delivery has ended. Pinning a lane preserves its turn.
    pub(crate) pinned_lanes: BTreeMap<Seq, Slot>,
    pub(crate) histories: Histories,
    /// The earliest time of the next search for messages that wait in a busy consumer.
    pub(crate) next_search: Millis,
    /// Expired messages whose removal is proposed but not durable yet.
    pub(crate) leaving: FxHashSet<Seq>,
    /// The number of messages that retention removed since the last delivery.
    pub(crate) skipped: u64,
    /// The unsettled messages whose deliveries reported a gap, and its size.
    pub(crate) reported_gaps: BTreeMap<Seq, u64>,
    pub(crate) gaps: Gaps,
    /// Every message below this position is settled or was delivered.
    pub(crate) delivered_below: Cell<Seq>,
    /// When the group began to fall behind, if it is late. `inspect/symptoms.rs` maintains it.
    pub(crate) behind_since: Cell<Option<Millis>>,
    /// Measures the delivery rate of the whole group.
    pub(crate) meter: Meter,
    /// See [`is_controlled`](crate::dispatch::consumers::adaptive::is_controlled).
    pub(crate) is_controlled: bool,
    /// A lower bound for the priority of its recallable leases, or `None` if it has had no such
    /// lease.
    pub(crate) lowest_leased: Option<Priority>,
    /// The last urgent message that found no consumer with credit, and when it began to wait.
    pub(crate) urgent: Option<(Seq, Millis)>,
    pub(crate) step: StepBudget,
    /// When a rate limit or a pause allows the next delivery.
    pub(crate) wakes_at: Option<Millis>,
    pub(crate) consumers: u32,
    /// When its last consumer left.
    pub(crate) idle_since: Option<Millis>,
    /// Whether it was created since startup and has never had a consumer.
    pub(crate) is_new: bool,
    /// The connection of the consumer that left last.
    pub(crate) last_consumer: Option<SessionId>,
    pub(crate) settled: GroupThroughput,
    /// Whether the group is in the list of runnable groups.
    pub(crate) queued: bool,
    /// Consumers with credit.
    pub(crate) offers: Offers,
}

impl GroupDispatch {
    /// Creates the state of a group that starts at `floor`.
    pub(crate) fn new(floor: Seq) -> GroupDispatch {
        GroupDispatch { cursor: floor, skipped_below: floor, ..GroupDispatch::default() }
    }

    /// Returns the consumer with credit that holds the fewest leases.
    pub(crate) fn least_loaded(&self) -> Option<SubscriptionKey> {
        self.offers.first().map(|(.., key)| key)
    }

    /// Returns the consumers with credit, least loaded first.
    pub(crate) fn offered(&self) -> impl Iterator<Item = SubscriptionKey> {
        self.offers.iter().map(|(.., key)| key)
    }

    /// Returns a consumer that has credit and no leases.
    pub(crate) fn idle(&self) -> Option<SubscriptionKey> {
        self.offers.first().filter(|(in_flight, ..)| *in_flight == 0).map(|(.., key)| key)
    }

    /// Whether a suspect waits or a consumer is reserved for one, and no suspect is leased.
    pub(crate) fn may_isolate(&self) -> bool {
        match self.isolation {
            None => !self.suspects.is_empty(),
            Some(Isolation::Reserved { .. }) => true,
            Some(Isolation::Running { .. }) => false,
        }
    }

    /// Ends the isolation if this is the lease of the isolated suspect, and returns whether it was.
    pub(crate) fn end_isolation(&mut self, counter: u64) -> bool {
        let ended = self.isolation == Some(Isolation::Running { counter });
        if ended {
            self.isolation = None;
        }
        ended
    }

    /// Sorts the group again after a change to the limits of lanes or to the set of suspects.
    pub(crate) fn review(&mut self) {
        self.ready.extend(std::mem::take(&mut self.suspects).into_keys());
        self.returned = self.ready.iter().copied().collect();
        self.lanes.review_all();
    }

    /// Keeps a message's lane allocated after its delivery has ended.
    pub(crate) fn pin_lane(&mut self, seq: Seq, lane: Slot) {
        if lane != Slot::UNNAMED && self.pinned_lanes.insert(seq, lane).is_none() {
            self.lanes.pin(lane);
        }
    }

    /// Makes a previously delivered message available for redelivery.
    pub(crate) fn requeue(&mut self, seq: Seq) {
        if self.ready.insert(seq) {
            self.returned.push(seq);
        }
    }

    /// Drops all state of a settled message. Returns the time of its retry, if it was backing off.
    pub(crate) fn forget(&mut self, seq: Seq, group: &Group) -> Option<Millis> {
        self.forget_copy(seq);
        self.histories.forget(seq);
        self.returns.forget(seq);
        if !self.failed.part_ends.is_empty() {
            self.failed.part_ends.remove(&seq);
        }
        if !self.reported_gaps.is_empty() {
            self.reported_gaps.remove(&seq);
        }

        if !self.restored.is_empty() {
            self.restored.remove(&seq);
        }

        if !self.ready.is_empty() {
            self.ready.remove(&seq);
        }

        if !self.suspects.is_empty() {
            self.suspects.remove(&seq);
        }
        if !self.leaving.is_empty() {
            self.leaving.remove(&seq);
        }

        if !self.pinned_lanes.is_empty()
            && let Some(lane) = self.pinned_lanes.remove(&seq)
        {
            self.lanes.unpin(lane);
        }

        if !self.batches.is_empty() {
            self.leave_batch(seq);
        }
        if !self.keys.is_empty() {
            self.unlock_key_of(seq, group);
        }
        if self.backing_off.is_empty() { None } else { self.backing_off.remove(&seq) }
    }

    /// Passes the key of a settled message to the next unsettled one, which joins its lane. Returns
    /// how many messages it has examined.
    fn unlock_key_of(&mut self, mut seq: Seq, group: &Group) -> u64 {
        for examined in 1..=WAITERS_SKIPPED_MAX {
            let Some((next, lane)) = self.keys.pass_on(seq) else { return examined };
            seq = next.seq();
            if !group.is_settled(seq) {
                if self.batches.has(seq) {
                    self.resume(seq);
                } else {
                    self.lanes.add_new(lane, next);
                }
                self.lanes.unpin(lane);
                return examined;
            }
            self.lanes.unpin(lane);
        }
        self.keys.mark_stale(seq);
        WAITERS_SKIPPED_MAX
    }

    /// Releases the keys of settled messages until it has examined `budget` messages. Returns the
    /// remaining budget.
    pub(crate) fn release_stale_keys(&mut self, group: &Group, mut budget: u64) -> u64 {
        while budget > 0
            && let Some(seq) = self.keys.next_stale()
        {
            budget = budget.saturating_sub(self.unlock_key_of(seq, group));
        }
        budget
    }

    /// Drops the state of all messages below `to`, which `group` has settled. Returns the cancelled
    /// retries.
    pub(crate) fn forget_below(&mut self, to: Seq, group: &Group) -> Vec<(Seq, Millis)> {
        self.forget_copies_below(to);
        self.returns.forget_below(to);
        self.histories.forget_below(to);
        self.failed.part_ends = self.failed.part_ends.split_off(&to);
        self.reported_gaps = self.reported_gaps.split_off(&to);
        self.restored = self.restored.split_off(&to);
        self.cursor = self.cursor.max(to);
        self.lanes.may_hold_settled = true;
        self.ready = self.ready.split_off(&to);
        self.reopened = self.reopened.split_off(&to);
        self.suspects = self.suspects.split_off(&to);
        self.leaving.retain(|seq| *seq >= to);
        self.batches.forget_below(to);
        if let Some(filter) = &mut self.filter {
            filter.forget_below(to);
        }
        let void: Vec<_> = self.backing_off.extract_if(..to, |_, _| true).collect();
        for (_, lane) in self.pinned_lanes.extract_if(..to, |_, _| true) {
            self.lanes.unpin(lane);
        }

        self.keys.mark_stale_below(to);
        self.release_stale_keys(group, RELEASED_AT_ONCE);
        void
    }

    /// Resets the group to `floor`, once its lanes are retired. Consumers and rate meters stay.
    pub(crate) fn restart(&mut self, floor: Seq) {
        let former = std::mem::take(self);
        *self = GroupDispatch {
            lanes: former.lanes,
            gaps: former.gaps,
            meter: former.meter,
            is_controlled: former.is_controlled,
            wakes_at: former.wakes_at,
            consumers: former.consumers,
            idle_since: former.idle_since,
            is_new: former.is_new,
            last_consumer: former.last_consumer,
            settled: former.settled,
            queued: former.queued,
            offers: former.offers,
            ..GroupDispatch::new(floor)
        };
    }

    /// Panics if the counts disagree. `leases` yields the lane of each of the group's leases.
    pub(crate) fn check_invariants(&self, leases: impl Iterator<Item = Slot>) {
        self.lanes.check_invariants(leases, self.keys.waiting() + self.pinned_lanes.len() as u64);
        self.check_batches();
        self.check_runs();
        for seq in &self.returns.pending {
            assert!(self.leased.contains_key(seq), "{seq} is about to return, so it is leased");
        }
    }

    /// Returns the messages that the cursor has not passed, in order.
    pub(crate) fn fresh<'a>(
        &self,
        queue: &Queue,
        group: &'a Group,
    ) -> impl Iterator<Item = Seq> + use<'a> {
        unsettled(queue, group, self.cursor)
    }

    /// Whether an unsettled message has been delivered.
    pub(crate) fn was_delivered(&self, seq: Seq) -> bool {
        self.leased.contains_key(&seq)
            || self.backing_off.contains_key(&seq)
            || self.ready.contains(&seq)
            || self.suspects.contains_key(&seq)
    }
}
