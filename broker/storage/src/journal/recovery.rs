//! Opens a journal: finds its files and its end, and distinguishes a torn tail from corruption.
//!
//! Everything is read and checked before anything is changed. The journal continues from segment to
//! segment as long as the chain does, and ends at the first batch that breaks it. If a later write
//! proves that the broken one had been on disk, startup fails; otherwise the rest was never
//! acknowledged and is made unreadable, so that it cannot come back. The rules are in
//! docs/adr/storage/0006-journal-segment-reuse.md.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use crate::files::{File, Files, ReadOnlyFiles, is_change};

use super::batch::{BATCH_HEADER, BatchHeader};
use super::bit_repair;
use super::end_mark::{End, EndMark};
use super::pinned::PinnedFile;
use super::record::Applied;
use super::scan::{Defect, Scan};
use super::segment::{
    HEADER_END, LiveSegment, ParsedHeader, SEGMENT_HEADER, Segment, SegmentHeader, Slot,
    VERSION_READ, io_error,
};
use super::torn_tail::{self, Expected, TornTail};
use super::{JournalError, LastShutdown, Options};

/// A recovered journal: verified, truncated to its end, and ready for appends.
pub(super) struct Recovered<H> {
    pub(super) live: VecDeque<LiveSegment<H>>,
    /// Where the newest segment ends.
    pub(super) end: u32,
    pub(super) last: Applied,
    /// Number of the last write; all are synced.
    pub(super) number: u64,
    pub(super) spares: Vec<Slot<H>>,
    /// The pinned segments that precede the live ones.
    pub(super) kept: BTreeMap<u32, PinnedFile>,
    pub(super) next_slot: u32,
    pub(super) ending: LastShutdown,
}

type HeadedSegment<H> = (SegmentHeader, Arc<Segment<H>>);

/// The files of the directory, classified by their headers.
struct Found<H> {
    /// The segments with a valid header of this store, sorted by number.
    headed: Vec<HeadedSegment<H>>,
    /// The pinned segments, except those whose records are still needed.
    kept: BTreeMap<u32, PinnedFile>,
    /// The files that were never used, or have a torn header.
    damaged: Vec<Slot<H>>,
    next_slot: u32,
}

/// Verifies the journal against the store's checkpoint `after`, erases anything unacknowledged
/// beyond its end, and returns it ready for appends.
pub(super) fn recover<F: Files>(
    files: &F,
    options: &Options,
    after: Applied,
) -> Result<Recovered<F::File>, JournalError> {
    let wanted = after.index + 1;
    let wanted = options.keep_from.map_or(wanted, |keep| keep.min(wanted));
    let found = find(files, options, wanted)?;
    let mark = EndMark::read_existing(files, options.store_id)
        .map_err(|error| io_error(&files.display("end"), "read", error))?;
    if found.headed.is_empty() {
        return create(files, options, after, found, mark);
    }

    refuse_missing_pinned(files, options, &found)?;
    let begins = |(header, _): &HeadedSegment<_>| header.first_index() <= wanted;
    let Some(start) = found.headed.iter().rposition(begins) else {
        let first = found.headed[0].0.first_index();
        return Err(behind(files, after, format!("begins at index {first}")));
    };

    let walk = walk(files, options, after, &found.headed[start..])?;
    for (at, (header, segment)) in found.headed.iter().enumerate() {
        if at >= start || options.kept.contains(&header.segment) {
            refuse_truncated(header, &segment.slot)?;
        }
    }

    refuse_corruption(options, &found, start, &walk)?;
    if repair_last_write(options, &walk)? {
        let mut recovered = recover(files, options, after)?;
        recovered.ending.mended = true;
        return Ok(recovered);
    }

    if let Some(mark) = mark {
        refuse_early_end(&walk, &mark)?;
    }
    if walk.last.index < after.index {
        let state = format!("ends at index {}", walk.last.index);
        return Err(behind(files, after, state));
    }

    let was_clean = mark.map(|mark| mark.closed && mark.number == walk.number);
    let ending = LastShutdown { was_clean, mended: false, unread: read_torn_tail(options, &walk)? };
    if let Some(unread) = &ending.unread {
        let tail = walk.live.back().expect("something is behind its end");
        tail.segment.slot.write(unread.offset, &[0; BATCH_HEADER])?;
        tail.segment.slot.sync()?;
    }
    erase_unacknowledged(options, &found, start, &walk)?;
    Ok(keep(options, found, walk, ending))
}

