//! Reads as much as possible of a corrupt journal for `qwer-q doctor`, and changes nothing. Normal
//! startup refuses such a journal (`recovery.rs`).
//!
//! After a gap it continues at the next valid header, and reports how many records are missing. The
//! caller decides what that means.

use std::io;

use crate::checksum::{Flipped, flipped_bit};
use crate::files::{File, Files};

use super::JournalError;
use super::batch::{BATCH_HEADER, BatchHeader};
use super::bit_repair::{self, State};
use super::end_mark::{End, EndMark};
use super::layout::{put, u32_at};
use super::record::{Applied, Position, Record};
use super::scan::Scan;
use super::segment::{
    HEADER_END, ParsedHeader, SEGMENT_HEADER, SegmentHeader, Slot, header_crc, io_error,
};
use super::torn_tail::{self, Expected};

/// One instance of damage in the journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flaw {
    /// Path of the file.
    pub file: String,
    /// The byte offset in the file.
    pub offset: u64,
    /// What is wrong.
    pub what: String,
    /// The number of lost records.
    pub lost: u64,
    /// An unknown number of further records may be lost.
    pub may_be_more: bool,
}

/// A salvaged record and its condition.
#[derive(Clone, Copy, Debug)]
pub struct Salvaged<'a> {
    /// The record. If it is damaged, only its length is reliable.
    pub record: Record<'a>,
    /// Its checksum, as stored in the file.
    pub crc: u32,
    /// Whether the record is intact, or has been corrected.
    pub is_sound: bool,
    /// Records that are missing between this one and the one before it.
    pub missing: u64,
}

/// A journal, opened for reading only.
pub struct Salvage<F: Files> {
    files: F,
    store_id: u128,
    segments: Vec<(SegmentHeader, Slot<F::File>)>,
    /// Records in which a bit was corrected.
    mended: Vec<(Position, Vec<u8>)>,
    flaws: Vec<Flaw>,
    last: Applied,
}

impl<F: Files> Salvage<F> {
    /// Opens the segments of this store.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn open(files: F, store_id: u128) -> Result<Salvage<F>, JournalError> {
        let mut salvage = Salvage {
            files,
            store_id,
            segments: Vec::new(),
            mended: Vec::new(),
            flaws: Vec::new(),
            last: Applied::default(),
        };
        let mut names = salvage
            .files
            .list()
            .map_err(|error| io_error(&salvage.files.display(""), "list", error))?;
        names.sort();
        for name in names {
            let Some(id) = Slot::<F::File>::id_of(&name) else { continue };
            let path = salvage.files.display(&name);
            let file = salvage.files.open(&name).map_err(|error| io_error(&path, "open", error))?;
            let slot = Slot { id, name, path, file };
            if let Some(header) = salvage.header_of(&slot)? {
                salvage.segments.push((header, slot));
            }
        }

