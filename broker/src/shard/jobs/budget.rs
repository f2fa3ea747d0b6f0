//! The budget for background work in one turn: messages read, their bytes, and time. Time counts
//! because one filter evaluation may cost a thousand times more than another.

use std::time::{Duration, Instant};

use crate::runtime;

const TIME_MAX: Duration = Duration::from_millis(4);
const MESSAGES_MAX: usize = 16_384;
const BYTES_MAX: usize = 8 << 20;

/// The number of messages that are settled in the time that reading one takes.
const UNREAD_PER_READ: u64 = 16;

/// The number of messages after which a job yields to other commands, even with budget left. They
/// take about a millisecond.
const STEP_MESSAGES_MAX: usize = 1_000;

/// The resources used in this turn.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::shard) struct Budget {
    time: Duration,
    messages: usize,
    bytes: usize,
}

/// Measures a step that is running.
#[derive(Debug)]
pub(in crate::shard) struct Meter {
    used: Budget,
    messages_before: usize,
    began: Instant,
}

impl Budget {
    /// Begins a step with the remaining budget.
    pub(in crate::shard) fn meter(self) -> Meter {
        Meter { used: self, messages_before: self.messages, began: runtime::now() }
    }

    /// Ends a step. A step that ran inside of it is not counted twice.
    pub(in crate::shard) fn charge(&mut self, meter: &Meter) {
        let Budget { time, messages, bytes } = meter.total();
        *self = Budget {
            time: time.max(self.time),
            messages: messages.max(self.messages),
            bytes: bytes.max(self.bytes),
        };
    }

    pub(in crate::shard) fn is_spent(self) -> bool {
        self.messages >= MESSAGES_MAX || self.bytes >= BYTES_MAX || self.time >= TIME_MAX
    }
}

impl Meter {
    /// Counts a message that was read.
    pub(in crate::shard) fn count(&mut self, bytes: usize) {
        self.used.messages += 1;
        self.used.bytes += bytes;
    }

    /// Counts a run of messages that are settled without being read.
    pub(in crate::shard) fn count_unread(&mut self, messages: u64) {
        self.used.messages +=
            usize::try_from(messages.div_ceil(UNREAD_PER_READ)).unwrap_or(MESSAGES_MAX);
    }

    pub(in crate::shard) fn is_spent(&self) -> bool {
        self.total().is_spent()
    }

    /// Whether a job that can continue in the next turn should end its step.
    pub(in crate::shard) fn should_yield(&self) -> bool {
        self.used.messages - self.messages_before >= STEP_MESSAGES_MAX || self.is_spent()
    }

    fn total(&self) -> Budget {
        Budget { time: self.used.time + runtime::since(self.began), ..self.used }
    }
}
