//! Exports one batch of spans, and handles success, partial success, retries and drops as OTLP/HTTP
//! specifies.
//!
//! It counts spans and does not look into them. While it waits, further spans wait in the tracer's
//! queue, or are dropped there.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep};

use super::endpoint::Endpoint;
use super::otlp;
use crate::metrics::Metrics;

/// How long after its first attempt a request is given up.
const RETRY_FOR: Duration = Duration::from_secs(60);

/// The pause before the second attempt, and the shortest one. It doubles with each attempt.
const PAUSE_MIN: Duration = Duration::from_millis(500);

/// The longest pause that a collector can ask for.
const PAUSE_MAX: Duration = Duration::from_secs(5 * 60);

/// The minimum interval between identical warnings about the collector.
const WARN_INTERVAL: Duration = Duration::from_secs(60);

/// Characters of a collector's message that the log shows.
const REASON_CHARS_MAX: usize = 300;

/// Sends requests to one collector, one at a time.
pub(super) struct Exporter {
    endpoint: Endpoint,
    metrics: Arc<Metrics>,
    /// The recent warnings, and when they were logged.
    warnings: Vec<(&'static str, Instant)>,
}

impl Exporter {
    pub(super) fn new(endpoint: Endpoint, metrics: Arc<Metrics>) -> Exporter {
        Exporter { endpoint, metrics, warnings: Vec::new() }
    }

    /// Sends a request with `spans` spans. Each of them is counted as either exported or dropped.
    pub(super) async fn export(&mut self, request: Bytes, spans: u64) {
        let began = Instant::now();
        let mut backoff = PAUSE_MIN;
        let dropped = loop {
            match self.endpoint.send(request.clone()).await {
                Ok(answer) => break self.rejected(&answer).min(spans),
                Err(refusal) if refusal.may_retry && began.elapsed() < RETRY_FOR => {
                    self.warn("the collector did not accept the spans; retrying", &refusal.why);
                    let pause = refusal.retry_after.unwrap_or(backoff).clamp(PAUSE_MIN, PAUSE_MAX);
                    // Jitter keeps brokers from retrying at the same moment.
                    sleep(pause.mul_f64(1.0 + rand::random::<f64>() / 5.0)).await;
                    backoff *= 2;
                }
                Err(refusal) => {
                    self.warn(
                        "the collector did not accept the spans; dropping them",
                        &refusal.why,
                    );
                    break spans;
                }
            }
        };
        self.metrics.spans_dropped.add(dropped);
        self.metrics.spans_exported.add(spans - dropped);
    }

    /// Returns how many spans a successful response rejects.
    fn rejected(&mut self, answer: &[u8]) -> u64 {
        let partly = otlp::partial_success(answer);
        let rejected = u64::try_from(partly.rejected_spans).unwrap_or(0);
        if rejected > 0 {
            self.warn("the collector rejected some spans; dropping them", &partly.error_message);
        } else if !partly.error_message.is_empty() {
            self.warn("the collector accepted the spans with a warning", &partly.error_message);
        }
        rejected
    }

    fn warn(&mut self, what: &'static str, why: &str) {
        self.warnings.retain(|(_, at)| at.elapsed() < WARN_INTERVAL);
        if self.warnings.iter().all(|(logged, _)| *logged != what) {
            self.warnings.push((what, Instant::now()));
            let error: String = why.chars().take(REASON_CHARS_MAX).collect();
            tracing::warn!(endpoint = %self.endpoint, %error, "{what}");
        }
    }
}
