//! Persists leases with receipts, and restores all stored leases after a restart or failover.
//!
//! A restored lease has no subscription and a new number. The state keeps the original number,
//! which the receipt or the claim refers to.

use crate::dispatch::context::Context;
use crate::dispatch::lease::receipts::{Receipt, Redemption, Standing};
use crate::dispatch::proposal::Proposal;
use crate::dispatch::select::group_dispatch::GroupDispatch;
use crate::dispatch::table::progress::Progress;
use crate::dispatch::table::record::{Claiming, Holder, Lease, Stage};
use crate::dispatch::table::{Leases, List};
use crate::dispatch::{Dispatch, GroupKey};
use crate::entry::Leased;
use crate::group::stored_leases::{Claim, StoredLease};
use crate::ids::{Millis, Seq, SessionId, SubscriptionKey};
use crate::state::State;

impl Dispatch {
    /// Returns the proposals to write before a pull's client receives these receipts, which belong
    /// to one group.
    ///
    /// The first stores the leases. The others end the leases with a duration of 0, so that the
    /// next pull finds their messages.
    pub fn store_leases(
        &mut self,
        state: &State,
        now: Millis,
        receipts: &[Receipt],
    ) -> Vec<Proposal> {
        let running: Vec<_> = receipts
            .iter()
            .filter(|receipt| self.standing(state, receipt) == Standing::Leased)
            .collect();
        let Some(GroupKey { queue, group }) = running.first().map(|receipt| receipt.group) else {
            return Vec::new();
        };

        let leases =
            running.iter().map(|receipt| self.stored_lease(receipt, receipt.lease.1)).collect();
        let mut proposals = vec![Proposal::Leased(Box::new(Leased { queue, group, leases }))];
        for receipt in running {
            if self
                .leases
                .get(receipt.lease.1)
                .is_some_and(|lease| lease.visibility_timeout_ms == 0 && lease.deadline <= now)
            {
                proposals.extend(
                    self.redeem(state, now, receipt, Redemption::Hide { for_ms: 0 }, false).1,
                );
            }
        }
        proposals
    }

    /// Returns the durable form of the active lease with this counter.
    pub(super) fn stored_lease(&self, receipt: &Receipt, counter: u64) -> (Seq, StoredLease) {
        let Lease { seq, attempt, granted_at, deadline, .. } = self.leases[counter];
        (seq, StoredLease { id: receipt.lease, attempt, granted_at, deadline, claim: None })
    }
}

impl Leases {
    /// Restores the stored leases of a rebuilt group. One with a receipt runs until its
    /// deadline, a detached one for its full length, and the others wait for claims.
    pub(crate) fn restore(&mut self, context: Context<'_>, live: &mut GroupDispatch) {
        let Context { queue, group, now } = context;
        for (&seq, stored) in &group.leases.running {
            let Some(meta) = queue.messages().get(seq) else { continue };
            let counter = self.next_number();
            let lane = live.lanes.find_or_add(meta.properties.lane, context);
            // A duration of 0 would count as a nack, but this lease must time out.
            let left_ms = stored.deadline.saturating_sub(now).max(1);
            let earlier = group.attempts().get(&seq);
            let lease = Lease {
                secret: self.ids.id(counter).secret,
                group: GroupKey { queue: queue.id, group: group.id },
                seq,
                lane,
                subscription: SubscriptionKey::pull(SessionId(0), 0),
                serial: u64::MAX,
                holder: Holder::Receipt,
                claiming: Claiming::Never,
                visibility_timeout_ms: left_ms,
                granted_at: stored.granted_at,
                deadline: now.saturating_add(left_ms),
                attempt: stored.attempt,
                is_shared_try: earlier.is_some_and(|earlier| earlier.ended >= stored.attempt),
                bytes: meta.size,
                stage: Stage::Running,
                priority: meta.properties.priority,
                progress: Progress::begun_at(stored.granted_at),
                follows_controls: false,
                is_recalled: false,
            };
            match stored.claim {
                None => self.insert(counter, lease, &mut List::default()),
                Some(Claim { secret, length_ms, detached_ms }) => {
                    let lease = Lease {
                        secret,
                        visibility_timeout_ms: length_ms,
                        claiming: Claiming::Stored,
                        ..lease
                    };
                    match detached_ms {
                        Some(length_ms) => self.insert_detached(now, counter, lease, length_ms),
                        None => self.insert_unclaimed(now, counter, lease),
                    }
                    self.claims.add_alias(stored.id, counter);
                    live.restored.insert(seq);

                    // A message with an ordering key holds back only that key.
                    let key = meta.properties.key;
                    if key == 0 && detached_ms.is_none() {
                        live.returns.pending.insert(seq);
                    }
                    // With a receipt key, `restore_keys` locks the ordering keys.
                    if queue.options.receipt_key.is_none() && live.keys.holder(key).is_none() {
                        live.keys.lock(key, seq);
                    }
                }
            }
            live.leased.insert(seq, counter);
            live.lanes.lease_restored(lane);
        }
    }
}
