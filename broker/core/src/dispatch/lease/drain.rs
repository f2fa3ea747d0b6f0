//! Stops deliveries before a shutdown or a leadership transfer, so that running jobs can finish or
//! have their leases stored.

use crate::dispatch::Dispatch;
use crate::dispatch::table::record::{Claiming, Holder, Lease};
use crate::ids::Millis;

/// How long a drain lets short jobs finish before it stores all claimable leases.
const FINISH_MS: Millis = 250;

impl Dispatch {
    /// Stops deliveries and recalls prefetched messages.
    pub fn begin_drain(&mut self, now: Millis) {
        self.is_draining = true;
        self.leases.claims.next_scan = Some(now + FINISH_MS);
        for group in self.followers.keys().copied().collect::<Vec<_>>() {
            self.recall_prefetched(group);
        }
    }

    /// Resumes deliveries.
    pub fn cancel_drain(&mut self) {
        self.is_draining = false;
    }

    /// Whether every job is settled or has a stored lease, once all proposals are committed.
    #[must_use]
    pub fn is_drained(&self) -> bool {
        self.leases.iter().all(|(_, lease)| {
            let awaits_store = lease.claiming == Claiming::Unstored
                && lease.holder != Holder::Unclaimed
                && !lease.is_settling();
            !awaits_store && !self.must_finish(lease)
        })
    }

    /// Whether a drain has to wait for a handler to finish, and not only for leases to be stored.
    #[must_use]
    pub fn waits_for_handlers(&self) -> bool {
        self.leases.iter().any(|(_, lease)| self.must_finish(lease))
    }

    /// Whether a lease would end with its connection. So does that of a stopping worker, which may
    /// exit before it can claim it.
    fn must_finish(&self, lease: &Lease) -> bool {
        let is_stopping = || {
            !lease.subscription.is_pull()
                && self.closed.contains_key(&(lease.subscription, lease.serial))
        };
        lease.holder == Holder::Connection
            && !lease.is_settling()
            && (lease.claiming == Claiming::Never || is_stopping())
    }
}
