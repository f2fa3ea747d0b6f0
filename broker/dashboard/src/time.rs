//! A point in time on a page. The server writes UTC, and `assets/times.js` shows it in the
//! browser's zone, with UTC on hover.

use std::fmt;
use std::time::{SystemTime, UNIX_EPOCH};

use askama::filters::HtmlSafe;
use qwerq_broker::timestamp;

/// Returns the current Unix time in milliseconds.
pub(super) fn now_ms() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// A time that renders as a `<time>` element. The value 0 means unknown, and renders as nothing.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Time {
    ms: u64,
    is_short: bool,
    omits_date: bool,
}

impl Time {
    /// Returns a time that is shown with its date, to the second.
    pub(super) fn at(ms: u64) -> Time {
        Time { ms, is_short: false, omits_date: false }
    }

    /// Returns a time that is shown to the minute. The browser adds the date unless it is today.
    pub(super) fn short(ms: u64) -> Time {
        Time { ms, is_short: true, omits_date: false }
    }

    /// Returns the labels of a chart's axis. A label has a date only if its day differs from the
    /// previous label's, or from today for the first label. A short axis shows seconds.
    pub(super) fn axis(ticks: [u64; 3]) -> [Time; 3] {
        const MINUTE_MS: u64 = 60_000;
        const DAY_MS: u64 = 24 * 60 * MINUTE_MS;

        let is_short = ticks[1].abs_diff(ticks[0]) >= MINUTE_MS;
        let mut previous = now_ms();
        ticks.map(|ms| {
            let omits_date = ms / DAY_MS == previous / DAY_MS;
            previous = ms;
            Time { ms, is_short, omits_date }
        })
    }

    /// Parses an RFC 3339 timestamp. Invalid text yields an unknown time.
    pub(super) fn parse(text: &str) -> Time {
        Time::at(timestamp::parse_ms(text).unwrap_or(0))
    }

    /// The same time, to the minute.
    pub(super) fn shortened(self) -> Time {
        Time::short(self.ms)
    }

    pub(super) fn is_known(self) -> bool {
        self.ms > 0
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.is_known() {
            return Ok(());
        }
        let exact = timestamp::format_ms(self.ms);
        let utc = exact[.."2026-01-31T12:00:00".len()].replace('T', " ");
        let (short, shown) = if self.is_short {
            (" data-short", &utc[.."2026-01-31 12:00".len()])
        } else {
            ("", &*utc)
        };
        let shown = if self.omits_date { &shown["2026-01-31 ".len()..] } else { shown };
        write!(f, "<time datetime=\"{exact}\" title=\"{utc} UTC\"{short}>{shown} UTC</time>")
    }
}

/// The output contains only digits and fixed text.
impl HtmlSafe for Time {}

/// Text with an optional time in the middle.
#[derive(Debug, Clone, Default)]
pub(super) struct Dated {
    pub(super) before: String,
    pub(super) time: Time,
    pub(super) after: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_axis_repeats_neither_a_date_nor_a_minute() {
        for (step_s, labels) in [
            (10, ["2023-11-14 22:13:20", "22:13:30", "22:13:40"]),
            (3_600, ["2023-11-14 22:13", "23:13", "2023-11-15 00:13"]),
        ] {
            let ticks = [0, 1, 2].map(|tick| (1_700_000_000 + tick * step_s) * 1_000);
            for (time, label) in Time::axis(ticks).iter().zip(labels) {
                assert!(time.to_string().ends_with(&format!(">{label} UTC</time>")), "{time}");
            }
        }
    }

    #[test]
    fn time_renders_in_utc() {
        let printed = "<time datetime=\"2023-11-14T22:13:20.005Z\" title=\"2023-11-14 22:13:20 \
            UTC\">2023-11-14 22:13:20 UTC</time>";
        assert_eq!(Time::at(1_700_000_000_005).to_string(), printed);
        assert_eq!(Time::at(0).to_string() + &Time::parse("<b>").to_string(), "");
        assert!(Time::short(u64::MAX).to_string().ends_with(">9999-12-30 22:00 UTC</time>"));
    }
}
