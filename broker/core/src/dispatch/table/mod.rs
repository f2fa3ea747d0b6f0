//! [`Leases`]: the table of active leases, indexed by their number. It knows no subscription or
//! group. Read `record.rs` first.
//!
//! Each lease is in two intrusive lists. One has the leases of its subscription, in the order of
//! their grants. The other is a timer list of all leases with the same duration. The clock is
//! monotonic, so they expire in list order and need no sorting.

pub(super) mod claims;
pub(super) mod notices;
pub(super) mod pools;
pub(super) mod progress;
pub(super) mod record;
pub(super) mod window;

use std::collections::BTreeSet;
use std::ops::Index;

use rustc_hash::FxHashMap;

use crate::admit::rejection::Rejection;
use crate::dispatch::GroupKey;
use crate::dispatch::lease_id::{LeaseId, LeaseIds};
use crate::dispatch::table::claims::Claims;
use crate::dispatch::table::notices::Notice;
use crate::dispatch::table::pools::Pools;
use crate::dispatch::table::record::{Holder, Lease, Stage};
use crate::ids::{Millis, SessionId};

/// The number of empty timer lists to keep, because the next lease usually has the same duration.
const EMPTY_LISTS_MAX: usize = 64;

/// The first and the last lease of a list, or 0 if it is empty.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct List {
    first: u64,
    last: u64,
}

impl List {
    /// Whether the list has no leases.
    pub(crate) fn is_empty(self) -> bool {
        self.first == 0
    }
}

/// The neighbours of a lease in a list, or 0 at either end.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Link {
    before: u64,
    pub(crate) after: u64,
}

/// The list that a link belongs to.
#[derive(Debug, Clone, Copy)]
enum ListKind {
    Subscription,
    Length,
}

#[derive(Debug)]
struct LeaseSlot {
    number: u64,
    lease: Lease,
    /// Its duration at the last grant or extension.
    length_ms: u64,
    /// Indexed by [`ListKind`].
    links: [Link; 2],
}

/// Lease n is in slot n modulo the length, which is a power of two. A number is never used again.
#[derive(Debug, Default)]
struct LeaseSlots(Vec<Option<LeaseSlot>>);

impl LeaseSlots {
    /// Returns the slot index for a lease number.
    fn index(&self, number: u64) -> usize {
        let last = self.0.len().saturating_sub(1) as u64;
        usize::try_from(number & last).expect("it is below the length")
    }

    /// Looks up a lease's slot.
    fn get(&self, number: u64) -> Option<&LeaseSlot> {
        self.0.get(self.index(number))?.as_ref().filter(|slot| slot.number == number)
    }

    /// Looks up a lease's slot for modification.
    fn get_mut(&mut self, number: u64) -> Option<&mut LeaseSlot> {
        let index = self.index(number);
        self.0.get_mut(index)?.as_mut().filter(|slot| slot.number == number)
    }

    /// Appends a lease to a list, and returns the link that the caller must store in its slot.
    fn link(&mut self, of: ListKind, list: &mut List, number: u64) -> Link {
        let before = std::mem::replace(&mut list.last, number);
        match self.get_mut(before) {
            Some(slot) => slot.links[of as usize].after = number,
            None => list.first = number,
        }
        Link { before, after: 0 }
    }

    /// Removes a lease from a list. `list` is needed only if the lease is its first or last.
    fn unlink(&mut self, of: ListKind, list: Option<&mut List>, Link { before, after }: Link) {
        if let Some(slot) = self.get_mut(before) {
            slot.links[of as usize].after = after;
        }
        if let Some(slot) = self.get_mut(after) {
            slot.links[of as usize].before = before;
        }
        if let Some(list) = list {
            if before == 0 {
                list.first = after;
            }
            if after == 0 {
                list.last = before;
            }
        }
    }

    /// Returns the slots of a list, from first to last.
    fn of(&self, of: ListKind, list: List) -> impl Iterator<Item = &LeaseSlot> {
        std::iter::successors(self.get(list.first), move |slot| {
            self.get(slot.links[of as usize].after)
        })
    }
}

/// The timer list of one duration.
#[derive(Debug, Default)]
struct TimerList {
    leases: List,
    /// When to check the list. That is never later than its first deadline.
    check_at: Millis,
}

