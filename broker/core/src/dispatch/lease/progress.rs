//! Tracks which leased messages are being handled, and which are still in the client's prefetch
//! buffer.
//!
//! A renewal may report that. Until one does, the oldest `concurrency` leases of a subscription
//! count as begun. Under a rate, a subscription that follows controls reports each start, and may
//! hold only a few unreported messages. Otherwise they would pile up behind a slow one, and then
//! start faster than the rate allows.

use crate::dispatch::consumers::subscription::Subscription;
use crate::dispatch::consumers::window::Window;
use crate::dispatch::lease::record::{Lease, LeaseId};
use crate::dispatch::lease::table::{Leases, Link};
use crate::dispatch::select::limits::NEVER;
use crate::dispatch::{Dispatch, GroupKey};
use crate::ids::{Millis, Seq, SessionId, SubscriptionKey};

/// What a client has reported of a leased message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Report {
    Nothing,
    Waits,
    Begun,
}

/// How far a leased message is in its client.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Progress {
    /// Since when it counts as begun. [`NEVER`]: it waits.
    since: Millis,
    /// When its handler last reported progress, or 0 if it never did.
    pub(crate) alive_at: Millis,
    report: Report,
    /// It is among the oldest `concurrency` leases of its subscription.
    is_in_front: bool,
    /// Its client must report its beginning, and has not.
    is_unreported: bool,
}

impl Progress {
    pub(crate) const WAITING: Progress = Progress {
        since: NEVER,
        alive_at: 0,
        report: Report::Nothing,
        is_in_front: false,
        is_unreported: false,
    };

    pub(crate) fn begun_at(since: Millis) -> Progress {
        Progress { since, ..Progress::WAITING }
    }

    /// Since when it counts as begun.
    pub(crate) fn since(self) -> Option<Millis> {
        (self.since != NEVER).then_some(self.since)
    }

    /// Whether its handler may have begun at `time` or earlier. A client does not report when a
    /// message gets the shared slot that it has waited for.
    pub(crate) fn may_have_begun_by(self, time: Millis) -> bool {
        self.since <= time || (self.is_in_front && self.since == NEVER)
    }

    /// Whether the client has said that it has begun.
    pub(crate) fn is_certain(self) -> bool {
        self.report == Report::Begun
    }

    /// Whether the client's last report was that the message waits.
    pub(crate) fn is_reported_waiting(self) -> bool {
        self.report == Report::Waits
    }
}

/// Tracks which leases of a subscription have started.
#[derive(Debug, Default)]
pub(crate) struct Starts {
    /// How many of its leases are in front.
    in_front: u32,
    /// The oldest lease behind those. 0: there is none.
    next: u64,
    /// Its messages go out with the request to report their beginning.
    pub(crate) are_reported: bool,
    unreported: u32,
    /// The reports of the last moments.
    pub(crate) window: Window,
}

impl Subscription {
    /// The progress of the lease that it gets next.
    #[inline]
    pub(crate) fn begin(&mut self, counter: u64, now: Millis) -> Progress {
        let starts = &mut self.starts;
        // All messages of a fetch count as begun.
        let is_in_front = starts.in_front < self.concurrency || self.pull.is_some();
        if is_in_front {
            starts.in_front += 1;
        } else if starts.next == 0 {
            starts.next = counter;
        }
        starts.unreported += u32::from(starts.are_reported);
        Progress {
            since: if is_in_front { now } else { NEVER },
            is_in_front,
            is_unreported: starts.are_reported,
            ..Progress::WAITING
        }
    }

    /// Like [`Subscription::begin`], for a claimed lease whose handler began at `since`.
    pub(crate) fn resume(&mut self, counter: u64, since: Millis) -> Progress {
        let progress = self.begin(counter, since);
        self.starts.unreported -= u32::from(progress.is_unreported);
        Progress { since, report: Report::Begun, is_unreported: false, ..progress }
    }

