//! Read-only queries for operators. Nothing here changes what is delivered.

pub(super) mod backlog;
pub(super) mod consumers;
pub(super) mod explain;
pub(super) mod explain_flow;
pub(super) mod leases;
pub(super) mod obstacle;
pub(super) mod symptoms;