/// Returns the error with which startup would refuse this journal, if any. It changes nothing.
pub fn refusal<F: Files>(files: &F, options: &Options, after: Applied) -> Option<JournalError> {
    match recover(&ReadOnlyFiles(files.clone()), options, after) {
        // All checks come before the first change.
        Err(JournalError::Io { source, .. }) if is_change(&source) => None,
        recovered => recovered.err(),
    }
}

/// Opens all segment files and reads their headers from the disk, bypassing the page cache. Records
/// are needed from index `wanted` on.
fn find<F: Files>(
    files: &F,
    options: &Options,
    wanted: u64,
) -> Result<Found<F::File>, JournalError> {
    let directory = |operation| move |error| io_error(&files.display(""), operation, error);
    // A file that a killed process created may have no durable name yet.
    files.sync_dir().map_err(directory("sync"))?;
    let names = files.list().map_err(directory("list"))?;
    let mut found =
        Found { headed: Vec::new(), kept: BTreeMap::new(), damaged: Vec::new(), next_slot: 1 };
    let mut kept = Vec::new();
    for name in names {
        let Some(id) = Slot::<F::File>::id_of(&name) else {
            continue;
        };
        found.next_slot = found.next_slot.max(id + 1);
        let path = files.display(&name);
        let file = files.open(&name).map_err(|error| io_error(&path, "open", error))?;
        let slot = Slot { id, name, path, file };

        // After a killed process, the page cache may hold bytes that are not on the disk yet. After
        // a failed sync, it may hold bytes that never will be. Only the disk's content counts.
        slot.sync()?;
        let forgotten = slot.file.forget_cache();
        forgotten.map_err(|error| slot.read_failed(error))?;
        match header_of(&slot, options)? {
            // There may be thousands, so they are not left open.
            Some(header) if options.kept.contains(&header.segment) => {
                refuse_truncated(&header, &slot)?;
                kept.push(header);
                if let Some(twin) = found.kept.insert(header.segment, PinnedFile::of(&slot)) {
                    return Err(duplicate_segment(&slot.path, twin.path(), header.segment));
                }
            }
            Some(header) => {
                let number = header.segment;
                let segment = Segment { number, slot };
                found.headed.push((header, Arc::new(segment)));
            }
            None => found.damaged.push(slot),
        }
    }

    let headers = found.headed.iter().map(|(header, _)| header).chain(&kept);
    let first_needed = headers
        .filter(|header| header.first_index() <= wanted)
        .map(|header| header.segment)
        .max()
        .unwrap_or(0);
    for header in kept.into_iter().filter(|header| header.segment >= first_needed) {
        let file = found.kept.remove(&header.segment).expect("it was found above");
        found.headed.push((
            header,
            Arc::new(Segment {
                number: header.segment,
                slot: file.open(&|name| files.open(name))?,
            }),
        ));
    }

    found.headed.sort_by_key(|(header, _)| header.segment);
    found.damaged.sort_by_key(|slot| slot.id);
    for pair in found.headed.windows(2) {
        let one = &pair[0].1;
        let twin = &pair[1].1;
        if one.number == twin.number {
            return Err(duplicate_segment(&one.slot.path, &twin.slot.path, one.number));
        }
    }
    Ok(found)
}

/// Builds the error for two files that claim the same segment number.
fn duplicate_segment(file: &str, twin: &str, segment: u32) -> JournalError {
    JournalError::Misplaced {
        file: file.to_owned(),
        defect: format!("{twin} claims segment {segment} as well"),
    }
}

/// Fails if a pinned segment is missing.
fn refuse_missing_pinned<F: Files>(
    files: &F,
    options: &Options,
    found: &Found<F::File>,
) -> Result<(), JournalError> {
    let is_there = |number: &u32| {
        found.kept.contains_key(number)
            || found.headed.iter().any(|(header, _)| header.segment == *number)
    };
    match options.kept.iter().find(|number| !is_there(number)) {
        Some(segment) => Err(JournalError::PinnedSegmentMissing {
            directory: files.display(""),
            segment: *segment,
        }),
        None => Ok(()),
    }
}

