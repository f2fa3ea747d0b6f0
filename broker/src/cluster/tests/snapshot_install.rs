//! Tests that a snapshot replaces a node's files atomically, wherever a crash occurs.

use std::fs;
use std::path::Path;

use qwerq_storage::journal::{self, Batch, Journal};
use qwerq_storage::store::{
    Applied, Checkpoint, Location, MessageKey, MessageRange, Payloads, RowChange, Store,
    StoreOptions,
};

use super::{home, run};
use crate::cluster::bootstrap::data_dir::{begin_incoming, complete_incoming, settle};
use crate::cluster::raft::applied_state::AppliedState;
use crate::cluster::raft::hard_state::HardState;
use crate::cluster::raft::record::log_id;
use crate::cluster::raft::snapshot::{self, Incoming};
use crate::cluster::raft::types::SnapshotData;
use crate::files::DiskFiles;

const NEW: Applied = Applied { term: 3, index: 40, crc: 0 };

/// Payloads that identify their message. One is larger than a chunk.
struct Texts;

fn text(location: Location) -> Vec<u8> {
    let mut text = format!("message {}", location.segment).into_bytes();
    text.resize(location.len as usize, b'.');
    text
}

impl Payloads for Texts {
    fn read(&self, location: Location, out: &mut Vec<u8>) -> std::io::Result<()> {
        *out = text(location);
        Ok(())
    }
}

/// Messages of two queues, with a hole, one of them large.
fn messages() -> Vec<MessageRange> {
    let location = |segment, len| {
        let location = Location { segment, offset: 0, len, crc: 0 };
        Location { crc: crc32c::crc32c(&text(location)), ..location }
    };
    let run = |queue, number, locations| MessageRange {
        first: MessageKey { queue, space: 0, number },
        locations,
    };
    vec![
        run(1, 7, vec![location(1, 30), location(2, 3 << 20), location(3, 20)]),
        run(1, 12, vec![location(4, 40)]),
        run(9, 1, vec![location(5, 20)]),
    ]
}

fn fill(store: &Store, rows: usize, applied: Applied) {
    let applied_state =
        AppliedState { last: Some(log_id(applied.term, applied.index)), ..AppliedState::default() };
    let row = |number: usize| RowChange::Put {
        key: format!("row {number:05}").into_bytes(),
        value: vec![b'v'; 500],
    };
    let checkpoint = Checkpoint {
        rows: (1..rows).map(row).chain([applied_state.row()]).collect(),
        messages: messages(),
        applied,
        ..Checkpoint::default()
    };
    store.checkpoint(checkpoint, &Texts).unwrap();
}

fn rows(store: &Store) -> usize {
    let mut count = 0;
    store
        .load(|_, _| {
            count += 1;
            Ok::<_, std::io::Error>(())
        })
        .unwrap();
    count
}

/// Writes a node's old files: two rows and three records.
fn write_old_files(path: &Path) {
    HardState::new(1).save(&DiskFiles::open(path).unwrap()).unwrap();
    let store = Store::open(&path.join("store"), StoreOptions::default()).unwrap();
    let files = DiskFiles::open(&path.join("journal")).unwrap();
    let options = journal::Options::new(u128::from_be_bytes(store.store_id()));
    let mut journal = Journal::open(files, options, Applied::default(), &mut |_| Ok(())).unwrap();
    let mut batch = Batch::new();
    for _ in 0..3 {
        batch.begin_record(1, 64);
        batch.end_record();
    }
    journal.append(batch).unwrap();
    fill(&store, 2, journal.last());
}

/// Receives a snapshot of another store, in chunks.
async fn receive(path: &Path) {
    let source = home();
    let store = Store::open(source.path(), StoreOptions::default()).unwrap();
    fill(&store, 5_000, Applied { term: 3, index: 40, crc: 77 });
    let mut incoming = Incoming::begin(&begin_incoming(path).unwrap()).unwrap();
    let mut chunks = snapshot::read(SnapshotData(store.snapshot().unwrap()));
    let mut count = 0;
    while let Some(chunk) = chunks.recv().await {
        incoming.add(&chunk.unwrap()).unwrap();
        count += 1;
    }
    assert!(count > 2, "{count} chunks");
    incoming.finish(NEW).unwrap();
}

fn settle_in(path: &Path) {
    settle(path, &DiskFiles::open(path).unwrap()).unwrap();
}

fn assert_new(path: &Path) {
    let hard_state = HardState::load(&DiskFiles::open(path).unwrap()).unwrap().unwrap();
    assert_eq!(
        hard_state.purged,
        Some(log_id(NEW.term, NEW.index)),
        "the log begins behind the snapshot"
    );

    let store = Store::open(&path.join("store"), StoreOptions::default()).unwrap();
    assert_eq!((store.applied().unwrap(), rows(&store)), (NEW, 5_000));
    let reader = store.reader();
    for run in messages() {
        for (number, location) in (run.first.number..).zip(run.locations) {
            let key = MessageKey { number, ..run.first };
            assert_eq!(reader.read(key).unwrap(), Some(text(location)), "{key}");
        }
    }

    let files = DiskFiles::open(&path.join("journal")).unwrap();
    let options = journal::Options::new(u128::from_be_bytes(store.store_id()));
    let journal = Journal::open(files, options, NEW, &mut |record| panic!("{record:?}")).unwrap();
    assert_eq!(journal.last(), NEW);
    assert!(!path.join("incoming").exists());
}

#[test]
fn a_complete_snapshot_takes_the_place_of_store_and_journal() {
    let home = home();
    write_old_files(home.path());
    run(receive(home.path()));
    complete_incoming(home.path()).unwrap();
    settle_in(home.path());
    assert_new(home.path());
    settle_in(home.path());
    assert_new(home.path());
}

#[test]
fn an_incomplete_snapshot_is_deleted() {
    let home = home();
    write_old_files(home.path());
    run(receive(home.path()));
    settle_in(home.path());
    let store = Store::open(&home.path().join("store"), StoreOptions::default()).unwrap();
    assert_eq!((store.applied().unwrap().index, rows(&store)), (3, 2));
    assert!(!home.path().join("incoming").exists());
}

#[test]
fn interrupted_snapshot_install_is_finished_at_startup() {
    type Step = fn(&Path);
    let steps: [(&str, Step); 3] = [
        ("the old store is gone", |path| fs::remove_dir_all(path.join("store")).unwrap()),
        ("the new one is there", |path| {
            fs::rename(path.join("incoming/store"), path.join("store")).unwrap()
        }),
        ("the old journal is gone", |path| fs::remove_dir_all(path.join("journal")).unwrap()),
    ];
    for crash in 1..=steps.len() {
        let home = home();
        write_old_files(home.path());
        run(receive(home.path()));
        complete_incoming(home.path()).unwrap();
        for (_, step) in &steps[..crash] {
            step(home.path());
        }
        settle_in(home.path());
        assert_new(home.path());
    }
}
