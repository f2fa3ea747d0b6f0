//! Declared groups and group tokens survive a kill, a backup, a compaction and a repair. Only data
//! that uses them needs format 6.

use std::process::Command;

use qwerq_proto::{Opcode, wire};

use crate::compaction::compact;
use crate::damage::{doctor, find_in_files, flip_bits};
use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::run_ok;
use crate::support::groups::{OPS, check, connected, create_tokens, declared, use_both_features};
use crate::support::raw::Raw;

#[test]
fn declared_groups_and_group_tokens_survive_a_kill_a_backup_a_compaction_and_a_repair() {
    let mut broker = Broker::start(&[]);
    let home = tempfile::tempdir().expect("a temporary directory");
    Raw::hello(broker.address).publish_payloads("other", &[b"a payload that gets damaged"]);
    use_both_features(broker.address);
    let backup = home.path().join("backup");
    let data = home.path().join("data");
    broker.kill();
    broker.restart();
    check(broker.address);

    run_ok(
        &broker,
        &["backup", "--to", backup.to_str().expect("a plain name"), "--auth-token", OPS],
    );
    let restored = Command::new(binary())
        .args(["restore", "--from"])
        .arg(&backup)
        .arg("--data-dir")
        .arg(&data)
        .finish();
    assert!(restored.status.success(), "{restored:?}");
    check(Broker::start_via(Vec::new(), data).address);

    broker.kill();
    assert_eq!(compact(broker.data())["format"], 6);
    let (file, at) = find_in_files(&broker.data().join("store"), b"gets damaged").remove(0);
    flip_bits(&file, at as u64, 0xff);
    doctor(broker.data(), &["--repair"], 0);
    broker.restart();
    check(broker.address);
}

#[test]
fn declared_groups_and_group_tokens_need_format_6_only_while_in_use() {
    let mut broker = Broker::start(&[]);
    let format = |broker: &mut Broker| {
        broker.kill();
        let format = compact(broker.data())["format"].clone();
        broker.restart();
        format
    };
    Raw::hello(broker.address).create("orders", declared());
    assert_eq!(format(&mut broker), 6);
    run_ok(&broker, &["queue", "update", "orders", "--groups", "auto"]);
    assert_eq!(format(&mut broker), 1);

    create_tokens(broker.address);
    let rotate = wire::TokenRotate {
        name: "mailer".to_owned(),
        secret_hash: vec![7; 32].into(),
        keep_former_ms: 0,
    };
    let _: wire::Done =
        connected(broker.address, OPS).ask(Opcode::TokenRotate, &rotate, Opcode::Done);
    assert_eq!(format(&mut broker), 6);

    let revoke = wire::TokenRevoke { name: "mailer".to_owned() };
    let _: wire::Done =
        connected(broker.address, OPS).ask(Opcode::TokenRevoke, &revoke, Opcode::Done);
    assert_eq!(format(&mut broker), 2);
}
