//! What shards and clusters take from the system: clocks, dice, waiting, and the runtime of the cluster's tasks, which is tokio. In unit tests
//! `simulation/system.rs` stands in its place, so that a simulation decides all of it.

use std::sync::mpsc::Receiver;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use rustix::time::clock_gettime;

use crate::system::{STEADY, past};

/// What this node's clock shows.
#[inline]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// How long ago that was.
#[inline]
pub(crate) fn since(then: Instant) -> Duration {
    then.elapsed()
}

/// A clock that also counts the time that the machine sleeps.
#[inline]
pub(crate) fn steady() -> Duration {
    Duration::try_from(clock_gettime(STEADY)).unwrap_or_default() + past::skipped()
}

/// What the wall clock shows, since 1970.
#[inline]
pub(crate) fn wall() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().saturating_sub(past::behind())
}

/// A random number.
pub(crate) fn random() -> u64 {
    rand::random()
}

/// A part of `most`, at random.
pub(crate) fn part_of(most: Duration) -> Duration {
    most.mul_f64(rand::random())
}

/// Has this thread sleep.
pub(crate) fn sleep(duration: Duration) {
    std::thread::sleep(duration);
}

/// Waits for what comes in, for ever or so long. `None`: nothing did.
#[inline]
pub(crate) fn receive<T>(inbox: &Receiver<T>, patience: Option<Duration>) -> Option<T> {
    match patience {
        Some(patience) => inbox.recv_timeout(patience).ok(),
        None => inbox.recv().ok(),
    }
}

/// Wakes a thread that waits for a change of what a lock protects.
#[derive(Default)]
pub(crate) struct Signal(Condvar);

impl Signal {
    pub(crate) fn tell(&self) {
        self.0.notify_one();
    }

    /// Waits, so long at most. The lock is free meanwhile.
    pub(crate) fn wait<'a, T>(&self, _: &'a Mutex<T>, guard: MutexGuard<'a, T>, patience: Duration) -> MutexGuard<'a, T> {
        self.0.wait_timeout(guard, patience).unwrap_or_else(PoisonError::into_inner).0
    }
}

/// Runs work that may wait for the disk without holding up other tasks. `None`: it panicked.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    tokio::task::spawn_blocking(work).await.ok()
}
