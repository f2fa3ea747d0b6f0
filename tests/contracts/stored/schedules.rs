//! The body of a schedule keeps its meaning across a break.

use bytes::Bytes;
use qwerq_proto::{COMMAND_LINE, Opcode, wire};

use super::{Bank, NEW, OLD, PAYMENT};
use crate::support::cli::contains_all;
use crate::support::raw::Raw;

/// Runs the schedule `rent`, and returns its message as JSON.
fn next_run(bank: &Bank) -> String {
    bank.run("schedule run rent -q pay");
    bank.run("consume pay -n 1")
}

#[test]
fn a_body_is_reencoded_for_each_active_version() {
    let mut bank = Bank::new();
    bank.register("pay", OLD);
    bank.run(&format!("schedule create rent -q pay --every 30d --body {PAYMENT}"));
    let registered = bank.register("pay", NEW);
    assert!(!registered.contains("`rent`"), "{registered}");

    bank.broker.kill();
    bank.broker.restart();
    contains_all(&next_run(&bank), &["\"991\""]);
    bank.run("contract rollback pay --version 1 --force");
    contains_all(&next_run(&bank), &["\"991\""]);
}

#[test]
fn a_body_that_would_lose_a_value_is_kept_and_named() {
    let bank = Bank::new();
    bank.register("pay", OLD);
    bank.run(&format!("schedule create rent -q pay --every 30d --body {PAYMENT}"));
    bank.run(r#"schedule create free -q pay --every 30d --body {"id":"p"}"#);

    let registered = bank.register("pay", "string id = 1; bool cents = 2;");
    contains_all(&registered, &["the schedule `rent`", "would lose a value"]);
    bank.run("contract rollback pay --version 1 --force");
    contains_all(&next_run(&bank), &["\"991\""]);
}

#[test]
fn an_upsert_from_an_older_version_is_reencoded() {
    let bank = Bank::new();
    bank.register("pay", OLD);
    bank.register("pay", NEW);

    // 991 cents as an `int64`.
    let payload = Bytes::from_static(b"\x10\xdf\x07");
    let upsert = wire::ScheduleSet {
        queue: "pay".into(),
        name: "rent".into(),
        every_ms: Some(3_600_000),
        payload: Some(payload),
        contract: bank.fingerprint(1),
        ..Default::default()
    };
    let info: wire::ScheduleInfo =
        bank.raw().ask(Opcode::ScheduleCreate, &upsert, Opcode::ScheduleInfoResponse);
    assert_eq!(info.contract_warning, "");
    contains_all(&next_run(&bank), &["\"991\""]);
}

#[test]
fn a_body_that_was_set_before_its_version_is_not_reencoded() {
    let staging = Bank::new();
    staging.register("pay", NEW);
    let bank = Bank::new();
    bank.register("pay", OLD);

    // 991 cents as an `sint64`.
    let payload = Bytes::from_static(b"\x10\xbe\x0f");
    let upsert = wire::ScheduleSet {
        queue: "pay".into(),
        name: "rent".into(),
        every_ms: Some(3_600_000),
        payload: Some(payload),
        contract: staging.fingerprint(1),
        ..Default::default()
    };
    let _: wire::ScheduleInfo =
        bank.raw().ask(Opcode::ScheduleCreate, &upsert, Opcode::ScheduleInfoResponse);
    bank.register("pay", NEW);
    contains_all(&next_run(&bank), &["\"991\""]);
}

#[test]
fn a_body_that_an_older_client_set_before_its_version_is_not_reencoded() {
    let staging = Bank::new();
    staging.register("pay", NEW);
    let bank = Bank::new();
    bank.register("pay", OLD);

    // A client before 0.1.5 declares its version when it consumes, but not for a schedule.
    let mut worker = bank.raw();
    worker.consume_as(&wire::Consume {
        subscription: 1,
        queue: "pay".into(),
        group: "worker".into(),
        contract: staging.fingerprint(1),
        ..Default::default()
    });
    let upsert = wire::ScheduleSet {
        queue: "pay".into(),
        name: "rent".into(),
        every_ms: Some(3_600_000),
        payload: Some(Bytes::from_static(b"\x10\xbe\x0f")),
        from_code: true,
        ..Default::default()
    };
    let _: wire::ScheduleInfo =
        worker.ask(Opcode::ScheduleCreate, &upsert, Opcode::ScheduleInfoResponse);
    bank.register("pay", NEW);

    bank.run("schedule run rent -q pay");
    assert_eq!(Some(worker.take_one().payload), upsert.payload);
}

#[test]
fn a_body_that_was_kept_is_not_reencoded_by_a_rollback() {
    let bank = Bank::new();
    bank.register("pay", OLD);
    bank.run(&format!("schedule create rent -q pay --every 30d --body {PAYMENT}"));
    contains_all(&bank.register("pay", "sint64 cents = 2;"), &["would lose a value"]);
    bank.run("contract rollback pay --version 1 --force");
    contains_all(&next_run(&bank), &["\"991\""]);
}

#[test]
fn a_body_that_an_older_apply_set_before_its_version_is_not_reencoded() {
    let bank = Bank::new();
    bank.register("staging", NEW);
    bank.register("pay", OLD);
    bank.run("schedule create rent -q pay --every 30d --body {}");
    bank.run("schedule create fee -q pay --every 30d --body {}");
    bank.run(&format!("schedule update fee -q pay --body {PAYMENT}"));

    let mut apply = Raw::connect(bank.broker.address);
    let hello = wire::Hello {
        min_protocol: 1,
        max_protocol: 1,
        client_name: COMMAND_LINE.into(),
        ..Default::default()
    };
    apply.send(Opcode::Hello, None, &hello);
    apply.expect::<wire::HelloAck>(Opcode::HelloAck);
    let update = wire::ScheduleSet {
        queue: "pay".into(),
        name: "rent".into(),
        payload: Some(Bytes::from_static(b"\x10\xbe\x0f")),
        ..Default::default()
    };
    let _: wire::ScheduleInfo =
        apply.ask(Opcode::ScheduleUpdate, &update, Opcode::ScheduleInfoResponse);

    let get = wire::SchemaGet { queue: "staging".into(), ..Default::default() };
    let new: wire::SchemaResponse = apply.ask(Opcode::SchemaGet, &get, Opcode::SchemaResponse);
    let register = wire::SchemaRegister {
        queue: "pay".into(),
        descriptor_set: new.descriptor_set,
        message_type: "Payment".into(),
        force: true,
        ..Default::default()
    };
    let _: wire::SchemaResponse =
        apply.ask(Opcode::SchemaRegister, &register, Opcode::SchemaResponse);
    contains_all(&next_run(&bank), &["\"991\""]);

    // Another command has updated this body, with the old version.
    bank.run("schedule run fee -q pay");
    contains_all(&bank.run("consume pay -n 1"), &["\"991\""]);
}
