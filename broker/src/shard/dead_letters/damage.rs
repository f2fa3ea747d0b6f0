//! A stored message that the disk has damaged becomes a dead letter with the reason `damaged`. It
//! has no payload, because no consumer may process a wrong one. The other messages of its queue are
//! still delivered.
//!
//! If some groups have already settled the message, each of the others gets a dead letter of its
//! own. A redrive then repeats no work.
//!
//! This uses entries that every version reads: the message leaves all groups, and the dead letter
//! arrives. In a cluster the other nodes have the message, so the node that cannot read it stops
//! and another one leads. A cluster of one node behaves like a single broker.

use std::collections::BTreeMap;

use qwerq_core::dispatch::Reason;
use qwerq_core::entry::{ItemHead, Origin};
use qwerq_core::options::Mode;
use qwerq_core::stored::{Content, Fields};
use qwerq_core::{
    Body, DelayedKey, GroupId, MessageId, Millis, Properties, Queue, QueueId, Seq, Space, State,
};

use crate::limits::DEAD_LETTER_OVERHEAD_BYTES;

use super::Cause;
use crate::shard::commit::log::MovedMessage;
use crate::shard::{Fault, Shard};

/// What is wrong with a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Damage {
    pub(crate) what: String,
    /// The bytes that are left of it; not to be trusted.
    pub(crate) rest: Vec<u8>,
}

/// Damaged messages that were found and are not dead letters yet.
#[derive(Default)]
pub(in crate::shard) struct Damages(BTreeMap<(QueueId, Space, u64), Damage>);

impl Damages {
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
    /// Writes what becomes of the damaged messages that were found since the last commit.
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
                // The position that it gets must be known.
                self.write()?;
                self.leader.pending.clear();
            }
            self.make_room(2 * DEAD_LETTER_OVERHEAD_BYTES)?;
            self.dead_letter_one(queue, space, number, &damage);
        }
        Ok(())
    }

    /// A damaged record makes no dead letter and stops no node. It is removed, unless other nodes
    /// have it.
    fn skip_damaged_record(
        &mut self,
        id: QueueId,
        number: u64,
        damage: &Damage,
        has_replicas: bool,
    ) {
        let Some(queue) = self.state.queue(id.owner()) else { return };
        tracing::error!(queue = %queue.name, record = number, damage = damage.what, "a record is damaged, and is left out. Check the disk");
        self.parts.metrics.damaged.add(1);
        if !has_replicas {
            self.log.push(self.clock.now(), Body::Removed { queue: id, seqs: vec![number] });
        }
    }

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
        self.parts.metrics.damaged.add(1);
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

/// Where a damaged message stands in its queue.
#[derive(Clone, Copy)]
pub(crate) enum Lost {
    Live(Seq),
    Delayed(DelayedKey),
}

/// One of the entries that replace a damaged message.
pub(crate) enum DamageEntry {
    /// The message moves, and this dead letter replaces it.
    Move(Origin, MovedMessage),
    /// A message is removed. For a record, or one of a `.dlq`, nothing arrives.
    Remove(QueueId, Seq),
}

/// The entries that replace a damaged message; none if it no longer exists. `wall` is the time of
/// the wall clock. The entries must be the first ones of one batch.
pub(crate) fn replacing_entries(
    state: &State,
    wall: Millis,
    id: QueueId,
    lost: Lost,
    damage: &Damage,
) -> Vec<DamageEntry> {
    let Some(queue) = state.queue(id) else { return Vec::new() };
    let mut steps = Vec::new();
    let seq = match lost {
        Lost::Live(seq) if queue.messages().get(seq).is_some() => seq,
        Lost::Live(_) => return steps,
        Lost::Delayed(key) => {
            // It has no position yet, so it gets one, and leaves it in the same batch.
            steps.push(DamageEntry::Move(
                Origin::Due { queue: id, keys: vec![key] },
                substitute(&queue.name, None, None, damage, wall),
            ));
            queue.next_seq()
        }
    };
    if queue.is_dlq() || id.is_records() {
        steps.push(DamageEntry::Remove(id, seq));
        return steps;
    }

    // As an invalid message it stays out of a named dead letter queue that has a contract.
    let is_invalid = state.named_dead_letter_queue(queue).is_some();
    for (group, name) in recipients(queue, seq) {
        let origin = if is_invalid {
            Origin::Invalid { queue: id, count: 1 }
        } else {
            Origin::Failed { queue: id, group, seqs: vec![seq] }
        };
        steps.push(DamageEntry::Move(
            origin,
            substitute(&queue.name, Some(seq), name, damage, wall),
        ));
    }
    if is_invalid || queue.options.mode == Mode::Stream {
        steps.push(DamageEntry::Remove(id, seq));
    }
    steps
}

/// For each dead letter of a damaged message, returns the group that it settles and the value of
/// its [`GROUP`](super::GROUP) header.
fn recipients(queue: &Queue, seq: Seq) -> Vec<(Option<GroupId>, Option<&str>)> {
    let waiting: Vec<_> = queue.groups().values().filter(|group| !group.is_settled(seq)).collect();
    if waiting.len() == queue.groups().len() {
        vec![(None, None)]
    } else if waiting.is_empty() {
        vec![(None, Some(""))]
    } else {
        waiting.into_iter().map(|group| (Some(group.id), Some(group.name.as_str()))).collect()
    }
}

/// What arrives in place of a damaged message: its id and the time of its publish, as far as these
/// can be read, and what is wrong.
fn substitute(
    queue: &str,
    seq: Option<u64>,
    group: Option<&str>,
    damage: &Damage,
    now: Millis,
) -> MovedMessage {
    let fields = Fields::of(&damage.rest);
    let id =
        fields.id().map_or_else(|| MessageId::ulid(now, 0, QueueId(0), rand::random()), MessageId);
    // With a later time it would count as a newer message of that id, and hide the records of the
    // groups that have finished it.
    let published_at =
        Some(fields.published_at()).filter(|time| (1..=now).contains(time)).unwrap_or(now);
    let mut stored = Vec::new();
    Content {
        id,
        published_at,
        schema_version: 0,
        headers: std::iter::empty(),
        ordering_key: "",
        lane: "",
        priority: qwerq_core::Priority::DEFAULT,
        delay_key: "",
        payload: &[],
    }
    .encode(&mut stored);
    let cause = Cause {
        reason: Reason::Damaged.word(),
        error: &damage.what,
        stack: "",
        queue,
        seq,
        group,
        attempts: 0,
        first_at: now,
        now,
    };
    let size = cause.append(&mut stored);
    let size = u32::try_from(size).expect("headers are short");
    // The stored form has no ordering key either.
    let properties = Properties::PLAIN;
    MovedMessage { head: ItemHead { size, properties, due: 0, dedup: None }, stored }
}
