//! Tests that the Raft log survives restarts.

use std::collections::BTreeSet;
use std::path::Path;
use std::pin::pin;

use futures_util::FutureExt;
use openraft::storage::{IOFlushed, RaftLogStorage, RaftLogStorageExt};
use openraft::{EntryPayload, LogState, RaftLogReader};
use qwerq_storage::journal::{self, Applied, Journal};
use qwerq_storage::store::{Location, Payloads};

use super::{home, keep_purged_record, open_log, run};
use crate::cluster::raft::hard_state::HardState;
use crate::cluster::raft::log::{Log, ManualWriter};
use crate::cluster::raft::record;
use crate::cluster::raft::types::{Entry, LogId, Turn, Vote};
use crate::files::DiskFiles;
use crate::files::sim::SimFiles;

type TestLog = Log<DiskFiles>;

/// Returns the log id for a Raft index.
fn raft_id(term: u64, index: u64) -> LogId {
    record::log_id(term, record::journal_index(index))
}

/// Appends turns of one term with these indexes.
async fn append(log: &mut TestLog, term: u64, indexes: impl IntoIterator<Item = u64>) {
    let entry = |index: u64| Entry {
        log_id: raft_id(term, index),
        payload: EntryPayload::Normal(Turn::new(format!("turn {term} {index}").into())),
    };
    log.blocking_append(indexes.into_iter().map(entry).collect::<Vec<_>>()).await.unwrap();
}

async fn held(log: &mut TestLog) -> Vec<(u64, u64)> {
    let entries = log.try_get_log_entries(..).await.unwrap();
    for entry in &entries {
        let EntryPayload::Normal(turn) = &entry.payload else { panic!("{entry}") };
        assert_eq!(
            turn.bytes,
            format!("turn {} {}", entry.log_id.leader_id.term, entry.log_id.index)
        );
        assert!(turn.position.get().is_some(), "what is on the disk has its place");
    }
    entries.iter().map(|entry| (entry.log_id.leader_id.term, entry.log_id.index)).collect()
}

/// Purges the log, and saves the record that a checkpoint would store.
async fn purge(path: &Path, log: &mut TestLog, term: u64, index: u64) {
    let kept = log.journal_applied(index + 1).unwrap_or(Applied { term, index: index + 1, crc: 0 });
    keep_purged_record(path, kept);
    log.checkpointed(index + 1, BTreeSet::new());
    log.purge(raft_id(term, index)).await.unwrap();
}

/// Runs `work` on a log, then reopens the log and runs `look` on it.
fn after_restart(
    work: impl AsyncFnOnce(&Path, &mut TestLog),
    look: impl AsyncFnOnce(&mut TestLog),
) {
    let home = home();
    run(async {
        let mut log = open_log(home.path());
        work(home.path(), &mut log).await;
        log.stop();
        drop(log);
        let mut log = open_log(home.path());
        look(&mut log).await;
        log.stop();
    });
}

#[test]
fn votes_survive_a_restart() {
    after_restart(
        async |_, log| log.save_vote(&Vote::new(7, 3)).await.unwrap(),
        async |log| {
            assert_eq!(log.read_vote().await.unwrap(), Some(Vote::new(7, 3)));
            assert_eq!(held(log).await, []);
        },
    );
}

#[test]
fn restarted_leader_does_not_continue_its_term() {
    after_restart(
        async |_, log| log.save_vote(&Vote::new_committed(7, 1)).await.unwrap(),
        async |log| assert_eq!(log.read_vote().await.unwrap(), Some(Vote::new(7, 1))),
    );
}

#[test]
fn a_truncation_survives_a_restart_with_what_was_appended_after_it() {
    after_restart(
        async |_, log| {
            append(log, 1, 0..10).await;
            log.truncate_after(Some(raft_id(1, 3))).await.unwrap();
            append(log, 2, 4..6).await;
        },
        async |log| {
            assert_eq!(held(log).await, [(1, 0), (1, 1), (1, 2), (1, 3), (2, 4), (2, 5)]);
            append(log, 3, 6..7).await;
            assert_eq!(held(log).await.last(), Some(&(3, 6)));
        },
    );
}

#[test]
fn a_purge_survives_a_restart() {
    after_restart(
        async |path, log| {
            append(log, 1, 0..10).await;
            purge(path, log, 1, 6).await;
        },
        async |log| {
            assert_eq!(held(log).await, [(1, 7), (1, 8), (1, 9)]);
            let state = log.get_log_state().await.unwrap();
            let expected = LogState {
                last_purged_log_id: Some(raft_id(1, 6)),
                last_log_id: Some(raft_id(1, 9)),
            };
            assert_eq!(state, expected);
        },
    );
}

