//! When the cluster that a directory belongs to does not count any more, because another one does: the node stops, and says so at every start,
//! so that clients do not find two clusters.

use std::sync::atomic::Ordering;

use serde::{Deserialize, Serialize};

use crate::cluster::link::Standing;
use crate::cluster::raft::apply_queue::Queue;
use crate::cluster::raft::log::{Log, LogError};
use crate::files::Files;

/// The cluster that counts, by its name, and why.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Successor {
    /// This node has begun its own alone, while the other nodes of this one had a leader.
    Elected(String),
    /// The majority was lost, and `qwer-q cluster recover` has made this one of a node that was left.
    Recovered(String),
}

/// Stops the node for good: its shard ends, and what follows refuses to start (`Node::prepare`).
pub(crate) async fn give_way<F: Files>(log: &Log<F>, standing: &Standing, queue: &Queue, to: Successor) -> Result<(), LogError> {
    log.change_hard_state(move |hard_state| hard_state.gives_way_to = Some(to)).await?;
    standing.replaced.store(true, Ordering::Release);
    queue.nudge();
    Ok(())
}