/// The leases that are active.
#[derive(Debug)]
pub(crate) struct Leases {
    pub(crate) ids: LeaseIds,
    /// When the last entry was applied. This is the end time of the settling leases that it ends.
    pub(crate) applied_at: Millis,
    /// The notices that wait to be sent.
    pub(crate) notices: Vec<Notice>,
    /// The handler slots that the leases occupy.
    pub(crate) pools: Pools,
    pub(crate) claims: Claims,
    /// The runs whose held settlements may be due, by group and ordering key.
    pub(crate) advanced_runs: BTreeSet<(GroupKey, u64)>,
    slots: LeaseSlots,
    count: usize,
    /// The most recently assigned number. Numbers start at 1.
    newest: u64,
    /// The timer lists, by duration.
    timers: FxHashMap<u64, TimerList>,
    /// The next check time and the duration of each timer list.
    deadlines: BTreeSet<(Millis, u64)>,
}

impl Index<u64> for Leases {
    type Output = Lease;

    /// Returns a lease that the caller knows to be active.
    #[inline]
    fn index(&self, number: u64) -> &Lease {
        self.get(number).expect("the lease is active")
    }
}

impl Leases {
    /// Creates an empty table.
    pub(crate) fn new(ids: LeaseIds) -> Leases {
        Leases {
            ids,
            applied_at: 0,
            notices: Vec::new(),
            pools: Pools::default(),
            claims: Claims::default(),
            advanced_runs: BTreeSet::new(),
            slots: LeaseSlots::default(),
            count: 0,
            newest: 0,
            timers: FxHashMap::default(),
            deadlines: BTreeSet::new(),
        }
    }

    /// Returns the number of leases.
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// Looks up a lease by number.
    pub(crate) fn get(&self, number: u64) -> Option<&Lease> {
        self.slots.get(number).map(|slot| &slot.lease)
    }

    /// Returns a lease, and the number of the next lease of its subscription or 0. Only
    /// [`Leases::restart`] may change the deadline.
    pub(crate) fn get_mut_and_next(&mut self, number: u64) -> Option<(&mut Lease, u64)> {
        self.slots
            .get_mut(number)
            .map(|slot| (&mut slot.lease, slot.links[ListKind::Subscription as usize].after))
    }

    /// Returns the duration of an active lease at its grant or last extension.
    pub(crate) fn length_ms(&self, number: u64) -> u64 {
        self.slots.get(number).expect("the lease is active").length_ms
    }

    /// Returns the most recently assigned number.
    pub(crate) fn newest(&self) -> u64 {
        self.newest
    }

    /// Assigns the next lease number whose slot is free. Numbers always increase.
    #[inline]
    pub(crate) fn next_number(&mut self) -> u64 {
        if self.count * 4 >= self.slots.0.len() * 3 {
            self.grow();
        }
        loop {
            self.newest += 1;
            if self.slots.0[self.slots.index(self.newest)].is_none() {
                return self.newest;
            }
        }
    }

    /// Doubles the number of slots.
    #[cold]
    fn grow(&mut self) {
        let length = (self.slots.0.len() * 2).max(16);
        let mut slots = LeaseSlots((0..length).map(|_| None).collect());
        for slot in std::mem::take(&mut self.slots.0).into_iter().flatten() {
            // Numbers that differ modulo the old length differ modulo the new one.
            let index = slots.index(slot.number);
            slots.0[index] = Some(slot);
        }
        self.slots = slots;
    }

    /// Inserts a lease under a number that was just assigned or removed, appends it to its
    /// subscription's list, and starts its timer.
    pub(crate) fn insert(&mut self, number: u64, lease: Lease, held: &mut List) {
        let index = self.slots.index(number);
        let length_ms = lease.visibility_timeout_ms;
        let links = [
            self.slots.link(ListKind::Subscription, held, number),
            self.start_timer(number, lease.deadline, length_ms),
        ];
        self.slots.0[index] = Some(LeaseSlot { number, lease, length_ms, links });
        self.count += 1;
    }

    /// Removes a lease. If its subscription still exists, [`Leases::leave`] must follow.
    pub(crate) fn remove(&mut self, number: u64) -> Option<(Lease, Link)> {
        self.stop_timer(number);
        let index = self.slots.index(number);
        let slot = self.slots.0.get_mut(index)?.take_if(|slot| slot.number == number)?;
        self.count -= 1;
        if slot.lease.is_settling() {
            self.pools.resume_turn(slot.lease.serial);
        } else {
            self.pools.vacate(number, &slot.lease, false);
        }
        Some((slot.lease, slot.links[ListKind::Subscription as usize]))
    }

    /// Unlinks a removed lease from the list of its subscription.
    pub(crate) fn leave(&mut self, held: &mut List, link: Link) {
        self.slots.unlink(ListKind::Subscription, Some(held), link);
    }

