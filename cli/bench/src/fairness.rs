//! Measures fairness: how long the messages of one lane wait while another lane has a large backlog
//! and keeps all workers busy.
//!
//! The workers are those of the Rust client, with no option set. `lanes.rs` makes the backlog.

use std::time::{Duration, Instant};

use qwerq::{App, Ctx, Raw, State};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{interval, sleep, timeout};

use crate::lanes::{self, Layout, QUEUE};
use crate::latency::Latency;
use crate::load::Sample;
use crate::process::Launch;
use crate::target::Target;
use qwerq_cli_support::failure::Failure;

/// Number of workers. Each has its own connection.
const WORKERS: usize = 4;

/// How long a worker takes to handle a message.
const WORK: Duration = Duration::from_millis(50);

/// The lane that publishes once a second.
const SMALL_LANE: &str = "small";

/// How long the bench waits for a delivery.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// The channel on which workers report when they start a message, and whether it belongs to
/// [`SMALL_LANE`].
type Begins = mpsc::UnboundedSender<(Instant, bool)>;

#[qwerq::consumer("qwerq-bench-lanes")]
async fn work(_message: Raw, ctx: Ctx, State(begins): State<Begins>) -> Result<(), qwerq::Failure> {
    // The bench may have ended.
    let _ = begins.send((Instant::now(), ctx.lane() == Some(SMALL_LANE)));
    sleep(WORK).await;
    Ok(())
}

/// Measures the time from publish to handler start while another lane has a backlog.
pub(crate) async fn run(
    launch: &Launch,
    sample: &Sample,
    backlog: u64,
    messages: u64,
) -> Result<Latency, Failure> {
    let broker = lanes::filled(launch, sample, Layout::Sorted(backlog), backlog).await?;
    sleep(lanes::CHECKPOINT_WAIT).await;
    let target = Target::of(&broker);
    let (begins, mut begun): (Begins, _) = mpsc::unbounded_channel();
    let mut workers = JoinSet::new();
    for _ in 0..WORKERS {
        workers.spawn(
            App::new(target.connect(1).await?)
                .state(begins.clone())
                .worker(work)
                .run_until(std::future::pending()),
        );
    }

    let mut next_of = async |small_lane: bool| loop {
        match timeout(DELIVERY_TIMEOUT, begun.recv()).await {
            Ok(Some((at, is_small))) if is_small == small_lane => return Ok(at),
            Ok(Some(_)) => {}
            _ => return Err(Failure::failed("the workers received no message for a minute")),
        }
    };
    next_of(false).await?;
    let publisher = target.connect(1).await?.publisher(QUEUE);
    let mut seconds = interval(Duration::from_secs(1));
    let mut waits = Latency::new();
    for _ in 0..messages {
        seconds.tick().await;
        let published = Instant::now();
        for result in publisher.submit_many([sample.message().lane(SMALL_LANE)]).await.await {
            result?;
        }
        let begins = timeout(DELIVERY_TIMEOUT, next_of(true)).await.map_err(|_| {
            Failure::failed("a message of the small lane has waited for a minute")
        })??;
        waits.record(begins.saturating_duration_since(published));
    }
    Ok(waits)
}
