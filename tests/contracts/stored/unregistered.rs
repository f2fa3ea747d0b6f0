//! Consumers whose contract is not registered, and which describe it instead.

use prost::Message as _;
use qwerq_proto::wire;
use serde_json::json;

use super::{Bank, OLD};
use crate::support::cli::contains_all;
use crate::support::patience::until;
use crate::support::raw::{Raw, header};

const FINGERPRINT: [u8; 32] = [7; 32];

/// Describes a payment with `sint64 cents = 2`.
fn descriptors() -> Vec<u8> {
    let cents = wire::FieldDescriptor {
        name: "cents".into(),
        number: 2,
        kind: 18,
        label: 1,
        ..Default::default()
    };
    let payment =
        wire::TypeDescriptor { name: "Payment".into(), fields: vec![cents], map_entry: false };
    wire::Descriptors { messages: vec![payment], ..Default::default() }.encode_to_vec()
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
