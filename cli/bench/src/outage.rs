//! A backlog after an outage: every message was nacked four times before its consumers could work
//! again.
//!
//! The same backlog without an outage is drained for comparison, so the result is a ratio.

use std::time::Duration;

use qwerq::{Client, ConsumeOptions};

use crate::drain::drain;
use crate::load::{Load, Sample, Until};
use crate::publish;
use crate::target::Target;
use qwerq_cli_support::failure::Failure;

/// Number of messages in the backlog.
pub(crate) const MESSAGES: u64 = 10_000;

/// How often each message is nacked. One more nack would make it a dead letter.
const NACKS: u32 = 4;

/// How long the drains took.
pub(crate) struct Drains {
    pub(crate) after_outage: Duration,
    pub(crate) fresh: Duration,
}

impl Drains {
    pub(crate) fn per_second(&self) -> f64 {
        MESSAGES as f64 / self.after_outage.as_secs_f64()
    }

    /// The rate after the outage as a multiple of the rate without one.
    pub(crate) fn ratio(&self) -> f64 {
        self.fresh.as_secs_f64() / self.after_outage.as_secs_f64()
    }
}

/// Times two drains: of a fresh backlog, and of one whose messages were all nacked four times.
pub(crate) async fn run(
    target: &Target,
    load: &Load,
    sample: &Sample,
    contract: bool,
) -> Result<Drains, Failure> {
    let load = Load {
        until: Until::Messages(MESSAGES),
        connections: 1,
        queues: 1,
        rate: None,
        ..load.clone()
    };
    load.prepare(target, sample, contract).await?;
    let queue = load.queue_names().remove(0);
    let client = target.connect(load.window).await?;
    let publishers = [client];
    publish::publish(&publishers, &load, sample).await?;
    let client = &publishers[0];
    let fresh = drain(client, &queue, MESSAGES).await?;
    publish::publish(&publishers, &load, sample).await?;
    fail(client, &queue).await?;
    let after_outage = drain(client, &queue, MESSAGES).await?;
    client.close().await?;
    load.clean_up(target).await?;
    Ok(Drains { after_outage, fresh })
}

/// Nacks every message as often as it may be without becoming a dead letter, and leaves the last
/// delivery of each to the next consumer.
async fn fail(client: &Client, queue: &str) -> Result<(), Failure> {
    let all = u32::try_from(MESSAGES).expect("a few");
    let mut subscription = client.consume(queue, ConsumeOptions::new().prefetch(all)).await?;
    let mut held = Vec::new();
    let mut batch = Vec::new();
    while held.len() < all as usize {
        let Some(arrived) = subscription.next_batch(&mut batch).await else { break };
        arrived?;
        for delivery in batch.drain(..) {
            if delivery.attempt <= NACKS {
                delivery.nack_after(Duration::ZERO)?;
            } else {
                held.push(delivery);
            }
        }
    }

    // Release them explicitly, because dropping them would use up their last attempt.
    for delivery in held {
        delivery.release()?;
    }
    Ok(subscription.close().await?)
}