    /// Marks a running lease as settling, and stops its timer.
    pub(crate) fn mark_settling(&mut self, number: u64, stage: Stage) -> &mut Lease {
        self.stop_timer(number);
        let lease = &mut self.slots.get_mut(number).expect("the caller has found it").lease;
        if !lease.is_settling() {
            self.pools.vacate(number, lease, true);
        }
        lease.stage = stage;
        lease
    }

    /// Restarts the timer of a lease with this duration.
    pub(crate) fn restart(&mut self, now: Millis, number: u64, length_ms: u64) {
        self.stop_timer(number);
        if self.slots.get(number).is_none() {
            return;
        }

        let deadline = now.saturating_add(length_ms);
        let link = self.start_timer(number, deadline, length_ms);
        let slot = self.slots.get_mut(number).expect("just found");
        slot.lease.deadline = deadline;
        slot.length_ms = length_ms;
        slot.links[ListKind::Length as usize] = link;
    }

    /// Appends a lease to the timer list of its duration, and returns its link in that list.
    #[inline]
    fn start_timer(&mut self, number: u64, deadline: Millis, length_ms: u64) -> Link {
        let timers = self.timers.entry(length_ms).or_insert_with(|| {
            self.deadlines.insert((deadline, length_ms));
            TimerList { leases: List::default(), check_at: deadline }
        });
        self.slots.link(ListKind::Length, &mut timers.leases, number)
    }

    /// Removes a lease from its timer list, unless it is settling and so has no timer.
    #[inline]
    fn stop_timer(&mut self, number: u64) {
        let Some(slot) = self.slots.get(number).filter(|slot| !slot.lease.is_settling()) else {
            return;
        };
        let link = slot.links[ListKind::Length as usize];
        let length_ms = slot.length_ms;
        // The list's head and tail change only if the lease is one of them.
        let timers = if link.before == 0 || link.after == 0 {
            self.timers.get_mut(&length_ms)
        } else {
            None
        };
        self.slots.unlink(ListKind::Length, timers.map(|timers| &mut timers.leases), link);
        if self.timers.len() > EMPTY_LISTS_MAX
            && let Some(timers) =
                self.timers.get(&length_ms).filter(|timers| timers.leases.is_empty())
        {
            self.deadlines.remove(&(timers.check_at, length_ms));
            self.timers.remove(&length_ms);
        }
    }

    /// Returns the next expired lease. It is returned again until it is held, removed or restarted.
    pub(crate) fn next_expired(&mut self, now: Millis) -> Option<u64> {
        while let Some(&(at, length_ms)) = self.deadlines.first().filter(|(at, _)| *at <= now) {
            let timers =
                self.timers.get_mut(&length_ms).expect("only lists that exist are looked at");
            let first = self.slots.get(timers.leases.first);
            if let Some(slot) = first.filter(|slot| slot.lease.deadline == at) {
                return Some(slot.number);
            }

            self.deadlines.pop_first();
            match first {
                Some(slot) => {
                    timers.check_at = slot.lease.deadline;
                    self.deadlines.insert((timers.check_at, length_ms));
                }
                None => {
                    self.timers.remove(&length_ms);
                }
            }
        }
        None
    }

