//! Messages with a oneof member that their consumer lacks.

use qwerq_proto::{Opcode, wire};
use serde_json::json;

use super::Bank;
use crate::support::cli::contains_all;
use crate::support::patience::until;
use crate::support::raw::header;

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
