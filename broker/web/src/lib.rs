//! Shared code for the HTTP front ends: connections with their limits, bodies within the memory
//! budget, deadlines, forwarding to the leader, and payloads in JSON.
//!
//! It defines no routes. It returns protocol errors, which each front end renders in its own
//! format. See `server.rs`.
//!
//! Each log line names its target, `qwerq_broker::http::MODULE`, because operators filter the
//! broker's log by `RUST_LOG=qwerq_broker`.

// The order of a hash map must not reach an entry or a client.
#![cfg_attr(not(test), deny(clippy::iter_over_hash_type))]

pub mod body;
mod connection;
pub mod contracts;
pub mod deadline;
pub mod forward;
mod half_close;
mod http2;
pub mod idempotency_key;
pub mod json_lists;
mod kept_types;
mod limiter;
pub mod peer;
pub mod readiness;
pub mod server;
pub mod stored_types;
mod streams;
pub mod token;
pub mod upload;
