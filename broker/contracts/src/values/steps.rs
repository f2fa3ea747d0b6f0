//! The cost budget, in steps, that bounds the work and the memory for one payload or for compiling
//! expressions.
//!
//! A step is a few nanoseconds of work, or a few bytes of memory. Steps are counted instead of
//! timed, so every node reaches the same result.

use super::{Evaluated, EvaluationError};

/// Steps that every payload gets.
pub(crate) const STEPS_BASE: u64 = 20_000;

/// Further steps for each byte of the payload.
const STEPS_PER_BYTE: u64 = 100;

/// The maximum steps for the rules of one payload, which the publisher's connection evaluates.
const RULES_STEPS_MAX: u64 = 10_000_000;

/// The maximum steps for a filter on one payload. It is lower because the shard evaluates filters,
/// and all clients wait for it.
const FILTER_STEPS_MAX: u64 = 1_000_000;

/// The steps that are left. When they are used up, every further charge fails too.
#[derive(Debug)]
pub(crate) struct Steps(u64);

impl Steps {
    pub(crate) fn new(steps: u64) -> Steps {
        Steps(steps)
    }

    #[inline]
    pub(crate) fn for_rules(payload: &[u8]) -> Steps {
        Steps((STEPS_BASE + STEPS_PER_BYTE * payload.len() as u64).min(RULES_STEPS_MAX))
    }

    #[inline]
    pub(crate) fn for_filter(payload: &[u8]) -> Steps {
        Steps(Steps::for_rules(payload).0.min(FILTER_STEPS_MAX))
    }

    pub(crate) fn left(&self) -> u64 {
        self.0
    }

    #[inline]
    pub(crate) fn charge(&mut self, steps: usize) -> Evaluated<()> {
        let left = self.0.checked_sub(steps as u64);
        self.0 = left.unwrap_or(0);
        left.map(drop).ok_or(EvaluationError::TooManySteps)
    }

    /// Charges for bytes that are compared or searched in bulk.
    #[inline]
    pub(crate) fn compare(&mut self, bytes: usize) -> Evaluated<()> {
        self.charge(bytes / 16)
    }

    /// Charges for bytes that are examined one by one.
    #[inline]
    pub(crate) fn inspect(&mut self, bytes: usize) -> Evaluated<()> {
        self.charge(bytes / 2)
    }

    /// Charges for a new string of this length. Call it before allocating the string.
    #[inline]
    pub(crate) fn allocate(&mut self, bytes: usize) -> Evaluated<()> {
        self.charge(8 + bytes / 2)
    }

    /// Charges for storing elements in a list or a map.
    #[inline]
    pub(crate) fn hold(&mut self, elements: usize) -> Evaluated<()> {
        self.charge(elements.saturating_mul(12))
    }

    /// Charges for sorting elements whose keys total `bytes` bytes.
    pub(crate) fn sort(&mut self, elements: usize, bytes: usize) -> Evaluated<()> {
        self.charge((elements + bytes / 16).saturating_mul(elements.max(1).ilog2() as usize + 1))
    }
}
