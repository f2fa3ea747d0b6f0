//! Plans the entries that replace a damaged message with a dead letter, for the shard and for
//! `doctor`.

use qwerq_core::dispatch::Reason;
use qwerq_core::entry::{ItemHead, Origin};
use qwerq_core::options::Mode;
use qwerq_core::stored::{Content, Fields};
use qwerq_core::{DelayedKey, GroupId, MessageId, Millis, Properties, Queue, QueueId, Seq, State};

use super::MovedMessage;
use crate::dead_letter::Cause;

/// What is wrong with a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Damage {
    pub(crate) what: String,
    /// The remaining bytes of the message, which may be corrupt.
    pub(crate) rest: Vec<u8>,
}

/// The position of a damaged message in its queue.
#[derive(Clone, Copy)]
pub(crate) enum Lost {
    Live(Seq),
    Delayed(DelayedKey),
}

/// One of the entries that replace a damaged message.
pub(crate) enum DamageEntry {
    /// The message moves, and this dead letter replaces it.
    Move(Origin, MovedMessage),
    /// The message is removed. A record, a report, or a message of a `.dlq` gets no replacement.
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
            // A delayed message has no position yet. It gets one, and is removed from it in the
            // same batch.
            steps.push(DamageEntry::Move(
                Origin::Due { queue: id, keys: vec![key] },
                substitute(&queue.name, None, None, damage, wall),
            ));
            queue.next_seq()
        }
    };
    if queue.is_dlq() || id.is_records() || queue.handler().is_some() {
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
/// its [`GROUP`](crate::dead_letter::GROUP) header.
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

/// Builds the dead letter for a damaged message, with its id and publish time if they are readable,
/// and a description of the damage.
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
    MovedMessage {
        head: ItemHead { size, properties, due: 0, dedup: None },
        stored,
        uniqueness: None,
    }
}
