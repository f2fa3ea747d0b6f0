//! Measures how fast one consumer acknowledges a stored backlog.

use std::time::{Duration, Instant};

use qwerq::{Client, ConsumeOptions};

use crate::load::{Load, Sample, Until};
use crate::publish;
use crate::target::Target;
use qwerq_cli_support::failure::Failure;

const PREFETCH: u32 = 1_024;

/// The default size of the backlog. It spans several checkpoints, whatever the payload size.
const BACKLOG_BYTES: u64 = 768 << 20;

/// The maximum number of messages in the default backlog.
const BACKLOG_MESSAGES_MAX: u64 = 1_000_000;

/// Publishes a backlog, and returns the messages per second at which it is then consumed.
pub(crate) async fn run(
    target: &Target,
    load: &Load,
    sample: &Sample,
    contract: bool,
) -> Result<f64, Failure> {
    // A fixed size, because a broker that publishes faster would otherwise get a larger backlog.
    let messages = match load.until {
        Until::Messages(messages) => messages,
        Until::Elapsed(_) => {
            (BACKLOG_BYTES / load.payload_bytes.max(1) as u64).min(BACKLOG_MESSAGES_MAX)
        }
    };
    let until = Until::Messages(messages);
    let load = Load { until, connections: 1, queues: 1, rate: None, ..load.clone() };
    load.prepare(target, sample, contract).await?;

    let client = target.connect(load.window).await?;
    publish::publish(std::slice::from_ref(&client), &load, sample).await?;
    let elapsed = drain(&client, &load.queue_names()[0], messages).await?;

    client.close().await?;
    load.clean_up(target).await?;
    Ok(messages as f64 / elapsed.as_secs_f64())
}

/// Acknowledges `messages` messages, and returns the elapsed time.
pub(crate) async fn drain(
    client: &Client,
    queue: &str,
    messages: u64,
) -> Result<Duration, Failure> {
    let started = Instant::now();
    let mut subscription = client.consume(queue, ConsumeOptions::new().prefetch(PREFETCH)).await?;
    let mut left = messages;
    let mut batch = Vec::new();
    while left > 0 {
        let Some(arrived) = subscription.next_batch(&mut batch).await else { break };
        arrived?;
        left -= u64::try_from(batch.len()).expect("a batch fits in memory");
        let last = batch.pop();
        for delivery in batch.drain(..) {
            delivery.ack()?;
        }
        if let Some(last) = last {
            last.ack_confirmed().await?;
        }
    }

    let elapsed = started.elapsed();
    subscription.close().await?;
    Ok(elapsed)
}