        salvage.segments.sort_by_key(|(header, _)| (header.segment, header.number));
        salvage.segments.dedup_by_key(|(header, _)| header.segment);
        Ok(salvage)
    }

    /// Reads a segment's header, or reconstructs a damaged one from the first readable batch.
    /// Returns `None` if the file holds nothing of this journal.
    fn header_of(&mut self, slot: &Slot<F::File>) -> Result<Option<SegmentHeader>, JournalError> {
        let mut head = [0; SEGMENT_HEADER];
        let read = slot.file.read_at(0, &mut head).map_err(|error| slot.read_failed(error))?;
        match SegmentHeader::decode(&head, self.store_id) {
            ParsedHeader::Whole(header) => return Ok(Some(header)),
            ParsedHeader::Foreign(found) => {
                self.flaw(
                    slot,
                    0,
                    format!("it belongs to another store ({found:032x}), so it is ignored"),
                    0,
                );
                self.may_be_more();
                return Ok(None);
            }
            ParsedHeader::Version(found) => {
                self.flaw(
                    slot,
                    0,
                    format!("it has journal format {found}, which a newer version wrote"),
                    0,
                );
                return Ok(None);
            }
            ParsedHeader::Damaged if read < SEGMENT_HEADER => return Ok(None),
            ParsedHeader::Damaged => {}
        }

        // Startup wipes the header of a segment that it does not need. If this segment is needed
        // after all, the walk or the startup check reports that.
        let is_wiped = head.iter().all(|byte| *byte == 0);
        mend_segment_header(&mut head);
        if let ParsedHeader::Whole(header) = SegmentHeader::decode(&head, self.store_id) {
            self.flaw(slot, 0, "one bit of the segment's header is wrong".to_owned(), 0);
            return Ok(Some(header));
        }

        // The file may still contain batches from its previous use.
        let batches = Scan::new(&slot.file, self.store_id)
            .headers_above(HEADER_END, 0)
            .map_err(|error| slot.read_failed(error))?;
        let newest = batches.iter().map(|(_, batch)| batch.segment).max();
        let Some((_, first)) = batches.iter().find(|(_, batch)| Some(batch.segment) == newest)
        else {
            return Ok(None);
        };

        if !is_wiped {
            self.flaw(slot, 0, "the segment's header is damaged".to_owned(), 0);
        }
        let number = first.number - 1;
        let previous = first.previous;
        Ok(Some(SegmentHeader {
            segment: first.segment,
            cut: false,
            number,
            synced: 0,
            previous,
            file_bytes: 0,
        }))
    }

    /// Passes the readable records that follow `after` to `each`, in order. Record `known` is known
    /// to have existed.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn walk(
        &mut self,
        after: Applied,
        known: u64,
        each: &mut dyn FnMut(Salvaged<'_>),
    ) -> Result<(), JournalError> {
        let mark = EndMark::read_existing(&self.files, self.store_id)
            .map_err(|error| io_error(&self.files.display("end"), "read", error))?;
        let segments = std::mem::take(&mut self.segments);
        let start = segments
            .iter()
            .rposition(|(header, _)| header.first_index() <= after.index + 1)
            .unwrap_or_default();
        let mut walk = Walk { after, each, last: after, reached: 0, number: 0, missing: 0 };
        let mut former: Option<(&Slot<F::File>, u32)> = None;
        for (header, slot) in &segments[start..] {
            let length = slot.file.len().map_err(|error| slot.read_failed(error))?;
            if length < u64::from(header.file_bytes) {
                self.flaw(
                    slot,
                    length,
                    format!("the file is truncated: it had {} bytes", header.file_bytes),
                    0,
                );
                self.may_be_more();
            }

            if header.number < walk.number {
                continue;
            }
            let (place, offset) = former.unwrap_or((slot, 0));
            let lost = walk.skip_to(header.previous);
            if lost > 0 {
                self.flaw(
                    place,
                    u64::from(offset),
                    "part of the journal is missing after this offset".to_owned(),
                    lost,
                );
            }

            walk.number = header.number;
            walk.reached = header.previous.index;
            let end = self.segment(header, slot, &mut walk)?;
            former = Some((slot, end));
        }

        if let (Some((slot, end)), Some((header, _))) = (former, segments.last()) {
            let expected =
                Expected { segment: header.segment, number: walk.number + 1, previous: walk.last };
            if torn_tail::at_end(slot, self.store_id, end, &expected)?.is_some() {
                let what = "the last write cannot be read: a kill or a power loss has cut it off, \
                    or the disk has damaged it";
                self.flaw(slot, u64::from(end), what.to_owned(), 0);
                self.may_be_more();
            }
        }

        // Records that the store has applied may be missing from the journal.
        let last = if walk.last.index < after.index { after } else { walk.last };
        let reached = mark.map_or(0, |End { index, .. }| index).max(known);
        if reached > last.index || walk.reached < after.index {
            let had = reached.max(after.index);
            let what = format!(
                "the journal ends with record {}, and had reached record {had}",
                walk.reached
            );
            let (file, offset) = match former {
                Some((slot, end)) => (slot.path.clone(), u64::from(end)),
                None => (self.files.display(""), 0),
            };
            let lost = reached.saturating_sub(last.index);
            // Records after the last end mark leave no trace.
            self.flaws.push(Flaw { file, offset, what, lost, may_be_more: lost == 0 });
        }

        self.last = last;
        self.segments = segments;
        Ok(())
    }

    /// Reads the batches of one segment, and returns the offset at which it ends.
    fn segment(
        &mut self,
        header: &SegmentHeader,
        slot: &Slot<F::File>,
        walk: &mut Walk<'_>,
    ) -> Result<u32, JournalError> {
        let mut offset = HEADER_END;
        loop {
            let mut head = [0; BATCH_HEADER];
            let read = slot
                .file
                .read_at(u64::from(offset), &mut head)
                .map_err(|error| slot.read_failed(error))?;
            let found = bit_repair::header(&head[..read], self.store_id, offset);
            let next = found.filter(|(found, _)| {
                found.segment == header.segment && found.number == walk.number + 1
            });
            if let Some((batch, state)) = next {
                if state == State::Mended {
                    self.flaw(
                        slot,
                        u64::from(offset),
                        "one bit of a batch's header is wrong".to_owned(),
                        0,
                    );
                }
                self.batch(slot, offset, &batch, walk)?;
                offset += batch.length;
                continue;
            }

            let mut scan = Scan::new(&slot.file, self.store_id);
            let later =
                scan.headers_above(offset, walk.number).map_err(|error| slot.read_failed(error))?;
            let Some((place, batch)) =
                later.into_iter().find(|(_, batch)| batch.segment == header.segment)
            else {
                return Ok(offset);
            };

            let lost = walk.skip_to(batch.previous);
            self.flaw(
                slot,
                u64::from(offset),
                format!("nothing can be read up to byte {place}"),
                lost,
            );
            offset = place;
            walk.number = batch.number - 1;
        }
    }

    /// Reads the records of one batch, correcting or skipping damaged ones.
    fn batch(
        &mut self,
        slot: &Slot<F::File>,
        offset: u32,
        header: &BatchHeader,
        walk: &mut Walk<'_>,
    ) -> Result<(), JournalError> {
        let mut bytes = vec![0; header.length as usize];
        let read = slot
            .file
            .read_at(u64::from(offset), &mut bytes)
            .map_err(|error| slot.read_failed(error))?;
        bytes.truncate(read);
        let mut at = BATCH_HEADER;
        let mut last = header.previous;
        let mut index = header.first_index();
        let end = header.previous.index + u64::from(header.records);
        while index <= end {
            let place = u64::from(offset) + at as u64;
            let Some((raw, state)) = bit_repair::record(&mut bytes, at, last.crc, header.last_crc)
            else {
                let rest = bit_repair::rest(&bytes, at, header.last_crc)
                    .filter(|rest| rest.records <= end - index);
                let lost = walk.lost(index - 1, end - rest.map_or(0, |rest| rest.records));
                self.flaw(slot, place, "a part of a batch cannot be read".to_owned(), lost);
                walk.missing += lost;
                let Some(rest) = rest else { break };
                at = rest.start;
                last.crc = rest.previous;
                index = end + 1 - rest.records;
                continue;
            };

            let position = |at: usize| Position {
                segment: header.segment,
                offset: offset + u32::try_from(at).expect("a batch fits a segment"),
            };
            match state {
                State::Whole => {}
                State::Mended => {
                    self.flaw(slot, place, format!("one bit of record {index} is wrong"), 0);
                    self.mended.push((position(at), bytes[at..raw.end].to_vec()));
                }
                State::Damaged => {
                    self.flaw(slot, place, format!("record {index} fails its checksum"), 0)
                }
            }

            last = Applied { term: raw.term, index, crc: raw.crc };
            if index == walk.after.index && last != walk.after {
                self.flaw(
                    slot,
                    place,
                    format!("record {index} is not the one that the store has applied"),
                    0,
                );
            }

            if index > walk.after.index {
                let payload = &bytes[raw.start..raw.end];
                let record = Record {
                    index,
                    term: raw.term,
                    kind: raw.kind,
                    position: position(raw.start),
                    payload,
                };
                (walk.each)(Salvaged {
                    record,
                    crc: raw.crc,
                    is_sound: state != State::Damaged,
                    missing: std::mem::take(&mut walk.missing),
                });
            }
            at = raw.end;
            index += 1;
        }

        walk.number = header.number;
        walk.last = Applied { index: end, crc: header.last_crc, ..last };
        walk.reached = walk.last.index;
        Ok(())
    }

    /// Fills `out` with the bytes at `position`, including corrections.
    ///
    /// # Errors
    /// Fails if the segment is missing or too short.
    pub fn read_into(&self, position: Position, out: &mut [u8]) -> io::Result<()> {
        let slot = self.slot_of(position.segment).ok_or(io::ErrorKind::NotFound)?;
        if slot.file.read_at(u64::from(position.offset), out)? < out.len() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let from = position.offset as usize;
        let to = position.offset as usize + out.len();
        for (at, bytes) in self.mended.iter().filter(|(at, _)| at.segment == position.segment) {
            let start = at.offset as usize;
            let first = from.max(start);
            let end = to.min(start + bytes.len());
            if first < end {
                out[first - from..end - from].copy_from_slice(&bytes[first - start..end - start]);
            }
        }
        Ok(())
    }

    /// Returns whether all segments exist from the record following `after` to the newest segment.
    pub fn has_segments_after(&self, after: Applied) -> bool {
        let start =
            self.segments.iter().rposition(|(header, _)| header.first_index() <= after.index + 1);
        start.is_some_and(|start| {
            self.segments[start..].windows(2).all(|pair| pair[0].0.segment + 1 == pair[1].0.segment)
        })
    }

    /// Returns the path of a segment, or `None` if it is missing.
    pub fn path_of(&self, segment: u32) -> Option<&str> {
        self.slot_of(segment).map(|slot| slot.path.as_str())
    }

    fn slot_of(&self, segment: u32) -> Option<&Slot<F::File>> {
        self.segments
            .binary_search_by_key(&segment, |(header, _)| header.segment)
            .ok()
            .map(|at| &self.segments[at].1)
    }

    /// The last record that was found.
    pub fn last(&self) -> Applied {
        self.last
    }

    /// Returns the damage found, in journal order.
    pub fn flaws(&self) -> &[Flaw] {
        &self.flaws
    }

    /// Records damage at `offset` of a file.
    fn flaw(&mut self, slot: &Slot<F::File>, offset: u64, what: String, lost: u64) {
        self.flaws.push(Flaw { file: slot.path.clone(), offset, what, lost, may_be_more: false });
    }

    /// Notes that the last flaw may have lost further records.
    fn may_be_more(&mut self) {
        if let Some(flaw) = self.flaws.last_mut() {
            flaw.may_be_more = true;
        }
    }
}

