//! Bootstrap: a node with `--cluster-bootstrap` first asks its peers whether a cluster exists.
//!
//! The node may have lost its disk, and must not create a second cluster. So it bootstraps only if
//! all peers answer that they are in none. A majority is not enough: the silent node may have the
//! only data. If several nodes have the flag, the lowest id bootstraps.
//!
//! The new cluster has one voter at first. It serves no clients until a majority of its peers votes,
//! because a confirmed message would otherwise be on one disk only.

pub(super) mod data_dir;
pub(super) mod recovery;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use super::network::{Identity, Welcome, Wire, probe};
use crate::accept::Acceptor;

/// The pause between two rounds of probes.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);

/// How long peers may be silent before the log gives advice.
const ADVICE_AFTER: Duration = Duration::from_secs(5);

/// The outcome of probing the peers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum BootstrapDecision {
    /// It bootstraps the cluster.
    Begins,
    /// A cluster exists, and the node waits to be added.
    Joins {
        /// The member that reported the cluster.
        node: u64,
        /// The id of the cluster.
        cluster: String,
    },
}

/// What the bootstrap waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum BootstrapWait {
    /// These nodes have not answered.
    For(Vec<(u64, String)>),
    /// This other node bootstraps the cluster.
    ForBootstrapper(u64),
    /// The cluster exists, but these nodes do not vote yet, and the voters are no majority.
    ForVoters(Vec<u64>),
}

impl BootstrapWait {
    /// Returns the wait of a cluster whose `voters` are no majority once the `invited` nodes have
    /// joined them.
    pub(crate) fn for_majority(
        voters: &BTreeSet<u64>,
        invited: impl Iterator<Item = u64>,
    ) -> Option<BootstrapWait> {
        let missing: Vec<u64> = invited.filter(|id| !voters.contains(id)).collect();
        (missing.len() >= voters.len().max(1)).then_some(BootstrapWait::ForVoters(missing))
    }

    /// Describes the wait for users.
    pub(crate) fn text(&self) -> String {
        match self {
            BootstrapWait::For(silent) => {
                let nodes: Vec<String> =
                    silent.iter().map(|(id, address)| format!("node {id} at {address}")).collect();
                format!(
                    "waiting for {} to answer before bootstrapping a cluster",
                    nodes.join(" and ")
                )
            }
            BootstrapWait::ForBootstrapper(id) => {
                format!("waiting for node {id} to bootstrap the cluster")
            }
            BootstrapWait::ForVoters(missing) => {
                let nodes: Vec<String> = missing.iter().map(|id| format!("node {id}")).collect();
                format!("waiting until a majority votes; {} cannot vote yet", nodes.join(" and "))
            }
        }
    }
}

/// Decides from the answers so far, or returns the reason to keep waiting.
fn check(
    own: u64,
    peers: &[(u64, String)],
    answers: &BTreeMap<u64, Welcome>,
) -> Result<BootstrapDecision, BootstrapWait> {
    if let Some((node, cluster)) =
        answers.iter().find_map(|(id, answer)| Some((*id, answer.cluster.clone()?)))
    {
        return Ok(BootstrapDecision::Joins { node, cluster });
    }
    let silent: Vec<_> =
        peers.iter().filter(|(id, _)| !answers.contains_key(id)).cloned().collect();
    if !silent.is_empty() {
        return Err(BootstrapWait::For(silent));
    }
    match answers.iter().find(|(id, answer)| answer.begins && **id < own) {
        Some((first, _)) => Err(BootstrapWait::ForBootstrapper(*first)),
        None => Ok(BootstrapDecision::Begins),
    }
}

/// The thread that asks the peers. Dropping it stops the thread.
pub(crate) struct BootstrapProbe {
    shared: Arc<Shared>,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    outcome: Mutex<Option<io::Result<BootstrapDecision>>>,
}

