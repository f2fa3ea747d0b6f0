//! The protocol between nodes.
//!
//! A connection begins with a handshake. Then the node that has dialled sends requests, one at a
//! time. See `frames.rs`, `handshake.rs`, `peer.rs` (the client side) and `server.rs`.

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
mod server;
mod transport;

pub(crate) use addresses::NodeAddresses;
pub(crate) use frames::{Delegation, Wire};
pub use front_ends::Stream as FrontEndStream;
pub(crate) use front_ends::{FrontEnds, Hops};
pub(crate) use handshake::Welcome;
pub(crate) use heartbeat::Heartbeats;
pub(crate) use identity::Identity;
pub(crate) use peer::{Dialler, Members, delegate, pre_vote, probe};
pub(crate) use refusals::pass_on_refusals;
pub(crate) use server::{Server, serve};
