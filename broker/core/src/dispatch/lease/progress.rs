//! Which leased messages have begun, and which wait in their client.
//!
//! A renewal may tell. Until one does, the oldest `concurrency` leases of a subscription count as begun. Under a rate, a subscription
//! that follows controls reports each beginning, and may hold only few messages that it has not reported. Otherwise they would pile up
//! behind a slow one, and then begin faster than the rate allows.

use super::adaptive::Window;
use super::lease::{Lease, LeaseId};
use super::leases::{Leases, Link};
use super::limits::NEVER;
use super::subscription::Subscription;
use super::{Dispatch, GroupKey};
use crate::ids::{Millis, Seq, SessionId, SubscriptionKey};

/// What a client has said of a leased message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Told {
    Nothing,
    Waits,
    Begun,
}

/// How far a leased message is in its client.
#[derive(Debug, Clone, Copy)]
pub(super) struct Progress {
    /// Since when it counts as begun. [`NEVER`]: it waits.
    since: Millis,
    told: Told,
    /// It is among the oldest `concurrency` leases of its subscription.
    is_in_front: bool,
    /// Its client must report its beginning, and has not.
    is_unreported: bool,
}

impl Progress {
    pub(super) const WAITING: Progress = Progress { since: NEVER, told: Told::Nothing, is_in_front: false, is_unreported: false };

    /// Since when it counts as begun.
    pub(super) fn since(self) -> Option<Millis> {
        (self.since != NEVER).then_some(self.since)
    }

    /// Whether the client has said that it has begun.
    pub(super) fn is_certain(self) -> bool {
        self.told == Told::Begun
    }
}

/// What a subscription has begun.
#[derive(Debug, Default)]
pub(super) struct Beginnings {
    /// How many of its leases are in front.
    in_front: u32,
    /// The oldest lease behind those. 0: there is none.
    next: u64,
    /// Its messages go out with the request to report their beginning.
    pub(super) are_reported: bool,
    unreported: u32,
    /// The reports of the last moments.
    pub(super) window: Window,
}

impl Subscription {
    /// The progress of the lease that it gets next.
    #[inline]
    pub(super) fn begin(&mut self, counter: u64, now: Millis) -> Progress {
        let beginnings = &mut self.beginnings;
        // A program has all that it has fetched.
        let is_in_front = beginnings.in_front < self.concurrency || self.pull.is_some();
        if is_in_front {
            beginnings.in_front += 1;
        } else if beginnings.next == 0 {
            beginnings.next = counter;
        }
        beginnings.unreported += u32::from(beginnings.are_reported);
        Progress { since: if is_in_front { now } else { NEVER }, is_in_front, is_unreported: beginnings.are_reported, ..Progress::WAITING }
    }

    /// Whether it holds as many unreported messages as it may. An idle handler always gets one.
    #[inline]
    pub(super) fn awaits_reports(&mut self, now: Millis) -> bool {
        let beginnings = &mut self.beginnings;
        if !beginnings.are_reported {
            return false;
        }
        let allowed = beginnings.window.recent(now).max(1);
        beginnings.window.is_full = beginnings.unreported >= allowed && self.in_flight >= self.concurrency;
        beginnings.window.is_full
    }
}

impl Leases {
    /// A lease has left its subscription, so the next one may move to the front. A settlement also reports a beginning.
    #[inline]
    pub(super) fn move_up(&mut self, beginnings: &mut Beginnings, counter: u64, ended: &Lease, link: Link) {
        let now = self.applied_at;
        beginnings.unreported -= u32::from(ended.progress.is_unreported);
        beginnings.window.open((ended.progress.is_unreported && ended.settling).then_some(now));
        if !ended.progress.is_in_front {
            if beginnings.next == counter {
                beginnings.next = link.after;
            }
        } else if let Some((next, after)) = self.get_mut_and_next(beginnings.next) {
            next.progress.since = next.progress.since.min(now.max(next.granted_at));
            next.progress.is_in_front = true;
            beginnings.next = after;
        } else {
            beginnings.in_front -= 1;
        }
    }
}

impl Dispatch {
    /// Takes note of what a renewal says: the message `waits` in its client, or has begun. A stale lease changes nothing.
    pub fn note_progress(&mut self, now: Millis, session: SessionId, id: LeaseId, waits: bool) {
        let Ok(counter) = self.check(session, id) else { return };
        let (lease, _) = self.leases.get_mut_and_next(counter).expect("just checked");
        let progress = &mut lease.progress;
        match (progress.told, waits) {
            (Told::Begun, _) => return,
            // An older client renews all its leases alike.
            (Told::Nothing, false) if !lease.follows_controls => return,
            (_, true) => {
                (progress.told, progress.since) = (Told::Waits, NEVER);
                return;
            }
            (_, false) => (progress.told, progress.since) = (Told::Begun, progress.since.min(now)),
        }
        let Lease { group, subscription: key, serial, .. } = *lease;
        let Some(subscription) = self.subscriptions.get_mut(&key).filter(|open| open.serial == serial) else { return };
        if std::mem::take(&mut lease.progress.is_unreported) {
            subscription.beginnings.unreported -= 1;
            subscription.beginnings.window.open(Some(now));
            self.groups.get_mut(&group).expect("a subscription's group exists").offer(key, subscription);
            self.make_runnable(group);
        }
    }

    /// Whether the messages of a subscription go out with the request to report their beginning.
    #[must_use]
    pub fn wants_reports(&self, key: SubscriptionKey) -> bool {
        self.subscriptions.get(&key).is_some_and(|subscription| subscription.beginnings.are_reported)
    }

    /// How many messages wait in the subscription that holds this one.
    #[must_use]
    pub fn waiting_behind(&self, key: GroupKey, seq: Seq) -> u64 {
        let Some(run) = self.groups.get(&key) else { return 0 };
        let serial = run.leased.get(&seq).and_then(|counter| self.leases.get(*counter)).map(|lease| lease.serial);
        let leases = run.leased.values().filter_map(|counter| self.leases.get(*counter));
        leases.filter(|lease| Some(lease.serial) == serial && !lease.settling && lease.progress.since().is_none()).count() as u64
    }
}
