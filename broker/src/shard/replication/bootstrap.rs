//! Stands in for the shard while a new node asks the others whether a cluster exists
//! (`cluster/bootstrap/mod.rs`). It opens no files, and answers clients with `not-leader`.

use std::sync::Arc;
use std::sync::mpsc::Receiver;

use qwerq_proto::wire;

use crate::cluster::{Cluster, Node};

use super::observers::{Observers, redirect};
use crate::shard::command::Command;
use crate::shard::fault::Fault;
use crate::shard::{Ended, ShardDeps};

/// A node that does not know yet whether it must found a cluster.
pub(crate) struct Bootstrap {
    pub(in crate::shard) deps: ShardDeps,
    pub(in crate::shard) commands: Receiver<Command>,
    pub(in crate::shard) node: Arc<Node>,
}

impl Bootstrap {
    /// Waits until the other nodes have answered, or until it is asked to stop.
    pub(in crate::shard) fn run(self) -> Result<Ended, Fault> {
        let Bootstrap { deps, commands, node } = self;
        // It has no stored tokens, and no queues that they would protect.
        deps.tokens.load(std::iter::empty());
        let to_shard = deps.to_shard.clone();
        let asking = node.ask(move || drop(to_shard.send(Command::Committed)));
        let asking = asking.map_err(|source| Fault::Io {
            action: "listening for other nodes".to_owned(),
            source,
        })?;
        let mut observers = Observers::default();
        loop {
            let command = commands.recv().expect("`deps` holds a sender");
            match &command {
                Command::Stop => {
                    observers.close();
                    return Ok(Ended::Stopped(None));
                }
                Command::Committed => {
                    if let Some(outcome) = asking.outcome() {
                        node.asked(outcome.map_err(|source| Fault::Io {
                            action: "asking the other nodes".to_owned(),
                            source,
                        })?);
                        break;
                    }
                }
                Command::Opened { session, outbox, any_node: true, .. } => {
                    observers.add(*session, outbox)
                }
                Command::Opened { session, outbox, .. } => {
                    redirect(&deps.calls, *session, outbox, &not_leader(deps.cluster.as_ref()))
                }
                other => {
                    if let Some(session) = other.session() {
                        observers.answer(session, other, || not_leader(deps.cluster.as_ref()));
                    }
                }
            }
        }

        observers.close();
        // This frees the cluster port for the node.
        drop(asking);
        Ok(Ended::Replaced(deps, commands))
    }
}

/// The error for the clients of a node that does not lead.
pub(super) fn not_leader(cluster: Option<&Cluster>) -> wire::Error {
    cluster.expect("only a node of a cluster comes here").status().not_leader()
}
