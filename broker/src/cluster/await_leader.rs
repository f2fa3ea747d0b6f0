//! Holds a new client during an election, so that it learns the result without polling.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::raft::promise::Promise;
use super::state::State;
use super::status::Cluster;
use crate::limits::ELECTION_MAX;

/// The longest wait. It is below the handshake timeout of every released client.
const HOLD_MAX: Duration = Duration::from_millis(750);

const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// A leader that has missed this many heartbeats has probably failed.
const SUSPECTED_AFTER_HEARTBEATS: u32 = 3;

/// A node that has had no leader for this long is probably cut off from the majority.
const CUT_OFF_AFTER: Duration = ELECTION_MAX.saturating_mul(2);

/// Returns whether a node that does not serve is likely to know a new leader within a moment.
pub(super) fn expects_leader(state: State, leader: Option<u64>, promise: &Promise) -> bool {
    let suspected_after = promise.leader_timeout().heartbeat() * SUSPECTED_AFTER_HEARTBEATS;
    let from = if leader.is_some() { suspected_after } else { Duration::ZERO };
    state == State::Leading
        || promise.silence().is_some_and(|silence| (from..CUT_OFF_AFTER).contains(&silence))
}

impl Cluster {
    /// Waits briefly if the leader is about to change. Returns at once on a node that has been
    /// without a leader for long, because its clients should try another node.
    pub(crate) async fn await_leader(&self) {
        let expects_leader = || self.status().details.expects_leader;
        if !expects_leader() {
            return;
        }

        let elected = async {
            // One client polls, and the others wait for the lock.
            let _polling = self.leader_poll.lock().await;
            while expects_leader() {
                sleep(POLL_INTERVAL).await;
            }
        };
        // After a timeout the caller answers `not-leader`.
        let _ = timeout(HOLD_MAX, elected).await;
    }
}
