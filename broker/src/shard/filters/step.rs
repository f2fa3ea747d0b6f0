//! How much filters may do in one turn of the shard. An evaluation has a bound of its own, but may cost a thousand times more than another
//! one. So a step also ends by the clock.

use std::time::{Duration, Instant};

use crate::runtime;

const TIME_MAX: Duration = Duration::from_millis(4);
const MESSAGES_MAX: usize = 16_384;
const BYTES_MAX: usize = 8 << 20;

/// What was done in this turn.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Work {
    time: Duration,
    messages: usize,
    bytes: usize,
}

/// Work that goes on.
#[derive(Debug)]
pub(super) struct Step {
    work: Work,
    began: Instant,
}

impl Work {
    /// Goes on with the work of this turn.
    pub(super) fn resume(self) -> Step {
        Step { work: self, began: runtime::now() }
    }

    pub(super) fn is_enough(self) -> bool {
        self.messages >= MESSAGES_MAX || self.bytes >= BYTES_MAX || self.time >= TIME_MAX
    }
}

impl Step {
    /// Counts a message that was read.
    pub(super) fn count(&mut self, bytes: usize) {
        self.work.messages += 1;
        self.work.bytes += bytes;
    }

    /// The work of this turn so far.
    pub(super) fn work(&self) -> Work {
        Work { time: self.work.time + runtime::since(self.began), ..self.work }
    }
}
