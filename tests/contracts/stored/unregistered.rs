//! Consumers and publishers whose contract is not registered, and which describe it instead.

use prost::Message as _;
use qwerq_proto::{Opcode, wire};
use serde_json::json;

use super::{Bank, NEW, OLD};
use crate::support::cli::contains_all;
use crate::support::patience::until;
use crate::support::raw::{Raw, header};

const FINGERPRINT: [u8; 32] = [7; 32];

/// 991 as a `sint64` and as an `int64` in field 2.
const ZIGZAG_991: &[u8] = b"\x10\xbe\x0f";
const VARINT_991: &[u8] = b"\x10\xdf\x07";

/// Describes a payment by the name, number, kind and oneof of each field.
pub(super) fn describe(fields: &[(&str, u32, u32, &str)]) -> Vec<u8> {
    let field = |&(name, number, kind, oneof): &(&str, u32, u32, &str)| wire::FieldDescriptor {
        name: name.into(),
        number,
        kind,
        label: 1,
        oneof_name: oneof.into(),
        ..Default::default()
    };
    let fields = fields.iter().map(field).collect();
    let payment = wire::TypeDescriptor { name: "Payment".into(), fields, map_entry: false };
    wire::Descriptors { messages: vec![payment], ..Default::default() }.encode_to_vec()
}

/// Describes a payment with `sint64 cents = 2`.
fn descriptors() -> Vec<u8> {
    describe(&[("cents", 2, 18, "")])
}

fn publish_of(descriptors: Vec<u8>, payloads: &[&'static [u8]]) -> wire::Publish {
    let item = |payload: &&'static [u8]| wire::PublishItem {
        payload: (*payload).into(),
        ..Default::default()
    };
    wire::Publish {
        queue: "pay".into(),
        items: payloads.iter().map(item).collect(),
        contract: FINGERPRINT.to_vec().into(),
        descriptors: descriptors.into(),
        ..Default::default()
    }
}

/// Returns the name of each item's error, or `stored`.
fn outcomes(publisher: &mut Raw, publish: &wire::Publish) -> Vec<String> {
    let results = publisher.publish(publish).into_iter();
    results.map(|result| result.error.map_or("stored".to_owned(), |error| error.name)).collect()
}

/// Returns a queue that withholds misread messages, with a payment of 991 cents.
fn protected_bank() -> Bank {
    let bank = Bank::new();
    bank.run("queue create pay");
    bank.register("pay", OLD);
    bank.publish("");
    bank
}

fn consumer(bank: &Bank, descriptors: Vec<u8>) -> Raw {
    bank.consumer(1, |consume| {
        consume.contract = FINGERPRINT.to_vec().into();
        consume.descriptors = descriptors.into();
    })
}

#[test]
fn only_a_message_whose_value_changes_is_withheld() {
    let bank = protected_bank();
    bank.run(r#"publish pay {"id":"free"}"#);

    let delivered = consumer(&bank, descriptors()).take_one();
    assert_eq!(delivered.seq, 1);
    contains_all(&delivered.warning, &["an unregistered contract", "`Payment.cents`"]);
    until("the dead letter is stored", || bank.counts()[0][2] == json!(1));
    assert_eq!(bank.counts().len(), 1, "nothing is registered");
    let letter = bank.raw().dead_letters("pay").remove(0);
    contains_all(header(&letter, "qwerq-error").expect("an error"), &["`Payment.cents`"]);
}

#[test]
fn nothing_is_withheld_while_a_publisher_has_the_same_contract() {
    let bank = protected_bank();
    let mut publisher = bank.raw();
    publisher.publish(&wire::Publish {
        queue: "pay".into(),
        items: vec![wire::PublishItem::default()],
        contract: FINGERPRINT.to_vec().into(),
        ..Default::default()
    });
    let delivered = consumer(&bank, descriptors()).take(2);
    contains_all(&delivered[0].warning, &["`Payment.cents`"]);
}

#[test]
fn unusable_descriptors_are_ignored() {
    for descriptors in [b"\xff\xff".to_vec(), descriptors().repeat(5_000)] {
        let bank = protected_bank();
        assert_eq!(consumer(&bank, descriptors).take_one().warning, "");
    }
}

#[test]
fn a_publish_is_refused_only_if_its_value_would_change() {
    let bank = Bank::new();
    bank.run("queue create pay --on-invalid dlq");
    bank.register("pay", OLD);
    let mut publisher = bank.raw();

    let first = publish_of(descriptors(), &[ZIGZAG_991]);
    let error = publisher.publish(&first).remove(0).error.expect("a refusal");
    contains_all(&error.message, &["`Payment.cents`", "qwer-q apply"]);

    let later = publish_of(Vec::new(), &[b"", ZIGZAG_991]);
    assert_eq!(outcomes(&mut publisher, &later), ["stored", "contract-unknown"]);
    let atomic = wire::Publish { atomic: true, ..later };
    assert_eq!(outcomes(&mut publisher, &atomic), ["atomic-refused", "contract-unknown"]);
    assert_eq!(bank.counts(), [json!([1, 0, 0])]);
}

#[test]
fn a_publisher_may_add_a_field_before_its_registration_but_a_member_only_in_a_stream() {
    for (mode, outcome) in [("queue", "contract-unknown"), ("stream", "stored")] {
        let bank = Bank::new();
        bank.run(&format!("queue create pay --mode {mode}"));
        bank.register("pay", "oneof method { string card = 2; }");
        let fields = [("card", 2, 9, "method"), ("wallet", 3, 9, "method"), ("note", 4, 9, "")];
        let publish = publish_of(describe(&fields), &[b"\x12\x01c\x22\x01n", b"\x1a\x01w"]);
        assert_eq!(outcomes(&mut bank.raw(), &publish), ["stored", outcome]);
    }
}

#[test]
fn a_publisher_of_a_deleted_contract_is_compared_with_its_replacement() {
    let bank = Bank::new();
    bank.register("pay", OLD);
    let contract = bank.fingerprint(1);
    let publish = wire::Publish { contract, ..publish_of(Vec::new(), &[VARINT_991]) };
    bank.run("queue delete pay --yes");
    bank.register("pay", NEW);
    assert_eq!(outcomes(&mut bank.raw(), &publish), ["contract-unknown"]);
}

#[test]
fn a_schedule_is_refused_if_its_value_would_change() {
    let bank = Bank::new();
    bank.register("pay", OLD);
    let set = wire::ScheduleSet {
        queue: "pay".into(),
        name: "rent".into(),
        every_ms: Some(3_600_000),
        payload: Some(ZIGZAG_991.into()),
        contract: FINGERPRINT.to_vec().into(),
        descriptors: descriptors().into(),
        ..Default::default()
    };
    let mut client = bank.raw();
    client.send(Opcode::ScheduleCreate, Some(1), &set);
    contains_all(&client.expect_error("contract-unknown").message, &["`Payment.cents`"]);

    let free = wire::ScheduleSet { payload: Some("".into()), ..set };
    let _: wire::ScheduleInfo =
        client.ask(Opcode::ScheduleCreate, &free, Opcode::ScheduleInfoResponse);
}
