//! Durable data about past events: message records, the audit trail, the clients that were seen,
//! and wall-clock offsets.

pub(crate) mod audit;
pub(crate) mod eviction;
pub mod record;
pub(crate) mod seen_clients;
pub(crate) mod wall_clock;
