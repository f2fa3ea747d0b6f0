//! The durable entries: what the journal (or the Raft log) holds and [`crate::State::apply`] takes.
//!
//! An entry is one journal record: the kind is the record's kind byte, the payload starts with a format version. Every entry is bounded;
//! bulk work is a series of entries. Leases, credits, CALLs and metrics are never in here.

mod cancelled;
mod item;
mod moved;
mod passed_over;
mod rerouted;

use crate::audit::{self, Audited};
use crate::codec::{DecodeError, Decoder, put_bytes, put_varint};
use crate::controls::Control;
use crate::format::OPTIONAL_ENTRIES;
use crate::ids::{GroupId, Millis, QueueId, Seq};
use crate::options::QueueOptions;
use crate::schedule;
use crate::schema::SchemaRecord;
use crate::sightings::{self, ClientKey};

pub use cancelled::Cancelled;
use item::items;
pub use item::{Item, ItemHead, ItemKey, ItemWriter};
pub use moved::{Moved, Origin};
use moved::{optional_group, put_optional_group};
pub use rerouted::Rerouted;

/// Newest format of an entry's payload.
const VERSION: u8 = 1;

/// A flag beside the cause of an ended delivery. Only a queue of [`Format::RECEIPTS`](crate::Format::RECEIPTS) has such deliveries.
const ENDED_HAS_BEGINNING: u8 = 0x80;

/// Most messages that one entry names.
pub const MESSAGES_PER_ENTRY_MAX: usize = 1_000;

/// A durable change, with the logical time at which it was admitted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// When it was admitted.
    pub now: Millis,
    /// What changes.
    pub body: Body,
}

