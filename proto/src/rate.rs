//! Rates as users write them: `100/s`, `5/m`, `1000/h`, `3/10s`.
//!
//! This module parses rates and paces client-side work. The broker enforces delivery rate limits.
//! Durations are in [`duration`].

use std::time::Duration;

use crate::duration;

/// The longest allowed interval between deliveries. After a restart, deliveries pause for one
/// interval.
const INTERVAL_MS_MAX: u64 = 3_600_000;

/// Parses a rate into a count and a period in milliseconds.
///
/// # Errors
/// Returns a user-facing message if `text` is malformed or out of range.
pub fn parse(text: &str) -> Result<(u32, u64), String> {
    let shown = crate::excerpt(text);
    let wrong = || format!("'{shown}' is not a rate; write it as 100/s, 5/m, 1000/h or 3/10s");
    let (count, span) = text.split_once('/').ok_or_else(wrong)?;
    let count = count.trim().parse::<u32>().map_err(|_| wrong())?;
    let span = span.trim();
    let span = if span.starts_with(|first: char| first.is_ascii_digit() || first == '.') {
        span.to_owned()
    } else {
        format!("1{span}")
    };
    let span_ms = duration::parse_ms(&span).ok().filter(|ms| *ms > 0).ok_or_else(wrong)?;
    if duration::parse_exact(&span) != Ok(Duration::from_millis(span_ms)) {
        return Err(format!("the period of '{shown}' must be a whole number of milliseconds"));
    }

    if count == 0 {
        return Err(format!(
            "'{shown}' allows no deliveries; `pause` stops deliveries, and `none` removes the \
             limit"
        ));
    }

    if span_ms > u64::from(count) * INTERVAL_MS_MAX {
        return Err(format!("'{shown}' is less than one an hour; use 1/h or more"));
    }
    Ok((count, span_ms))
}

/// Formats a rate.
#[must_use]
pub fn format(count: u32, span_ms: u64) -> String {
    let span = duration::format_ms(span_ms);
    let unit = span.strip_prefix('1').filter(|unit| unit.starts_with(char::is_alphabetic));
    format!("{count}/{}", unit.unwrap_or(&span))
}

/// Splits work into steps that respect a rate limit. Late steps do not catch up, so there are no
/// bursts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pace {
    count: u32,
    span_ms: u64,
}

impl Pace {
    /// Parses a rate.
    ///
    /// # Errors
    /// Returns a user-facing message if `text` is malformed or out of range.
    pub fn parse(text: &str) -> Result<Pace, String> {
        parse(text).map(|(count, span_ms)| Pace { count, span_ms })
    }

    /// Returns the step size: 100 ms worth of items, at least 1, and at most `max` unless that
    /// is 0.
    #[must_use]
    pub fn limit(self, max: u32) -> u32 {
        let step =
            u32::try_from(u64::from(self.count) * 100 / self.span_ms).unwrap_or(u32::MAX).max(1);
        if max == 0 { step } else { step.min(max) }
    }

    /// Returns how long a step of `items` items must take to respect the rate.
    #[must_use]
    pub fn time_for(self, items: u64) -> Duration {
        Duration::from_millis(self.span_ms.saturating_mul(items)) / self.count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_round_trip() {
        for (text, rate) in [
            ("100/s", (100, 1_000)),
            ("1/m", (1, 60_000)),
            ("60/h", (60, 3_600_000)),
            ("1/10m", (1, 600_000)),
            ("1/h", (1, 3_600_000)),
            ("3/10s", (3, 10_000)),
        ] {
            assert_eq!(parse(text), Ok(rate));
            assert_eq!(format(rate.0, rate.1), text);
        }
        assert_eq!(parse("100 / 1s"), Ok((100, 1_000)));
    }

    #[test]
    fn pacing_steps_take_at_most_100_ms_or_hold_one_item() {
        for (text, step, ms) in
            [("10/s", 1, 100), ("25/s", 2, 80), ("5000/s", 500, 100), ("2/m", 1, 30_000)]
        {
            let pace = Pace::parse(text).unwrap();
            assert_eq!(
                (pace.limit(0), pace.limit(1), pace.time_for(step.into())),
                (step, 1, Duration::from_millis(ms)),
                "{text}"
            );
        }
    }

    #[test]
    fn malformed_or_too_slow_rate_is_refused() {
        for text in [
            "",
            "100",
            "/s",
            "100/",
            "0/s",
            "-1/s",
            "1.5/s",
            "1/0s",
            "1/0",
            "23/d",
            "1/61m",
            "1/w",
            "4294967296/s",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
