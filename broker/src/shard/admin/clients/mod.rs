//! Clients: who uses which queue, and whom a new version of a contract would break.

pub(super) mod holders;
pub(super) mod impact;
pub(in crate::shard) mod seen;
pub(super) mod stored;
