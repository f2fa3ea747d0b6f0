//! [`Checkpoint`]: the changes of a frozen generation, and the code that writes them to the store.
//!
//! Payloads are streamed from the journal into blocks. A large checkpoint uses several durable
//! transactions, because LMDB keeps a transaction's writes in memory until it commits. All but the
//! last one write only messages that no row refers to yet. The table `unfinished` lists them, so
//! that they can be removed after a crash. The last transaction changes the rows and `applied`.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::ops::{Bound, Range};
use std::time::{Duration, Instant};

use heed::RwTxn;
use qwerq_core::RowChange;

use super::block::BlockBuilder;
use super::environment::{Environment, Table, put_sealed};
use super::payloads::{Payloads, SpanReader};
use super::pinned::{PinPlan, Reclaim, SparseSegments};
use super::removal::Removal;
use super::{Applied, Location, MessageKey, StoreError};
use crate::system::WRITES_THROUGH;

/// Messages of one queue with consecutive numbers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MessageRange {
    /// The key of the first.
    pub first: MessageKey,
    /// The journal locations of the payloads, one for each number from `first` on.
    pub locations: Vec<Location>,
}

/// Consecutive numbers whose messages are to be removed; they need not exist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemovedRange {
    /// The queue's id.
    pub queue: u32,
    /// The number space; see [`MessageKey::space`].
    pub space: u8,
    /// The numbers.
    pub numbers: Range<u64>,
}

/// What a frozen generation changes. Messages are added first, then removed, then queues are
/// dropped, then rows change in the order given.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Checkpoint {
    /// Changes of the core's rows.
    pub rows: Vec<RowChange>,
    /// Messages to add. A number is added once in the life of its queue.
    pub messages: Vec<MessageRange>,
    /// Messages to remove.
    pub removed: Vec<RemovedRange>,
    /// The queues whose messages are all deleted. Their ids are never reused.
    pub dropped_queues: Vec<u32>,
    /// The last journal entry that this checkpoint includes.
    pub applied: Applied,
    /// The segment that the journal is writing to. Messages may stay in it and in earlier ones.
    /// With `None`, all messages are copied.
    pub open_segment: Option<u32>,
    /// The queues whose small messages may stay in the journal too, because they were written in
    /// large batches and will be read in order.
    pub bulk_queues: BTreeSet<u32>,
    /// Whether no new message stays in the journal, unless the disk has no space for its copy.
    pub copies_all: bool,
    /// The disk space to free by copying the messages of sparse segments.
    pub reclaim: Option<Reclaim>,
}

/// The result of a checkpoint.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Checkpointed {
    /// The last journal entry that the store now includes.
    pub applied: Applied,
    /// Messages added.
    pub messages: u64,
    /// The bytes of messages and rows written, excluding LMDB's overhead.
    pub bytes: u64,
    /// Durable transactions.
    pub commits: u32,
    /// Time from start to the last commit's return.
    pub duration: Duration,
    /// The numbers of the pinned journal segments.
    pub kept: BTreeSet<u32>,
    /// Those that a later checkpoint could copy to free disk space. It is empty if this one has had
    /// no space for its copies.
    pub sparse: SparseSegments,
}

