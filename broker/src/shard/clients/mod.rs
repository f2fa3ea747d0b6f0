//! Tracks which clients use each queue and which clients hold leases.

pub(super) mod holders;
mod list;
pub(super) mod seen;
pub(super) mod stored;
pub(super) mod tokens;
