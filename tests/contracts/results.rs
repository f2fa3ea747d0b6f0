//! A contract may have a result type. The broker validates the result in an ack, and a wrong one
//! makes a dead letter at once.

use bytes::Bytes;
use qwerq_proto::{Opcode, RESULT_BYTES_MAX, wire};

use crate::support::broker::Broker;
use crate::support::cli::contains_all;
use crate::support::find::{
    CONTRACT, ask, billed, order, publish, register, registration, status, with_result,
};
use crate::support::raw::{Raw, header};
use crate::support::records::record_options;
use crate::support::regions::fetch;

fn start(options: wire::QueueOptions) -> (Broker, Raw) {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    raw.create("q", options);
    (broker, raw)
}

fn try_register(
    raw: &mut Raw,
    register: &wire::SchemaRegister,
) -> Result<wire::SchemaVersion, wire::Error> {
    ask::<wire::SchemaResponse>(raw, Opcode::SchemaRegister, register)
        .map(|response| response.version.expect("a version"))
}

/// Publishes and acknowledges an order. Returns the error of the ack, and the status afterwards.
fn handle(raw: &mut Raw, ack: wire::Settle) -> (Option<wire::Error>, wire::MessageStatusResponse) {
    let id = publish(raw, "q", order(1));
    let delivered = fetch(raw, "q", "g").remove(0);
    let refused =
        raw.settle(Opcode::Ack, &delivered, ack).0.refused.pop().and_then(|refused| refused.error);
    (refused, status(raw, "q", &id))
}

#[test]
fn a_result_type_is_stored_has_its_own_fingerprint_and_makes_no_service() {
    let (mut broker, mut raw) = start(record_options());
    let version = register(&mut raw, "q").version.expect("a version");
    assert_eq!((&*version.result_type, &*version.reply_type), ("Billed", ""));
    let both =
        wire::SchemaRegister { reply_type: "Billed".to_owned(), ..registration("calls", CONTRACT) };
    assert_eq!(
        try_register(&mut raw, &both).expect_err("it has one of them").name,
        "invalid-argument"
    );

    let service =
        try_register(&mut raw, &wire::SchemaRegister { result_type: String::new(), ..both })
            .expect("a service");
    assert_ne!(service.fingerprint, version.fingerprint);

    broker.kill();
    broker.restart();
    let mut raw = Raw::hello(broker.address);
    assert_eq!(raw.info("q").contract, Some(version));
    assert!(register(&mut raw, "q").existed);

    let call = wire::Call { queue: "q".to_owned(), ..wire::Call::default() };
    assert_eq!(
        ask::<wire::CallResponse>(&mut raw, Opcode::Call, &call).expect_err("it is a queue").name,
        "reply-type-missing"
    );
    assert_eq!(handle(&mut raw, with_result(vec![0xff].into())).1.state, "dead-letter");
}

#[test]
fn a_result_type_may_be_added_and_is_then_compared() {
    let (_broker, mut raw) = start(record_options());
    let without =
        wire::SchemaRegister { result_type: String::new(), ..registration("q", CONTRACT) };
    try_register(&mut raw, &without).expect("a first version");
    assert_eq!(register(&mut raw, "q").version.expect("a version").version, 2);
    let changed = registration("q", &CONTRACT.replace("string invoice", "int32 invoice"));
    assert_eq!(
        try_register(&mut raw, &changed).expect_err("results change their type").details["path"],
        "Billed.invoice"
    );
    assert_eq!(
        try_register(&mut raw, &without).expect_err("results go").details["rule"],
        "result-type-removed"
    );
}

#[test]
fn a_record_keeps_a_valid_result_an_empty_one_and_none() {
    let (_broker, mut raw) = start(record_options());
    register(&mut raw, "q");
    let largest = billed(&"i".repeat(RESULT_BYTES_MAX - 4));
    assert_eq!(largest.len(), RESULT_BYTES_MAX);
    for result in [Some(billed("inv-1")), Some(Bytes::new()), Some(largest), None] {
        let (refused, status) =
            handle(&mut raw, wire::Settle { result: result.clone(), ..wire::Settle::default() });
        assert_eq!(
            (refused, &*status.outcome, status.result_version),
            (None, "acknowledged", u32::from(result.is_some()))
        );
        assert_eq!(status.result, result);
    }
}

#[test]
fn a_wrong_or_too_large_result_makes_a_dead_letter_at_once_whatever_on_failure_says() {
    for on_failure in ["dlq", "drop", "retry-forever"] {
        let (_broker, mut raw) = start(wire::QueueOptions {
            on_failure: Some(on_failure.to_owned()),
            ..record_options()
        });
        register(&mut raw, "q");
        let no_text = Bytes::from_static(&[0x0a, 1, 0xff]);
        for (result, name, said) in [
            (no_text, "schema-violation", "invoice"),
            (billed(&"i".repeat(RESULT_BYTES_MAX)), "message-too-large", "65536"),
        ] {
            let (refused, status) = handle(&mut raw, with_result(result));
            assert_eq!(
                (&*refused.expect("the consumer hears it").name, &*status.state, status.attempt),
                (name, "dead-letter", 1)
            );
            contains_all(&status.error, &["the result of the handler is wrong", said]);
        }

        assert_eq!(
            Vec::from_iter(
                raw.dead_letters("q").iter().map(|letter| header(letter, "qwerq-reason"))
            ),
            [Some("rejected"); 2]
        );
    }
}

