//! Defines and decodes the store's rows. The table below is the complete format, except for message
//! payloads, which are stored separately.
//!
//! | key | value |
//! |---|---|
//! | `A` | the format, which is absent before format 4. It sorts first, so a version refuses newer data before it reads any |
//! | `S` | shard: clock, epoch, next queue id, next group id, a 0 that was a count |
//! | `F` hash | a descriptor file |
//! | `F` 32 zeros | the steps of the wall clock |
//! | `F` 11 zeros, 1, client, day | what is known of a client that was seen on that day |
//! | `F` 11 zeros, 2 or 3, time, number | a record of the audit trail, of a change or a refusal |
//! | `F` 11 zeros, 4, queue | the stored messages that a group has handled |
//! | `F` 11 zeros, 9, 20 zeros | the broker id; the core treats it as a file that no contract refers to |
//! | `Q` queue `0` | queue: name, options, next_seq, active schema version; from format 11 on, the dead letter handler whose reports it holds |
//! | `Q` queue `1` version | a schema version |
//! | `Q` queue `2` group | group: filter, floor, settled intervals, attempts; from format 9 on, the leases with receipts |
//! | `Q` queue `3` chunk | sizes, times, properties and unique keys of 1,024 sequences |
//! | `Q` queue `4` key | an idempotency key. It is only read: the next checkpoint packs it |
//! | `Q` queue `30` | contract: retired versions, how many were deleted |
//! | `Q` queue `5` due number | a delayed message: size, properties, delay key, unique key; until the queue's rows are packed |
//! | `Q` queue `6` client | publishes that a client may send again |
//! | `Q` queue `7` group | controls of a group, or without one of the queue: pause, own options, exceptions for lanes |
//! | `Q` queue `8` slot | what `apply` has recorded about the queue for one file |
//! | `Q` queue `10` name | a schedule: its times, its message, whether it is paused |
//! | `Q` queue `11` name | the progress of a schedule: its last time, its last run, its counts |
//! | `Q` queue `12` due number | a relation of a message: its latest time, its set of parts, or the set that it is a part of; due 0: by position |
//! | `Q` queue `13` number index | a published part of the set that waits under this number: id, digest, queue and place |
//! | `Q` queue `14` block | tombstones for a block of 1,024 idempotency keys: see `packed_rows.rs` |
//! | `Q` queue `14` block slot | idempotency keys of that block, from this slot on |
//! | `Q` queue `15` block | tombstones for a block of 1,024 delayed messages |
//! | `Q` queue `15` block slot | delayed messages of that block, starting with the one in this slot |
//! | `Q` queue `16` | the positions of a stream's redriven copies |
//! | `Q` queue `17` | which old idempotency keys are gone; from format 15 on |
//! | `Q` queue `18` | the positions of the unmatched messages that are held back; from format 15 on |
//! | `Q` queue `160` | the offsets that a stream has left out after a restore or a recovery; optional |
//! | `Q` queue `161` | the events of a stream that were settled before a replay began; optional |
//! | `T` name | a token: its format, a hash of its secret, and what it may do |
//! | `a` to `z`; other `Q` queue `128` to `255` | optional rows of later formats, which this version skips: see `format.rs` |
//!
//! The records of a queue have the rows `0` and `3`, under the queue's number with the highest bit
//! set.
//!
//! Numbers in keys are big-endian, so that a queue's rows are neighbours and load in this order.

use std::ops::RangeInclusive;
use std::sync::Arc;

use crate::controls::Controls;
use crate::dedup::Remembered;
use crate::dedup::retries::ClientId;
use crate::delayed::DelayedKey;
use crate::encoding::codec::{DecodeError, Decoder, put_varint};
use crate::encoding::format::{self, Format, OPTIONAL_QUEUE_ROWS, OPTIONAL_ROWS, stored_kinds};
use crate::encoding::packed_rows::PackedRow;
use crate::fan_in::relation::Relation;
use crate::fan_in::roster::{Member, Slot};
use crate::group::Group;
use crate::history::audit;
use crate::history::seen_clients;
use crate::history::wall_clock::WallClock;
use crate::ids::{GroupId, MessageId, QueueId};
use crate::queue::Queue;
use crate::queue::declaration::Declaration;
use crate::queue::handled::{self, Handled};
use crate::queue::schema::{SchemaFile, SchemaRecord};
use crate::schedule;
use crate::state::State;

