//! Compares calls with core NATS. The measurement is in `calls/compare.py`, so that it can also run
//! without building the clients of other brokers.

use std::path::Path;

use anyhow::Result;
use tokio::process::Command;

use crate::brokers::Setup;
use crate::root;
use crate::server::output;

/// Measures both brokers with Go clients, and returns their table in Markdown.
pub async fn compare(qwer_q: &Path, setup: &Setup, rounds: usize) -> Result<String> {
    eprintln!("measuring calls");
    let mut python = Command::new("python3");
    python.arg(root().join("xtask/peers/calls/compare.py")).arg(qwer_q);
    python.arg("--tools").arg(setup.home.join("servers"));
    python.args(["--rounds", &rounds.to_string()]);
    python.args(["--seconds", &setup.duration.as_secs_f64().to_string()]);
    output(&mut python).await
}
