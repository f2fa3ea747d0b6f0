//! Raft's hard state: what a node must keep besides its log. That is its identity, its vote, and
//! the last purged entry.
//!
//! It is one small file that is replaced atomically, so a crash leaves either the old or the new
//! state. This module does not decide when the state changes. See `log/`.

use std::io;

use serde::{Deserialize, Serialize};

use crate::cluster::time::WallOffset;
use crate::files::{File, Files};

use super::record::journal_index;
use super::types::{LogId, Vote};

/// The file's name, in the cluster's directory.
pub(crate) const NAME: &str = "cluster.json";

/// The file's format.
const VERSION: u32 = 1;

/// The content of the file. The names of the fields are stored, so they must not change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HardState {
    pub(crate) version: u32,
    pub(crate) node_id: u64,
    /// `None` until the node has joined a cluster.
    pub(crate) cluster_id: Option<String>,
    pub(crate) vote: Option<Vote>,
    /// The last entry that was purged from the log.
    pub(crate) purged: Option<LogId>,
    /// Nodes that the bootstrap still has to add, each with its id and its `host:port`.
    pub(crate) invited: Vec<(u64, String)>,
    /// Set while the node has no files yet or has lost them. The node does not vote until it has
    /// caught up.
    pub(crate) healing: Option<Healing>,
    /// The cluster that has replaced this one. If it is set, the node refuses to start.
    #[serde(default)]
    pub(crate) gives_way_to: Option<Successor>,
    /// The clusters that lost their majority, if `qwer-q cluster recover` has made this node the
    /// first node of a new cluster.
    #[serde(default)]
    pub(crate) recovered_from: Vec<String>,
    /// `qwer-q cluster recover` was interrupted. The node does not start until that command has run
    /// again.
    #[serde(default)]
    pub(crate) is_recovering: bool,
    /// The offset of this node's wall clock from the cluster's time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) wall_offset: Option<WallOffset>,
}

/// How far a node that has lost its files must catch up before it votes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Healing {
    /// The leader's commit index that this node must reach, or `None` until a leader has sent a
    /// suitable one.
    pub(crate) until: Option<u64>,
    /// The node has also lost its vote, and does not know yet which leaders it may follow. See
    /// `membership/rejoin.rs`.
    #[serde(default)]
    pub(crate) has_no_promises: bool,
    /// The last entry that the other nodes had when this node learnt which leaders it may follow.
    #[serde(default)]
    pub(crate) last: Option<LogId>,
}

/// The id of the cluster that has superseded this one, and the cause.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Successor {
    /// This node has bootstrapped a cluster alone, while its former cluster still had a leader.
    Elected(String),
    /// The majority was lost, and `qwer-q cluster recover` has made the new cluster from a
    /// surviving node.
    Recovered(String),
}

/// Why the file cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HardStateError {
    /// A file operation failed.
    #[error("{file}: {action} failed")]
    Io { file: String, action: &'static str, source: io::Error },
    /// The file is damaged.
    #[error(
        "{file} is damaged, and without it this node could vote twice; it cannot rejoin with the \
         same id. Remove it from the cluster (`qwer-q cluster remove`), empty its data directory, \
         and start it with a new --cluster-node-id to add it again"
    )]
    Damaged { file: String },
    /// A newer version wrote it.
    #[error(
        "{file} was written by a newer version (format {found}, this one knows {VERSION}); start \
         that version"
    )]
    Newer { file: String, found: u32 },
}

impl HardState {
    /// The state of a node with an empty directory. The node may have voted before and lost its
    /// disk, so it must catch up before it votes.
    pub(crate) fn new(node_id: u64) -> HardState {
        let healing = Some(Healing { has_no_promises: true, ..Healing::default() });
        HardState {
            version: VERSION,
            node_id,
            cluster_id: None,
            vote: None,
            purged: None,
            invited: Vec::new(),
            healing,
            gives_way_to: None,
            recovered_from: Vec::new(),
            is_recovering: false,
            wall_offset: None,
        }
    }

    /// Records that the node has lost its log. It does not vote until it has caught up; see
    /// `healing.rs`.
    pub(crate) fn lose_log(&mut self) {
        self.healing = Some(Healing { has_no_promises: self.vote.is_none(), ..Healing::default() });
        self.purged = None;
    }

