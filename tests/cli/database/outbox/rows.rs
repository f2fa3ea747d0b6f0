//! The options of a row, and what happens to a row that the broker refuses.

use std::time::{Duration, SystemTime};

use qwerq::{Client, MessageId};

use super::{Fixture, assert_numbers, insert_numbers};
use crate::support::cli::{contains_all, run_ok, stdout};

impl Fixture {
    /// Gives a queue a contract with these fields, and returns its fingerprint in hexadecimal.
    pub(super) fn register(&self, queue: &str, fields: &str) -> String {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let file = folder.path().join("order.proto");
        let header = r#"syntax = "proto3";
            import "google/protobuf/duration.proto"; import "google/protobuf/timestamp.proto";"#;
        std::fs::write(&file, format!("{header} message Order {{ {fields} }}")).expect("a file");
        run_ok(
            &self.broker,
            &["contract", "register", queue, "-p", file.to_str().expect("UTF-8"), "-m", "Order"],
        );
        let schema =
            async { Client::connect(self.broker.broker()).await?.schema(queue, None).await };
        hex::encode(self.runtime.block_on(schema).expect("it is registered").version.fingerprint)
    }

    /// The error codes of the refused rows.
    pub(super) fn refused(&self) -> String {
        self.postgres
            .sql("select string_agg(error_code, ' ' order by id) from qwerq_outbox_refused")
    }
}

#[test]
fn a_row_supports_every_publish_option() {
    let Some(fixture) = Fixture::new() else { return };
    fixture.postgres.sql(
        r#"insert into qwerq_outbox (queue, message_id, payload, options) values ('a', '07070707070707070707070707070707', 'all',
            '{"headers": {"to": "Zoë"}, "ordering_key": "k", "lane": "eu", "priority": 9}');
        insert into qwerq_outbox (queue, payload, options) values
            ('a', 'once', '{"idempotency_key": "i"}'), ('a', 'repeat', '{"idempotency_key": "i"}'),
            ('a', 'unique', '{"unique_key": "u"}'), ('a', 'repeat', '{"unique_key": "u"}'), ('a', '', 'null'),
            ('a', 'replaced', '{"delay_key": "d", "delay_ms": 3600000, "max_delay_ms": 7200000}'),
            ('a', 'debounced', '{"delay_key": "d", "delay_ms": 86400000, "ttl_ms": 60000}'),
            ('a', 'text', '{"deliver_at": "2100-01-01T00:00:00Z"}'), ('a', 'number', '{"deliver_at_ms": 4102444900000}'),
            ('a', 'unique later', '{"unique_key": "v", "deliver_at_ms": 4102445000000}'), ('a', 'repeat', '{"unique_key": "v"}')"#,
    );
    fixture.until_outbox_has(&fixture.relay(), 0);
    assert_eq!(fixture.refused(), "");
    assert_eq!(fixture.texts("a"), ["all", "once", "unique", ""]);

    let all = &fixture.messages("a")[0];
    assert_eq!(
        (all.id, all.headers.get("to"), all.ordering_key.as_deref()),
        (MessageId([7; 16]), Some("Zoë"), Some("k"))
    );
    assert_eq!((all.lane.as_deref(), all.priority), (Some("eu"), 9));

    let delayed =
        async { Client::connect(fixture.broker.broker()).await?.peek_delayed("a", None, 10).await };
    let delayed = fixture.runtime.block_on(delayed).expect("the queue exists").messages;
    assert_eq!(
        delayed.iter().map(|stored| &stored.message.payload).collect::<Vec<_>>(),
        ["debounced", "text", "number", "unique later"]
    );

    let seconds = |from: SystemTime, to: Option<SystemTime>| {
        to.and_then(|to| to.duration_since(from).ok()).as_ref().map(Duration::as_secs)
    };
    let debounced = &delayed[0];
    let due = delayed[0].due_at.expect("it is delayed");
    assert!(
        seconds(debounced.message.published_at, Some(due))
            .is_some_and(|seconds| (3_600..=7_200).contains(&seconds)),
        "{debounced:?}"
    );
    assert_eq!(seconds(due, debounced.expires_at), Some(60));

    let times = [&delayed[1], &delayed[2]]
        .map(|stored| seconds(SystemTime::UNIX_EPOCH, stored.due_at).map(|at| (at + 5) / 10));
    assert_eq!(times, [Some(410_244_480), Some(410_244_490)]);
}

