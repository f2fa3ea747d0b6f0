//! The broker's interface for front ends. A front end is a crate that serves another protocol on a
//! port of its own, such as `qwerq-http`.
//!
//! The program passes its [`FrontEnd`]s to [`serve`](crate::serve()). Each one gets a [`Port`] for
//! its connections, and a [`Broker`] for sessions and read-only views. Besides this module it may
//! use the plain values of `config`, `metrics`, `quantity`, `timestamp`, `token` and `problems`. It
//! never sees the shard, its commands, the journal or the store. See `handle.rs` and `local.rs`.

mod handle;
mod hop;
mod local;
mod local_requests;
mod pending;
mod replies;
mod session_cache;
mod stand_in;
mod threads;
mod trace;

use std::sync::Arc;

use tokio::net::TcpListener;

pub use crate::accept::{Accepted, Acceptor, Descriptors};
pub use crate::cluster::{ClusterStatus, Member, Role, State as NodeState, runs_alone};
pub use crate::headroom::Cache;
pub use crate::limits::{
    ALLOWANCE_BYTES, ATTACHMENT_BYTES_MAX, ENTRY_MEMORY_BYTES, HEADER_BYTES_MAX, HEARTBEAT,
    PROGRESS_BYTES, PUBLISH_HEADERS_MAX, PUBLISH_WINDOW_BYTES, PUBLISH_WINDOW_REQUESTS,
    STALL_TIMEOUT,
};
pub use crate::net::{ConnectionInfo, Phase};
pub use crate::policies::QueueView;
pub use crate::session::local::{MoveStep, QueueChange, QueueNames, Receive, Redeem};
pub use crate::session::{Budget, Caller, Interface, MemoryPermit};
pub use crate::shard::ConsumerInfo;
pub use crate::system::set_notsent_lowat;
pub use crate::tls::{Tls, is_spoken as speaks_tls};
pub use handle::{Broker, Stream, Task};
pub(crate) use hop::PROTOCOL_PORT;
pub use hop::{FORWARDED_HTTP, Hop};
pub use local::{ClientId, LocalSession};
pub use local_requests::Received;
pub use qwerq_core::dispatch::{Redeemed, Redemption};
pub use qwerq_core::options::Labels;
pub use session_cache::SessionCache;
pub use stand_in::StandIn;
pub(crate) use threads::Threads;
pub use trace::RequestTrace;

/// The name of the front end that serves REST. The nodes of a cluster tell each other its port, so
/// that they can redirect to the leader.
pub const HTTP: &str = "http";

/// A protocol that the broker serves on a port of its own.
pub struct FrontEnd {
    /// Names its threads, and its address in [`Addresses`](crate::Addresses).
    pub name: &'static str,
    /// The port, on the address [`Config::bind`](crate::Config::bind). 0 takes any free port.
    pub port: u16,
    /// The flag that sets the port, for the error when the port is in use.
    pub flag: &'static str,
    /// Creates the task that serves the port. The broker calls it while it is still loading its
    /// data, and runs the task on dedicated threads.
    ///
    /// After [`Port::stop`] the task should finish the requests in progress and return. The broker
    /// waits only briefly for that.
    pub serve: Box<dyn FnOnce(Port, Broker) -> Task + Send>,
}

/// A front end's socket, with the resources that the connections of all ports share.
pub struct Port {
    /// Accept from it through an [`Acceptor`].
    pub listener: TcpListener,
    /// File descriptors for connections.
    pub descriptors: Descriptors,
    /// The broker's TLS configuration, if TLS is enabled.
    pub tls: Option<Arc<Tls>>,
    /// The memory budget for requests and replies in progress.
    pub budget: Arc<Budget>,
    /// Completes when the port must stop accepting connections.
    pub stop: Task,
}
