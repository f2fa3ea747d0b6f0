//! Administration: what operators ask for. They manage queues, contracts, tokens and dead letters, and read the audit trail.

pub(super) mod audit;
mod client_impact;
pub(super) mod clients;
pub(super) mod explain;
mod explanation;
mod known_clients;
mod queues;
mod redrive;
pub(super) mod schema_check;
mod schema_versions;
mod schemas;
mod tokens;
