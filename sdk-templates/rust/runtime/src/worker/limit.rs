//! A concurrency limit that several workers share.
//!
//! The broker sends the workers of one limit only as many messages as they can run. The client
//! enforces the limit. Each worker has at most one place in line, so the workers take turns.
//!
//! With weights, the turns follow smooth weighted round-robin. That needs every busy worker in line
//! whenever a slot is granted, so a worker rejoins the line as it takes a slot, and the next slot is
//! granted only after that.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Poll, Waker};

use crate::consume_options::PREFETCH_MAX;
use crate::deadlock::SlotWaits;
use crate::sync::unpoisoned::Unpoisoned;

/// The largest weight of a worker.
pub(crate) const WEIGHT_MAX: u32 = 1_000;

static NEXT_ID: AtomicU32 = AtomicU32::new(1);

/// Limits how many handlers of several workers run at once. Clones share the same slots.
///
/// The workers' queues take turns, in proportion to their [weights](crate::JobOptions::weight).
/// Waiting for a slot uses up neither an attempt nor any of the handler's timeout. See
/// [`App::worker_limited`](crate::App::worker_limited), or
/// [`App::concurrency`](crate::App::concurrency) to limit a whole app.
#[derive(Debug, Clone)]
pub struct SharedLimit {
    pub(crate) id: u32,
    pub(crate) size: u32,
    /// The setting that determines `size`, as warnings name it.
    pub(crate) setting: &'static str,
    pub(crate) waits: Arc<SlotWaits>,
    slots: Arc<Unpoisoned<Slots>>,
}

impl SharedLimit {
    /// Creates a limit of `size` concurrent handlers, up to 65,536.
    ///
    /// # Panics
    /// Panics if `size` is 0.
    #[must_use]
    #[track_caller]
    pub fn new(size: u32) -> SharedLimit {
        assert!(size > 0, "a concurrency limit must be at least 1");
        let size = size.min(PREFETCH_MAX);
        SharedLimit {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            size,
            setting: "the size of its SharedLimit",
            waits: Arc::new(SlotWaits::new(size)),
            slots: Arc::new(Unpoisoned::new(Slots { free: size, ..Slots::default() })),
        }
    }

    /// Creates the limit of a whole app.
    #[track_caller]
    pub(crate) fn for_app(size: u32) -> SharedLimit {
        SharedLimit { setting: "the app's concurrency", ..SharedLimit::new(size) }
    }

    /// Creates the limit of a router's job types.
    pub(crate) fn for_router(size: u32) -> SharedLimit {
        SharedLimit { setting: "the router's concurrency", ..SharedLimit::new(size) }
    }

    /// Adds a worker that runs at most `concurrency` handlers.
    pub(crate) fn join(&self, weight: u32, concurrency: u32) -> Share {
        let mut slots = self.slots.lock();
        slots.is_weighted |= weight > 1;
        slots.last_member += 1;

        let id = slots.last_member;
        let weight = weight.max(1).into();
        slots.members.insert(id, Member { weight, room: concurrency, ..Member::default() });
        Share { slots: Arc::clone(&self.slots), id }
    }
}

#[derive(Debug, Default)]
struct Slots {
    free: u32,
    /// The number of slots that were granted and not taken yet.
    granted: u32,
    /// Whether a member has had a weight above 1.
    is_weighted: bool,
    /// The members that wait for a slot, oldest first.
    line: VecDeque<u64>,
    members: BTreeMap<u64, Member>,
    last_member: u64,
}

#[derive(Debug, Default)]
struct Member {
    weight: i64,
    /// Its balance in the weighted round-robin.
    credit: i64,
    /// How many more handlers its own concurrency allows.
    room: u32,
    request: Request,
    waker: Option<Waker>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Request {
    #[default]
    None,
    InLine,
    Granted,
}

impl Slots {
    fn member(&mut self, id: u64) -> &mut Member {
        self.members.get_mut(&id).expect("a member exists as long as its share")
    }

    /// Puts a member in line unless it has a request. Returns whether a slot is granted to it.
    fn request(&mut self, id: u64) -> bool {
        if self.member(id).request == Request::None {
            self.member(id).request = Request::InLine;
            self.line.push_back(id);
            self.grant();
        }
        self.member(id).request == Request::Granted
    }

    fn grant(&mut self) {
        while self.free > 0 && (!self.is_weighted || self.granted == 0) {
            let Some(id) = self.pop_next() else { return };
            self.free -= 1;
            self.granted += 1;

            let member = self.member(id);
            member.request = Request::Granted;
            if let Some(waker) = member.waker.take() {
                waker.wake();
            }
        }
    }

