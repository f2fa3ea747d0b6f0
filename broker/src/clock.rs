//! The two clocks of a shard. The core counts in logical time. Logical time never goes back,
//! includes the time that the machine sleeps, and ignores steps of the wall clock. So a wrong wall
//! clock ends no lease and lets no message expire. Users give and see wall-clock times.
//!
//! The clock records each change of the offset between the two, so that it can convert in both
//! directions. The state stores the offsets for the next run of the broker. In a cluster, a new
//! leader gets its starting time from `cluster/time/`.

use std::time::Duration;

use qwerq_core::{Millis, State};

use crate::runtime;

/// The smallest change of the offset that counts as a clock step. Reading two clocks takes less,
/// and a gradual correction moves both clocks.
pub(crate) const STEP_MS: u64 = 100;

/// The smallest difference at which the clocks of two nodes disagree. A network delay within the
/// leader lease stays below it.
pub(crate) const SKEW_MS: u64 = 2_000;

/// The smallest jump of the wall clock that `status` reports.
const LARGE_STEP_MS: u64 = 10_000;

/// How long `status` keeps reporting such a jump.
const STEP_REPORTED_FOR_MS: u64 = 24 * 60 * 60 * 1_000;

/// A wait does not count the time that the machine sleeps, so the shard reads the logical clock at
/// least this often.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The source of a new leader's logical time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StartTime {
    /// The cluster's current logical time.
    Logical(Millis),
    /// The current wall-clock time, if no node knows the logical time.
    Wall(Millis),
}

/// Provides logical time, and converts between it and wall-clock time.
#[derive(Debug, Clone)]
pub(crate) struct Clock {
    /// The steady clock's reading at logical time `base`.
    started: Duration,
    base: Millis,
    /// The offsets of the wall clock, sorted by logical time. Each entry holds a time, and how many
    /// milliseconds the wall clock was ahead from then on. The entries cover all times.
    ahead: Vec<(Millis, i64)>,
    /// How far the wall clocks of a cluster's majority are ahead of logical time, if they
    /// contradict this node's.
    majority_ahead: Option<i64>,
    /// The last offset that this run has observed. The first one may differ from the stored offset
    /// although nobody has set the clock.
    observed_ahead: i64,
    /// The logical time and the size of this run's last large step.
    large_step: Option<(Millis, i64)>,
}

impl Clock {
    /// Continues after the last recorded time, with the last recorded offset.
    pub(crate) fn after(state: &State) -> Clock {
        Clock::starting(state.clock(), state.wall_clock(), wall_clock())
    }

    /// Continues the time of a cluster's previous leader.
    pub(crate) fn continuing(state: &State, start: StartTime) -> Clock {
        let time = match start {
            StartTime::Logical(time) => time,
            StartTime::Wall(wall) => {
                return Clock::starting(state.clock(), state.wall_clock(), wall);
            }
        };
        let mut clock = Clock::after(state);

        // The estimate lags by a network delay. If the wall clock agrees with it, using the wall
        // clock keeps those delays from adding up in timestamps.
        let by_wall = clock.when(wall_clock());
        let time = if by_wall.abs_diff(time) < STEP_MS { by_wall } else { time };
        clock.base = time.max(state.clock() + 1);
        clock
    }

    fn starting(recorded: Millis, known: &[(Millis, i64)], wall: Millis) -> Clock {
        let ahead: Vec<_> = [(0, 0)].iter().chain(known).copied().collect();
        let last = ahead.last().expect("there is the first").1;
        // A clock that was set back may be correct again, or this may be another node. Logical time
        // must not jump by that difference. Every time of this run is later than all times of
        // earlier runs, because message ids depend on that.
        let base = wall.saturating_add_signed(-last.max(0)).max(recorded + 1);
        Clock {
            started: runtime::steady(),
            base,
            ahead,
            majority_ahead: None,
            observed_ahead: difference(wall, base),
            large_step: None,
        }
    }

