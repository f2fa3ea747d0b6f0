//! Operator controls on a queue or group: pauses, per-group option overrides and per-lane
//! overrides.
//!
//! These settings are independent of leases and deliveries. `rules.rs` resolves which one applies,
//! and `stored.rs` encodes them.

mod rules;
mod stored;

use std::collections::BTreeMap;

use crate::ids::Millis;
use crate::queue::rate::Rate;
use crate::stored::key_hash;

pub use rules::{Limits, Rules};

/// The maximum number of lanes of one queue or group that have an exception or a pause.
pub const LANE_EXCEPTIONS_MAX: usize = 1_000;

/// The logical time until which deliveries stop. The default is no pause.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pause(pub Millis);

impl Pause {
    /// Only an operator ends this pause.
    pub const UNTIL_RESUMED: Pause = Pause(Millis::MAX);

    /// Whether it stops deliveries at `now`.
    #[must_use]
    #[inline]
    pub fn holds(self, now: Millis) -> bool {
        now < self.0
    }
}

/// Limits that override those of the wider scope. A field that is `None` inherits its value.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct OwnLimits {
    /// The maximum number of leases, or 0 for no limit.
    pub max_in_flight: Option<u64>,
    /// The delivery rate limit. `Some(None)` removes the inherited limit.
    pub rate: Option<Option<Rate>>,
    /// The number of deliveries allowed beyond the rate limit.
    pub burst: Option<u32>,
}

/// The options in which a group overrides its queue. A field that is `None` inherits its value.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct GroupOptions {
    /// The limits of the whole group.
    pub limits: OwnLimits,
    /// The limits of each of its lanes.
    pub lane_limits: OwnLimits,
    /// The number of deliveries after which `on_failure` applies.
    pub max_deliveries: Option<u32>,
    /// The initial and the maximum retry delay, in milliseconds.
    pub retry_backoff_ms: Option<(u64, u64)>,
    /// How long a lease lasts.
    pub visibility_timeout_ms: Option<u64>,
}

/// The overrides for one lane.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LaneException {
    /// The lane's name, or an empty string for the unnamed lane.
    pub name: String,
    /// Its limits.
    pub limits: OwnLimits,
    /// Its pause.
    pub pause: Pause,
}

/// The controls of a group, or those of a queue, which apply to all its groups.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Controls {
    /// The pause of all lanes.
    pub pause: Pause,
    /// A group's option overrides. Unused for a queue.
    pub options: GroupOptions,
    /// The exceptions, by the hash of the lane's name.
    pub lanes: BTreeMap<u64, LaneException>,
}

/// One change of [`Controls`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Control {
    /// Replaces the pause.
    Pause(Pause),
    /// Replaces the group's option overrides.
    Options(GroupOptions),
    /// Replaces the exception of a lane.
    Lane(LaneException),
}

impl Controls {
    /// Applies a change, and drops expired pauses and empty exceptions.
    pub(crate) fn change(&mut self, now: Millis, control: Control) {
        match control {
            Control::Pause(pause) => self.pause = pause,
            Control::Options(options) => self.options = options,
            Control::Lane(lane) => {
                self.lanes.insert(key_hash(&lane.name), lane);
            }
        }
        if !self.pause.holds(now) {
            self.pause = Pause::default();
        }
        self.lanes.retain(|_, lane| lane.is_in_force(now));
    }
}

impl LaneException {
    /// Whether the exception has any effect at `now`.
    #[must_use]
    pub fn is_in_force(&self, now: Millis) -> bool {
        self.pause.holds(now) || self.limits != OwnLimits::default()
    }
}
