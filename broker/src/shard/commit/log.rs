//! The batch being collected, and the journal that it is written to. Entries are encoded directly
//! into the batch's buffer, and the acks of one group share an entry.

use bytes::Bytes;
use qwerq_core::dispatch::{DeadLetter, GroupKey};
use qwerq_core::entry::{
    AttemptEnded, Cancelled, Ended, Endings, EntryKind, Finished, ItemWriter,
    MESSAGES_PER_ENTRY_MAX, MOVED_KIND, Moved, Origin, PUBLISH_KIND, Publish, Settle,
};
use qwerq_core::{Body, Entry, Millis, Proposal, QueueId, Seq};
use qwerq_storage::journal::{Appended, Batch, Journal, JournalError, PipelinedSync};
use rustc_hash::FxHashMap;

use crate::cluster::turn::{self, Draft};
use crate::files::{DiskFiles, Files};
use crate::limits::{BATCH_BYTES_SOFT_MAX, BATCH_SLACK_BYTES};
use crate::replay::MovedMessage;
use crate::shard::records::{PendingEnding, RecordDrafts};

/// An entry of the batch, and where its payload begins and ends in the buffer.
#[derive(Debug)]
pub(in crate::shard) struct BatchEntry {
    pub(in crate::shard) now: Millis,
    pub(in crate::shard) body: Body,
    pub(super) payload_at: usize,
    payload_end: usize,
}

impl BatchEntry {
    /// Whether the entry moves delayed messages that are due.
    pub(super) fn moves_due(&self) -> bool {
        matches!(
            self.body,
            Body::Moved(Moved { origin: Origin::Due { .. } | Origin::PartsFailed { .. }, .. })
        )
    }
}

/// An entry that did not fit its batch, with its payload.
pub(super) type Overflow = (BatchEntry, Vec<u8>);

/// The maximum encoded size of a settlement.
const SETTLEMENT_BYTES: usize = 10;

/// The maximum encoded size of an ended attempt.
const ENDED_BYTES: usize = 32;

/// The fixed overhead of the entries for one group's settlements and ended attempts.
const SETTLE_ENTRY_BYTES: usize = 128;

/// The outstanding sync of a batch that was written without waiting for the disk.
pub(super) type PendingSync = PipelinedSync<<DiskFiles as Files>::File>;

/// A batch that is as durable as the durability mode requires.
pub(in crate::shard) struct Committed {
    pub(in crate::shard) appended: Appended,
    pub(in crate::shard) entries: Vec<BatchEntry>,
}

/// The journal and the batch that is being collected for it.
pub(in crate::shard) struct Log {
    /// `None` in a cluster, where Raft's log thread owns the journal.
    journal: Option<Journal<DiskFiles>>,
    batch_bytes_max: usize,
    batch: Draft,
    /// A recycled buffer for the next batch.
    spare: Vec<u8>,
    entries: Vec<BatchEntry>,
    settles: FxHashMap<GroupKey, Vec<Seq>>,
    ended: FxHashMap<GroupKey, Vec<Ended>>,
    /// The groups with settlements or ended attempts, in order of first appearance.
    groups: Vec<GroupKey>,
    /// Dead letters, whose payloads have to be read before they can be written.
    dead_letters: Vec<DeadLetter>,
    /// Other endings whose outcome must be recorded, and their approximate size in bytes.
    finishing: Vec<PendingEnding>,
    ending_bytes: usize,
}

impl Log {
    /// Returns the log of a single broker, which writes to `journal`.
    pub(in crate::shard) fn new(journal: Journal<DiskFiles>) -> Log {
        Log::with(journal.batch_bytes_max(), Some(journal), Draft::records())
    }

    /// Returns a log that proposes its batches to a cluster. `batch_bytes_max` is the largest batch
    /// that the nodes' journals accept.
    pub(in crate::shard) fn proposing(batch_bytes_max: usize) -> Log {
        Log::with(batch_bytes_max, None, Draft::proposal(Vec::new()))
    }

    /// Returns a log that begins with the empty draft `batch`.
    fn with(batch_bytes_max: usize, journal: Option<Journal<DiskFiles>>, batch: Draft) -> Log {
        Log {
            journal,
            batch_bytes_max,
            batch,
            spare: Vec::new(),
            entries: Vec::new(),
            settles: FxHashMap::default(),
            ended: FxHashMap::default(),
            groups: Vec::new(),
            dead_letters: Vec::new(),
            finishing: Vec::new(),
            ending_bytes: 0,
        }
    }

