//! Compact collections that the state machines are built from. They contain no queueing rules.

pub(crate) mod column;
pub(crate) mod interval;
pub(crate) mod paged_vec;
pub(crate) mod partitioned_map;
pub(crate) mod presence;
pub(crate) mod removed_seqs;
pub(crate) mod seq_map;
pub(crate) mod tag_index;
