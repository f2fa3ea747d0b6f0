//! Raft: the log, state machine and snapshots that openraft needs, and what this broker adds to it:
//! pre-vote, the leader lease and leadership transfer.
//!
//! It is independent of the transport, which `network/` or the simulation provides. See `types.rs`,
//! `log/`, `peer.rs` (the sender of requests) and `rpc.rs` (their receiver).

pub(super) mod applied_state;
pub(super) mod apply_queue;
pub(super) mod election;
pub(super) mod election_timeout;
pub(super) mod fan_out;
pub(super) mod hard_state;
pub(super) mod lagging_nodes;
pub(super) mod leader_id;
pub(super) mod lease;
pub(super) mod log;
pub(super) mod moment;
pub(super) mod peer;
pub(super) mod promise;
pub(super) mod record;
pub(super) mod rpc;
pub(super) mod segment_reuse;
pub(super) mod snapshot;
pub(super) mod snapshot_space;
pub(super) mod state_machine;
pub(super) mod stream;
pub(super) mod transfer;
pub(super) mod types;
pub(super) mod watch;
