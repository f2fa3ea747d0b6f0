//! Compares how fast a batch handler with key runs drains a backlog of a few ordering keys, and a
//! backlog without keys.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use qwerq::worker::Batch;
use qwerq::{App, Raw, State};
use qwerq_cli_support::failure::Failure;
use tokio::sync::Notify;

use crate::load::{Load, Sample, Until};
use crate::target::Target;
use crate::{pairs, publish};

/// The default size of each backlog.
const MESSAGES: u64 = 100_000;

/// The number of ordering keys in the keyed backlog.
const KEYS: usize = 20;

/// The number of pairs of drains.
const PAIRS: usize = 5;

/// The medians over all pairs.
pub(crate) struct Drains {
    pub(crate) keyed_per_second: f64,
    pub(crate) keyed_over_plain: f64,
}

/// Counts the messages that the handler has received.
#[derive(Default)]
struct Progress {
    handled: AtomicU64,
    wanted: u64,
    is_done: Notify,
}

/// The wait is short, because a backlog that is no multiple of the batch size ends with it.
#[qwerq::consumer("qwerq-bench", batch = 500, batch_wait = "20ms", key_runs)]
async fn count(batch: Batch<Raw>, progress: State<Arc<Progress>>) -> Result<(), qwerq::Failure> {
    let State(progress) = progress;
    let size = batch.len() as u64;
    if progress.handled.fetch_add(size, Ordering::Relaxed) + size >= progress.wanted {
        progress.is_done.notify_one();
    }
    Ok(())
}

/// Drains both backlogs in alternating pairs.
pub(crate) async fn run(
    target: &Target,
    load: &Load,
    sample: &Sample,
    contract: bool,
) -> Result<Drains, Failure> {
    let messages = match load.until {
        Until::Messages(messages) => messages,
        Until::Elapsed(_) => MESSAGES,
    };
    let until = Until::Messages(messages);
    let load = Load { until, connections: 1, queues: 1, rate: None, ..load.clone() };

    let mut keyed_rates = Vec::new();
    let mut ratios = Vec::new();
    for pair in 0..PAIRS {
        let mut rates = [0.0; 2];
        for (side, keys) in pairs::order(pair, [(0, 0), (1, KEYS)]) {
            let load = Load { keys, ..load.clone() };
            load.prepare(target, sample, contract).await?;
            rates[side] = publish_and_drain(target, &load, sample, messages).await?;
            load.clean_up(target).await?;
        }
        keyed_rates.push(rates[1]);
        ratios.push(rates[1] / rates[0]);
    }
    Ok(Drains {
        keyed_per_second: pairs::median(keyed_rates),
        keyed_over_plain: pairs::median(ratios),
    })
}

/// Publishes a backlog, and returns the messages per second at which the handler receives it.
async fn publish_and_drain(
    target: &Target,
    load: &Load,
    sample: &Sample,
    messages: u64,
) -> Result<f64, Failure> {
    let client = target.connect(load.window).await?;
    publish::publish(std::slice::from_ref(&client), load, sample).await?;

    let progress = Arc::new(Progress { wanted: messages, ..Progress::default() });
    let queue = &load.queue_names()[0];
    let app = App::new(client).state(Arc::clone(&progress)).worker_named(count, queue);
    let started = Instant::now();
    app.run_until(progress.is_done.notified())
        .await
        .map_err(|error| Failure::failed(format!("cannot run the batch handler: {error}")))?;
    Ok(messages as f64 / started.elapsed().as_secs_f64())
}
