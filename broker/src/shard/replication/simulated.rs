//! Runs a shard in the cluster simulation, on files that the simulation has opened and with
//! frequent, instant checkpoints.

use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use qwerq_core::State;
use qwerq_storage::journal::Reader;
use qwerq_storage::store::{Checkpoint, Checkpointed, Checkpointer, Store, StoreError};

use super::InCluster;
use crate::cluster::Link;
use crate::files::DiskFile;
use crate::limits::GENERATION_BYTES;
use crate::replay::checkpoint::JournalPayloads;
use crate::replay::load;
use crate::replay::locations::Locations;
use crate::shard::commit::log::Log;
use crate::shard::start::Data;
use crate::shard::storage::checkpoint::Checkpoints;
use crate::shard::storage::payloads::Payloads;
use crate::shard::{Command, Ended, Fault, Shard, ShardDeps};

/// The inputs for a simulated member's shard.
pub(crate) struct Member {
    pub(crate) store: Arc<Store>,
    pub(crate) journal: Reader<DiskFile>,
    pub(crate) batch_bytes_max: usize,
    pub(crate) link: Link,
    /// The time between checkpoints.
    pub(crate) generation: Duration,
    /// Writes a checkpoint.
    pub(crate) checkpoint:
        fn(&Store, Checkpoint, &JournalPayloads) -> Result<Checkpointed, StoreError>,
}

impl Member {
    /// Runs the shard until its node ends; `watch` sees its state between turns.
    pub(crate) fn run(
        self,
        deps: ShardDeps,
        commands: Receiver<Command>,
        mut watch: impl FnMut(&State),
    ) -> Result<Ended, Fault> {
        let Member { store, journal, batch_bytes_max, link, generation, checkpoint } = self;
        let target = Arc::clone(&store);
        let payloads = JournalPayloads(journal.clone());
        let checkpointer =
            Checkpointer::at_once(move |changes| checkpoint(&target, changes, &payloads));
        let mut checkpoints = Checkpoints::new(checkpointer, 0, GENERATION_BYTES);
        checkpoints.hurry(generation);
        let data = Data {
            state: load(&store)?,
            payloads: Payloads::new(
                Locations::default(),
                journal.clone(),
                store.reader().with_journal(JournalPayloads(journal)),
            ),
            store,
            checkpoints,
            log: Log::proposing(batch_bytes_max),
        };
        let shard = Shard::new(deps, commands, data, Some(InCluster::new(link)))
            .expect("the files are open");
        shard.run_watched(|shard| watch(&shard.state))
    }
}