/// What changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Body {
    /// A start or a new leadership: all leases of earlier epochs are void.
    Epoch {
        /// The new epoch.
        epoch: u64,
    },
    /// Messages enter a queue.
    Publish(Publish),
    /// A group is done with messages.
    Settle(Settle),
    /// Deliveries ended without being settled, and counted.
    AttemptEnded(AttemptEnded),
    /// Everything below a sequence goes, for all groups.
    Floor {
        /// Which queue.
        queue: QueueId,
        /// The first sequence that stays.
        to: Seq,
    },
    /// A queue appears.
    QueueCreated {
        /// Its number, never used before; when an entry of the same batch takes it first, the next free one.
        queue: QueueId,
        /// Its name.
        name: String,
        /// Its options.
        options: QueueOptions,
    },
    /// A queue's options change.
    QueueUpdated {
        /// Which queue.
        queue: QueueId,
        /// All its options from now on.
        options: QueueOptions,
    },
    /// A queue goes, with its messages, groups and contract.
    QueueDeleted {
        /// Which queue.
        queue: QueueId,
    },
    /// A consumer group appears.
    GroupCreated {
        /// Which queue.
        queue: QueueId,
        /// Its number, never used before; when an entry of the same batch takes it first, the next free one.
        group: GroupId,
        /// Its name.
        name: String,
        /// The first sequence that it has not settled.
        floor: Seq,
    },
    /// A consumer group goes; what only it had not settled is removed.
    GroupDeleted {
        /// Which queue.
        queue: QueueId,
        /// Which group.
        group: GroupId,
    },
    /// A pause, a group's own options or a lane's exception changes.
    Controlled {
        /// Which queue.
        queue: QueueId,
        /// Which group; none: the queue, for all its groups.
        group: Option<GroupId>,
        /// What changes.
        control: Control,
    },
    /// A group gets a filter, another one, or none.
    FilterSet {
        /// Which queue.
        queue: QueueId,
        /// Which group.
        group: GroupId,
        /// The filter from now on. Empty: none.
        expression: String,
    },
    /// A group is done with messages that do not match its filter.
    FilteredOut(Settle),
    /// The last group that waited for messages no longer matches them. They stay, and other groups judge them again.
    Rerouted(Rerouted),
    /// A descriptor file, or the text of a source file, that contracts refer to by content.
    SchemaFile {
        /// SHA-256 of the bytes.
        hash: [u8; 32],
        /// The FileDescriptorProto, or the text.
        bytes: Vec<u8>,
    },
    /// A new version of a queue's contract, which becomes active.
    SchemaVersion {
        /// Which queue.
        queue: QueueId,
        /// The version.
        record: SchemaRecord,
    },
    /// Another version becomes active; it is no longer retired.
    SchemaActive {
        /// Which queue.
        queue: QueueId,
        /// The active version from now on.
        version: u32,
    },
    /// A version's publishers are refused from now on, until it becomes active again.
    SchemaRetired {
        /// Which queue.
        queue: QueueId,
        /// The version.
        version: u32,
    },
    /// A queue loses its contract, all versions of it; their numbers are not used again.
    SchemaDeleted {
        /// Which queue.
        queue: QueueId,
    },
    /// A version's files and sources are replaced by others of the same content: names, comments and text.
    SchemaRefreshed {
        /// Which queue.
        queue: QueueId,
        /// The version, with what is new.
        record: SchemaRecord,
    },
    /// An operator changes a schedule. Its runs are [`Body::Moved`].
    Schedule {
        /// Which schedule.
        key: schedule::Key,
        /// What changes.
        change: schedule::Change,
    },
    /// Messages move to where they are delivered next: they fall due, are dead-lettered or redriven.
    Moved(Moved),
    /// Messages go for all groups: they expired or made room.
    Removed {
        /// Which queue.
        queue: QueueId,
        /// Which messages.
        seqs: Vec<Seq>,
    },
    /// A delayed message goes before it is due.
    Cancelled {
        /// Which queue.
        queue: QueueId,
        /// Which message.
        which: Cancelled,
    },
    /// Everything that a queue holds goes, what is delayed included.
    Purged {
        /// Which queue.
        queue: QueueId,
        /// The first sequence that stays.
        to: Seq,
        /// The number of the first delayed message that stays.
        delayed_to: u64,
    },
    /// A group begins anew somewhere else.
    Sought {
        /// Which queue.
        queue: QueueId,
        /// Which group.
        group: GroupId,
        /// The first sequence that it has not settled from now on.
        to: Seq,
    },
    /// A group is done with everything up to an offset.
    SettledThrough {
        /// Which queue.
        queue: QueueId,
        /// Which group.
        group: GroupId,
        /// The last sequence that it is done with.
        through: Seq,
    },
    /// Messages can be published again under their idempotency keys: they were purged as dead letters.
    KeysForgotten {
        /// The queue that they were in.
        queue: QueueId,
        /// Where they were.
        seqs: Vec<Seq>,
    },
    /// The wall clock has another distance from the logical one than before.
    WallClock {
        /// So many milliseconds it is ahead, or behind.
        ahead_ms: i64,
    },
    /// A client was seen today.
    ClientSeen {
        /// Which one.
        client: ClientKey,
        /// What is known of it.
        facts: Vec<u8>,
    },
    /// Clients are noted in this epoch.
    ClientsWatched,
    /// A token of a client is made, changed or revoked.
    Token {
        /// Its name.
        name: String,
        /// What is kept of it; `None`: it is revoked.
        facts: Option<Vec<u8>>,
    },
    /// Something belongs into the audit trail.
    Audited {
        /// What it is about.
        what: Audited,
        /// Its number, never used before; when an entry of the same batch takes it first, the next free one.
        number: u64,
        /// What is to be read there.
        record: Vec<u8>,
    },
    /// A newer version wrote an entry of an optional kind that this one does not know. Only its time is applied.
    Skipped {
        /// The kind byte of its record.
        kind: u8,
    },
}

/// Messages enter a queue, in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Publish {
    /// Which queue.
    pub queue: QueueId,
    /// The messages.
    pub items: Vec<Item>,
}

/// A group is done with messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settle {
    /// Which queue.
    pub queue: QueueId,
    /// Which group.
    pub group: GroupId,
    /// Which messages, in the order of their acks.
    pub seqs: Vec<Seq>,
}

