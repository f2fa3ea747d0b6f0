//! Builds a checkpoint from the changes since the previous one.

use qwerq_core::{QueueId, State};
use qwerq_storage::journal::{self, Applied};
use qwerq_storage::store::{self, Checkpoint, RemovedRange};

use super::locations::{Locations, store_space};
use crate::files::{DiskFiles, Files};

/// Collects the changes since the last checkpoint, up to the record `applied`. The checkpoint
/// copies all messages into the store, and pins no segment.
pub(crate) fn checkpoint_of(
    state: &mut State,
    locations: &mut Locations,
    applied: Applied,
) -> Checkpoint {
    let changes = state.take_changes();
    let run = |(queue, space, numbers): (QueueId, _, _)| RemovedRange {
        queue: queue.0,
        space: store_space(space),
        numbers,
    };
    Checkpoint {
        rows: changes.rows,
        messages: locations.freeze(),
        removed: changes.removed.into_iter().map(run).collect(),
        dropped_queues: changes.dropped.into_iter().map(|queue| queue.0).collect(),
        applied,
        ..Checkpoint::default()
    }
}

/// Lets the store read payloads from the journal.
pub(crate) struct JournalPayloads(pub(crate) journal::Reader<<DiskFiles as Files>::File>);

impl store::Payloads for JournalPayloads {
    fn read(&self, location: store::Location, out: &mut Vec<u8>) -> std::io::Result<()> {
        out.resize(location.len as usize, 0);
        let position = journal::Position { segment: location.segment, offset: location.offset };
        self.0.read_into(position, out).map_err(std::io::Error::other)
    }
}
