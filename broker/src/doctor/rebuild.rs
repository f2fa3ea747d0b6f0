//! Writes a new store and journal from the recovered data, and swaps them in.
//!
//! The store's `Builder` writes the files, and its `Replacement` makes the swap crash-safe.

use std::io;
use std::path::{Path, PathBuf};

use qwerq_core::entry::{ItemWriter, Moved};
use qwerq_core::{Body, Space};

use super::examination::Examination;
use super::report::Report;
use super::stored::{Index, numbering};
use super::{DoctorError, on};
use crate::cluster;
use crate::files::DiskFiles;
use crate::journal::{Position, Salvage};
use crate::replay::apply::apply_entry;
use crate::replay::checkpoint::checkpoint_of;
use crate::replay::damage::{DamageEntry, Lost, replacing_entries};
use crate::store::{Applied, Builder, Location, Payloads, Piece, Purpose, Replacement, Store};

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
    let dead_letters = dead_letter(found);
    let mut builder = Builder::begin(place)?;
    found.rows.iter().try_for_each(|(key, value)| builder.add(Piece::Row(key, value)))?;
    let (index, mut added) = (Index::of(&found.state), Ok(()));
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

/// Makes dead letters of the messages that are lost; returns the bytes of these dead letters.
fn dead_letter(found: &mut Examination) -> Vec<u8> {
    let mut dead_letters = Vec::new();
    let (now, index) = (found.state.clock(), Index::of(&found.state));
    for ((queue, space, number), damage) in std::mem::take(&mut found.damages) {
        let lost = if space == Space::Live {
            Some(Lost::Live(number))
        } else {
            index.delayed(queue, number).map(Lost::Delayed)
        };
        for step in lost
            .map(|lost| replacing_entries(&found.state, found.wall(now), queue, lost, &damage))
            .unwrap_or_default()
        {
            let start = dead_letters.len();
            let body = match step {
                DamageEntry::Move(origin, dead_letter)
                    if u32::try_from(start + 2 * dead_letter.stored.len()).is_ok() =>
                {
                    let mut writer = ItemWriter::begin_moved(&mut dead_letters, now, &origin);
                    writer.item(&mut dead_letters, dead_letter.head, |out| {
                        out.extend_from_slice(&dead_letter.stored)
                    });
                    Body::Moved(Moved { origin, items: writer.finish() })
                }
                // After 4 GiB of dead letters the broker makes the others, when their turn comes.
                DamageEntry::Move(..) => return dead_letters,
                DamageEntry::Remove(queue, seq) => Body::Removed { queue, seqs: vec![seq] },
            };
            let place = Position {
                segment: DEAD_LETTERS,
                offset: u32::try_from(start).unwrap_or(u32::MAX),
            };
            apply_entry(&mut found.state, &mut found.locations, now, body, |range| {
                Location::within(place, &dead_letters[start..], range)
            });
        }
    }
    dead_letters
}

/// Payloads of the old journal. What cannot be read fails its checksum later, and counts as
/// damaged.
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
