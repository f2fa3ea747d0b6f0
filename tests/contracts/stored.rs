//! Stored messages across a contract change: counts, warnings, deliveries and redrives.

mod members;
mod moves;
mod schedules;
mod unregistered;

use std::fs;

use bytes::Bytes;
use qwerq_proto::{Opcode, wire};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, json_lines, stderr, stdout, with_stdin, words};
use crate::support::patience::until;
use crate::support::raw::{Raw, header};

const OLD: &str = "string id = 1; int64 cents = 2;";
const NEW: &str = "string id = 1; sint64 cents = 2;";
const PAYMENT: &str = r#"{"id":"p","cents":991}"#;

/// A broker, and a folder with the contract of a payment.
struct Bank {
    broker: Broker,
    folder: TempDir,
}

impl Bank {
    fn new() -> Bank {
        Bank::on(Broker::start(&[]))
    }

    /// Starts a broker whose queues deliver a message even if its consumer would misread it.
    fn delivering() -> Bank {
        Bank::on(Broker::start(&["--on-incompatible", "deliver"]))
    }

    fn on(broker: Broker) -> Bank {
        Bank { broker, folder: tempfile::tempdir().expect("a folder") }
    }

    /// Runs a command in the folder, and returns its stdout and stderr.
    #[track_caller]
    fn run(&self, line: &str) -> String {
        let mut command = self.broker.command(&words(line));
        let output = command.current_dir(&self.folder).output().expect("it starts");
        let printed = stdout(&output) + &stderr(&output);
        assert!(output.status.success(), "{line}: {printed}");
        printed
    }

    fn write(&self, fields: &str) {
        let text = format!("syntax = \"proto3\"; message Payment {{ {fields} }}");
        fs::write(self.folder.path().join("bank.proto"), text).expect("it is writable");
    }

    fn register(&self, queue: &str, fields: &str) -> String {
        self.write(fields);
        self.run(&format!("contract register {queue} -p bank.proto -m Payment --force"))
    }

    fn publish(&self, flags: &str) {
        self.run(format!("publish pay {PAYMENT} {flags}").trim());
    }

    fn dead_letter(&self) {
        self.publish("");
        self.run("consume pay -n 1 --reject no");
    }

    fn raw(&self) -> Raw {
        Raw::hello(self.broker.address)
    }

    fn fingerprint(&self, version: u32) -> Bytes {
        let get = wire::SchemaGet { queue: "pay".into(), version, ..Default::default() };
        let found: wire::SchemaResponse =
            self.raw().ask(Opcode::SchemaGet, &get, Opcode::SchemaResponse);
        found.version.expect("a version").fingerprint
    }

    /// Subscribes a consumer that was generated from `version`.
    fn consumer(&self, version: u32, change: impl FnOnce(&mut wire::Consume)) -> Raw {
        let mut consume = wire::Consume {
            subscription: 1,
            queue: "pay".into(),
            contract: self.fingerprint(version),
            ..Default::default()
        };
        change(&mut consume);
        let mut raw = self.raw();
        raw.consume_as(&consume);
        raw
    }

    /// Returns for each of `count` dead letters whether it is unreadable for a dead letter handler
    /// of `version`.
    fn unreadable_for_handler(&self, version: u32, count: usize) -> Vec<bool> {
        let mut handler = self.consumer(version, |consume| {
            consume.role = wire::Role::DeadLetters.into();
            consume.prefetch = 10;
        });
        let letters = handler.take(count);
        assert!(letters.iter().all(|letter| !letter.payload.is_empty()));
        letters.iter().map(|letter| letter.unreadable).collect()
    }

    fn counts(&self) -> Vec<Value> {
        let history = json_lines(&self.broker, &["contract", "history", "pay", "--json"]);
        let numbers =
            |it: &Value| json!(["waiting", "delayed", "dead"].map(|key| &it["stored"][key]));
        history.iter().map(numbers).collect()
    }
}

#[test]
fn each_misread_dead_letter_is_unreadable_for_its_handler_unless_the_queue_delivers_misreads() {
    for (bank, is_marked) in [(Bank::new(), true), (Bank::delivering(), false)] {
        bank.register("pay", OLD);
        bank.dead_letter();
        bank.dead_letter();
        bank.register("pay", NEW);
        bank.dead_letter();
        assert_eq!(bank.unreadable_for_handler(2, 3), [is_marked, is_marked, false]);
    }
}

