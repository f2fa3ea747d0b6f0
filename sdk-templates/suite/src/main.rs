//! `qwerq-suite CASE.json`: a broker that plays the broker's part of one case. README.md, beside
//! this crate's manifest, has the format.
//!
//! It prints its address first. The client's part is played by a runner in the language of the
//! client, which talks to this program by lines: stdout and stdin carry the words of `tell`. Read
//! on in [`script`].

mod case;
mod connection;
mod json;
mod lease;
mod message;
mod reply;
mod runner;
mod script;

use std::process::ExitCode;

use anyhow::{Context, Result};

use crate::case::Case;
use crate::script::Script;

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<()> {
    let path = std::env::args_os().nth(1).context("usage: qwerq-suite CASE.json")?;
    let text = std::fs::read_to_string(&path)
        .with_context(|| format!("cannot read {}", path.display()))?;
    let case: Case =
        serde_json::from_str(&text).with_context(|| format!("{} is no case", path.display()))?;
    // On a busy machine, compiling takes longer than a client waits for the answer to its HELLO.
    message::pool();
    Script::new()?.play(case.broker)
}
