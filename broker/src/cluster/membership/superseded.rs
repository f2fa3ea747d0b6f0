//! Stops a node whose cluster was superseded by another one. It then refuses to start, so that
//! clients never find two clusters.

use std::sync::atomic::Ordering;

use crate::cluster::link::NodeFlags;
use crate::cluster::raft::apply_queue::ApplyQueue;
use crate::cluster::raft::hard_state::Successor;
use crate::cluster::raft::log::{Log, LogError};
use crate::files::Files;

/// Stops the node permanently: its shard exits, and `Node::prepare` refuses every later startup.
pub(crate) async fn supersede<F: Files>(
    log: &Log<F>,
    flags: &NodeFlags,
    queue: &ApplyQueue,
    to: Successor,
) -> Result<(), LogError> {
    log.change_hard_state(move |hard_state| hard_state.gives_way_to = Some(to)).await?;
    flags.replaced.store(true, Ordering::Release);
    queue.nudge();
    Ok(())
}
