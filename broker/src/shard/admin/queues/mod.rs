//! Creates, updates, purges and deletes queues, and manages their labels, pauses and limits.

pub(super) mod control;
mod copies;
mod declaration;
pub(super) mod labels;
pub(super) mod lane_names;
pub(in crate::shard) mod manage;
mod mode;
mod purge;
