//! Measures the latency of a message status request when many other messages are stored.

use std::time::Instant;

use qwerq::{MessageId, Stage};

use crate::dedup::Extra;
use crate::load::Load;
use crate::measurement::Measurements;
use crate::pairs::median;
use crate::process::BrokerProcess;
use crate::scenario::Bench;
use crate::target::Target;
use qwerq_cli_support::failure::Failure;

/// Requests in each measurement.
const POLLS: usize = 101;

impl Bench {
    /// The scenario `status`. It asks for the oldest message, which a search reaches last.
    pub(crate) async fn status(&self, measurements: &mut Measurements) -> Result<(), Failure> {
        for (name, extra) in [("delayed", Some(Extra::RandomDelay)), ("backlog", None)] {
            let mut broker = BrokerProcess::start(&self.launch)?;
            let target = Target::of(&broker);
            let others = self.backlog(self.queued_messages() / 2, extra);
            let load = Load { keeps_records: extra.is_some(), ..others };
            let queue = load.queue_names().remove(0);
            load.prepare(&target, &self.sample, false).await?;
            let id = target.connect(1).await?.publish(&queue, self.sample.message()).await?.id;
            measurements.add("status.alone_ms", median(poll(&target, &queue, id).await?), "ms");

            self.store(&target, &load).await?;
            let beside = median(poll(&target, &queue, id).await?);
            measurements.add_with_baselines(
                format!("status.{name}_ms"),
                beside,
                "ms",
                &["status.alone_ms"],
            );

            broker.crash_and_restart()?;
            let first = poll(&Target::of(&broker), &queue, id).await?[0];
            measurements.add(format!("status.{name}.first_after_restart_ms"), first, "ms");
        }
        Ok(())
    }
}

/// Polls the status of a waiting message, and returns the milliseconds of each request.
async fn poll(target: &Target, queue: &str, id: MessageId) -> Result<Vec<f64>, Failure> {
    let client = target.connect(1).await?;
    let mut times = Vec::with_capacity(POLLS);
    for _ in 0..POLLS {
        let started = Instant::now();
        let state = client.message_status(queue, id, None).await?.state;
        times.push(started.elapsed().as_secs_f64() * 1e3);
        if state != Stage::Waiting {
            return Err(Failure::failed(format!(
                "message {id} waits, but its status is {state:?}"
            )));
        }
    }
    client.close().await?;
    Ok(times)
}
