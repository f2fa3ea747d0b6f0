//! Wraps a node's state machine, and compares each committed entry with what other nodes have
//! applied.

use openraft::storage::RaftStateMachine;
use openraft::{EntryPayload, OptionalSend, SnapshotMeta};

use super::ledger::Ledger;
use crate::cluster::raft::state_machine::{Builder, StateMachine};
use crate::cluster::raft::types::{
    Address, Entry, LogId, Raft, SnapshotData, StorageError, StoredMembership,
};
use crate::files::DiskFiles;

pub(super) struct Witness {
    pub(super) node: u64,
    pub(super) ledger: Ledger,
    pub(super) machine: StateMachine<DiskFiles>,
}

impl RaftStateMachine<Raft> for Witness {
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), StorageError> {
        self.machine.applied_state().await
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<()>, StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        // A leader may be asked to apply an entry that its followers have but that it has not
        // synced. It waits, and may lose the entry in a power loss, so the entry is recorded only
        // afterwards.
        let replies = self.machine.apply(entries.clone()).await?;
        for entry in &entries {
            let bytes = if let EntryPayload::Normal(turn) = &entry.payload {
                turn.bytes.clone()
            } else {
                bytes::Bytes::new()
            };
            self.ledger.applies(self.node, entry.log_id, &bytes);
        }
        Ok(replies)
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        self.machine.get_snapshot_builder().await
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<SnapshotData>, StorageError> {
        self.machine.begin_receiving_snapshot().await
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<u64, Address>,
        snapshot: Box<SnapshotData>,
    ) -> Result<(), StorageError> {
        self.machine.install_snapshot(meta, snapshot).await
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<openraft::Snapshot<Raft>>, StorageError> {
        self.machine.get_current_snapshot().await
    }
}