    /// Returns the journal, or `None` in a cluster.
    pub(in crate::shard) fn journal(&mut self) -> Option<&mut Journal<DiskFiles>> {
        self.journal.as_mut()
    }

    /// Returns the disk space used by the journal, or `None` in a cluster.
    pub(in crate::shard) fn journal_bytes(&self) -> Option<u64> {
        self.journal.as_ref().map(Journal::disk_bytes)
    }

    /// Returns the number of entries in the batch.
    pub(in crate::shard) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether there is nothing to commit.
    pub(in crate::shard) fn is_empty(&self) -> bool {
        self.entries.is_empty()
            && self.groups.is_empty()
            && self.dead_letters.is_empty()
            && self.finishing.is_empty()
    }

    /// Takes the dead letters that wait to be written.
    pub(in crate::shard) fn take_dead_letters(&mut self) -> Vec<DeadLetter> {
        std::mem::take(&mut self.dead_letters)
    }

    /// Adds an ending that is written later, with its record.
    pub(in crate::shard) fn push_ending(&mut self, finishing: PendingEnding) {
        self.ending_bytes += finishing.bytes();
        self.finishing.push(finishing);
    }

    /// Takes the endings that wait to be written.
    pub(in crate::shard) fn take_endings(&mut self) -> Vec<PendingEnding> {
        self.ending_bytes = 0;
        std::mem::take(&mut self.finishing)
    }

    /// Returns the current size of the batch, including the endings that are still to be written.
    pub(in crate::shard) fn bytes(&self) -> usize {
        self.batch.len() + self.ending_bytes
    }

    /// Returns the number of settlements and ended attempts in the batch.
    pub(super) fn settlements(&self) -> u64 {
        let of = |group| {
            self.settles.get(group).map_or(0, Vec::len) + self.ended.get(group).map_or(0, Vec::len)
        };
        let finished = |logged: &BatchEntry| {
            if let Body::Finished(finished) = &logged.body {
                finished.endings.seqs.len()
            } else {
                0
            }
        };
        self.groups.iter().map(of).chain(self.entries.iter().map(finished)).sum::<usize>() as u64
    }

    /// Returns the settled messages of each group, if the batch contains only settlements.
    pub(super) fn only_settlements(&self) -> Option<impl Iterator<Item = (GroupKey, &[Seq])>> {
        let has_others =
            !self.entries.is_empty() || !self.dead_letters.is_empty() || !self.finishing.is_empty();
        let has_ended = |group| self.ended.get(group).is_some_and(|ended| !ended.is_empty());
        let is_only = !has_others && !self.groups.is_empty() && !self.groups.iter().any(has_ended);
        is_only.then(|| {
            self.groups.iter().filter_map(|group| Some((*group, &self.settles.get(group)?[..])))
        })
    }

    /// Whether another `bytes` fit into the batch.
    pub(in crate::shard) fn has_room(&self, bytes: usize) -> bool {
        self.batch.len() + bytes + BATCH_SLACK_BYTES <= self.batch_bytes_max
    }

    /// Adds an entry that carries no payloads.
    pub(in crate::shard) fn push(&mut self, now: Millis, body: Body) {
        // Earlier settlements must precede a seek, or they would apply to the new position.
        if matches!(body, Body::Sought { .. }) {
            self.gather(now);
        }
        self.batch.begin_entry(body.kind());
        let payload_at = self.batch.buffer().len();
        let entry = Entry { now, body };
        entry.encode(self.batch.buffer());
        self.end_entry(now, entry.body, payload_at);
    }

    /// Closes the entry that is being encoded, and keeps its body for applying.
    fn end_entry(&mut self, now: Millis, body: Body, payload_at: usize) {
        let payload_end = self.batch.buffer().len();
        self.batch.end_entry();
        self.entries.push(BatchEntry { now, body, payload_at, payload_end });
    }

    /// Begins a Publish entry; [`Log::end_publish`] ends it.
    pub(in crate::shard) fn begin_publish(
        &mut self,
        now: Millis,
        queue: QueueId,
        items: usize,
    ) -> (ItemWriter, usize) {
        self.batch.begin_entry(PUBLISH_KIND);
        let payload_at = self.batch.buffer().len();
        (ItemWriter::begin_publish(self.batch.buffer(), now, queue, items), payload_at)
    }

    /// The batch's buffer, for the items of a Publish entry.
    pub(in crate::shard) fn buffer(&mut self) -> &mut Vec<u8> {
        self.batch.buffer()
    }

