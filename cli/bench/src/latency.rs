//! Records latencies in an HdrHistogram, from nanoseconds to a minute, with three significant
//! digits.
//!
//! With a rate, callers measure from the time that a message was due, not from when it was sent. A
//! stall then shows in every message that it delayed.

use std::time::Duration;

use hdrhistogram::Histogram;

/// Recorded latencies.
pub(crate) struct Latency {
    nanoseconds: Histogram<u64>,
}

impl Latency {
    pub(crate) fn new() -> Latency {
        let nanoseconds = Histogram::new_with_bounds(1, 60_000_000_000, 3)
            .expect("the bounds are in order and the digits at most five");
        Latency { nanoseconds }
    }

    /// Records a latency, capped at one minute.
    pub(crate) fn record(&mut self, latency: Duration) {
        self.nanoseconds.saturating_record(u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX));
    }

    /// Records a latency from a series sampled every `interval`, and corrects for coordinated
    /// omission by adding the samples that this one delayed.
    pub(crate) fn record_one_of_many(&mut self, latency: Duration, interval: Duration) {
        let nanoseconds = |time: Duration| {
            u64::try_from(time.as_nanos()).unwrap_or(u64::MAX).min(self.nanoseconds.high())
        };
        let latency = nanoseconds(latency);
        let interval = nanoseconds(interval);
        self.nanoseconds.record_correct(latency, interval).expect("it is within the bounds");
    }

    pub(crate) fn count(&self) -> u64 {
        self.nanoseconds.len()
    }

    /// Returns the latency at `percentile`, in microseconds.
    pub(crate) fn percentile_us(&self, percentile: f64) -> f64 {
        let nanoseconds = self.nanoseconds.value_at_percentile(percentile);
        Duration::from_nanos(nanoseconds).as_secs_f64() * 1e6
    }

    pub(crate) fn p50_us(&self) -> f64 {
        self.percentile_us(50.0)
    }

    /// Returns the maximum latency, in microseconds.
    pub(crate) fn max_us(&self) -> f64 {
        Duration::from_nanos(self.nanoseconds.max()).as_secs_f64() * 1e6
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_reflect_the_recorded_latencies() {
        let mut latency = Latency::new();
        for us in 1..=1_000 {
            latency.record(Duration::from_micros(us));
        }
        assert_eq!(latency.count(), 1_000);
        assert!((latency.p50_us() - 500.0).abs() < 1.0);
        assert!((latency.percentile_us(99.9) - 999.0).abs() < 1.5);
        latency.record_one_of_many(Duration::from_millis(10), Duration::from_millis(1));
        assert_eq!(latency.count(), 1_010);
        latency.record(Duration::from_secs(3_600));
        assert!(latency.max_us() > 59e6);
    }
}