const VERSION: u8 = 1;

stored_kinds! {
    /// The kind of a row: the first byte of its key.
    pub(crate) enum RowKind {
        Format = b'A',
        File = b'F',
        Queue = b'Q',
        Shard = b'S',
        Token = b'T',
    }
}

stored_kinds! {
    /// The kind of a queue's row: the byte after the queue's id.
    pub(crate) enum QueueRow {
        Queue = 0,
        SchemaVersion = 1,
        Group = 2,
        Chunk = 3,
        IdempotencyKey = 4,
        Delayed = 5,
        Retries = 6,
        Controls = 7,
        Declaration = 8,
        Schedule = 10,
        ScheduleProgress = 11,
        Relation = 12,
        Member = 13,
        KeyBlock = 14,
        DelayedBlock = 15,
        HiddenCopies = 16,
        KeyLifetime = 17,
        HeldBack = 18,
        SchemaMarks = 30,
        UnusedOffsets = 160,
        ReplayedEvents = 161,
    }
}

/// The pseudo hash of the wall clock's row.
const WALL_CLOCK: [u8; 32] = [0; 32];

/// A change of one row of the store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RowChange {
    /// Inserts or replaces a row.
    Put {
        /// The key.
        key: Vec<u8>,
        /// The value.
        value: Vec<u8>,
    },
    /// Deletes a row.
    Delete {
        /// The key.
        key: Vec<u8>,
    },
    /// Deletes all rows whose key has this prefix. It precedes the puts of the same checkpoint.
    DeletePrefix {
        /// The common prefix of the keys.
        prefix: Vec<u8>,
    },
    /// Deletes all rows in a key range. It precedes the same checkpoint's puts into that range.
    DeleteRange {
        /// The inclusive key range.
        keys: Box<RangeInclusive<Vec<u8>>>,
    },
}

fn queue_key(id: QueueId, part: QueueRow) -> Vec<u8> {
    let mut key = Vec::with_capacity(16);
    key.push(RowKind::Queue.byte());
    key.extend_from_slice(&id.0.to_be_bytes());
    key.push(part.byte());
    key
}

pub(crate) fn keyed(id: QueueId, part: QueueRow, rest: &[u8]) -> Vec<u8> {
    let mut key = queue_key(id, part);
    key.extend_from_slice(rest);
    key
}

fn put(key: Vec<u8>, encode: impl FnOnce(&mut Vec<u8>)) -> RowChange {
    let mut value = Vec::with_capacity(64);
    encode(&mut value);
    RowChange::Put { key, value }
}

pub(crate) fn shard(state: &State) -> RowChange {
    put(vec![RowKind::Shard.byte()], |out| {
        out.push(VERSION);
        for value in
            [state.clock, state.epoch, u64::from(state.next_queue), u64::from(state.next_group), 0]
        {
            put_varint(out, value);
        }
    })
}

pub(crate) fn format(format: Format) -> RowChange {
    put(Format::ROW.to_vec(), |out| out.push(format.0))
}

pub(crate) fn dropped(id: QueueId) -> RowChange {
    let mut prefix = queue_key(id, QueueRow::Queue);
    prefix.pop();
    RowChange::DeletePrefix { prefix }
}

/// Deletes a queue's rows of one kind.
pub(crate) fn delete_all(id: QueueId, kind: QueueRow) -> RowChange {
    RowChange::DeletePrefix { prefix: queue_key(id, kind) }
}

pub(crate) fn queue(queue: &Queue) -> RowChange {
    put(queue_key(queue.id, QueueRow::Queue), |out| queue.encode(out))
}

pub(crate) fn schema(queue: &Queue, version: u32) -> RowChange {
    let key = keyed(queue.id, QueueRow::SchemaVersion, &version.to_be_bytes());
    match queue.schemas.version(version) {
        Some(record) => put(key, |out| record.encode(out)),
        None => RowChange::Delete { key },
    }
}