/// Returns the id of the store that the segments belong to, from the first intact header.
///
/// # Errors
/// Fails on an I/O error.
pub fn store_of<F: Files>(files: &F) -> Result<Option<u128>, JournalError> {
    for name in files.list().map_err(|error| io_error(&files.display(""), "list", error))? {
        if Slot::<F::File>::id_of(&name).is_none() {
            continue;
        }
        let mut head = [0; SEGMENT_HEADER];
        let read = files.open(&name).and_then(|file| file.read_at(0, &mut head));
        read.map_err(|error| io_error(&files.display(&name), "read", error))?;
        match SegmentHeader::decode(&head, 0) {
            ParsedHeader::Foreign(id) => return Ok(Some(id)),
            ParsedHeader::Whole(_) | ParsedHeader::Damaged | ParsedHeader::Version(_) => {}
        }
    }
    Ok(None)
}

/// The progress of a salvage walk.
struct Walk<'a> {
    after: Applied,
    each: &'a mut dyn FnMut(Salvaged<'_>),
    last: Applied,
    /// The index of the last record found in the journal itself.
    reached: u64,
    number: u64,
    missing: u64,
}

impl Walk<'_> {
    /// Counts the records in `from + 1..=to` that the store has not applied.
    fn lost(&self, from: u64, to: u64) -> u64 {
        to.saturating_sub(from.max(self.after.index))
    }

    /// Continues after `previous`, and returns the number of records lost in between.
    fn skip_to(&mut self, previous: Applied) -> u64 {
        let lost = self.lost(self.last.index, previous.index);
        self.last = previous;
        self.missing += lost;
        lost
    }
}

/// Corrects a single flipped bit in a segment header, if there is one.
fn mend_segment_header(head: &mut [u8; SEGMENT_HEADER]) {
    let crc = header_crc(head);
    match flipped_bit(u32_at(head, 12), crc, SEGMENT_HEADER - 12) {
        Some(Flipped::Data { byte, mask }) => {
            head[if byte < 4 { 8 + byte } else { 12 + byte }] ^= mask
        }
        Some(Flipped::Checksum) => put(head, 12, &crc.to_le_bytes()),
        None => {}
    }
    put(head, 0, super::segment::MAGIC);
}