/// Why a delivery ended unsettled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// The consumer said so.
    Nack,
    /// The lease ran out.
    Expired,
    /// The connection went.
    Disconnected,
}

/// Deliveries ended without being settled, and counted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AttemptEnded {
    /// Which queue.
    pub queue: QueueId,
    /// Which group.
    pub group: GroupId,
    /// Which messages.
    pub ended: Vec<Ended>,
}

/// One delivery that ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ended {
    /// The message.
    pub seq: Seq,
    /// Attempts of it that have ended now. After a snooze they are as many as before.
    pub attempts: u32,
    /// Why.
    pub cause: Cause,
    /// Earliest next delivery.
    pub not_before: Millis,
    /// When the delivery began, if it was the first one and had a receipt. Otherwise 0.
    pub began_at: Millis,
}

/// What an entry did. Whatever leaves the process is made of this, so nothing is said before it is durable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Applied {
    /// Messages have their positions.
    Published {
        /// Which queue.
        queue: QueueId,
        /// The first one's position; the others follow.
        first: Seq,
        /// How many got a position; delayed ones did not.
        count: u32,
        /// The number of the first delayed one; the others follow.
        first_delayed: u64,
        /// The earliest expiry among those with a position.
        expiry: Option<Millis>,
        /// The numbers of the delayed messages that they have replaced.
        replaced: Vec<u64>,
    },
    /// A delayed message was cancelled.
    Cancelled {
        /// Which queue.
        queue: QueueId,
        /// Its number.
        number: u64,
    },
    /// Messages moved.
    Moved {
        /// Where they came from.
        origin: Origin,
        /// The queue that they are in now.
        to: QueueId,
        /// The first one's position there; the others follow.
        first: Seq,
        /// Which of the entry's items moved; the others were not there any more.
        moved: Vec<usize>,
        /// The earliest expiry among them.
        expiry: Option<Millis>,
    },
    /// Messages went for all groups.
    Removed {
        /// Which queue.
        queue: QueueId,
        /// Which messages.
        seqs: Vec<Seq>,
        /// Streams: how many of them each group had not settled.
        skipped: Vec<(GroupId, u64)>,
    },
    /// Messages are settled for a group.
    Settled(Settle),
    /// Messages are settled for a group, because they do not match its filter.
    FilteredOut(Settle),
    /// Messages are settled for one group, and no longer for others.
    Rerouted(Rerouted),
    /// Attempts are counted.
    AttemptEnded(AttemptEnded),
    /// A queue lost everything below a position.
    Floored {
        /// Which queue.
        queue: QueueId,
        /// The first sequence that stays.
        to: Seq,
        /// The number of the first delayed message that stays; 0: they all do.
        delayed_to: u64,
        /// How many messages went, delayed ones included.
        messages: u64,
        /// Streams, unless it was a purge: how many of them each group had not settled.
        skipped: Vec<(GroupId, u64)>,
    },
    /// A group begins anew: its leases, attempts and key locks are void.
    Sought(QueueId, GroupId),
    /// A group is done with everything below its floor.
    SettledThrough(QueueId, GroupId),
    /// A queue appeared, changed or went.
    Queue(QueueId),
    /// A group appeared or went.
    Group(QueueId, GroupId),
    /// The controls of a group changed, or those of its queue.
    Controlled(QueueId, Option<GroupId>),
    /// A group got a filter, another one, or none.
    FilterSet(QueueId, GroupId),
    /// A schedule appeared, changed or went.
    Schedule(schedule::Key),
    /// A contract changed.
    Schema(QueueId),
    /// A token was made, changed or revoked.
    Token,
    /// Nothing: nobody waits for it, or what it was for went just before it.
    Nothing,
}

