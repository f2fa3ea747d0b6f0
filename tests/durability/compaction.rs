//! Reclaiming disk space: while the broker runs, at startup, and with `qwer-q compact`.

use std::fs;
use std::path::Path;
use std::process::Command;

use qwerq_storage::store::{
    Checkpoint, Location, MessageKey, MessageRange, Payloads, Store, StoreOptions,
};
use serde_json::Value;

use crate::damage::{doctor, findings};
use crate::stored::{snapshot, use_everything};
use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{contains_all, run_ok, stderr, stdout};
use crate::support::compaction::{has_compacted, killed_at};
use crate::support::disk::SmallDisk;
use crate::support::patience::until;
use crate::support::raw::Raw;

/// Runs `qwer-q compact`, and returns its JSON report.
pub(crate) fn compact(data: &Path) -> Value {
    let output =
        Command::new(binary()).args(["compact", "--json", "--data-dir"]).arg(data).finish();
    assert!(output.status.success(), "{output:?}");
    serde_json::from_str(&stdout(&output)).expect("it prints JSON")
}

#[test]
fn a_kill_at_any_step_of_a_compaction_loses_nothing() {
    if has_compacted(qwerq_broker::compaction::compact) {
        return;
    }
    let mut broker = Broker::start(&[]);
    use_everything(&broker);

    // More data than a compaction copies in one step.
    let scan = vec![7; 1 << 20];
    Raw::hello(broker.address).publish_payloads("scans", &[&scan[..1_000_000]; 5]);
    let mut scans = 5;
    let mut step = 0;
    loop {
        // Make sure that the journal is not empty for this compaction.
        Raw::hello(broker.address).publish_payloads("scans", &[b"one more"]);
        scans += 1;
        let before = small_queues(&broker);
        broker.kill();
        let is_killed = killed_at(broker.data(), step);
        broker.restart();
        assert_eq!(small_queues(&broker), before, "killed at step {step}");

        let stored = Raw::hello(broker.address).stored("scans");
        assert!(
            stored.len() == scans
                && stored[..5].iter().all(|message| message.payload == scan[..1_000_000]),
            "killed at step {step}"
        );
        assert!(
            !broker.data().join("rebuilding").exists(),
            "a start removes what was left at step {step}"
        );
        if !is_killed {
            break;
        }
        step += 1;
    }

    assert!(step >= 5, "it has {step} steps");
    broker.kill();
    assert_eq!(findings(&doctor(broker.data(), &[], 0)), &[] as &[Value]);
}

/// Returns a snapshot of all queues except `scans`, whose messages are slow to fetch as JSON.
fn small_queues(broker: &Broker) -> String {
    snapshot(broker, |name| name != "scans")
}

#[test]
fn compact_refuses_a_directory_that_is_in_use_or_has_no_data() {
    let broker = Broker::start(&[]);
    let missing = broker.data().join("nothing");
    for (data, said) in
        [(broker.data(), "is in use by process"), (&missing, "no broker has kept its data in")]
    {
        let output = Command::new(binary()).args(["compact", "--data-dir"]).arg(data).finish();
        assert_eq!(output.status.code(), Some(1));
        contains_all(&stderr(&output), &[said]);
    }
    assert!(!missing.exists(), "it makes nothing");
}

struct Zeros;

impl Payloads for Zeros {
    fn read(&self, location: Location, out: &mut Vec<u8>) -> std::io::Result<()> {
        *out = vec![0; location.len as usize];
        Ok(())
    }
}

/// Leaves 70 MiB of free pages in a stopped broker's store, as a drained backlog does.
fn bloat(data: &Path) {
    const QUEUE: u32 = 1_000;
    let store =
        Store::open(&data.join("store"), StoreOptions::default()).expect("no broker has it");
    let applied = store.applied().expect("it is sound");
    let zeros = vec![0; 1 << 20];
    let location = Location::within(
        qwerq_storage::journal::Position { segment: 0, offset: 0 },
        &zeros,
        &(0..1 << 20),
    );
    let messages = vec![MessageRange {
        first: MessageKey { queue: QUEUE, space: MessageKey::LIVE, number: 0 },
        locations: vec![location; 70],
    }];
    store
        .checkpoint(Checkpoint { messages, applied, ..Checkpoint::default() }, &Zeros)
        .expect("writable");
    store
        .checkpoint(
            Checkpoint { dropped_queues: vec![QUEUE], applied, ..Checkpoint::default() },
            &Zeros,
        )
        .expect("writable");
}

