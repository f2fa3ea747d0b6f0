//! The option `--dead-letter-queue` survives a kill, a backup, a compaction and a repair.

use std::process::Command;

use crate::compaction::compact;
use crate::damage::{doctor, find_in_files, flip_bits};
use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::run_ok;
use crate::support::raw::{Raw, header};

fn check(broker: &Broker) {
    assert_eq!(
        Raw::hello(broker.address).info("orders").options.unwrap_or_default().dead_letter_queue(),
        "failed"
    );
}

#[test]
fn a_named_dead_letter_queue_is_durable() {
    let mut broker = Broker::start(&[]);
    let home = tempfile::tempdir().expect("a temporary directory");
    run_ok(&broker, &["queue", "create", "failed"]);
    run_ok(&broker, &["queue", "create", "orders", "--dead-letter-queue", "failed"]);
    Raw::hello(broker.address).publish_payloads("orders", &[b"a payload that gets damaged"]);
    broker.kill();
    broker.restart();
    check(&broker);

    let backup = home.path().join("backup");
    let data = home.path().join("data");
    run_ok(&broker, &["backup", "--to", backup.to_str().expect("a plain name")]);
    let restored = Command::new(binary())
        .args(["restore", "--from"])
        .arg(&backup)
        .arg("--data-dir")
        .arg(&data)
        .finish();
    assert!(restored.status.success(), "{restored:?}");
    check(&Broker::start_via(Vec::new(), data));

    broker.kill();
    compact(broker.data());
    let (file, at) = find_in_files(&broker.data().join("store"), b"gets damaged").remove(0);
    flip_bits(&file, at as u64, 0xff);
    doctor(broker.data(), &["--repair"], 0);
    broker.restart();
    check(&broker);
    let mut raw = Raw::hello(broker.address);
    assert_eq!(
        (raw.info("orders").depth, header(&raw.stored("failed")[0], "qwerq-reason")),
        (0, Some("damaged"))
    );
}
