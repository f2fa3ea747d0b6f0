//! Tracing: records spans for messages that their publisher traces, and exports them to a collector
//! over OTLP/HTTP.
//!
//! Without `--otlp-endpoint` there is no [`Tracer`], and each message costs only an `Option` check.
//! Which messages are traced is the publishers' choice: the flag `sampled` of `traceparent`.
//! Nothing here waits for the collector: spans that it does not accept in time are dropped and
//! counted. docs/operations/monitoring.md explains what the spans mean. See `span.rs`, `otlp.rs`
//! and `export.rs`.

mod context;
mod endpoint;
mod export;
mod otlp;
mod span;

use std::sync::Arc;
use std::time::Duration;

use prost::Message;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

use crate::limits::LAST_ANSWERS;
use crate::metrics::Metrics;

pub(crate) use context::{Context, TRACEPARENT};
pub use endpoint::Endpoint;
use export::Exporter;
use otlp::Epoch;
pub(crate) use span::{Span, Work, new_id};

/// The maximum number of spans that wait for the collector.
const WAITING_MAX: usize = 16_384;

/// The maximum number of spans per request.
const BATCH_MAX: usize = 1_024;

/// How long a span waits for its batch to fill.
const LINGER: Duration = Duration::from_millis(500);

enum Sent {
    Span(Box<Span>),
    /// Answered when all earlier spans are sent.
    Flush(oneshot::Sender<()>),
}

/// Accepts finished spans from any thread.
#[derive(Debug)]
pub struct Tracer {
    spans: mpsc::Sender<Sent>,
    metrics: Arc<Metrics>,
}

impl Tracer {
    /// Starts the task that sends spans to `endpoint`.
    pub(crate) fn start(endpoint: Endpoint, metrics: Arc<Metrics>) -> Arc<Tracer> {
        tracing::info!("exporting spans to {endpoint}");
        let (spans, received) = mpsc::channel(WAITING_MAX);
        tokio::spawn(export(received, endpoint, Arc::clone(&metrics)));
        Arc::new(Tracer { spans, metrics })
    }

    /// Queues a finished span without blocking. If the queue is full, the span is dropped.
    pub(crate) fn ended(&self, span: Span) {
        if self.spans.try_send(Sent::Span(Box::new(span))).is_err() {
            self.metrics.spans_dropped.add(1);
        }
    }

    /// Waits briefly for all queued spans to be sent.
    pub(crate) async fn flush(&self) {
        let (reply, sent) = oneshot::channel();
        let flushed = async {
            if self.spans.send(Sent::Flush(reply)).await.is_ok() {
                // A task that is gone has nothing more to send.
                let _ = sent.await;
            }
        };
        let _ = timeout(LAST_ANSWERS, flushed).await;
    }
}

async fn export(mut received: mpsc::Receiver<Sent>, endpoint: Endpoint, metrics: Arc<Metrics>) {
    let mut epoch = Epoch::now();
    let instance = format!("{:032x}", rand::random::<u128>());
    let mut exporter = Exporter::new(endpoint, metrics);
    let mut waiting = Vec::new();
    let mut open = true;
    while open {
        let mut spans = Vec::new();
        open = collect(&mut received, &mut spans, &mut waiting).await;
        if !spans.is_empty() {
            epoch.renew();
            let body = otlp::request(&spans, epoch, &instance).encode_to_vec();
            exporter.export(body.into(), spans.len() as u64).await;
        }
        for reply in waiting.drain(..) {
            // The caller may have stopped waiting.
            let _ = reply.send(());
        }
    }
}

/// Collects spans until the batch is full, a flush is requested, or the first span has waited long
/// enough. Returns whether the channel is still open.
async fn collect(
    received: &mut mpsc::Receiver<Sent>,
    spans: &mut Vec<Span>,
    waiting: &mut Vec<oneshot::Sender<()>>,
) -> bool {
    let mut next = received.recv().await;
    let until = Instant::now() + LINGER;
    loop {
        match next {
            None => return false,
            Some(Sent::Span(span)) => spans.push(*span),
            Some(Sent::Flush(reply)) => {
                waiting.push(reply);
                return true;
            }
        }
        if spans.len() >= BATCH_MAX {
            return true;
        }
        match timeout_at(until, received.recv()).await {
            Ok(received) => next = received,
            Err(_) => return true,
        }
    }
}