pub(crate) fn schema_marks(queue: &Queue) -> RowChange {
    put(queue_key(queue.id, QueueRow::SchemaMarks), |out| queue.schemas.encode_marks(out))
}

pub(crate) fn hidden_copies(queue: &Queue) -> RowChange {
    let key = queue_key(queue.id, QueueRow::HiddenCopies);
    if queue.hidden_copies.is_empty() {
        RowChange::Delete { key }
    } else {
        put(key, |out| queue.encode_hidden_copies(out))
    }
}

pub(crate) fn held_back(queue: &Queue) -> RowChange {
    let key = queue_key(queue.id, QueueRow::HeldBack);
    if queue.held_back().messages == 0 {
        RowChange::Delete { key }
    } else {
        put(key, |out| queue.encode_held_back(out))
    }
}

pub(crate) fn key_lifetime(queue: &Queue) -> RowChange {
    put(queue_key(queue.id, QueueRow::KeyLifetime), |out| queue.dedup.lifetime.encode(out))
}

pub(crate) fn unused_offsets(queue: &Queue) -> RowChange {
    put(queue_key(queue.id, QueueRow::UnusedOffsets), |out| queue.encode_unused_offsets(out))
}

pub(crate) fn replayed_events(queue: &Queue) -> RowChange {
    let key = queue_key(queue.id, QueueRow::ReplayedEvents);
    if queue.is_replayed() {
        put(key, |out| queue.encode_replayed_events(out))
    } else {
        RowChange::Delete { key }
    }
}

pub(crate) fn group(queue: &Queue, group: GroupId) -> RowChange {
    let key = keyed(queue.id, QueueRow::Group, &group.0.to_be_bytes());
    match queue.groups.get(&group) {
        Some(group) => put(key, |out| group.encode(out)),
        None => RowChange::Delete { key },
    }
}

pub(crate) fn controls(queue: &Queue, group: Option<GroupId>) -> RowChange {
    let mut key = queue_key(queue.id, QueueRow::Controls);
    key.extend(group.iter().flat_map(|group| group.0.to_be_bytes()));
    match queue.controls(group).filter(|controls| **controls != Controls::default()) {
        Some(controls) => put(key, |out| controls.encode(out)),
        None => RowChange::Delete { key },
    }
}

pub(crate) fn declaration(queue: &Queue, slot: &str) -> RowChange {
    let key = keyed(queue.id, QueueRow::Declaration, slot.as_bytes());
    match queue.declarations.get(slot) {
        Some(declaration) => put(key, |out| declaration.encode(out)),
        None => RowChange::Delete { key },
    }
}

pub(crate) fn chunk(queue: &Queue, number: u64) -> RowChange {
    let key = keyed(queue.id, QueueRow::Chunk, &number.to_be_bytes());
    if queue.messages.chunk_is_live(number) {
        put(key, |out| queue.messages.encode_chunk(number, out))
    } else {
        RowChange::Delete { key }
    }
}

pub(crate) fn retries(queue: &Queue, client: ClientId) -> RowChange {
    let key = keyed(queue.id, QueueRow::Retries, &client);
    let mut value = Vec::new();
    if queue.retries.encode(&client, &mut value) {
        RowChange::Put { key, value }
    } else {
        RowChange::Delete { key }
    }
}

fn delayed_key(id: QueueId, at: DelayedKey) -> Vec<u8> {
    [&queue_key(id, QueueRow::Delayed)[..], &at.due.to_be_bytes(), &at.number.to_be_bytes()]
        .concat()
}

pub(crate) fn delayed(queue: &Queue, at: DelayedKey) -> RowChange {
    let key = delayed_key(queue.id, at);
    let mut value = vec![VERSION];
    if queue.delayed.encode(at, &mut value) {
        RowChange::Put { key, value }
    } else {
        RowChange::Delete { key }
    }
}