/// Reads a file's segment header. Returns `None` if it is absent or torn, and fails if it belongs
/// to another store or format.
fn header_of<H: File>(
    slot: &Slot<H>,
    options: &Options,
) -> Result<Option<SegmentHeader>, JournalError> {
    let mut bytes = [0; SEGMENT_HEADER];
    let read = slot.file.read_at(0, &mut bytes);
    if read.map_err(|error| slot.read_failed(error))? < SEGMENT_HEADER {
        return Ok(None);
    }

    match SegmentHeader::decode(&bytes, options.store_id) {
        ParsedHeader::Whole(header) => Ok(Some(header)),
        ParsedHeader::Damaged => Ok(None),
        ParsedHeader::Foreign(found) => Err(JournalError::Foreign {
            file: slot.path.clone(),
            found,
            expected: options.store_id,
        }),
        ParsedHeader::Version(found) => {
            Err(JournalError::Version { file: slot.path.clone(), found, expected: VERSION_READ })
        }
    }
}

/// Creates a new journal in a directory without segments.
fn create<F: Files>(
    files: &F,
    options: &Options,
    after: Applied,
    mut found: Found<F::File>,
    mark: Option<End>,
) -> Result<Recovered<F::File>, JournalError> {
    let begins_after = options.begins_after.unwrap_or_default();
    if after != begins_after {
        return Err(behind(files, after, "holds no segment".to_owned()));
    }
    let none = Walk {
        live: VecDeque::new(),
        end: 0,
        last: Applied::default(),
        number: 0,
        defect: "there is no segment header",
    };
    refuse_corruption(options, &found, 0, &none)?;
    if let Some(End { index: reached, .. }) = mark.filter(|mark| mark.index > begins_after.index) {
        return Err(JournalError::Gone { directory: files.display(""), reached });
    }

    if options.has_begun && options.begins_after.is_none() {
        return Err(JournalError::Missing { directory: files.display("") });
    }
    let slot = match found.damaged.pop() {
        Some(slot) => slot,
        None => {
            let id = found.next_slot;
            found.next_slot += 1;
            Slot::create(files, id, options.segment_bytes, None)?
        }
    };
    slot.lengthen(options.segment_bytes)?;
    let header = SegmentHeader {
        segment: 1,
        cut: false,
        number: 1,
        // The header is synced below, before any batch is written after it.
        synced: 0,
        previous: begins_after,
        file_bytes: options.segment_bytes,
    };
    slot.write(0, &header.encode(options.store_id))?;
    slot.sync()?;
    let segment = Arc::new(Segment { number: header.segment, slot });
    Ok(Recovered {
        live: VecDeque::from([LiveSegment::new(segment, header.previous)]),
        end: HEADER_END,
        last: header.previous,
        number: header.number,
        spares: found.damaged,
        kept: BTreeMap::new(),
        next_slot: found.next_slot,
        ending: LastShutdown::default(),
    })
}

/// The result of following the checksum chain.
struct Walk<H> {
    /// The segments that the chain passes through. It ends in the last one.
    live: VecDeque<LiveSegment<H>>,
    end: u32,
    last: Applied,
    number: u64,
    /// Why it ends there.
    defect: Defect,
}

/// Follows the checksum chain through `segments`. It trusts the first one's header.
fn walk<F: Files>(
    files: &F,
    options: &Options,
    after: Applied,
    segments: &[HeadedSegment<F::File>],
) -> Result<Walk<F::File>, JournalError> {
    let check = |applied: Applied| match applied.index == after.index && applied != after {
        true => Err(behind(files, after, "holds another record at that index".to_owned())),
        false => Ok(()),
    };
    let (first, _) = &segments[0];
    check(first.previous)?;
    let mut walk = Walk {
        live: VecDeque::new(),
        end: 0,
        last: first.previous,
        number: first.number - 1,
        defect: "",
    };
    for (header, segment) in segments {
        if !walk.is_followed_by(header) {
            break;
        }
        if header.cut {
            for live in &mut walk.live {
                live.cut(header.first_index());
            }
        }

        walk.number = header.number;
        walk.last = header.previous;
        walk.end = HEADER_END;
        let mut live = LiveSegment::new(Arc::clone(segment), header.previous);
        let mut scan = Scan::new(&segment.slot.file, options.store_id);
        walk.defect = loop {
            let batch =
                match scan.batch_at(walk.end).map_err(|error| segment.slot.read_failed(error))? {
                    Ok(batch) => batch,
                    Err(defect) => break defect,
                };
            if batch.header.segment != header.segment
                || batch.header.number != walk.number + 1
                || batch.header.previous != walk.last
            {
                break "the batch does not continue the one before it";
            }

            if batch.header.previous.index < after.index && after.index <= batch.last.index {
                batch.records().try_for_each(|(_, applied)| check(applied))?;
            }
            live.grew(batch.header.first_index(), batch.last.index, walk.end);
            walk.number = batch.header.number;
            walk.last = batch.last;
            walk.end += batch.header.length;
        };
        walk.live.push_back(live);
    }
    Ok(walk)
}

