//! [`Meter`]: counts the deliveries of a group or lane against its rate limit.
//!
//! It uses the generic cell rate algorithm (GCRA). For N deliveries per period T, the interval is
//! 1.01 T/N. The tolerance is T/100, plus one interval for each delivery of the burst.
//!
//! A fetch of several messages may also use the allowance that has accumulated since the last
//! delivery. GCRA alone would then allow too many deliveries in the period that begins with this
//! batch, so the meter also counts the deliveries in each such span.

use std::collections::{BTreeSet, VecDeque};

use crate::controls::{Limits, Pause};
use crate::dispatch::select::limits::{NEVER, all_limits};
use crate::group::Group;
use crate::ids::Millis;
use crate::queue::Queue;
use crate::queue::rate::Rate;

/// The state of one rate limit.
#[derive(Debug)]
struct Gcra {
    rate: Rate,
    burst: u32,
    /// The theoretical time of the next delivery, in units of 1/(100 N) ms. In these units the
    /// interval and the tolerance are integers.
    due: u128,
    /// Unused deliveries that the last fetch may still take.
    saved: u32,
    /// The total number of deliveries.
    delivered: u64,
    /// The spans that began with a batch, oldest first. Their ends are rounded up to T/100, so
    /// there are about 100 at most.
    spans: VecDeque<Span>,
}

/// The period T that starts with a batch.
#[derive(Debug, Clone, Copy)]
struct Span {
    /// The first millisecond after it.
    end: Millis,
    /// The number of deliveries before it.
    delivered: u64,
}

impl Gcra {
    /// Creates the state. A limit that was in force at startup begins exhausted, including its
    /// burst, because it may have been used up just before.
    fn new(rate: Rate, burst: u32, start: &InitialRates) -> Gcra {
        let mut gcra = Gcra { rate, burst, due: 0, saved: 0, delivered: 0, spans: VecDeque::new() };
        if start.rates.contains(&(rate.count, rate.span_ms)) {
            gcra.due = gcra.time(start.at) + gcra.interval() + gcra.tolerance();
        }
        gcra
    }

    /// Converts milliseconds to the unit of `due`.
    fn time(&self, ms: Millis) -> u128 {
        u128::from(ms) * 100 * u128::from(self.rate.count)
    }

    /// Returns the time between two deliveries.
    fn interval(&self) -> u128 {
        101 * u128::from(self.rate.span_ms)
    }

    /// Returns how far a delivery may precede its theoretical time.
    fn tolerance(&self) -> u128 {
        u128::from(self.rate.span_ms) * u128::from(self.rate.count)
            + u128::from(self.burst) * self.interval()
    }

    /// Returns the first millisecond strictly after a time. Two clock readings that differ by T may
    /// be less than T apart, so the same millisecond is too early.
    fn after(&self, time: u128) -> Millis {
        Millis::try_from(time / self.time(1) + 1).unwrap_or(NEVER)
    }

    /// Returns the time of the next delivery, ignoring saved ones.
    fn next_at(&self) -> Millis {
        self.due.checked_sub(self.tolerance()).map_or(0, |earliest| self.after(earliest))
    }

    /// Returns the time from which the next delivery is allowed.
    fn allows_at(&self) -> Millis {
        let most = u64::from(self.rate.count) + u64::from(self.burst);
        let full =
            self.spans.iter().take_while(|span| self.delivered - span.delivered >= most).last();
        full.map_or(0, |span| span.end).max(if self.saved > 0 { 0 } else { self.next_at() })
    }

