//! Diagnosis: why a message is not being delivered (EXPLAIN), and the causes of problems (STATUS).

pub(super) mod causes;
pub(in crate::shard) mod explain;
pub(super) mod explanation;
pub(super) mod explanation_flow;
