//! Text formats that the broker and the command line share: quantities, timestamps and shell words.
//!
//! This crate depends on no other crate of the workspace, so that a client such as the outbox relay
//! can use it without importing the broker.

pub mod quantity;
mod shell;
pub mod timestamp;

pub use shell::shell_word;
