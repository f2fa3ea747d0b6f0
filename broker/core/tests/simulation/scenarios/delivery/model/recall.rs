//! The rules of recalls: prefetched messages are recalled only for an idle consumer, and do not
//! return to their holder at once.

use qwerq_core::{LeaseId, Millis, SessionId};

use super::{Lease, Model, Subscription};

impl Model {
    /// Returns the leases that must be recalled, or `None` if the model cannot tell which consumers
    /// have credit.
    pub(crate) fn must_recall(
        &self,
        now: Millis,
        holder: &Subscription,
        waiting: &[LeaseId],
    ) -> Option<Vec<LeaseId>> {
        let waits = |lease: &&Lease| {
            lease.serial == holder.serial && !lease.settling && waiting.contains(&lease.id)
        };
        let waiting: Vec<_> = self.leases.iter().filter(waits).map(|lease| lease.id).collect();
        let is_idle = |other: &Subscription| {
            other.serial != holder.serial
                && !other.stalled
                && self.held(other).0 < other.concurrency
        };
        let may_be_idle = self
            .subscriptions
            .iter()
            .any(|other| other.group == holder.group && self.may_take(other) && is_idle(other));
        if !holder.open || holder.pull.is_some() || !may_be_idle {
            return Some(Vec::new());
        }

        let is_sure =
            self.willing(holder.group, now).any(is_idle) && !self.may_keep_one(holder.group, now);
        is_sure.then(|| waiting[if holder.stalled { 0 } else { waiting.len() / 2 }..].to_vec())
    }

    /// The holder gets nothing for one lease, or for a second at most if it keeps nothing.
    pub(crate) fn recalled(&mut self, now: Millis, session: SessionId, recalled: &[LeaseId]) {
        let Some(lease) =
            recalled.first().map(|id| self.leases.iter().find(|lease| lease.id == *id).unwrap())
        else {
            return;
        };

        assert_eq!(lease.owner, Some(session), "only the holder is asked for a message");
        let keeps_some = self
            .leases
            .iter()
            .any(|other| other.serial == lease.serial && !recalled.contains(&other.id));
        let holder = self
            .subscriptions
            .iter_mut()
            .find(|subscription| subscription.serial == lease.serial)
            .unwrap();
        holder.stalled = true;
        holder.skipped_until = Some(
            now + if keeps_some {
                holder.visibility_timeout_ms
            } else {
                holder.visibility_timeout_ms.min(1_000)
            },
        );
    }

    /// Ends leases because of a durable change. A consumer that was settling one has made progress.
    pub(super) fn end_leases(&mut self, ends: impl Fn(&Lease) -> bool) {
        for lease in self.leases.extract_if(.., |lease| ends(lease)).filter(|lease| lease.settling)
        {
            for holder in
                self.subscriptions.iter_mut().filter(|holder| holder.serial == lease.serial)
            {
                holder.stalled = false;
                if let Some(settled_at) = &mut holder.settled_at {
                    settled_at.push(self.now);
                }
            }
        }
    }
}
