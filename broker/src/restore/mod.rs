//! Inspects a backup and restores it into a data directory, without a running broker.
//!
//! `backup/` defines the file format, and `store/replacement.rs` moves the new files into place.

mod amendments;

use std::io::Read;
use std::ops::Range;
use std::path::{Path, PathBuf};

use qwerq_core::{DecodeError, Queue, State};
use qwerq_storage::journal::has_segments;
use qwerq_storage::store::{
    self, Applied, Builder, Checkpoint, Footprint, MessageKey, NoJournal, Piece, Purpose,
    Replacement, StoreError,
};
use serde::Serialize;

use crate::backup::{Backup, Manifest, ReadError};
use crate::clock::logical_now;
use crate::cluster;
use crate::limits::SEGMENT_BYTES;
use crate::metrics::now_ms;
use crate::quantity::bytes;

pub use amendments::{DueSchedule, Schedules};

/// The fixed size of a data directory: the first journal segment, and the store's own pages.
const BASE_BYTES: u64 = SEGMENT_BYTES as u64 + (2 << 20);

/// The minimum overhead of a stored message: its id, its timestamp and its entry in a block.
const MESSAGE_BYTES_MIN: u64 = 35;

/// Why a backup cannot be checked or restored.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The file is not a complete backup.
    #[error(transparent)]
    File(#[from] ReadError),
    /// The file is intact, but holds data that this version cannot read.
    #[error(
        "this version cannot read the data in the backup ({0}); use the version of the broker \
         that wrote it"
    )]
    Unreadable(#[from] DecodeError),
    /// The directory already holds a broker's data.
    #[error("{} has the data of a broker; restore into an empty directory, or stop that broker \
        and move its data away", .0.display())]
    Occupied(PathBuf),
    /// The disk is too small.
    #[error("the restored data takes {}, and the disk has {} free", bytes(*needed), bytes(*free))]
    NoRoom {
        /// The size of the restored data directory, in bytes.
        needed: u64,
        /// The free disk space before the restore, in bytes.
        free: u64,
    },
    /// The directory cannot be written.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// A summary of a verified backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Contents {
    /// Its metadata.
    pub manifest: Manifest,
    /// The format of the data, which decides the releases that can restore it.
    pub data_format: qwerq_core::Format,
    /// The length of the file.
    pub file_bytes: u64,
    /// The disk usage of the restored data directory.
    pub disk_bytes: u64,
    /// The schedules that have been due since the backup.
    pub due_schedules: Vec<DueSchedule>,
    /// Stored tokens.
    pub tokens: usize,
    /// Messages that would expire if a broker started now, by their time to live or by the
    /// `max_age` of their stream.
    pub expiring: u64,
    /// Messages that were damaged in the broker's store. After a restore they become dead letters.
    pub damaged: Vec<DamagedMessages>,
}

/// Damaged messages with consecutive numbers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct DamagedMessages {
    /// Their queue.
    pub queue: String,
    /// They are delayed, so their numbers are not positions yet.
    pub delayed: bool,
    /// The number of the first one.
    pub first: u64,
    /// The number of the last one.
    pub last: u64,
}

/// Verifies a whole backup without writing anything. `progress` periodically receives the number of
/// messages read.
///
/// # Errors
/// [`RestoreError`]
pub fn check(backup: Backup<impl Read>, progress: &dyn Fn(u64)) -> Result<Contents, RestoreError> {
    read(backup, progress, |_| Ok(())).map(|(contents, _)| contents)
}

/// Returns a lower bound for the size of the restored data directory. [`check`] computes the full
/// size.
#[must_use]
pub fn least_disk_bytes(manifest: &Manifest) -> u64 {
    manifest
        .messages
        .saturating_mul(MESSAGE_BYTES_MIN)
        .saturating_add(manifest.bytes)
        .saturating_add(BASE_BYTES)
}

/// A restore in progress. From now on, no broker starts on the directory until a restore has
/// completed.
pub struct Restore {
    replacement: Replacement,
    /// The free disk space at the start, in bytes.
    free: u64,
    _lock: Box<dyn Send>,
}

impl std::fmt::Debug for Restore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Restore").field("replacement", &self.replacement).finish_non_exhaustive()
    }
}