/// Writes a checkpoint durably. With `is_full`, all messages stay in the journal instead of being
/// copied. After a failure the store is unchanged, and the same checkpoint may be retried.
pub(super) fn write(
    environment: &Environment,
    checkpoint: &mut Checkpoint,
    payloads: &dyn Payloads,
    chunk_bytes: usize,
    is_full: bool,
) -> Result<Checkpointed, StoreError> {
    let start = Instant::now();
    let mut txn = environment.write()?;
    if sweep_unfinished(environment, &mut txn)? {
        // Only later transactions can use the pages that this has freed.
        environment.commit(txn)?;
        txn = environment.write()?;
    }

    checkpoint.messages.sort_unstable_by_key(|run| run.first);
    let pins = match is_full {
        true => PinPlan::all(checkpoint),
        false => PinPlan::choose(
            checkpoint,
            &environment.pinned_segments(&txn)?,
            environment.segment_bytes,
        ),
    };
    let mut adder = BlockWriter::new(environment, chunk_bytes, pins);
    txn = adder.add(txn, &checkpoint.messages, payloads)?;
    let BlockWriter { mut done, pins, .. } = adder;

    environment.record_pins(&mut txn, pins)?;
    let removed = Removal::new(environment, &mut txn).remove(&mut checkpoint.removed)?;
    environment.subtract_removed(&mut txn, removed)?;
    for queue in &checkpoint.dropped_queues {
        drop_queue(environment, &mut txn, *queue)?;
    }

    for change in &checkpoint.rows {
        done.bytes += change_row(environment, &mut txn, change)?;
    }
    environment.unfinished.clear(&mut txn).map_err(|error| environment.fail(error))?;
    environment.put_applied(&mut txn, checkpoint.applied)?;
    environment.follow_format_row(&mut txn)?;
    environment.commit(txn)?;

    let open = checkpoint.open_segment.unwrap_or_default();
    let unpinned = environment.unpin_sparse(open, payloads, chunk_bytes).and_then(|()| {
        let reclaim = |reclaim| environment.reclaim(reclaim, open, payloads, chunk_bytes);
        checkpoint.reclaim.map_or(Ok(()), reclaim)
    });
    let has_room = match unpinned {
        // The messages stay in the journal, and the next checkpoint tries again.
        Err(StoreError::Full { .. }) => false,
        unpinned => unpinned.map(|()| true)?,
    };

    // LMDB writes the page that makes a commit valid with `O_DSYNC`. The journal's segments are
    // free for reuse once it is on the disk.
    if !WRITES_THROUGH {
        environment.env.force_sync().map_err(|error| environment.fail(error))?;
    }

    done.applied = checkpoint.applied;
    let txn = environment.read()?;
    let pinned = environment.pinned_segments(&txn)?;
    drop(txn);
    if has_room {
        done.sparse = SparseSegments::among(&pinned, open, environment.segment_bytes);
    }
    done.kept = pinned.into_keys().collect();
    done.commits += 1;
    done.duration = start.elapsed();
    Ok(done)
}

/// Leaves the store as it is in the middle of a checkpoint: the messages are committed, and nothing
/// else is.
pub(super) fn write_unfinished(
    environment: &Environment,
    runs: &[MessageRange],
    payloads: &dyn Payloads,
) -> Result<(), StoreError> {
    let mut adder = BlockWriter::new(environment, usize::MAX, PinPlan::default());
    let txn = adder.add(environment.write()?, runs, payloads)?;
    adder.commit_chunk(txn).map(drop)
}

/// Adds messages, block by block, committing whenever a transaction holds enough.
struct BlockWriter<'a> {
    environment: &'a Environment,
    /// Bytes of messages that a transaction holds at most before it is committed.
    chunk_bytes: usize,
    /// Bytes of messages in the open transaction.
    pending_bytes: usize,
    /// The key ranges written in the open transaction, each as its first key and last number.
    pending: Vec<(MessageKey, u64)>,
    block: BlockBuilder,
    pins: PinPlan,
    done: Checkpointed,
}

impl<'a> BlockWriter<'a> {
    fn new(environment: &'a Environment, chunk_bytes: usize, pins: PinPlan) -> Self {
        let block = BlockBuilder::new();
        let done = Checkpointed::default();
        Self { environment, chunk_bytes, pending_bytes: 0, pending: Vec::new(), block, pins, done }
    }

    /// Writes the messages of `runs`, committing as needed. Returns the transaction that is still
    /// open at the end.
    fn add(
        &mut self,
        mut txn: RwTxn<'a>,
        runs: &[MessageRange],
        payloads: &dyn Payloads,
    ) -> Result<RwTxn<'a>, StoreError> {
        let mut reader = SpanReader::new(payloads);
        for run in runs {
            let mut key = run.first;
            let copied = self.pins.others(run);
            for (at, location) in run.locations.iter().enumerate() {
                if copied[at].len > 0 {
                    let payload = reader.read(&copied[at..])?;
                    if !self.block.fits(key, payload.len()) {
                        txn = self.close_block(txn, payloads)?;
                    }
                    self.block.push_unchecked(key, payload, location.crc);
                    self.done.messages += 1;
                } else if location.len > 0 {
                    if !self.block.fits_location(key) {
                        txn = self.close_block(txn, payloads)?;
                    }
                    self.block.push_location(key, *location);
                    self.pins.count(key, *location);
                    self.done.messages += 1;
                }
                key.number += 1;
            }
        }
        self.close_block(txn, payloads)
    }

    /// Writes the current block, first committing the transaction if it is large enough.
    fn close_block(
        &mut self,
        mut txn: RwTxn<'a>,
        payloads: &dyn Payloads,
    ) -> Result<RwTxn<'a>, StoreError> {
        if self.block.is_empty() {
            return Ok(txn);
        }
        if self.pending_bytes >= payloads.at_once(self.chunk_bytes) {
            txn = self.commit_chunk(txn)?;
        }

        put_block(self.environment, &mut txn, &self.block)?;
        let first = self.block.first();
        let last = self.block.last();
        match self.pending.last_mut() {
            Some((start, end)) if start.is_same_space(first) => *end = last,
            _ => self.pending.push((first, last)),
        }

        self.pending_bytes += self.block.value_bytes();
        self.done.bytes += u64::try_from(self.block.value_bytes()).expect("a length fits");
        self.block.clear();
        Ok(txn)
    }

    /// Lists the pending messages in `unfinished`, commits them, and begins a new transaction.
    fn commit_chunk(&mut self, mut txn: RwTxn<'a>) -> Result<RwTxn<'a>, StoreError> {
        let fail = |error| self.environment.fail(error);
        let unfinished = self.environment.unfinished;
        for (first, last) in self.pending.drain(..) {
            unfinished.put(&mut txn, &first.to_bytes(), &last.to_le_bytes()).map_err(fail)?;
        }
        self.environment.commit(txn)?;
        self.pending_bytes = 0;
        self.done.commits += 1;
        self.environment.write()
    }
}

