//! What the front ends that speak HTTP share: connections with their limits, bodies within the
//! memory budget, deadlines, and payloads in JSON.
//!
//! It knows no route, and no form of an error: it gives errors of the protocol, and each front end
//! writes them in its own way. Read on in `server.rs`.
//!
//! Each log line names its target, `qwerq_broker::http::MODULE`, because operators filter the
//! broker's log by `RUST_LOG=qwerq_broker`.

pub mod body;
mod connection;
pub mod contracts;
pub mod deadline;
mod half_close;
pub mod json_lists;
mod limiter;
pub mod server;
