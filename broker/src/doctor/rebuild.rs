//! Writes a new store and a new journal from what an examination has found, and has them change places with the old ones.
//!
//! The two directories change places one after the other. A crash in between leaves a journal that belongs to another store: the broker refuses to
//! start, and another repair goes on from there.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use qwerq_core::entry::{ItemWriter, Moved};
use qwerq_core::{Body, QueueId, State};
use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::examination::Examination;
use super::report::Report;
use super::{DoctorError, on};
use crate::cluster::{self, Mark};
use crate::files::DiskFiles;
use crate::journal::{self, Journal, Position, Salvage};
use crate::shard::{Step, apply_entry, dead_letter_steps, messages_of};
use crate::store::{
    Checkpoint, Location, MessageKey, MessageRun, Payloads, Piece, RowChange, Store, StoreError, StoreOptions, StoreSalvage,
};

/// The number of a segment that is none: where new dead letters are.
const DEAD_LETTERS: u32 = u32::MAX;

/// Bytes that are written to the new store at once.
const CHUNK_BYTES: usize = 4 << 20;

pub(super) fn rebuild(data_dir: &Path, mut found: Examination) -> Result<Report, DoctorError> {
    let dead_letters = dead_letter(&mut found);
    let aside = match found.mark.take() {
        Some(mark) => rebuild_member(data_dir, &mut found, &mark, &dead_letters)?,
        None => rebuild_alone(data_dir, &mut found, &dead_letters)?,
    };
    Ok(Report { set_aside: Some(aside), ..found.report })
}

/// The same for the only node of a cluster: it takes the new store as it takes one that a leader sends.
fn rebuild_member(data_dir: &Path, found: &mut Examination, mark: &Mark, dead_letters: &[u8]) -> Result<PathBuf, DoctorError> {
    let place = cluster::begin_incoming(data_dir).map_err(on(data_dir))?;
    let store = build_store(data_dir, &place, found, dead_letters, vec![mark.through(found.applied).row()])?;
    drop((store, found.journal.take()));
    Ok(cluster::replace_damaged(data_dir)?)
}

fn rebuild_alone(data_dir: &Path, found: &mut Examination, dead_letters: &[u8]) -> Result<PathBuf, DoctorError> {
    let seconds = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let aside = data_dir.join(format!("damaged-{seconds}"));
    fs::create_dir(&aside).map_err(on(&aside))?;
    let built = build(data_dir, &aside, found, dead_letters);
    if let Err(error) = built {
        // What is there is as it was; the new files are of no use.
        let _ = fs::remove_dir_all(&aside);
        return Err(error);
    }
    drop(found.journal.take());
    for name in ["store", "journal"] {
        let (old, new) = (data_dir.join(name), aside.join(name));
        change_places(&old, &new).map_err(on(&old))?;
    }
    fs::File::open(data_dir).and_then(|directory| directory.sync_all()).map_err(on(data_dir))?;
    Ok(aside)
}

/// Makes dead letters of the messages that are lost; returns the bytes of these dead letters.
fn dead_letter(found: &mut Examination) -> Vec<u8> {
    let mut dead_letters = Vec::new();
    let now = found.state.clock();
    let wall = now.saturating_add_signed(found.state.wall_clock().last().map_or(0, |(_, ahead)| *ahead));
    for ((queue, space, number), damage) in std::mem::take(&mut found.damages) {
        for step in dead_letter_steps(&found.state, wall, (queue, space), number, &damage) {
            let start = dead_letters.len();
            let body = match step {
                Step::Remove(queue, seq) => Body::Removed { queue, seqs: vec![seq] },
                Step::Move(origin, dead_letter) => {
                    let mut writer = ItemWriter::begin_moved(&mut dead_letters, now, &origin);
                    writer.item(&mut dead_letters, dead_letter.head, |out| out.extend_from_slice(&dead_letter.stored));
                    Body::Moved(Moved { origin, items: writer.finish() })
                }
            };
            let place = Position { segment: DEAD_LETTERS, offset: u32::try_from(start).expect("dead letters are short") };
            apply_entry(&mut found.state, &mut found.locations, now, body, |range| Location::within(place, &dead_letters[start..], range));
        }
    }
    dead_letters
}

/// Writes the new directories where the old ones are to go.
fn build(data_dir: &Path, place: &Path, found: &mut Examination, dead_letters: &[u8]) -> Result<(), DoctorError> {
    let store = build_store(data_dir, &place.join("store"), found, dead_letters, Vec::new())?;
    let journal = place.join("journal");
    let files = DiskFiles::open(&journal).map_err(on(&journal))?;
    let mut options = journal::Options::new(u128::from_be_bytes(store.store_id()));
    options.begins_after = Some(found.applied);
    Journal::open(files, options, found.applied, &mut |_| Ok(()))?.close()?;
    Ok(())
}