    /// Ends a Publish entry. An entry without items is discarded.
    pub(in crate::shard) fn end_publish(
        &mut self,
        now: Millis,
        queue: QueueId,
        writer: ItemWriter,
        payload_at: usize,
    ) {
        if writer.is_empty() {
            self.batch.abandon_entry();
            return;
        }
        self.end_entry(now, Body::Publish(Publish { queue, items: writer.finish() }), payload_at);
    }

    /// Adds a Moved entry. `messages` has one element for each message that `origin` names.
    pub(in crate::shard) fn push_moved(
        &mut self,
        now: Millis,
        origin: Origin,
        messages: Vec<MovedMessage>,
    ) {
        self.batch.begin_entry(MOVED_KIND);
        let payload_at = self.batch.buffer().len();
        let mut writer = ItemWriter::begin_moved(self.batch.buffer(), now, &origin);
        for MovedMessage { head, stored, uniqueness } in messages {
            let store = |out: &mut Vec<u8>| out.extend_from_slice(&stored);
            writer.item_with(self.batch.buffer(), head, "", None, uniqueness.map(Box::new), store);
        }
        self.end_entry(now, Body::Moved(Moved { origin, items: writer.finish() }), payload_at);
    }

    /// Adds a Finished entry. If its messages are dead-lettered, it needs a dead letter for each.
    pub(in crate::shard) fn push_finished(
        &mut self,
        now: Millis,
        endings: Endings,
        dead_letters: Vec<MovedMessage>,
        records: &RecordDrafts,
    ) {
        self.batch.begin_entry(EntryKind::Finished.byte());
        let payload_at = self.batch.buffer().len();
        let mut writer = ItemWriter::begin_finished(self.batch.buffer(), now, &endings);
        for MovedMessage { head, stored, .. } in dead_letters {
            writer.item(self.batch.buffer(), head, |out| out.extend_from_slice(&stored));
        }
        for (head, stored) in records.items() {
            writer.item(self.batch.buffer(), head, |out| out.extend_from_slice(stored));
        }
        let finished = Finished::new(endings, writer.finish()).expect("each message has its items");
        self.end_entry(now, Body::Finished(Box::new(finished)), payload_at);
    }

    /// Ends the batch, and removes the entries that do not fit. [`Log::push_overflow`] adds them to
    /// the next batch.
    pub(super) fn take_overflow(&mut self, now: Millis) -> Vec<Overflow> {
        self.gather(now);
        if self.has_room(0) {
            return Vec::new();
        }
        let mut whole = self.take_batch();
        let mut overflow = Vec::new();
        for logged in std::mem::take(&mut self.entries) {
            let payload = whole.buffer()[logged.payload_at..logged.payload_end].to_vec();
            // An audit record stays in the same batch as its change. The slack leaves space for it.
            let is_record = |body: &Body| matches!(body, Body::Audited { .. });
            let stays = self
                .entries
                .last()
                .is_none_or(|last| is_record(&logged.body) && !is_record(&last.body));
            if overflow.is_empty() && (stays || self.has_room(payload.len())) {
                self.push_overflow((logged, payload));
            } else {
                overflow.push((logged, payload));
            }
        }
        overflow
    }

    /// Adds an entry that did not fit the previous batch.
    pub(super) fn push_overflow(&mut self, (logged, payload): Overflow) {
        self.batch.begin_entry(logged.body.kind());
        let payload_at = self.batch.buffer().len();
        self.batch.buffer().extend_from_slice(&payload);
        self.end_entry(logged.now, logged.body, payload_at);
    }

    /// Adds a proposal from dispatch to the batch.
    pub(in crate::shard) fn propose(&mut self, now: Millis, proposal: Proposal) {
        match proposal {
            Proposal::Settle { group, seq, .. } => {
                match self.settles.get_mut(&group).filter(|seqs| !seqs.is_empty()) {
                    Some(seqs) => seqs.push(seq),
                    None => {
                        self.note_group(group);
                        self.settles.entry(group).or_default().push(seq);
                    }
                }
            }
            Proposal::AttemptEnded { group, ended } => {
                self.note_group(group);
                self.ended.entry(group).or_default().push(ended);
            }
            Proposal::FilterOut { group: GroupKey { queue, group }, seqs, .. } => {
                self.push(now, Body::FilteredOut(Settle { queue, group, seqs }))
            }
            Proposal::Leased(leased) => self.push(now, Body::Leased(*leased)),
            Proposal::Reroute(rerouted) => self.push(now, Body::Rerouted(*rerouted)),
            Proposal::DeadLetter(dead_letter) => self.dead_letters.push(*dead_letter),
            Proposal::Remove { queue, seqs, .. } => self.push(now, Body::Removed { queue, seqs }),
            Proposal::Floor { queue, to } => self.push(now, Body::Floor { queue, to }),
            Proposal::DeleteGroup { group: GroupKey { queue, group } } => {
                self.push(now, Body::GroupDeleted { queue, group })
            }
        }
    }

