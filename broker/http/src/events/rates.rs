//! Computes rates over the last ten seconds from monotonic counters.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use qwerq_broker::metrics::{Activity, Baseline, CallOutcome, Metrics, QueueStats};
use serde::Serialize;

/// The number of samples in the window: one more than its length in seconds.
const SAMPLES: usize = 11;

/// Rates in messages per second.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
pub(super) struct QueueRates {
    pub(super) published: f64,
    pub(super) delivered: f64,
    pub(super) acked: f64,
    pub(super) dead_lettered: f64,
    /// Deliveries to readers without a group.
    pub(super) read: f64,
    /// Calls that have ended, whatever their outcome.
    pub(super) calls: f64,
    /// Calls that got a reply or an application error.
    pub(super) answered: f64,
}

impl QueueRates {
    pub(super) fn add(&mut self, other: &QueueRates) {
        self.published += other.published;
        self.delivered += other.delivered;
        self.acked += other.acked;
        self.dead_lettered += other.dead_lettered;
        self.read += other.read;
        self.calls += other.calls;
        self.answered += other.answered;
    }
}

/// The recent counter values of every queue.
#[derive(Default)]
pub(super) struct Rates {
    times: VecDeque<Instant>,
    queues: HashMap<Arc<str>, VecDeque<Activity>>,
}

impl Rates {
    /// Starts with `baseline` as the oldest sample, so that the first real one already has rates.
    pub(super) fn since(baseline: Baseline, now: Instant) -> Rates {
        let Some(then) = now.checked_sub(Duration::from_millis(baseline.age_ms)) else {
            return Rates::default();
        };
        let queues = baseline.queues.into_iter();
        Rates {
            times: VecDeque::from([then]),
            queues: queues.map(|(name, activity)| (name, VecDeque::from([activity]))).collect(),
        }
    }

    /// Adds the counters sampled at `now`, which must be later than all previous samples. Returns
    /// the rates in the same order.
    pub(super) fn advance<'a>(
        &mut self,
        now: Instant,
        counts: impl Iterator<Item = (&'a Arc<str>, Activity)>,
    ) -> Vec<QueueRates> {
        let mut before = std::mem::take(&mut self.queues);
        let known = self.times.len();
        self.times.push_back(now);
        if self.times.len() > SAMPLES {
            self.times.pop_front();
        }

        let mut rates = Vec::new();
        for (name, activity) in counts {
            let mut samples = before.remove(name).unwrap_or_default();
            // If a count has fallen, the queue was deleted and created again.
            if samples.back().is_some_and(|last| {
                last.published > activity.published || last.delivered > activity.delivered
            }) {
                samples.clear();
            }

            // A new queue had counts of zero at the previous sample.
            if samples.is_empty() && known > 0 {
                samples.push_back(Activity::default());
            }
            samples.push_back(activity);
            while samples.len() > self.times.len() {
                samples.pop_front();
            }
            rates.push(self.rates_of(&samples, now));
            self.queues.insert(Arc::clone(name), samples);
        }
        rates
    }

    fn rates_of(&self, samples: &VecDeque<Activity>, now: Instant) -> QueueRates {
        let (Some(first), Some(last)) = (samples.front(), samples.back()) else {
            return QueueRates::default();
        };
        let since = self.times[self.times.len() - samples.len()];
        let seconds = now.duration_since(since).as_secs_f64();
        let rate = |count: fn(&Activity) -> u64| match seconds > 0.0 {
            true => rounded(count(last).saturating_sub(count(first)), seconds),
            false => 0.0,
        };
        QueueRates {
            published: rate(|activity| activity.published),
            delivered: rate(|activity| activity.delivered),
            acked: rate(|activity| activity.acked),
            dead_lettered: rate(|activity| activity.dead_lettered),
            read: rate(|activity| activity.read),
            ..QueueRates::default()
        }
    }
}

/// The recent call counts of every queue. Calls bypass the shard, so no [`Baseline`] has them.
#[derive(Default)]
pub(super) struct CallRates(Rates);