#[test]
fn a_triggers_json_row_is_encoded_with_the_active_contract() {
    let Some(fixture) = Fixture::new() else { return };
    fixture.run_on_broker("queue create orders");
    let relay = fixture.relay();
    fixture.postgres.sql(
        "create table orders (id text, cents int);
        create function announce() returns trigger language plpgsql as $$
            begin insert into qwerq_outbox (queue, body) values ('orders', json_strip_nulls(to_json(new))); return new; end $$;
        create trigger announce after insert on orders for each row execute function announce();
        insert into orders values ('a')",
    );
    fixture.until_outbox_has(&relay, 0);
    assert_eq!(fixture.texts("orders"), [r#"{"id":"a"}"#]);
    fixture.run_on_broker("queue purge orders --yes");

    for (fields, order) in
        [("string id = 1;", "'b'"), ("string id = 1; int32 cents = 2;", "'c', 7")]
    {
        fixture.register("orders", fields);
        fixture.postgres.sql(&format!("insert into orders values ({order})"));
        fixture.until_outbox_has(&relay, 0);
    }
    assert_eq!(fixture.texts("orders"), ["\n\x01b", "\n\x01c\x10\x07"]);
}

#[test]
fn a_permanently_refused_row_moves_to_the_refused_table_and_blocks_no_other() {
    let Some(fixture) = Fixture::new() else { return };
    fixture.run_on_broker("queue create a --max-message-bytes 1000 --max-bytes 500");
    let retired = fixture.register("a", "string id = 1;");
    let active = fixture.register("a", "string id = 1; int32 cents = 2;");
    fixture.run_on_broker("contract retire a --version 1");
    let cases = [
        (r"'a', '\x0801', null, null, null".to_owned(), "schema-violation"),
        (r#"'a', null, '{"idd": "x"}', null, null"#.to_owned(), "schema-violation"),
        (r#"'a', null, to_json('{"id": "x"}'::text), null, null"#.to_owned(), "schema-violation"),
        (
            "'a', null, json_build_object('id', repeat('x', 2000)), null, null".to_owned(),
            "message-too-large",
        ),
        (
            "'a', null, json_build_object('id', repeat('x', 600)), null, null".to_owned(),
            "queue-full",
        ),
        ("'a', repeat('x', 17000000)::bytea, null, null, null".to_owned(), "message-too-large"),
        ("'a', repeat('x', 34000000)::bytea, null, null, null".to_owned(), "message-too-large"),
        (format!(r"'a', '', null, '\x{retired}', null"), "version-retired"),
        (r"'a', '', null, '\x01', null".to_owned(), "invalid-argument"),
        (r#"'a', '', null, null, '{"order\u0000ing": "€"}'"#.to_owned(), "invalid-argument"),
        (r#"'a', '', null, null, '{"priority": 10}'"#.to_owned(), "invalid-argument"),
        (
            r#"'a', '', null, null, '{"delay_ms": 1, "deliver_at_ms": 1}'"#.to_owned(),
            "invalid-argument",
        ),
        (r#"'a', '', null, null, '{"headers": {"qwerq-x": "y"}}'"#.to_owned(), "invalid-header"),
        ("'a.dlq', '', null, null, null".to_owned(), "reserved-queue"),
        ("'', '', null, null, null".to_owned(), "invalid-name"),
        (r"E'a''; \\ \n\x1b[2J', '', null, null, null".to_owned(), "invalid-name"),
    ];
    let good = |number: usize| format!(r"('a', '\x10{number:02x}', null, '\x{active}', null)");
    let rows: Vec<String> = cases
        .iter()
        .zip(1..)
        .map(|((row, _), number)| format!("({row}), {}", good(number)))
        .collect();
    fixture.postgres.sql(&format!(
        "insert into qwerq_outbox (queue, payload, body, contract, options) values {}",
        rows.join(", ")
    ));
    let relay = fixture.relay();
    fixture.until_outbox_has(&relay, 0);
    assert_eq!(fixture.refused(), cases.each_ref().map(|(_, code)| *code).join(" "));

    let numbers: Vec<usize> =
        fixture.messages("a").iter().map(|message| message.payload[1].into()).collect();
    assert_eq!(numbers, (1..=cases.len()).collect::<Vec<_>>());
    contains_all(
        &fixture.postgres.sql("select error from qwerq_outbox_refused"),
        &["idd", "twice", "`ordering_key`", "priority is 10"],
    );
    relay.until("it counts them", || relay.metric("refused_rows_total") == cases.len() as f64);
    let shown = relay.log() + &stdout(&fixture.run(&["status"]));
    assert!(
        shown.contains("moved to qwerq_outbox_refused") && !shown.contains(['\x1b', '\0']),
        "{shown}"
    );
}

#[test]
fn a_locked_row_blocks_only_its_own_queue() {
    let Some(fixture) = Fixture::new() else { return };
    fixture.insert("a", &["1", "2"]);
    fixture.insert("b", &["1"]);
    let locker = fixture.session();
    locker.run("begin; select from qwerq_outbox where queue = 'a' and payload = '1' for update");
    let relay = fixture.relay();
    fixture.until_outbox_has(&relay, 2);
    assert_numbers(&fixture.texts("b"), 1);
    relay.until_logged("another transaction has locked a row");
    locker.run("commit");
    fixture.until_outbox_has(&relay, 0);
    assert_numbers(&fixture.texts("a"), 2);
}

#[test]
fn invalid_rows_become_dead_letters_under_on_invalid_dlq() {
    let Some(fixture) = Fixture::new() else { return };
    fixture.run_on_broker("queue create a --on-invalid dlq");
    fixture.register("a", "string id = 1;");
    fixture.insert("a", &[r"\x0a0131", r"\x0801", r"\x0a0132"]);
    fixture.until_outbox_has(&fixture.relay(), 0);
    assert_eq!(fixture.texts("a"), ["\n\x011", "\n\x012"]);
    assert_eq!(
        (fixture.texts("a.dlq"), fixture.refused()),
        (vec!["\x08\x01".to_owned()], String::new())
    );
}

#[test]
fn a_refusing_queue_blocks_only_its_own_rows_and_keeps_their_order() {
    let Some(fixture) = Fixture::new() else { return };
    for create in [
        "bytes --max-bytes 10",
        "count --max-messages 3",
        "lane --lane-max-messages 1",
        "strict --schema-mode strict",
    ] {
        fixture.run_on_broker(&format!("queue create {create}"));
    }

    // The last one would fit.
    fixture.insert("bytes", &["first", "too large", "small"]);
    fixture
        .postgres
        .sql(&["count", "lane", "other"].map(|queue| insert_numbers(queue, 1_200)).concat());
    fixture.insert("strict", &[""]);
    let relay = fixture.relay();
    fixture.until_outbox_has(&relay, 2 + 1_197 + 1_199 + 1);
    assert_eq!(fixture.texts("bytes"), ["first"]);
    assert_numbers(&fixture.texts("other"), 1_200);

    relay.until("it counts the queues", || relay.metric("held_queues") == 4.0);
    relay.until("the status says why", || fixture.status()["queues"][3]["held_by"].is_string());
    contains_all(&stdout(&fixture.run(&["status"])), &["queue-full", "contract-required"]);

    for update in
        ["bytes --max-bytes 100", "count --max-messages 2000", "lane --lane-max-messages 2000"]
    {
        fixture.run_on_broker(&format!("queue update {update}"));
    }

    fixture.register("strict", "string id = 1;");
    fixture.until_outbox_has(&relay, 0);
    assert_eq!(fixture.texts("bytes"), ["first", "too large", "small"]);
    assert_numbers(&fixture.texts("count"), 1_200);
    assert_numbers(&fixture.texts("lane"), 1_200);
    assert_eq!(fixture.refused(), "");
    relay.until("no queue is held", || relay.metric("held_queues") == 0.0);
}

#[test]
fn a_lock_that_blocks_only_the_delete_causes_no_duplicate() {
    let Some(fixture) = Fixture::new() else { return };
    fixture.run_on_broker("queue create a --on-invalid dlq");
    fixture.register("a", "string id = 1;");
    // The broker does not deduplicate a dead letter.
    fixture.insert("a", &[r"\x0801"]);
    let locker = fixture.session();
    locker.run("begin; select from qwerq_outbox for key share");
    let relay = fixture.relay_with_long_lease();
    relay.until_logged("another transaction has locked a row");
    locker.run("commit");
    fixture.until_outbox_has(&relay, 0);
    assert_eq!(fixture.texts("a.dlq").len(), 1);
}

#[test]
fn an_option_that_a_stream_rejects_refuses_only_its_row() {
    let Some(fixture) = Fixture::new() else { return };
    fixture.run_on_broker("queue create a --mode stream");
    fixture.postgres.sql(
        r#"insert into qwerq_outbox (queue, payload, options) values
        ('a', 'x', '{"priority": 5}'), ('a', '1', null),
        ('a', 'x', '{"lane": 5}'), ('a', '2', null)"#,
    );
    fixture.until_outbox_has(&fixture.relay(), 0);
    assert_eq!(fixture.refused(), "wrong-mode wrong-mode");
    assert_numbers(&fixture.texts("a"), 2);
}

#[test]
fn sql_values_in_options_are_converted() {
    let Some(fixture) = Fixture::new() else { return };
    fixture.postgres.sql(
        "insert into qwerq_outbox (queue, payload, options) select 'a', '', unnest(array[
            json_build_object('ordering_key', 123456789012345678901234567890, 'priority', 5.0,
                'headers', json_build_object('a', null, 'b', 1.50, 'c', true), 'delay_ms', -0.5),
            json_build_object('delay_ms', 3600000.25),
            json_build_object('delay_ms', interval '1 day 2 hours'),
            json_build_object('deliver_at', now() at time zone 'UTC' + '30 hours')])",
    );
    fixture.until_outbox_has(&fixture.relay(), 0);
    assert_eq!(fixture.refused(), "");

    let first = &fixture.messages("a")[0];
    assert_eq!(first.ordering_key.as_deref(), Some("123456789012345678901234567890"));
    assert_eq!(
        ["a", "b", "c"].map(|name| first.headers.get(name)),
        [None, Some("1.50"), Some("true")]
    );
    assert_eq!(first.priority, 5);

    let delayed =
        async { Client::connect(fixture.broker.broker()).await?.peek_delayed("a", None, 10).await };
    let delayed = fixture.runtime.block_on(delayed).expect("the queue exists").messages;
    let hours = delayed.iter().filter_map(|stored| {
        let delay = stored.due_at?.duration_since(stored.message.published_at).ok()?;
        Some((delay.as_secs() + 1_800) / 3_600)
    });
    assert_eq!(hours.collect::<Vec<_>>(), [1, 26, 30]);
}

#[test]
fn sql_values_in_a_body_are_converted_by_field_type() {
    let Some(fixture) = Fixture::new() else { return };
    fixture.register(
        "a",
        "string id = 1; repeated bytes files = 2; map<string, Order> more = 3;
        google.protobuf.Timestamp paid_at = 4; google.protobuf.Duration took = 5;",
    );
    fixture.postgres.sql(
        r"insert into qwerq_outbox (queue, body) values
        ('a', json_build_object('id', 42, 'paid_at', date '2030-01-02', 'took', interval '90.5 s',
            'files', json_build_array(encode(repeat('x', 90)::bytea, 'base64'), 'xxx'::bytea),
            'more', json_build_object('k', json_build_object('id', E'a\nb',
                'paidAt', timestamp '2030-01-02 03:04')))),
        ('a', json_build_object('id', '42', 'paid_at', '2030-01-02T00:00:00Z', 'took', '90.5s',
            'files', json_build_array(repeat('eHh4', 30), 'eHh4'),
            'more', json_build_object('k', json_build_object('id', E'a\nb',
                'paidAt', '2030-01-02T03:04:00Z'))))",
    );
    fixture.until_outbox_has(&fixture.relay(), 0);
    assert_eq!(fixture.postgres.sql("select error from qwerq_outbox_refused"), "");
    let messages = fixture.messages("a");
    assert_eq!(messages[0].payload, messages[1].payload);
}
