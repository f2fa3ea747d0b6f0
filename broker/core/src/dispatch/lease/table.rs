//! The leases in force: found by their number, and in two lists each.
//!
//! One list is of what a subscription holds, in the order in which it was granted. The other is of leases that were begun with the same length:
//! the clock never goes back, so they run out in the order in which they were begun, and nothing is sorted. What a lease means for its group
//! and its consumer is in `lease.rs`.

use std::collections::BTreeSet;

use rustc_hash::FxHashMap;

use super::lease::{Lease, LeaseIds};
use super::notices::Notice;
use crate::ids::Millis;

/// Lists of leases of one length that are kept when they are empty: the next lease is mostly as long as the last one.
const EMPTY_LISTS_MAX: usize = 64;

/// The first and the last lease of a list; 0: there is none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct List {
    first: u64,
    last: u64,
}

impl List {
    pub(super) fn is_empty(self) -> bool {
        self.first == 0
    }
}

/// The neighbours of a lease in a list; 0: there is none.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Link {
    before: u64,
    pub(super) after: u64,
}

/// In which list a link is.
#[derive(Debug, Clone, Copy)]
enum Of {
    Subscription,
    Length,
}

#[derive(Debug)]
struct Place {
    number: u64,
    lease: Lease,
    /// With which length it was begun last.
    length_ms: u64,
    links: [Link; 2],
}

/// Where leases are: number n at n modulo the length, which is a power of two. So a number tells the place, and is never given again.
#[derive(Debug, Default)]
struct Places(Vec<Option<Place>>);

impl Places {
    fn index(&self, number: u64) -> usize {
        let last = self.0.len().saturating_sub(1) as u64;
        usize::try_from(number & last).expect("it is below the length")
    }

    fn get(&self, number: u64) -> Option<&Place> {
        self.0.get(self.index(number))?.as_ref().filter(|place| place.number == number)
    }

    fn get_mut(&mut self, number: u64) -> Option<&mut Place> {
        let index = self.index(number);
        self.0.get_mut(index)?.as_mut().filter(|place| place.number == number)
    }

    fn link(&mut self, of: Of, list: &mut List, number: u64) {
        let before = std::mem::replace(&mut list.last, number);
        match self.get_mut(before) {
            Some(place) => place.links[of as usize].after = number,
            None => list.first = number,
        }
        self.get_mut(number).expect("the caller has just found it").links[of as usize] = Link { before, after: 0 };
    }