impl Body {
    /// The kind byte of the entry's record. Numbers are never reused.
    #[must_use]
    pub fn kind(&self) -> u8 {
        match self {
            Body::Epoch { .. } => 1,
            Body::Publish(_) => PUBLISH_KIND,
            Body::Settle(_) | Body::KeysForgotten { .. } | Body::WallClock { .. } => 3,
            Body::AttemptEnded(_) => 4,
            Body::Floor { .. } => 5,
            Body::QueueCreated { .. } => 6,
            Body::QueueUpdated { .. } => 7,
            Body::QueueDeleted { .. } => 8,
            Body::GroupCreated { .. } => 9,
            Body::GroupDeleted { .. } => 10,
            Body::SchemaFile { .. } | Body::ClientSeen { .. } | Body::ClientsWatched | Body::Audited { .. } => 11,
            Body::SchemaVersion { .. } => 12,
            Body::SchemaActive { .. } => 13,
            Body::SchemaRetired { .. } => 30,
            Body::SchemaDeleted { .. } => 31,
            Body::SchemaRefreshed { .. } => 32,
            Body::Token { .. } => 33,
            Body::Controlled { .. } => 34,
            Body::FilterSet { .. } => 42,
            Body::FilteredOut(_) => 43,
            Body::Rerouted(_) => 44,
            Body::Schedule { .. } => 38,
            Body::Moved(_) => MOVED_KIND,
            Body::Removed { .. } => 15,
            Body::Cancelled { .. } => 35,
            Body::Purged { .. } => 16,
            Body::Sought { .. } => 17,
            Body::SettledThrough { .. } => 18,
            Body::Skipped { kind } => *kind,
        }
    }
}

/// The kind byte of [`Body::Publish`], which is written by [`ItemWriter`].
pub const PUBLISH_KIND: u8 = 2;

/// The kind byte of [`Body::Moved`], which is written by [`ItemWriter`] too.
pub const MOVED_KIND: u8 = 14;

fn put_head(out: &mut Vec<u8>, now: Millis) {
    out.push(VERSION);
    put_varint(out, now);
}

/// Sequences as a first value and zigzag differences: acks mostly come in order, so each takes a byte.
fn put_seqs(out: &mut Vec<u8>, seqs: &[Seq]) {
    put_varint(out, seqs.len() as u64);
    let mut last = 0;
    for &seq in seqs {
        let delta = seq.wrapping_sub(last).cast_signed();
        put_varint(out, (delta << 1 ^ delta >> 63).cast_unsigned());
        last = seq;
    }
}

fn seqs(from: &mut Decoder<'_>) -> Result<Vec<Seq>, DecodeError> {
    let count = from.count("sequences")?;
    let mut seqs = Vec::with_capacity(count);
    let mut last: Seq = 0;
    for _ in 0..count {
        let zigzag = from.varint()?;
        let delta = (zigzag >> 1) ^ (zigzag & 1).wrapping_neg();
        last = last.wrapping_add(delta);
        seqs.push(last);
    }
    Ok(seqs)
}

