//! What a backup holds, and the data directory that is made of it. No broker runs meanwhile.
//!
//! This module knows neither the bytes of the file (`backup/`) nor how new files take their place (`store/replacement.rs`).

use std::io::Read;
use std::ops::Range;
use std::path::{Path, PathBuf};

use qwerq_core::{DecodeError, Queue, State};
use serde::Serialize;

use crate::backup::{Backup, Manifest, ReadError};
use crate::cluster;
use crate::journal::has_segments;
use crate::shard::logical_now;
use crate::store::{self, Applied, Builder, MessageKey, Piece, Purpose, Replacement, StoreError};

/// Why a backup cannot be checked or restored.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The file is not a whole backup.
    #[error(transparent)]
    File(#[from] ReadError),
    /// The file is whole, and has data that this version does not know.
    #[error("this version cannot read the data in the backup ({0}); use the version of the broker that wrote it")]
    Unreadable(#[from] DecodeError),
    /// The directory is not free.
    #[error("{} has the data of a broker; restore into an empty directory, or stop that broker and move its data away", .0.display())]
    Occupied(PathBuf),
    /// The directory cannot be written.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// What a whole backup holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Contents {
    /// What it says of itself.
    pub manifest: Manifest,
    /// The length of the file.
    pub file_bytes: u64,
    /// Stored tokens.
    pub tokens: usize,
    /// Messages that a broker would let expire if it started now: by their time to live, or by the `max_age` of their stream.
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

/// Reads a whole backup, and changes nothing. `progress` is told now and then how many messages were read.
///
/// # Errors
/// [`RestoreError`]
pub fn check(backup: Backup<impl Read>, progress: &dyn Fn(u64)) -> Result<Contents, RestoreError> {
    read(backup, progress, |_| Ok(()))
}

/// The same, and makes `data_dir` the directory of a broker that runs alone and has this data.
///
/// # Errors
/// [`RestoreError`]. If the restore had begun, no broker starts on the directory until another restore has ended.
pub fn restore(backup: Backup<impl Read>, data_dir: &Path, progress: &dyn Fn(u64)) -> Result<Contents, RestoreError> {
    match Replacement::settle(data_dir) {
        Ok(()) | Err(StoreError::UnfinishedRestore { .. }) => {}
        Err(error) => return Err(error.into()),
    }
    let _lock = store::lock(&data_dir.join("store"))?;
    let has_store = !store::has_nothing(&data_dir.join("store").join(store::FILE));
    if has_store || has_segments(&data_dir.join("journal")) || cluster::has_node_files(data_dir) {
        return Err(RestoreError::Occupied(data_dir.to_owned()));
    }
    let replacement = Replacement::begin(data_dir, Purpose::Restore)?;
    let mut builder = Builder::begin(&replacement.store_dir())?;
    let contents = read(backup, progress, |piece| builder.add(piece))?;
    let store = builder.finish(Applied::default())?;
    replacement.new_journal(&store)?;
    replacement.commit(store, None)?;
    Ok(contents)
}

fn read(
    backup: Backup<impl Read>,
    progress: &dyn Fn(u64),
    mut each: impl FnMut(Piece<'_>) -> Result<(), StoreError>,
) -> Result<Contents, RestoreError> {
    let manifest = backup.manifest.clone();
    let (mut state, mut sound, mut count) = (State::default(), Sound::default(), 0);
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
        each(piece).map_err(RestoreError::from)
    })?;
    let now = logical_now(&state);
    Ok(Contents {
        manifest,
        file_bytes,
        tokens: state.tokens().count(),
        expiring: state.queues().map(|queue| expiring(queue, now)).sum(),
        damaged: state.queues().flat_map(|queue| damaged(queue, &sound)).collect(),
    })
}

/// The keys of the sound messages, which come in order.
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
        self.0.get(self.0.partition_point(|run| run.end <= key)).is_some_and(|run| run.contains(&key))
    }
}

