//! This version opens the data of every release, and skips the optional data of a later one.
//!
//! The directories are in `tests/data/stored`, whose README explains how they were made.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use qwerq_storage::files::DiskFiles;
use qwerq_storage::journal::{self, Batch, Journal};
use qwerq_storage::store::{Checkpoint, Location, Payloads, RowChange, Store, StoreOptions};
use serde_json::Value;

use crate::damage::{doctor, find_in_files, findings};
use crate::support::broker::Broker;
use crate::support::cli::{run_ok, with_stdin};
use crate::support::http::ask;
use crate::support::patience::until;
use crate::support::raw::Raw;

// Every kind of entry and row is in some directory.
mod coverage;
// The directories that releases have written.
mod fixture;
// Today's broker finds in them what those releases reported. It needs a preloaded clock.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod releases;
// Comparison with a release's answers.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod report;

fn get(broker: &Broker, path: &str) -> Value {
    ask(broker.http, "GET", &format!("/api/v1{path}"), &[], b"").ok()
}

/// Returns all entries of a paginated list.
fn all(broker: &Broker, path: &str, key: &str, cursor: &str) -> Vec<Value> {
    let mut found = Vec::new();
    let mut next = String::new();
    loop {
        let mut page = get(broker, &format!("{path}{next}"));
        found.extend(page[key].as_array().expect("a list").iter().cloned());
        next = match page["next"].take() {
            Value::Null => return found,
            Value::String(text) => format!("&{cursor}={text}"),
            other => format!("&{cursor}={other}"),
        };
    }
}

