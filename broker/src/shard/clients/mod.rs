//! Tracks which clients use each queue and which clients hold leases.

mod eviction;
pub(super) mod holders;
mod list;
mod records;
pub(super) mod seen;
pub(super) mod stored;
pub(super) mod tokens;