/// Writes everything that was found to a new store, and `rows` besides.
fn build_store(
    data_dir: &Path,
    place: &Path,
    found: &mut Examination,
    dead_letters: &[u8],
    mut rows: Vec<RowChange>,
) -> Result<Store, DoctorError> {
    let store = Store::open(place, StoreOptions::default())?;
    let mut writer = Writer { store: &store, checkpoint: Checkpoint::default(), bytes: Vec::new(), error: None };
    for (key, value) in &found.rows {
        writer.row(key, value);
    }
    let old = data_dir.join("store");
    let salvage = StoreSalvage::open(&old, found.commit).map_err(on(&old))?;
    let state = &found.state;
    salvage
        .read(&mut |piece| match piece {
            Piece::Message(key, payload) if is_wanted(state, key) => writer.message(key, payload, true),
            Piece::Damaged(key, payload) if is_wanted(state, key) => writer.message(key, payload, false),
            _ => {}
        })
        .map_err(on(&old))?;
    writer.finish()?;
    let changes = found.state.take_changes();
    rows.extend(changes.rows);
    let checkpoint = Checkpoint {
        rows,
        messages: found.locations.freeze(),
        removed: messages_of(changes.removed),
        dropped_queues: changes.dropped.into_iter().map(|queue| queue.0).collect(),
        applied: found.applied,
        open_segment: None,
    };
    store.checkpoint(checkpoint, &Records { journal: found.journal.as_ref(), dead_letters })?;
    Ok(store)
}

/// Whether the state still has a message that the old store has.
fn is_wanted(state: &State, key: MessageKey) -> bool {
    let Some(queue) = state.queue(QueueId(key.queue)) else { return false };
    match key.space {
        MessageKey::LIVE => queue.messages().get(key.number).is_some(),
        _ => queue.delayed().iter().any(|(delayed, _)| delayed.number == key.number),
    }
}

/// Exchanges two directories; where the system cannot do that at once, one after the other.
fn change_places(one: &Path, other: &Path) -> io::Result<()> {
    if !one.exists() {
        return fs::rename(other, one);
    }
    if renameat_with(CWD, one, CWD, other, RenameFlags::EXCHANGE).is_ok() {
        return Ok(());
    }
    let between: PathBuf = other.with_extension("old");
    fs::rename(one, &between)?;
    fs::rename(other, one)?;
    fs::rename(&between, other)
}

/// Collects rows and messages, and writes them in pieces.
struct Writer<'a> {
    store: &'a Store,
    checkpoint: Checkpoint,
    bytes: Vec<u8>,
    error: Option<StoreError>,
}

impl Writer<'_> {
    fn row(&mut self, key: &[u8], value: &[u8]) {
        self.checkpoint.rows.push(RowChange::Put { key: key.to_vec(), value: value.to_vec() });
        self.flush_at(CHUNK_BYTES / 64);
    }

    fn message(&mut self, key: MessageKey, payload: &[u8], is_sound: bool) {
        let offset = u32::try_from(self.bytes.len()).expect("a piece is small");
        let len = u32::try_from(payload.len()).expect("a message is small");
        let crc = crc32c::crc32c(payload);
        self.bytes.extend_from_slice(payload);
        let location = Location { segment: 0, offset, len, crc: if is_sound { crc } else { !crc } };
        match self.checkpoint.messages.last_mut() {
            Some(run)
                if run.first.queue == key.queue
                    && run.first.space == key.space
                    && run.first.number + run.locations.len() as u64 == key.number =>
            {
                run.locations.push(location);
            }
            _ => self.checkpoint.messages.push(MessageRun { first: key, locations: vec![location] }),
        }
        self.flush_at(usize::MAX);
    }

    fn flush_at(&mut self, rows: usize) {
        if self.error.is_none() && (self.bytes.len() >= CHUNK_BYTES || self.checkpoint.rows.len() >= rows) {
            self.error = self.write().err();
        }
    }

    fn write(&mut self) -> Result<(), StoreError> {
        let checkpoint = std::mem::take(&mut self.checkpoint);
        self.store.checkpoint(checkpoint, &Bytes(&self.bytes))?;
        self.bytes.clear();
        Ok(())
    }

    fn finish(mut self) -> Result<(), StoreError> {
        match self.error.take() {
            Some(error) => Err(error),
            None => self.write(),
        }
    }
}

struct Bytes<'a>(&'a [u8]);

impl Payloads for Bytes<'_> {
    fn read(&self, location: Location, out: &mut Vec<u8>) -> io::Result<()> {
        let start = location.offset as usize;
        out.clear();
        out.extend_from_slice(&self.0[start..start + location.len as usize]);
        Ok(())
    }
}

/// Payloads of the old journal. What cannot be read fails its checksum later, and counts as damaged.
struct Records<'a> {
    journal: Option<&'a Salvage<DiskFiles>>,
    /// What stands in for a segment of its own.
    dead_letters: &'a [u8],
}

impl Payloads for Records<'_> {
    fn read(&self, location: Location, out: &mut Vec<u8>) -> io::Result<()> {
        if location.segment == DEAD_LETTERS {
            return Bytes(self.dead_letters).read(location, out);
        }
        out.clear();
        out.resize(location.len as usize, 0);
        let position = Position { segment: location.segment, offset: location.offset };
        if let Some(Err(error)) = self.journal.map(|journal| journal.read_into(position, out)) {
            tracing::warn!(%error, ?position, "a part of the old journal cannot be read");
        }
        Ok(())
    }
}