/// FNV-1a, which is stable across releases and strong enough to detect a difference.
fn digest(text: &str) -> u64 {
    text.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

/// Summarises each selected queue in one line. It uses only the fields that every version reports.
pub(crate) fn snapshot(broker: &Broker, wants: fn(&str) -> bool) -> String {
    let mut text = String::new();
    for queue in all(broker, "/queues?limit=1000", "queues", "after") {
        let name = queue["name"].as_str().expect("a name");
        if !wants(name) {
            continue;
        }
        let messages =
            all(broker, &format!("/queues/{name}/messages?limit=1000"), "messages", "from_seq");
        let mut contents = String::new();
        for message in &messages {
            for field in ["id", "seq", "published_at", "headers", "ordering_key", "payload_base64"]
            {
                write!(contents, "{} ", message[field]).expect("memory");
            }
        }

        let mut groups: Vec<_> = queue["groups"].as_array().expect("a list").iter().collect();
        groups.sort_by_key(|group| group["name"].to_string());
        let groups: Vec<_> = groups
            .iter()
            .map(|group| format!("{} {} {}", group["name"], group["ack_floor"], group["lag"]))
            .collect();
        let facts = ["depth", "bytes", "delayed", "first_seq", "next_seq", "created_at"]
            .map(|field| queue[field].to_string());
        let contract = &queue["contract"];
        let name = digest_if_long(name);
        let facts = facts.join(" ");
        let groups = groups.join(", ");
        writeln!(
            text,
            "{name}: {facts}; {} messages {:016x}; groups {groups}; contract {} {}",
            messages.len(),
            digest(&contents),
            contract["version"],
            contract["fingerprint"]
        )
        .expect("memory");
    }
    text
}

fn digest_if_long(name: &str) -> String {
    if name.len() > 60 {
        format!("{}... {:016x}", &name[..40], digest(name))
    } else {
        name.to_owned()
    }
}

/// Uses every feature of the first release, so that no part of the stored state is empty.
pub(crate) fn use_everything(broker: &Broker) {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let proto = folder.path().join("order.proto");
    fs::write(&proto, "syntax = \"proto3\"; package shop.v1; message Order { string id = 1; }")
        .expect("writable");
    let mut raw = Raw::hello(broker.address);
    for (queue, option) in [
        ("orders", "--max-deliveries=3"),
        ("events", "--mode=stream"),
        ("later", "--delay=1h"),
        ("brief", "--message-ttl=1h"),
    ] {
        run_ok(broker, &["queue", "create", queue, option]);
        for number in 0..300 {
            let text = format!("message {number} of {queue}");
            assert!(
                raw.publish_payloads(queue, &[text.as_bytes()])
                    .iter()
                    .all(|result| result.error.is_none())
            );
        }
    }

    run_ok(
        broker,
        &[
            "schema",
            "register",
            "-q",
            "typed",
            "-p",
            &proto.display().to_string(),
            "-m",
            "shop.v1.Order",
        ],
    );
    let keyed = with_stdin(
        broker,
        &["publish", "-q", "orders"],
        "{\"payload_text\": \"a\", \"idempotency_key\": \"k\", \"ordering_key\": \"o\"}\n",
    );
    assert!(keyed.status.success(), "{keyed:?}");

    raw.consume("orders", "billing", 1);
    let mut message = raw.take_one();
    for _ in 0..5 {
        // The next message may come before the ack is confirmed.
        message = raw.ack(&message).pop().unwrap_or_else(|| raw.take_one());
    }
    raw.settle(qwerq_proto::Opcode::Reject, &message, qwerq_proto::wire::Settle::default());
    run_ok(broker, &["group", "create", "-q", "events", "audit"]);
}

/// Keys of optional rows: one of the broker, and one of the first queue.
const OPTIONAL_ROWS: [&[u8]; 2] = [b"Q\0\0\0\0\x80", b"history"];

/// The content of optional data.
const LATER: &[u8] = b"of a later format";

/// The payloads of a checkpoint without messages.
pub(crate) struct NoPayloads;

impl Payloads for NoPayloads {
    fn read(&self, _: Location, _: &mut Vec<u8>) -> std::io::Result<()> {
        Err(std::io::ErrorKind::NotFound.into())
    }
}

/// Adds the optional rows and an optional entry to a directory, as a later version would.
fn add_optional_data(data: &Path) {
    let store =
        Store::open(&data.join("store"), StoreOptions::default()).expect("no broker has it");
    let applied = store.applied().expect("it is sound");
    let rows =
        OPTIONAL_ROWS.map(|key| RowChange::Put { key: key.to_vec(), value: LATER.to_vec() }).into();
    store
        .checkpoint(Checkpoint { rows, applied, ..Checkpoint::default() }, &NoPayloads)
        .expect("writable");

    let files = DiskFiles::open(&data.join("journal")).expect("no broker has it");
    let options = journal::Options::new(u128::from_be_bytes(store.store_id()));
    let mut journal = Journal::open(files, options, applied, &mut |_| Ok(())).expect("it is sound");
    let mut batch = Batch::new();
    batch.begin_record(0, 48);

    // An entry begins with its version and its time.
    batch.buffer().extend([1, 0].iter().chain(LATER));
    batch.end_record();
    journal.append(batch).expect("writable");
    journal.close().expect("writable");
}

fn optional_rows(data: &Path) -> Vec<Vec<u8>> {
    let store =
        Store::open(&data.join("store"), StoreOptions::default()).expect("no broker has it");
    let mut keys = Vec::new();
    let each = |key: &[u8], value: &[u8]| {
        keys.extend((value == LATER).then(|| key.to_vec()));
        Ok::<(), std::io::Error>(())
    };
    store.load(each).expect("it is sound");
    keys
}

#[test]
fn optional_data_of_a_later_format_is_skipped_and_its_rows_are_kept() {
    let mut broker = Broker::start(&[]);
    let data = broker.data().to_owned();
    let publish = |broker: &Broker, text: &[u8]| {
        assert!(Raw::hello(broker.address).publish_payloads("orders", &[text])[0].error.is_none())
    };
    publish(&broker, b"before");
    assert_eq!(broker.terminate().code(), Some(0));
    add_optional_data(&data);
    assert!(findings(&doctor(&data, &[], 0)).is_empty());

    broker.restart();
    publish(&broker, b"after the optional entry");
    assert_eq!(get(&broker, "/queues/orders")["depth"], 2);
    until("a checkpoint has taken the messages over", || {
        !find_in_files(&data.join("store"), b"after the optional entry").is_empty()
    });
    assert_eq!(broker.terminate().code(), Some(0));
    assert_eq!(optional_rows(&data), OPTIONAL_ROWS);

    fs::remove_dir_all(data.join("journal")).expect("removable");
    assert!(
        doctor(&data, &["--repair"], 0)["set_aside"].is_string(),
        "the repair writes a new store"
    );
    assert_eq!(optional_rows(&data), OPTIONAL_ROWS);
}
