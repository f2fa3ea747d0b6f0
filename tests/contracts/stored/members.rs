//! Messages and calls with a oneof member or a value of a closed enum that their reader lacks.

use qwerq_proto::{Opcode, wire};
use serde_json::json;

use super::Bank;
use crate::support::cli::contains_all;
use crate::support::patience::until;
use crate::support::raw::{Raw, header};

const OLD: &str = "string id = 1; oneof method { string card = 2; } \
    Payment parent = 5; repeated Payment parts = 6; map<string, Payment> fees = 7;";
const WALLET: &str = r#"{"wallet":"w"}"#;
const CARD: &str = r#"{"card":"c"}"#;

/// Returns a queue with those options, whose version 2 has added the member `wallet`.
fn bank(options: &str) -> Bank {
    let bank = Bank::new();
    bank.run(&format!("queue create pay {options}"));
    bank.register("pay", OLD);
    bank.register("pay", &OLD.replace("card = 2;", "card = 2; string wallet = 3;"));
    bank
}

fn seqs(messages: &[wire::Delivered]) -> Vec<u64> {
    messages.iter().map(|message| message.seq).collect()
}

fn await_dead_letters(bank: &Bank, count: usize) {
    until("the dead letters are stored", || bank.counts()[1][2] == json!(count));
}

