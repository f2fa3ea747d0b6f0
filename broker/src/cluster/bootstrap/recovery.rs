//! `qwer-q cluster recover`: after the loss of a majority, makes a surviving node the only member
//! of a new cluster.
//!
//! It appends a membership entry with only this node, so the node elects itself at startup and
//! commits its whole log. The new cluster has another id, so the old nodes cannot connect to it.
//! A second entry moves the streams ahead, so that no new event gets the offset of a lost one.

use std::path::{Path, PathBuf};

use openraft::EntryPayload;
use qwerq_core::{Body, Format};
use qwerq_storage::journal::{self, Applied, Batch, Journal, JournalError};
use qwerq_storage::store::{Replacement, Store, StoreError, StoreOptions};

use super::data_dir::{self, DataDirError};
use crate::cluster::membership::known_members::KnownMembers;
use crate::cluster::raft::applied_state::AppliedState;
use crate::cluster::raft::hard_state::{HardState, HardStateError};
use crate::cluster::raft::record::{self, journal_index};
use crate::cluster::raft::types::{
    Address, Entry, LogId, Membership, Turn, sole_voter, vote_for_nobody,
};
use crate::cluster::turn::{self, Draft};
use crate::files::DiskFiles;
use crate::metrics::now_ms;
use crate::stream_offsets;

/// Why a recovery fails.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// The directory does not hold the data of a cluster node.
    #[error("{} is not the data directory of a cluster node", .0.display())]
    NoMember(PathBuf),
    /// The hard state is lost, and with it the node's id.
    #[error(
        "{} is missing or damaged, so the node's identity is unknown. If the node has a \
         --cluster-data-dir, add that flag. If the file is lost, add --cluster-node-id with the \
         node id, and --cluster with the name of the cluster, which is in the log of every node",
        .0.display()
    )]
    Nameless(PathBuf),
    /// The given id does not belong to a member.
    #[error("node {node} is not a member of that cluster; its members are {members}")]
    OtherNumber {
        /// The given id.
        node: u64,
        /// The ids of the members.
        members: String,
    },
    /// The node has not replicated any data yet.
    #[error(
        "node {0} has copied nothing from the others yet, so there is nothing to recover; use \
         another remaining node"
    )]
    Empty(u64),
    /// The node is already the only member.
    #[error(
        "node {node} is the only member of cluster {cluster}, so there is nothing to recover: \
         start it and it becomes the leader"
    )]
    Alone {
        /// The node's id.
        node: u64,
        /// Its cluster.
        cluster: String,
    },
    /// A file operation failed.
    #[error("{}: {source}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The error from the operating system.
        source: std::io::Error,
    },
    /// The node's files cannot be read or written, or a broker is using them.
    #[error(transparent)]
    Files(#[from] Box<dyn std::error::Error + Send + Sync>),
}

macro_rules! from_files {
    ($($error:ty),*) => {
        $(impl From<$error> for RecoveryError {
            fn from(error: $error) -> RecoveryError {
                RecoveryError::Files(Box::new(error))
            }
        })*
    };
}

from_files!(DataDirError, HardStateError, StoreError, JournalError);

/// The state of a surviving node, as read from its data directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Survivor {
    /// The node's id.
    pub node_id: u64,
    /// The id of the lost cluster.
    pub cluster_id: String,
    /// The ids and Raft addresses of the other members.
    pub others: Vec<(u64, String)>,
    /// The node was healing, and had not caught up.
    pub lacks_more: bool,
    /// The term of the last entry of its log.
    pub last_log_term: u64,
    /// The index of that entry.
    pub last_log_index: u64,
}

/// A node's data directory, opened for recovery. No broker can use it meanwhile.
pub struct Recovery {
    data_dir: PathBuf,
    files: DiskFiles,
    hard_state: HardState,
    journal: Journal<DiskFiles>,
    last: LogId,
    membership: Membership,
    /// Locks the directory, too.
    _store: Store,
}