    /// Takes a lease out of a list, whose ends only change when it is at one of them.
    fn unlink(&mut self, of: Of, list: Option<&mut List>, Link { before, after }: Link) {
        if let Some(place) = self.get_mut(before) {
            place.links[of as usize].after = after;
        }
        if let Some(place) = self.get_mut(after) {
            place.links[of as usize].before = before;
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

    fn of(&self, of: Of, list: List) -> impl Iterator<Item = &Place> {
        std::iter::successors(self.get(list.first), move |place| self.get(place.links[of as usize].after))
    }
}

/// Leases of one length that can run out.
#[derive(Debug, Default)]
struct Running {
    leases: List,
    /// When to look at them: at the latest when the first runs out.
    look_at: Millis,
}

/// The leases in force.
#[derive(Debug)]
pub(super) struct Leases {
    pub(super) ids: LeaseIds,
    /// When the last durable change was applied. A lease that is settling ends by such a change.
    pub(super) applied_at: Millis,
    /// What clients must hear about their leases.
    pub(super) notices: Vec<Notice>,
    places: Places,
    count: usize,
    /// The number that was given last. They begin at 1.
    newest: u64,
    /// By their length.
    running: FxHashMap<u64, Running>,
    /// When to look at which of them.
    looks: BTreeSet<(Millis, u64)>,
}

impl Leases {
    pub(super) fn new(ids: LeaseIds) -> Leases {
        Leases {
            ids,
            applied_at: 0,
            notices: Vec::new(),
            places: Places::default(),
            count: 0,
            newest: 0,
            running: FxHashMap::default(),
            looks: BTreeSet::new(),
        }
    }

    pub(super) fn count(&self) -> usize {
        self.count
    }

    pub(super) fn get(&self, number: u64) -> Option<&Lease> {
        self.places.get(number).map(|place| &place.lease)
    }

    /// A lease, and the number of the next one of its subscription; 0: there is none. Only [`Leases::restart`] may change its deadline.
    pub(super) fn get_mut_and_next(&mut self, number: u64) -> Option<(&mut Lease, u64)> {
        self.places.get_mut(number).map(|place| (&mut place.lease, place.links[Of::Subscription as usize].after))
    }

    /// The number that was given last.
    pub(super) fn newest(&self) -> u64 {
        self.newest
    }

    /// A number for the next lease: higher than all before it, and with a free place.
    pub(super) fn next_number(&mut self) -> u64 {
        if self.count * 4 >= self.places.0.len() * 3 {
            self.grow();
        }
        loop {
            self.newest += 1;
            if self.places.0[self.places.index(self.newest)].is_none() {
                return self.newest;
            }
        }
    }

    fn grow(&mut self) {
        let length = (self.places.0.len() * 2).max(16);
        let mut places = Places((0..length).map(|_| None).collect());
        for place in std::mem::take(&mut self.places.0).into_iter().flatten() {
            // Numbers that differ modulo the old length differ modulo the new one.
            let index = places.index(place.number);
            places.0[index] = Some(place);
        }
        self.places = places;
    }

    /// Puts a lease under the number that was just given, and at the end of what its subscription holds.
    pub(super) fn insert(&mut self, number: u64, lease: Lease, held: &mut List) {
        let (index, length_ms) = (self.places.index(number), lease.visibility_timeout_ms);
        self.places.0[index] = Some(Place { number, lease, length_ms, links: [Link::default(); 2] });
        self.count += 1;
        self.places.link(Of::Subscription, held, number);
        self.run(number);
    }

    /// Takes out a lease. If its subscription still is somewhere, [`Leases::leave`] follows.
    pub(super) fn remove(&mut self, number: u64) -> Option<(Lease, Link)> {
        self.stop(number);
        let index = self.places.index(number);
        let place = self.places.0.get_mut(index)?.take_if(|place| place.number == number)?;
        self.count -= 1;
        Some((place.lease, place.links[Of::Subscription as usize]))
    }

    /// A lease that was taken out is not among what its subscription holds any more.
    pub(super) fn leave(&mut self, held: &mut List, link: Link) {
        self.places.unlink(Of::Subscription, Some(held), link);
    }

    /// A lease does not run out any more: its end is on its way.
    pub(super) fn hold(&mut self, number: u64) -> Option<&mut Lease> {
        self.stop(number);
        let lease = &mut self.places.get_mut(number)?.lease;
        lease.settling = true;
        Some(lease)
    }

    /// Lets a lease run for so long from now on.
    pub(super) fn restart(&mut self, now: Millis, number: u64, length_ms: u64) {
        self.stop(number);
        if let Some(place) = self.places.get_mut(number) {
            place.lease.deadline = now.saturating_add(length_ms);
            place.length_ms = length_ms;
            self.run(number);
        }
    }

    /// Adds a lease to those that can run out.
    fn run(&mut self, number: u64) {
        let place = self.places.get(number).expect("the caller has just found it");
        let (deadline, length_ms) = (place.lease.deadline, place.length_ms);
        let running = self.running.entry(length_ms).or_insert_with(|| {
            self.looks.insert((deadline, length_ms));
            Running { leases: List::default(), look_at: deadline }
        });
        self.places.link(Of::Length, &mut running.leases, number);
    }

    fn stop(&mut self, number: u64) {
        let Some(place) = self.places.get(number).filter(|place| !place.lease.settling) else { return };
        let (link, length_ms) = (place.links[Of::Length as usize], place.length_ms);
        // Only who is at an end changes the list's ends.
        let running = if link.before == 0 || link.after == 0 { self.running.get_mut(&length_ms) } else { None };
        self.places.unlink(Of::Length, running.map(|running| &mut running.leases), link);
        if self.running.len() > EMPTY_LISTS_MAX
            && let Some(running) = self.running.get(&length_ms).filter(|running| running.leases.is_empty())
        {
            self.looks.remove(&(running.look_at, length_ms));
            self.running.remove(&length_ms);
        }
    }

    /// The next lease that has run out. It is given again until it is held, removed or begins anew.
    pub(super) fn run_out(&mut self, now: Millis) -> Option<u64> {
        while let Some(&(at, length_ms)) = self.looks.first().filter(|(at, _)| *at <= now) {
            let running = self.running.get_mut(&length_ms).expect("only lists that exist are looked at");
            let first = self.places.get(running.leases.first);
            if let Some(place) = first.filter(|place| place.lease.deadline == at) {
                return Some(place.number);
            }
            self.looks.pop_first();
            match first {
                Some(place) => {
                    running.look_at = place.lease.deadline;
                    self.looks.insert((running.look_at, length_ms));
                }
                None => {
                    self.running.remove(&length_ms);
                }
            }
        }
        None
    }

    /// No lease runs out before then.
    pub(super) fn next_look(&self) -> Option<Millis> {
        self.looks.first().map(|(at, _)| *at)
    }

    /// What a subscription holds, the oldest first.
    pub(super) fn of(&self, held: List) -> impl Iterator<Item = u64> {
        self.places.of(Of::Subscription, held).map(|place| place.number)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (u64, &Lease)> {
        self.places.0.iter().flatten().map(|place| (place.number, &place.lease))
    }

    /// A lease can run out unless it is settling.
    pub(super) fn check_invariants(&self) {
        let mut running = 0;
        for (look_at, length_ms) in &self.looks {
            let mut last = *look_at;
            for place in self.places.of(Of::Length, self.running[length_ms].leases) {
                assert!(!place.lease.settling, "lease {} runs out while it is settling", place.number);
                assert!(last <= place.lease.deadline, "lease {} is behind one that runs out later", place.number);
                last = place.lease.deadline;
                running += 1;
            }
        }
        assert_eq!(self.looks.len(), self.running.len(), "every list is looked at once");
        assert_eq!(self.iter().count(), self.count, "leases are counted");
        assert_eq!(self.iter().filter(|(_, lease)| !lease.settling).count(), running, "a lease runs out unless it is settling");
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::dispatch::GroupKey;
    use crate::ids::{GroupId, QueueId, SessionId, SubscriptionKey};

    fn lease(now: Millis, length_ms: u64) -> Lease {
        Lease {
            secret: 0,
            group: GroupKey { queue: QueueId(0), group: GroupId(0) },
            seq: 0,
            lane: crate::dispatch::lanes::Slot::UNNAMED,
            subscription: SubscriptionKey { session: SessionId(0), number: 0 },
            serial: 0,
            holder: crate::dispatch::lease::Holder::Connection,
            visibility_timeout_ms: length_ms,
            granted_at: now,
            deadline: now + length_ms,
            attempt: 1,
            bytes: 0,
            settling: false,
            is_acked: false,
            has_returned_credit: false,
            priority: crate::properties::Priority::DEFAULT,
            progress: crate::dispatch::begun::Progress::WAITING,
            follows_controls: false,
            is_wanted: false,
        }
    }

    proptest::proptest! {
        #[test]
        fn agrees_with_a_sorted_map(steps in proptest::collection::vec((0_u8..12, 0_u64..80, 0_usize..90), 0..400)) {
            let mut leases = Leases::new(LeaseIds::new(1, 1));
            // Of each lease its end, unless it is settling.
            let (mut plain, mut held, mut now, mut last) = (BTreeMap::<u64, Option<Millis>>::new(), List::default(), 0, 0);
            for (step, length_ms, which) in steps {
                let any = plain.keys().copied().nth(which % plain.len().max(1));
                match (step, any) {
                    (0, Some(number)) => {
                        leases.hold(number);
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
                        while let Some(number) = leases.run_out(now) {
                            let first = plain.values().flatten().min().copied();
                            assert_eq!((plain[&number], first.is_some_and(|first| first <= now)), (first, true));
                            leases.hold(number);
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
                assert!(first.is_none_or(|first| leases.next_look().is_some_and(|look| look <= *first)));
            }
        }
    }
}
