//! Creates, updates, purges and deletes queues, and manages their labels, pauses and limits.

mod backoff;
pub(super) mod control;
mod copies;
mod declaration;
pub(super) mod field_options;
pub(super) mod labels;
pub(super) mod lane_names;
pub(in crate::shard) mod manage;
mod mode;
pub(super) mod own_options;
mod owner;
mod purge;
