//! [`DiskHealth`] detects a slow disk, a stalled disk, and data files that were deleted.
//!
//! `files/disk.rs` records the journal's writes and syncs, and the broker calls [`DiskHealth::watch`].
//! Readiness, `status` and the cluster act on the resulting [`DiskReport`].
//!
//! A process that lacks CPU time must not blame its disk. Timeouts therefore count the watcher's
//! ticks, which stop while the process does, and a sync's duration excludes scheduling delay.

use std::collections::{BTreeMap, VecDeque};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fs, io};

use serde::{Deserialize, Serialize};

use crate::system::scheduling_delay;

/// The interval at which the disk is evaluated.
const TICK: Duration = Duration::from_secs(1);

/// The disk is stalled if one write or sync lasts this many ticks.
const STALLED_TICKS: u64 = 10;

/// The disk is slow if its median sync takes at least this long, in [`SLOW_TICKS`] ticks in a row.
pub(crate) const SLOW_SYNC: Duration = Duration::from_millis(200);

/// See [`SLOW_SYNC`]. Ticks without a sync are not counted.
const SLOW_TICKS: u64 = 10;

/// The number of recent syncs in the median.
const SAMPLES: usize = 9;

/// Samples are discarded after this many ticks without a sync.
const IDLE_TICKS: u64 = 60;

/// A disk that was unhealthy does not count as better than another one for this many ticks.
const PROBATION_TICKS: u64 = 300;

/// A disk is clearly better than a slow one if it syncs this many times faster.
const CLEARLY_FASTER: u32 = 4;

/// The health of a disk. Nodes send it to their leader, so the field names must not change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DiskReport {
    /// The median duration of recent syncs, if there were any.
    pub sync: Option<Duration>,
    /// Its syncs have been slow for several seconds.
    pub is_slow: bool,
    /// A write or sync has not returned for several seconds.
    pub is_stalled: bool,
    /// A data file that was deleted or replaced while in use.
    pub lost_file: Option<String>,
    /// The disk is unhealthy, or was within the last five minutes.
    pub is_on_probation: bool,
}

impl DiskReport {
    /// Returns whether the disk is neither slow nor stalled, and has all its files.
    pub fn is_healthy(&self) -> bool {
        !self.is_slow && !self.is_stalled && self.lost_file.is_none()
    }

    /// Returns whether moving the leadership from `other` to this disk is worth an interruption.
    pub fn is_clearly_better_than(&self, other: &DiskReport) -> bool {
        let is_faster = self
            .sync
            .zip(other.sync)
            .is_some_and(|(own, others)| own < SLOW_SYNC && own * CLEARLY_FASTER <= others);
        match other.lost_file {
            Some(_) => self.lost_file.is_none() && !self.is_stalled,
            None => other.is_slow && is_faster && !self.is_on_probation,
        }
    }
}

/// Monitors the disk of one data directory.
#[derive(Debug, Default)]
pub struct DiskHealth {
    inner: Mutex<Inner>,
    /// Every publish reads this, so it is outside the lock.
    has_lost_file: AtomicBool,
}

#[derive(Debug, Default)]
struct Inner {
    tick: u64,
    /// The tick in which each unfinished write or sync began.
    pending: Vec<u64>,
    syncs: VecDeque<Duration>,
    last_sync_tick: u64,
    /// The last sync was slow, so the next one also measures scheduling delay.
    measures_delay: bool,
    slow_ticks: u64,
    probation_until: u64,
    /// The files that must exist, each with its inode if that must not change either.
    files: BTreeMap<PathBuf, Option<u64>>,
    /// Counts removals from `files`, to detect one that races with a check.
    removals: u64,
    lost_file: Option<String>,
    report: DiskReport,
}

impl DiskHealth {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the result of the last evaluation.
    pub fn report(&self) -> DiskReport {
        self.lock().report.clone()
    }

    /// Returns whether a data file was missing at the last check.
    pub fn has_lost_file(&self) -> bool {
        self.has_lost_file.load(Ordering::Relaxed)
    }

    /// Runs a file operation, and reports a stall if it does not return.
    pub(crate) fn track<T>(&self, operation: impl FnOnce() -> T) -> T {
        let began = {
            let mut inner = self.lock();
            let tick = inner.tick;
            inner.pending.push(tick);
            tick
        };
        let outcome = operation();

        let mut inner = self.lock();
        if let Some(index) = inner.pending.iter().position(|tick| *tick == began) {
            inner.pending.swap_remove(index);
        }
        outcome
    }