/// Writes a block, replacing one of the same first number.
pub(super) fn put_block(
    environment: &Environment,
    txn: &mut RwTxn<'_>,
    block: &BlockBuilder,
) -> Result<(), StoreError> {
    let (head, table, payloads) = block.value();
    let key = block.first().to_bytes();
    environment
        .messages
        .put_reserved(txn, &key, block.value_bytes(), |space| {
            space.write_all(&head)?;
            space.write_all(table)?;
            space.write_all(payloads)
        })
        .map_err(|error| environment.fail(error))
}

/// Removes the messages of an interrupted checkpoint. Returns whether there were any.
pub(super) fn sweep_unfinished(
    environment: &Environment,
    txn: &mut RwTxn<'_>,
) -> Result<bool, StoreError> {
    let fail = |error| environment.fail(error);
    let mut swept = false;
    while let Some((first, last)) = environment.unfinished.first(txn).map_err(fail)? {
        let key = first.to_vec();
        let last = last.try_into().ok().map(u64::from_le_bytes);
        let corrupt = || StoreError::CorruptRow { table: "unfinished", key: key.clone() };
        let first = MessageKey::from_bytes(&key).ok_or_else(corrupt)?;
        let last = first.at(last.ok_or_else(corrupt)?).to_bytes();
        let range = (Bound::Included(&key[..]), Bound::Included(&last[..]));
        environment.messages.delete_range(txn, &range).map_err(fail)?;
        environment.unfinished.delete(txn, &key).map_err(fail)?;
        swept = true;
    }
    Ok(swept)
}

/// Deletes all blocks, bitmaps and pinned ranges of a queue.
fn drop_queue(
    environment: &Environment,
    txn: &mut RwTxn<'_>,
    queue: u32,
) -> Result<(), StoreError> {
    for table in [environment.messages, environment.removed] {
        delete_prefix(table, txn, &queue.to_be_bytes()).map_err(|e| environment.fail(e))?;
    }
    environment.forget_queue(txn, queue)
}

/// Applies one row change, and returns the bytes written.
fn change_row(
    environment: &Environment,
    txn: &mut RwTxn<'_>,
    change: &RowChange,
) -> Result<u64, StoreError> {
    let rows = environment.rows;
    let bytes = match change {
        RowChange::Put { key, value } => {
            put_sealed(rows, txn, key, value).map(|()| key.len() + value.len())
        }
        RowChange::Delete { key } => rows.delete(txn, key).map(|_| 0),
        RowChange::DeletePrefix { prefix } => delete_prefix(rows, txn, prefix).map(|()| 0),
        RowChange::DeleteRange { keys } => rows
            .delete_range(
                txn,
                &(Bound::Included(&keys.start()[..]), Bound::Included(&keys.end()[..])),
            )
            .map(|_| 0),
    };
    let bytes = bytes.map_err(|error| environment.fail(error))?;
    Ok(u64::try_from(bytes).expect("a length fits"))
}

/// Deletes all keys of a table that start with `prefix`.
fn delete_prefix(table: Table, txn: &mut RwTxn<'_>, prefix: &[u8]) -> heed::Result<()> {
    if prefix.is_empty() {
        return table.clear(txn);
    }
    let mut end = prefix.to_vec();
    // The first key after the prefix: drop trailing 0xff bytes, and increment the last byte.
    while end.pop_if(|byte| *byte == u8::MAX).is_some() {}
    let end = match end.last_mut() {
        Some(byte) => {
            *byte += 1;
            Bound::Excluded(&end[..])
        }
        None => Bound::Unbounded,
    };
    table.delete_range(txn, &(Bound::Included(prefix), end)).map(|_| ())
}
