//! Access: tokens and the audit trail.

pub(in crate::shard) mod audit;
pub(super) mod backups;
pub(super) mod tokens;