impl Recovery {
    /// Opens a node's data directory. `cluster_dir` has its hard state. `node_id` and `cluster_id`
    /// come from the user, and are used only if the directory has lost them.
    ///
    /// # Errors
    /// [`RecoveryError`]; nothing was changed.
    pub fn open(
        data_dir: &Path,
        cluster_dir: &Path,
        node_id: Option<u64>,
        cluster_id: Option<&str>,
    ) -> Result<Recovery, RecoveryError> {
        let nobody = || RecoveryError::NoMember(data_dir.to_owned());
        Replacement::settle(data_dir)?;
        if !data_dir::holds_data(data_dir) {
            return Err(nobody());
        }

        let place = data_dir.join("store");
        let files = DiskFiles::open(cluster_dir)
            .map_err(|source| RecoveryError::Io { path: cluster_dir.to_owned(), source })?;
        // Nothing may change while a broker runs. Other errors of the store are reported below.
        if place.exists()
            && let Err(error @ StoreError::InUse { .. }) =
                Store::open(&place, StoreOptions::default())
        {
            return Err(error.into());
        }

        data_dir::settle(data_dir, &files)?;
        // Opening a missing store would create an empty one.
        if !place.exists() {
            return Err(nobody());
        }

        let votes = match HardState::load(&files) {
            Err(HardStateError::Damaged { .. }) => None,
            votes => votes?,
        };
        let store = Store::open(&place, StoreOptions::default())?;
        let Some(mut applied_state) = AppliedState::of(&store)?
            .filter(|_| votes.as_ref().is_none_or(|votes| votes.cluster_id.is_some()))
        else {
            return Err(votes.map_or_else(nobody, |votes| RecoveryError::Empty(votes.node_id)));
        };

        let has_votes = votes.is_some();
        let known = || {
            let known = KnownMembers::of(data_dir).map(|known| (known.node_id, known.cluster_id));
            let (node_id, cluster_id) =
                known.or_else(|| node_id.zip(cluster_id.map(str::to_owned)))?;
            Some(HardState {
                cluster_id: Some(cluster_id),
                purged: applied_state.last,
                healing: None,
                ..HardState::new(node_id)
            })
        };
        let mut hard_state = votes.or_else(known).ok_or_else(|| {
            RecoveryError::Nameless(cluster_dir.join(crate::cluster::raft::hard_state::NAME))
        })?;
        let path = data_dir.join("journal");
        let journal_files =
            DiskFiles::open(&path).map_err(|source| RecoveryError::Io { path, source })?;
        let mut options = journal::Options::new(u128::from_be_bytes(store.store_id()));
        options.keep_from = hard_state.kept_from();
        options.kept = store.pinned_segments()?;
        applied_state.last = applied_state.last.max(hard_state.purged);
        let journal = Journal::open(journal_files, options, store.applied()?, &mut |found| {
            applied_state.follow(&found)?;
            Ok(())
        })?;
        let last = applied_state.last.ok_or(RecoveryError::Empty(hard_state.node_id))?;
        let membership = applied_state.membership.membership().clone();
        if !has_votes {
            let own = hard_state.node_id;
            if membership.get_node(&own).is_none() {
                let members =
                    membership.nodes().map(|(id, _)| id.to_string()).collect::<Vec<_>>().join(", ");
                return Err(RecoveryError::OtherNumber { node: own, members });
            }
            // The next election must be in a later term than the last entry.
            hard_state.vote = Some(vote_for_nobody(last.leader_id.term));
        } else if !hard_state.is_recovering
            && hard_state.gives_way_to.is_none()
            && membership.voter_ids().eq([hard_state.node_id])
        {
            return Err(RecoveryError::Alone {
                node: hard_state.node_id,
                cluster: hard_state.cluster_id.unwrap_or_default(),
            });
        }

        Ok(Recovery {
            data_dir: data_dir.to_owned(),
            files,
            hard_state,
            journal,
            last,
            membership,
            _store: store,
        })
    }

