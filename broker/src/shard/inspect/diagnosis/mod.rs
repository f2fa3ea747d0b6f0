//! Diagnosis: why a message does not move (EXPLAIN), and the causes of troubles (STATUS).

pub(super) mod causes;
pub(in crate::shard) mod explain;
pub(super) mod explanation;
pub(super) mod explanation_flow;
