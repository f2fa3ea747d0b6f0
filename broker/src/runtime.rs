//! Clocks, random numbers and waiting for the shard and the cluster. In unit tests
//! `cluster/simulation/system.rs` replaces this module, so that a simulation controls all of them.

use std::sync::mpsc::Receiver;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use rustix::time::clock_gettime;

use crate::system::{STEADY, past};

/// The monotonic clock.
#[inline]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// The time that has elapsed since `then`.
#[inline]
pub(crate) fn since(then: Instant) -> Duration {
    then.elapsed()
}

/// A monotonic clock that includes suspend.
#[inline]
pub(crate) fn steady() -> Duration {
    Duration::try_from(clock_gettime(STEADY)).unwrap_or_default() + past::skipped()
}

/// The wall clock, since 1970.
#[inline]
pub(crate) fn wall() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().saturating_sub(past::behind())
}

/// A random number.
pub(crate) fn random() -> u64 {
    rand::random()
}

/// A random duration up to `most`.
pub(crate) fn random_duration(most: Duration) -> Duration {
    most.mul_f64(rand::random())
}

/// Blocks this thread.
pub(crate) fn sleep(duration: Duration) {
    std::thread::sleep(duration);
}

/// Receives from a channel, with an optional timeout. Returns `None` on timeout, or if the channel
/// is closed.
#[inline]
pub(crate) fn receive<T>(inbox: &Receiver<T>, time_limit: Option<Duration>) -> Option<T> {
    match time_limit {
        Some(time_limit) => inbox.recv_timeout(time_limit).ok(),
        None => inbox.recv().ok(),
    }
}

/// A condition variable.
#[derive(Default)]
pub(crate) struct Signal(Condvar);

impl Signal {
    pub(crate) fn notify(&self) {
        self.0.notify_one();
    }

    /// Releases the lock, and waits for a signal or the timeout.
    pub(crate) fn wait<'a, T>(
        &self,
        _: &'a Mutex<T>,
        guard: MutexGuard<'a, T>,
        time_limit: Duration,
    ) -> MutexGuard<'a, T> {
        self.0.wait_timeout(guard, time_limit).unwrap_or_else(PoisonError::into_inner).0
    }
}

/// Runs work that may wait for the disk without blocking other tasks. Returns `None` if it
/// panicked.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    tokio::task::spawn_blocking(work).await.ok()
}
