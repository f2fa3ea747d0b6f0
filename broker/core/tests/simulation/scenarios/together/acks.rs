//! Checks that acknowledged work never comes back: through dead letters, redrives and restarts, no
//! group gets a message after its ack.
//!
//! A redrive gives a message a new position, so each copy is traced back to its original. An
//! operator who redrives to other groups than the dead letter names asks for the work again, and
//! that copy counts as a new original.

use std::collections::{BTreeMap, BTreeSet};

use qwerq_core::entry::Origin;
use qwerq_core::record::Outcome;
use qwerq_core::{Applied, GroupId, QueueId, Seq};

use super::WORK;
use super::ledger::Meaning;

#[derive(Debug, Default)]
pub(super) struct Acks {
    /// The original position of each redriven message of `work`.
    originals: BTreeMap<Seq, Seq>,
    /// The original position and the group of each dead letter of `work`.
    dead_letters: BTreeMap<(QueueId, Seq), (Seq, Option<GroupId>)>,
    acked: BTreeSet<(Seq, GroupId)>,
}

impl Acks {
    fn original(&self, seq: Seq) -> Seq {
        self.originals.get(&seq).copied().unwrap_or(seq)
    }

    /// Returns the group to which a plain redrive sends a dead letter, or `None` for all groups.
    pub(super) fn group_of(&self, holder: QueueId, seq: Seq) -> Option<GroupId> {
        self.dead_letters.get(&(holder, seq))?.1
    }

    /// Records an entry that was applied.
    pub(super) fn applied(&mut self, meaning: &Meaning, applied: &Applied) {
        if let Meaning::Ended { place: (WORK, seq, Some(group)), outcome: Outcome::Acked, .. } =
            *meaning
        {
            self.acked.insert((self.original(seq), group));
        }

        match applied {
            Applied::Moved {
                origin: Origin::Failed { queue: WORK, group, seqs },
                to,
                first,
                ..
            } => {
                let group =
                    if let Meaning::Unmatched { group } = meaning { *group } else { *group };
                let original = self.original(seqs[0]);
                let reached = self
                    .acked
                    .iter()
                    .find(|(seq, by)| *seq == original && group.is_none_or(|group| group == *by));
                assert_eq!(
                    reached, None,
                    "a redrive of this dead letter would repeat acknowledged work"
                );
                self.dead_letters.insert((*to, *first), (original, group));
            }
            Applied::Moved {
                origin: Origin::Redriven { from, seqs, to: WORK, only },
                first,
                ..
            } => {
                let plain =
                    self.dead_letters.remove(&(*from, seqs[0])).filter(|(_, group)| group == only);
                self.originals.extend(plain.map(|(original, _)| (*first, original)));
            }
            _ => {}
        }
    }

    pub(super) fn check_delivery(&self, group: GroupId, seq: Seq) {
        assert!(
            !self.acked.contains(&(self.original(seq), group)),
            "{group:?} gets {seq} although it has acknowledged the message"
        );
    }
}
