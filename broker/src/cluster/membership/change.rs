//! Membership changes and leadership transfer. The leader runs one at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use openraft::ChangeMembers;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::{mpsc, oneshot};

use super::known_members::KnownMembers;
use super::voters;
use crate::cluster::link::NodeFlags;
use crate::cluster::network::{Delegation, Identity, Members, delegate, probe};
use crate::cluster::raft::apply_queue::ApplyQueue;
use crate::cluster::raft::lease::Lease;
use crate::cluster::raft::log::{Log, chain};
use crate::cluster::raft::moment::Moment;
use crate::cluster::raft::transfer::Transfer;
use crate::cluster::raft::types::{Address, RaftHandle};
use crate::cluster::status::{Change, ClusterError, ClusterStatus, Member};
use crate::files::DiskFiles;
use crate::limits::LEADER_HEARTBEAT;

/// How long a new node may take to catch up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// How many probes in a row a node of the bootstrap may miss before the next one is added.
const MISSED_PROBES_MAX: u32 = 6;

/// How many committed entries a node may lack and still count as caught up.
const LAG_MAX: u64 = 64;

/// How long the leader's disk may be low or unhealthy before it transfers the leadership.
const BAD_DISK_TIMEOUT: Duration = Duration::from_secs(3);

/// The pause after a transfer that failed.
const TRANSFER_RETRY: Duration = Duration::from_secs(30);

/// The pause between rounds of maintenance, in which a node saves the list of members, adds the
/// nodes that the bootstrap has named, and checks its disk.
const MAINTENANCE_INTERVAL: Duration = Duration::from_millis(500);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(crate) struct MembershipManager {
    pub(crate) data_dir: PathBuf,
    /// The content of `members.json`.
    pub(crate) known: tokio::sync::Mutex<Option<KnownMembers>>,
    pub(crate) identity: Arc<Identity>,
    pub(crate) raft: RaftHandle,
    pub(crate) log: Log<DiskFiles>,
    pub(crate) lease: Arc<Lease>,
    pub(crate) flags: Arc<NodeFlags>,
    pub(crate) queue: Arc<ApplyQueue>,
    pub(crate) status: Box<dyn Fn() -> ClusterStatus + Send + Sync>,
}

type Requests = mpsc::UnboundedReceiver<(Change, oneshot::Sender<Result<(), ClusterError>>)>;

/// Runs the changes that operators request, and adds the nodes that the bootstrap has named.
pub(crate) async fn change_members(manager: &MembershipManager, requests: &mut Requests) {
    let mut logged = BTreeSet::new();
    let mut bad_since = None;
    // Requests must not postpone this deadline. A script may retry a command that can only succeed
    // after the next round of maintenance.
    let mut maintenance_due = Instant::now() + MAINTENANCE_INTERVAL;
    loop {
        tokio::select! {
            request = requests.recv() => {
                let Some((change, answer)) = request else { return std::future::pending().await };
                let outcome = manager.change(change).await;
                // The caller may have stopped waiting.
                let _ = answer.send(outcome);
            }
            () = tokio::time::sleep_until(maintenance_due.into()) => {
                manager.note_members().await;
                manager.add_invited(&mut logged).await;
                manager.transfer_if_disk_is_bad(&mut bad_since).await;
                maintenance_due = Instant::now() + MAINTENANCE_INTERVAL;
            }
        }
    }
}

fn refused(text: impl Into<String>) -> ClusterError {
    ClusterError::Refused(text.into())
}

impl MembershipManager {
    async fn change(&self, change: Change) -> Result<(), ClusterError> {
        match change {
            Change::Add { id, raft_address } => {
                self.add(&self.settled().await?, id, &raft_address).await
            }
            Change::Remove { id } => self.remove(&self.settled().await?, id).await,
            Change::Transfer { id } => self.transfer(&self.leading()?, id).await,
        }
    }

    /// Returns the status if this node is the leader, and `NotLeader` otherwise.
    fn leading(&self) -> Result<ClusterStatus, ClusterError> {
        let status = (self.status)();
        match status.leader == Some(status.node_id) {
            true => Ok(status),
            false => Err(ClusterError::NotLeader(Box::new(status.not_leader()))),
        }
    }