    /// Like [`DiskHealth::track`], and also records the duration.
    pub(crate) fn track_sync<T>(&self, sync: impl FnOnce() -> T) -> T {
        let measures_delay = self.lock().measures_delay;
        let delay_before = measures_delay.then(scheduling_delay).flatten();
        let began = Instant::now();
        let outcome = self.track(sync);
        let elapsed = began.elapsed();

        let delay = delay_before.and_then(|before| scheduling_delay()?.checked_sub(before));
        self.lock().record_sync(elapsed, delay.unwrap_or_default());
        outcome
    }

    /// Reports the file as lost if it disappears.
    pub(crate) fn expect_file(&self, path: PathBuf) {
        self.lock().files.insert(path, None);
    }

    /// Reports the file as lost if it disappears, or if another file takes its name.
    pub fn expect_same_file(&self, path: PathBuf) {
        let inode = fs::metadata(&path).ok().map(|file| file.ino());
        self.lock().files.insert(path, inode);
    }

    /// Stops expecting a file. Call it before renaming or removing the file.
    pub(crate) fn forget_file(&self, path: &Path) {
        let mut inner = self.lock();
        inner.files.remove(path);
        inner.removals += 1;
    }

    /// Stops expecting any file. Call it before replacing the data directory's contents.
    pub fn forget_files(&self) {
        let mut inner = self.lock();
        inner.files.clear();
        inner.removals += 1;
    }

    /// Evaluates the disk once per tick and logs changes, for as long as it is polled.
    pub async fn watch(self: Arc<DiskHealth>, data_dir: PathBuf) {
        let evaluate = async {
            loop {
                tokio::time::sleep(TICK).await;
                let before = self.report();
                self.lock().evaluate();
                log_change(&data_dir, &before, &self.report());
            }
        };
        // A separate loop, because `stat` can block on a stalled disk.
        let check_files = async {
            loop {
                tokio::time::sleep(TICK).await;
                let health = Arc::clone(&self);
                // The only error is a panic, which is already logged.
                let _ = tokio::task::spawn_blocking(move || health.check_files()).await;
            }
        };
        tokio::join!(evaluate, check_files);
    }

    fn check_files(&self) {
        let (files, removals) = {
            let inner = self.lock();
            (inner.files.clone(), inner.removals)
        };
        let lost = files.into_iter().find(|(path, inode)| match fs::metadata(path) {
            Ok(file) => inode.is_some_and(|inode| inode != file.ino()),
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        });

        let mut inner = self.lock();
        if inner.removals == removals {
            self.has_lost_file.store(lost.is_some(), Ordering::Relaxed);
            inner.lost_file = lost.map(|(path, _)| path.display().to_string());
        }
    }
}

impl Inner {
    /// Records a sync that took `elapsed`, of which its thread waited `delay` for a CPU.
    fn record_sync(&mut self, elapsed: Duration, delay: Duration) {
        if self.syncs.len() == SAMPLES {
            self.syncs.pop_front();
        }
        self.syncs.push_back(elapsed.saturating_sub(delay));
        self.last_sync_tick = self.tick;
        self.measures_delay = elapsed >= SLOW_SYNC;
    }

    /// Ends a tick and updates the report.
    fn evaluate(&mut self) {
        if self.tick - self.last_sync_tick >= IDLE_TICKS {
            self.syncs.clear();
        }
        let mut sorted = Vec::from(self.syncs.clone());
        sorted.sort_unstable();
        let median = sorted.get(sorted.len() / 2).copied();
        if median.is_none_or(|median| median < SLOW_SYNC) {
            self.slow_ticks = 0;
        } else if self.last_sync_tick == self.tick {
            self.slow_ticks += 1;
        }

        self.report.sync = median;
        self.report.is_slow = self.slow_ticks >= SLOW_TICKS;
        self.report.is_stalled =
            self.pending.iter().any(|began| self.tick - began >= STALLED_TICKS);
        self.report.lost_file.clone_from(&self.lost_file);
        if !self.report.is_healthy() {
            self.probation_until = self.tick + PROBATION_TICKS;
        }
        self.report.is_on_probation = self.tick < self.probation_until;
        self.tick += 1;
    }
}

