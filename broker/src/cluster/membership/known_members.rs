//! Who votes in a node's cluster, in a file of its own beside the node's data. When the votes are gone, which may be on another disk, it says
//! which node this was. When the journal or the store is damaged, it says whether other nodes have a copy.
//!
//! It never says that a node is alone which is not: it is written before another node gets a vote.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write as _};
use std::path::Path;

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
    /// Of a node that nobody else votes with.
    pub(crate) fn alone(hard_state: &HardState) -> KnownMembers {
        KnownMembers {
            node_id: hard_state.node_id,
            cluster_id: hard_state.cluster_id.clone().unwrap_or_default(),
            voters: [hard_state.node_id].into(),
        }
    }

    /// What a directory says. `None`: nothing, or nothing that can be read; nobody depends on it.
    pub(crate) fn of(data_dir: &Path) -> Option<KnownMembers> {
        serde_json::from_slice(&fs::read(data_dir.join(NAME)).ok()?).ok()
    }

    /// Replaces the file; durable on return.
    pub(crate) fn save(&self, data_dir: &Path) -> io::Result<()> {
        let new = data_dir.join(format!("{NAME}.new"));
        let mut file = fs::File::create(&new)?;
        file.write_all(&serde_json::to_vec(self)?)?;
        file.sync_all()?;
        fs::rename(&new, data_dir.join(NAME))?;
        fs::File::open(data_dir)?.sync_all()
    }

    /// Whether nobody else has what this node has.
    pub(crate) fn is_alone(&self) -> bool {
        self.voters.iter().eq([&self.node_id])
    }

    /// Whether it is of the node and the cluster that these votes are of.
    pub(crate) fn belongs_to(&self, hard_state: &HardState) -> bool {
        self.node_id == hard_state.node_id && Some(&self.cluster_id) == hard_state.cluster_id.as_ref()
    }
}
