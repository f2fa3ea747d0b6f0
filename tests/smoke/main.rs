//! The end-to-end tests that plain `cargo test` runs: a few for each area, against the real binary.
//!
//! A test belongs here only if it takes a few seconds, needs nothing but Rust, and passes without
//! root and on a busy machine. The rest of each area is in `tests/AREA`.

mod cli;
mod clients;
mod cluster;
mod contracts;
mod delivery;
mod docs;
mod durability;
mod r#gen;
mod grpc;
mod http;
mod sqs;

use qwerq_test_support as support;
