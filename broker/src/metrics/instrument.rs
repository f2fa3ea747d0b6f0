//! Gauges and histograms of relaxed atomics, and a thread-local tally that is flushed
//! into a histogram.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// A number that rises and falls.
#[derive(Debug, Default)]
pub struct Gauge(AtomicU64);

impl Gauge {
    /// Adds one.
    pub fn inc(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    /// Subtracts one. Each call pairs with an [`inc`](Gauge::inc).
    pub fn dec(&self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }

    /// Replaces the value.
    pub fn set(&self, number: u64) {
        self.0.store(number, Ordering::Relaxed);
    }

    /// Returns the current value.
    #[must_use]
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// A histogram with fixed buckets, and the sum of its values.
#[derive(Debug)]
pub struct Histogram {
    /// The inclusive upper bounds, in ascending order. Larger values fall into an extra bucket.
    bounds: &'static [u64],
    buckets: Box<[AtomicU64]>,
    sum: AtomicU64,
}

impl Histogram {
    /// An empty histogram with these upper bounds, inclusive and ascending.
    pub fn new(bounds: &'static [u64]) -> Histogram {
        Histogram {
            bounds,
            buckets: (0..=bounds.len()).map(|_| AtomicU64::new(0)).collect(),
            sum: AtomicU64::new(0),
        }
    }

    /// Counts one value, in the histogram's unit.
    pub fn observe(&self, value: u64) {
        self.buckets[bucket_of(self.bounds, value)].fetch_add(1, Ordering::Relaxed);
        self.sum.fetch_add(value, Ordering::Relaxed);
    }

    /// Counts one duration, in a histogram of microseconds.
    pub fn observe_duration(&self, duration: Duration) {
        self.observe(microseconds(duration));
    }

    /// How many values fell into each range, with the range's upper bound; the last one has none.
    pub fn ranges(&self) -> impl Iterator<Item = (Option<u64>, u64)> {
        let bounds = self.bounds.iter().copied().map(Some).chain([None]);
        bounds.zip(self.buckets.iter().map(|values| values.load(Ordering::Relaxed)))
    }

    /// The sum of all values.
    pub fn sum(&self) -> u64 {
        self.sum.load(Ordering::Relaxed)
    }

    /// Adds the values of a histogram with the same bounds.
    pub(super) fn merge(&self, other: &Histogram) {
        debug_assert_eq!(self.bounds, other.bounds);
        for (bucket, (_, count)) in self.buckets.iter().zip(other.ranges()) {
            bucket.fetch_add(count, Ordering::Relaxed);
        }
        self.sum.fetch_add(other.sum(), Ordering::Relaxed);
    }

    /// An empty tally for this histogram.
    #[must_use]
    pub fn tally(&self) -> Tally {
        Tally {
            bounds: self.bounds,
            buckets: vec![0; self.buckets.len()].into(),
            sum: 0,
            is_empty: true,
        }
    }
}

/// A histogram for one thread, without atomics, for events that occur a million times a second.
#[derive(Debug)]
pub struct Tally {
    bounds: &'static [u64],
    buckets: Box<[u64]>,
    sum: u64,
    is_empty: bool,
}

impl Tally {
    /// Counts one value, in the histogram's unit.
    pub fn observe(&mut self, value: u64) {
        self.buckets[bucket_of(self.bounds, value)] += 1;
        self.sum = self.sum.wrapping_add(value);
        self.is_empty = false;
    }

    /// Counts one duration, in a histogram of microseconds.
    pub fn observe_duration(&mut self, duration: Duration) {
        self.observe(microseconds(duration));
    }

    /// Flushes the tally into its histogram, and resets it.
    pub fn pour_into(&mut self, histogram: &Histogram) {
        if std::mem::replace(&mut self.is_empty, true) {
            return;
        }
        debug_assert_eq!(self.bounds, histogram.bounds, "a tally belongs to one histogram");
        for (count, bucket) in self.buckets.iter_mut().zip(&histogram.buckets) {
            if *count > 0 {
                bucket.fetch_add(std::mem::take(count), Ordering::Relaxed);
            }
        }
        histogram.sum.fetch_add(std::mem::take(&mut self.sum), Ordering::Relaxed);
    }
}

fn bucket_of(bounds: &[u64], value: u64) -> usize {
    bounds.partition_point(|bound| *bound < value)
}

fn microseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}