fn log_change(data_dir: &Path, before: &DiskReport, now: &DiskReport) {
    let data_dir = data_dir.display();
    if now.is_stalled && !before.is_stalled {
        tracing::error!(
            target: "qwerq_broker::disk_health",
            %data_dir,
            "THE DISK IS STALLED: a write has not finished in {STALLED_TICKS} s. The broker is \
             not ready until it does"
        );
    }

    if now.is_slow && !before.is_slow {
        let sync_ms = now.sync.unwrap_or_default().as_millis();
        tracing::warn!(target: "qwerq_broker::disk_health", %data_dir, sync_ms, "the disk is slow");
    }
    if let (Some(file), None) = (&now.lost_file, &before.lost_file) {
        tracing::error!(
            target: "qwerq_broker::disk_health",
            file,
            "A DATA FILE WAS DELETED OR REPLACED. The broker refuses publishes. Unless other \
             nodes have the data, run `qwer-q backup` before you stop it"
        );
    }

    if now.is_healthy() && !before.is_healthy() {
        tracing::info!(target: "qwerq_broker::disk_health", %data_dir, "the disk is healthy again");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs ticks with one sync each, and returns the last report.
    fn run(disk: &mut Inner, ticks: u64, elapsed_ms: u64, delay_ms: u64) -> DiskReport {
        for _ in 0..ticks {
            disk.record_sync(Duration::from_millis(elapsed_ms), Duration::from_millis(delay_ms));
            disk.evaluate();
        }
        disk.report.clone()
    }

    #[test]
    fn only_sustained_slow_syncs_make_a_disk_slow() {
        let disk = &mut Inner::default();
        assert!(!run(disk, SLOW_TICKS - 1, 800, 0).is_slow);
        (0..IDLE_TICKS / 2).for_each(|_| disk.evaluate());
        assert!(!disk.report.is_slow, "idle time is no evidence");
        assert!(run(disk, 1, 800, 0).is_slow);
        assert!(run(disk, 1, 1, 0).is_slow, "one fast sync is no recovery");
        assert!(!run(disk, 5, 1, 0).is_slow);
    }

    #[test]
    fn waiting_for_a_cpu_does_not_count() {
        assert!(run(&mut Inner::default(), 100, 800, 790).is_healthy());
    }

    #[test]
    fn a_better_disk_is_much_faster_and_was_not_slow_recently() {
        let steady = |ms| run(&mut Inner::default(), 20, ms, 0);
        assert!(steady(5).is_clearly_better_than(&steady(800)));
        assert!(!steady(150).is_clearly_better_than(&steady(250)));
        assert!(!steady(1).is_clearly_better_than(&steady(100)));
        assert!(!DiskReport::default().is_clearly_better_than(&steady(800)));

        let recovered = &mut Inner::default();
        run(recovered, 20, 800, 0);
        assert!(!run(recovered, 20, 5, 0).is_clearly_better_than(&steady(800)));
        assert!(run(recovered, PROBATION_TICKS, 5, 0).is_clearly_better_than(&steady(800)));
    }

    #[test]
    fn a_disk_is_stalled_until_its_oldest_operation_returns() {
        let health = DiskHealth::default();
        health.track(|| {
            for _ in 0..=STALLED_TICKS {
                assert!(!health.report().is_stalled);
                health.track(|| health.lock().evaluate());
            }
            assert!(health.report().is_stalled);
        });
        health.lock().evaluate();
        assert!(health.report().is_healthy());
    }

    #[test]
    fn a_file_is_lost_while_it_is_missing_or_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("data");
        let aside = folder.path().join("aside");
        let health = DiskHealth::default();
        let is_lost = || {
            health.check_files();
            health.lock().lost_file.is_some()
        };
        fs::write(&path, "").unwrap();
        health.expect_same_file(path.clone());

        fs::rename(&path, &aside).unwrap();
        assert!(is_lost());
        fs::write(&path, "").unwrap();
        assert!(is_lost());
        fs::rename(&aside, &path).unwrap();
        assert!(!is_lost());

        health.forget_file(&path);
        fs::remove_file(&path).unwrap();
        assert!(!is_lost());
    }
}