#[test]
fn a_break_names_the_messages_and_publishers_of_the_old_version() {
    let bank = Bank::new();
    bank.register("pay", OLD);
    bank.dead_letter();
    bank.publish("--delay 30d");
    let mut publisher = bank.raw();
    publisher.publish(&wire::Publish {
        queue: "pay".into(),
        items: vec![wire::PublishItem::default(); 2_500],
        contract: bank.fingerprint(1),
        ..Default::default()
    });

    contains_all(
        &bank.register("pay", NEW),
        &["warning: Payment.cents: this version misreads the messages of version 1: 2500 \
             waiting, 1 delayed and 1 dead messages; the connected publisher `"],
    );
    bank.publish("");
    assert_eq!(bank.counts(), [json!([2500, 1, 1]), json!([1, 0, 0])]);
    contains_all(&bank.broker.get("/queues/pay/contract").1, &["\"Waiting\">2500<"]);
    contains_all(&bank.broker.get("/api/v1/schemas/pay?stored=true").1, &["\"waiting\":2500"]);

    let harmless = bank.register("pay", &format!("{NEW} string note = 3;"));
    assert!(!harmless.contains("warning"), "{harmless}");
    let rollback = bank.run("contract rollback pay --version 1 --force");
    contains_all(&rollback, &["misreads the messages of version 2: 1 waiting message"]);
}

#[test]
fn a_first_contract_and_a_removed_field_warn_about_the_backlog() {
    let bank = Bank::new();
    bank.publish("");
    contains_all(&bank.register("pay", OLD), &["1 waiting message that this contract has not"]);

    bank.publish("");
    let removal = bank.register("pay", "string id = 1; reserved 2; reserved \"cents\";");
    contains_all(
        &removal,
        &["Payment.cents: this version ignores", "version 1: 1 waiting message"],
    );
}

#[test]
fn a_field_that_gains_presence_warns_about_the_backlog_once() {
    let bank = Bank::new();
    bank.register("pay", OLD);
    bank.publish("");
    let optional = OLD.replace("int64", "optional int64");
    bank.write(&optional);
    contains_all(
        &bank.run("contract register pay -p bank.proto -m Payment"),
        &["Payment.cents: this version reads a zero", "version 1: 1 waiting message"],
    );

    let later = bank.register("pay", &format!("{optional} optional bool urgent = 3;"));
    assert!(!later.contains("warning"), "{later}");
}

#[test]
fn json_shows_a_field_that_was_published_before_its_version() {
    for (fields, is_shown) in [(OLD, true), (NEW, false)] {
        let bank = Bank::new();
        bank.register("pay", OLD);
        // 991 cents, and the note "early" in field 3.
        bank.run("publish pay --hex 10df071a056561726c79");
        bank.register("pay", &format!("{fields} string note = 3;"));
        for shown in [bank.run("peek pay"), bank.broker.get("/api/v1/queues/pay/messages").1] {
            contains_all(&shown, &["\"cents\":\"991\""]);
            assert_eq!(shown.contains("\"note\":\"early\""), is_shown, "{shown}");
        }
    }
}

#[test]
fn looking_is_enough_for_a_plan_and_not_needed_for_a_registration() {
    let bank = Bank::on(Broker::protected(&[]));
    bank.register("pay", OLD);
    bank.publish("");
    bank.write(NEW);
    let file = "from = \".\"\n[[queue]]\nname = \"pay\"\nmessage = \"Payment\"\n";
    fs::write(bank.folder.path().join("qwerq.toml"), file).expect("it is writable");

    bank.broker.limit(&["--look", "pay"]);
    let mut plan = bank.broker.command(&words("apply --dry-run --force pay"));
    let plan = plan.current_dir(&bank.folder).output().expect("it starts");
    contains_all(&(stdout(&plan) + &stderr(&plan)), &["1 waiting in pay (contract version 1)"]);

    bank.broker.limit(&["--contract", "pay"]);
    assert!(!bank.register("pay", NEW).contains("waiting"));
    assert!(!bank.run("contract history pay").contains("WAITING"));
}

#[test]
fn check_fails_for_a_delayed_message_that_would_be_misread() {
    let bank = Bank::new();
    bank.run("queue create pay --compatibility none");
    bank.register("pay", OLD);
    bank.publish("--delay 30d");
    bank.write("string cents = 2;");
    let mut check =
        bank.broker.command(&words("contract check pay -p bank.proto -m Payment --last 10"));
    let checked = check.current_dir(&bank.folder).output().expect("it starts");
    assert_eq!(checked.status.code(), Some(1));
    contains_all(
        &stdout(&checked),
        &["[misread]", "stored: pay: 1 of 1 delayed messages would be refused"],
    );
}

