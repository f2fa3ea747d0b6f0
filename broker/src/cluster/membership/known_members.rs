//! `members.json`: a copy of the voters in the data directory. It identifies the node if the hard
//! state, which may be on another disk, is lost. If the journal or the store is damaged, it shows
//! whether other nodes have a copy.
//!
//! It is written before another node becomes a voter, so it never wrongly lists this node as the
//! only one.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write as _};
use std::path::Path;

use qwerq_storage::system::private;
use serde::{Deserialize, Serialize};

use crate::cluster::raft::hard_state::HardState;

/// The file's name, in the data directory.
pub(crate) const NAME: &str = "members.json";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KnownMembers {
    pub(crate) node_id: u64,
    pub(crate) cluster_id: String,
    pub(crate) voters: BTreeSet<u64>,
}

impl KnownMembers {
    /// This node as the only voter.
    pub(crate) fn alone(hard_state: &HardState) -> KnownMembers {
        KnownMembers {
            node_id: hard_state.node_id,
            cluster_id: hard_state.cluster_id.clone().unwrap_or_default(),
            voters: [hard_state.node_id].into(),
        }
    }

    /// Reads the file. Returns `None` if it is missing or damaged.
    pub(crate) fn of(data_dir: &Path) -> Option<KnownMembers> {
        serde_json::from_slice(&fs::read(data_dir.join(NAME)).ok()?).ok()
    }

    /// Replaces the file; durable on return.
    pub(crate) fn save(&self, data_dir: &Path) -> io::Result<()> {
        let new = data_dir.join(format!("{NAME}.new"));
        let mut file = private::create_file(&new)?;
        file.write_all(&serde_json::to_vec(self)?)?;
        file.sync_all()?;
        fs::rename(&new, data_dir.join(NAME))?;
        fs::File::open(data_dir)?.sync_all()
    }

    /// Whether this node is the only voter.
    pub(crate) fn is_alone(&self) -> bool {
        self.voters.iter().eq([&self.node_id])
    }

    /// Whether the hard state has the same node and cluster.
    pub(crate) fn belongs_to(&self, hard_state: &HardState) -> bool {
        self.node_id == hard_state.node_id
            && Some(&self.cluster_id) == hard_state.cluster_id.as_ref()
    }
}
