//! The cluster: several brokers that keep the same state by Raft over their journals, one of which leads and serves clients.
//!
//! The only place that names openraft. It decides who leads and what is committed; what an entry means is the core's, and when one is
//! applied is the shard's. What others see of it is in `status.rs`.

mod asking;
mod beginning;
mod campaign;
mod catch_up;
mod change;
mod committed;
mod config;
mod currency;
mod formats;
mod hard_state;
mod healing;
mod home;
mod known_members;
mod leadership;
mod lease;
mod link;
mod log;
mod log_throttle;
mod machine;
mod mark;
mod moment;
mod network;
mod node;
mod on_wire;
mod promises;
mod raft;
mod record;
mod recovery;
mod reuse;
mod rpc;
#[cfg(not(test))]
pub(crate) mod runtime;
#[cfg(test)]
#[path = "simulation/system.rs"]
pub(crate) mod runtime;
#[cfg(test)]
mod simulation;
mod snapshot;
mod snapshot_room;
mod state;
mod status;
mod succession;
#[cfg(test)]
mod tests;
mod trailing;
pub(crate) mod turn;
mod voters;
mod watch;

pub use config::ClusterConfig;
pub(crate) use hard_state::HardState;
pub(crate) use home::{HomeError, begin_incoming, has_node_files, holds_data, name_for_damaged, replace_damaged};
pub(crate) use known_members::KnownMembers;
pub(crate) use leadership::{Consequence, LOOK_AGAIN, Leadership};
pub(crate) use link::{Applicable, Interruption, Link};
pub(crate) use mark::{Mark, is_own};
pub use network::FrontEndStream;
pub(crate) use network::FrontEnds;
pub(crate) use node::{MemberError, Node, Opened};
pub(crate) use on_wire::change;
pub use on_wire::runs_alone;
pub(crate) use record::id_of;
pub use recovery::{Recovery, RecoveryError, Survivor};
pub use state::State;
pub(crate) use status::{ANY_NODE, Change, Cluster, ClusterError};
pub use status::{ClusterStatus, Member, Role};
