//! A repair that loses due times or fan-in sets never runs a final step without its parts.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use qwerq_storage::store::{Store, StoreOptions};
use tempfile::TempDir;

use crate::damage::{doctor, flip_bits};
use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{contains_all, run_ok};
use crate::support::raw::{Raw, header};

/// The kinds of a queue's rows, from the table in the core's `row.rs`.
const RELATION_ROW: u8 = 12;
const DELAYED_ROW: u8 = 15;

fn run(broker: &Broker, line: &str) -> String {
    run_ok(broker, &line.split(' ').collect::<Vec<_>>())
}

/// Returns a data directory with a final step, its two parts, and a plain delayed message. It is
/// restored from a backup, so it has no journal from which the doctor could rebuild a row.
fn waiting_messages() -> (TempDir, PathBuf) {
    let home = tempfile::tempdir().expect("a temporary directory");
    let backup = home.path().join("backup");
    let data = home.path().join("data");
    let broker = Broker::start(&[]);
    run(&broker, "publish ship final --delay 1d --delay-key order-7 --parts 2 --require-success");
    run(&broker, "publish ship reminder --delay 1d --delay-key order-8");
    for index in 0..2 {
        run(&broker, &format!("publish charges card --part-of ship/order-7 --part {index}"));
    }
    run_ok(&broker, &["backup", "--to", &backup.to_string_lossy()]);

    let mut restore = Command::new(binary());
    restore.args(["restore", "--from"]).arg(&backup).arg("--data-dir").arg(&data);
    assert!(restore.finish().status.success());
    (home, data)
}

/// Damages the first queue's longest row of one kind beyond repair.
fn damage_row(data: &Path, kind: u8) {
    let store = Store::open(&data.join("store"), StoreOptions::default()).expect("it is stopped");
    let mut longest = Vec::new();
    let find = |key: &[u8], value: &[u8]| {
        if key.starts_with(&[b'Q', 0, 0, 0, 0, kind]) && value.len() > longest.len() {
            longest = value.to_vec();
        }
        Ok::<_, std::convert::Infallible>(())
    };
    store.load(find).expect("it is sound");
    drop(store);

    let file = data.join("store/data.mdb");
    let bytes = fs::read(&file).expect("a store");
    for (at, _) in (0..).zip(bytes.windows(longest.len())).filter(|(_, row)| *row == longest) {
        flip_bits(&file, at + 1, 0xff);
    }
}

fn payloads(raw: &mut Raw, queue: &str) -> Vec<String> {
    let messages = raw.stored(queue).into_iter();
    messages.map(|message| String::from_utf8_lossy(&message.payload).into_owned()).collect()
}

#[test]
fn a_final_step_that_lost_its_due_time_waits_for_its_parts() {
    let (_home, data) = waiting_messages();
    damage_row(&data, DELAYED_ROW);
    contains_all(&doctor(&data, &["--repair"], 0).to_string(), &["--lost-delays dead-letter"]);

    let broker = Broker::start_via(Vec::new(), data);
    contains_all(&run(&broker, "consume ship -n 1"), &["reminder"]);
    contains_all(&run(&broker, "message show ship --delay-key order-7"), &["0 of 2 parts"]);
    run(&broker, "consume charges -n 2");
    contains_all(&run(&broker, "consume ship -n 1"), &["final", "\"qwerq-parts-missing\":\"0\""]);
}

#[test]
fn lost_delays_become_dead_letters_on_request_and_can_be_redriven() {
    let (_home, data) = waiting_messages();
    damage_row(&data, DELAYED_ROW);
    doctor(&data, &["--repair", "--lost-delays", "dead-letter"], 0);
    doctor(&data, &[], 0);

    let broker = Broker::start_via(Vec::new(), data);
    let mut raw = Raw::hello(broker.address);
    assert_eq!(payloads(&mut raw, "ship.dlq"), ["reminder"]);
    assert_eq!(raw.info("ship").delayed, 1);
    assert!(payloads(&mut raw, "ship").is_empty());

    run(&broker, "dlq redrive ship");
    assert_eq!(payloads(&mut raw, "ship"), ["reminder"]);
}

#[test]
fn a_final_step_that_lost_its_set_becomes_a_dead_letter() {
    let (_home, data) = waiting_messages();
    damage_row(&data, RELATION_ROW);
    contains_all(&doctor(&data, &["--repair"], 0).to_string(), &["waiting for fan-in parts"]);

    let broker = Broker::start_via(Vec::new(), data);
    let mut raw = Raw::hello(broker.address);
    assert_eq!(payloads(&mut raw, "ship.dlq"), ["final"]);
    assert_eq!(header(&raw.dead_letters("ship")[0], "qwerq-reason"), Some("damaged"));
    assert_eq!(raw.info("ship").delayed, 1, "the reminder still waits");
}
