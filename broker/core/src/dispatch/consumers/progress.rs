//! Tracks which leased messages are being handled, and which are still in the client's prefetch
//! buffer.
//!
//! A renewal may report that. Until then, the oldest `concurrency` leases of a subscription count
//! as started. Under a rate limit, a subscription that follows controls reports each start, and may
//! hold only a few unreported messages. Otherwise they would pile up behind a slow one, and then
//! start faster than the limit allows.

use crate::dispatch::consumers::subscription::Subscription;
use crate::dispatch::lease_id::LeaseId;
use crate::dispatch::select::limits::NEVER;
use crate::dispatch::table::progress::{Progress, Report};
use crate::dispatch::table::record::Lease;
use crate::dispatch::{Dispatch, GroupKey};
use crate::ids::{Millis, Seq, SessionId, SubscriptionKey};

impl Subscription {
    /// Counts a new lease, and returns its initial progress.
    #[inline]
    pub(crate) fn begin(&mut self, counter: u64, now: Millis) -> Progress {
        let starts = &mut self.starts;
        // All messages of a fetch count as started.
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

    /// Whether it has reached its limit of unreported messages. An idle handler always receives a
    /// message.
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

impl Dispatch {
    /// Records a renewal's report that the message `waits` in its client, or has started. A stale
    /// lease is ignored.
    pub fn note_progress(&mut self, now: Millis, session: SessionId, id: LeaseId, waits: bool) {
        let Ok(counter) = self.leases.check(session, id) else { return };
        let (lease, _) = self.leases.get_mut_and_next(counter).expect("just checked");
        let progress = &mut lease.progress;
        match (progress.report, waits) {
            (Report::Begun, _) => return,
            // Only a client that follows controls distinguishes waiting from started leases.
            (Report::Nothing, false) if !lease.follows_controls => return,
            (_, true) => {
                progress.report = Report::Waits;
                progress.since = NEVER;
                return;
            }
            (_, false) => {
                progress.report = Report::Begun;
                progress.since = progress.since.min(now);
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
            self.groups[&group].offer(key, subscription);
            self.make_runnable(group);
        }
        self.leases.pools.measure(serial, now.saturating_sub(granted_at));
    }

    /// Records that a handler has reported progress, so it does not count as hanging. A stale lease
    /// changes nothing.
    pub fn note_alive(&mut self, now: Millis, session: SessionId, id: LeaseId) {
        if let Ok(counter) = self.leases.check(session, id) {
            let (lease, _) = self.leases.get_mut_and_next(counter).expect("just checked");
            lease.progress.alive_at = now;
        }
    }

    /// Whether a subscription's deliveries should ask the client to report when their handler
    /// starts.
    #[must_use]
    pub fn wants_reports(&self, key: SubscriptionKey) -> bool {
        self.subscriptions.get(&key).is_some_and(|subscription| {
            subscription.starts.are_reported || self.leases.pools.is_probing(subscription.serial)
        })
    }

    /// Counts the messages that wait for a handler in the subscription that holds this message.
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
                Some(lease.serial) == serial
                    && !lease.is_settling()
                    && lease.progress.since().is_none()
            })
            .count() as u64
    }
}
