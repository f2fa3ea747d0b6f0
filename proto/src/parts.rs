//! Fan-in limits, header names and helpers that count the outcomes in [`Parts::ended`].

use crate::wire::Parts;

/// The maximum number of parts in a fan-in set.
pub const PARTS_MAX: u32 = 100_000;

/// The header that records how many parts there were. The names of the other three begin with it.
pub const COUNT_HEADER: &str = "qwerq-parts";

/// The header that records how many parts were acknowledged.
pub const ACKNOWLEDGED_HEADER: &str = "qwerq-parts-acknowledged";

/// The header that records how many parts became dead letters, were dropped or expired.
pub const FAILED_HEADER: &str = "qwerq-parts-failed";

/// The header that records how many parts had not ended at the deadline.
pub const MISSING_HEADER: &str = "qwerq-parts-missing";

impl Parts {
    /// Returns how many parts were acknowledged.
    #[must_use]
    pub fn acknowledged(&self) -> u32 {
        self.ended.iter().map(|byte| (byte & 0x55).count_ones()).sum()
    }

    /// Returns how many parts have failed.
    #[must_use]
    pub fn failed(&self) -> u32 {
        self.ended.iter().map(|byte| (byte & 0xaa).count_ones()).sum()
    }

    /// Returns how many parts have not ended.
    #[must_use]
    pub fn missing(&self) -> u32 {
        self.count.saturating_sub(self.acknowledged() + self.failed())
    }

    /// Whether the waiting message becomes a dead letter if it becomes due now.
    #[must_use]
    pub fn is_unmet(&self) -> bool {
        self.require_success && self.acknowledged() < self.count
    }

    /// Returns a summary such as `63 of 100 parts have ended, 2 of them failed`.
    #[must_use]
    pub fn summary(&self) -> String {
        let ended = format!("{} of {} parts have ended", self.count - self.missing(), self.count);
        if self.failed() == 0 {
            ended
        } else {
            format!("{ended}, {} of them failed", self.failed())
        }
    }
}
