//! Compares publishing to three nodes with NATS and three synced replicas. The nodes and the client
//! share all cores, and the client talks to the leader.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::brokers::nats::Nats;
use crate::brokers::qwer_q::QwerQ;
use crate::brokers::{Installed, Replicated, Setup};
use crate::load::{Load, WARM_UP};
use crate::report::{median, rounded};
use crate::server::{START_TIMEOUT, Server, free_ports};

/// The numbers of messages in flight.
const WINDOWS: [u32; 3] = [1, 16, 256];

/// Measures both brokers in turns, and returns their table in Markdown.
pub async fn compare(
    qwer_q: &Installed,
    nats: &Installed,
    setup: &Setup,
    rounds: usize,
) -> Result<String> {
    let mut ours = Vec::new();
    let mut theirs = Vec::new();
    for round in 1..=rounds {
        eprintln!("round {round} of {rounds}: three nodes");
        ours.push(measure::<QwerQ>(&qwer_q.program, setup).await.context("QWER-Q failed")?);
        theirs.push(measure::<Nats>(&nats.program, setup).await.context("NATS failed")?);
    }

    let mut table = format!(
        "| messages a second, three nodes | QWER-Q {} | NATS {} | ratio |\n|---|--:|--:|--:|\n",
        qwer_q.version, nats.version
    );
    for (row, window) in WINDOWS.into_iter().enumerate() {
        let [ours, theirs] =
            [&ours, &theirs].map(|rounds| median(rounds.iter().map(|rates| rates[row]).collect()));
        table += &format!(
            "| publish, {window} in flight | {} | {} | {:.1} |\n",
            rounded(ours),
            rounded(theirs),
            ours / theirs
        );
    }
    let seconds = setup.duration.as_secs_f64();
    Ok(table + &format!("\nEach figure is the median of {rounds} rounds of {seconds} s.\n"))
}

/// Starts a cluster, and returns its rate for each of [`WINDOWS`].
async fn measure<B: Replicated>(program: &Path, setup: &Setup) -> Result<Vec<f64>> {
    let ports = free_ports::<6>()?;
    let (client_ports, node_ports) = ports.split_at(3);
    let mut nodes = Vec::new();
    for (index, &port) in client_ports.iter().enumerate() {
        let command = |folder: &Path| B::node(program, folder, port, index, node_ports);
        nodes.push(Server::spawn(&setup.home, port, command)?);
    }

    let leader = client_ports[0];
    let started = Instant::now();
    while let Err(error) = B::check_formed(leader).await {
        if started.elapsed() > START_TIMEOUT {
            return Err(error.context(format!("no cluster has formed:\n{}", nodes[0].output())));
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }

    Load::publishing(256).best_rate::<B>(leader, WARM_UP).await?;
    let mut rates = Vec::new();
    for window in WINDOWS {
        rates.push(Load::publishing(window).best_rate::<B>(leader, setup.duration).await?);
    }
    Ok(rates)
}