    /// Removes the member whose turn it is from the line.
    fn pop_next(&mut self) -> Option<u64> {
        if !self.is_weighted {
            return self.line.pop_front();
        }

        // Every member with room earns its weight, and the one with the most credit pays for all.
        let mut total = 0;
        let mut richest = None;
        for (at, id) in self.line.iter().enumerate() {
            let member = self.members.get_mut(id).expect("members leave the line first");
            if member.room == 0 {
                continue;
            }
            member.credit += member.weight;
            total += member.weight;
            if richest.is_none_or(|(credit, _)| member.credit > credit) {
                richest = Some((member.credit, at));
            }
        }

        let id = self.line.remove(richest?.1)?;
        self.member(id).credit -= total;
        Some(id)
    }
}

/// One worker's access to a shared limit. It keeps its place in line when a wait is cancelled.
#[derive(Debug)]
pub(crate) struct Share {
    slots: Arc<Unpoisoned<Slots>>,
    id: u64,
}

impl Share {
    /// Waits until a slot is reserved for [`Share::take`]. Cancel safe.
    pub(crate) async fn reserve(&self) {
        poll_fn(|cx| {
            let mut slots = self.slots.lock();
            if slots.request(self.id) {
                return Poll::Ready(());
            }
            slots.member(self.id).waker = Some(cx.waker().clone());
            Poll::Pending
        })
        .await;
    }

    /// Returns whether a slot is reserved. If none is, the worker is now in line.
    pub(crate) fn try_reserve(&self) -> bool {
        self.slots.lock().request(self.id)
    }

    /// Takes the reserved slot. The worker must reserve again or cancel once it has room.
    pub(crate) fn take(&self) -> Slot {
        let mut slots = self.slots.lock();
        slots.granted -= 1;
        let member = slots.member(self.id);
        member.request = Request::None;
        member.room -= 1;

        if slots.is_weighted {
            slots.request(self.id);
        }
        Slot { slots: Arc::clone(&self.slots), member: self.id }
    }

    /// Gives up the reserved slot or the place in line, because no message is ready.
    pub(crate) fn cancel(&self) {
        let mut slots = self.slots.lock();
        match std::mem::take(&mut slots.member(self.id).request) {
            Request::None => {}
            Request::InLine => slots.line.retain(|id| *id != self.id),
            Request::Granted => {
                slots.granted -= 1;
                slots.free += 1;
                slots.grant();
            }
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.cancel();
        self.slots.lock().members.remove(&self.id);
    }
}

/// The permission to run one handler. Dropping it frees the slot.
#[derive(Debug)]
pub(crate) struct Slot {
    slots: Arc<Unpoisoned<Slots>>,
    member: u64,
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut slots = self.slots.lock();
        if let Some(member) = slots.members.get_mut(&self.member) {
            member.room += 1;
        }
        slots.free += 1;
        slots.grant();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Starts 110 jobs of two busy workers, and returns how many were of the first.
    fn jobs_of_first(size: u32, weights: [u32; 2]) -> usize {
        let limit = SharedLimit::new(size);
        let shares = weights.map(|weight| limit.join(weight, size));
        let mut running = Vec::new();
        let mut started = Vec::new();
        while started.len() < 220 {
            match shares.each_ref().map(Share::try_reserve).iter().position(|has_slot| *has_slot) {
                Some(worker) => {
                    running.push(shares[worker].take());
                    started.push(worker);
                }
                // All handlers return at the same moment.
                None => running.clear(),
            }
            assert!(running.len() <= size as usize);
        }
        started[110..].iter().filter(|worker| **worker == 0).count()
    }

    #[test]
    fn busy_workers_get_slots_in_proportion_to_their_weights() {
        for size in [1, 4, 32] {
            assert_eq!(jobs_of_first(size, [10, 1]), 100, "{size} slots");
            assert_eq!(jobs_of_first(size, [2, 3]), 44, "{size} slots");
        }
    }

    #[test]
    fn a_worker_at_its_own_concurrency_leaves_slots_to_lighter_ones() {
        let limit = SharedLimit::new(2);
        let heavy = limit.join(10, 1);
        let light = limit.join(1, 2);
        assert!(heavy.try_reserve());
        let _running = heavy.take();
        assert!(light.try_reserve());
    }

    #[test]
    fn a_stopped_worker_passes_on_its_reserved_slot() {
        let limit = SharedLimit::new(1);
        let heavy = limit.join(10, 1);
        let light = limit.join(1, 1);
        assert!(heavy.try_reserve());
        assert!(!light.try_reserve());
        drop(heavy);
        assert!(light.try_reserve());
    }
}
