//! The cluster's row in the store: the last applied log id, and the membership at that entry. Each
//! checkpoint writes it in its transaction.

use bytes::Bytes;
use openraft::EntryPayload;
use qwerq_storage::journal::{Applied, Record};
use qwerq_storage::store::{RowChange, Snapshot, Store, StoreError};
use serde::{Deserialize, Serialize};

use super::record::{self, InvalidEntry};
use super::types::{LogId, StoredMembership};

/// The key of the row that only the store of a node has. The core's rows begin with other letters.
const NODE_ROW: &[u8] = b"C";

/// Whether a row is the cluster's, and not the core's.
pub(crate) fn is_cluster_row(key: &[u8]) -> bool {
    key == NODE_ROW
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AppliedState {
    pub(crate) last: Option<LogId>,
    pub(crate) membership: StoredMembership,
}

impl AppliedState {
    /// Whether the cluster has just been bootstrapped.
    pub(crate) fn is_first(&self) -> bool {
        self.last.is_none_or(|last| last.leader_id.term == 0)
    }

    /// Advances over the next record of the journal. Returns its turn, if it has one.
    pub(crate) fn follow(&mut self, record: &Record<'_>) -> Result<Option<Bytes>, InvalidEntry> {
        let log_id = record::log_id_of(record)?;
        let payload =
            record::decode(log_id, record.kind, Bytes::copy_from_slice(record.payload))?.payload;
        self.last = Some(log_id);
        Ok(match payload {
            EntryPayload::Blank => None,
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembership::new(Some(log_id), membership);
                None
            }
            EntryPayload::Normal(turn) => Some(turn.bytes),
        })
    }

    /// The state of a store that includes everything up to `applied`.
    pub(crate) fn through(&self, applied: Applied) -> AppliedState {
        AppliedState {
            last: (applied.index > 0).then(|| record::log_id(applied.term, applied.index)),
            membership: self.membership.clone(),
        }
    }

    /// Decodes the row. Returns `None` if it is damaged.
    pub(crate) fn read(row: &[u8]) -> Option<AppliedState> {
        serde_json::from_slice(row).ok()
    }

    /// How many nodes vote.
    pub(crate) fn voter_count(&self) -> usize {
        self.membership.membership().voter_ids().count()
    }

    pub(crate) fn row(&self) -> RowChange {
        RowChange::Put {
            key: NODE_ROW.to_vec(),
            value: serde_json::to_vec(self).expect("numbers and text"),
        }
    }

    /// Reads the row of a store. Returns `None` if the store does not belong to a cluster node.
    pub(crate) fn of(store: &Store) -> Result<Option<AppliedState>, StoreError> {
        AppliedState::of_snapshot(&store.snapshot()?)
    }

    pub(crate) fn of_snapshot(snapshot: &Snapshot) -> Result<Option<AppliedState>, StoreError> {
        let found = snapshot.row(NODE_ROW)?.map(serde_json::from_slice).transpose();
        found.map_err(|source| StoreError::UnreadableRow {
            key: NODE_ROW.to_vec(),
            source: source.into(),
        })
    }
}