pub(crate) fn delayed_through(queue: &Queue, last: DelayedKey) -> RowChange {
    RowChange::DeleteRange {
        keys: Box::new(delayed_key(queue.id, DelayedKey::FIRST)..=delayed_key(queue.id, last)),
    }
}

fn relation_key(id: QueueId, place: DelayedKey) -> Vec<u8> {
    [&queue_key(id, QueueRow::Relation)[..], &place.due.to_be_bytes(), &place.number.to_be_bytes()]
        .concat()
}

pub(crate) fn relation(queue: &Queue, place: DelayedKey) -> RowChange {
    let key = relation_key(queue.id, place);
    match queue.relations.row(place) {
        Some(row) => RowChange::Put { key, value: row.to_vec() },
        None => RowChange::Delete { key },
    }
}

pub(crate) fn relations_between(id: QueueId, first: DelayedKey, last: DelayedKey) -> RowChange {
    RowChange::DeleteRange { keys: Box::new(relation_key(id, first)..=relation_key(id, last)) }
}

fn member_key(id: QueueId, slot: Slot) -> Vec<u8> {
    [&queue_key(id, QueueRow::Member)[..], &slot.set.to_be_bytes(), &slot.index.to_be_bytes()]
        .concat()
}

/// Returns `None` if the roster was removed. [`removed_roster`] then deletes the row.
pub(crate) fn member(queue: &Queue, slot: Slot) -> Option<RowChange> {
    Some(RowChange::Put {
        value: queue.rosters.row(slot)?.to_vec(),
        key: member_key(queue.id, slot),
    })
}

pub(crate) fn removed_roster(id: QueueId, set: u64) -> RowChange {
    let (first, last) = Slot::all_of(set).into_inner();
    RowChange::DeleteRange { keys: Box::new(member_key(id, first)..=member_key(id, last)) }
}

pub(crate) fn schedule(state: &State, of: &schedule::Key) -> RowChange {
    let key = keyed(of.0, QueueRow::Schedule, of.1.as_bytes());
    match state.schedules.get(of) {
        Some(schedule) => put(key, |out| schedule.encode(out)),
        None => RowChange::Delete { key },
    }
}

pub(crate) fn schedule_progress(state: &State, of: &schedule::Key) -> RowChange {
    let key = keyed(of.0, QueueRow::ScheduleProgress, of.1.as_bytes());
    match state.schedules.get(of) {
        Some(schedule) => put(key, |out| schedule.progress.encode(out)),
        None => RowChange::Delete { key },
    }
}

pub(crate) fn wall_clock(clock: &WallClock) -> RowChange {
    put([&[RowKind::File.byte()][..], &WALL_CLOCK].concat(), |out| clock.encode(out))
}

/// Returns the change of a row that is stored as a descriptor file, under a pseudo hash.
pub(crate) fn pseudo_file(pseudo_hash: &[u8; 32], value: Option<Vec<u8>>) -> RowChange {
    let key = [&[RowKind::File.byte()][..], pseudo_hash].concat();
    match value {
        Some(value) => RowChange::Put { key, value },
        None => RowChange::Delete { key },
    }
}

pub(crate) fn token(name: &str, facts: Option<&Arc<[u8]>>) -> RowChange {
    let key = [&[RowKind::Token.byte()][..], name.as_bytes()].concat();
    match facts {
        Some(facts) => put(key, |out| out.extend_from_slice(facts)),
        None => RowChange::Delete { key },
    }
}

pub(crate) fn file(hash: [u8; 32], file: Option<&SchemaFile>) -> RowChange {
    let mut key = vec![RowKind::File.byte()];
    key.extend_from_slice(&hash);
    match file {
        Some(file) => put(key, |out| out.extend_from_slice(&file.bytes)),
        None => RowChange::Delete { key },
    }
}

impl Format {
    /// The key of the row whose value is the number of the data's format.
    pub const ROW: &'static [u8] = &[RowKind::Format.byte()];
}