    /// Keeps the vote, but forgets that it made a leader. A node does this at each start.
    ///
    /// The node cannot know whether that leader is still alive. If it led itself, it may have lost
    /// unsynced entries that its followers already have, so it must win a new election.
    pub(crate) fn forget_leader(&mut self) {
        if let Some(vote) = &mut self.vote {
            vote.committed = false;
        }
    }

    /// Records that the saved vote has made a leader, if that is all that `vote` changes. Returns
    /// whether it is. That needs no sync, because a restart forgets it anyway.
    pub(crate) fn confirm_leader(&mut self, vote: Vote) -> bool {
        let is_saved = vote.committed && self.vote == Some(Vote { committed: false, ..vote });
        if is_saved {
            self.vote = Some(vote);
        }
        is_saved
    }

    /// The journal's index of the oldest entry that is kept.
    pub(crate) fn kept_from(&self) -> Option<u64> {
        self.purged.map(|purged| journal_index(purged.index) + 1)
    }

    /// Reads the file; `None` when there is none.
    pub(crate) fn load<F: Files>(files: &F) -> Result<Option<HardState>, HardStateError> {
        let io =
            |action| move |source| HardStateError::Io { file: files.display(NAME), action, source };
        if !files.list().map_err(io("listing the directory"))?.iter().any(|name| name == NAME) {
            return Ok(None);
        }

        let file = files.open(NAME).map_err(io("opening it"))?;
        let length = file.len().map_err(io("reading it"))?;
        let damaged = || HardStateError::Damaged { file: files.display(NAME) };
        let mut bytes = vec![0; usize::try_from(length).map_err(|_| damaged())?];
        file.read_at(0, &mut bytes).map_err(io("reading it"))?;
        let (crc, json) = bytes.split_first_chunk::<9>().ok_or_else(damaged)?;
        if *crc != checksum(json) {
            return Err(damaged());
        }

        let found: Version = serde_json::from_slice(json).map_err(|_| damaged())?;
        if found.version > VERSION {
            return Err(HardStateError::Newer { file: files.display(NAME), found: found.version });
        }
        serde_json::from_slice(json).map(Some).map_err(|_| damaged())
    }

    /// Replaces the file; durable on return.
    pub(crate) fn save<F: Files>(&self, files: &F) -> Result<(), HardStateError> {
        let io =
            |action| move |source| HardStateError::Io { file: files.display(NAME), action, source };
        let json = serde_json::to_vec(self).expect("numbers and text");
        let new = format!("{NAME}.new");
        if files.list().map_err(io("listing the directory"))?.contains(&new) {
            files.remove(&new).map_err(io("removing a leftover temporary file"))?;
        }
        let file = files.create(&new).map_err(io("creating the replacement file"))?;
        file.write_at(0, &[&checksum(&json)[..], &json].concat())
            .map_err(io("writing the replacement file"))?;
        file.sync_data().map_err(io("syncing the replacement file"))?;
        files.rename(&new, NAME).map_err(io("replacing it"))?;
        files.sync_dir().map_err(io("syncing the directory"))
    }
}

#[derive(Deserialize)]
struct Version {
    version: u32,
}

/// Eight hexadecimal digits and a line end, so that the file stays readable.
fn checksum(json: &[u8]) -> [u8; 9] {
    let text = format!("{:08x}\n", crc32c::crc32c(json));
    text.as_bytes().try_into().expect("nine bytes")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::DiskFiles;

    #[test]
    fn hard_state_round_trips_and_a_damaged_file_is_refused() {
        let home = tempfile::tempdir().unwrap();
        let files = DiskFiles::open(home.path()).unwrap();
        assert_eq!(HardState::load(&files).unwrap(), None);
        let mut hard_state = HardState::new(3);
        hard_state.save(&files).unwrap();
        hard_state.vote = Some(Vote::new_committed(7, 3));
        hard_state.healing = Some(Healing::default());
        hard_state.save(&files).unwrap();
        assert_eq!(HardState::load(&files).unwrap(), Some(hard_state));

        let path = home.path().join(NAME);
        let whole = std::fs::read(&path).unwrap();
        for at in 0..whole.len() {
            let mut bytes = whole.clone();
            bytes[at] ^= 1;
            std::fs::write(&path, &bytes).unwrap();
            assert!(
                matches!(HardState::load(&files), Err(HardStateError::Damaged { .. })),
                "byte {at}"
            );
            std::fs::write(&path, &whole[..at]).unwrap();
            assert!(
                matches!(HardState::load(&files), Err(HardStateError::Damaged { .. })),
                "{at} bytes"
            );
        }
    }
}