    pub(crate) fn now(&self) -> Millis {
        self.base + millis(runtime::steady().saturating_sub(self.started))
    }

    /// Returns the current wall-clock time.
    pub(crate) fn wall(&self) -> Millis {
        self.wall_at(self.now())
    }

    /// Converts a past or future logical time to wall-clock time.
    pub(crate) fn wall_at(&self, at: Millis) -> Millis {
        let known = self.ahead.partition_point(|(since, _)| *since <= at);
        at.saturating_add_signed(self.ahead[known - 1].1)
    }

    /// Converts a future wall-clock time to logical time, assuming that nobody sets the clock in
    /// between.
    pub(crate) fn when(&self, wall: Millis) -> Millis {
        wall.saturating_add_signed(-self.is_ahead())
    }

    /// Converts an absolute delivery time to logical time. The result is stored and outlives this
    /// leader, so it follows the majority's clock.
    pub(crate) fn deadline(&self, wall: Millis) -> Millis {
        wall.saturating_sub_signed(self.majority_ahead.unwrap_or(self.is_ahead()))
    }

    /// Converts a message's due or expiry time to wall-clock time. Reverses [`Clock::deadline`].
    pub(crate) fn wall_deadline(&self, at: Millis) -> Millis {
        match self.majority_ahead {
            Some(ahead) => at.saturating_add_signed(ahead),
            None => self.wall_at(at),
        }
    }

    /// Records the wall-clock time of a majority that contradicts this node, or that there is none.
    pub(crate) fn follow_majority(&mut self, now: Millis, wall: Option<Millis>) {
        let ahead = wall.map(|wall| difference(wall, now));
        match (self.majority_ahead, ahead) {
            // Network jitter must not reorder messages that have the same delivery time.
            (Some(known), Some(ahead)) if known.abs_diff(ahead) < STEP_MS => {}
            _ => self.majority_ahead = ahead,
        }
    }

    /// Returns the first logical time at which the wall clock showed `wall` or later.
    pub(crate) fn since(&self, wall: Millis) -> Millis {
        let ends = self.ahead.iter().skip(1).map(|(since, _)| *since).chain([Millis::MAX]);
        let mut shown = self
            .ahead
            .iter()
            .zip(ends)
            .map(|((since, ahead), end)| (wall.saturating_add_signed(-ahead).max(*since), end));
        shown.find(|(at, end)| at < end).map_or(Millis::MAX, |(at, _)| at)
    }

    /// How long to wait for a logical time before reading the clock again.
    pub(crate) fn until(&self, at: Millis) -> Duration {
        Duration::from_millis(at.saturating_sub(self.now())).min(POLL_INTERVAL)
    }

    /// Advances logical time immediately, as if the wall clock had been set back by the same
    /// amount.
    #[cfg(test)]
    pub(crate) fn skip(&mut self, ms: Millis) {
        self.base += ms;
        self.ahead.push((self.now(), self.is_ahead() - ms.cast_signed()));
    }

    fn is_ahead(&self) -> i64 {
        self.ahead.last().expect("there is one from the start").1
    }

    /// Compares the wall clock with the last offset. Returns the new offset if the clock was set.
    pub(crate) fn follow(&mut self, now: Millis, wall: Millis) -> Option<i64> {
        let ahead = difference(wall, now);
        if ahead.abs_diff(self.is_ahead()) < STEP_MS {
            return None;
        }
        let step = ahead.saturating_sub(self.observed_ahead);
        if step.unsigned_abs() >= LARGE_STEP_MS {
            self.large_step = Some((now, step));
        }
        self.observed_ahead = ahead;
        self.ahead.push((now, ahead));
        Some(ahead)
    }

    /// Returns the logical time and the size of the last large step, if it is recent.
    pub(crate) fn recent_step(&self) -> Option<(Millis, i64)> {
        self.large_step.filter(|(at, _)| self.now().saturating_sub(*at) < STEP_REPORTED_FOR_MS)
    }
}

