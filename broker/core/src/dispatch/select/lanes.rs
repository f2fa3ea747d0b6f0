//! Tracks each lane of a group: its waiting messages, its in-flight count, and whether it may
//! deliver.
//!
//! Each change of a lane ends in [`Lanes::arrange`], which updates its rank or frees it. The
//! unnamed lane is never freed. Messages that are settled or expire while they wait are removed
//! lazily. `choice.rs` defines the order of the lanes.

use std::collections::BTreeSet;

use crate::collections::paged_vec::PagedVec;
use crate::collections::partitioned_map::PartitionedMap;
use crate::dispatch::context::Context;
use crate::dispatch::select::limits::{self, Bottleneck, NEVER};
use crate::dispatch::select::line::{Line, PlaceInLine};
use crate::dispatch::select::meter::{InitialRates, Meter};
use crate::dispatch::select::rank::{Moment, Next, Rank, Share, next_of};
use crate::dispatch::select::turns::Turns;
use crate::ids::{Millis, Seq};

/// The maximum number of lanes that wait for the disk at the same time.
const AWAITED_MAX: usize = 1_024;

/// Up to this many settled messages in the lines, or free slots, are not worth a cleanup.
const WASTE_KEPT: usize = 1_024;

/// The maximum number of messages that one review cleans up in each line of a lane.
const TIDIED_AT_ONCE: usize = 4_096;

/// The index of a lane within its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Slot(u32);

impl Slot {
    pub(crate) const UNNAMED: Slot = Slot(0);

    /// Returns the slot with this index.
    pub(crate) fn at(index: usize) -> Slot {
        Slot(u32::try_from(index).expect("more lanes do not fit into memory"))
    }

    /// Returns the index of the slot.
    pub(crate) fn index(self) -> usize {
        self.0 as usize
    }
}

#[derive(Debug, Default)]
pub(crate) struct Lane {
    /// The hash of its name. It is 0 for the unnamed lane and for a free slot.
    name: u64,
    /// Messages that were never delivered, and hold their ordering key.
    pub(crate) new: Line,
    /// Messages that wait for redelivery.
    pub(crate) redeliveries: BTreeSet<PlaceInLine>,
    /// The subset of `redeliveries` that keeps its place among the new messages (`returns.rs`).
    pub(crate) interrupted: BTreeSet<PlaceInLine>,
    pub(crate) in_flight: u32,
    /// The number of its messages outside the lines, which keep the lane allocated. They wait for
    /// their key, their retry or their isolation.
    pins: u32,
    max_in_flight: u64,
    pub(crate) meter: Meter,
    pub(crate) last_delivery: Moment,
    /// When it is reviewed next.
    timer: Option<Millis>,
    pub(crate) redelivered_last: bool,
    has_rate: bool,
    /// Whether a pause or its rate limit stops it.
    is_stopped: bool,
    /// Whether it is in [`Lanes::awaited`].
    is_awaited: bool,
}

impl Lane {
    /// Whether its own pause and limits allow a delivery.
    #[inline]
    pub(crate) fn is_open(&self) -> bool {
        !self.is_stopped && limits::has_room(self.max_in_flight, self.in_flight.into())
    }

    /// Whether it has reached its in-flight limit.
    pub(crate) fn is_full(&self) -> bool {
        !limits::has_room(self.max_in_flight, self.in_flight.into())
    }

    /// Returns the number of messages in both of its lines.
    pub(crate) fn waiting(&self) -> usize {
        self.new.len() + self.redeliveries.len()
    }

    /// Removes the messages that fail `stays`, from `from` on and within [`TIDIED_AT_ONCE`].
    /// Returns where to continue, if messages remain.
    fn tidy(
        &mut self,
        from: PlaceInLine,
        stays: impl Fn(&PlaceInLine) -> bool,
    ) -> Option<PlaceInLine> {
        let rest = self
            .redeliveries
            .range(from..)
            .nth(TIDIED_AT_ONCE)
            .copied()
            .into_iter()
            .chain(self.new.slice_end(from, TIDIED_AT_ONCE))
            .min();
        let slice = from..rest.unwrap_or(PlaceInLine::END);
        let gone: Vec<_> =
            self.redeliveries.range(slice.clone()).filter(|place| !stays(place)).copied().collect();
        for place in &gone {
            self.redeliveries.remove(place);
            self.interrupted.remove(place);
        }
        self.new.retain(slice, stays);
        rest
    }

