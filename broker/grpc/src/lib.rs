//! The broker's gRPC port, which serves each queue as a typed service over gRPC and Connect.
//!
//! It is a [front end](qwerq_broker::front_end). The crate `connectrpc` speaks the protocols, and
//! `qwerq_contracts::rpc` defines the services. On the wire they are all the same, so this crate
//! decodes them with one set of types, in which a payload is `bytes`. docs/adr/protocols/0111 has
//! the reasons. See `entrance.rs`, then `methods.rs`.

// The order of a hash map must not reach an entry or a client.
#![cfg_attr(not(test), deny(clippy::iter_over_hash_type))]

mod call;
mod codec;
mod descriptors;
mod entrance;
mod forward;
mod health;
mod methods;
mod publish;
mod reflection;
mod response;
#[rustfmt::skip]
#[allow(missing_docs, clippy::all, reason = "generated code; the .proto carries the documentation")]
pub mod rpc;
mod settle;
mod status;
mod take;

use std::sync::Arc;

use connectrpc::{CompressionPolicy, ConnectRpcService};
use qwerq_broker::front_end::{Broker, FrontEnd, Port, Task};
use qwerq_web::contracts::TypeCache;
use qwerq_web::forward::Forwarder;
use qwerq_web::server::{self, Site};

use methods::Methods;

/// The name of this front end, used in the ready line and between cluster nodes.
pub const NAME: &str = "grpc";

/// The front end that serves gRPC and Connect on `port`.
#[must_use]
pub fn front_end(port: u16) -> FrontEnd {
    FrontEnd { name: NAME, port, flag: "--grpc-port", serve: Box::new(serve) }
}

/// State shared by all requests.
struct Endpoint {
    broker: Broker,
    contracts: Arc<TypeCache>,
    forwarder: Forwarder,
    service: ConnectRpcService<Methods>,
}

fn serve(port: Port, broker: Broker) -> Task {
    let connections_max = broker.config().http_connections;
    let endpoint = Endpoint {
        contracts: TypeCache::new(&broker),
        forwarder: Forwarder::new(broker.clone(), NAME),
        broker,
        // Most stubs accept gzip by default, which would cost more than the delivery itself.
        service: ConnectRpcService::new(Methods)
            .with_compression_policy(CompressionPolicy::disabled()),
    };
    let site = Site {
        clients: "gRPC clients",
        handler: Arc::new(endpoint),
        refuse: response::refusal,
        connections_max,
        probes: &[],
        has_http2: true,
    };
    Box::pin(server::serve(port, site))
}