impl BootstrapProbe {
    /// Starts probing `peers`, and answers other nodes on `listener`. Calls `on_wait` whenever the
    /// reason for waiting changes, and `wake` once it has decided.
    pub(crate) fn begin(
        identity: Arc<Identity>,
        peers: Vec<(u64, String)>,
        listener: TcpListener,
        on_wait: impl Fn(BootstrapWait) + Send + 'static,
        wake: impl Fn() + Send + 'static,
    ) -> io::Result<BootstrapProbe> {
        let shared = Arc::new(Shared::default());
        let (stop, stopped) = oneshot::channel();
        let run = {
            let shared = Arc::clone(&shared);
            move || {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
                let outcome = runtime.and_then(|runtime| {
                    runtime.block_on(async {
                        tokio::select! {
                            outcome = decide(&identity, &peers, listener, on_wait) => outcome.map(Some),
                            _ = stopped => Ok(None),
                        }
                    })
                });
                if let Some(outcome) = outcome.transpose() {
                    *shared.outcome.lock().unwrap_or_else(PoisonError::into_inner) = Some(outcome);
                    wake();
                }
            }
        };
        let thread = std::thread::Builder::new().name("beginning".to_owned()).spawn(run)?;
        Ok(BootstrapProbe { shared, stop: Some(stop), thread: Some(thread) })
    }

    /// Takes the decision, if there is one.
    pub(crate) fn outcome(&self) -> Option<io::Result<BootstrapDecision>> {
        self.shared.outcome.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}

impl Drop for BootstrapProbe {
    fn drop(&mut self) {
        drop(self.stop.take());
        // A panic in the thread has already been logged.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

async fn decide(
    identity: &Arc<Identity>,
    peers: &[(u64, String)],
    listener: TcpListener,
    on_wait: impl Fn(BootstrapWait),
) -> io::Result<BootstrapDecision> {
    listener.set_nonblocking(true)?;
    let listener = tokio::net::TcpListener::from_std(listener)?;
    let (found, mut finds) = mpsc::unbounded_channel();
    tokio::select! {
        beginning = ask(identity, peers, on_wait) => Ok(beginning),
        () = answer(identity, &listener, &found) => unreachable!("it answers for as long as it is polled"),
        Some(beginning) = finds.recv() => Ok(beginning),
    }
}

/// Probes the peers until their answers allow a decision.
async fn ask(
    identity: &Arc<Identity>,
    peers: &[(u64, String)],
    on_wait: impl Fn(BootstrapWait),
) -> BootstrapDecision {
    let begun = tokio::time::Instant::now();
    let mut waited = None;
    let mut advised = false;
    loop {
        let mut answers = BTreeMap::new();
        let mut reasons = BTreeMap::new();
        let mut asked = JoinSet::new();
        for (id, address) in peers.iter().cloned() {
            let identity = Arc::clone(identity);
            asked.spawn(async move { (id, probe(&identity, None, id, &address).await) });
        }

        while let Some(asked) = asked.join_next().await {
            match asked {
                Ok((id, Ok(welcome))) => {
                    answers.insert(id, welcome);
                }
                Ok((id, Err(error))) => {
                    reasons.insert(id, error.to_string());
                }
                // The panic has been logged.
                Err(_) => {}
            }
        }

        let waits = match check(identity.node_id, peers, &answers) {
            Ok(beginning) => return beginning,
            Err(waits) => waits,
        };
        if waited.as_ref() != Some(&waits) {
            tracing::info!(?reasons, "{}", waits.text());
            on_wait(waits.clone());
        }

        if let BootstrapWait::For(silent) = &waits
            && !advised
            && begun.elapsed() >= ADVICE_AFTER
        {
            advised = true;
            let ids: Vec<String> = silent.iter().map(|(id, _)| id.to_string()).collect();
            tracing::warn!(
                nodes = ids.join(","),
                "cannot bootstrap a cluster while a node in --cluster-peers is unreachable, \
                 because that node may have the only copy of the data. Start that node. To \
                 bootstrap without it, remove it from --cluster-peers and restart this node; do \
                 this only if it has no data or is permanently lost"
            );
        }
        waited = Some(waits);
        tokio::time::sleep(PROBE_INTERVAL).await;
    }
}

/// Replies to other nodes that this node is in no cluster. If a peer connects to replicate to it, a
/// cluster exists.
async fn answer(
    identity: &Arc<Identity>,
    listener: &tokio::net::TcpListener,
    found: &mpsc::UnboundedSender<BootstrapDecision>,
) {
    let mut entrance = Acceptor::new(listener, "other nodes", None);
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = entrance.next() => {
                let identity = Arc::clone(identity);
                let found = found.clone();
                connections.spawn(async move {
                    if let Err(error) = greet(&identity, accepted.socket, accepted.address, &found).await {
                        tracing::debug!(peer = %accepted.address, %error, "peer connection closed");
                    }
                });
            }
            Some(_) = connections.join_next(), if !connections.is_empty() => {}
        }
    }
}

async fn greet(
    identity: &Identity,
    stream: TcpStream,
    peer: SocketAddr,
    found: &mpsc::UnboundedSender<BootstrapDecision>,
) -> io::Result<()> {
    let (mut wire, hello) = Wire::from(identity, stream, peer).await?;
    if let Err(refused) = identity.check(&hello, None) {
        return identity.refuse(&hello, peer, &refused, &mut wire).await;
    }
    if let Some(cluster) = hello.cluster.clone().filter(|_| !hello.probe) {
        // The receiver is gone only after a decision. The other node connects again when this one
        // is ready.
        let _ = found.send(BootstrapDecision::Joins { node: hello.from, cluster });
        return Ok(());
    }
    identity.welcome(&hello, None, true, &mut wire).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::raft::types::Address;

    #[test]
    fn a_cluster_waits_until_more_than_half_of_its_nodes_vote() {
        let waits = |voters: u64, nodes: u64| {
            BootstrapWait::for_majority(&(1..=voters).collect(), 2..=nodes).is_some()
        };
        for (nodes, majority) in [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3)] {
            assert_eq!((1..=nodes).find(|voters| !waits(*voters, nodes)), Some(majority));
        }
    }