impl CallRates {
    /// Samples the calls of `queues` at `now`, and adds their rates to `rates`, which has the same
    /// order.
    pub(super) fn advance(
        &mut self,
        now: Instant,
        metrics: &Metrics,
        queues: &[QueueStats],
        rates: &mut [QueueRates],
    ) {
        // A call is counted like a message, which is published and, once answered, acknowledged.
        let mut called = Vec::new();
        metrics.queue_calls.each(|name, totals| {
            if let Ok(index) = queues.binary_search_by(|queue| (*queue.name).cmp(name)) {
                let published = CallOutcome::ALL.into_iter().map(|it| totals.count(it)).sum();
                let acked = totals.count(CallOutcome::Replied)
                    + totals.count(CallOutcome::ApplicationError);
                called.push((index, Activity { published, acked, ..Activity::default() }));
            }
        });

        let counts = called.iter().map(|(index, activity)| (&queues[*index].name, *activity));
        for ((index, _), of_calls) in called.iter().zip(self.0.advance(now, counts)) {
            rates[*index].calls = of_calls.published;
            rates[*index].answered = of_calls.acked;
        }
    }
}

/// Returns a rate, rounded to one decimal.
#[expect(clippy::cast_precision_loss, reason = "a rate for people needs no 64 bits")]
fn rounded(count: u64, seconds: f64) -> f64 {
    (count as f64 / seconds * 10.0).round() / 10.0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn published(published: u64) -> Activity {
        Activity { published, ..Activity::default() }
    }

    /// Returns the rate of a single queue after samples taken one second apart.
    fn rate_after(counts: &[Option<u64>]) -> f64 {
        let start = Instant::now();
        let name = Arc::from("a");
        let mut rates = Rates::default();
        let mut last = 0.0;
        for (second, count) in counts.iter().enumerate() {
            let now = start + Duration::from_secs(second as u64);
            let of = rates.advance(now, count.iter().map(|count| (&name, published(*count))));
            last = of.first().map_or(0.0, |rates| rates.published);
        }
        last
    }

    #[test]
    fn rate_averages_up_to_ten_seconds_of_samples() {
        for (counts, rate) in [
            (vec![Some(500)], 0.0),
            (vec![Some(500), Some(505)], 5.0),
            (vec![Some(500), Some(505), Some(505)], 2.5),
            ((0..30).map(|second| Some(second * 7)).collect(), 7.0),
            ([Some(0), Some(100)].into_iter().chain(vec![Some(100); 9]).collect(), 10.0),
            ([Some(0), Some(100)].into_iter().chain(vec![Some(100); 10]).collect(), 0.0),
            // A queue that is created later, and one that is deleted and created again.
            (vec![None, None, Some(30)], 30.0),
            (vec![Some(900), Some(900), Some(4)], 4.0),
        ] {
            assert!(
                (rate_after(&counts) - rate).abs() < 0.01,
                "{counts:?}: {} instead of {rate}",
                rate_after(&counts)
            );
        }
    }

    #[test]
    fn first_sample_has_rates_since_the_baseline() {
        let now = Instant::now() + Duration::from_secs(60);
        let old = Arc::from("old");
        let new = Arc::from("new");
        let baseline =
            Baseline { age_ms: 15_000, queues: vec![(Arc::clone(&old), published(500))] };

        let counts = [(&old, published(587)), (&new, published(30))];
        let rates = Rates::since(baseline, now).advance(now, counts.into_iter());
        assert_eq!(rates.iter().map(|rates| rates.published).collect::<Vec<_>>(), [5.8, 2.0]);
    }

    #[test]
    fn samples_of_deleted_queues_are_dropped() {
        let now = Instant::now();
        let name = Arc::from("a");
        let mut rates = Rates::default();
        rates.advance(now, [(&name, published(1))].into_iter());
        rates.advance(now, std::iter::empty());
        assert!(rates.queues.is_empty());
    }
}