impl<H> Walk<H> {
    /// Returns whether a segment with this header continues the chain.
    fn is_followed_by(&self, header: &SegmentHeader) -> bool {
        let follows = match self.live.back() {
            Some(live) => live.segment.number + 1 == header.segment,
            None => true,
        };
        follows && header.number == self.number + 1 && (header.cut || header.previous == self.last)
    }

    /// The segments that the walk did not reach.
    fn rest<'a>(
        &self,
        found: &'a Found<H>,
        start: usize,
    ) -> impl Iterator<Item = &'a HeadedSegment<H>> + use<'a, H> {
        found.headed.iter().skip(start + self.live.len())
    }
}

/// Fails if a needed file was truncated.
fn refuse_truncated<H: File>(header: &SegmentHeader, slot: &Slot<H>) -> Result<(), JournalError> {
    let length = slot.file.len().map_err(|error| slot.read_failed(error))?;
    if length < u64::from(header.file_bytes) {
        return Err(JournalError::Cut {
            file: slot.path.clone(),
            length,
            expected: header.file_bytes,
        });
    }
    Ok(())
}

/// Fails if the journal ends before a write that the end mark shows to be synced.
fn refuse_early_end<H>(walk: &Walk<H>, mark: &End) -> Result<(), JournalError> {
    let Some(tail) = walk.live.back().filter(|_| walk.number < mark.number) else { return Ok(()) };
    Err(JournalError::EndsEarly {
        file: tail.segment.slot.path.clone(),
        offset: walk.end,
        defect: walk.defect,
        kept: walk.last.index,
        reached: mark.index,
    })
}

/// Corrects the batch after the end of the chain if exactly one bit of it is wrong, and returns
/// whether it did. Such a batch was written in full, and may have been acknowledged.
fn repair_last_write<H: File>(options: &Options, walk: &Walk<H>) -> Result<bool, JournalError> {
    let Some(tail) = walk.live.back() else { return Ok(false) };
    let slot = &tail.segment.slot;
    let mut head = [0; BATCH_HEADER];
    let read = slot
        .file
        .read_at(u64::from(walk.end), &mut head)
        .map_err(|error| slot.read_failed(error))?;
    let header =
        bit_repair::header(&head[..read], options.store_id, walk.end).map(|(header, _)| header);
    let Some(header) =
        header.filter(|header| header.number == walk.number + 1 && header.previous == walk.last)
    else {
        return Ok(false);
    };

    let mut bytes = vec![0; header.length as usize];
    let read = slot
        .file
        .read_at(u64::from(walk.end), &mut bytes)
        .map_err(|error| slot.read_failed(error))?;
    if read < bytes.len() || !bit_repair::batch(&mut bytes, &header, options.store_id, walk.end) {
        return Ok(false);
    }

    slot.write(walk.end, &bytes)?;
    slot.sync()?;
    Ok(true)
}

/// Reads the torn tail, if there is one.
fn read_torn_tail<H: File>(
    options: &Options,
    walk: &Walk<H>,
) -> Result<Option<TornTail>, JournalError> {
    let Some(tail) = walk.live.back() else { return Ok(None) };
    let expected =
        Expected { segment: tail.segment.number, number: walk.number + 1, previous: walk.last };
    torn_tail::at_end(&tail.segment.slot, options.store_id, walk.end, &expected)
}

