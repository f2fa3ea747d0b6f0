//! The broker's SQS port, which serves the Amazon SQS API.
//!
//! It is a [front end](qwerq_broker::front_end): it reaches the broker through sessions and
//! read-only views, and is the only crate that uses SQS concepts. docs/clients/sqs.md explains how
//! they map to queues. See `request.rs`, then `actions/mod.rs`.
//!
//! Each log line names its target, `qwerq_broker::sqs`, because operators filter the broker's log
//! by `RUST_LOG=qwerq_broker`.

// The order of a hash map must not reach an entry or a client.
#![cfg_attr(not(test), deny(clippy::iter_over_hash_type))]

mod access;
mod actions;
pub mod declared;
mod error;
mod message;
mod names;
mod parameter;
mod protocol;
mod request;
mod settings;

use std::sync::Arc;

use qwerq_broker::front_end::{Broker, FrontEnd, Port, Task};
use qwerq_web::contracts::TypeCache;
use qwerq_web::forward::Forwarder;
use qwerq_web::server::{self, Site};

use actions::{Attempts, MoveTasks};
use protocol::Protocol;

/// The name of this front end, used in the ready line and between cluster nodes.
pub const NAME: &str = "sqs";

/// The front end that serves the SQS API on `port`.
#[must_use]
pub fn front_end(port: u16) -> FrontEnd {
    FrontEnd { name: NAME, port, flag: "--sqs-port", serve: Box::new(serve) }
}

/// State shared by all requests.
struct Endpoint {
    broker: Broker,
    contracts: Arc<TypeCache>,
    attempts: Attempts,
    move_tasks: MoveTasks,
    forwarder: Forwarder,
}

fn serve(port: Port, broker: Broker) -> Task {
    let connections_max = broker.config().http_connections;
    let endpoint = Endpoint {
        contracts: TypeCache::new(&broker),
        forwarder: Forwarder::new(broker.clone(), NAME),
        broker,
        attempts: Attempts::default(),
        move_tasks: MoveTasks::default(),
    };
    let site = Site {
        clients: "SQS clients",
        handler: Arc::new(endpoint),
        refuse: |headers, error| Protocol::of(headers).refusal(&error.into()),
        connections_max,
        probes: &[],
        has_http2: false,
    };
    Box::pin(server::serve(port, site))
}
