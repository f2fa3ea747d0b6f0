//! Estimates how much time a queue's calls need once a responder has received them.

/// The allowance for jitter in an estimate.
const JITTER_MS: u64 = 10;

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
    /// The mean time until the reply of a nested call's parent. The maximum would let a few slow
    /// parents abandon the calls of all others.
    parent_ms: u64,
}

impl Pace {
    /// Records the end of a call.
    pub(super) fn note_call(&mut self, elapsed: Elapsed) {
        self.handling_ms = elapsed.sample_ms(self.handling_ms).max(self.handling_ms * 63 / 64);
    }

    /// Records the end of a nested call's parent.
    pub(super) fn note_parent(&mut self, elapsed: Elapsed) {
        self.parent_ms = (7 * self.parent_ms + elapsed.sample_ms(self.parent_ms)) / 8;
    }

    /// Returns the time that a call should have left when it starts.
    pub(super) fn call_needs_ms(&self) -> u64 {
        with_margin(self.handling_ms)
    }

    /// Returns the time that a nested call's parent should have left when that call starts.
    pub(super) fn parent_needs_ms(&self) -> u64 {
        with_margin(self.parent_ms)
    }
}

fn with_margin(estimate_ms: u64) -> u64 {
    estimate_ms + estimate_ms / 4 + JITTER_MS
}