    #[test]
    fn bootstrap_requires_all_peers_to_report_no_cluster() {
        let peers = [(2, "b:1".to_owned()), (3, "c:1".to_owned())];
        let says = |id, cluster: Option<&str>, begins| {
            (
                id,
                Welcome {
                    node_id: id,
                    cluster: cluster.map(str::to_owned),
                    address: Address::default(),
                    format: 1,
                    begins,
                    front_ends: Default::default(),
                    clock: None,
                    appends_max: None,
                },
            )
        };
        let checked = |own, answers: &[(u64, Welcome)]| {
            check(own, &peers, &answers.iter().cloned().collect())
        };
        assert_eq!(
            checked(1, &[says(2, None, false), says(3, None, false)]),
            Ok(BootstrapDecision::Begins)
        );
        assert_eq!(
            checked(1, &[says(2, None, true), says(3, None, true)]),
            Ok(BootstrapDecision::Begins),
            "the lowest number"
        );
        assert_eq!(
            checked(4, &[says(2, None, false), says(3, None, true)]),
            Err(BootstrapWait::ForBootstrapper(3))
        );

        let silent = checked(1, &[says(2, None, false)]).unwrap_err();
        assert_eq!(
            silent.text(),
            "waiting for node 3 at c:1 to answer before bootstrapping a \
            cluster"
        );

        let joins = BootstrapDecision::Joins { node: 3, cluster: "x".to_owned() };
        assert_eq!(
            checked(1, &[says(3, Some("x"), false)]),
            Ok(joins),
            "whether the others answer or not"
        );
    }
}