impl State {
    /// Loads one row at startup. Rows must arrive in key order, and [`State::loaded`] must follow
    /// the last.
    ///
    /// # Errors
    /// Returns [`DecodeError`] if the row is corrupt, or if a newer version wrote it and its kind
    /// is not optional.
    pub fn load(&mut self, key: &[u8], value: &[u8]) -> Result<(), DecodeError> {
        let mut at = Decoder::new(key);
        let mut from = Decoder::new(value);
        let byte = at.byte()?;
        match RowKind::from_byte(byte) {
            Some(RowKind::Format) => self.format = format::format(&mut from, "format")?,
            Some(RowKind::Shard) => {
                from.version("shard row version", VERSION)?;
                self.clock = from.varint()?;
                self.epoch = from.varint()?;
                self.next_queue = from.u32("next queue")?;
                self.next_group = from.u32("next group")?;
                from.varint()?;
            }
            Some(RowKind::File) => {
                let hash = at.array()?;
                match (seen_clients::parse_pseudo_hash(&hash), audit::parse_pseudo_hash(&hash)) {
                    (Some((client, day)), _) => self.seen_clients.load(client, day, &mut from)?,
                    (_, Some((what, at, number))) => self.audit.load(what, at, number, from.rest()),
                    _ if let Some(id) = handled::parse_pseudo_hash(&hash) => {
                        self.handled.insert(id, Handled::decode(&mut from)?);
                    }
                    _ if hash == WALL_CLOCK => self.wall = WallClock::decode(&mut from)?,
                    _ => {
                        self.files.insert(hash, SchemaFile { bytes: from.rest().into() });
                    }
                }
            }
            Some(RowKind::Queue) => {
                let id = QueueId(u32::from_be_bytes(at.array()?));
                let part = at.byte()?;
                if OPTIONAL_QUEUE_ROWS.contains(&part) && QueueRow::from_byte(part).is_none() {
                    return Ok(());
                }

                let part = QueueRow::from_byte(part)
                    .ok_or(DecodeError::Newer { what: "queue row", number: u64::from(part) })?;
                if part == QueueRow::Queue {
                    let queue = Queue::decode(id, &mut from)?;
                    if !id.is_records() && queue.handler.is_none() {
                        self.names.insert(Arc::clone(&queue.name), id);
                    }
                    self.insert_queue(queue);
                } else {
                    let queue = self.queues.get_mut(&id).ok_or(DecodeError::Invalid {
                        field: "queue of a row",
                        value: u64::from(id.0),
                    })?;
                    match part {
                        QueueRow::Schedule | QueueRow::ScheduleProgress => {
                            self.load_schedule(id, part, at.rest(), &mut from)?
                        }
                        QueueRow::KeyBlock | QueueRow::DelayedBlock => {
                            self.load_packed(id, part, &mut at, &mut from)?
                        }
                        _ => load_part(queue, part, &mut at, &mut from)?,
                    }
                }
            }
            Some(RowKind::Token) => {
                let name = std::str::from_utf8(at.rest()).map_err(|_| DecodeError::Utf8)?;
                self.tokens.insert(name.into(), from.rest().into());
            }
            None if OPTIONAL_ROWS.contains(&byte) => return Ok(()),
            None => return Err(DecodeError::Newer { what: "row type", number: u64::from(byte) }),
        }
        from.finish()
    }

    fn load_packed(
        &mut self,
        id: QueueId,
        kind: QueueRow,
        at: &mut Decoder<'_>,
        from: &mut Decoder<'_>,
    ) -> Result<(), DecodeError> {
        let queue = self.queues.get_mut(&id).expect("the caller has found it");
        match (kind, self.packed_reader.read(id, kind, at, from)?) {
            (QueueRow::KeyBlock, PackedRow::Tombstones { block }) => {
                queue.dedup.load_tombstones(block)
            }
            (QueueRow::KeyBlock, PackedRow::Segment(segment)) => {
                queue.dedup.load_segment(&segment, from)?
            }
            (_, PackedRow::Tombstones { .. }) => {}
            (_, PackedRow::Segment(segment)) => queue.delayed.load_segment(&segment, from)?,
        }
        Ok(())
    }