    /// Counts a delivery, and saves unused allowance for up to `room` further messages.
    fn count(&mut self, start: &InitialRates, now: Millis, room: u32) {
        let is_saved = now < self.next_at();
        let saved = if is_saved {
            u128::from(self.saved.saturating_sub(1))
        } else {
            let unused = self
                .time(now)
                .saturating_sub(self.due.max(self.time(start.first_batch_at.unwrap_or(now))));
            self.due = self.due.max(self.time(now)) + self.interval();
            u128::from(self.saved) + unused / self.interval()
        };
        self.saved = u32::try_from(saved).unwrap_or(u32::MAX).min(room).min(self.rate.count - 1);
        while self.spans.front().is_some_and(|span| span.end <= now) {
            self.spans.pop_front();
        }

        if is_saved || self.saved > 0 {
            let end = now
                .saturating_add(self.rate.span_ms + 1)
                .checked_next_multiple_of(self.rate.span_ms.div_ceil(100))
                .unwrap_or(NEVER);
            if self.spans.back().is_none_or(|span| span.end < end) {
                self.spans.push_back(Span { end, delivered: self.delivered });
            }
        }
        self.delivered += 1;
    }
}

/// The starting conditions of a group's meters, which cannot know about earlier deliveries.
#[derive(Debug, Default)]
pub(crate) struct InitialRates {
    /// When this dispatch began.
    at: Millis,
    /// The rate limits that were in force then. Each waits one interval, because the deliveries of
    /// an earlier dispatch are unknown.
    rates: BTreeSet<(u32, u64)>,
    /// When a fetch first asked for a batch. Until then lanes drop their meters early, so no
    /// earlier time counts as unused.
    first_batch_at: Option<Millis>,
}

impl InitialRates {
    /// Records the rate limits that are in force for a group at the time `at`.
    pub(crate) fn new(queue: &Queue, group: &Group, at: Millis) -> InitialRates {
        let rates = all_limits(queue, group)
            .filter_map(|limits| limits.rate)
            .map(|rate| (rate.count, rate.span_ms))
            .collect();
        InitialRates { at, rates, first_batch_at: None }
    }

    /// Records that a fetch can take several messages.
    pub(crate) fn note_batch(&mut self, now: Millis) {
        self.first_batch_at.get_or_insert(now);
    }
}

/// Counts the deliveries of a group or lane against its rate limit. Changing the limit or burst
/// resets it.
#[derive(Debug, Default)]
pub(crate) struct Meter(Option<Box<Gcra>>);

impl Meter {
    /// Returns the time from which the rate limit allows the next delivery.
    #[inline]
    pub(crate) fn allows_at(&self, limits: Limits, start: &InitialRates) -> Millis {
        let Some(rate) = limits.rate else { return 0 };
        match self.0.as_deref() {
            Some(gcra) if (gcra.rate, gcra.burst) == (rate, limits.burst) => gcra.allows_at(),
            _ => Gcra::new(rate, limits.burst, start).allows_at(),
        }
    }

    /// Returns the time from which both the rate limit and the pause allow the next delivery.
    #[inline]
    pub(crate) fn opens_at(&self, limits: Limits, pause: Pause, start: &InitialRates) -> Millis {
        self.allows_at(limits, start).max(pause.0)
    }

    /// Counts a delivery, if there is a rate limit. `room` is the number of further messages that
    /// its fetch can take, or 0 for a subscription.
    pub(crate) fn count(&mut self, limits: Limits, start: &InitialRates, now: Millis, room: u32) {
        let Some(rate) = limits.rate else { return };
        self.0.take_if(|gcra| (gcra.rate, gcra.burst) != (rate, limits.burst));
        self.0
            .get_or_insert_with(|| Box::new(Gcra::new(rate, limits.burst, start)))
            .count(start, now, room);
    }

    /// Returns the time from which the counted deliveries no longer have any effect.
    pub(crate) fn recovers_at(&self, start: &InitialRates) -> Millis {
        let Some(gcra) = self.0.as_deref() else { return 0 };
        // After N intervals the unused allowance has reached its maximum, and all spans have ended.
        let unused = if start.first_batch_at.is_some() {
            (u128::from(gcra.rate.count) + 1) * gcra.interval()
        } else {
            0
        };
        gcra.after(gcra.due + unused).max(gcra.spans.back().map_or(0, |span| span.end))
    }
}
