//! Support code shared by the `qwer-q` commands. It depends on none of them.
//!
//! - `input/` is what users type and how it is parsed: flags that commands share, times, payloads,
//!   the options of a queue.
//! - `output/` is what is printed: lines, tables, messages as JSON, progress.
//! - `broker/` is how a command reaches a broker: connections, contracts, one GET over HTTP.
//! - `server.rs` is how a command runs a broker in its own process.
//! - `failure.rs` is how a command ends: exit codes, and errors with their next step.

// `output` keeps text from clients from acting on the terminal, and `println!` would bypass it.
#![warn(clippy::print_stdout, clippy::print_stderr)]
#![expect(
    missing_docs,
    reason = "only the commands use this crate, and its items have a comment where the name does \
        not say enough"
)]

pub mod broker;
pub mod failure;
pub mod input;
pub mod output;
pub mod server;