impl Entry {
    /// Appends the record payload. A Publish or Moved goes through [`ItemWriter`] instead.
    ///
    /// # Panics
    /// On [`Body::Publish`], [`Body::Moved`] and [`Body::Skipped`].
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_head(out, self.now);
        match &self.body {
            Body::Publish(_) | Body::Moved(_) => panic!("an entry with messages is written by ItemWriter, which has the payloads"),
            Body::Skipped { .. } => panic!("a skipped entry is only read: its content is not kept"),
            Body::Epoch { epoch } => put_varint(out, *epoch),
            Body::Settle(settle) | Body::FilteredOut(settle) => settle.encode(out),
            Body::Rerouted(rerouted) => rerouted.encode(out),
            Body::KeysForgotten { .. } | Body::WallClock { .. } => {
                self.body.as_settlement().expect("both are written as settlements").encode(out);
            }
            Body::AttemptEnded(attempt) => {
                put_varint(out, u64::from(attempt.queue.0));
                put_varint(out, u64::from(attempt.group.0));
                put_varint(out, attempt.ended.len() as u64);
                for ended in &attempt.ended {
                    put_varint(out, ended.seq);
                    put_varint(out, u64::from(ended.attempts));
                    let cause = match ended.cause {
                        Cause::Nack => 0,
                        Cause::Expired => 1,
                        Cause::Disconnected => 2,
                    };
                    out.push(if ended.began_at == 0 { cause } else { cause | ENDED_HAS_BEGINNING });
                    put_varint(out, ended.not_before);
                    if ended.began_at != 0 {
                        put_varint(out, ended.began_at);
                    }
                }
            }
            Body::Floor { queue, to } => {
                put_varint(out, u64::from(queue.0));
                put_varint(out, *to);
            }
            Body::QueueCreated { queue, name, options } => {
                put_varint(out, u64::from(queue.0));
                put_bytes(out, name.as_bytes());
                options.encode(out);
            }
            Body::QueueUpdated { queue, options } => {
                put_varint(out, u64::from(queue.0));
                options.encode(out);
            }
            Body::QueueDeleted { queue } => put_varint(out, u64::from(queue.0)),
            Body::GroupCreated { queue, group, name, floor } => {
                put_varint(out, u64::from(queue.0));
                put_varint(out, u64::from(group.0));
                put_bytes(out, name.as_bytes());
                put_varint(out, *floor);
            }
            Body::GroupDeleted { queue, group } => {
                put_varint(out, u64::from(queue.0));
                put_varint(out, u64::from(group.0));
            }
            Body::Controlled { queue, group, control } => {
                put_varint(out, u64::from(queue.0));
                put_optional_group(out, *group);
                control.encode(out);
            }
            Body::FilterSet { queue, group, expression } => {
                put_varint(out, u64::from(queue.0));
                put_varint(out, u64::from(group.0));
                put_bytes(out, expression.as_bytes());
            }
            Body::SchemaFile { hash, bytes } => {
                out.extend_from_slice(hash);
                put_bytes(out, bytes);
            }
            Body::ClientSeen { client, facts } => {
                out.extend_from_slice(&sightings::place(client, self.now));
                put_bytes(out, facts);
            }
            Body::ClientsWatched => {
                out.extend_from_slice(&sightings::watch_place());
                put_bytes(out, &[]);
            }
            Body::Token { name, facts } => {
                put_bytes(out, name.as_bytes());
                out.push(u8::from(facts.is_some()));
                put_bytes(out, facts.as_deref().unwrap_or_default());
            }
            Body::Audited { what, number, record } => {
                out.extend_from_slice(&audit::place(*what, self.now, *number));
                put_bytes(out, record);
            }
            Body::SchemaVersion { queue, record } | Body::SchemaRefreshed { queue, record } => {
                put_varint(out, u64::from(queue.0));
                record.encode(out);
            }
            Body::Schedule { key, change } => change.encode(key, out),
            Body::SchemaDeleted { queue } => put_varint(out, u64::from(queue.0)),
            Body::SchemaActive { queue, version } | Body::SchemaRetired { queue, version } => {
                put_varint(out, u64::from(queue.0));
                put_varint(out, u64::from(*version));
            }
            Body::Removed { queue, seqs } => {
                put_varint(out, u64::from(queue.0));
                put_seqs(out, seqs);
            }
            Body::Cancelled { queue, which } => {
                put_varint(out, u64::from(queue.0));
                which.encode(out);
            }
            Body::Purged { queue, to, delayed_to } => {
                put_varint(out, u64::from(queue.0));
                put_varint(out, *to);
                put_varint(out, *delayed_to);
            }
            Body::Sought { queue, group, to: seq } | Body::SettledThrough { queue, group, through: seq } => {
                put_varint(out, u64::from(queue.0));
                put_varint(out, u64::from(group.0));
                put_varint(out, *seq);
            }
        }
    }

    /// Reads a record's payload.
    ///
    /// # Errors
    /// [`DecodeError`]; an unknown version or required kind means that a newer qwer-q wrote the journal, and must stop the start.
    pub fn decode(kind: u8, payload: &[u8]) -> Result<Entry, DecodeError> {
        let from = &mut Decoder::new(payload);
        from.version("entry version", VERSION)?;
        let now = from.varint()?;
        let body = match kind {
            1 => Body::Epoch { epoch: from.varint()? },
            PUBLISH_KIND => Body::Publish(Publish::decode(from)?),
            3 => Body::of_settlement(Settle { queue: queue(from)?, group: group(from)?, seqs: seqs(from)? }),
            4 => Body::AttemptEnded(AttemptEnded { queue: queue(from)?, group: group(from)?, ended: ended(from)? }),
            5 => Body::Floor { queue: queue(from)?, to: from.varint()? },
            6 => Body::QueueCreated { queue: queue(from)?, name: from.text()?.to_owned(), options: QueueOptions::decode(from)? },
            7 => Body::QueueUpdated { queue: queue(from)?, options: QueueOptions::decode(from)? },
            8 => Body::QueueDeleted { queue: queue(from)? },
            9 => Body::GroupCreated { queue: queue(from)?, group: group(from)?, name: from.text()?.to_owned(), floor: from.varint()? },
            10 => Body::GroupDeleted { queue: queue(from)?, group: group(from)? },
            11 => file(from.array()?, from.bytes()?.to_vec()),
            12 => Body::SchemaVersion { queue: queue(from)?, record: SchemaRecord::decode(from)? },
            13 => Body::SchemaActive { queue: queue(from)?, version: from.u32("version")? },
            30 => Body::SchemaRetired { queue: queue(from)?, version: from.u32("version")? },
            31 => Body::SchemaDeleted { queue: queue(from)? },
            32 => Body::SchemaRefreshed { queue: queue(from)?, record: SchemaRecord::decode(from)? },
            33 => {
                let (name, is_there, facts) = (from.text()?.to_owned(), from.byte()? != 0, from.bytes()?.to_vec());
                Body::Token { name, facts: is_there.then_some(facts) }
            }
            34 => Body::Controlled { queue: queue(from)?, group: optional_group(from)?, control: Control::decode(from)? },
            38 => schedule::Change::decode(from).map(|(key, change)| Body::Schedule { key, change })?,
            42 => Body::FilterSet { queue: queue(from)?, group: group(from)?, expression: from.text()?.to_owned() },
            43 => Body::FilteredOut(Settle { queue: queue(from)?, group: group(from)?, seqs: seqs(from)? }),
            44 => Body::Rerouted(Rerouted::decode(from)?),
            MOVED_KIND => Body::Moved(Moved::decode(from)?),
            15 => Body::Removed { queue: queue(from)?, seqs: seqs(from)? },
            35 => Body::Cancelled { queue: queue(from)?, which: Cancelled::decode(from)? },
            16 => Body::Purged { queue: queue(from)?, to: from.varint()?, delayed_to: from.varint()? },
            17 => Body::Sought { queue: queue(from)?, group: group(from)?, to: from.varint()? },
            18 => Body::SettledThrough { queue: queue(from)?, group: group(from)?, through: from.varint()? },
            _ if OPTIONAL_ENTRIES.contains(&kind) => return Ok(Entry { now, body: Body::Skipped { kind } }),
            _ => return Err(DecodeError::Newer { what: "entry type", number: u64::from(kind) }),
        };
        from.finish()?;
        Ok(Entry { now, body })
    }
}

