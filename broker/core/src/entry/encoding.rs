//! Encodes and decodes entries. `item.rs` writes the entries that carry messages.

use super::item::items;
use super::moved::{optional_group, put_optional_group};
use super::{
    AttemptEnded, Body, Cancelled, Cause, Claimable, Ended, Entry, EntryKind, Finished, Leased,
    Moved, Publish, Rerouted, Settle,
};
use crate::controls::Control;
use crate::encoding::codec::{DecodeError, Decoder, put_bytes, put_varint};
use crate::encoding::format::{self, Format, OPTIONAL_ENTRIES};
use crate::group::stored_leases::StoredLease;
use crate::history::{audit, seen_clients};
use crate::ids::{GroupId, Millis, QueueId, Seq};
use crate::options::QueueOptions;
use crate::queue::schema::SchemaRecord;
use crate::schedule;

/// The newest format of an entry's payload.
const VERSION: u8 = 1;

/// A flag in the cause byte of an ended delivery: its start time follows. Only deliveries with
/// receipts have it.
const ENDED_HAS_BEGINNING: u8 = 0x80;

/// Appends the version and the time, with which every entry starts.
pub(super) fn put_head(out: &mut Vec<u8>, now: Millis) {
    out.push(VERSION);
    put_varint(out, now);
}

/// Appends positions as zigzag deltas. Acks mostly arrive in order, so each takes one byte.
pub(super) fn put_seqs(out: &mut Vec<u8>, seqs: &[Seq]) {
    put_varint(out, seqs.len() as u64);
    let mut last = 0;
    for &seq in seqs {
        let delta = seq.wrapping_sub(last).cast_signed();
        put_varint(out, (delta << 1 ^ delta >> 63).cast_unsigned());
        last = seq;
    }
}