#[test]
fn startup_compacts_a_mostly_empty_store_if_there_is_space_for_a_copy() {
    let Some(disk) = SmallDisk::mount() else { return };
    let mut broker = disk.broker();
    Raw::hello(broker.address).publish_payloads("orders", &[b"stays"]);
    broker.kill();
    let home = tempfile::tempdir().expect("a temporary directory");

    // LMDB resolves links, but the path to the small disk contains one that must not be resolved.
    // So bloat a copy.
    let inside = disk.data_outside().join("store/data.mdb");
    let outside = home.path().join("store/data.mdb");
    fs::create_dir(home.path().join("store")).expect("a temporary directory");
    fs::copy(&inside, &outside).expect("a copy");
    bloat(home.path());
    let bloated = fs::copy(&outside, &inside).expect("a copy");
    let length = || fs::metadata(&inside).expect("a store").len();

    disk.fill_leaving(4 << 20);
    let refused = disk.command(binary()).args(["compact", "--data-dir"]).arg(disk.data()).finish();
    contains_all(&stderr(&refused), &["a compact copy needs", "MiB are free"]);
    broker.restart();
    assert!(length() >= bloated);
    assert_eq!(Raw::hello(broker.address).stored("orders")[0].payload, &b"stays"[..]);
    broker.kill();

    disk.empty();
    broker.restart();
    assert!(length() < bloated / 10, "{} bytes", length());
    assert_eq!(Raw::hello(broker.address).stored("orders")[0].payload, &b"stays"[..]);
}

/// Publishes messages of `bytes`, `at_once` in each request, until the disk is full. Returns the
/// number of accepted messages.
fn fill(raw: &mut Raw, bytes: usize, at_once: usize) -> u64 {
    let payload = vec![b'.'; bytes];
    let mut taken = 0;
    loop {
        let results = raw.publish_payloads("orders", &vec![&payload[..]; at_once]);
        taken += results.iter().filter(|result| result.error.is_none()).count() as u64;
        if let Some(error) = results.iter().find_map(|result| result.error.as_ref()) {
            assert_eq!(error.name, "storage-full", "{error:?}");
            return taken;
        }
    }
}

mod release {
    use super::*;

    #[test]
    fn a_purge_frees_disk_space_while_the_broker_runs() {
        let Some(disk) = SmallDisk::mount() else { return };
        let broker = disk.broker();
        let mut raw = Raw::hello(broker.address);
        // In larger requests, they would stay in the journal.
        let small = fill(&mut raw, 900, 100);
        until("a checkpoint has taken the backlog over", || {
            broker.metric("qwerq_store_bytes") > (small * 900) as f64
        });
        let store = disk.data_outside().join("store/data.mdb");
        let on_disk = || {
            std::os::unix::fs::MetadataExt::blocks(&fs::metadata(&store).expect("a store")) * 512
        };
        let full = on_disk();
        run_ok(&broker, &["queue", "purge", "orders", "--yes"]);
        until("the disk has most of the room back", || on_disk() < full / 2);
        until("the broker takes messages again", || broker.metric("qwerq_storage_full") < 0.5);

        // Large messages and those in bulk stay in the journal, which cannot use pages of the store.
        for (bytes, at_once) in [(64 << 10, 16), (900, 1_200)] {
            let mut raw = Raw::hello(broker.address);
            // The broker takes messages again before it has freed all of the purged space.
            let mut taken = 0;
            until("the disk takes over 7 MiB of messages", || {
                taken += fill(&mut raw, bytes, at_once);
                taken > 7 * at_once as u64
            });
            assert_eq!(raw.info("orders").depth, taken);

            run_ok(&broker, &["queue", "purge", "orders", "--yes"]);
            until("the broker takes messages again", || {
                raw.publish_payloads("probe", &[b"x"])[0].error.is_none()
                    && broker.metric("qwerq_storage_full") < 0.5
            });
        }
    }
}