/// A file, or what is written as one.
fn file(hash: [u8; 32], bytes: Vec<u8>) -> Body {
    if let Some((what, _, number)) = audit::at_place(&hash) {
        return Body::Audited { what, number, record: bytes };
    }
    match sightings::at_place(&hash) {
        None => Body::SchemaFile { hash, bytes },
        Some((client, _)) if sightings::is_watch(&client) => Body::ClientsWatched,
        Some((client, _)) => Body::ClientSeen { client, facts: bytes },
    }
}

fn queue(from: &mut Decoder<'_>) -> Result<QueueId, DecodeError> {
    Ok(QueueId(from.u32("queue id")?))
}

fn group(from: &mut Decoder<'_>) -> Result<GroupId, DecodeError> {
    Ok(GroupId(from.u32("group id")?))
}

fn ended(from: &mut Decoder<'_>) -> Result<Vec<Ended>, DecodeError> {
    let count = from.count("attempts")?;
    (0..count)
        .map(|_| {
            let (seq, attempts, cause) = (from.varint()?, from.u32("attempts")?, from.byte()?);
            Ok(Ended {
                seq,
                attempts,
                cause: match cause & !ENDED_HAS_BEGINNING {
                    0 => Cause::Nack,
                    1 => Cause::Expired,
                    2 => Cause::Disconnected,
                    other => return Err(DecodeError::Invalid { field: "cause", value: u64::from(other) }),
                },
                not_before: from.varint()?,
                began_at: if cause & ENDED_HAS_BEGINNING == 0 { 0 } else { from.varint()? },
            })
        })
        .collect()
}

