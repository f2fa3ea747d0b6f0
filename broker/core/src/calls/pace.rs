//! Estimates how much time a queue's calls need once a responder has received them.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::ids::Millis;

/// The maximum number of methods whose calls are tracked as parents. The estimates start anew when
/// there are more, so that the names of deleted queues do not accumulate.
const PARENT_METHODS_MAX: usize = 256;

/// The allowance for jitter in an estimate.
const JITTER_MS: u64 = 10;

/// A method's slowest call is remembered for one to two periods of this length.
const PERIOD_MS: u64 = 300_000;

/// How long a call has run until it ended.
#[derive(Debug, Clone, Copy)]
pub(super) enum Elapsed {
    /// It was answered in time, after this many milliseconds.
    Replied(u64),
    /// It ran out of time after this many milliseconds, so it needed at least that long.
    TimedOut(u64),
}

impl Elapsed {
    /// Returns the milliseconds to count. One hung handler must not make all calls look slow, so a
    /// timeout counts as twice the estimate at most.
    fn sample_ms(self, estimate_ms: u64) -> u64 {
        match self {
            Elapsed::Replied(elapsed_ms) => elapsed_ms,
            Elapsed::TimedOut(elapsed_ms) => {
                elapsed_ms.clamp(estimate_ms, 2 * estimate_ms + JITTER_MS)
            }
        }
    }
}

/// The estimates for one queue. Both count from the moment at which a responder receives a call.
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// The time until the reply, for the slowest of the recent calls.
    handling_ms: u64,
    /// Whether a call has been answered in time. Until then `handling_ms` says nothing.
    is_measured: bool,
    /// When the last call ended, divided by [`PERIOD_MS`].
    period: u64,
    /// The duration of the slowest call in `period`, and in the last period before it that had calls.
    slowest_ms: [u64; 2],
    /// The mean time until the reply of a nested call's parent, by the parent's queue. The maximum
    /// would let a few slow parents abandon the calls of all others.
    parent_ms: BTreeMap<Arc<str>, u64>,
}

impl Pace {
    /// Records the end of a call.
    pub(super) fn note_call(&mut self, elapsed: Elapsed) {
        self.handling_ms = elapsed.sample_ms(self.handling_ms).max(self.handling_ms * 63 / 64);
        self.is_measured |= matches!(elapsed, Elapsed::Replied(_));
    }

    /// Remembers a call's duration for [`Pace::worst_case_ms`].
    pub(super) fn note_duration(&mut self, now: Millis, handling_ms: u64) {
        if now / PERIOD_MS != self.period {
            self.period = now / PERIOD_MS;
            self.slowest_ms = [0, self.slowest_ms[0]];
        }
        self.slowest_ms[0] = self.slowest_ms[0].max(handling_ms);
    }

    /// Records the end of a nested call's parent, which was a call to `queue`.
    pub(super) fn note_parent(&mut self, queue: &Arc<str>, elapsed: Elapsed) {
        if self.parent_ms.len() == PARENT_METHODS_MAX && !self.parent_ms.contains_key(queue) {
            self.parent_ms.clear();
        }
        let mean_ms = self.parent_ms.entry(Arc::clone(queue)).or_default();
        *mean_ms = (7 * *mean_ms + elapsed.sample_ms(*mean_ms)) / 8;
    }

    /// Returns the time that a call should have left when it starts.
    pub(super) fn call_needs_ms(&self) -> u64 {
        with_margin(self.handling_ms)
    }

    /// Like [`Pace::call_needs_ms`], but returns `None` before the first reply.
    pub(super) fn measured_ms(&self) -> Option<u64> {
        self.is_measured.then(|| self.call_needs_ms())
    }

    /// Like [`Pace::measured_ms`], but for the slowest call of the last minutes, such as a cache miss.
    pub(super) fn worst_case_ms(&self) -> Option<u64> {
        self.is_measured.then(|| with_margin(self.slowest_ms[0].max(self.slowest_ms[1])))
    }

    /// Returns the time that a call to `queue` should have left when its nested call starts.
    pub(super) fn parent_needs_ms(&self, queue: &str) -> u64 {
        with_margin(self.parent_ms.get(queue).copied().unwrap_or(0))
    }
}

fn with_margin(estimate_ms: u64) -> u64 {
    estimate_ms + estimate_ms / 4 + JITTER_MS
}
