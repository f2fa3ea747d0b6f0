//! Replaces `runtime.rs` in unit tests. A simulated thread gets the simulation's clocks, random
//! numbers and waiting; other threads get the system's.

use std::cell::Cell;
use std::sync::mpsc::Receiver;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use rustix::time::clock_gettime;

use crate::cluster::simulation::{self, thread};
use crate::system::STEADY;

/// The shortest wait. Simulated time passes only while all tasks wait.
const SHORTEST: Duration = Duration::from_micros(10);

thread_local! {
    /// How far [`skip`] has put this thread's clocks ahead of the system's.
    static SKIPPED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Advances the steady clock and the wall clock of a thread that is not simulated.
pub(crate) fn skip(duration: Duration) {
    SKIPPED.set(SKIPPED.get() + duration);
}

pub(crate) fn now() -> Instant {
    simulation::now().unwrap_or_else(Instant::now)
}

pub(crate) fn since(then: Instant) -> Duration {
    now().saturating_duration_since(then)
}

pub(crate) fn steady() -> Duration {
    simulation::shown().unwrap_or_else(|| {
        Duration::try_from(clock_gettime(STEADY)).unwrap_or_default() + SKIPPED.get()
    })
}

pub(crate) fn wall() -> Duration {
    simulation::shown_wall().unwrap_or_else(|| {
        SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default() + SKIPPED.get()
    })
}

pub(crate) fn random() -> u64 {
    simulation::random().unwrap_or_else(rand::random)
}

pub(crate) fn random_duration(most: Duration) -> Duration {
    simulation::random_duration(most)
}

pub(crate) fn sleep(duration: Duration) {
    if thread::is_simulated() { thread::sleep(duration) } else { std::thread::sleep(duration) }
}

pub(crate) fn receive<T>(inbox: &Receiver<T>, time_limit: Option<Duration>) -> Option<T> {
    if !thread::is_simulated() {
        return match time_limit {
            Some(time_limit) => inbox.recv_timeout(time_limit).ok(),
            None => inbox.recv().ok(),
        };
    }
    let until = time_limit.map(|time_limit| now() + time_limit.max(SHORTEST));
    loop {
        if let Ok(received) = inbox.try_recv() {
            return Some(received);
        }
        let left = until.map(|until| until.saturating_duration_since(now()));
        if left.is_some_and(|left| left.is_zero()) {
            return None;
        }
        thread::rest(left);
    }
}

#[derive(Default)]
pub(crate) struct Signal(Condvar);

impl Signal {
    pub(crate) fn notify(&self) {
        self.0.notify_one();
        simulation::ring_here();
    }

    pub(crate) fn wait<'a, T>(
        &self,
        lock: &'a Mutex<T>,
        guard: MutexGuard<'a, T>,
        time_limit: Duration,
    ) -> MutexGuard<'a, T> {
        if !thread::is_simulated() {
            return self
                .0
                .wait_timeout(guard, time_limit)
                .unwrap_or_else(PoisonError::into_inner)
                .0;
        }
        drop(guard);
        thread::rest(Some(time_limit.max(SHORTEST)));
        lock.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Runs the work inline.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    std::future::ready(Some(work())).await
}