    /// Adds a group to `groups` before its first settlement or ended attempt in this batch.
    fn note_group(&mut self, group: GroupKey) {
        if self.settles.get(&group).is_none_or(Vec::is_empty)
            && self.ended.get(&group).is_none_or(Vec::is_empty)
        {
            self.groups.push(group);
        }
    }

    /// Whether the next batch may be collected before this one is applied. This batch must not need
    /// splitting, and may contain only new and due messages, cancels by delay key, leases,
    /// settlements, records, ended attempts, and bookkeeping entries that admission does not read.
    pub(super) fn may_overlap(&self) -> bool {
        let is_simple = |logged: &BatchEntry| match &logged.body {
            Body::Finished(finished) => {
                finished.dead_letters.is_empty() && finished.endings.group.is_some()
            }
            Body::Floor { queue, .. } => queue.is_records(),
            body => matches!(
                body,
                Body::Publish(_)
                    | Body::Cancelled { which: Cancelled::ByDelayKey(_), .. }
                    | Body::Moved(Moved { origin: Origin::Due { .. }, .. })
                    | Body::Settle(_)
                    | Body::Leased(_)
                    | Body::Claimable(_)
                    | Body::ExpiryPostponed { .. }
                    | Body::KeysEvicted { .. }
                    | Body::FilteredOut(_)
                    | Body::ClientSeen { .. }
                    | Body::WallClock { .. }
            ),
        };
        let settle_bytes = |group| {
            let settled = self.settles.get(group).map_or(0, Vec::len);
            let ended = self.ended.get(group).map_or(0, Vec::len);
            SETTLE_ENTRY_BYTES + settled * SETTLEMENT_BYTES + ended * ENDED_BYTES
        };
        self.dead_letters.is_empty()
            && self.entries.iter().all(is_simple)
            && self.has_room(self.groups.iter().map(settle_bytes).sum())
    }

    /// Writes the batch, and syncs it in the durability mode `fsync`. Returns `None` if the batch
    /// is empty.
    pub(in crate::shard) fn commit(
        &mut self,
        now: Millis,
    ) -> Result<Option<Committed>, JournalError> {
        let Some((batch, entries)) = self.take_records(now) else { return Ok(None) };
        let appended = self.own_journal().append(batch)?;
        Ok(Some(Committed { appended, entries }))
    }

    /// Writes a non-empty batch, and leaves its sync to a later batch.
    pub(super) fn write_deferred(&mut self, now: Millis) -> Result<Committed, JournalError> {
        let (batch, entries) = self.take_records(now).expect("the batch is not empty");
        Ok(Committed { appended: self.own_journal().append_deferred(batch)?, entries })
    }

    /// Writes a non-empty batch without waiting for the disk. It is committed once its own sync and
    /// those of all earlier batches have finished.
    pub(super) fn write_ahead(
        &mut self,
        now: Millis,
    ) -> Result<(Committed, PendingSync), JournalError> {
        let (batch, entries) = self.take_records(now).expect("the batch is not empty");
        let (appended, sync) = self.own_journal().append_pipelined(batch)?;
        Ok((Committed { appended, entries }, sync))
    }

    /// Returns the journal, which only a single broker may ask for.
    fn own_journal(&mut self) -> &mut Journal<DiskFiles> {
        self.journal.as_mut().expect("a single broker has its journal")
    }

    /// Takes the batch, unless there is nothing to write.
    fn take_records(&mut self, now: Millis) -> Option<(Batch, Vec<BatchEntry>)> {
        self.gather(now);
        if self.entries.is_empty() {
            return None;
        }
        let Draft::Records(batch) = self.take_batch() else {
            unreachable!("a batch that is to be proposed is not written");
        };
        Some((batch, std::mem::take(&mut self.entries)))
    }

    /// Takes the batch as a proposal to the cluster. Returns `None` if the batch is empty.
    pub(in crate::shard) fn proposal(
        &mut self,
        now: Millis,
        term: u64,
        serial: u64,
    ) -> Option<(Bytes, Vec<BatchEntry>)> {
        self.gather(now);
        if self.entries.is_empty() {
            return None;
        }
        let Draft::Proposal { buffer, .. } = self.take_batch() else {
            unreachable!("a batch that is to be written is not proposed");
        };
        Some((turn::seal(buffer, term, serial), std::mem::take(&mut self.entries)))
    }

