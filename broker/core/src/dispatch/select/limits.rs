//! Enforces group and lane limits, and reports which limit is blocking a group.
//!
//! The settings are in [`controls`](crate::controls). `meter.rs` counts deliveries against a rate.

use crate::controls::Limits;
use crate::group::Group;
use crate::ids::Millis;
use crate::queue::Queue;
use crate::queue::rate::Rate;

/// A time that is never reached.
pub(crate) const NEVER: Millis = Millis::MAX;

/// If a rate limit went unused for lack of consumers, they count as scarce for this multiple of the
/// unused time.
const SCARCE_TIMES: Millis = 4;

/// The upper bound of that time.
const SCARCE_MS_MAX: Millis = 600_000;

/// Returns the limits of a group, the default limits of its lanes, and those of each lane that has
/// an exception.
pub(crate) fn all_limits<'a>(
    queue: &'a Queue,
    group: &'a Group,
) -> impl Iterator<Item = Limits> + 'a {
    let rules = queue.rules(group);
    let exceptions = queue
        .controls
        .lanes
        .keys()
        .chain(group.controls.lanes.keys())
        .map(move |lane| rules.lane_limits(*lane));
    [rules.limits(), rules.usual_lane_limits()].into_iter().chain(exceptions)
}

/// Whether the in-flight limit allows another lease.
#[inline]
pub(crate) fn has_room(max_in_flight: u64, in_flight: u64) -> bool {
    max_in_flight == 0 || in_flight < max_in_flight
}

/// Estimates whether a group is limited by its rate limit or by a lack of consumers. Lanes share
/// the scarce resource fairly (`choice.rs`).
///
/// A group cannot see how many workers are free, only whether they take all the deliveries that the
/// rate limit allows.
#[derive(Debug, Default)]
pub(crate) struct Bottleneck {
    /// The rate limit at the last rate-limited delivery.
    rate: Option<Rate>,
    /// The time from which the consumers will have left a whole allowed delivery unused.
    unused_from: Millis,
    /// Whether a delivery has exhausted the rate limit since one was last left unused.
    is_used_up: bool,
    /// The last delivery was ranked by the rate and went to a lane with messages in flight, so it
    /// may have taken the last consumer.
    was_further: bool,
    consumers_scarce_until: Millis,
}

impl Bottleneck {
    /// Whether this rate limit is the bottleneck.
    #[inline]
    pub(crate) fn is_rate(&self, rate: Option<Rate>, now: Millis) -> bool {
        self.is_used_up
            && self.rate == rate
            && (self.consumers_scarce_until..self.unused_from).contains(&now)
    }

    /// Records a delivery, after which the rate limit allows the next one at `allows_at`. Its
    /// message arrived at `arrived`, and its lane had `in_flight` other leases.
    pub(crate) fn count(
        &mut self,
        rate: Rate,
        allows_at: Millis,
        arrived: Millis,
        in_flight: u32,
        now: Millis,
    ) {
        if self.rate != Some(rate) {
            *self = Bottleneck { rate: Some(rate), ..Bottleneck::default() };
        }
        let is_further = in_flight > 0 && self.is_rate(Some(rate), now);
        if std::mem::replace(&mut self.was_further, is_further) {
            let unused_ms = now.saturating_sub(self.unused_from.max(arrived));
            self.consumers_scarce_until =
                now + unused_ms.saturating_mul(SCARCE_TIMES).min(SCARCE_MS_MAX);
        }
        self.is_used_up = allows_at > now || (self.is_used_up && now < self.unused_from);
        self.unused_from = allows_at
            .saturating_add(rate.span_ms.div_ceil(rate.count.into()))
            .saturating_add(rate.span_ms / 100);
    }
}