impl Restore {
    /// Marks `data_dir` as being restored. Call it before opening the backup.
    ///
    /// # Errors
    /// Fails if the directory holds a broker's data, or is not writable.
    pub fn begin(data_dir: &Path) -> Result<Restore, RestoreError> {
        match Replacement::settle(data_dir) {
            Ok(()) | Err(StoreError::UnfinishedRestore { .. }) => {}
            Err(error) => return Err(error.into()),
        }
        let lock = store::lock(&data_dir.join("store"))?;
        let has_store = !store::is_missing_or_empty(&data_dir.join("store").join(store::FILE));
        if has_store || has_segments(&data_dir.join("journal")) || cluster::has_node_files(data_dir)
        {
            return Err(RestoreError::Occupied(data_dir.to_owned()));
        }
        let replacement = Replacement::begin(data_dir, Purpose::Restore)?;
        let free = rustix::fs::statvfs(data_dir)
            .map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize));
        Ok(Restore { replacement, free, _lock: Box::new(lock) })
    }

    /// Checks that the disk has `needed` bytes free.
    ///
    /// # Errors
    /// [`RestoreError::NoRoom`]
    pub fn check_room(&self, needed: u64) -> Result<(), RestoreError> {
        if needed > self.free {
            Err(RestoreError::NoRoom { needed, free: self.free })
        } else {
            Ok(())
        }
    }

    /// Restores the backup as the data of a single broker. If the data does not fit, the rest of
    /// the backup is still read, so that the error can report the total size.
    ///
    /// # Errors
    /// [`RestoreError`]
    pub fn fill(
        self,
        backup: Backup<impl Read>,
        schedules: Schedules,
        progress: &dyn Fn(u64),
    ) -> Result<Contents, RestoreError> {
        let may_fit = least_disk_bytes(&backup.manifest) <= self.free;
        let mut builder =
            may_fit.then(|| Builder::begin(&self.replacement.store_dir())).transpose()?;
        let (contents, state) = read(backup, progress, |piece| {
            match builder.as_mut().map(|builder| builder.add(piece)) {
                Some(Err(StoreError::Full { .. })) => {
                    builder = None;
                    Ok(())
                }
                added => added.unwrap_or(Ok(())),
            }
        })?;
        let no_room = || RestoreError::NoRoom { needed: contents.disk_bytes, free: self.free };
        let builder = builder.ok_or_else(no_room)?;
        let built = builder.finish(Applied::default()).and_then(|store| {
            let rows = amendments::rows(state, &contents.manifest, schedules, now_ms());
            store.checkpoint(Checkpoint { rows, ..Checkpoint::default() }, &NoJournal)?;
            self.replacement.new_journal(&store)?;
            Ok(store)
        });
        let store = built.map_err(|error| match error {
            StoreError::Full { .. } | StoreError::NewJournal(_)
                if contents.disk_bytes > self.free =>
            {
                no_room()
            }
            error => error.into(),
        })?;
        self.replacement.commit(store, None)?;
        Ok(contents)
    }
}

