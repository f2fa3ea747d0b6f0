//! Turns a stored message that is damaged on disk into a dead letter with the reason `damaged`. The
//! dead letter has no payload, because no consumer may process a corrupt one. The other messages of
//! the queue are still delivered.
//!
//! If some groups have already settled the message, each remaining group gets its own dead letter,
//! so that a redrive repeats no work.
//!
//! Only entries that every version can read are used: the message leaves all groups, and the dead
//! letter is added. In a cluster the other nodes have a copy, so the node that cannot read it stops
//! and another one leads. A single-node cluster behaves like a single broker.

use std::collections::BTreeMap;

use qwerq_core::{Body, QueueId, Space};

use crate::limits::DEAD_LETTER_OVERHEAD_BYTES;
use crate::replay::damage::{Damage, DamageEntry, Lost, replacing_entries};
use crate::shard::{Fault, Shard};

/// Damaged messages that have been detected but not yet dead-lettered.
#[derive(Default)]
pub(in crate::shard) struct Damages(BTreeMap<(QueueId, Space, u64), Damage>);

impl Damages {
    /// Records a damaged message, unless it is already known.
    pub(in crate::shard) fn note(
        &mut self,
        (queue, space): (QueueId, Space),
        number: u64,
        damage: Damage,
    ) {
        self.0.entry((queue, space, number)).or_insert(damage);
    }

    pub(in crate::shard) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Shard {
    /// Dead-letters the damaged messages that were detected since the last commit.
    pub(in crate::shard) fn dead_letter_damaged(&mut self) -> Result<(), Fault> {
        if self.payloads.damages.is_empty() {
            return Ok(());
        }
        // Pending acks decide which groups get a dead letter.
        self.write()?;
        self.leader.pending.clear();

        for ((queue, space, number), damage) in std::mem::take(&mut self.payloads.damages).0 {
            let has_replicas =
                self.in_cluster.as_ref().is_some_and(|in_cluster| in_cluster.link.has_replicas());
            if queue.is_records() {
                self.skip_damaged_record(queue, number, &damage, has_replicas);
                continue;
            }

            if has_replicas {
                let name = self
                    .state
                    .queue(queue)
                    .map_or_else(String::new, |queue| queue.name.to_string());
                return Err(Fault::Damaged { queue: name, seq: number, damage: damage.what });
            }

            if space == Space::Delayed {
                // Apply the batch first, so that the position which the message will get is known.
                self.write()?;
                self.leader.pending.clear();
            }
            self.make_room(2 * DEAD_LETTER_OVERHEAD_BYTES)?;
            self.dead_letter_one(queue, space, number, &damage);
        }
        Ok(())
    }

    /// Handles a damaged record, which creates no dead letter and stops no node. It is removed,
    /// unless other nodes have a copy.
    fn skip_damaged_record(
        &mut self,
        id: QueueId,
        number: u64,
        damage: &Damage,
        has_replicas: bool,
    ) {
        let Some(queue) = self.state.queue(id.owner()) else { return };
        tracing::error!(queue = %queue.name, record = number, damage = damage.what, "a record is damaged, and is left out. Check the disk");
        self.deps.metrics.damaged.add(1);
        if !has_replicas {
            self.log.push(self.clock.now(), Body::Removed { queue: id, seqs: vec![number] });
        }
    }

    /// Adds the entries that replace one damaged message with its dead letters.
    fn dead_letter_one(&mut self, id: QueueId, space: Space, number: u64, damage: &Damage) {
        let now = self.clock.now();
        let delayed = || {
            self.state
                .queue(id)?
                .delayed()
                .iter()
                .find(|(key, _)| key.number == number)
                .map(|(key, _)| Lost::Delayed(key))
        };
        let Some(lost) = (if space == Space::Live { Some(Lost::Live(number)) } else { delayed() })
        else {
            return;
        };

        let steps = replacing_entries(&self.state, self.clock.wall(), id, lost, damage);
        let Some(queue) = self.state.queue(id).filter(|_| !steps.is_empty()) else { return };
        tracing::error!(
            queue = %queue.name,
            seq = (space == Space::Live).then_some(number),
            damage = damage.what,
            "A STORED MESSAGE IS DAMAGED. It becomes a dead letter without its payload; the \
             others go on. Check the disk"
        );
        self.deps.metrics.damaged.add(1);
        if space == Space::Live {
            self.count_missed_record(id, number);
        }

        for step in steps {
            match step {
                DamageEntry::Move(origin, dead_letter) => {
                    self.log.push_moved(now, origin, vec![dead_letter])
                }
                DamageEntry::Remove(queue, seq) => {
                    self.log.push(now, Body::Removed { queue, seqs: vec![seq] })
                }
            }
        }
    }
}