#[test]
fn purging_entries_frees_disk_space() {
    let home = home();
    run(async {
        let mut log = open_log(home.path());
        for end in (100..=6_000).step_by(100) {
            append(&mut log, 1, end - 100..end).await;
            purge(home.path(), &mut log, 1, end - 11).await;
        }
        assert_eq!(held(&mut log).await.len(), 10);
        log.stop();
    });
    let files = std::fs::read_dir(home.path().join("journal")).unwrap();
    let bytes: u64 = files.map(|file| file.unwrap().metadata().unwrap().len()).sum();
    assert!(bytes < 400_000, "{bytes} bytes for ten entries");
}

#[test]
fn a_purged_segment_is_reused_only_when_neither_the_store_nor_a_snapshot_has_messages_in_it() {
    let home = home();
    run(async {
        let mut log = open_log(home.path());
        append(&mut log, 1, 0..1).await;
        let EntryPayload::Normal(turn) =
            log.try_get_log_entries(0..1).await.unwrap().remove(0).payload
        else {
            panic!("no turn")
        };

        let position = turn.position.get().unwrap();
        let location =
            Location { segment: position.segment, offset: position.offset, len: 8, crc: 0 };
        let mut end = 1;
        let mut read = Vec::new();

        // Fills more than a segment, purges it, and returns whether the first turn can still be
        // read.
        let mut is_there = async |log: &mut TestLog, kept: Option<&[u32]>| {
            end += 3_000;
            append(log, 1, end - 3_000..end).await;
            if let Some(kept) = kept {
                log.checkpointed(end, kept.iter().copied().collect());
            }
            log.purge(raft_id(1, end - 1)).await.unwrap();
            log.hold().read(location, &mut read).is_ok() && read == b"turn 1 0"
        };
        assert!(is_there(&mut log, None).await, "no checkpoint has said what it needs");
        assert!(is_there(&mut log, Some(&[location.segment])).await, "the store needs it");

        let snapshot = log.hold();
        assert!(
            is_there(&mut log, Some(&[])).await && is_there(&mut log, Some(&[])).await,
            "the snapshot needs it"
        );

        drop(snapshot);
        assert!(!is_there(&mut log, Some(&[])).await);
        log.stop();
    });
}

#[test]
fn read_spans_the_files_and_the_cache() {
    after_restart(
        async |_, log| append(log, 1, 0..50).await,
        async |log| {
            append(log, 2, 50..60).await;
            let all: Vec<_> =
                (0..50).map(|index| (1, index)).chain((50..60).map(|index| (2, index))).collect();
            assert_eq!(held(log).await, all);
            let some = log.try_get_log_entries(45..55).await.unwrap();
            assert_eq!(
                some.iter().map(|entry| entry.log_id.index).collect::<Vec<_>>(),
                (45..55).collect::<Vec<_>>()
            );
        },
    );
}

#[test]
fn overlapped_batch_is_reported_only_after_all_earlier_ones() {
    let files = || DiskFiles::from(SimFiles::new(1));
    let options = journal::Options { segment_bytes: 64 * 1024, ..journal::Options::new(1) };
    let journal = Journal::open(files(), options, Applied::default(), &mut |_| Ok(())).unwrap();
    let (mut log, mut writer) = ManualWriter::open(journal, files(), HardState::new(1), None, 0);
    run(async {
        let mut syncs = Vec::new();
        for index in 0..3 {
            let entry = Entry { log_id: raft_id(1, index), payload: EntryPayload::Blank };
            log.append([entry], IOFlushed::noop()).await.unwrap();
            syncs.extend(writer.work(true));
        }
        assert_eq!(syncs.len(), 3, "no batch waits for an earlier sync");

        let mut voter = log.clone();
        let vote = Vote::new(2, 3);
        let mut saved = pin!(voter.save_vote(&vote));
        assert!(saved.as_mut().now_or_never().is_none());

        // The second sync finishes first, and the third last.
        syncs.swap(0, 1);
        for ((number, sync), through) in syncs.into_iter().zip([None, Some(1), Some(2)]) {
            assert!(!writer.has_work(true), "the vote waits for all syncs");
            writer.note_sync((number, sync.run()));
            assert_eq!(log.at_most_synced(log.last()), through.map(|index| raft_id(1, index)));
        }
        writer.work(true);
        saved.await.unwrap();
    });
}
