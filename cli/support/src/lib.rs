//! Support code shared by the `qwer-q` commands. It depends on none of them.
//!
//! - `input/` parses user input: shared flags, times, payloads and queue options.
//! - `output/` prints lines, tables, messages as JSON, and progress.
//! - `broker/` connects to a broker, fetches contracts, and makes HTTP requests.
//! - `failure.rs` defines exit codes, and errors with their next step.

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