    /// Returns a lower bound for the next lease expiry.
    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        self.deadlines.first().map(|(at, _)| *at)
    }

    /// Returns the leases in a subscription's list, oldest first.
    pub(crate) fn of(&self, held: List) -> impl Iterator<Item = u64> {
        self.slots.of(ListKind::Subscription, held).map(|slot| slot.number)
    }

    /// Returns the leases in a subscription's list with their numbers, newest first.
    pub(crate) fn newest_of(&self, held: List) -> impl Iterator<Item = (u64, &Lease)> {
        let before =
            |slot: &&LeaseSlot| self.slots.get(slot.links[ListKind::Subscription as usize].before);
        std::iter::successors(self.slots.get(held.last), before)
            .map(|slot| (slot.number, &slot.lease))
    }

    /// Returns all leases with their numbers, in arbitrary order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u64, &Lease)> {
        self.slots.0.iter().flatten().map(|slot| (slot.number, &slot.lease))
    }

    /// Checks that each lease has a timer unless it is settling.
    pub(crate) fn check_invariants(&self) {
        let mut timers = 0;
        for (check_at, length_ms) in &self.deadlines {
            let mut last = *check_at;
            for slot in self.slots.of(ListKind::Length, self.timers[length_ms].leases) {
                assert!(
                    !slot.lease.is_settling(),
                    "lease {} runs out while it is settling",
                    slot.number
                );
                assert!(
                    last <= slot.lease.deadline,
                    "lease {} is behind one that runs out later",
                    slot.number
                );
                last = slot.lease.deadline;
                timers += 1;
            }
        }

        assert_eq!(self.deadlines.len(), self.timers.len(), "every list is looked at once");
        assert_eq!(self.iter().count(), self.count, "leases are counted");
        assert_eq!(
            self.iter().filter(|(_, lease)| !lease.is_settling()).count(),
            timers,
            "a lease runs out unless it is settling"
        );
    }

    /// Returns the number of a lease that `session` may settle.
    pub(crate) fn check(&self, session: SessionId, id: LeaseId) -> Result<u64, Rejection> {
        let (counter, lease) = self.running(id)?;
        if lease.holder == Holder::Unclaimed || lease.owner().is_some_and(|owner| owner != session)
        {
            return Err(Rejection::StaleLease { why: "belongs to another connection" });
        }
        Ok(counter)
    }

    /// Returns a lease that is not settling, and its number.
    #[inline]
    pub(crate) fn running(&self, id: LeaseId) -> Result<(u64, &Lease), Rejection> {
        let stale = |why| Err(Rejection::StaleLease { why });
        let Some(counter) = self.number_of(id) else {
            return stale(
                "belongs to an earlier run of the broker; the message is delivered again",
            );
        };
        let Some(lease) = self.get(counter).filter(|lease| lease.secret == id.secret) else {
            return stale("has expired or was settled before");
        };
        if lease.is_settling() {
            return stale("is being settled already, or has expired");
        }
        Ok((counter, lease))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::ids::{GroupId, QueueId, SessionId, SubscriptionKey};

    fn lease(now: Millis, length_ms: u64) -> Lease {
        Lease {
            secret: 0,
            group: GroupKey { queue: QueueId(0), group: GroupId(0) },
            seq: 0,
            lane: crate::dispatch::select::lanes::Slot::UNNAMED,
            subscription: SubscriptionKey { session: SessionId(0), number: 0 },
            serial: 0,
            holder: crate::dispatch::table::record::Holder::Connection,
            claiming: crate::dispatch::table::record::Claiming::Never,
            visibility_timeout_ms: length_ms,
            granted_at: now,
            deadline: now + length_ms,
            attempt: 1,
            is_shared_try: false,
            bytes: 0,
            stage: Stage::Running,
            priority: crate::messages::properties::Priority::DEFAULT,
            progress: crate::dispatch::table::progress::Progress::WAITING,
            follows_controls: false,
            is_recalled: false,
        }
    }

    proptest::proptest! {
        #[test]
        fn agrees_with_a_sorted_map(steps in proptest::collection::vec((0_u8..12, 0_u64..80, 0_usize..90), 0..400)) {
            let mut leases = Leases::new(LeaseIds::new(1, 1));
            // `plain` maps each lease to its deadline, unless it is settling.
            let mut plain = BTreeMap::<u64, Option<Millis>>::new();
            let mut held = List::default();
            let mut now = 0;
            let mut last = 0;
            for (step, length_ms, which) in steps {
                let any = plain.keys().copied().nth(which % plain.len().max(1));
                match (step, any) {
                    (0, Some(number)) => {
                        leases.mark_settling(number, Stage::Acked { has_returned_credit: false });
                        plain.insert(number, None);
                    }
                    (1, Some(number)) if plain[&number].is_some() => {
                        leases.restart(now, number, length_ms);
                        plain.insert(number, Some(now + length_ms));
                    }
                    (2..5, Some(number)) => {
                        let (_, link) = leases.remove(number).expect("it is in force");
                        leases.leave(&mut held, link);
                        assert!(leases.remove(number).is_none());
                        plain.remove(&number);
                    }
                    (5, _) => {
                        now += length_ms / 4;
                        while let Some(number) = leases.next_expired(now) {
                            let first = plain.values().flatten().min().copied();
                            assert_eq!((plain[&number], first.is_some_and(|first| first <= now)), (first, true));
                            leases.mark_settling(number, Stage::Acked { has_returned_credit: false });
                            plain.insert(number, None);
                        }
                        assert!(plain.values().flatten().all(|deadline| *deadline > now));
                    }
                    _ => {
                        let number = leases.next_number();
                        assert!(number > last, "numbers rise");
                        leases.insert(number, lease(now, length_ms), &mut held);
                        plain.insert(number, Some(now + length_ms));
                        last = number;
                    }
                }
                leases.check_invariants();
                assert!(plain.keys().all(|number| leases.get(*number).is_some()));
                assert_eq!(leases.of(held).collect::<Vec<_>>(), plain.keys().copied().collect::<Vec<_>>());
                let first = plain.values().flatten().min();
                assert!(first.is_none_or(|first| leases.next_deadline().is_some_and(|look| look <= *first)));
            }
        }
    }
}
