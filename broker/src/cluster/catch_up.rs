//! Checks whether a node has applied everything committed so far. Only then may it report that
//! something does not exist.
//!
//! It sends no requests, because Raft's messages carry the commit index even in an idle cluster.
//! `net/mod.rs` runs this check before it refuses a token.

use std::time::Duration;

use qwerq_proto::wire;
use tokio::time::{Instant, sleep};

use super::state::State;
use super::status::{Cluster, Role};
use crate::limits::{CATCH_UP_TIMEOUT, LEADER_HEARTBEAT};

/// How often a waiting node polls its status.
const POLL_INTERVAL: Duration = LEADER_HEARTBEAT.checked_div(5).expect("5 is not 0");

impl Cluster {
    /// Waits until this node has applied every entry that was committed before the call. A leader
    /// has them already.
    ///
    /// # Errors
    /// `not-leader` if the node is empty, has no contact with a leader, or is too far behind.
    pub(crate) async fn catch_up(&self) -> Result<(), wire::Error> {
        let mut status = self.status();
        let until = Instant::now() + CATCH_UP_TIMEOUT;
        // The next two requests may be old, because entries can follow an unanswered commit index.
        // The leader sends the third only when this node has answered, so that one is fresh.
        let fresh = status.announced.times + 3;
        let mut needed = None;
        while status.role != Role::Leader {
            if status.announced.times >= fresh
                && status.applied_index >= *needed.get_or_insert(status.announced.committed_index)
            {
                break;
            }
            if status.state != Some(State::Following) || Instant::now() >= until {
                return Err(status.not_leader());
            }
            sleep(POLL_INTERVAL).await;
            status = self.status();
        }
        Ok(())
    }
}