    /// Whether it holds as many unreported messages as it may. An idle handler always gets one.
    #[inline]
    pub(crate) fn awaits_reports(&mut self, now: Millis) -> bool {
        let starts = &mut self.starts;
        if !starts.are_reported {
            return false;
        }
        let allowed = starts.window.recent(now).max(1);
        starts.window.is_full = starts.unreported >= allowed && self.in_flight >= self.concurrency;
        starts.window.is_full
    }
}

impl Leases {
    /// A lease has left its subscription, so the next one may move to the front. A settlement also
    /// reports a beginning.
    #[inline]
    pub(crate) fn move_up(&mut self, starts: &mut Starts, counter: u64, ended: &Lease, link: Link) {
        let now = self.applied_at;
        starts.unreported -= u32::from(ended.progress.is_unreported);
        starts.window.open((ended.progress.is_unreported && ended.settling).then_some(now));
        if !ended.progress.is_in_front {
            if starts.next == counter {
                starts.next = link.after;
            }
        } else if let Some((next, after)) = self.get_mut_and_next(starts.next) {
            next.progress.since = next.progress.since.min(now.max(next.granted_at));
            next.progress.is_in_front = true;
            starts.next = after;
        } else {
            starts.in_front -= 1;
        }
    }
}

impl Dispatch {
    /// Records what a renewal says: the message `waits` in its client, or has begun. A stale lease
    /// changes nothing.
    pub fn note_progress(&mut self, now: Millis, session: SessionId, id: LeaseId, waits: bool) {
        let Ok(counter) = self.check(session, id) else { return };
        let (lease, _) = self.leases.get_mut_and_next(counter).expect("just checked");
        let progress = &mut lease.progress;
        match (progress.report, waits) {
            (Report::Begun, _) => return,
            // An older client renews all its leases alike.
            (Report::Nothing, false) if !lease.follows_controls => return,
            (_, true) => {
                (progress.report, progress.since) = (Report::Waits, NEVER);
                return;
            }
            (_, false) => {
                (progress.report, progress.since) = (Report::Begun, progress.since.min(now))
            }
        }

        let Lease { group, subscription: key, serial, granted_at, .. } = *lease;
        let Some(subscription) =
            self.subscriptions.get_mut(&key).filter(|open| open.serial == serial)
        else {
            return;
        };

        if std::mem::take(&mut lease.progress.is_unreported) {
            subscription.starts.unreported -= 1;
            subscription.starts.window.open(Some(now));
            self.groups
                .get_mut(&group)
                .expect("a subscription's group exists")
                .offer(key, subscription);
            self.make_runnable(group);
        }
        self.leases.pools.measure(serial, now.saturating_sub(granted_at));
    }

    /// Records that a handler has reported progress, so it does not count as hanging. A stale lease
    /// changes nothing.
    pub fn note_alive(&mut self, now: Millis, session: SessionId, id: LeaseId) {
        if let Ok(counter) = self.check(session, id) {
            let (lease, _) = self.leases.get_mut_and_next(counter).expect("just checked");
            lease.progress.alive_at = now;
        }
    }

    /// Whether the messages of a subscription go out with the request to report their beginning.
    #[must_use]
    pub fn wants_reports(&self, key: SubscriptionKey) -> bool {
        self.subscriptions.get(&key).is_some_and(|subscription| {
            subscription.starts.are_reported || self.leases.pools.is_probing(subscription.serial)
        })
    }

    /// How many messages wait in the subscription that holds this one.
    #[must_use]
    pub fn waiting_behind(&self, key: GroupKey, seq: Seq) -> u64 {
        let Some(live) = self.groups.get(&key) else { return 0 };
        let serial = live
            .leased
            .get(&seq)
            .and_then(|counter| self.leases.get(*counter))
            .map(|lease| lease.serial);
        let leases = live.leased.values().filter_map(|counter| self.leases.get(*counter));
        leases
            .filter(|lease| {
                Some(lease.serial) == serial && !lease.settling && lease.progress.since().is_none()
            })
            .count() as u64
    }
}