    async fn add(
        &self,
        status: &ClusterStatus,
        id: u64,
        raft_address: &str,
    ) -> Result<(), ClusterError> {
        let known = status.members.iter().find(|member| member.id == id);
        if let Some(member) = known
            && member.raft_address != raft_address
        {
            let text = format!(
                "node {id} is a member already, at {}; remove it first if this is a different node",
                member.raft_address
            );
            return Err(refused(text));
        }

        if let Some(member) = known.filter(|member| member.voter) {
            return match id == status.node_id || member.answers() {
                true => Ok(()),
                false => Err(refused(format!(
                    "node {id} is a member already and does not answer; start it with its data \
                     directory, or remove it and add another node with a new id"
                ))),
            };
        }

        let cluster = Some(status.cluster_id.clone());
        let welcome = probe(&self.identity, cluster, id, raft_address).await.map_err(|error| {
            refused(format!(
                "node {id} does not answer at {raft_address}: {error}; is that its \
                 --cluster-bind, and is it running with --cluster-node-id {id}?"
            ))
        })?;
        let needed = self.flags.format.load(Ordering::Acquire);
        if welcome.format < needed {
            return Err(refused(format!(
                "node {id} runs an older version, which cannot read the cluster's data (format \
                 {needed}); update that node, and add it again"
            )));
        }

        let address = Address { raft: raft_address.to_owned(), ..welcome.address };
        self.raft
            .add_learner(id, address, false)
            .await
            .map_err(|error| self.failed("the node was not added", &error))?;
        tracing::info!(node = id, address = raft_address, "node added; replicating all data to it");
        self.catch_up(id).await?;
        let others = status.members.iter().filter(|member| member.voter).map(|member| member.id);
        self.save_voters(others.chain([id]).collect())
            .await
            .map_err(|error| self.failed("the node is not a voter yet", &error))?;
        voters::add(&self.raft, id)
            .await
            .map_err(|error| self.failed("the node is not a voter yet", &error))?;
        tracing::info!(node = id, "node caught up and was promoted to voter");
        Ok(())
    }

    /// Waits until a node has caught up. A node restarts from a snapshot, so it must also answer
    /// once more afterwards.
    async fn catch_up(&self, id: u64) -> Result<(), ClusterError> {
        let otherwise =
            || format!("node {id} has not caught up yet, and does not vote; run the command again");
        self.until(CATCH_UP_TIMEOUT, otherwise(), |status| {
            contact_if_caught_up(status, id).is_some()
        })
        .await?;
        let since = Instant::now();
        let after = |contact_ms: u64| {
            Duration::from_millis(contact_ms) + LEADER_HEARTBEAT < since.elapsed()
        };
        self.until(CATCH_UP_TIMEOUT, otherwise(), |status| {
            contact_if_caught_up(status, id).is_some_and(after)
        })
        .await
    }

    async fn remove(&self, status: &ClusterStatus, id: u64) -> Result<(), ClusterError> {
        let Some(member) = status.members.iter().find(|member| member.id == id) else {
            return Err(refused(format!("node {id} is not a member")));
        };
        if id == status.node_id {
            return Err(refused(format!(
                "node {id} is the leader; transfer leadership first: `qwer-q cluster transfer ID`"
            )));
        }

        if member.voter {
            let left: BTreeSet<u64> = status
                .members
                .iter()
                .filter(|other| other.voter && other.id != id)
                .map(|other| other.id)
                .collect();
            self.reprobe(status, &left).await.check_majority(&left)?;
        }

        voters::remove(&self.raft, id)
            .await
            .map_err(|error| self.failed("the node may still be a member", &error))?;
        self.forget_invited(id).await;
        tracing::info!(node = id, "a node was removed");
        Ok(())
    }

