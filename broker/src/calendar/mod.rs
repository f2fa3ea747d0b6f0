//! Computes the run times of a schedule: an interval from a fixed start, or a cron expression in a
//! time zone. This module reads no clock.
//!
//! `croner` can only step from one time to the next, and a year has half a million minutes. So this
//! module iterates over days, and counts each day's matching minutes at once. A test compares the
//! results with those of `croner`.
//!
//! When the zone's offset changes, a fixed time in the gap runs at the end of the gap, and a fixed
//! time that occurs twice runs only the first time. Other expressions follow the local clock: they
//! do not run in the gap, and run at both occurrences of a repeated time.

pub(crate) mod expression;
pub(crate) mod zone;

use std::ops::ControlFlow;

use jiff::Timestamp;
use jiff::civil::Date;
use jiff::tz::{Offset, TimeZone};
use qwerq_core::Millis;
use qwerq_core::schedule::{Definition, Times, Timing};

use expression::Expression;

const DAY_S: i64 = 24 * 60 * 60;

/// A search gives up this many seconds after its last match. February 29 is a Monday at least every
/// 40 years.
const HORIZON_S: i64 = 41 * 366 * DAY_S;

/// The times of one schedule.
#[derive(Debug)]
pub(crate) enum Calendar {
    /// The first time is one interval after the start.
    Every { start: Millis, interval: Millis },
    /// The times that match a cron expression.
    Cron(Box<LocalTimes>),
}

/// A cron expression in a time zone.
#[derive(Debug)]
pub(crate) struct LocalTimes {
    expression: Expression,
    zone: TimeZone,
}

/// A span in which a zone has one offset. All values are in seconds.
struct Period {
    start: i64,
    end: i64,
    offset: i64,
    /// How far the clock jumped forward at the start. Negative if it jumped back.
    jump: i64,
}

impl Calendar {
    /// Builds the calendar of a schedule that began at `start`. The error is a message for the
    /// user.
    pub(crate) fn of(definition: &Definition, start: Millis) -> Result<Calendar, String> {
        Ok(match &definition.timing {
            Timing::Every(interval) => Calendar::Every { start, interval: (*interval).max(1) },
            Timing::Cron(text) => Calendar::Cron(Box::new(LocalTimes {
                expression: Expression::parse(text)?,
                zone: zone::find(&definition.zone)?,
            })),
        })
    }
}

impl Times for Calendar {
    fn count(&self, after: Millis, through: Millis) -> u64 {
        match self {
            Calendar::Every { start, interval } => {
                let up_to = |time: Millis| time.saturating_sub(*start) / interval;
                up_to(through).saturating_sub(up_to(after))
            }
            Calendar::Cron(times) => {
                let mut count = 0;
                let _ = times.walk(second_after(after), second_after(through), |_, minutes| {
                    count += minutes.len() as u64;
                    ControlFlow::<()>::Continue(())
                });
                count
            }
        }
    }

    fn next(&self, after: Millis, skip: u64) -> Option<Millis> {
        match self {
            Calendar::Every { start, interval } => (after.saturating_sub(*start) / interval + 1)
                .checked_add(skip)?
                .checked_mul(*interval)?
                .checked_add(*start),
            Calendar::Cron(times) => {
                let mut skip = usize::try_from(skip).ok()?;
                let found = times.walk(second_after(after), i64::MAX, |midnight, minutes| {
                    match minutes.get(skip) {
                        Some(minute) => ControlFlow::Break(midnight + minute * 60),
                        None => {
                            skip -= minutes.len();
                            ControlFlow::Continue(())
                        }
                    }
                });
                u64::try_from(found.break_value()?).ok().map(|second| second * 1_000)
            }
        }
    }
}

impl LocalTimes {
    /// Passes the matching times in `from..to` to `each`, in order. Each call receives a base time
    /// in seconds and a list of minutes after it.
    fn walk<T>(
        &self,
        from: i64,
        to: i64,
        mut each: impl FnMut(i64, &[i64]) -> ControlFlow<T>,
    ) -> ControlFlow<T> {
        let mut at = from;
        let mut found_at = from;
        let is_fixed = self.expression.has_fixed_times();
        while at < to.min(found_at + HORIZON_S)
            && let Some(period) = self.period_at(at)
        {
            if is_fixed && period.jump < 0 {
                at = at.max(period.start - period.jump);
            } else if is_fixed && at == period.start && self.has_time_in_gap(&period) {
                each(at, &[0])?;
                found_at = at;
                at += 1;
            }
            while at < period.end.min(to).min(found_at + HORIZON_S) {
                let (midnight, minutes, end) = self.rest_of_day(
                    at + period.offset,
                    period.end.min(to).saturating_add(period.offset),
                );
                if !minutes.is_empty() {
                    each(midnight - period.offset, minutes)?;
                    found_at = at;
                }
                at = end - period.offset;
            }
        }
        ControlFlow::Continue(())
    }

    /// Finds the matching minutes in the local seconds `from..to`, up to the end of the day.
    /// Returns that day's midnight, the minutes, and the second at which the search stopped. A
    /// month that does not match is skipped in one step, because the next time may be years away.
    fn rest_of_day(&self, from: i64, to: i64) -> (i64, &[i64], i64) {
        let midnight = from - from.rem_euclid(DAY_S);
        let day = day_of(from);
        let days = day
            .filter(|day| !self.expression.has_month_of(*day))
            .map_or(1, |day| day.days_in_month() - day.day() + 1);
        let end = to.min(midnight + i64::from(days) * DAY_S);
        let minutes = day.map_or(&[][..], |day| self.expression.minutes_of(day));
        let before =
            |second: i64| minutes.partition_point(|minute| midnight + minute * 60 < second);
        (midnight, &minutes[before(from)..before(end)], end)
    }

    /// Returns whether the clock jumped over a matching time at the start of `period`.
    fn has_time_in_gap(&self, period: &Period) -> bool {
        let to = period.start + period.offset;
        let mut at = to - period.jump;
        while at < to {
            let (_, minutes, end) = self.rest_of_day(at, to);
            if !minutes.is_empty() {
                return true;
            }
            at = end;
        }
        false
    }

    /// Returns the period that contains `second`, or `None` after the year 9999.
    fn period_at(&self, second: i64) -> Option<Period> {
        let time = |second| Timestamp::from_second(second).ok();
        let offset_at = |second| Some(i64::from(self.zone.to_offset(time(second)?).seconds()));
        let offset = offset_at(second)?;
        let start = self
            .zone
            .preceding(time(second + 1)?)
            .next()
            .map(|change| change.timestamp().as_second());
        let end = self
            .zone
            .following(time(second)?)
            .next()
            .map_or(Timestamp::MAX, |change| change.timestamp())
            .as_second();
        let jump = start.and_then(|start| Some(offset - offset_at(start - 1)?)).unwrap_or(0);
        Some(Period { start: start.unwrap_or(i64::MIN), end, offset, jump })
    }
}

/// Returns the first whole second after `time`.
fn second_after(time: Millis) -> i64 {
    (time / 1_000 + 1).cast_signed()
}

/// Returns the date of a local second.
fn day_of(second: i64) -> Option<Date> {
    Timestamp::from_second(second).ok().map(|time| Offset::UTC.to_datetime(time).date())
}

/// Builds a schedule's calendar for code that runs without a shard. Returns `None` if this binary
/// cannot parse the expression or does not know the zone.
pub(crate) fn times_of(
    schedule: &qwerq_core::schedule::Schedule,
) -> Option<impl qwerq_core::schedule::Times + use<>> {
    Calendar::of(&schedule.definition, schedule.start).ok()
}
