//! Adapts the shard as Raft's state machine. Committed entries go into its apply queue, and its
//! checkpoints serve as snapshots.

use std::io;
use std::sync::Arc;

use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use qwerq_storage::store::{NoJournal, Payloads, Store, StoreError};

use super::applied_state::AppliedState;
use super::apply_queue::{ApplyQueue, Committed, Content};
use super::log::{Log, LogError, Synced};
use super::types::{Entry, LogId, Raft, Snapshot, SnapshotData, SnapshotMeta, StoredMembership};
use crate::files::DiskFiles;

/// The state machine's end of the queue to the shard.
pub(crate) struct StateMachine {
    log: Log<DiskFiles>,
    queue: Arc<ApplyQueue>,
    store: Arc<Store>,
    /// Sees each entry that is passed to the shard.
    #[cfg(test)]
    pub(crate) witness: Box<dyn Fn(&Committed) + Send + Sync>,
}

impl StateMachine {
    pub(crate) fn new(
        log: Log<DiskFiles>,
        queue: Arc<ApplyQueue>,
        store: Arc<Store>,
    ) -> StateMachine {
        StateMachine {
            log,
            queue,
            store,
            #[cfg(test)]
            witness: Box::new(|_| ()),
        }
    }

    /// Waits until everything up to `log_id` is on this node's disk. Returns the last entry that is.
    ///
    /// Other nodes may have committed the entry first. But the shard reads payloads from the
    /// journal, and a checkpoint must not be ahead of it.
    async fn synced(&self, log_id: LogId) -> Result<LogId, LogError> {
        let mut synced = self.log.synced();
        let reached = synced.wait_for(|synced| match synced {
            Synced::Through(last) => *last >= Some(log_id),
            Synced::Failed => true,
        });
        match reached.await.map(|synced| *synced) {
            Ok(Synced::Through(Some(last))) => Ok(last),
            _ => Err(LogError::Stopped),
        }
    }
}

/// Converts a synced entry for the shard.
fn committed(entry: Entry) -> Committed {
    let log_id = entry.log_id;
    let content = match entry.payload {
        EntryPayload::Blank => Content::Blank,
        EntryPayload::Membership(membership) => {
            Content::Membership(StoredMembership::new(Some(log_id), membership))
        }
        EntryPayload::Normal(turn) => {
            let position = *turn.position.get().expect("what is synced has its place");
            Content::Turn(turn.bytes, position)
        }
    };
    Committed { log_id, content }
}

/// The store as of its last checkpoint.
fn snapshot(
    store: &Store,
    journal: impl Payloads + Send + Sync + 'static,
) -> Result<Snapshot, StoreError> {
    let view = store.snapshot()?.with_journal(journal);
    let applied_state = AppliedState::of_snapshot(&view)?.unwrap_or_default();
    let meta =
        SnapshotMeta { last_log_id: applied_state.last, last_membership: applied_state.membership };
    Ok(Snapshot { meta, snapshot: SnapshotData(view) })
}

impl RaftStateMachine<Raft> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let applied_state =
            AppliedState::of(&self.store).map_err(io::Error::other)?.unwrap_or_default();
        Ok((applied_state.last, applied_state.membership))
    }

    /// Passes each entry on as soon as it is synced, without waiting for the later ones.
    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Raft>>> + Unpin + OptionalSend,
    {
        let mut entries: Vec<_> = entries.try_collect().await?;
        while let Some((first, _)) = entries.first() {
            let synced = self.synced(first.log_id).await?;
            let count = entries.partition_point(|(entry, _)| entry.log_id <= synced);
            let applied = entries[count - 1].0.log_id.index + 1;
            let (items, responders): (Vec<_>, Vec<_>) = entries
                .drain(..count)
                .map(|(entry, responder)| (committed(entry), responder))
                .unzip();
            #[cfg(test)]
            for item in &items {
                (self.witness)(item);
            }

            self.queue.push(items).await;
            self.log.applied(applied);
            for responder in responders.into_iter().flatten() {
                responder.send(());
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder { store: Arc::clone(&self.store) }
    }

    async fn install_snapshot(&mut self, _: &SnapshotMeta, _: SnapshotData) -> io::Result<()> {
        Err(io::Error::other(Elsewhere))
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let snapshot = snapshot(&self.store, self.log.hold()).map_err(io::Error::other)?;
        Ok(Some(snapshot).filter(|snapshot| snapshot.meta.last_log_id.is_some()))
    }
}

/// The node installs snapshots itself, and never passes one to openraft.
#[derive(Debug, thiserror::Error)]
#[error("snapshots are installed by the network layer and a restart, not by the state machine")]
struct Elsewhere;

/// Presents the last checkpoint as a snapshot.
pub(crate) struct Builder {
    store: Arc<Store>,
}

impl RaftSnapshotBuilder<Raft> for Builder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        // Raft uses only the metadata of this snapshot.
        snapshot(&self.store, NoJournal).map_err(io::Error::other)
    }
}
