//! Stops a node whose cluster was superseded by another one. It then refuses every start, so that clients never find two clusters.

use std::sync::atomic::Ordering;

use serde::{Deserialize, Serialize};

use crate::cluster::link::Standing;
use crate::cluster::raft::apply_queue::Queue;
use crate::cluster::raft::log::{Log, LogError};
use crate::files::Files;

/// The id of the cluster that has superseded this one, and the cause.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Successor {
    /// This node has bootstrapped a cluster alone, while its former cluster still had a leader.
    Elected(String),
    /// The majority was lost, and `qwer-q cluster recover` has made the new cluster from a surviving node.
    Recovered(String),
}

/// Stops the node for good: its shard ends, and `Node::prepare` refuses each later start.
pub(crate) async fn give_way<F: Files>(log: &Log<F>, standing: &Standing, queue: &Queue, to: Successor) -> Result<(), LogError> {
    log.change_hard_state(move |hard_state| hard_state.gives_way_to = Some(to)).await?;
    standing.replaced.store(true, Ordering::Release);
    queue.nudge();
    Ok(())
}
