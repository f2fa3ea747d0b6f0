//! Stores the leases that have receipts or can be claimed, and records where a message moves when
//! its last lease with a receipt ends.
//!
//! A settlement or an ended attempt removes a lease. `group/stored_leases.rs` has the data.

use super::State;
use crate::entry::{Applied, Claimable, Leased, Origin};
use crate::group::stored_leases::{DeadLettered, StoredLease};
use crate::ids::{Millis, QueueId, Seq};

/// The lease of a message that is about to become a dead letter.
pub(super) struct LastLease {
    /// The index of the message in its entry.
    index: usize,
    lease: StoredLease,
    arrived_at: Millis,
}

impl State {
    /// Stores the leases of unsettled messages in their group.
    pub(super) fn leased(
        &mut self,
        now: Millis,
        Leased { queue, group: id, leases }: Leased,
    ) -> Applied {
        let Some(group) = self.queues.get_mut(&queue).and_then(|queue| queue.groups.get_mut(&id))
        else {
            return Applied::Nothing;
        };
        for (seq, lease) in leases {
            if !group.is_settled(seq) {
                group.leases.running.insert(seq, lease);
            }
        }
        group.leases.prune(now);
        self.dirty.groups.insert((queue, id));
        Applied::Nothing
    }

    /// Removes the released leases from a group, and stores the new claimable ones.
    pub(super) fn claimable(&mut self, now: Millis, claimable: Claimable) -> Applied {
        let Claimable { queue, group: id, stored, released } = claimable;
        if let Some(group) = self.queues.get_mut(&queue).and_then(|queue| queue.groups.get_mut(&id))
        {
            for seq in &released {
                group.leases.end(*seq);
            }
        }
        self.leased(now, Leased { queue, group: id, leases: stored });
        Applied::Released(queue, id, released)
    }

    /// Returns the stored leases of the moving messages that have used up their deliveries.
    pub(super) fn last_leases(&self, origin: &Origin) -> Vec<LastLease> {
        let Origin::Failed { queue, group: Some(group), seqs } = origin else { return Vec::new() };
        let Some((queue, group)) =
            self.queue(*queue).and_then(|queue| Some((queue, queue.groups.get(group)?)))
        else {
            return Vec::new();
        };

        let last = |(index, seq): (usize, &Seq)| {
            let lease = *group
                .leases
                .running
                .get(seq)
                .filter(|lease| lease.claim.is_none())
                .filter(|lease| lease.attempt >= queue.rules(group).max_deliveries())?;
            Some(LastLease { index, lease, arrived_at: queue.messages.get(*seq)?.at })
        };
        seqs.iter().enumerate().filter_map(last).collect()
    }

    /// Records where the messages of `last` were moved. The items in `taken` have the positions
    /// from `first` on in the queue `to`.
    pub(super) fn note_dead_lettered(
        &mut self,
        now: Millis,
        origin: &Origin,
        last: Vec<LastLease>,
        taken: &[usize],
        to: QueueId,
        first: Seq,
    ) {
        let Origin::Failed { queue, group: Some(group), seqs } = origin else { return };
        let Some(group) = self.queues.get_mut(queue).and_then(|queue| queue.groups.get_mut(group))
        else {
            return;
        };

        for LastLease { index, lease, arrived_at } in last {
            if let Ok(offset) = taken.binary_search(&index) {
                let moved = DeadLettered {
                    lease: lease.id,
                    arrived_at,
                    moved_at: now,
                    queue: to,
                    seq: first + offset as u64,
                };
                group.leases.dead_lettered.insert(seqs[index], moved);
            }
        }
        group.leases.prune(now);
    }
}
