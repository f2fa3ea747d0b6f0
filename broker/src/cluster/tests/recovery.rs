//! Tests the recovery of a cluster from one surviving node, including an interrupted recovery.

use std::collections::BTreeMap;
use std::path::Path;

use qwerq_storage::journal::{self, Journal};
use qwerq_storage::store::{Applied, Checkpoint, NoJournal, Store, StoreOptions};

use super::home;
use crate::cluster::bootstrap::recovery::{Recovery, RecoveryError};
use crate::cluster::raft::applied_state::AppliedState;
use crate::cluster::raft::hard_state::HardState;
use crate::cluster::raft::record::log_id;
use crate::cluster::raft::types::{Address, Membership, StoredMembership};
use crate::files::DiskFiles;

/// Writes the files of node 2 of the cluster `lost`, which had three members.
fn survivor(path: &Path) {
    let applied = Applied { term: 3, index: 40, crc: 0 };
    let last = Some(log_id(applied.term, applied.index));
    let nodes: BTreeMap<u64, Address> = (1..=3).map(|id| (id, Address::default())).collect();
    let membership = Membership::from(nodes);
    let applied_state = AppliedState { last, membership: StoredMembership::new(last, membership) };
    let store = Store::open(&path.join("store"), StoreOptions::default()).unwrap();
    store
        .checkpoint(
            Checkpoint { rows: vec![applied_state.row()], applied, ..Checkpoint::default() },
            &NoJournal,
        )
        .unwrap();
    let mut options = journal::Options::new(u128::from_be_bytes(store.store_id()));
    options.begins_after = Some(applied);
    Journal::open(DiskFiles::open(&path.join("journal")).unwrap(), options, applied, &mut |_| {
        Ok(())
    })
    .unwrap()
    .close()
    .unwrap();
    let hard_state = HardState {
        cluster_id: Some("lost".to_owned()),
        purged: last,
        healing: None,
        ..HardState::new(2)
    };
    hard_state.save(&DiskFiles::open(path).unwrap()).unwrap();
}

#[test]
fn node_without_hard_state_is_recovered_from_given_ids() {
    let home = home();
    survivor(home.path());
    std::fs::remove_file(home.path().join("cluster.json")).unwrap();
    let open = |node, cluster| Recovery::open(home.path(), home.path(), node, cluster);
    assert!(matches!(open(None, Some("lost")), Err(RecoveryError::Nameless(_))));
    assert!(matches!(open(Some(4), Some("lost")), Err(RecoveryError::OtherNumber { node: 4, .. })));
    assert!(!home.path().join("cluster.json").exists(), "a node that starts now must not vote");

    let recovery = open(Some(2), Some("lost")).unwrap();
    assert_eq!(recovery.survivor().others.len(), 2);
    recovery.finish().unwrap();
    let hard_state = HardState::load(&DiskFiles::open(home.path()).unwrap()).unwrap().unwrap();
    assert_eq!((hard_state.node_id, hard_state.recovered_from), (2, vec!["lost".to_owned()]));
    assert_eq!(
        hard_state.vote.map(|vote| vote.leader_id.term),
        Some(3),
        "what comes next is newer than its log"
    );
}

#[test]
fn interrupted_recovery_resumes_and_keeps_the_lost_cluster_id() {
    let home = home();
    survivor(home.path());
    let open = || Recovery::open(home.path(), home.path(), None, None);
    open().unwrap().leave().unwrap();
    let again = open().unwrap();
    let left = again.survivor();
    assert_eq!(
        (left.cluster_id.as_str(), left.others.len()),
        ("lost", 2),
        "its user knows no other name"
    );

    let name = again.finish().unwrap();
    let hard_state = HardState::load(&DiskFiles::open(home.path()).unwrap()).unwrap().unwrap();
    assert_eq!(
        (hard_state.cluster_id, hard_state.recovered_from),
        (Some(name.clone()), vec!["lost".to_owned()])
    );

    let Err(RecoveryError::Alone { node: 2, cluster }) = open() else {
        panic!("it needs nobody any more")
    };
    assert_eq!(cluster, name);
}
