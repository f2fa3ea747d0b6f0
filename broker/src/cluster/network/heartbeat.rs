//! The leader's heartbeats. They have their own connections, so that large entries cannot delay
//! them.
//!
//! A heartbeat is an AppendEntries without entries, `prev_log_id` and commit index, so nodes of
//! every version answer it. It extends the leader's lease, and resets the followers' election
//! timers. A TIME frame precedes it if the follower understands those (`cluster/time/`).

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::append;
use super::frames::{Appended, json, kind};
use super::identity::Identity;
use super::peer::replication_wire;
use crate::cluster::raft::lease::Lease;
use crate::cluster::raft::log::Log;
use crate::cluster::raft::moment::Moment;
use crate::cluster::raft::rpc;
use crate::cluster::raft::types::Vote;
use crate::files::Files;

/// How long a node may leave heartbeats unanswered before the connection counts as lost.
const HEARTBEAT_ANSWER_TIMEOUT: Duration = Duration::from_secs(4);

pub(crate) struct Heartbeats<F: Files> {
    pub(crate) identity: Arc<Identity>,
    pub(crate) log: Log<F>,
    pub(crate) lease: Arc<Lease>,
}

/// Heartbeats to one node; dropping it ends them.
struct HeartbeatTask {
    address: String,
    task: JoinHandle<()>,
}

impl Drop for HeartbeatTask {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl<F: Files> Heartbeats<F> {
    /// Sends heartbeats to all other members whenever this node leads, for as long as it is polled.
    pub(crate) async fn beat(self: Arc<Heartbeats<F>>) {
        let mut all: BTreeMap<u64, HeartbeatTask> = BTreeMap::new();
        loop {
            let mut members =
                if self.vote().is_some() { self.lease.members() } else { BTreeMap::new() };
            members.remove(&self.identity.node_id);
            all.retain(|id, beats| members.get(id) == Some(&beats.address));
            for (id, address) in members {
                all.entry(id).or_insert_with(|| {
                    let task = tokio::spawn(Arc::clone(&self).beat_for(id, address.clone()));
                    HeartbeatTask { address, task }
                });
            }
            sleep(self.lease.heartbeat_interval()).await;
        }
    }

    fn vote(&self) -> Option<Vote> {
        rpc::heartbeat_vote(&self.log, &self.lease)
    }

    async fn beat_for(self: Arc<Heartbeats<F>>, node: u64, address: String) {
        loop {
            if let Err(error) = self.converse(node, &address).await {
                tracing::debug!(node, %error, "a node does not answer heartbeats");
            }
            sleep(self.lease.heartbeat_interval()).await;
        }
    }

    /// Sends pipelined heartbeats on one connection, until that breaks or this node stops leading.
    async fn converse(&self, node: u64, address: &str) -> io::Result<()> {
        let (mut wire, _) =
            replication_wire(&self.identity, &self.log, &self.lease, node, address).await?;
        let mut unanswered: VecDeque<(Vote, Moment)> = VecDeque::new();
        let mut due = interval(self.lease.heartbeat_interval());
        due.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                answer = wire.expect(kind::APPENDED) => {
                    let Appended { response, shortage, missing_bytes, disk, clock, .. } =
                        json::<Appended>(&answer?)?;
                    self.identity.time.note(node, clock);
                    let is_stalled = disk.as_ref().is_some_and(|disk| disk.is_stalled);
                    if let Some(disk) = disk {
                        self.lease.note_health(node, disk, Moment::now());
                    }
                    self.lease.note_shortage(node, shortage, missing_bytes);
                    let Some((vote, sent)) = unanswered.pop_front() else { return Err(io::ErrorKind::InvalidData.into()) };
                    // This node may have voted for another one since. A follower that cannot
                    // write does not count toward the quorum.
                    if self.vote() == Some(vote) && !is_stalled {
                        rpc::appended(&self.lease, vote.leader_id.term, node, sent, response);
                    }
                }
                _ = due.tick() => {
                    let Some(vote) = self.vote() else { return Ok(()) };
                    if unanswered.front().is_some_and(|(_, sent)| Moment::now().since(*sent) > HEARTBEAT_ANSWER_TIMEOUT) {
                        return Err(io::ErrorKind::TimedOut.into());
                    }
                    wire.send_json(kind::TIME, &self.identity.time.report()).await?;
                    let request = rpc::heartbeat(vote);
                    unanswered.push_back((vote, Moment::now()));
                    wire.send(kind::APPEND, &append::encode(&request).concat()).await?;
                }
            }
        }
    }
}