    /// Probes the nodes `ids`, and returns a status in which unreachable nodes have no last
    /// contact.
    async fn reprobe(&self, status: &ClusterStatus, ids: &BTreeSet<u64>) -> ClusterStatus {
        let mut status = status.clone();
        let own = status.node_id;
        let cluster = Some(status.cluster_id.clone());
        for member in status
            .members
            .iter_mut()
            .filter(|member| member.id != own && ids.contains(&member.id) && member.answers())
        {
            if probe(&self.identity, cluster.clone(), member.id, &member.raft_address)
                .await
                .is_err()
            {
                member.last_contact_ms = None;
            }
        }
        status
    }

    /// Checks that a node can lead, and transfers the leadership to it.
    async fn transfer(&self, status: &ClusterStatus, id: u64) -> Result<(), ClusterError> {
        if id == status.node_id {
            return Ok(());
        }
        let Some(member) = status.members.iter().find(|member| member.id == id) else {
            return Err(refused(format!("node {id} is not a member")));
        };

        if !member.voter {
            return Err(refused(format!("node {id} does not vote yet, so it cannot lead")));
        }
        if !member.answers() {
            return Err(refused(format!(
                "node {id} does not answer, so it cannot lead; is it running?"
            )));
        }

        if !is_caught_up(status, member) {
            return Err(refused(format!(
                "node {id} is too far behind to lead; try again when it has caught up"
            )));
        }

        if self.lease.is_low(id) && !self.flags.low.load(Ordering::Acquire) {
            return Err(refused(format!(
                "the disk of node {id} is almost full, so the cluster would refuse publishes if \
                 it led; free some space there first"
            )));
        }

        if let Some(file) = status.details.disks.get(&id).and_then(|disk| disk.lost_file.as_ref()) {
            return Err(refused(format!("node {id} has lost its file {file}; restart it first")));
        }
        // It may have died a moment ago. Clients must not wait for a node that cannot take over.
        let cluster = Some(status.cluster_id.clone());
        probe(&self.identity, cluster, id, &member.raft_address).await.map_err(|error| {
            refused(format!(
                "node {id} does not answer at {}, so it cannot lead: {error}",
                member.raft_address
            ))
        })?;
        tracing::info!(node = id, "this node is transferring leadership");
        let transfer = Transfer {
            raft: &self.raft,
            log: &self.log,
            lease: &self.lease,
            flags: &self.flags,
            queue: &self.queue,
            transport: Members {
                identity: Arc::clone(&self.identity),
                cluster: status.cluster_id.clone(),
                addresses: self.lease.members(),
            },
            term: status.term,
            successor: id,
        };
        transfer.run().await
    }

    /// Transfers the leadership if this node's disk has been low or unhealthy since `since`, and
    /// another node's disk is better.
    async fn transfer_if_disk_is_bad(&self, since: &mut Option<Instant>) {
        let is_low = self.flags.low.load(Ordering::Acquire);
        let disk = self.identity.metrics.disk.report();
        let Some(status) = self.leading().ok().filter(|_| is_low || !disk.is_healthy()) else {
            *since = None;
            return;
        };
        if since.get_or_insert_with(Instant::now).elapsed() < BAD_DISK_TIMEOUT {
            return;
        }

        let (problem, mut candidates) = match is_low {
            true => ("almost full", status.successors()),
            false => ("unhealthy", status.successors_better_than(&disk)),
        };
        candidates.retain(|id| self.lease.has_ample_space(*id, Moment::now()));
        let Some(&id) = candidates.first() else { return };
        tracing::warn!(
            node = id,
            "the disk of this node is {problem}; transferring leadership to a node with a better \
             disk"
        );
        if let Err(error) = self.transfer(&status, id).await {
            tracing::warn!(node = id, %error, "could not transfer leadership, although this \
                node's disk is {problem}");
            *since = Some(Instant::now() + TRANSFER_RETRY);
        }
    }

