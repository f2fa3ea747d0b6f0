//! [`Rules`] resolves the effective options, limits and pauses of a group and its lanes.
//!
//! The narrowest setting wins: the lane in the group, the lane in the queue, the group, the queue.
//! A pause of any of them stops deliveries.

use std::sync::LazyLock;

use super::{Controls, OwnLimits, Pause};
use crate::group::Group;
use crate::ids::Millis;
use crate::options::QueueOptions;
use crate::queue::Queue;
use crate::queue::rate::Rate;

/// The effective limits of a group or a lane.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Limits {
    /// The maximum number of leases, or 0 for no limit.
    pub max_in_flight: u64,
    /// The delivery rate limit.
    pub rate: Option<Rate>,
    /// The number of deliveries allowed per period beyond the rate limit. Ignored without a rate
    /// limit.
    pub burst: u32,
}

impl Limits {
    fn under(self, own: OwnLimits) -> Limits {
        Limits {
            max_in_flight: own.max_in_flight.unwrap_or(self.max_in_flight),
            rate: own.rate.unwrap_or(self.rate),
            burst: own.burst.unwrap_or(self.burst),
        }
    }

    /// Whether any limit is set.
    #[must_use]
    pub fn limit_anything(self) -> bool {
        self.max_in_flight != 0 || self.rate.is_some()
    }
}

/// The effective settings of one group.
#[derive(Debug, Clone, Copy)]
pub struct Rules<'a> {
    options: &'a QueueOptions,
    queue: &'a Controls,
    group: &'a Controls,
}

impl Queue {
    /// Returns the effective settings of one of the queue's groups.
    #[must_use]
    #[inline]
    pub fn rules<'a>(&'a self, group: &'a Group) -> Rules<'a> {
        Rules { options: &self.options, queue: &self.controls, group: &group.controls }
    }

    /// Returns the effective settings of a group without overrides.
    #[must_use]
    pub fn usual_rules(&self) -> Rules<'_> {
        static NONE: LazyLock<Controls> = LazyLock::new(Controls::default);
        Rules { options: &self.options, queue: &self.controls, group: &NONE }
    }
}

impl Rules<'_> {
    /// Returns the limits of the whole group.
    #[must_use]
    pub fn limits(self) -> Limits {
        Limits {
            max_in_flight: self.options.max_in_flight,
            rate: self.options.rate,
            burst: self.options.burst,
        }
        .under(self.group.options.limits)
    }

    /// Returns the limits of a lane without an exception.
    #[must_use]
    pub fn usual_lane_limits(self) -> Limits {
        Limits {
            max_in_flight: self.options.lane_max_in_flight,
            rate: self.options.lane_rate,
            burst: self.options.lane_burst,
        }
        .under(self.group.options.lane_limits)
    }

    /// Returns the limits of a lane, given the hash of its name.
    #[must_use]
    pub fn lane_limits(self, lane: u64) -> Limits {
        let exceptions =
            [self.queue, self.group].into_iter().filter_map(|controls| controls.lanes.get(&lane));
        exceptions
            .fold(self.usual_lane_limits(), |limits, exception| limits.under(exception.limits))
    }

    /// Returns the pause of the whole group: its own or the queue's, whichever ends later.
    #[must_use]
    pub fn pause(self) -> Pause {
        self.queue.pause.max(self.group.pause)
    }

    /// Returns the pause of one lane, ignoring any pause of the whole group.
    #[must_use]
    pub fn lane_pause(self, lane: u64) -> Pause {
        let exceptions =
            [self.queue, self.group].into_iter().filter_map(|controls| controls.lanes.get(&lane));
        exceptions.map(|exception| exception.pause).max().unwrap_or_default()
    }

    /// Whether the group or one of its lanes has a limit, or a lane has a pause.
    #[must_use]
    pub fn limits_anything(self, now: Millis) -> bool {
        let mut exceptions = self.queue.lanes.values().chain(self.group.lanes.values());
        self.limits().limit_anything()
            || self.usual_lane_limits().limit_anything()
            || exceptions.any(|exception| exception.is_in_force(now))
    }

    /// Returns the number of deliveries after which `on_failure` applies.
    #[must_use]
    pub fn max_deliveries(self) -> u32 {
        self.group.options.max_deliveries.unwrap_or(self.options.max_deliveries)
    }

    /// Returns the lease duration for consumers that do not choose one.
    #[must_use]
    pub fn visibility_timeout_ms(self) -> u64 {
        self.group.options.visibility_timeout_ms.unwrap_or(self.options.visibility_timeout_ms)
    }

    /// Returns the initial and the maximum retry delay, in milliseconds.
    #[must_use]
    pub fn retry_backoff_ms(self) -> (u64, u64) {
        self.group
            .options
            .retry_backoff_ms
            .unwrap_or((self.options.retry_backoff_first_ms, self.options.retry_backoff_max_ms))
    }

    /// Returns the retry delay after `attempts` failed attempts. It doubles up to the maximum, and
    /// jitter subtracts up to a quarter. `jitter` must be a hash, so that all replicas agree.
    #[must_use]
    pub fn backoff_ms(self, attempts: u32, jitter: u64) -> u64 {
        let (first, max) = self.retry_backoff_ms();
        let doublings = attempts.saturating_sub(1).min(40);
        let full = first.saturating_mul(1 << doublings).min(max.max(first));
        full - jitter % (full / 4 + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controls::GroupOptions;

    #[test]
    fn backoff_doubles_to_its_maximum_less_a_quarter_of_jitter() {
        let options = &QueueOptions::frozen();
        let none = &Controls::default();
        let rules = Rules { options, queue: none, group: none };
        for (attempts, full) in
            [(1, 1_000), (2, 2_000), (3, 4_000), (7, 60_000), (4_000_000, 60_000)]
        {
            assert_eq!(rules.backoff_ms(attempts, 0), full);
            let jittered = rules.backoff_ms(attempts, u64::MAX);
            assert!(jittered <= full && jittered >= full - full / 4, "{attempts}: {jittered}");
        }
        let own = Controls {
            options: GroupOptions { retry_backoff_ms: Some((0, 0)), ..GroupOptions::default() },
            ..Controls::default()
        };
        assert_eq!(Rules { group: &own, ..rules }.backoff_ms(3, 9), 0);
    }
}
