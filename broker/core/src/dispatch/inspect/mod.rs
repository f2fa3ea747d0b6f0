//! Read-only queries for operators and the shard. Nothing here changes what is delivered.

pub(super) mod backlog;
pub(super) mod consumers;
pub(super) mod explain;
pub(super) mod explain_flow;
pub(super) mod key_limit;
pub(super) mod leases;
pub(super) mod obstacle;
mod settlements;
pub(super) mod symptoms;
