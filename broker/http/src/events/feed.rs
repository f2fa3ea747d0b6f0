//! The task that samples the broker. It runs only while a client watches.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use qwerq_broker::front_end::Broker;
use qwerq_broker::metrics::{GroupsOf, QueueStats, Stats};
use qwerq_broker::problems::Checked;
use qwerq_broker::token::{Principal, Right};
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::LatestSample;
use super::rates::{CallRates, QueueRates, Rates};

/// The time between two samples.
const PERIOD: Duration = Duration::from_secs(1);

/// Maximum number of contract changes in one sample.
const CHANGES_MAX: usize = 100;

/// A snapshot of the broker's metrics.
pub(super) struct Sample {
    /// Milliseconds since the Unix epoch.
    pub(super) at_ms: u64,
    pub(super) stats: Stats,
    /// The rates of each queue, in the order of `stats.queues`.
    pub(super) rates: Vec<QueueRates>,
    /// The problems of each queue, in the same order.
    pub(super) checked: Vec<Checked>,
    /// Contracts that have changed since the previous sample.
    pub(super) changes: Vec<SchemaChange>,
}

impl Sample {
    /// The part of the sample that `principal` may see.
    pub(super) fn seen_by(self: &Arc<Sample>, principal: &Principal) -> Arc<Sample> {
        let is_seen = |queue: &str| principal.may(Right::Monitor, queue);
        if self.stats.queues.iter().all(|queue| is_seen(&queue.name))
            && self.changes.iter().all(|change| is_seen(&change.queue))
        {
            return Arc::clone(self);
        }

        let seen = || {
            self.stats
                .queues
                .iter()
                .enumerate()
                .filter(|(_, queue)| is_seen(&queue.name))
                .map(|(at, _)| at)
        };
        let rates = seen().map(|at| self.rates[at]).collect();
        let checked = seen().map(|at| self.checked[at].clone()).collect();
        let mut stats = self.stats.clone();
        stats.hide(is_seen);
        let changes =
            self.changes.iter().filter(|change| is_seen(&change.queue)).cloned().collect();
        Arc::new(Sample { at_ms: self.at_ms, stats, rates, checked, changes })
    }
}

/// A change of a contract's active version.
#[derive(Clone)]
pub(super) struct SchemaChange {
    pub(super) queue: Arc<str>,
    /// The new active version, or 0 if there is none.
    pub(super) version: u32,
    /// The previous active version, or 0 if there was none.
    pub(super) before: u32,
}

/// The source of samples.
#[derive(Default, Clone)]
pub(crate) struct Feed(Arc<Mutex<Option<watch::Sender<LatestSample>>>>);

impl Feed {
    /// Returns a receiver of the latest sample, starting the sampling task if necessary. It holds
    /// `None` until the first sample.
    pub(super) fn subscribe(&self, broker: &Broker) -> watch::Receiver<LatestSample> {
        let mut running = self.lock();
        if let Some(sender) = &*running {
            let mut receiver = sender.subscribe();
            // A new subscriber has not seen the current sample yet.
            receiver.mark_changed();
            return receiver;
        }
        let (sender, receiver) = watch::channel(None);
        *running = Some(sender);
        tokio::spawn(run(self.clone(), broker.clone()));
        receiver
    }

    /// Publishes a sample. If there are no subscribers left, it stops the feed and returns false.
    fn publish(&self, sample: Arc<Sample>) -> bool {
        let mut running = self.lock();
        let sent = running.as_ref().is_some_and(|sender| sender.send(Some(sample)).is_ok());
        if !sent {
            *running = None;
        }
        sent
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Option<watch::Sender<LatestSample>>> {
        // A panic cannot leave the data inconsistent.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn run(feed: Feed, broker: Broker) {
    let mut ticks = interval(PERIOD);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut sampler = Sampler::default();
    let mut call_rates = CallRates::default();
    if let Some(baseline) = broker.baseline().await {
        sampler.rates = Rates::since(baseline, Instant::now().into_std());
    }
    loop {
        ticks.tick().await;
        // `Sample::seen_by` filters the queues for each client.
        let stats = broker.whole_stats(GroupsOf::None).await;
        let checked = broker.check(&stats.queues);
        let now = Instant::now().into_std();
        let mut sample = sampler.sample(stats, checked, now);
        call_rates.advance(now, broker.metrics(), &sample.stats.queues, &mut sample.rates);
        if !feed.publish(Arc::new(sample)) {
            return;
        }
    }
}

/// The previous state, from which rates and contract changes are computed.
#[derive(Default)]
struct Sampler {
    rates: Rates,
    /// The active version of each queue. `None` before the first sample.
    versions: Option<HashMap<Arc<str>, u32>>,
}

impl Sampler {
    fn sample(&mut self, stats: Stats, checked: Vec<Checked>, now: std::time::Instant) -> Sample {
        let rates =
            self.rates.advance(now, stats.queues.iter().map(|queue| (&queue.name, queue.activity)));
        let changes = self.changes(&stats.queues);
        Sample { at_ms: unix_ms(), stats, rates, checked, changes }
    }

    fn changes(&mut self, queues: &[QueueStats]) -> Vec<SchemaChange> {
        let versions = queues
            .iter()
            .filter(|queue| queue.schema_version != 0)
            .map(|queue| (Arc::clone(&queue.name), queue.schema_version));
        let now: HashMap<_, _> = versions.collect();
        let Some(before) = self.versions.replace(now) else { return Vec::new() };
        let change = |queue: &QueueStats| {
            let before = before.get(&queue.name).copied().unwrap_or(0);
            (before != queue.schema_version).then(|| SchemaChange {
                queue: Arc::clone(&queue.name),
                version: queue.schema_version,
                before,
            })
        };
        queues.iter().filter_map(change).take(CHANGES_MAX).collect()
    }
}

fn unix_ms() -> u64 {
    // A time before 1970 means that the clock is not set.
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    fn stats(versions: &[(&str, u32)]) -> Stats {
        let queue = |(name, version): &(&str, u32)| QueueStats {
            name: (*name).into(),
            schema_version: *version,
            ..QueueStats::default()
        };
        Stats { queues: versions.iter().map(queue).collect(), ..Stats::default() }
    }

    #[test]
    fn sample_lists_contract_changes_since_the_previous_sample() {
        let mut sampler = Sampler::default();
        let now = Instant::now();
        let told = |sample: Sample| -> Vec<(String, u32, u32)> {
            sample
                .changes
                .iter()
                .map(|change| (change.queue.to_string(), change.before, change.version))
                .collect()
        };
        assert_eq!(
            told(sampler.sample(stats(&[("a", 1), ("b", 0), ("c", 4)]), Vec::new(), now)),
            []
        );

        let changed =
            sampler.sample(stats(&[("a", 2), ("b", 1), ("c", 4), ("d", 0)]), Vec::new(), now);
        assert_eq!(told(changed), [("a".to_owned(), 1, 2), ("b".to_owned(), 0, 1)]);
        assert_eq!(
            told(sampler.sample(stats(&[("a", 2), ("b", 0)]), Vec::new(), now)),
            [("b".to_owned(), 1, 0)]
        );
    }
}