#[test]
fn a_consumer_is_warned_once_about_a_version_that_it_misreads() {
    let bank = Bank::delivering();
    bank.run("queue create pay --mode stream");
    for fields in [OLD, NEW] {
        bank.register("pay", fields);
        bank.publish("");
        bank.publish("");
    }
    let warned = |mut consumer: Raw| -> Vec<u64> {
        let messages = consumer.take(4).into_iter();
        messages.filter(|it| it.warning.contains("`Payment.cents`")).map(|it| it.seq).collect()
    };

    let subset = bank.consumer(2, |consume| {
        consume.group = "ids".into();
        consume.reads = Some(wire::Reads { fields: vec!["id".into()] });
    });
    let unknown = bank.consumer(2, |consume| {
        consume.group = "unknown".into();
        consume.contract = vec![7; 32].into();
    });
    assert!(warned(subset).is_empty() && warned(unknown).is_empty());
    assert!(!bank.run("status").contains("misread"));

    assert_eq!(warned(bank.consumer(2, |consume| consume.group = "new".into())), [0]);
    let start = wire::StartAt { at: Some(wire::start_at::At::Beginning(true)) };
    assert_eq!(warned(bank.consumer(1, |consume| consume.start_at = Some(start))), [2]);

    until("the problem appears", || bank.run("status").contains("misread"));
    contains_all(&bank.run("status"), &["warn", "version 1", "version 2", "Payment.cents"]);
    assert_eq!(bank.broker.run(&["status", "--check"]).status.code(), Some(4));
    assert_eq!(bank.broker.metric("qwerq_queue_misread_recently{queue=\"pay\"}"), 1.0);
    until("the dashboard has it", || bank.broker.get("/").1.contains("Payment.cents"));
}

#[test]
fn incompatible_messages_become_dead_letters_and_keep_their_version() {
    let bank = Bank::new();
    bank.run("queue create pay --on-failure drop");
    for fields in [OLD, NEW] {
        bank.register("pay", fields);
        bank.publish("");
    }
    let mut consumer = bank.consumer(2, |consume| consume.prefetch = 1);
    let delivered = consumer.take_one();
    assert_eq!((delivered.schema_version, &*delivered.warning), (2, ""));

    let letter = bank.raw().dead_letters("pay").remove(0);
    assert_eq!(header(&letter, "qwerq-reason"), Some("incompatible"));
    assert_eq!(header(&letter, "qwerq-attempts"), Some("0"));
    let error = header(&letter, "qwerq-error").expect("an error");
    contains_all(error, &["version 1", "version 2", "`Payment.cents`"]);
    let mut handler = bank.consumer(2, |consume| consume.set_role(wire::Role::DeadLetters));
    contains_all(&handler.take_one().warning, &["consumer of `pay`", "`Payment.cents`"]);

    let redriven = bank.run("dlq redrive pay --reason incompatible");
    contains_all(&redriven, &["warning: some messages keep contract version 1"]);
    assert_eq!(bank.consumer(1, |_| ()).take_one().schema_version, 1);
}

#[test]
fn status_suggests_no_redrive_for_incompatible_dead_letters() {
    let bank = Bank::new();
    bank.run("queue create pay");
    for fields in [OLD, NEW] {
        bank.register("pay", fields);
        bank.publish("");
    }
    let mut consumer = bank.consumer(2, |consume| consume.prefetch = 1);
    consumer.take_one();

    until("status shows the dead letter", || bank.run("status").contains("Convert the"));
    assert!(!bank.run("status").contains("dlq redrive"));

    bank.run("message reject pay --seq 1 --reason declined");
    contains_all(&bank.run("status"), &["Convert the", "dlq redrive pay --reason rejected"]);
}

#[test]
fn a_fetch_passes_over_incompatible_messages() {
    let bank = Bank::new();
    bank.run("queue create pay");
    for detached in [false, true] {
        for fields in [OLD, OLD, NEW] {
            bank.register("pay", fields);
            bank.publish("");
        }
        let fetch = wire::Fetch {
            queue: "pay".into(),
            contract: bank.fingerprint(2),
            wait_ms: 30_000,
            detached,
            ..Default::default()
        };
        let mut raw = bank.raw();
        raw.send(Opcode::Fetch, Some(1), &fetch);
        let messages = raw.expect::<wire::Fetched>(Opcode::Fetched).messages;
        assert_eq!(messages.iter().map(|it| it.schema_version).collect::<Vec<_>>(), [2]);
        raw.ack(&messages[0]);
    }
    assert_eq!(bank.counts(), [json!([0, 0, 4]), json!([0, 0, 0])]);
}