    /// Whether the lane must stay allocated.
    fn is_needed(&self) -> bool {
        self.in_flight > 0
            || self.pins > 0
            || !self.new.is_empty()
            || !self.redeliveries.is_empty()
            || self.timer.is_some()
            || self.is_awaited
    }
}

#[derive(Debug)]
pub(crate) struct Lanes {
    all: PagedVec<Lane>,
    slots: PartitionedMap<Slot>,
    free: Vec<Slot>,
    /// The open lanes that have messages. A rank may be too favourable if its message was settled
    /// or has expired, but never too low.
    pub(crate) turns: Turns,
    /// The same lanes in the order of [`Share::Deliveries`], if the group has a rate limit.
    turns_by_deliveries: Option<Turns>,
    pub(crate) bottleneck: Bottleneck,
    timers: BTreeSet<(Millis, Slot)>,
    pub(crate) start: InitialRates,
    /// New messages from this position on are held back by `max_unsettled`.
    horizon: Seq,
    /// The last delivery of any lane.
    last_delivery: Moment,
    /// The number of entries in all lines.
    waiting: usize,
    /// Whether some of those entries may be settled.
    pub(crate) may_hold_settled: bool,
    /// The lanes below this index still need a review.
    unreviewed: usize,
    /// Whether the current review also removes settled messages.
    is_tidying: bool,
    /// Where the cleanup continues in the current lane.
    tidy_from: PlaceInLine,
    /// The lanes that left the heap to wait for the disk.
    awaited: Vec<Slot>,
    /// The most urgent message that those lanes wait for.
    pub(crate) first_awaited: Option<PlaceInLine>,
}

impl Default for Lanes {
    fn default() -> Lanes {
        Lanes {
            all: PagedVec::of(Lane::default()),
            slots: PartitionedMap::default(),
            free: Vec::new(),
            turns: Turns::default(),
            turns_by_deliveries: None,
            bottleneck: Bottleneck::default(),
            timers: BTreeSet::new(),
            start: InitialRates::default(),
            horizon: Seq::MAX,
            last_delivery: Moment::default(),
            waiting: 0,
            may_hold_settled: false,
            unreviewed: 1,
            is_tidying: false,
            tidy_from: PlaceInLine::default(),
            awaited: Vec::new(),
            first_awaited: None,
        }
    }
}

impl Lanes {
    /// Returns the lane in a slot.
    #[inline]
    pub(crate) fn get(&self, slot: Slot) -> &Lane {
        &self.all[slot.index()]
    }

