//! The QWER-Q broker around the pure core and its storage: sockets, shard, registry, cluster.
//!
//! docs/contributing/architecture.md has the map; a message's life begins in `net/`. Other crates
//! add protocols through [`front_end`].

// The order of a hash map must not reach an entry or a client.
#![cfg_attr(not(test), deny(clippy::iter_over_hash_type))]

mod accept;
pub mod backup;
mod calendar;
pub mod calls;
pub mod change;
mod clock;
mod cluster;
pub mod compaction;
pub mod config;
mod dead_letter;
pub mod doctor;
mod files;
pub mod front_end;
mod headroom;
mod limits;
pub mod metrics;
mod net;
pub mod policies;
pub mod problems;
mod replay;
pub mod restore;
#[cfg_attr(test, path = "cluster/simulation/system.rs")]
mod runtime;
pub mod schedule;
mod serve;
pub mod session;
pub mod shard;
mod stream_offsets;
mod system;
mod tls;
pub mod token;
mod token_mark;
pub mod traces;
mod written_version;

pub use cluster::{ClusterConfig, ElectionTimeout, NodeName, Recovery, RecoveryError, Survivor};
pub use config::{Config, Durability};
pub use limits::{
    BUDGET_BYTES, LIST_ENTRIES_MAX, MEMORY_LIMIT_MIN, SCHEDULES_BYTES_MAX, SCHEDULES_MAX,
};
pub use qwerq_definition::GROUP_FILTERS_BYTES_MAX;
pub use qwerq_text::{quantity, timestamp};
pub use serve::{
    Addresses, ServeError, ServeOptions, Setup, embedded, serve, serve_after, serve_with,
};
pub use system::memory;
pub use system::past::Past;
pub use system::raise_file_limit;
pub use tls::TlsConfig;