    /// Takes the encoded batch, and begins an empty one.
    fn take_batch(&mut self) -> Draft {
        let mut memory = std::mem::take(&mut self.spare);
        if memory.capacity() == 0 {
            // The next batch is likely to be as large as this one, and growing step by step would
            // copy it.
            memory.reserve(self.batch.len().min(BATCH_BYTES_SOFT_MAX));
        }
        let next = self.batch.next(memory);
        std::mem::replace(&mut self.batch, next)
    }

    /// Discards the batch.
    pub(in crate::shard) fn discard(&mut self) {
        self.batch = self.batch.next(Vec::new());
        self.entries.clear();
        self.settles.clear();
        self.ended.clear();
        self.groups.clear();
        self.dead_letters.clear();
        self.take_endings();
    }

    /// Turns the collected settlements and ended attempts into entries.
    fn gather(&mut self, now: Millis) {
        for group in std::mem::take(&mut self.groups) {
            let settles = self.settles.get_mut(&group).map(std::mem::take).unwrap_or_default();
            for seqs in settles.chunks(MESSAGES_PER_ENTRY_MAX) {
                self.push(
                    now,
                    Body::Settle(Settle {
                        queue: group.queue,
                        group: group.group,
                        seqs: seqs.to_vec(),
                    }),
                );
            }

            let ended = self.ended.get_mut(&group).map(std::mem::take).unwrap_or_default();
            for ended in ended.chunks(MESSAGES_PER_ENTRY_MAX) {
                self.push(
                    now,
                    Body::AttemptEnded(AttemptEnded {
                        queue: group.queue,
                        group: group.group,
                        ended: ended.to_vec(),
                    }),
                );
            }
        }
    }

    /// Frees the buffer that was kept for a later batch. It may be as large as a segment.
    pub(in crate::shard) fn free_spare(&mut self) {
        self.spare = Vec::new();
    }

    /// Keeps `buffer` for reuse by a later batch.
    pub(super) fn reuse(&mut self, buffer: Vec<u8>) {
        self.spare = buffer;
    }
}

#[cfg(test)]
mod tests {
    use qwerq_core::GroupId;
    use qwerq_core::dispatch::Ending;

    use super::*;

    #[test]
    fn oversized_batch_is_split_without_separating_an_audit_record_from_its_change() {
        let batch_bytes_max = BATCH_SLACK_BYTES + 10_000;
        let mut log = Log::proposing(batch_bytes_max);
        let change = |number| Body::SchemaFile { hash: [number; 32], bytes: vec![number; 4_000] };
        let record = |number| Body::Audited {
            what: qwerq_core::Audited::Change,
            number,
            record: vec![7; 1_500],
        };
        let bodies = || (1..=5).flat_map(|number| [change(number), record(number.into())]);
        bodies().for_each(|body| log.push(5, body));
        let mut batches = Vec::new();
        while !log.is_empty() {
            let overflow = log.take_overflow(5);
            let (bytes, entries) = log.proposal(5, 1, 1).expect("it is not empty");
            assert!(bytes.len() <= batch_bytes_max);
            let read = |logged: &BatchEntry| {
                Entry::decode(
                    logged.body.kind(),
                    &bytes.slice(logged.payload_at..logged.payload_end),
                )
            };
            batches.push(
                entries
                    .iter()
                    .map(|logged| read(logged).expect("an entry").body)
                    .collect::<Vec<_>>(),
            );
            for entry in overflow {
                log.push_overflow(entry);
            }
        }
        assert_eq!(batches.iter().map(Vec::len).collect::<Vec<_>>(), [4, 4, 2]);
        assert!(batches.into_iter().flatten().eq(bodies()));
    }

    #[test]
    fn settlements_are_written_before_a_later_seek() {
        let mut log = Log::proposing(1 << 20);
        let queue = QueueId(0);
        let group = GroupId(0);
        log.propose(
            5,
            Proposal::Settle { group: GroupKey { queue, group }, seq: 7, ending: Ending::Acked },
        );
        log.push(5, Body::Sought { queue, group, to: 0 });
        let (_, entries) = log.proposal(5, 1, 1).expect("two entries");
        let bodies: Vec<_> = entries.into_iter().map(|logged| logged.body).collect();
        assert_eq!(
            bodies,
            [
                Body::Settle(Settle { queue, group, seqs: vec![7] }),
                Body::Sought { queue, group, to: 0 }
            ]
        );
    }
}
