//! The statistics of a queue's calls.

use std::collections::BTreeMap;

use qwerq_proto::wire;
use serde::Serialize;
use utoipa::ToSchema;

/// The calls of a queue since the node started.
#[derive(Debug, Serialize, ToSchema)]
pub struct CallStats {
    /// The number of connected responders.
    pub responders: u64,
    /// The number of completed calls.
    pub total: u64,
    /// The completed calls by outcome, such as `replied`, `application-error` or `failed`.
    pub outcomes: BTreeMap<String, u64>,
    /// An upper bound of the median duration, or null until an accepted call has ended.
    pub p50_ms: Option<u64>,
    /// An upper bound of the 99th percentile, likewise.
    pub p99_ms: Option<u64>,
    /// The longest duration, likewise.
    pub max_ms: Option<u64>,
}

impl From<wire::CallStats> for CallStats {
    fn from(stats: wire::CallStats) -> CallStats {
        let wire::CallStats { responders, outcomes, p50_ms, p99_ms, max_ms } = stats;
        let total = outcomes.iter().map(|it| it.count).sum();
        let outcomes = outcomes.into_iter().map(|it| (it.outcome, it.count)).collect();
        CallStats { responders, total, outcomes, p50_ms, p99_ms, max_ms }
    }
}
