//! The protocol between nodes.
//!
//! A connection begins with a handshake. Then the node that has dialled sends requests, which
//! are answered in order. Only APPENDs are sent without waiting for the previous answer. See
//! `frames.rs`, `handshake.rs`, `peer.rs` and `route.rs` (the client side), and `server.rs`.

mod addresses;
pub(crate) mod append;
mod frames;
mod front_ends;
mod handshake;
mod heartbeat;
mod identity;
pub(super) mod log_throttle;
mod misdirected_clients;
mod peer;
mod refusals;
mod route;
mod server;
mod transport;

pub(crate) use addresses::NodeAddresses;
pub(crate) use frames::{Delegation, Wire};
pub use front_ends::Stream as FrontEndStream;
pub(crate) use front_ends::{FrontEnds, Hops};
pub(crate) use handshake::Welcome;
pub(crate) use heartbeat::Heartbeats;
pub(crate) use identity::Identity;
pub(crate) use peer::{Members, delegate, pre_vote, probe};
pub(crate) use refusals::pass_on_refusals;
pub(crate) use route::TcpRoute;
pub(crate) use server::{Server, serve};
