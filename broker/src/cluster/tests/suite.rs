//! Runs openraft's storage test suite against the real log and state machine. A fake shard
//! checkpoints each committed entry. Snapshots are installed as in `network/` and
//! `bootstrap/data_dir.rs`, but without sockets.

use std::io;
use std::sync::Arc;

use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::{OptionalSend, StorageError};
use qwerq_storage::store::{Applied, Checkpoint, NoJournal, Store, StoreOptions};
use tempfile::TempDir;

use super::{home, open_log, run};
use crate::cluster::raft::applied_state::AppliedState;
use crate::cluster::raft::apply_queue::{ApplyQueue, Content};
use crate::cluster::raft::log::Log;
use crate::cluster::raft::record::journal_index;
use crate::cluster::raft::snapshot::{self, Incoming};
use crate::cluster::raft::state_machine::{Builder, StateMachine};
use crate::cluster::raft::types::{
    LogId, Raft, Snapshot, SnapshotData, SnapshotMeta, StoredMembership,
};
use crate::files::DiskFiles;

struct Adapters;

/// The real state machine, with a fake shard that checkpoints each entry at once.
struct FakeShard {
    machine: StateMachine,
    log: Log<DiskFiles>,
    queue: Arc<ApplyQueue>,
    store: Arc<Store>,
    applied_state: AppliedState,
    directory: TempDir,
    installed: u32,
}

impl FakeShard {
    fn new(log: Log<DiskFiles>, store: Arc<Store>, directory: TempDir) -> FakeShard {
        let queue = ApplyQueue::new(|| ());
        let machine = StateMachine::new(log.clone(), Arc::clone(&queue), Arc::clone(&store));
        FakeShard {
            machine,
            log,
            queue,
            store,
            applied_state: AppliedState::default(),
            directory,
            installed: 0,
        }
    }

    fn checkpoint(&self) {
        let last = self.applied_state.last.unwrap();
        let applied =
            Applied { term: last.leader_id.term, index: journal_index(last.index), crc: 0 };
        let checkpoint =
            Checkpoint { rows: vec![self.applied_state.row()], applied, ..Checkpoint::default() };
        self.store.checkpoint(checkpoint, &NoJournal).unwrap();
    }
}

impl RaftStateMachine<Raft> for FakeShard {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        self.machine.applied_state().await
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Raft>>> + Unpin + OptionalSend,
    {
        let entries: Vec<_> = entries.try_collect().await?;
        // The suite applies entries that it has not appended.
        if let Some((last, _)) = entries.last() {
            self.log.pretend_synced(last.log_id);
        }
        self.machine.apply(stream::iter(entries).map(Ok)).await?;
        while let Some(committed) = self.queue.take() {
            self.applied_state.last = Some(committed.log_id);
            if let Content::Membership(membership) = committed.content {
                self.applied_state.membership = membership;
            }
        }
        self.checkpoint();
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        self.machine.get_snapshot_builder().await
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotData,
    ) -> io::Result<()> {
        self.installed += 1;
        let path = self.directory.path().join(format!("installed-{}", self.installed));
        std::fs::create_dir(&path).unwrap();
        let mut incoming = Incoming::begin(&path).unwrap();
        let mut chunks = snapshot::read(snapshot);
        while let Some(chunk) = chunks.recv().await {
            incoming.add(&chunk.unwrap()).unwrap();
        }

        let last = meta.last_log_id.unwrap();
        incoming
            .finish(Applied { term: last.leader_id.term, index: journal_index(last.index), crc: 0 })
            .unwrap();
        self.store = Arc::new(Store::open(&path, StoreOptions::default()).unwrap());
        self.applied_state = AppliedState::of(&self.store).unwrap().unwrap();
        self.machine =
            StateMachine::new(self.log.clone(), Arc::clone(&self.queue), Arc::clone(&self.store));
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        self.machine.get_current_snapshot().await
    }
}

impl StoreBuilder<Raft, Log<DiskFiles>, FakeShard, TempDir> for Adapters {
    async fn build(&self) -> Result<(TempDir, Log<DiskFiles>, FakeShard), StorageError<Raft>> {
        let log_home = home();
        let store_home = home();
        let log = open_log(log_home.path());
        let store = store_home.path().join("store");
        let store = Arc::new(Store::open(&store, StoreOptions::default()).unwrap());
        Ok((log_home, log.clone(), FakeShard::new(log, store, store_home)))
    }
}

#[test]
fn openrafts_storage_suite_passes_over_the_journal_and_the_store() {
    run(async { Suite::test_all(Adapters).await.unwrap() });
}
