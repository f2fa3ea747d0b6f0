//! The time span of a call. Callers and responders run their own timers, which may fire shortly
//! before the broker's.

use crate::ids::Millis;

/// When a call arrived, and when its caller stops waiting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// When the broker accepted the call.
    pub arrived_at: Millis,
    /// When the call times out.
    pub deadline: Millis,
}

impl Timing {
    /// Whether a call that ends at `now` has used up its time. A client's timer ends it with a
    /// cancellation or an error just before the deadline.
    #[must_use]
    pub fn is_out_of_time(self, now: Millis) -> bool {
        now + (self.timeout_ms() / 10).min(50) >= self.deadline
    }

    /// The latest time at which a refusal still reaches the caller before its own timer fires.
    pub(super) fn last_refusal(self) -> Millis {
        self.deadline.saturating_sub((self.timeout_ms() / 10).clamp(100, 500))
    }

    /// Returns the time from the arrival to the deadline, in milliseconds.
    #[must_use]
    pub fn timeout_ms(self) -> u64 {
        self.deadline.saturating_sub(self.arrived_at)
    }
}
