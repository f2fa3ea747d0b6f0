//! Measures publish and delivery latencies without atomics, and adds them to the metrics once per
//! turn.

use std::time::Instant;

use qwerq_core::{Delivery, Millis};

use crate::metrics::{Metrics, Tally};

pub(in crate::shard) struct Latencies {
    publish_us: Tally,
    deliver_ms: Tally,
}

impl Latencies {
    pub(in crate::shard) fn new(metrics: &Metrics) -> Latencies {
        Latencies { publish_us: metrics.publish_us.tally(), deliver_ms: metrics.deliver_ms.tally() }
    }

    /// Records the time from the arrival of a PUBLISH to its reply.
    pub(in crate::shard) fn published(&mut self, received: Instant, now: Instant) {
        self.publish_us.observe_duration(now.saturating_duration_since(received));
    }

    /// Records how long a message has waited. Redeliveries do not count.
    pub(in crate::shard) fn delivered(&mut self, delivery: &Delivery, now: Millis) {
        if delivery.attempt == 1 {
            self.deliver_ms.observe(now.saturating_sub(delivery.at));
        }
    }

    pub(in crate::shard) fn pour_into(&mut self, metrics: &Metrics) {
        self.publish_us.pour_into(&metrics.publish_us);
        self.deliver_ms.pour_into(&metrics.deliver_ms);
    }
}
