//! Rate limits, limits in flight and pauses of groups and lanes.
//!
//! The settings are in [`controls`](crate::controls). Rates use the generic cell rate algorithm (GCRA), with the interval 1.01 T/N and the
//! tolerance T/100 for N deliveries in the time T.

use std::collections::BTreeSet;

use crate::controls::{Limits, Pause};
use crate::group::Group;
use crate::ids::Millis;
use crate::queue::Queue;
use crate::rate::Rate;

/// A time that never comes.
pub(crate) const NEVER: Millis = Millis::MAX;

/// If a rate went unused for lack of consumers, they count as scarce for this many times as long.
const SCARCE_TIMES: Millis = 4;

/// The upper bound of that time.
const SCARCE_MS_MAX: Millis = 600_000;

/// The GCRA state of one rate.
#[derive(Debug, Clone, Copy)]
struct Gcra {
    rate: Rate,
    /// The theoretical time of the next delivery. It counts in 1/(100 N) ms, in which interval and tolerance are whole numbers.
    due: u128,
}

impl Gcra {
    /// The state of an unused rate.
    fn rested(rate: Rate) -> Gcra {
        Gcra { rate, due: 0 }
    }

    /// The state of a rate that may have been exhausted just before `at`.
    fn exhausted(rate: Rate, at: Millis) -> Gcra {
        let gcra = Gcra::rested(rate);
        Gcra { rate, due: u128::from(at) * gcra.per_ms() + gcra.interval() + gcra.tolerance() }
    }

    fn per_ms(self) -> u128 {
        100 * u128::from(self.rate.count)
    }

    fn interval(self) -> u128 {
        101 * u128::from(self.rate.span_ms)
    }

    fn tolerance(self) -> u128 {
        u128::from(self.rate.span_ms) * u128::from(self.rate.count)
    }

    /// The first millisecond after a time. Two readings of the clock that differ by T may be less than T apart, so "at" is too early.
    fn after(self, time: u128) -> Millis {
        Millis::try_from(time / self.per_ms() + 1).unwrap_or(NEVER)
    }
}

/// The rates that were in force when this dispatch began. Each waits one interval, since nobody knows what an earlier one delivered.
#[derive(Debug, Default)]
pub(crate) struct InitialRates {
    at: Millis,
    rates: BTreeSet<(u32, u64)>,
}

impl InitialRates {
    pub(crate) fn new(queue: &Queue, group: &Group, at: Millis) -> InitialRates {
        InitialRates {
            at,
            rates: all_limits(queue, group).filter_map(|limits| limits.rate).map(|rate| (rate.count, rate.span_ms)).collect(),
        }
    }
}

/// The limits of a group, those of its lanes, and those of each lane that has an exception.
pub(crate) fn all_limits<'a>(queue: &'a Queue, group: &'a Group) -> impl Iterator<Item = Limits> + 'a {
    let rules = queue.rules(group);
    let exceptions = queue.controls.lanes.keys().chain(group.controls.lanes.keys()).map(move |lane| rules.lane_limits(*lane));
    [rules.limits(), rules.usual_lane_limits()].into_iter().chain(exceptions)
}

/// Whether this many leases leave room for one more.
#[inline]
pub(crate) fn has_room(max_in_flight: u64, in_flight: u64) -> bool {
    max_in_flight == 0 || in_flight < max_in_flight
}

/// Counts the deliveries of a group or lane against its rate. A changed rate resets it.
#[derive(Debug, Default)]
pub(crate) struct Meter(Option<Box<Gcra>>);

impl Meter {
    fn gcra(&self, rate: Rate, start: &InitialRates) -> Gcra {
        match self.0.as_deref() {
            Some(gcra) if gcra.rate == rate => *gcra,
            _ if start.rates.contains(&(rate.count, rate.span_ms)) => Gcra::exhausted(rate, start.at),
            _ => Gcra::rested(rate),
        }
    }

    /// The time from which a rate allows the next delivery.
    pub(crate) fn allows_at(&self, rate: Rate, start: &InitialRates) -> Millis {
        let gcra = self.gcra(rate, start);
        gcra.due.checked_sub(gcra.tolerance()).map_or(0, |earliest| gcra.after(earliest))
    }

    /// The time from which neither a rate nor a pause stops the next delivery.
    #[inline]
    pub(crate) fn opens_at(&self, limits: Limits, pause: Pause, start: &InitialRates) -> Millis {
        limits.rate.map_or(0, |rate| self.allows_at(rate, start)).max(pause.0)
    }

    /// Counts a delivery.
    pub(crate) fn count(&mut self, rate: Rate, start: &InitialRates, now: Millis) {
        let mut gcra = self.gcra(rate, start);
        gcra.due = gcra.due.max(u128::from(now) * gcra.per_ms()) + gcra.interval();
        **self.0.get_or_insert_with(|| Box::new(gcra)) = gcra;
    }

    /// The time from which the deliveries that it has counted make no difference.
    pub(crate) fn recovers_at(&self) -> Millis {
        self.0.as_deref().map_or(0, |gcra| gcra.after(gcra.due))
    }
}

/// Whether the rate of a group holds its messages back, or a lack of consumers. Lanes share what is scarce (`choice.rs`).
///
/// A group cannot see how many workers are free. It sees whether they take what the rate allows.
#[derive(Debug, Default)]
pub(crate) struct Bottleneck {
    /// The rate of the last delivery that had one.
    rate: Option<Rate>,
    /// The time from which the consumers have let a whole delivery of that rate go unused.
    unused_from: Millis,
    /// Since they last did so, a delivery has used the rate up.
    is_used_up: bool,
    /// The last delivery was ranked by the rate and went to a lane with messages in flight, so it may have taken the last consumer.
    was_further: bool,
    consumers_scarce_until: Millis,
}

impl Bottleneck {
    /// Whether this rate is the bottleneck.
    #[inline]
    pub(crate) fn is_rate(&self, rate: Option<Rate>, now: Millis) -> bool {
        self.is_used_up && self.rate == rate && (self.consumers_scarce_until..self.unused_from).contains(&now)
    }

    /// Records a delivery, after which the rate allows the next one at `allows_at`. Its message came at `arrived`, and its lane had
    /// `in_flight` others.
    pub(crate) fn count(&mut self, rate: Rate, allows_at: Millis, arrived: Millis, in_flight: u32, now: Millis) {
        if self.rate != Some(rate) {
            *self = Bottleneck { rate: Some(rate), ..Bottleneck::default() };
        }
        let is_further = in_flight > 0 && self.is_rate(Some(rate), now);
        if std::mem::replace(&mut self.was_further, is_further) {
            let unused_ms = now.saturating_sub(self.unused_from.max(arrived));
            self.consumers_scarce_until = now + unused_ms.saturating_mul(SCARCE_TIMES).min(SCARCE_MS_MAX);
        }
        self.is_used_up = allows_at > now || (self.is_used_up && now < self.unused_from);
        self.unused_from = allows_at.saturating_add(rate.span_ms.div_ceil(rate.count.into())).saturating_add(rate.span_ms / 100);
    }
}