#[test]
fn a_new_member_at_any_depth_is_retried_and_then_dead_lettered() {
    let bank = bank("--max-deliveries 3 --retry-backoff 1ms..1ms");
    let nested = [
        format!(r#"{{"card":"c","parent":{WALLET}}}"#),
        format!(r#"{{"parts":[{CARD},{WALLET}]}}"#),
        format!(r#"{{"fees":{{"k":{WALLET}}}}}"#),
    ];
    for body in [WALLET, &nested[0], &nested[1], &nested[2], CARD, "{}"] {
        bank.run(&format!("publish pay {body}"));
    }

    let mut old = bank.consumer(1, |_| ());
    assert_eq!(seqs(&old.take(2)), [4, 5]);
    await_dead_letters(&bank, 4);
    for letter in bank.raw().dead_letters("pay") {
        assert_eq!(header(&letter, "qwerq-reason"), Some("max-deliveries"));
        assert_eq!(header(&letter, "qwerq-attempts"), Some("3"));
        let error = header(&letter, "qwerq-error").expect("an error");
        contains_all(error, &["`Payment.wallet`", "deploy a consumer of contract version 2"]);
    }
}

#[test]
fn a_newer_worker_gets_the_message_before_later_ones_of_its_key() {
    for key_runs in [false, true] {
        let bank = bank("--on-failure retry-forever --retry-backoff 10ms..10ms");
        for body in [CARD, WALLET, CARD] {
            bank.run(&format!("publish pay {body} --key account"));
        }
        bank.run(&format!("publish pay {CARD}"));

        let mut old = bank.consumer(1, |consume| {
            consume.batch_size = if key_runs { 10 } else { 0 };
            consume.key_runs = key_runs;
        });
        let taken = old.take(2);
        assert_eq!(seqs(&taken), [0, 3]);
        assert!(taken.iter().flat_map(|message| old.ack(message)).next().is_none());
        until("the attempt has failed", || {
            bank.run("explain pay --seq 1").contains("`Payment.wallet`")
        });

        let mut new = bank.consumer(2, |_| ());
        let wallet = new.take_one();
        assert_eq!(wallet.seq, 1);
        assert!(wallet.attempt > 1);
    }
}

#[test]
fn only_a_subset_that_reads_the_oneof_is_affected() {
    for (field, first) in [("id", 0), ("parts.card", 0), ("card", 1), ("method", 1)] {
        let bank = bank("--retry-backoff 1h..1h");
        bank.run(&format!("publish pay {WALLET}"));
        bank.run(&format!("publish pay {CARD}"));
        let reads = Some(wire::Reads { fields: vec![field.into()] });
        let mut old = bank.consumer(1, |consume| (consume.reads, consume.prefetch) = (reads, 1));
        assert_eq!(old.take(1)[0].seq, first, "{field}");
    }
}

#[test]
fn a_fetch_passes_over_a_new_member() {
    let bank = bank("--retry-backoff 1h..1h");
    bank.run(&format!("publish pay {WALLET}"));
    bank.run(&format!("publish pay {CARD}"));

    let contract = bank.fingerprint(1);
    let fetch =
        wire::Fetch { queue: "pay".into(), contract, wait_ms: 30_000, ..Default::default() };
    let mut raw = bank.raw();
    raw.send(Opcode::Fetch, Some(1), &fetch);
    let fetched: wire::Fetched = raw.expect(Opcode::Fetched);
    assert_eq!(seqs(&fetched.messages), [1]);
}

#[test]
fn a_stream_delivers_a_new_member_and_warns_a_consumer_of_a_group_once() {
    let bank = bank("--mode stream");
    for event in [CARD, WALLET, WALLET] {
        bank.run(&format!("publish pay {event}"));
    }
    bank.run("group create pay -g old --from beginning");
    let mut consumer = bank.consumer(1, |consume| {
        consume.group = "old".into();
        consume.prefetch = 3;
    });
    let events = consumer.take(3);
    assert!(events.iter().all(|event| event.attempt == 1));
    assert_eq!((&*events[0].warning, &*events[2].warning), ("", ""));
    contains_all(&events[1].warning, &["`Payment.wallet`", "regenerate"]);
    assert!(!bank.run("status --json").contains("misread"));
}

#[test]
fn a_redrive_keeps_the_member_from_a_version_that_has_removed_it() {
    let bank = bank("--max-deliveries 1");
    bank.run(&format!("publish pay {WALLET}"));
    bank.run("consume pay -n 1 --reject no");
    bank.register("pay", &format!("{OLD} reserved 3;"));
    bank.run("dlq redrive pay");
    bank.run(&format!("publish pay {CARD}"));

    assert_eq!(bank.consumer(3, |_| ()).take_one().seq, 2);
    await_dead_letters(&bank, 1);
}

#[test]
fn a_worker_after_a_rollback_or_without_a_registered_version_is_denied_the_member() {
    let bank = bank("--max-deliveries 1");
    bank.run(&format!("publish pay {WALLET}"));
    bank.run("contract rollback pay --version 1 --force");
    let old = bank.consumer(1, |_| ());
    await_dead_letters(&bank, 1);
    drop(old);
    until("the worker has left", || bank.raw().info("pay").groups[0].consumers == 0);

    bank.run("dlq redrive pay");
    let _unregistered = bank.consumer(1, |consume| {
        consume.contract = vec![7; 32].into();
        consume.descriptors = super::unregistered::describe(&[("card", 2, 9, "method")]).into();
    });
    await_dead_letters(&bank, 1);
    let letter = bank.raw().dead_letters("pay").remove(0);
    let error = header(&letter, "qwerq-error").expect("an error");
    contains_all(error, &["`Payment.wallet`", "an unregistered contract"]);
}

/// Returns a queue whose version 2 has added `REFUND` to an enum, and `wallet` to a oneof.
fn bank_with_enum(syntax: &str, options: &str, register: &str) -> Bank {
    let bank = Bank::new();
    bank.run(&format!("queue create pay {options}"));
    for (value, member) in [("", ""), ("REFUND = 2;", "string wallet = 7;")] {
        let text = format!(
            "syntax = '{syntax}'; enum Kind {{ CHARGE = 0; FEE = 1; {value} }} message Payment {{ \
             optional Kind kind = 1; repeated Kind kinds = 2 [packed = true]; \
             map<string, Kind> by_name = 3; optional Payment parent = 4; optional string id = 5; \
             oneof method {{ string card = 6; {member} }} }}"
        );
        std::fs::write(bank.folder.path().join("bank.proto"), text).expect("it is writable");
        bank.run(format!("contract register pay -p bank.proto -m Payment {register}").trim());
    }
    bank
}

const REFUND: &str = r#"{"kind":"REFUND"}"#;

#[test]
fn a_new_value_of_a_closed_enum_is_withheld_at_any_depth() {
    let bank = bank_with_enum("proto2", "--max-deliveries 2 --retry-backoff 1ms..1ms", "");
    for body in [
        REFUND,
        r#"{"kinds":["FEE","REFUND"]}"#,
        r#"{"byName":{"k":"REFUND"}}"#,
        r#"{"parent":{"kind":"REFUND"}}"#,
        r#"{"kind":"FEE","kinds":["CHARGE"]}"#,
        "{}",
    ] {
        bank.run(&format!("publish pay {body}"));
    }

    let mut old = bank.consumer(1, |_| ());
    assert_eq!(seqs(&old.take(2)), [4, 5]);
    await_dead_letters(&bank, 4);
    for letter in bank.raw().dead_letters("pay") {
        let error = header(&letter, "qwerq-error").expect("an error");
        contains_all(error, &["`Kind.REFUND`", "deploy a consumer of contract version 2"]);
    }
}

#[test]
fn a_new_enum_value_reaches_an_open_enum_a_subset_without_it_and_a_stream() {
    let delivered = |syntax, options, change: fn(&mut wire::Consume)| {
        let bank = bank_with_enum(syntax, options, "");
        bank.run("group create pay -g default");
        bank.run(&format!("publish pay {REFUND}"));
        bank.consumer(1, change).take_one()
    };

    assert_eq!(delivered("proto3", "--mode queue", |_| ()).warning, "");
    let only_id = |consume: &mut wire::Consume| {
        consume.reads = Some(wire::Reads { fields: vec!["id".into()] });
    };
    assert_eq!(delivered("proto2", "--mode queue", only_id).warning, "");
    let event = delivered("proto2", "--mode stream", |consume| consume.group = "default".into());
    contains_all(&event.warning, &["`Kind.REFUND`", "regenerate"]);
}

#[test]
fn a_call_fails_if_its_responder_lacks_a_member_and_a_reply_with_one_is_warned_about() {
    const KIND_REFUND: &[u8] = b"\x08\x02";
    const KIND_FEE: &[u8] = b"\x08\x01";
    let bank = bank_with_enum("proto2", "--mode queue", "--reply Payment");
    let serve = |version, reads: Option<&str>| {
        bank.consumer(version, |consume| {
            consume.role = wire::Role::Serve.into();
            consume.prefetch = 1;
            consume.reads = reads.map(|field| wire::Reads { fields: vec![field.into()] });
        })
    };
    let call = |version, payload: &'static [u8]| -> Raw {
        let contract = bank.fingerprint(version);
        let call = wire::Call {
            queue: "pay".into(),
            payload: payload.into(),
            contract,
            ..Default::default()
        };
        let mut caller = bank.raw();
        caller.send(Opcode::Call, Some(1), &call);
        caller
    };

    let mut old = serve(1, None);
    for (payload, path) in [(KIND_REFUND, "Kind.REFUND"), (b"\x3a\x01w", "Payment.wallet")] {
        let error: wire::Error = call(2, payload).expect(Opcode::Error);
        assert_eq!((&*error.name, &*error.details["path"]), ("schema-incompatible", path));
        contains_all(&error.message, &["has not run", "deploy a responder of contract version 2"]);
    }
    // The failed calls have not reached the responder, and have freed its only slot.
    let _caller = call(2, KIND_FEE);
    assert_eq!(old.expect::<wire::Call>(Opcode::Call).payload, KIND_FEE);

    // From here on, each responder stays busy, so that the next one gets the next call.
    let mut subset = serve(1, Some("id"));
    let _caller = call(2, KIND_REFUND);
    assert_eq!(subset.expect::<wire::Call>(Opcode::Call).payload, KIND_REFUND);

    let mut new = serve(2, None);
    let mut caller = call(1, KIND_FEE);
    let call_id = new.expect::<wire::Call>(Opcode::Call).call_id;
    let reply = wire::CallResponse { call_id, payload: KIND_REFUND.into(), ..Default::default() };
    new.send(Opcode::CallResponse, None, &reply);
    let reply: wire::CallResponse = caller.expect(Opcode::CallResponse);
    contains_all(&reply.warning, &["`Kind.REFUND`"]);
}

#[test]
fn a_dead_letter_with_a_new_member_is_unreadable_for_an_old_handler() {
    let bank = bank("--max-deliveries 1");
    for body in [WALLET, CARD] {
        bank.run(&format!("publish pay {body}"));
        bank.run("consume pay -n 1 --reject no");
    }
    assert_eq!(bank.unreadable_for_handler(1, 2), [true, false]);
}
