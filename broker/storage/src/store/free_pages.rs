//! [`FreePages`] releases the free pages of LMDB's file to the file system while the broker runs,
//! by punching holes.
//!
//! LMDB never shrinks its file, and never reads a free page before rewriting it. So a hole is
//! invisible to LMDB, even if the process is killed at any moment. `compaction.rs` also shortens
//! the file.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use super::environment::{Environment, FILE};
use super::{Capacity, Store, StoreError, pages, with_room};
use crate::sizes::{GENERATION_BYTES, GENERATION_BYTES_MAX};
use crate::system::punch_hole;

/// Checkpoints soon reuse this many free bytes, and a hole would only slow that down.
const WORKING_BYTES: u64 = 2 * GENERATION_BYTES as u64;

/// The free bytes that are never released. On a full disk, LMDB needs pages to delete others.
const CUSHION_BYTES: u64 = 8 << 20;

/// The maximum size of one hole, so that the file is not locked for long.
const HOLE_BYTES_MAX: u64 = 16 << 20;

/// How many times to check for a moment without readers, and the pause between checks.
const READER_POLLS: (usize, Duration) = (200, Duration::from_millis(1));

/// The state kept between two checks of the free pages.
#[derive(Default)]
pub(super) struct FreePages {
    /// The free bytes that still used disk space after the last attempt. Another attempt is
    /// worthwhile only for free bytes beyond that.
    left: u64,
}

impl FreePages {
    /// Releases free pages if the store is mostly empty, or the disk is nearly full. `is_idle_for`
    /// waits for the given time, and returns whether the thread has nothing else to do. A failure
    /// only costs disk space, so it is just logged.
    pub(super) fn release(&mut self, store: &Store, is_idle_for: &mut dyn FnMut(Duration) -> bool) {
        let environment = &*store.environment;
        // The shard also measures the capacity, and stops if that fails.
        let Ok(room) = Capacity::measure(environment) else { return };
        let free = allocated(environment).saturating_sub(room.map_used);
        self.left = self.left.min(free);
        let worth = if room.is_low(GENERATION_BYTES_MAX as u64) || room.missing_room() > 0 {
            2 * CUSHION_BYTES
        } else {
            WORKING_BYTES.max(room.map_used)
        };
        if free - self.left < worth {
            return;
        }

        let punched = with_room(&store.reserve, || punch(environment, is_idle_for));
        let left = allocated(environment).saturating_sub(room.map_used);
        match punched {
            Ok(false) | Err(StoreError::Full { .. }) => return,
            Ok(true) => tracing::info!(
                target: "qwerq_broker::store",
                bytes = free.saturating_sub(left),
                "released the store's free pages to the file system"
            ),
            Err(error) => {
                tracing::warn!(
                    target: "qwerq_broker::store",
                    %error,
                    "cannot release the store's free pages; run `qwer-q compact` to reclaim the \
                     disk space"
                )
            }
        }
        self.left = left;
    }
}

impl Store {
    /// The bytes of free pages that are about to return to a nearly full disk. A few more than the
    /// cushion are not worth an attempt.
    pub fn releasable_bytes(&self, room: &Capacity) -> u64 {
        let free = allocated(&self.environment).saturating_sub(room.map_used);
        if free < 4 * CUSHION_BYTES { 0 } else { free - CUSHION_BYTES }
    }
}

/// Returns the disk usage of LMDB's file, in bytes.
pub(super) fn allocated(environment: &Environment) -> u64 {
    fs::metadata(environment.dir().join(FILE)).map_or(0, |file| file.blocks() * 512)
}

/// Punches the holes. Returns `false` if a reader or a checkpoint interrupted it, so that it must
/// be retried.
fn punch(
    environment: &Environment,
    is_idle_for: &mut dyn FnMut(Duration) -> bool,
) -> Result<bool, StoreError> {
    let mut has_no_readers = || {
        (0..READER_POLLS.0)
            .take_while(|_| is_idle_for(READER_POLLS.1))
            .any(|_| environment.view.close(|| environment.readers.are_none()))
    };
    if !has_no_readers() {
        return Ok(false);
    }

    // The older meta page still uses what the last checkpoint has freed. Another commit replaces
    // that page.
    let mut txn = environment.write()?;
    let applied = environment.applied(&txn)?;
    environment.put_applied(&mut txn, applied)?;
    environment.commit(txn)?;

    // A reader that began before that commit may use any page.
    if !has_no_readers() {
        return Ok(false);
    }
    let _only_writer = environment.write()?;
    let path = environment.dir().join(FILE);
    let fail = |source| StoreError::Io { action: "punch holes in", path: path.clone(), source };
    let file = OpenOptions::new().write(true).open(&path).map_err(fail)?;
    let mut cushion = CUSHION_BYTES;
    for mut free in pages::free_ranges(&path).map_err(fail)? {
        let spared = cushion.min(free.end - free.start);
        free.start += spared;
        cushion -= spared;
        while !free.is_empty() {
            let end = free.end.min(free.start + HOLE_BYTES_MAX);
            punch_hole(&file, free.start..end).map_err(fail)?;
            free.start = end;
            if !is_idle_for(Duration::ZERO) {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

#[cfg(all(test, target_os = "linux", not(feature = "portable")))]
mod tests {
    use super::*;
    use crate::store::{
        Applied, Builder, Checkpoint, MessageKey, NoJournal, Piece, RemovedRange, StoreOptions,
    };

    const MESSAGES: u64 = 180;

    fn key(number: u64) -> MessageKey {
        MessageKey { queue: 1, space: MessageKey::LIVE, number }
    }

    fn payload(number: u64) -> Vec<u8> {
        number.to_be_bytes().repeat(128 << 10)
    }

    #[test]
    fn free_pages_go_back_to_the_disk_when_no_snapshot_needs_them() {
        let dir = tempfile::tempdir().unwrap();
        let mut builder = Builder::begin(dir.path()).unwrap();
        (0..MESSAGES)
            .for_each(|number| builder.add(Piece::Message(key(number), &payload(number))).unwrap());
        let store = builder.finish(Applied::default()).unwrap();
        let snapshot = store.snapshot().unwrap();
        let removed = [1..90, 91..MESSAGES - 1]
            .map(|numbers| RemovedRange { queue: 1, space: MessageKey::LIVE, numbers })
            .into();
        store.checkpoint(Checkpoint { removed, ..Checkpoint::default() }, &NoJournal).unwrap();

        let mut free_pages = FreePages::default();
        free_pages.release(&store, &mut |_| true);
        let mut sound = 0;
        let read = snapshot.read(|piece| {
            sound += u64::from(matches!(piece, Piece::Message(..)));
            Ok::<_, StoreError>(())
        });
        assert_eq!((read.unwrap(), sound), ((), MESSAGES));

        drop(snapshot);
        free_pages.release(&store, &mut |_| true);
        assert!(
            allocated(&store.environment) < 32 << 20,
            "{} bytes",
            allocated(&store.environment)
        );

        drop(store);
        let store = Store::open(dir.path(), StoreOptions::default()).unwrap();
        for number in [0, 90, MESSAGES - 1] {
            assert!(
                store.reader().read(key(number)).unwrap() == Some(payload(number)),
                "message {number}"
            );
        }
    }
}