/// Decodes the output of [`put_seqs`].
pub(super) fn seqs(from: &mut Decoder<'_>) -> Result<Vec<Seq>, DecodeError> {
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
    /// Appends the payload of the entry's journal record. Entries with messages use
    /// [`ItemWriter`](super::ItemWriter) instead.
    ///
    /// # Panics
    /// Panics on [`Body::Publish`], [`Body::Moved`], [`Body::Finished`] and [`Body::Skipped`].
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_head(out, self.now);
        match &self.body {
            Body::Publish(_) | Body::Moved(_) | Body::Finished(_) => {
                panic!("an entry with messages is written by ItemWriter, which has the payloads")
            }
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
            Body::Leased(Leased { queue, group, leases }) => {
                put_varint(out, u64::from(queue.0));
                put_varint(out, u64::from(group.0));
                StoredLease::encode_all(leases.iter().copied(), Format::RECORDS, out);
            }
            Body::Claimable(Claimable { queue, group, stored, released }) => {
                put_varint(out, u64::from(queue.0));
                put_varint(out, u64::from(group.0));
                StoredLease::encode_all(stored.iter().copied(), Format::CLAIMS, out);
                put_varint(out, released.len() as u64);
                for seq in released {
                    put_varint(out, *seq);
                }
            }
            Body::DelayedKeysForgotten { queue, ids } => {
                put_varint(out, u64::from(queue.0));
                put_varint(out, ids.len() as u64);
                for id in ids {
                    out.extend_from_slice(&id.0);
                }
            }
            Body::FormatRaised { format } => out.push(format.0),
            Body::RowsPacked => {}
            Body::OffsetsRaised { next_seq } => put_varint(out, *next_seq),
            Body::HandlerAdded { queue, group, reports } => {
                put_varint(out, u64::from(queue.0));
                put_varint(out, u64::from(group.0));
                put_varint(out, u64::from(reports.0));
            }
            Body::ExpiryPostponed { queue, seq, expires_at } => {
                put_varint(out, u64::from(queue.0));
                put_varint(out, *seq);
                put_varint(out, *expires_at);
            }
            Body::KeysEvicted { queue, through } => {
                put_varint(out, u64::from(queue.0));
                put_varint(out, *through);
            }
            Body::TtlExtended { queue, ttl_ms } => {
                put_varint(out, u64::from(queue.0));
                put_varint(out, *ttl_ms);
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
            Body::Declared { queue, slot, declaration } => {
                put_varint(out, u64::from(queue.0));
                put_bytes(out, slot.as_bytes());
                declaration.encode(out);
            }
            Body::SchemaFile { hash, bytes } => {
                out.extend_from_slice(hash);
                put_bytes(out, bytes);
            }
            Body::ClientSeen { client, facts } => {
                out.extend_from_slice(&seen_clients::pseudo_hash(client, self.now));
                put_bytes(out, facts);
            }
            Body::ClientsWatched => {
                out.extend_from_slice(&seen_clients::watch_pseudo_hash());
                put_bytes(out, &[]);
            }
            Body::Token { name, facts } => {
                put_bytes(out, name.as_bytes());
                out.push(u8::from(facts.is_some()));
                put_bytes(out, facts.as_deref().unwrap_or_default());
            }
            Body::Audited { what, number, record } => {
                out.extend_from_slice(&audit::pseudo_hash(*what, self.now, *number));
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
            Body::Removed { queue, seqs } | Body::CopiesHidden { queue, seqs } => {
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
            Body::Sought { queue, group, to: seq }
            | Body::SettledThrough { queue, group, through: seq } => {
                put_varint(out, u64::from(queue.0));
                put_varint(out, u64::from(group.0));
                put_varint(out, *seq);
            }
        }
    }

    /// Decodes the payload of a journal record.
    ///
    /// # Errors
    /// Returns [`DecodeError`] if it is corrupt, or has an unknown version or required kind. The
    /// latter means that a newer qwer-q wrote the journal, and must abort the startup.
    pub fn decode(kind: u8, payload: &[u8]) -> Result<Entry, DecodeError> {
        let from = &mut Decoder::new(payload);
        from.version("entry version", VERSION)?;
        let now = from.varint()?;
        let body = match EntryKind::from_byte(kind) {
            Some(kind) => Body::decode(kind, from)?,
            None if OPTIONAL_ENTRIES.contains(&kind) => {
                return Ok(Entry { now, body: Body::Skipped { kind } });
            }
            None => return Err(DecodeError::Newer { what: "entry type", number: u64::from(kind) }),
        };
        from.finish()?;
        Ok(Entry { now, body })
    }
}

impl Body {
    /// Decodes the part of an entry that follows its version and time.
    fn decode(kind: EntryKind, from: &mut Decoder<'_>) -> Result<Body, DecodeError> {
        Ok(match kind {
            EntryKind::Epoch => Body::Epoch { epoch: from.varint()? },
            EntryKind::Publish => Body::Publish(Publish::decode(from)?),
            EntryKind::Settle => Body::of_settlement(Settle {
                queue: queue(from)?,
                group: group(from)?,
                seqs: seqs(from)?,
            }),
            EntryKind::AttemptEnded => Body::AttemptEnded(AttemptEnded {
                queue: queue(from)?,
                group: group(from)?,
                ended: ended(from)?,
            }),
            EntryKind::Leased => Body::Leased(Leased {
                queue: queue(from)?,
                group: group(from)?,
                leases: StoredLease::decode_all(Format::RECORDS, from)?,
            }),
            EntryKind::Claimable => Body::Claimable(Claimable {
                queue: queue(from)?,
                group: group(from)?,
                stored: StoredLease::decode_all(Format::CLAIMS, from)?,
                released: (0..from.count("released leases")?)
                    .map(|_| from.varint())
                    .collect::<Result<_, _>>()?,
            }),
            EntryKind::DelayedKeysForgotten => Body::DelayedKeysForgotten {
                queue: queue(from)?,
                ids: (0..from.count("ids")?)
                    .map(|_| from.array().map(crate::MessageId))
                    .collect::<Result<_, _>>()?,
            },
            EntryKind::FormatRaised => {
                Body::FormatRaised { format: format::format(from, "format")? }
            }
            EntryKind::RowsPacked => Body::RowsPacked,
            EntryKind::OffsetsRaised => Body::OffsetsRaised { next_seq: from.varint()? },
            EntryKind::HandlerAdded => Body::HandlerAdded {
                queue: queue(from)?,
                group: group(from)?,
                reports: queue(from)?,
            },
            EntryKind::ExpiryPostponed => Body::ExpiryPostponed {
                queue: queue(from)?,
                seq: from.varint()?,
                expires_at: from.varint()?,
            },
            EntryKind::KeysEvicted => {
                Body::KeysEvicted { queue: queue(from)?, through: from.varint()? }
            }
            EntryKind::TtlExtended => {
                Body::TtlExtended { queue: queue(from)?, ttl_ms: from.varint()? }
            }
            EntryKind::Floor => Body::Floor { queue: queue(from)?, to: from.varint()? },
            EntryKind::QueueCreated => Body::QueueCreated {
                queue: queue(from)?,
                name: from.text()?.to_owned(),
                options: QueueOptions::decode(from)?,
            },
            EntryKind::QueueUpdated => {
                Body::QueueUpdated { queue: queue(from)?, options: QueueOptions::decode(from)? }
            }
            EntryKind::QueueDeleted => Body::QueueDeleted { queue: queue(from)? },
            EntryKind::GroupCreated => Body::GroupCreated {
                queue: queue(from)?,
                group: group(from)?,
                name: from.text()?.to_owned(),
                floor: from.varint()?,
            },
            EntryKind::GroupDeleted => {
                Body::GroupDeleted { queue: queue(from)?, group: group(from)? }
            }
            EntryKind::SchemaFile => file(from.array()?, from.bytes()?.to_vec()),
            EntryKind::SchemaVersion => {
                Body::SchemaVersion { queue: queue(from)?, record: SchemaRecord::decode(from)? }
            }
            EntryKind::SchemaActive => {
                Body::SchemaActive { queue: queue(from)?, version: from.u32("version")? }
            }
            EntryKind::SchemaRetired => {
                Body::SchemaRetired { queue: queue(from)?, version: from.u32("version")? }
            }
            EntryKind::SchemaDeleted => Body::SchemaDeleted { queue: queue(from)? },
            EntryKind::SchemaRefreshed => {
                Body::SchemaRefreshed { queue: queue(from)?, record: SchemaRecord::decode(from)? }
            }
            EntryKind::Token => {
                let name = from.text()?.to_owned();
                let is_there = from.byte()? != 0;
                let facts = from.bytes()?.to_vec();
                Body::Token { name, facts: is_there.then_some(facts) }
            }
            EntryKind::Controlled => Body::Controlled {
                queue: queue(from)?,
                group: optional_group(from)?,
                control: Control::decode(from)?,
            },
            EntryKind::Schedule => schedule::Change::decode(from)
                .map(|(key, change)| Body::Schedule { key, change })?,
            EntryKind::FilterSet => Body::FilterSet {
                queue: queue(from)?,
                group: group(from)?,
                expression: from.text()?.to_owned(),
            },
            EntryKind::Declared => Body::Declared {
                queue: queue(from)?,
                slot: from.text()?.to_owned(),
                declaration: crate::Declaration::decode(from)?,
            },
            EntryKind::FilteredOut => Body::FilteredOut(Settle {
                queue: queue(from)?,
                group: group(from)?,
                seqs: seqs(from)?,
            }),
            EntryKind::Rerouted => Body::Rerouted(Rerouted::decode(from)?),
            EntryKind::Finished => Body::Finished(Box::new(Finished::decode(from)?)),
            EntryKind::Moved => Body::Moved(Moved::decode(from)?),
            EntryKind::Removed => Body::Removed { queue: queue(from)?, seqs: seqs(from)? },
            EntryKind::CopiesHidden => {
                Body::CopiesHidden { queue: queue(from)?, seqs: seqs(from)? }
            }
            EntryKind::Cancelled => {
                Body::Cancelled { queue: queue(from)?, which: Cancelled::decode(from)? }
            }
            EntryKind::Purged => {
                Body::Purged { queue: queue(from)?, to: from.varint()?, delayed_to: from.varint()? }
            }
            EntryKind::Sought => {
                Body::Sought { queue: queue(from)?, group: group(from)?, to: from.varint()? }
            }
            EntryKind::SettledThrough => Body::SettledThrough {
                queue: queue(from)?,
                group: group(from)?,
                through: from.varint()?,
            },
        })
    }
}

/// Decodes a schema file, or an entry that is stored as one under a pseudo hash.
fn file(hash: [u8; 32], bytes: Vec<u8>) -> Body {
    if let Some((what, _, number)) = audit::parse_pseudo_hash(&hash) {
        return Body::Audited { what, number, record: bytes };
    }
    match seen_clients::parse_pseudo_hash(&hash) {
        None => Body::SchemaFile { hash, bytes },
        Some((client, _)) if seen_clients::is_watch(&client) => Body::ClientsWatched,
        Some((client, _)) => Body::ClientSeen { client, facts: bytes },
    }
}

/// Decodes a queue id.
pub(super) fn queue(from: &mut Decoder<'_>) -> Result<QueueId, DecodeError> {
    Ok(QueueId(from.u32("queue id")?))
}

/// Decodes a group id.
pub(super) fn group(from: &mut Decoder<'_>) -> Result<GroupId, DecodeError> {
    Ok(GroupId(from.u32("group id")?))
}

/// Decodes the deliveries of an [`AttemptEnded`] entry.
fn ended(from: &mut Decoder<'_>) -> Result<Vec<Ended>, DecodeError> {
    let count = from.count("attempts")?;
    (0..count)
        .map(|_| {
            let seq = from.varint()?;
            let attempts = from.u32("attempts")?;
            let cause = from.byte()?;
            Ok(Ended {
                seq,
                attempts,
                cause: match cause & !ENDED_HAS_BEGINNING {
                    0 => Cause::Nack,
                    1 => Cause::Expired,
                    2 => Cause::Disconnected,
                    other => {
                        return Err(DecodeError::Invalid {
                            field: "cause",
                            value: u64::from(other),
                        });
                    }
                },
                not_before: from.varint()?,
                began_at: if cause & ENDED_HAS_BEGINNING == 0 { 0 } else { from.varint()? },
            })
        })
        .collect()
}

impl Settle {
    /// Appends the queue, the group and the positions.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, u64::from(self.queue.0));
        put_varint(out, u64::from(self.group.0));
        put_seqs(out, &self.seqs);
    }
}

impl Publish {
    /// Decodes the queue and the items.
    fn decode(from: &mut Decoder<'_>) -> Result<Publish, DecodeError> {
        Ok(Publish { queue: queue(from)?, items: items(from)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::delayed::DelayedKey;
    use crate::entry::{ItemHead, ItemWriter, MOVED_KIND, Origin, PUBLISH_KIND};
    use crate::ids::MessageId;
    use crate::{Audited, Properties};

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
            Body::Leased(Leased {
                queue: QueueId(1),
                group: GroupId(2),
                leases: vec![(
                    9,
                    StoredLease {
                        id: (3, 4),
                        attempt: 2,
                        granted_at: 50,
                        deadline: 77,
                        claim: None,
                    },
                )],
            }),
            Body::Claimable(Claimable {
                queue: QueueId(1),
                group: GroupId(2),
                stored: vec![(
                    9,
                    StoredLease {
                        id: (3, 4),
                        attempt: 2,
                        granted_at: 50,
                        deadline: 77,
                        claim: Some(crate::Claim {
                            secret: u64::MAX,
                            length_ms: 27,
                            detached_ms: Some(9),
                        }),
                    },
                )],
                released: vec![8, 3],
            }),
            Body::DelayedKeysForgotten { queue: QueueId(1), ids: vec![crate::MessageId([7; 16])] },
            Body::TtlExtended { queue: QueueId(1), ttl_ms: 60_000 },
            Body::KeysEvicted { queue: QueueId(1), through: 60_000 },
            Body::FormatRaised { format: Format::NEWEST },
            Body::RowsPacked,
            Body::OffsetsRaised { next_seq: 1 << 50 },
            Body::HandlerAdded { queue: QueueId(1), group: GroupId(2), reports: QueueId(3) },
            Body::ExpiryPostponed { queue: QueueId(1), seq: 7, expires_at: 60_000 },
            Body::Settle(Settle {
                queue: QueueId(1),
                group: GroupId(2),
                seqs: vec![5, 6, 7, 3, u64::MAX, 0],
            }),
            Body::AttemptEnded(AttemptEnded {
                queue: QueueId(1),
                group: GroupId(2),
                ended: vec![
                    Ended {
                        seq: 9,
                        attempts: 2,
                        cause: Cause::Expired,
                        not_before: 77,
                        began_at: 0,
                    },
                    Ended {
                        seq: 10,
                        attempts: 1,
                        cause: Cause::Nack,
                        not_before: 77,
                        began_at: 50,
                    },
                ],
            }),
            Body::Floor { queue: QueueId(1), to: 12 },
            Body::QueueCreated {
                queue: QueueId(1),
                name: "orders".to_owned(),
                options: QueueOptions::frozen(),
            },
            Body::QueueUpdated { queue: QueueId(1), options: QueueOptions::frozen() },
            Body::QueueDeleted { queue: QueueId(1) },
            Body::GroupCreated {
                queue: QueueId(1),
                group: GroupId(4),
                name: "billing".to_owned(),
                floor: 8,
            },
            Body::GroupDeleted { queue: QueueId(1), group: GroupId(4) },
            Body::FilterSet {
                queue: QueueId(1),
                group: GroupId(4),
                expression: "total > 5".to_owned(),
            },
            Body::FilteredOut(Settle { queue: QueueId(1), group: GroupId(4), seqs: vec![5, 7] }),
            Body::Rerouted(Rerouted {
                from: Settle { queue: QueueId(1), group: GroupId(4), seqs: vec![5, 7] },
                to: vec![GroupId(2)],
            }),
            Body::SchemaFile { hash: [7; 32], bytes: vec![1, 2, 3] },
            Body::SchemaActive { queue: QueueId(1), version: 2 },
            Body::SchemaRetired { queue: QueueId(1), version: 2 },
            Body::Declared {
                queue: QueueId(1),
                slot: "file".to_owned(),
                declaration: crate::Declaration {
                    is_rpc_removed: true,
                    undone_groups: Vec::new(),
                    content: [7].into(),
                },
            },
            Body::SchemaDeleted { queue: QueueId(1) },
            Body::SchemaRefreshed {
                queue: QueueId(1),
                record: SchemaRecord::decode(&mut Decoder::new(&RECORD)).unwrap(),
            },
            Body::Removed { queue: QueueId(1), seqs: vec![4, 9] },
            Body::CopiesHidden { queue: QueueId(1), seqs: vec![4, 9] },
            Body::Cancelled {
                queue: QueueId(1),
                which: Cancelled::ByDelayKey("order-17".to_owned()),
            },
            Body::Cancelled {
                queue: QueueId(1),
                which: Cancelled::At(DelayedKey { due: 500, number: 3 }),
            },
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
                assert!(
                    Entry::decode(entry.body.kind(), &bytes[..cut]).is_err(),
                    "{entry:?} cut at {cut}"
                );
            }
        }
        assert!(matches!(Entry::decode(200, &[1, 0]), Err(DecodeError::Newer { .. })));
        assert!(matches!(Entry::decode(1, &[9, 0, 0]), Err(DecodeError::Newer { .. })));
    }

    #[test]
    fn messages_are_read_as_they_were_written() {
        let origins = [
            None,
            Some(Origin::Due {
                queue: QueueId(7),
                keys: vec![DelayedKey { due: 5, number: 0 }, DelayedKey { due: 4, number: 9 }],
            }),
            Some(Origin::Failed { queue: QueueId(7), group: Some(GroupId(0)), seqs: vec![8, 3] }),
            Some(Origin::Failed { queue: QueueId(7), group: None, seqs: vec![8, 3] }),
            Some(Origin::Invalid { queue: QueueId(7), count: 2 }),
            Some(Origin::Redriven {
                from: QueueId(8),
                seqs: vec![1, 2],
                to: QueueId(7),
                only: Some(GroupId(3)),
            }),
        ];
        for origin in origins {
            let mut bytes = vec![0xee; 3];
            let start = bytes.len();
            let mut writer = match &origin {
                None => ItemWriter::begin_publish(&mut bytes, 99, QueueId(7), 2),
                Some(origin) => ItemWriter::begin_moved(&mut bytes, 99, origin),
            };
            writer.item(
                &mut bytes,
                ItemHead { size: 3, properties: Properties::PLAIN, due: 0, dedup: None },
                |out| out.extend_from_slice(b"abc"),
            );
            let dedup = Some(("once".to_owned(), MessageId([1; 16])));
            writer.item(
                &mut bytes,
                ItemHead {
                    size: 0,
                    properties: Properties { key: 42, expires_at: 2_000, ..Properties::PLAIN },
                    due: 1_000,
                    dedup,
                },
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
        fn decoding_arbitrary_bytes_never_panics(kind in 0u8..64, bytes in proptest::collection::vec(proptest::num::u8::ANY, 0..80)) {
            let _ = Entry::decode(kind, &bytes);
        }
    }
}
