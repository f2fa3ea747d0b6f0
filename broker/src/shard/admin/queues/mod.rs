//! Queues: create, update, purge, delete and describe them; their labels and lanes; pauses and
//! limits.

pub(super) mod control;
pub(super) mod field_options;
pub(super) mod labels;
pub(super) mod lane_names;
pub(in crate::shard) mod manage;
pub(super) mod own_options;