    /// Finishes loading, and rebuilds the derived indexes.
    ///
    /// # Panics
    /// Panics if the rows contradict each other, because continuing would lose messages.
    pub fn loaded(&mut self) {
        self.list_dead_letter_sources();
        self.list_handlers();
        self.reconcile_handled();
        let ids: Vec<_> = self.names.values().copied().collect();
        for id in ids {
            let queue = self.queues.get_mut(&id).expect("every name has a queue");
            queue.delayed.loaded();
            queue.dedup.loaded(queue.next_seq);
            queue.stored_lanes = queue.count_lanes(0);
            queue.recount_settled_events();
            queue.recount_held_back();
            self.keys_changed(id);
        }

        self.dues = self
            .queues()
            .filter_map(|queue| queue.delayed.first().map(|first| (first.due, queue.id)))
            .collect();
        self.completed = self.all_completed().collect();
        self.check_invariants();
    }
}

fn load_part(
    queue: &mut Queue,
    part: QueueRow,
    at: &mut Decoder<'_>,
    from: &mut Decoder<'_>,
) -> Result<(), DecodeError> {
    match part {
        QueueRow::SchemaVersion => {
            queue.schemas.versions.push(Arc::new(SchemaRecord::decode(from)?))
        }
        QueueRow::Group => {
            let group = Group::decode(GroupId(u32::from_be_bytes(at.array()?)), from)?;
            queue.group_names.insert(group.name.clone(), group.id);
            queue.groups.insert(group.id, group);
        }
        QueueRow::Chunk => queue.messages.decode_chunk(u64::from_be_bytes(at.array()?), from)?,
        QueueRow::IdempotencyKey => {
            from.version("idempotency row version", VERSION)?;
            let remembered = Remembered {
                id: MessageId(from.array()?),
                seq: from.varint()?.checked_sub(1),
                until: from.varint()?,
            };
            let text = std::str::from_utf8(from.rest()).map_err(|_| DecodeError::Utf8)?;
            queue.dedup.load_single(text, remembered);
        }
        QueueRow::Declaration => {
            let slot = std::str::from_utf8(at.rest()).map_err(|_| DecodeError::Utf8)?;
            queue.declarations.insert(slot.to_owned(), Declaration::decode(from)?);
        }
        QueueRow::SchemaMarks => queue.schemas.decode_marks(from)?,
        QueueRow::HiddenCopies => queue.decode_hidden_copies(from)?,
        QueueRow::HeldBack => queue.decode_held_back(from)?,
        QueueRow::KeyLifetime => queue.dedup.lifetime.decode(from)?,
        QueueRow::UnusedOffsets => queue.decode_unused_offsets(from)?,
        QueueRow::ReplayedEvents => queue.decode_replayed_events(from)?,
        QueueRow::Delayed => {
            from.version("delayed message version", VERSION)?;
            let key = DelayedKey {
                due: u64::from_be_bytes(at.array()?),
                number: u64::from_be_bytes(at.array()?),
            };
            queue.delayed.decode(key, from)?;
        }
        QueueRow::Relation => {
            let place = DelayedKey {
                due: u64::from_be_bytes(at.array()?),
                number: u64::from_be_bytes(at.array()?),
            };
            queue.relations.put(place, &Relation::from_row(from)?);
        }
        QueueRow::Member => {
            let slot = Slot {
                set: u64::from_be_bytes(at.array()?),
                index: u32::from_be_bytes(at.array()?),
            };
            queue.rosters.put(slot, Member::decode(from)?);
        }
        QueueRow::Retries => queue.retries.decode(at.array()?, from)?,
        QueueRow::Controls => {
            let group =
                if at.is_empty() { None } else { Some(GroupId(u32::from_be_bytes(at.array()?))) };
            let lost = DecodeError::Invalid {
                field: "group of controls",
                value: group.map_or(0, |group| u64::from(group.0)),
            };
            *queue.controls_mut(group).ok_or(lost)? = Controls::decode(from)?;
        }
        QueueRow::Queue
        | QueueRow::Schedule
        | QueueRow::ScheduleProgress
        | QueueRow::KeyBlock
        | QueueRow::DelayedBlock => {
            unreachable!("`State::load` reads these rows itself")
        }
    }
    Ok(())
}
