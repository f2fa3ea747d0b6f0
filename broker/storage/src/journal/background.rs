//! [`Background`]: throttles background writes to the journal's disk.
//!
//! A sync waits for all earlier writes to the disk. So spare segments and checkpoints are written
//! in small synced pieces, with pauses while the work is ahead of schedule. It is due when the
//! journal has grown by a given size.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// The bytes that a background writer syncs at once.
const PIECE_BYTES: u32 = 256 << 10;

/// The piece size when the writer is behind schedule. Journal syncs then wait longer, but less
/// often.
const LATE_PIECE_BYTES: u32 = 2 << 20;

/// The longest pause after a piece.
const PAUSE_MAX: Duration = Duration::from_millis(10);

/// How often a pause checks the journal's growth.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The kinds of background writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackgroundWork {
    /// Preallocating a spare segment.
    Spare,
    /// Copying messages to the store.
    Checkpoint,
}

/// Shared by a journal and its background writers.
#[derive(Debug, Default)]
pub struct Background {
    /// The total bytes appended to the journal.
    grown: AtomicU64,
    /// The journal is closed, so no throttling is needed.
    is_over: AtomicBool,
    in_progress: [AtomicBool; 2],
}

impl Background {
    /// Begins a job of `bytes` bytes, which should finish before the journal has grown by
    /// `due_after` bytes.
    pub fn begin(self: &Arc<Background>, work: BackgroundWork, bytes: u64, due_after: u64) -> Pace {
        self.in_progress[work as usize].store(true, Ordering::Relaxed);
        let began_at = self.grown.load(Ordering::Relaxed);
        Pace {
            background: Arc::clone(self),
            work,
            bytes,
            due_after,
            began_at,
            written: 0,
            paused_at: 0,
        }
    }

    /// Returns whether work of this kind is in progress.
    pub(super) fn has(&self, work: BackgroundWork) -> bool {
        self.in_progress[work as usize].load(Ordering::Relaxed)
    }

    /// Records that `bytes` were appended to the journal.
    pub(super) fn grew(&self, bytes: usize) {
        self.grown.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Disables throttling, because the journal is closed.
    pub(super) fn end(&self) {
        self.is_over.store(true, Ordering::Relaxed);
    }
}

/// The throttle of one background write. Dropping it ends the work.
#[derive(Debug)]
pub struct Pace {
    background: Arc<Background>,
    work: BackgroundWork,
    bytes: u64,
    due_after: u64,
    began_at: u64,
    written: u64,
    /// The value of `written` at the last pause.
    paused_at: u64,
}

impl Pace {
    /// How much to write before the next sync.
    pub fn piece_bytes(&self) -> u32 {
        let (done, wanted) = self.progress();
        if done < wanted { LATE_PIECE_BYTES } else { PIECE_BYTES }
    }

    /// Counts written bytes. After each whole piece it pauses, if the work is ahead of schedule.
    pub fn wrote(&mut self, bytes: u64) {
        self.written += bytes;
        if self.written - self.paused_at < u64::from(PIECE_BYTES) {
            return;
        }
        self.paused_at = self.written;
        let began = Instant::now();
        while self.is_ahead() && began.elapsed() < PAUSE_MAX {
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Whether the work is ahead of schedule, and the journal is still open.
    fn is_ahead(&self) -> bool {
        let (done, wanted) = self.progress();
        done > wanted
            && self.written < self.bytes
            && !self.background.is_over.load(Ordering::Relaxed)
    }

    /// Returns the actual and the required progress, scaled to the same unit.
    fn progress(&self) -> (u128, u128) {
        let grown = self.background.grown.load(Ordering::Relaxed) - self.began_at;
        (
            u128::from(self.written) * u128::from(self.due_after),
            u128::from(grown) * u128::from(self.bytes),
        )
    }
}

impl Drop for Pace {
    fn drop(&mut self) {
        self.background.in_progress[self.work as usize].store(false, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_pauses_while_it_is_ahead_of_the_journal() {
        let background = Arc::new(Background::default());
        background.grew(77);
        let mut pace = background.begin(BackgroundWork::Spare, 1_000, 100);
        assert!(
            background.has(BackgroundWork::Spare) && !background.has(BackgroundWork::Checkpoint)
        );
        for (written, grown, is_ahead) in [
            (100, 0, true),
            (0, 9, true),
            (0, 1, false),
            (400, 0, true),
            (0, 90, false),
            (500, 0, false),
        ] {
            pace.written += written;
            background.grew(grown);
            assert_eq!(
                pace.is_ahead(),
                is_ahead,
                "{written} B more, {grown} B more of the journal"
            );
            assert!(!is_ahead || pace.piece_bytes() == PIECE_BYTES);
        }

        background.grew(1);
        assert_eq!(pace.piece_bytes(), LATE_PIECE_BYTES);
        drop(pace);
        assert!(!background.has(BackgroundWork::Spare));
    }

    #[test]
    fn small_writes_pause_only_after_a_whole_piece() {
        let mut pace =
            Arc::new(Background::default()).begin(BackgroundWork::Checkpoint, 1 << 30, 1 << 30);
        (0..PIECE_BYTES / 128 - 1).for_each(|_| pace.wrote(128));
        assert_eq!(pace.paused_at, 0);
        pace.wrote(128);
        assert_eq!(pace.paused_at, u64::from(PIECE_BYTES));
    }

    #[test]
    fn nothing_pauses_for_a_journal_that_is_closed() {
        let background = Arc::new(Background::default());
        let mut pace = background.begin(BackgroundWork::Checkpoint, 10, 10);
        pace.written = 1;
        assert!(pace.is_ahead());
        background.end();
        assert!(!pace.is_ahead());
    }
}