/// Fails if a later write proves that the journal was synced beyond the end of the chain.
fn refuse_corruption<H: File>(
    options: &Options,
    found: &Found<H>,
    start: usize,
    walk: &Walk<H>,
) -> Result<(), JournalError> {
    let corrupt = |slot: &Slot<H>, offset, defect, proof: &Slot<H>, proof_offset| {
        Err(JournalError::Corrupt {
            file: slot.path.clone(),
            offset,
            defect,
            proof_file: proof.path.clone(),
            proof_offset,
            kept: walk.last.index,
        })
    };
    if let Some(tail) = walk.live.back() {
        let tail = &tail.segment.slot;
        if let Some(proof) = proof(tail, options, walk.end, walk.number)? {
            return corrupt(tail, walk.end, walk.defect, tail, proof);
        }
        for (header, segment) in walk.rest(found, start) {
            let proof = match header.synced > walk.number {
                true => Some(0),
                false => proof(&segment.slot, options, HEADER_END, walk.number)?,
            };
            if let Some(proof) = proof {
                return corrupt(tail, walk.end, walk.defect, &segment.slot, proof);
            }
        }
    }

    for slot in &found.damaged {
        if let Some(proof) = proof(slot, options, HEADER_END, walk.number)? {
            let defect = "the segment header does not match its checksum";
            return corrupt(slot, 0, defect, slot, proof);
        }
    }
    Ok(())
}

/// Searches from `offset` for a batch which proves that a write above `number` had been synced, and
/// returns its offset.
fn proof<H: File>(
    slot: &Slot<H>,
    options: &Options,
    offset: u32,
    number: u64,
) -> Result<Option<u32>, JournalError> {
    let headers = headers_above(slot, options, offset, number)?;
    let proves = |(_, header): &&(u32, BatchHeader)| header.synced > number;
    Ok(headers.iter().find(proves).map(|(place, _)| *place))
}

/// Finds the batch headers at or after `offset` whose number is above `number`.
fn headers_above<H: File>(
    slot: &Slot<H>,
    options: &Options,
    offset: u32,
    number: u64,
) -> Result<Vec<(u32, BatchHeader)>, JournalError> {
    let mut scan = Scan::new(&slot.file, options.store_id);
    let headers = scan.headers_above(offset, number);
    headers.map_err(|error| slot.read_failed(error))
}

/// Erases the headers of the unacknowledged writes after the end of the chain. The chain alone
/// would reject them, except if the next appends happened to repeat the lost bytes exactly.
fn erase_unacknowledged<H: File>(
    options: &Options,
    found: &Found<H>,
    start: usize,
    walk: &Walk<H>,
) -> Result<(), JournalError> {
    let tail = walk.live.back().expect("the walk has seen a segment");
    wipe_batches(&tail.segment.slot, options, walk.end, walk.number)?;
    // Erase from the last segment backwards, so that a gap cannot make the rest look like a
    // continuation.
    let rest: Vec<_> = walk.rest(found, start).collect();
    for (_, segment) in rest.into_iter().rev() {
        wipe_batches(&segment.slot, options, HEADER_END, walk.number)?;
        segment.slot.write(0, &[0; SEGMENT_HEADER])?;
        segment.slot.sync()?;
    }
    Ok(())
}

/// Durably zeroes the batch headers at or after `offset` whose number is above `number`.
fn wipe_batches<H: File>(
    slot: &Slot<H>,
    options: &Options,
    offset: u32,
    number: u64,
) -> Result<(), JournalError> {
    let dead = headers_above(slot, options, offset, number)?;
    for (offset, _) in &dead {
        slot.write(*offset, &[0; BATCH_HEADER])?;
    }
    match dead.is_empty() {
        true => Ok(()),
        false => slot.sync(),
    }
}

/// Sorts the files into live segments, pinned segments and spares.
fn keep<H>(
    options: &Options,
    found: Found<H>,
    walk: Walk<H>,
    ending: LastShutdown,
) -> Recovered<H> {
    let Found { headed, mut kept, damaged: mut spares, next_slot } = found;
    for (_, segment) in headed {
        // Skip the live segments, which the walk also holds.
        let Some(Segment { number, slot }) = Arc::into_inner(segment) else { continue };
        match options.kept.contains(&number) {
            true => {
                kept.insert(number, PinnedFile::of(&slot));
            }
            false => spares.push(slot),
        }
    }
    Recovered {
        live: walk.live,
        end: walk.end,
        last: walk.last,
        number: walk.number,
        spares,
        kept,
        next_slot,
        ending,
    }
}

/// Builds the error for a journal that does not continue the store's checkpoint.
fn behind<F: Files>(files: &F, after: Applied, state: String) -> JournalError {
    JournalError::Behind { applied: after.index, directory: files.display(""), state }
}