fn read(
    backup: Backup<impl Read>,
    progress: &dyn Fn(u64),
    mut each: impl FnMut(Piece<'_>) -> Result<(), StoreError>,
) -> Result<(Contents, State), RestoreError> {
    let manifest = backup.manifest.clone();
    let mut footprint = Footprint::default();
    let mut state = crate::replay::empty_state();
    let mut sound = Sound::default();
    let mut count = 0;
    let file_bytes = backup.read(|piece| {
        match piece {
            Piece::Row(key, value) => state.load(key, value)?,
            Piece::Message(key, bytes) => {
                sound.add(key);
                count += 1;
                if count % 64 == 0 || bytes.len() >= 16 << 10 {
                    progress(count);
                }
            }
            Piece::Damaged(..) => {}
        }
        footprint.add(piece);
        each(piece).map_err(RestoreError::from)
    })?;
    let now = logical_now(&state);
    let contents = Contents {
        manifest,
        data_format: state.format(),
        file_bytes,
        disk_bytes: footprint.bytes() + BASE_BYTES,
        due_schedules: amendments::due(&state, now_ms()),
        tokens: state.tokens().count(),
        expiring: state.queues().map(|queue| expiring(queue, now)).sum(),
        damaged: state.queues().flat_map(|queue| damaged(queue, &sound)).collect(),
    };
    Ok((contents, state))
}

/// The keys of the intact messages, which are added in order.
#[derive(Default)]
struct Sound(Vec<Range<MessageKey>>);

impl Sound {
    fn add(&mut self, key: MessageKey) {
        let next = MessageKey { number: key.number.saturating_add(1), ..key };
        match self.0.last_mut() {
            Some(run) if run.end == key => run.end = next,
            _ => self.0.push(key..next),
        }
    }

    fn has(&self, key: MessageKey) -> bool {
        self.0
            .get(self.0.partition_point(|run| run.end <= key))
            .is_some_and(|run| run.contains(&key))
    }
}

fn positions(queue: &Queue) -> impl Iterator<Item = u64> {
    std::iter::successors(queue.messages().next_at(0), |seq| queue.messages().next_at(seq + 1))
}

fn expiring(queue: &Queue, now: u64) -> u64 {
    let age = Some(queue.options.max_age_ms)
        .filter(|age| *age != 0 && queue.options.mode == qwerq_core::options::Mode::Stream);
    let stored = positions(queue).filter_map(|seq| queue.messages().get(seq));
    let stored = stored.filter(|facts| {
        facts.is_expired(now) || age.is_some_and(|age| facts.at.saturating_add(age) <= now)
    });
    let due = queue
        .delayed()
        .due(now)
        .filter(|(_, message)| (1..=now).contains(&message.properties.expires_at));
    (stored.count() + due.count()) as u64
}

/// Lists the messages of a queue that are missing or damaged in the backup.
fn damaged(queue: &Queue, sound: &Sound) -> Vec<DamagedMessages> {
    let live = positions(queue).map(|seq| (MessageKey::LIVE, seq));
    let delayed = queue.delayed().iter().map(|(key, _)| (MessageKey::DELAYED, key.number));
    let mut runs: Vec<DamagedMessages> = Vec::new();
    for (space, number) in live
        .chain(delayed)
        .filter(|&(space, number)| !sound.has(MessageKey { queue: queue.id.0, space, number }))
    {
        let delayed = space == MessageKey::DELAYED;
        match runs.last_mut() {
            Some(run) if run.delayed == delayed && run.last + 1 == number => run.last = number,
            _ => runs.push(DamagedMessages {
                queue: queue.name.to_string(),
                delayed,
                first: number,
                last: number,
            }),
        }
    }
    runs
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup;
    use qwerq_storage::store::{Store, StoreOptions};

    /// Rows of the optional kinds: one of the shard, and one of a queue.
    const OPTIONAL: [&[u8]; 2] = [b"a later history", b"Q\0\0\0\0\x80more"];

    /// The file of a store with optional rows, the row of a cluster, and a message.
    fn file() -> Vec<u8> {
        let home = tempfile::tempdir().unwrap();
        let mut builder = Builder::begin(home.path()).unwrap();
        for key in OPTIONAL.into_iter().chain([&b"C"[..]]) {
            builder.add(Piece::Row(key, b"of a later format")).unwrap();
        }

        builder
            .add(Piece::Message(MessageKey { queue: 0, space: 0, number: 4 }, b"a message"))
            .unwrap();
        let snapshot = builder.finish(Applied::default()).unwrap().snapshot().unwrap();
        let manifest = Manifest {
            format: 1,
            created_at_ms: 5,
            broker_version: "1".to_owned(),
            cluster_id: None,
            queues: 0,
            messages: 1,
            bytes: 9,
        };
        let mut file = Vec::new();
        let end = backup::write(&manifest, &snapshot, |record| {
            file.extend(record);
            Ok::<_, StoreError>(())
        });
        [file, end.unwrap()].concat()
    }

    fn checked(file: &[u8]) -> Result<Contents, RestoreError> {
        check(Backup::open(file)?, &|_| {})
    }

    #[test]
    fn optional_rows_pass_through_a_backup_and_the_row_of_a_cluster_does_not() {
        let home = tempfile::tempdir().unwrap();
        Restore::begin(home.path())
            .unwrap()
            .fill(Backup::open(&file()[..]).unwrap(), Schedules::CatchUp, &|_| {})
            .unwrap();
        let snapshot = Store::open(&home.path().join("store"), StoreOptions::default())
            .unwrap()
            .snapshot()
            .unwrap();
        for key in OPTIONAL {
            assert_eq!(snapshot.row(key).unwrap(), Some(&b"of a later format"[..]));
        }
        assert_eq!(snapshot.row(b"C").unwrap(), None);
    }

    #[test]
    fn a_truncated_or_modified_backup_is_refused_with_the_offset() {
        let file = file();
        assert_eq!(checked(&file).unwrap().file_bytes, file.len() as u64);
        for at in 1..file.len() {
            let cut = checked(&file[..at]).unwrap_err().to_string();
            assert!(cut.starts_with(&format!("it is truncated: it ends at byte {at},")), "{cut}");
            let mut changed = file.clone();
            changed[at] ^= 1;
            assert!(checked(&changed).unwrap_err().to_string().contains("at byte"), "byte {at}");
        }
        let twice = checked(&file.repeat(2)).unwrap_err().to_string();
        assert_eq!(
            twice,
            format!("it is damaged at byte {}: unexpected data after the end record", file.len())
        );
    }
}
