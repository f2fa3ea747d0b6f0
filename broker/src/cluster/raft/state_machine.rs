//! Adapts the shard as Raft's state machine. Committed entries go into its apply queue, and its
//! checkpoints serve as snapshots.

use std::sync::Arc;

use openraft::storage::RaftStateMachine;
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder, SnapshotMeta, StorageIOError};
use qwerq_storage::store::{NoJournal, Payloads, Store, StoreError};

use super::applied_state::AppliedState;
use super::apply_queue::{ApplyQueue, Committed, Content};
use super::log::{Log, LogError, Synced, next};
use super::types::{Entry, LogId, Raft, SnapshotData, StorageError, StoredMembership};
use crate::files::Files;

type Snapshot = openraft::Snapshot<Raft>;

/// The state machine's end of the queue to the shard.
pub(crate) struct StateMachine<F: Files> {
    log: Log<F>,
    queue: Arc<ApplyQueue>,
    store: Arc<Store>,
}

impl<F: Files> StateMachine<F> {
    pub(crate) fn new(log: Log<F>, queue: Arc<ApplyQueue>, store: Arc<Store>) -> StateMachine<F> {
        StateMachine { log, queue, store }
    }

    /// Waits until everything up to `log_id` is on this node's disk.
    async fn synced(&self, log_id: LogId) -> Result<(), StorageError> {
        let mut synced = self.log.synced();
        let reached = synced.wait_for(|synced| match synced {
            Synced::Through(last) => *last >= Some(log_id),
            Synced::Failed => true,
        });
        match reached.await.map(|synced| *synced) {
            Ok(Synced::Through(_)) => Ok(()),
            Ok(Synced::Failed) | Err(_) => {
                Err(StorageIOError::apply(log_id, &LogError::Stopped).into())
            }
        }
    }
}

/// The store as of its last checkpoint.
fn snapshot(
    store: &Store,
    journal: impl Payloads + Send + Sync + 'static,
) -> Result<Snapshot, StoreError> {
    let view = store.snapshot()?.with_journal(journal);
    let applied_state = AppliedState::of_snapshot(&view)?.unwrap_or_default();
    let snapshot_id = applied_state.last.map(|last| last.to_string()).unwrap_or_default();
    let meta = SnapshotMeta {
        last_log_id: applied_state.last,
        last_membership: applied_state.membership,
        snapshot_id,
    };
    Ok(Snapshot { meta, snapshot: Box::new(SnapshotData(view)) })
}

fn on_read(error: &StoreError) -> StorageError {
    StorageIOError::read_state_machine(error).into()
}

impl<F: Files> RaftStateMachine<Raft> for StateMachine<F> {
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), StorageError> {
        let applied_state =
            AppliedState::of(&self.store).map_err(|error| on_read(&error))?.unwrap_or_default();
        Ok((applied_state.last, applied_state.membership))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<()>, StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let Some(last) = entries.last().map(|entry| entry.log_id) else { return Ok(Vec::new()) };
        self.synced(last).await?;
        let replies = vec![(); entries.len()];
        let item = |entry: Entry| {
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
        };
        self.queue.push(entries.into_iter().map(item).collect()).await;
        self.log.applied(next(Some(last)));
        Ok(replies)
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder { store: Arc::clone(&self.store) }
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<SnapshotData>, StorageError> {
        Err(StorageIOError::write_snapshot(None, &Elsewhere).into())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<u64, super::types::Address>,
        _: Box<SnapshotData>,
    ) -> Result<(), StorageError> {
        Err(StorageIOError::write_snapshot(Some(meta.signature()), &Elsewhere).into())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, StorageError> {
        let snapshot = snapshot(&self.store, self.log.hold()).map_err(|error| on_read(&error))?;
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
    async fn build_snapshot(&mut self) -> Result<Snapshot, StorageError> {
        // Raft uses only the metadata of this snapshot.
        snapshot(&self.store, NoJournal).map_err(|error| on_read(&error))
    }
}
