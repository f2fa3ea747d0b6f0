//! Compares the throughput of three local nodes with a single broker in alternating pairs, and
//! measures failover time when the leader is killed.

use std::time::{Duration, Instant};

use qwerq::Client;

use crate::load::{Load, Sample};
use crate::process::{BrokerProcess, Launch};
use crate::target::Target;
use crate::{pairs, publish, round_trip};
use qwerq_cli_support::failure::Failure;

/// Number of measurement pairs. All of them use the same cluster and the same single broker.
const PAIRS: usize = 5;

/// How long to publish before the leader is killed, and again afterwards.
const TIME_AROUND_KILL: Duration = Duration::from_secs(4);

/// The results of one run.
pub(crate) struct Cluster {
    /// Messages published per second to the three-node cluster.
    pub(crate) publish: f64,
    pub(crate) publish_over_alone: f64,
    pub(crate) round_trip_over_alone: f64,
    /// The longest time between two acknowledgements during the failover.
    pub(crate) gap: Duration,
}

/// Measures a cluster of three against a single broker.
pub(crate) async fn run(
    launch: &Launch,
    load: &Load,
    sample: &Sample,
    contract: bool,
) -> Result<Cluster, Failure> {
    let load = pairs::short(load);
    let mut nodes = BrokerProcess::start_cluster(launch)?;
    let alone = BrokerProcess::start(launch)?;
    let targets = [Target::of(&alone), Target::of(&nodes[0])];
    for target in &targets {
        publish::warm_up(target, &load, sample).await?;
    }

    let mut published = Vec::new();
    let mut publishes = Vec::new();
    let mut round_trips = Vec::new();
    for pair in 0..PAIRS {
        let mut rates = [[0.0; 2]; 2];
        for side in pairs::order(pair, [0, 1]) {
            rates[0][side] =
                publish::run(&targets[side], &load, sample, contract).await?.per_second();
            rates[1][side] =
                round_trip::run(&targets[side], &load, sample, contract).await?.per_second();
        }
        published.push(rates[0][1]);
        publishes.push(rates[0][1] / rates[0][0]);
        round_trips.push(rates[1][1] / rates[1][0]);
    }

    drop(alone);
    let gap = gap(&mut nodes, sample).await?;
    Ok(Cluster {
        publish: pairs::median(published),
        publish_over_alone: pairs::median(publishes),
        round_trip_over_alone: pairs::median(round_trips),
        gap,
    })
}

/// Publishes sequentially while the leader is killed. Returns the longest gap between
/// acknowledgements.
async fn gap(nodes: &mut [BrokerProcess], sample: &Sample) -> Result<Duration, Failure> {
    let seeds: Vec<_> = nodes.iter().map(BrokerProcess::address).collect();
    let client = Client::builder(seeds.join(",").as_str())
        .name("qwer-q bench")
        .allow_older_broker()
        .log_to_stderr(false)
        .connect()
        .await?;
    let publisher = client.publisher("qwerq-bench-failover");
    let started = Instant::now();
    let mut last = Instant::now();
    let mut gap = Duration::ZERO;
    let mut killed = false;
    while started.elapsed() < 2 * TIME_AROUND_KILL {
        if !killed && started.elapsed() >= TIME_AROUND_KILL {
            nodes[0].kill();
            killed = true;
        }
        publisher.publish(sample.message()).await?;
        gap = gap.max(last.elapsed());
        last = Instant::now();
    }
    client.close().await?;
    Ok(gap)
}