#[test]
fn a_result_is_validated_against_the_version_of_its_handler() {
    let (_broker, mut raw) =
        start(wire::QueueOptions { schema_mode: Some("strict".to_owned()), ..record_options() });
    let newer = try_register(
        &mut raw,
        &registration(
            "q",
            &CONTRACT.replace("string invoice = 1;", "string invoice = 1; int32 cents = 2;"),
        ),
    );
    try_register(&mut raw, &wire::SchemaRegister { force: true, ..registration("q", CONTRACT) })
        .expect("it is forced");
    let with_cents = with_result(Bytes::from_static(&[0x10, 5]));
    let (refused, status) = handle(
        &mut raw,
        wire::Settle { contract: newer.expect("a version").fingerprint, ..with_cents.clone() },
    );
    assert_eq!((refused, status.result_version), (None, 1));
    assert_eq!(handle(&mut raw, with_cents).1.state, "dead-letter");
}

#[test]
fn a_result_without_a_type_is_kept_unless_the_queue_is_strict() {
    for (mode, state) in [("permissive", "finished"), ("strict", "dead-letter")] {
        let (_broker, mut raw) =
            start(wire::QueueOptions { schema_mode: Some(mode.to_owned()), ..record_options() });
        try_register(
            &mut raw,
            &wire::SchemaRegister { result_type: String::new(), ..registration("q", CONTRACT) },
        )
        .expect("a version");
        let status = handle(&mut raw, with_result(vec![0xff].into())).1;
        assert_eq!(
            (&*status.state, status.result.is_some(), status.result_version),
            (state, mode == "permissive", 0)
        );
    }
}

#[test]
fn a_strict_queue_refuses_a_worker_until_its_result_type_is_registered() {
    for (mode, expected) in
        [("strict", ["contract-required", "accepted"]), ("permissive", ["accepted"; 2])]
    {
        let (broker, mut raw) =
            start(wire::QueueOptions { schema_mode: Some(mode.to_owned()), ..record_options() });
        let newest =
            CONTRACT.replace("string invoice = 1;", "string invoice = 1; int32 cents = 2;");
        let contract = try_register(&mut raw, &registration("staging", &newest))
            .expect("a version")
            .fingerprint;
        let subscribe = |returns_results: bool| {
            let consume = wire::Consume {
                queue: "q".to_owned(),
                contract: contract.clone(),
                returns_results,
                ..wire::Consume::default()
            };
            let answer =
                ask::<wire::ConsumeAck>(&mut Raw::hello(broker.address), Opcode::Consume, &consume);
            answer.map_or_else(|error| error.name, |_| "accepted".to_owned())
        };

        try_register(
            &mut raw,
            &wire::SchemaRegister { result_type: String::new(), ..registration("q", CONTRACT) },
        )
        .expect("a version");
        assert_eq!(subscribe(false), "accepted");

        let without_result_type = subscribe(true);
        register(&mut raw, "q");
        let with_older_result_type = subscribe(true);
        assert_eq!([without_result_type, with_older_result_type], expected);

        try_register(&mut raw, &registration("q", &newest)).expect("a version");
        assert_eq!(subscribe(true), "accepted");
    }
}

#[test]
fn a_strict_queue_keeps_the_added_fields_of_a_worker_that_is_ahead_of_its_contract() {
    let (_broker, mut raw) =
        start(wire::QueueOptions { schema_mode: Some("strict".to_owned()), ..record_options() });
    register(&mut raw, "q");
    let unregistered = |result: &'static [u8]| wire::Settle {
        contract: vec![7; 32].into(),
        ..with_result(result.into())
    };

    let (refused, status) = handle(&mut raw, unregistered(&[0x10, 5]));
    assert_eq!((refused, status.result.as_deref()), (None, Some(&[0x10, 5][..])));
    assert_eq!(handle(&mut raw, unregistered(&[0x0a, 1, 0xff])).1.state, "dead-letter");
}

#[test]
fn a_result_needs_exactly_one_live_lease() {
    let (_broker, mut raw) = start(record_options());
    let ids = [1, 2].map(|number| publish(&mut raw, "q", order(number)));
    let delivered = fetch(&mut raw, "q", "g");
    let lease_ids = delivered.iter().map(|delivered| delivered.lease_id.clone()).collect();
    let both = wire::Settle { lease_ids, confirm: true, ..with_result("both".into()) };
    assert_eq!(
        ask::<wire::Settled>(&mut raw, Opcode::Ack, &both).expect_err("whose is it?").name,
        "invalid-argument"
    );
    for (result, settled) in [("first", 1), ("second", 0)] {
        assert_eq!(
            raw.settle(Opcode::Ack, &delivered[0], with_result(result.into())).0.settled,
            settled
        );
    }
    assert_eq!(ids.map(|id| status(&mut raw, "q", &id).result), [Some("first".into()), None]);
}

#[test]
fn a_queue_without_records_warns_that_it_drops_results() {
    let (_broker, mut raw) = start(wire::QueueOptions::default());
    contains_all(
        &register(&mut raw, "q").notes.concat(),
        &["drops the results", "qwer-q queue update q --keep-finished 7d"],
    );
    let (refused, status) = handle(&mut raw, with_result(billed("inv-1")));
    assert_eq!((refused, &*status.state), (None, "unknown"));
    contains_all(&status.note, &["keeps no records", "--keep-finished"]);
    raw.create("kept", record_options());
    assert!(register(&mut raw, "kept").notes.is_empty());
}
