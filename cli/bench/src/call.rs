//! Measures request-reply calls: latency with one call in flight, and throughput with a full
//! window.

use std::time::{Duration, Instant};

use qwerq::{Client, Message, ServeOptions};
use tokio::task::JoinSet;

use crate::latency::Latency;
use crate::load::{Load, Sample};
use crate::target::Target;
use qwerq_cli_support::failure::Failure;

/// Maximum calls in flight. The broker queues no more than this beyond those that the responder
/// holds.
const WINDOW_MAX: usize = 1_000;

/// How long a call may take before the run fails.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// The results of one run.
pub(crate) struct Calls {
    /// Time from request to reply, with one call in flight.
    pub(crate) latency: Latency,
    calls: u64,
    elapsed: Duration,
}

impl Calls {
    /// Returns the calls per second with a full window.
    pub(crate) fn per_second(&self) -> f64 {
        self.calls as f64 / self.elapsed.as_secs_f64()
    }
}

/// Measures calls on one queue. The caller and the responder each have a connection, and the
/// responder echoes the request.
pub(crate) async fn run(
    target: &Target,
    load: &Load,
    sample: &Sample,
    contract: bool,
) -> Result<Calls, Failure> {
    let load = Load { queues: 1, connections: 1, ..load.clone() };
    load.prepare(target, sample, contract).await?;
    let queue = load.queue_names().remove(0);
    let window = load.window.min(WINDOW_MAX);
    let calling = target.connect(1).await?;
    let serving = target.connect(1).await?;
    let concurrency = u32::try_from(window).expect("at most a thousand");
    let mut responder =
        serving.serve(&queue, ServeOptions { concurrency, ..ServeOptions::default() }).await?;
    let answering = async {
        while let Some(call) = responder.next().await {
            let call = call?;
            let payload = call.payload.clone();
            call.reply(Message::new(payload))?;
        }
        Err(Failure::failed("the responder stopped before the run finished"))
    };
    let asking = async {
        let latency = one_at_a_time(&calling, &queue, &load, sample).await?;
        let (calls, elapsed) = windowed(&calling, &queue, &load, sample, window).await?;
        Ok(Calls { latency, calls, elapsed })
    };
    let outcome = tokio::select! {
        outcome = asking => outcome,
        ended = answering => ended,
    }?;
    calling.close().await?;
    serving.close().await?;
    load.clean_up(target).await?;
    Ok(outcome)
}

async fn one_at_a_time(
    client: &Client,
    queue: &str,
    load: &Load,
    sample: &Sample,
) -> Result<Latency, Failure> {
    let mut latency = Latency::new();
    let mut pace = load.pace();
    while pace.due(1).await > 0 {
        let due = pace.due_at(pace.sent - 1);
        client.call(queue, sample.message(), CALL_TIMEOUT).await?;
        latency.record(Instant::now().saturating_duration_since(due));
    }
    Ok(latency)
}

/// Runs `window` callers, each with one call in flight. Returns the number of calls and the elapsed
/// time.
async fn windowed(
    client: &Client,
    queue: &str,
    load: &Load,
    sample: &Sample,
    window: usize,
) -> Result<(u64, Duration), Failure> {
    let started = Instant::now();
    let mut callers = JoinSet::new();
    // `--rate` applies only to the latency measurement. Here each caller runs at full speed.
    let each = Load { connections: window, rate: None, ..load.clone() };
    for _ in 0..window {
        let client = client.clone();
        let queue = queue.to_owned();
        let sample = sample.clone();
        let mut pace = each.pace();
        callers.spawn(async move {
            while pace.due(1).await > 0 {
                client.call(&queue, sample.message(), CALL_TIMEOUT).await?;
            }
            Ok::<u64, Failure>(pace.sent)
        });
    }

    let mut calls = 0;
    while let Some(ended) = callers.join_next().await {
        calls += ended.map_err(|error| Failure::failed(error.to_string()))??;
    }
    Ok((calls, started.elapsed()))
}
