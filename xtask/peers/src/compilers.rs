//! Compares `qwer-q gen` with buf. The measurement is in `compilers/compare.py`, so that it can also
//! run without building the clients of other brokers.

use std::path::Path;

use anyhow::Result;
use tokio::process::Command;

use crate::root;
use crate::server::output;

/// Installs buf below `home`, measures both compilers, and returns their table in Markdown.
pub async fn compare(qwer_q: &Path, home: &Path, rounds: usize) -> Result<String> {
    eprintln!("measuring gen and buf");
    let mut python = Command::new("python3");
    python.arg(root().join("xtask/peers/compilers/compare.py")).arg(qwer_q);
    python.arg("--tools").arg(home.join("compilers"));
    python.args(["--rounds", &rounds.to_string()]);
    output(&mut python).await
}