#[test]
fn a_named_dead_letter_queue_does_not_relabel_a_version_that_it_lacks() {
    let bank = Bank::new();
    bank.register("pay", OLD);
    bank.publish("");
    bank.register("pay", NEW);
    bank.register("failed", NEW);
    bank.run("queue update pay --dead-letter-queue failed");
    bank.run("consume pay -n 1 --reject no");
    bank.dead_letter();
    assert_eq!(bank.counts(), [json!([0, 0, 1]), json!([0, 0, 1])]);
    assert_eq!(bank.run("dlq peek pay -n 2").matches("\"991\"").count(), 2);
    for shown in [bank.run("peek failed -n 2"), bank.broker.get("/api/v1/queues/failed/messages").1]
    {
        assert!(shown.contains("payload_base64") && !shown.contains("\"-496\""), "{shown}");
    }

    bank.run("dlq redrive pay");
    assert_eq!(bank.counts(), [json!([1, 0, 0]), json!([1, 0, 0])]);
    assert_eq!(bank.run("peek pay -n 2").matches("\"991\"").count(), 2);
}

#[test]
fn a_redrive_warns_unless_the_types_are_known_to_be_compatible() {
    let bank = Bank::new();
    bank.register("pay", OLD);
    bank.register("wider", &format!("{OLD} string note = 3;"));
    bank.register("stock", "string id = 1; int64 quantity = 2;");
    for _ in 0..3 {
        bank.dead_letter();
    }
    assert!(!bank.run("dlq redrive pay -n 1").contains("warning"));
    assert!(!bank.run("dlq redrive pay -n 1 --to wider").contains("warning"));
    let moved = bank.run("dlq redrive pay -n 1 --to stock");
    contains_all(&moved, &["warning: ", "`int64 cents = 2`, but read as `int64 quantity = 2`"]);
}

#[test]
fn a_filter_reads_a_message_with_its_own_version_after_a_break() {
    let bank = Bank::delivering();
    bank.register("pay", OLD);
    bank.publish("");
    bank.register("pay", &format!("{NEW} bool urgent = 3;"));
    bank.publish("");

    bank.run("queue purge pay --where cents<0 --yes");
    bank.run("queue purge pay --where cents<0&&!urgent --yes");
    assert_eq!(bank.run("peek pay -n 2 --where cents==991").matches("\"991\"").count(), 2);

    bank.run("group create pay -g large --from beginning --where cents>100 --yes");
    let delivered = bank.consumer(2, |consume| consume.group = "large".into()).take(2);
    contains_all(&delivered[0].warning, &["`Payment.cents`"]);
}

#[test]
fn groups_that_compare_one_field_read_each_message_with_its_own_version() {
    let bank = Bank::delivering();
    bank.run("queue create pay --mode stream");
    bank.register("pay", OLD);
    bank.publish("");
    bank.register("pay", NEW);
    bank.publish("");

    // The new version would read the first payment as -496.
    bank.run("group create pay -g refunds --from beginning --where cents==-496 --yes");
    bank.run("group create pay -g payments --from beginning --where cents==991 --yes");
    let filtered =
        || json_lines(&bank.broker, &words("group info refunds -q pay --json")).remove(0);
    until("both payments are rejected", || filtered()["filtered"] == 2);
    let delivered = bank.consumer(2, |consume| consume.group = "payments".into()).take(2);
    assert_eq!([delivered[0].schema_version, delivered[1].schema_version], [1, 2]);
}

