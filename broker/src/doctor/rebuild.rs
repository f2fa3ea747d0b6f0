//! Writes a new store and journal from the recovered data, and swaps them in.
//!
//! The store's `Builder` writes the files, and its `Replacement` makes the swap crash-safe.

use std::io;
use std::path::{Path, PathBuf};

use qwerq_core::entry::{Cancelled, ItemWriter, Moved, Origin};
use qwerq_core::{Body, Space};
use qwerq_storage::journal::{Position, Salvage};
use qwerq_storage::store::{
    Applied, Builder, Location, Payloads, Piece, Purpose, Replacement, Store,
};

use super::examination::Examination;
use super::report::Report;
use super::stored::{Index, numbering};
use super::{DoctorError, on};
use crate::cluster;
use crate::files::DiskFiles;
use crate::replay::MovedMessage;
use crate::replay::apply::apply_entry;
use crate::replay::checkpoint::checkpoint_of;
use crate::replay::damage::{DamageEntry, Lost, replacing_entries};

/// The number of the virtual segment that holds the new dead letters.
const DEAD_LETTERS: u32 = u32::MAX;

pub(super) fn rebuild(data_dir: &Path, mut found: Examination) -> Result<Report, DoctorError> {
    let aside = if found.applied_state.is_some() {
        rebuild_member(data_dir, &mut found)?
    } else {
        rebuild_alone(data_dir, &mut found)?
    };
    Ok(Report { set_aside: Some(aside), ..found.report })
}

/// The only node of a cluster installs the new store like a snapshot.
fn rebuild_member(data_dir: &Path, found: &mut Examination) -> Result<PathBuf, DoctorError> {
    let place = cluster::begin_incoming(data_dir).map_err(on(data_dir))?;
    drop(build(&place, found)?);
    Ok(cluster::replace_damaged(data_dir)?)
}

fn rebuild_alone(data_dir: &Path, found: &mut Examination) -> Result<PathBuf, DoctorError> {
    let replacement = Replacement::begin(data_dir, Purpose::Rebuild)?;
    let store = build(&replacement.store_dir(), found)?;
    replacement.new_journal(&store)?;
    let aside = cluster::name_for_damaged(data_dir);
    replacement.commit(store, Some(&aside))?;
    Ok(data_dir.join(aside))
}

/// Writes everything that was found to a new store.
fn build(place: &Path, found: &mut Examination) -> Result<Store, DoctorError> {
    let mut dead_letters = Vec::new();
    dead_letter_delays(found, &mut dead_letters).map_err(on(place))?;
    dead_letter_damaged(found, &mut dead_letters);

    let mut builder = Builder::begin(place)?;
    for (key, value) in &found.rows {
        builder.add(Piece::Row(key, value))?;
    }
    let index = Index::of(&found.state);
    let mut added = Ok(());
    let read = found.store.read(&mut |piece| {
        if let Piece::Message(key, _) = piece
            && added.is_ok()
            && index.has(&found.state, key)
            && !found.locations.has(numbering(key), key.number)
        {
            added = builder.add(piece);
        }
    });
    read.map_err(on(place))?;
    added?;
    let store = builder.finish(Applied::default())?;
    let mut checkpoint = checkpoint_of(&mut found.state, &mut found.locations, found.applied);
    checkpoint.rows.extend(
        found
            .applied_state
            .as_ref()
            .map(|applied_state| applied_state.through(found.applied).row()),
    );
    store.checkpoint(
        checkpoint,
        &Records { journal: found.journal.as_ref(), dead_letters: &dead_letters },
    )?;
    Ok(store)
}

/// Moves the delayed messages that are not safe to deliver to their dead letter queues.
fn dead_letter_delays(found: &mut Examination, segment: &mut Vec<u8>) -> io::Result<()> {
    for (queue, key, dead_letter) in found.dead_letters_of_delays()? {
        // Like a damaged message, it stays out of a named dead letter queue that has a contract.
        if !move_message(found, segment, Origin::Invalid { queue, count: 1 }, dead_letter) {
            return Err(io::Error::other("more than 4 GiB of messages would become dead letters"));
        }
        found.decide(Body::Cancelled { queue, which: Cancelled::At(key) });
    }
    Ok(())
}

/// Replaces the messages that are lost with dead letters.
fn dead_letter_damaged(found: &mut Examination, segment: &mut Vec<u8>) {
    let wall = found.wall(found.state.clock());
    let index = Index::of(&found.state);
    for ((queue, space, number), damage) in std::mem::take(&mut found.damages) {
        let lost = if space == Space::Live {
            Some(Lost::Live(number))
        } else {
            index.delayed(queue, number).map(Lost::Delayed)
        };
        let Some(lost) = lost else { continue };

        for step in replacing_entries(&found.state, wall, queue, lost, &damage) {
            match step {
                DamageEntry::Move(origin, dead_letter) => {
                    // Beyond 4 GiB of dead letters, the broker creates the rest when it tries to
                    // deliver the messages.
                    if !move_message(found, segment, origin, dead_letter) {
                        return;
                    }
                }
                DamageEntry::Remove(queue, seq) => {
                    found.decide(Body::Removed { queue, seqs: vec![seq] });
                }
            }
        }
    }
}

/// Appends a moved message to the virtual segment, and applies the move. Returns `false` if the
/// segment is full.
fn move_message(
    found: &mut Examination,
    segment: &mut Vec<u8>,
    origin: Origin,
    message: MovedMessage,
) -> bool {
    let start = segment.len();
    let fits = u32::try_from(start + 2 * message.stored.len()).is_ok();
    let Some(offset) = u32::try_from(start).ok().filter(|_| fits) else { return false };

    let now = found.state.clock();
    let mut writer = ItemWriter::begin_moved(segment, now, &origin);
    writer.item(segment, message.head, |out| out.extend_from_slice(&message.stored));
    let body = Body::Moved(Moved { origin, items: writer.finish() });

    let place = Position { segment: DEAD_LETTERS, offset };
    apply_entry(&mut found.state, &mut found.locations, now, body, |range| {
        Location::within(place, &segment[start..], range)
    });
    true
}

/// Reads payloads from the old journal. An unreadable payload fails its checksum later, and counts
/// as damaged.
struct Records<'a> {
    journal: Option<&'a Salvage<DiskFiles>>,
    /// The content of the virtual segment.
    dead_letters: &'a [u8],
}

impl Payloads for Records<'_> {
    fn read(&self, location: Location, out: &mut Vec<u8>) -> io::Result<()> {
        out.clear();
        if location.segment == DEAD_LETTERS {
            out.extend_from_slice(
                &self.dead_letters[location.offset as usize..][..location.len as usize],
            );
            return Ok(());
        }
        out.resize(location.len as usize, 0);
        let position = Position { segment: location.segment, offset: location.offset };
        if let Some(Err(error)) = self.journal.map(|journal| journal.read_into(position, out)) {
            tracing::warn!(%error, ?position, "a part of the old journal cannot be read");
        }
        Ok(())
    }
}