    /// Returns all lanes, including free slots.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Lane> {
        self.all.iter()
    }

    /// Looks up a lane by the hash of its name.
    pub(crate) fn find(&self, name: u64) -> Option<Slot> {
        if name == 0 { Some(Slot::UNNAMED) } else { self.slots.get(name).copied() }
    }

    /// Returns the number of named lanes.
    pub(crate) fn named(&self) -> usize {
        self.slots.len()
    }

    /// Returns the number of slots that [`Lanes::restart`] would drop, including the free ones.
    pub(crate) fn droppable(&self) -> usize {
        (self.slots.len() + self.free.len()).saturating_sub(self.timers.len())
    }

    /// Returns the number of messages in the lines of all lanes. Some may be settled.
    pub(crate) fn waiting(&self) -> usize {
        self.waiting
    }

    /// Returns the position from which `max_unsettled` holds new messages back.
    pub(crate) fn horizon(&self) -> Seq {
        self.horizon
    }

    /// Whether no lane has a deliverable message, not even one that waits for the disk.
    #[inline]
    pub(crate) fn are_idle(&self) -> bool {
        self.turns.is_empty() && self.first_awaited.is_none()
    }

    /// Returns the resource that is currently scarce.
    #[inline]
    pub(crate) fn share(&self, context: Context<'_>) -> Share {
        let is_rate = self.turns_by_deliveries.is_some()
            && self.bottleneck.is_rate(context.rules().limits().rate, context.now);
        if is_rate { Share::Deliveries } else { Share::Consumers }
    }

    /// Returns the lane whose turn it is, and its rank.
    #[inline]
    pub(crate) fn first(&self, share: Share) -> Option<(Slot, Rank)> {
        match share {
            Share::Consumers => self.turns.first(),
            Share::Deliveries => self.turns_by_deliveries.as_ref()?.first(),
        }
    }

    /// Returns the next time at which a lane's pause or rate limit may end.
    pub(crate) fn next_timer(&self) -> Millis {
        self.timers.first().map_or(NEVER, |(at, _)| *at)
    }

    /// Looks up a lane by the hash of its name, or allocates it. The caller must add a message to a
    /// new lane immediately.
    pub(crate) fn find_or_add(&mut self, name: u64, context: Context<'_>) -> Slot {
        self.find(name).unwrap_or_else(|| {
            let slot = self.free.pop().unwrap_or_else(|| {
                self.all.push(Lane::default());
                Slot::at(self.all.len() - 1)
            });
            self.all[slot.index()].name = name;
            self.slots.insert(name, slot);
            self.read_rules(slot, context);
            slot
        })
    }

    /// Inserts a new message into its lane, in order of priority and age.
    pub(crate) fn add_new(&mut self, slot: Slot, place: PlaceInLine) {
        let line = &mut self.all[slot.index()].new;
        let is_behind = line.push(place) && self.horizon == Seq::MAX;
        self.waiting += 1;
        if !is_behind && line.first_below(self.horizon) == Some(place) {
            self.arrange(slot);
        }
    }

    /// Adds a message for redelivery, unless its lane already has it.
    pub(crate) fn add_redelivery(&mut self, slot: Slot, place: PlaceInLine, keeps_place: bool) {
        let lane = &mut self.all[slot.index()];
        self.waiting += usize::from(lane.redeliveries.insert(place));
        if keeps_place {
            lane.interrupted.insert(place);
        }
        self.arrange(slot);
    }

    /// Removes a message from its lane's lines. [`Lanes::arrange`] or [`Lanes::delivered`] must
    /// follow.
    pub(crate) fn take(&mut self, slot: Slot, place: PlaceInLine, is_redelivery: bool) {
        let lane = &mut self.all[slot.index()];
        if !is_redelivery {
            lane.new.remove(place);
        } else if lane.redeliveries.remove(&place) {
            lane.interrupted.remove(&place);
        } else {
            return;
        }
        self.waiting -= 1;
        self.may_hold_settled &= self.waiting > 0;
    }

    /// Keeps a lane allocated for a message that is in none of its lines.
    pub(crate) fn pin(&mut self, slot: Slot) {
        self.all[slot.index()].pins += 1;
    }

    /// Undoes one [`Lanes::pin`].
    pub(crate) fn unpin(&mut self, slot: Slot) {
        let lane = &mut self.all[slot.index()];
        lane.pins -= 1;
        if !lane.is_needed() {
            self.arrange(slot);
        }
    }

    /// Counts a delivery. `is_redelivery` is `None` if it bypassed the lane's order. `room` is the
    /// number of further messages that its fetch can take.
    #[inline]
    pub(crate) fn delivered(
        &mut self,
        slot: Slot,
        is_redelivery: Option<bool>,
        room: u32,
        context: Context<'_>,
    ) {
        self.last_delivery = self.last_delivery.next(context.queue.next_seq());
        let lane = &mut self.all[slot.index()];
        lane.last_delivery = self.last_delivery;
        lane.in_flight += 1;
        lane.redelivered_last = is_redelivery.unwrap_or(lane.redelivered_last);
        if lane.has_rate {
            lane.meter.count(
                context.rules().lane_limits(lane.name),
                &self.start,
                context.now,
                room,
            );
            self.read_rules(slot, context);
        }
        self.arrange(slot);
    }

    /// Counts a restored lease against its lane's in-flight limit, but not against the rate limit.
    pub(crate) fn lease_restored(&mut self, slot: Slot) {
        self.all[slot.index()].in_flight += 1;
        self.arrange(slot);
    }

    /// Subtracts an ended lease from its lane, and updates the lane's rank.
    #[inline]
    pub(crate) fn lease_ended(&mut self, slot: Slot) {
        self.all[slot.index()].in_flight -= 1;
        self.arrange(slot);
    }

    /// Returns the next message of a lane, whether or not the lane is open.
    #[inline]
    pub(crate) fn next_of(&self, slot: Slot) -> Option<Next> {
        next_of(self.get(slot), self.horizon)
    }

    /// Updates the rank of a lane, or removes it from the heap. Frees the lane if it is unused.
    #[inline]
    pub(crate) fn arrange(&mut self, slot: Slot) {
        // A queue without lanes and priorities skips this.
        if slot != Slot::UNNAMED || self.waiting > 0 || !self.turns.is_empty() {
            self.arrange_among_others(slot);
        }
    }

    /// Does the work of [`Lanes::arrange`] for a group that uses lanes or priorities.
    fn arrange_among_others(&mut self, slot: Slot) {
        match self.get(slot).is_open().then(|| self.next_of(slot)).flatten() {
            Some(next) => {
                self.turns.set(slot, next.rank(Share::Consumers));
                if let Some(turns) = &mut self.turns_by_deliveries {
                    turns.set(slot, next.rank(Share::Deliveries));
                }
            }
            None => self.end_turn(slot),
        }
        let lane = &mut self.all[slot.index()];
        if lane.name != 0 && !lane.is_needed() {
            self.slots.remove(std::mem::take(lane).name);
            self.free.push(slot);
        }
    }

    /// Removes a lane from both heaps.
    fn end_turn(&mut self, slot: Slot) {
        self.turns.remove(slot);
        if let Some(turns) = &mut self.turns_by_deliveries {
            turns.remove(slot);
        }
    }

    /// Removes a lane from the heap until [`Lanes::end_waits_for_disk`], or until it changes.
    /// Returns `false` if too many lanes wait already.
    pub(crate) fn wait_for_disk(&mut self, slot: Slot, place: PlaceInLine) -> bool {
        if self.awaited.len() >= AWAITED_MAX {
            return false;
        }
        if !std::mem::replace(&mut self.all[slot.index()].is_awaited, true) {
            self.awaited.push(slot);
        }
        self.first_awaited = Some(self.first_awaited.map_or(place, |first| first.min(place)));
        self.end_turn(slot);
        true
    }

    /// Returns the lanes that waited for the disk to the heap.
    pub(crate) fn end_waits_for_disk(&mut self) {
        self.first_awaited = None;
        while let Some(slot) = self.awaited.pop() {
            self.all[slot.index()].is_awaited = false;
            self.arrange(slot);
        }
    }

    /// Schedules a review of all lanes, because limits or pauses may have changed.
    pub(crate) fn review_all(&mut self) {
        self.unreviewed = self.all.len();
        self.tidy_from = PlaceInLine::default();
    }

    /// Updates the horizon, and begins a cleanup if the lines hold far more entries than the queue
    /// has messages.
    #[inline]
    pub(crate) fn follow(&mut self, horizon: Seq, stored: u64) {
        if horizon > std::mem::replace(&mut self.horizon, horizon) {
            self.review_all();
        }
        // Messages that expire in a paused lane, or behind a higher priority, would otherwise never
        // be removed.
        if self.may_hold_settled && self.waiting as u64 > 2 * stored + WASTE_KEPT as u64 {
            self.is_tidying = true;
            self.may_hold_settled = false;
            self.review_all();
        }
        if self.free.len() > WASTE_KEPT && self.slots.is_empty() {
            self.all = PagedVec::of(std::mem::take(&mut self.all[Slot::UNNAMED.index()]));
            (self.slots, self.free, self.turns, self.turns_by_deliveries) = Default::default();
            self.review_all();
        }
    }

    /// Whether [`Lanes::review_next`] has work. Ranks may be wrong until it has none.
    #[inline]
    pub(crate) fn need_review(&self, now: Millis) -> bool {
        self.unreviewed > 0 || (!self.timers.is_empty() && self.next_timer() <= now)
    }

    /// Reviews one lane, or tidies a slice of a large one. Returns how many messages it has
    /// examined.
    pub(crate) fn review_next(&mut self, context: Context<'_>) -> usize {
        // A new rate limit starts a review of all lanes, which adds each to the second heap.
        if context.rules().limits().rate.is_some() != self.turns_by_deliveries.is_some() {
            self.turns_by_deliveries = self.turns_by_deliveries.is_none().then(Turns::default);
        }
        let mut examined = 0;
        let slot = if self.unreviewed == 0 {
            let (_, slot) = self.timers.pop_first().expect("the caller has seen it");
            self.all[slot.index()].timer = None;
            slot
        } else {
            if self.is_tidying {
                let lane = &mut self.all[self.unreviewed - 1];
                let before = lane.waiting();
                let rest =
                    lane.tidy(self.tidy_from, |place| !context.group.is_settled(place.seq()));
                self.waiting -= before - lane.waiting();
                self.tidy_from = rest.unwrap_or_default();
                examined = before.min(TIDIED_AT_ONCE);
                if rest.is_some() {
                    return examined;
                }
                self.is_tidying = self.unreviewed > 1;
            }
            self.unreviewed -= 1;
            Slot::at(self.unreviewed)
        };
        if slot == Slot::UNNAMED || self.get(slot).name != 0 {
            self.read_rules(slot, context);
            self.arrange(slot);
        }
        examined
    }

    /// Refreshes a lane's limits, and sets a timer for when it opens or its rate limit has
    /// recovered.
    fn read_rules(&mut self, slot: Slot, context: Context<'_>) {
        let lane = &mut self.all[slot.index()];
        let rules = context.rules();
        let limits = rules.lane_limits(lane.name);
        let opens_at = lane.meter.opens_at(limits, rules.lane_pause(lane.name), &self.start);
        lane.max_in_flight = limits.max_in_flight;
        lane.has_rate = limits.rate.is_some();
        lane.is_stopped = opens_at > context.now;
        let timer = if lane.is_stopped && opens_at != NEVER {
            opens_at
        } else {
            lane.meter.recovers_at(&self.start)
        };
        if timer > context.now && lane.timer.is_none_or(|set| timer < set) {
            if let Some(set) = lane.timer.replace(timer) {
                self.timers.remove(&(set, slot));
            }
            self.timers.insert((timer, slot));
        }
    }

    /// Drops all messages and ranks, but keeps the rate meters of the lanes that have a timer.
    /// Returns the former lanes, because freeing many of them is slow.
    pub(crate) fn restart(&mut self) -> PagedVec<Lane> {
        self.end_waits_for_disk();
        let mut former = std::mem::take(&mut self.all);
        let timers = std::mem::take(&mut self.timers);
        (self.slots, self.free) = Default::default();
        for slot in std::iter::once(Slot::UNNAMED)
            .chain(timers.into_iter().map(|(_, slot)| slot).filter(|slot| *slot != Slot::UNNAMED))
        {
            let Lane { name, meter, timer, .. } = std::mem::take(&mut former[slot.index()]);
            let slot = Slot::at(self.all.len());
            self.all.push(Lane { name, meter, timer, ..Lane::default() });
            self.timers.extend(timer.map(|time| (time, slot)));
            if slot != Slot::UNNAMED {
                self.slots.insert(name, slot);
            }
        }

        self.turns = Turns::default();
        self.turns_by_deliveries = None;
        self.waiting = 0;
        self.review_all();
        former
    }

    /// Panics if the counts disagree. `leases` yields the lane of each lease, and `pins` counts the
    /// other messages that keep lanes allocated.
    pub(crate) fn check_invariants(&self, leases: impl Iterator<Item = Slot>, pins: u64) {
        let mut in_flight = vec![0; self.all.len()];
        for slot in leases {
            in_flight[slot.index()] += 1;
        }
        assert!(
            self.iter().map(|lane| lane.in_flight).eq(in_flight),
            "each lane counts its leases"
        );
        assert_eq!(
            self.iter().map(Lane::waiting).sum::<usize>(),
            self.waiting,
            "the messages in lines are counted"
        );
        assert_eq!(
            self.iter().map(|lane| u64::from(lane.pins)).sum::<u64>(),
            pins,
            "the messages outside lines are counted"
        );
        assert_eq!(
            1 + self.slots.len() + self.free.len(),
            self.all.len(),
            "a slot has a lane or is free"
        );

        let is_idle = |lane: &Lane| lane.name != 0 && !lane.is_needed();
        assert!(
            !self.all.iter().skip(self.unreviewed).any(is_idle),
            "a lane that nothing needs is forgotten"
        );
    }
}
