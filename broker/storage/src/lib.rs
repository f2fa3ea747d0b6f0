//! The storage of the QWER-Q broker: the [`journal`] makes a batch durable, and the [`store`] keeps
//! what must outlive the journal.
//!
//! Both treat entries, rows and messages as opaque bytes. This crate knows nothing about
//! connections, the shard or the cluster.

// The order of a hash map must not reach a file.
#![cfg_attr(not(test), deny(clippy::iter_over_hash_type))]

mod checksum;
mod counter;
pub mod disk_health;
pub mod files;
pub mod journal;
pub mod sizes;
pub mod store;
pub mod system;

pub use counter::Counter;
