//! Durable data about past events: message records, the audit trail, the clients that were seen,
//! wall-clock offsets, and the settled events of streams.

pub(crate) mod audit;
pub(crate) mod eviction;
pub mod record;
pub(crate) mod seen_clients;
pub(crate) mod settled;
pub(crate) mod wall_clock;