/// The logical time of a broker that would start on this state now.
pub(crate) fn logical_now(state: &State) -> Millis {
    Clock::after(state).now()
}

pub(crate) fn wall_clock() -> Millis {
    millis(runtime::wall())
}

/// Converts a duration to whole milliseconds.
pub(crate) fn millis(duration: Duration) -> Millis {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Returns how many milliseconds `wall` is ahead of `logical`.
pub(crate) fn difference(wall: Millis, logical: Millis) -> i64 {
    wall.checked_signed_diff(logical).unwrap_or(0)
}

#[cfg(test)]
mod tests {

    use super::*;

    const HOUR: Millis = 3_600_000;

    impl Clock {
        /// Pretends that the wall clock has always been `ms` ahead of logical time.
        pub(crate) fn set_offset(&mut self, ms: i64) {
            self.ahead = vec![(0, ms)];
        }
    }

    #[test]
    fn a_wall_clock_step_does_not_change_logical_time() {
        let mut clock = Clock::starting(0, &[], 10 * HOUR);
        let first = 10 * HOUR + 10;
        let later = 10 * HOUR + 15;
        assert_eq!(clock.follow(first, first + 2), None, "that is what two looks take");
        assert_eq!((clock.wall_at(first), clock.when(first + 50)), (first, first + 50));

        let ahead = HOUR.cast_signed();
        assert_eq!(clock.follow(later, later + HOUR), Some(ahead));
        assert_eq!((clock.wall_at(first), clock.wall_at(later)), (first, later + HOUR));
        assert_eq!(clock.when(later + HOUR + 2_000), later + 2_000);
        let next = Clock::starting(later, &[(later, ahead)], later + HOUR + 7);
        assert_eq!(next.base, later + 7, "the next run goes on with the same distance");

        // A time that the wall clock showed maps back to its logical time. A skipped time maps to
        // the moment of the step.
        for clock in [clock, next] {
            assert_eq!(
                (clock.since(first), clock.since(later + HOUR), clock.since(first + HOUR / 2)),
                (first, later, later)
            );
        }
    }

    #[test]
    fn only_a_large_step_during_this_run_is_reported_and_only_for_a_day() {
        let now = 10 * HOUR;
        let mut clock = Clock::starting(0, &[(0, -HOUR.cast_signed())], now);
        assert_eq!(clock.follow(now, now), Some(0));
        assert_eq!(clock.follow(now, now + 900), Some(900));
        assert_eq!(clock.recent_step(), None);

        clock.follow(now, now + 900 - HOUR);
        assert_eq!(clock.recent_step(), Some((now, -HOUR.cast_signed())));
        clock.skip(24 * HOUR);
        assert_eq!(clock.recent_step(), None);
    }

    #[test]
    fn times_still_convert_after_the_wall_clock_is_set_back() {
        let set = 10 * HOUR;
        let now = 10 * HOUR + 500;
        let clock = Clock::starting(now, &[(set, -HOUR.cast_signed())], now - HOUR + 5);
        assert_eq!(
            (clock.base, clock.since(9 * HOUR + 1), clock.since(set - 1)),
            (now + 1, 9 * HOUR + 1, set - 1)
        );
        assert_eq!(clock.since(set + 7), set + 7 + HOUR, "the clock will show it in an hour");
        // The clock has been corrected, or this is another node with a correct clock.
        assert_eq!(Clock::starting(now, &[(set, -HOUR.cast_signed())], now + 5).base, now + 5);
        // It was set while the broker was down.
        let mut clock = Clock::starting(10 * HOUR, &[], 9 * HOUR);
        assert_eq!(clock.base, 10 * HOUR + 1);
        assert_eq!(clock.follow(clock.base, 9 * HOUR), Some(-HOUR.cast_signed() - 1));
        assert!(clock.until(u64::MAX) <= POLL_INTERVAL);
    }
}