    /// Describes the surviving node and its lost cluster.
    #[must_use]
    pub fn survivor(&self) -> Survivor {
        let others = self.membership.nodes().filter(|(id, _)| **id != self.hard_state.node_id);
        // No other node knows the id that an interrupted recovery has chosen.
        let lost = if self.hard_state.is_recovering {
            self.hard_state.recovered_from.last()
        } else {
            self.hard_state.cluster_id.as_ref()
        };
        Survivor {
            node_id: self.hard_state.node_id,
            cluster_id: lost.cloned().unwrap_or_default(),
            others: others.map(|(id, address)| (*id, address.raft.clone())).collect(),
            lacks_more: self.hard_state.healing.is_some(),
            last_log_term: self.last.leader_id.term,
            last_log_index: self.last.index + 1,
        }
    }

    /// Makes the node the only member of a new cluster, and returns the cluster's id. If this is
    /// interrupted, the node refuses to start until the next [`Recovery`] has finished it.
    ///
    /// # Errors
    /// [`RecoveryError`]
    pub fn finish(mut self) -> Result<String, RecoveryError> {
        self.leave()?;
        self.stand_alone()?;
        KnownMembers::alone(&self.hard_state)
            .save(&self.data_dir)
            .map_err(|source| RecoveryError::Io { path: self.data_dir.clone(), source })?;
        self.hard_state.is_recovering = false;
        self.hard_state.save(&self.files)?;
        Ok(self.hard_state.cluster_id.unwrap_or_default())
    }

    /// Gives the cluster a new id, so that the old nodes cannot talk to this one.
    pub(crate) fn leave(&mut self) -> Result<(), RecoveryError> {
        if self.hard_state.is_recovering {
            return Ok(());
        }
        let lost = self.hard_state.cluster_id.replace(format!("{:032x}", rand::random::<u128>()));
        self.hard_state.recovered_from.extend(lost);
        self.hard_state.healing = None;
        self.hard_state.gives_way_to = None;
        self.hard_state.invited = Vec::new();
        self.hard_state.is_recovering = true;
        self.hard_state.save(&self.files)?;
        Ok(())
    }

    /// Appends the membership entry, and the turn that moves the streams ahead.
    fn stand_alone(&mut self) -> Result<(), RecoveryError> {
        let own = self.hard_state.node_id;
        let address = self.membership.get_node(&own).cloned().unwrap_or_else(Address::default);
        let membership = sole_voter(own, address);
        let before = journal_index(self.last.index);
        if self.journal.last().index < before {
            self.journal.restart_after(Applied { index: before, ..Applied::default() })?;
        }

        let term = self.last.leader_id.term;
        let payloads =
            [EntryPayload::Membership(membership), EntryPayload::Normal(raising_offsets(term))];
        let mut batch = Batch::new();
        for (index, payload) in (before + 1..).zip(payloads) {
            record::append(&mut batch, &Entry { log_id: record::log_id(term, index), payload });
        }
        self.journal.append(batch)?;
        self.journal.close()?;
        Ok(())
    }
}

/// Returns a turn that moves all streams past the offsets that the lost cluster may have assigned.
/// It raises the format first, which no other member can object to.
fn raising_offsets(term: u64) -> Turn {
    let bodies = [
        Body::FormatRaised { format: Format::NEWEST },
        Body::OffsetsRaised { next_seq: stream_offsets::by_clock(now_ms()) },
    ];
    let mut draft = Draft::proposal(Vec::new());
    for body in bodies {
        draft.begin_entry(body.kind());
        // A time of 0 leaves the logical clock as it is.
        qwerq_core::Entry { now: 0, body }.encode(draft.buffer());
        draft.end_entry();
    }
    Turn::new(turn::seal(std::mem::take(draft.buffer()), term, rand::random()))
}