fn positions(queue: &Queue) -> impl Iterator<Item = u64> {
    std::iter::successors(queue.messages().next_at(0), |seq| queue.messages().next_at(seq + 1))
}

fn expiring(queue: &Queue, now: u64) -> u64 {
    let age = Some(queue.options.max_age_ms).filter(|age| *age != 0 && queue.options.mode == qwerq_core::options::Mode::Stream);
    let stored = positions(queue).filter_map(|seq| queue.messages().get(seq));
    let stored = stored.filter(|facts| facts.is_expired(now) || age.is_some_and(|age| facts.at.saturating_add(age) <= now));
    let due = queue.delayed().due(now).filter(|(_, message)| (1..=now).contains(&message.properties.expires_at));
    (stored.count() + due.count()) as u64
}

/// The messages that a queue counts, and that the backup does not have whole.
fn damaged(queue: &Queue, sound: &Sound) -> Vec<DamagedMessages> {
    let live = positions(queue).map(|seq| (MessageKey::LIVE, seq));
    let delayed = queue.delayed().iter().map(|(key, _)| (MessageKey::DELAYED, key.number));
    let mut runs: Vec<DamagedMessages> = Vec::new();
    for (space, number) in live.chain(delayed).filter(|&(space, number)| !sound.has(MessageKey { queue: queue.id.0, space, number })) {
        let delayed = space == MessageKey::DELAYED;
        match runs.last_mut() {
            Some(run) if run.delayed == delayed && run.last + 1 == number => run.last = number,
            _ => runs.push(DamagedMessages { queue: queue.name.to_string(), delayed, first: number, last: number }),
        }
    }
    runs
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup;
    use crate::store::{Store, StoreOptions};

    /// Rows of the optional kinds: one of the shard, and one of a queue.
    const OPTIONAL: [&[u8]; 2] = [b"a later history", b"Q\0\0\0\0\x80more"];

    /// The file of a store with optional rows, the row of a cluster, and a message.
    fn file() -> Vec<u8> {
        let home = tempfile::tempdir().unwrap();
        let mut builder = Builder::begin(home.path()).unwrap();
        for key in OPTIONAL.into_iter().chain([&b"C"[..]]) {
            builder.add(Piece::Row(key, b"of a later format")).unwrap();
        }
        builder.add(Piece::Message(MessageKey { queue: 0, space: 0, number: 4 }, b"a message")).unwrap();
        let snapshot = builder.finish(Applied::default()).unwrap().snapshot().unwrap();
        let manifest =
            Manifest { format: 1, created_at_ms: 5, broker_version: "1".to_owned(), cluster_id: None, queues: 0, messages: 1, bytes: 9 };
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
        restore(Backup::open(&file()[..]).unwrap(), home.path(), &|_| {}).unwrap();
        let snapshot = Store::open(&home.path().join("store"), StoreOptions::default()).unwrap().snapshot().unwrap();
        for key in OPTIONAL {
            assert_eq!(snapshot.row(key).unwrap(), Some(&b"of a later format"[..]));
        }
        assert_eq!(snapshot.row(b"C").unwrap(), None);
    }

    #[test]
    fn any_cut_and_any_changed_byte_is_refused_with_a_place() {
        let file = file();
        assert_eq!(checked(&file).unwrap().file_bytes, file.len() as u64);
        for at in 1..file.len() {
            let cut = checked(&file[..at]).unwrap_err().to_string();
            assert!(cut.starts_with(&format!("it is cut: it ends at byte {at},")), "{cut}");
            let mut changed = file.clone();
            changed[at] ^= 1;
            assert!(checked(&changed).unwrap_err().to_string().contains("at byte"), "byte {at}");
        }
        let twice = checked(&file.repeat(2)).unwrap_err().to_string();
        assert_eq!(twice, format!("it is damaged at byte {}: other bytes follow the end record", file.len()));
    }
}