#[test]
fn migrated_enum_values_keep_their_names_when_zero_changes_its_meaning() {
    let bank = Bank::new();
    let fields = "Kind kind = 1; repeated Payment parts = 2; map<string, Payment> fees = 3;";
    bank.register("pay", &format!("enum Kind {{ REFUND = 0; CHARGE = 1; }} {fields}"));
    bank.register("new", &format!("enum Kind {{ CHARGE = 0; REFUND = 1; }} {fields}"));
    bank.run(r#"publish pay {"kind":"REFUND","parts":[{}],"fees":{"card":{}}}"#);

    let dumped = bank.run("queue dump pay --bodies");
    let loaded = with_stdin(&bank.broker, &["queue", "load", "new"], &dumped);
    assert!(loaded.status.success(), "{}", stderr(&loaded));
    assert_eq!(bank.run("peek new").matches("REFUND").count(), 3);
}

#[test]
fn a_dump_does_not_decode_dead_letters_with_a_later_contract_of_their_holder() {
    let bank = Bank::new();
    bank.register("pay", OLD);
    bank.run("queue create failed");
    bank.run("queue update pay --dead-letter-queue failed");
    bank.dead_letter();
    bank.register("pay", NEW);
    bank.register("failed", NEW);
    contains_all(&bank.run("queue dump failed --bodies"), &["\"cents\":\"991\""]);
}

#[test]
fn a_listed_dead_letter_with_another_queues_contract_keeps_its_raw_payload() {
    let bank = Bank::new();
    bank.register("pay", OLD);
    bank.run("queue create failed");
    bank.run("queue update pay --dead-letter-queue failed");
    bank.dead_letter();

    let peeked: serde_json::Value = serde_json::from_str(&bank.run("peek failed")).expect("JSON");
    let id = peeked["id"].as_str().expect("an id");
    contains_all(&bank.run(&format!("find {id} -q failed --json")), &["payload_base64", "\"991\""]);
}

#[test]
fn a_dead_letter_keeps_its_version_when_its_holder_gets_a_contract_later() {
    let bank = Bank::delivering();
    bank.register("pay", OLD);
    bank.run("queue create failed");
    bank.run("queue update pay --dead-letter-queue failed");
    bank.dead_letter();
    bank.register("pay", NEW);
    bank.register("failed", NEW);

    assert_eq!(bank.counts(), [json!([0, 0, 1]), json!([0, 0, 0])]);
    contains_all(&bank.run("dlq peek pay --where cents==991"), &["\"991\""]);
    contains_all(&bank.run("peek failed --where cents==991"), &["\"991\""]);
    contains_all(&bank.broker.get("/api/v1/queues/failed/messages").1, &["\"991\""]);
    bank.run("queue purge failed --where cents<0 --yes");
    let mut consumer = bank.consumer(2, |consume| consume.queue = "failed".into());
    contains_all(&consumer.take(1)[0].warning, &["`Payment.cents`"]);
    drop(consumer);
    until("the lease has ended", || bank.raw().info("failed").in_flight == 0);

    bank.run("dlq redrive pay");
    contains_all(&bank.run("peek pay"), &["\"991\""]);
}

#[test]
fn filters_and_redrives_use_the_active_version_if_it_keeps_the_value() {
    for (old, new, size) in [("string", "repeated string", 1), ("bytes", "string", 2)] {
        let bank = Bank::new();
        bank.register("pay", &format!("{old} id = 1;"));
        // The id is "ää", which has four bytes and two characters.
        bank.run("publish pay --hex 0a04c3a4c3a4");
        bank.register("pay", &format!("{new} id = 1;"));
        contains_all(&bank.run(&format!("peek pay --where size(id)=={size}")), &["\"seq\":0"]);

        bank.run("consume pay -n 1 --reject no");
        bank.run("dlq redrive pay");
        assert_eq!(bank.counts(), [json!([0, 0, 0]), json!([1, 0, 0])], "{new}");
    }
}

#[test]
fn a_redrive_keeps_the_version_if_the_type_of_a_new_list_has_a_break() {
    for (old, new, body, value) in [
        ("message T { int64 c = 1; }", "message T { sint64 c = 1; }", r#"{"t":{"c":991}}"#, "991"),
        ("enum T { A = 0; B = 1; }", "enum T { B = 0; A = 1; }", r#"{"t":"B"}"#, "B"),
    ] {
        let bank = Bank::new();
        bank.register("pay", &format!("{old} T t = 1;"));
        bank.run(&format!("publish pay {body}"));
        bank.register("pay", &format!("{new} repeated T t = 1;"));

        bank.run("consume pay -n 1 --reject no");
        contains_all(&bank.run("dlq redrive pay"), &["keep contract version 1"]);
        let printed = bank.run("peek pay");
        assert!(printed.contains(&format!("\"{value}\"")), "{printed}");
    }
}

#[test]
fn a_dead_letter_keeps_its_json_body_after_its_queue_is_created_again() {
    let bank = Bank::new();
    bank.register("pay", OLD);
    bank.dead_letter();
    bank.run("queue delete pay --yes");
    bank.register("pay", OLD);

    contains_all(&bank.run("peek pay.dlq"), &[r#""cents":"991""#]);
    contains_all(&bank.broker.get("/api/v1/queues/pay/dlq").1, &[r#""cents":"991""#]);
}

#[test]
fn a_found_dead_letter_of_another_contract_keeps_its_raw_payload() {
    let bank = Bank::new();
    bank.run("queue create parked");
    bank.run("queue create pay --dead-letter-queue parked");
    bank.register("pay", OLD);
    bank.dead_letter();

    let letter = json_lines(&bank.broker, &["peek", "parked"]).remove(0);
    let id = letter["id"].as_str().expect("an id");
    let (_, found) = bank.broker.get(&format!("/api/v1/find?queue=parked&value={id}"));
    contains_all(&found, &["payload_base64"]);
}