    /// Polls the status until `reached` is true.
    async fn until(
        &self,
        time_limit: Duration,
        otherwise: String,
        reached: impl Fn(&ClusterStatus) -> bool,
    ) -> Result<(), ClusterError> {
        let until = Instant::now() + time_limit;
        loop {
            if reached(&(self.status)()) {
                return Ok(());
            }
            if Instant::now() >= until || self.flags.led.load(Ordering::Acquire) == 0 {
                return Err(ClusterError::Unfinished(otherwise));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn failed(&self, state: &str, error: &dyn std::error::Error) -> ClusterError {
        match self.leading() {
            Err(not_leader) => not_leader,
            Ok(_) => ClusterError::Unfinished(format!("{}; {state}", chain(error))),
        }
    }

    /// Saves the voters to `members.json`, once their entry is synced.
    async fn note_members(&self) {
        let membership = Arc::clone(&self.raft.metrics().borrow_watched().membership_config);
        if self.log.at_most_synced(*membership.log_id()) != *membership.log_id() {
            return;
        }
        if let Err(error) = self.save_voters(membership.membership().voter_ids().collect()).await {
            tracing::warn!(%error, "the list of voting nodes cannot be saved");
        }
    }

    async fn save_voters(&self, voters: BTreeSet<u64>) -> io::Result<()> {
        let hard_state = self.log.hard_state();
        let Some(cluster_id) = hard_state.cluster_id else { return Ok(()) };
        let now = KnownMembers { node_id: hard_state.node_id, cluster_id, voters };
        let mut known = self.known.lock().await;
        if known.as_ref() != Some(&now) {
            let data_dir = self.data_dir.clone();
            let saved = now.clone();
            tokio::task::spawn_blocking(move || saved.save(&data_dir))
                .await
                .map_err(io::Error::other)??;
            *known = Some(now);
        }
        Ok(())
    }

    async fn add_invited(&self, logged: &mut BTreeSet<u64>) {
        let Ok(status) = self.leading() else { return self.delegate_to_leader().await };
        if let Err(error) = voters::settle(&self.raft).await {
            tracing::warn!(error = %chain(&error), "the membership change is not finished yet");
        }
        self.correct_own_address(&status).await;
        self.look_for_moved(&status).await;
        for (id, address) in self.log.hard_state().invited {
            let Ok(status) = self.leading() else { return };
            // A new cluster serves nobody yet, so a lost node must not keep the next one waiting.
            let added = tokio::select! {
                added = self.add(&status, id, &address) => added,
                error = self.until_silent(&status, id, &address) => Err(error),
            };
            match added {
                Ok(()) => self.forget_invited(id).await,
                Err(error) if logged.insert(id) => {
                    tracing::info!(
                        node = id,
                        address,
                        "waiting for a node of --cluster-peers: {error}"
                    );
                }
                Err(_) => {}
            }
        }
    }

    /// Returns once a node has missed several probes in a row.
    async fn until_silent(&self, status: &ClusterStatus, id: u64, address: &str) -> ClusterError {
        let mut missed = 0;
        while missed < MISSED_PROBES_MAX {
            tokio::time::sleep(MAINTENANCE_INTERVAL).await;
            let answer = probe(&self.identity, Some(status.cluster_id.clone()), id, address).await;
            missed = if answer.is_ok() { 0 } else { missed + 1 };
        }
        refused(format!("node {id} has stopped answering at {address}"))
    }

    /// Finishes a joint configuration that an earlier leader has left, and returns the leader's
    /// status.
    async fn settled(&self) -> Result<ClusterStatus, ClusterError> {
        self.leading()?;
        let state = "an earlier membership change is not finished yet; try again";
        voters::settle(&self.raft).await.map_err(|error| self.failed(state, &error))?;
        self.leading()
    }

    /// Passes to the leader the nodes that the bootstrap has named, and the new addresses of
    /// members that do not reach it.
    async fn delegate_to_leader(&self) {
        let status = (self.status)();
        let Some(leader) = status.leading_member().filter(|leader| leader.id != status.node_id)
        else {
            return;
        };

        let mut claimed = self.identity.addresses.recently_claimed();
        claimed.retain(|id, address| {
            *id != leader.id
                && status
                    .members
                    .iter()
                    .any(|member| member.id == *id && member.raft_address != address.raft)
        });
        let left = Delegation { invited: self.log.hard_state().invited, claimed };
        if left.invited.is_empty() && left.claimed.is_empty() {
            return;
        }

        let cluster = Some(status.cluster_id.clone());
        if let Err(error) =
            delegate(&self.identity, cluster, leader.id, &leader.raft_address, &left).await
        {
            return tracing::debug!(
                leader = leader.id,
                %error,
                "could not pass the list of pending nodes to the leader"
            );
        }

        for (id, _) in left.invited {
            self.forget_invited(id).await;
        }
    }

    async fn forget_invited(&self, id: u64) {
        if self.log.hard_state().invited.iter().any(|(invited, _)| *invited == id) {
            let forgotten = self
                .log
                .change_hard_state(move |hard_state| {
                    hard_state.invited.retain(|(invited, _)| *invited != id)
                })
                .await;
            if let Err(error) = forgotten {
                tracing::warn!(
                    node = id,
                    error = %chain(&error),
                    "could not remove the node from the list of pending nodes"
                );
            }
        }
    }

    /// Updates this node's addresses in the membership, if they have changed.
    async fn correct_own_address(&self, status: &ClusterStatus) {
        let own = &self.identity.address;
        let Some(member) = status.members.iter().find(|member| member.id == status.node_id) else {
            return;
        };
        let raft = if self.has_moved(status, &member.raft_address).await {
            &own.raft
        } else {
            &member.raft_address
        };
        if member.client_address == own.client
            && member.http_address == own.http
            && member.raft_address == *raft
            && status.name_of(member.id) == own.name.as_deref()
        {
            return;
        }
        self.set_address(status.node_id, Address { raft: raft.clone(), ..own.clone() }).await;
    }

    /// Whether this node is reachable at its advertised address, and no longer at `added`.
    async fn has_moved(&self, status: &ClusterStatus, added: &str) -> bool {
        let own = self.identity.address.raft.as_str();
        if added == own || self.identity.addresses.is_checked(added) {
            return false;
        }
        let reaches = |address| {
            probe(&self.identity, Some(status.cluster_id.clone()), status.node_id, address)
        };
        let has_moved = reaches(added).await.is_err() && reaches(own).await.is_ok();
        if !has_moved {
            self.identity.addresses.mark_checked(added);
        }
        has_moved
    }

    /// Updates the address of each node that does not answer, and has advertised another address at
    /// which it does.
    async fn look_for_moved(&self, status: &ClusterStatus) {
        for member in
            status.members.iter().filter(|member| member.id != status.node_id && !member.answers())
        {
            let addresses = &self.identity.addresses;
            let Some(address) = addresses.new_address(member.id, &member.raft_address) else {
                continue;
            };
            let before = addresses.set_override(member.id, Some(address.raft.clone()));
            match probe(&self.identity, Some(status.cluster_id.clone()), member.id, &address.raft)
                .await
            {
                Ok(_) => {
                    tracing::info!(
                        node = member.id,
                        from = member.raft_address,
                        to = address.raft,
                        "a node has moved"
                    );
                    self.set_address(member.id, address).await;
                }
                Err(_) => {
                    addresses.set_override(member.id, before);
                }
            }
        }
    }

    async fn set_address(&self, id: u64, address: Address) {
        let nodes = BTreeMap::from([(id, address)]);
        if let Err(error) = self.raft.change_membership(ChangeMembers::SetNodes(nodes), true).await
        {
            tracing::warn!(node = id, error = %chain(&error), "the node's new address cannot be stored");
        }
    }
}

/// Whether a node has nearly all committed entries. Entries in flight do not count, because a slow
/// commit has many of them.
fn is_caught_up(status: &ClusterStatus, member: &Member) -> bool {
    member.matched_index.is_some_and(|matched| matched + LAG_MAX >= status.committed_index)
}

/// Returns the milliseconds since the last contact with a node, unless its log lags.
fn contact_if_caught_up(status: &ClusterStatus, id: u64) -> Option<u64> {
    let member = status.members.iter().find(|member| member.id == id);
    member.filter(|member| is_caught_up(status, member)).and_then(|member| member.last_contact_ms)
}