impl Settle {
    fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, u64::from(self.queue.0));
        put_varint(out, u64::from(self.group.0));
        put_seqs(out, &self.seqs);
    }
}

impl Publish {
    fn decode(from: &mut Decoder<'_>) -> Result<Publish, DecodeError> {
        Ok(Publish { queue: queue(from)?, items: items(from)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Properties;
    use crate::delayed::DelayedKey;
    use crate::ids::MessageId;

    /// Version 1 of a contract without name, file, source and client, at time 9.
    const RECORD: [u8; 40] = {
        let mut bytes = [0; 40];
        bytes[0] = 2;
        bytes[1] = 1;
        bytes[38] = 9;
        bytes
    };

    #[test]
    fn entries_round_trip() {
        let bodies = [
            Body::Epoch { epoch: 3 },
            Body::Settle(Settle { queue: QueueId(1), group: GroupId(2), seqs: vec![5, 6, 7, 3, u64::MAX, 0] }),
            Body::AttemptEnded(AttemptEnded {
                queue: QueueId(1),
                group: GroupId(2),
                ended: vec![
                    Ended { seq: 9, attempts: 2, cause: Cause::Expired, not_before: 77, began_at: 0 },
                    Ended { seq: 10, attempts: 1, cause: Cause::Nack, not_before: 77, began_at: 50 },
                ],
            }),
            Body::Floor { queue: QueueId(1), to: 12 },
            Body::QueueCreated { queue: QueueId(1), name: "orders".to_owned(), options: QueueOptions::default() },
            Body::QueueUpdated { queue: QueueId(1), options: QueueOptions::default() },
            Body::QueueDeleted { queue: QueueId(1) },
            Body::GroupCreated { queue: QueueId(1), group: GroupId(4), name: "billing".to_owned(), floor: 8 },
            Body::GroupDeleted { queue: QueueId(1), group: GroupId(4) },
            Body::FilterSet { queue: QueueId(1), group: GroupId(4), expression: "total > 5".to_owned() },
            Body::FilteredOut(Settle { queue: QueueId(1), group: GroupId(4), seqs: vec![5, 7] }),
            Body::Rerouted(Rerouted { from: Settle { queue: QueueId(1), group: GroupId(4), seqs: vec![5, 7] }, to: vec![GroupId(2)] }),
            Body::SchemaFile { hash: [7; 32], bytes: vec![1, 2, 3] },
            Body::SchemaActive { queue: QueueId(1), version: 2 },
            Body::SchemaRetired { queue: QueueId(1), version: 2 },
            Body::SchemaDeleted { queue: QueueId(1) },
            Body::SchemaRefreshed { queue: QueueId(1), record: SchemaRecord::decode(&mut Decoder::new(&RECORD)).unwrap() },
            Body::Removed { queue: QueueId(1), seqs: vec![4, 9] },
            Body::Cancelled { queue: QueueId(1), which: Cancelled::ByDelayKey("order-17".to_owned()) },
            Body::Cancelled { queue: QueueId(1), which: Cancelled::At(DelayedKey { due: 500, number: 3 }) },
            Body::Purged { queue: QueueId(1), to: 7, delayed_to: 3 },
            Body::Sought { queue: QueueId(1), group: GroupId(4), to: 5 },
            Body::SettledThrough { queue: QueueId(1), group: GroupId(4), through: 5 },
            Body::KeysForgotten { queue: QueueId(1), seqs: vec![4, 9] },
            Body::WallClock { ahead_ms: 3_600_000 },
            Body::WallClock { ahead_ms: -7 },
            Body::ClientSeen { client: [7; 16], facts: vec![1, 2, 3] },
            Body::ClientsWatched,
            Body::Token { name: "billing".to_owned(), facts: Some(vec![1, 2, 3]) },
            Body::Token { name: "billing".to_owned(), facts: None },
            Body::Audited { what: Audited::Change, number: 7, record: vec![1, 2, 3] },
            Body::Audited { what: Audited::Refusal, number: u64::MAX, record: vec![1] },
        ];
        for body in bodies {
            let entry = Entry { now: 1_700_000_000_000, body };
            let mut bytes = Vec::new();
            entry.encode(&mut bytes);
            assert_eq!(Entry::decode(entry.body.kind(), &bytes).unwrap(), entry);
            for cut in 0..bytes.len() {
                assert!(Entry::decode(entry.body.kind(), &bytes[..cut]).is_err(), "{entry:?} cut at {cut}");
            }
        }
        assert!(matches!(Entry::decode(200, &[1, 0]), Err(DecodeError::Newer { .. })));
        assert!(matches!(Entry::decode(1, &[9, 0, 0]), Err(DecodeError::Newer { .. })));
    }

    #[test]
    fn messages_are_read_as_they_were_written() {
        let origins = [
            None,
            Some(Origin::Due { queue: QueueId(7), keys: vec![DelayedKey { due: 5, number: 0 }, DelayedKey { due: 4, number: 9 }] }),
            Some(Origin::Failed { queue: QueueId(7), group: Some(GroupId(0)), seqs: vec![8, 3] }),
            Some(Origin::Failed { queue: QueueId(7), group: None, seqs: vec![8, 3] }),
            Some(Origin::Invalid { queue: QueueId(7), count: 2 }),
            Some(Origin::Redriven { from: QueueId(8), seqs: vec![1, 2], to: QueueId(7), only: Some(GroupId(3)) }),
        ];
        for origin in origins {
            let mut bytes = vec![0xee; 3];
            let start = bytes.len();
            let mut writer = match &origin {
                None => ItemWriter::begin_publish(&mut bytes, 99, QueueId(7), 2),
                Some(origin) => ItemWriter::begin_moved(&mut bytes, 99, origin),
            };
            writer.item(&mut bytes, ItemHead { size: 3, properties: Properties::PLAIN, due: 0, dedup: None }, |out| {
                out.extend_from_slice(b"abc")
            });
            let dedup = Some(("once".to_owned(), MessageId([1; 16])));
            writer.item(
                &mut bytes,
                ItemHead { size: 0, properties: Properties { key: 42, expires_at: 2_000, ..Properties::PLAIN }, due: 1_000, dedup },
                |_| (),
            );
            assert_eq!(writer.positioned(), 1);
            let items = writer.finish();
            let stored = items[0].stored.clone();
            let (kind, body) = match origin {
                None => (PUBLISH_KIND, Body::Publish(Publish { queue: QueueId(7), items })),
                Some(origin) => (MOVED_KIND, Body::Moved(Moved { origin, items })),
            };
            let payload = &bytes[start..];
            assert_eq!(Entry::decode(kind, payload).unwrap(), Entry { now: 99, body });
            assert_eq!(&payload[stored.start as usize..stored.end as usize], b"abc");
        }
    }

    proptest::proptest! {
        #[test]
        fn any_bytes_decode_or_err(kind in 0u8..64, bytes in proptest::collection::vec(proptest::num::u8::ANY, 0..80)) {
            let _ = Entry::decode(kind, &bytes);
        }
    }
}
