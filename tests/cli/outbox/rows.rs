//! What a row can say, and what becomes of one that the broker does not take.

use std::time::{Duration, SystemTime};

use qwerq::{Client, MessageId};

use super::{Scene, assert_numbers, insert_numbers};
use crate::support::cli::{contains_all, run_ok, stdout};

impl Scene {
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
fn a_row_has_the_options_of_a_publish() {
    let Some(scene) = Scene::new() else { return };
    scene.postgres.sql(
        r#"insert into qwerq_outbox (queue, message_id, payload, options) values ('a', '07070707070707070707070707070707', 'all',
            '{"headers": {"to": "Zoë"}, "ordering_key": "k", "lane": "eu", "priority": 9}');
        insert into qwerq_outbox (queue, payload, options) values
            ('a', 'once', '{"idempotency_key": "i"}'), ('a', 'repeat', '{"idempotency_key": "i"}'),
            ('a', 'unique', '{"unique_key": "u"}'), ('a', 'repeat', '{"unique_key": "u"}'), ('a', '', 'null'),
            ('a', 'replaced', '{"delay_key": "d", "delay_ms": 3600000, "max_delay_ms": 7200000}'),
            ('a', 'debounced', '{"delay_key": "d", "delay_ms": 86400000, "ttl_ms": 60000}'),
            ('a', 'text', '{"deliver_at": "2100-01-01T00:00:00Z"}'), ('a', 'number', '{"deliver_at_ms": 4102444900000}')"#,
    );
    scene.until_left(&scene.relay(), 0);
    assert_eq!(scene.refused(), "");
    assert_eq!(scene.texts("a"), ["all", "once", "unique", ""]);

    let all = &scene.messages("a")[0];
    assert_eq!(
        (all.id, all.headers.get("to"), all.ordering_key.as_deref()),
        (MessageId([7; 16]), Some("Zoë"), Some("k"))
    );
    assert_eq!((all.lane.as_deref(), all.priority), (Some("eu"), 9));

    let delayed =
        async { Client::connect(scene.broker.broker()).await?.peek_delayed("a", None, 10).await };
    let delayed = scene.runtime.block_on(delayed).expect("the queue exists").messages;
    assert_eq!(
        delayed.iter().map(|stored| &stored.message.payload).collect::<Vec<_>>(),
        ["debounced", "text", "number"]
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
fn a_trigger_publishes_json_by_the_contract_that_is_active_then() {
    let Some(scene) = Scene::new() else { return };
    scene.tell("queue create orders");
    let relay = scene.relay();
    scene.postgres.sql(
        "create table orders (id text, cents int);
        create function announce() returns trigger language plpgsql as $$
            begin insert into qwerq_outbox (queue, body) values ('orders', json_strip_nulls(to_json(new))); return new; end $$;
        create trigger announce after insert on orders for each row execute function announce();
        insert into orders values ('a')",
    );
    scene.until_left(&relay, 0);
    for (fields, order) in
        [("string id = 1;", "'b'"), ("string id = 1; int32 cents = 2;", "'c', 7")]
    {
        scene.register("orders", fields);
        scene.postgres.sql(&format!("insert into orders values ({order})"));
        scene.until_left(&relay, 0);
    }
    assert_eq!(scene.texts("orders"), [r#"{"id":"a"}"#, "\n\x01b", "\n\x01c\x10\x07"]);
}

#[test]
fn a_row_that_is_refused_for_good_moves_aside_and_holds_up_no_other() {
    let Some(scene) = Scene::new() else { return };
    scene.tell("queue create a --max-message-bytes 1000 --max-bytes 500");
    let retired = scene.register("a", "string id = 1;");
    let active = scene.register("a", "string id = 1; int32 cents = 2;");
    scene.tell("contract retire a --version 1");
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
    scene.postgres.sql(&format!(
        "insert into qwerq_outbox (queue, payload, body, contract, options) values {}",
        rows.join(", ")
    ));
    let relay = scene.relay();
    scene.until_left(&relay, 0);
    assert_eq!(scene.refused(), cases.each_ref().map(|(_, code)| *code).join(" "));

    let numbers: Vec<usize> =
        scene.messages("a").iter().map(|message| message.payload[1].into()).collect();
    assert_eq!(numbers, (1..=cases.len()).collect::<Vec<_>>());
    contains_all(
        &scene.postgres.sql("select error from qwerq_outbox_refused"),
        &["idd", "twice", "`ordering_key`", "priority is 10"],
    );
    relay.until("it counts them", || relay.metric("refused_rows_total") == cases.len() as f64);
    let shown = relay.log() + &stdout(&scene.run(&["status"]));
    assert!(
        shown.contains("moved to qwerq_outbox_refused") && !shown.contains(['\x1b', '\0']),
        "{shown}"
    );
}

#[test]
fn a_row_that_somebody_has_locked_stops_no_other_queue() {
    let Some(scene) = Scene::new() else { return };
    scene.insert("a", &["1", "2"]);
    scene.insert("b", &["1"]);
    let locker = scene.session();
    locker.run("begin; select from qwerq_outbox where queue = 'a' and payload = '1' for update");
    let relay = scene.relay();
    scene.until_left(&relay, 2);
    assert_numbers(&scene.texts("b"), 1);
    relay.until_logged("another transaction has locked a row");
    locker.run("commit");
    scene.until_left(&relay, 0);
    assert_numbers(&scene.texts("a"), 2);
}

#[test]
fn a_queue_that_keeps_invalid_messages_gets_them_as_dead_letters() {
    let Some(scene) = Scene::new() else { return };
    scene.tell("queue create a --on-invalid dlq");
    scene.register("a", "string id = 1;");
    scene.insert("a", &[r"\x0a0131", r"\x0801", r"\x0a0132"]);
    scene.until_left(&scene.relay(), 0);
    assert_eq!(scene.texts("a"), ["\n\x011", "\n\x012"]);
    assert_eq!(
        (scene.texts("a.dlq"), scene.refused()),
        (vec!["\x08\x01".to_owned()], String::new())
    );
}

#[test]
fn a_queue_that_takes_no_messages_holds_up_only_its_own_rows_and_none_overtakes() {
    let Some(scene) = Scene::new() else { return };
    for create in [
        "bytes --max-bytes 10",
        "count --max-messages 3",
        "lane --lane-max-messages 1",
        "strict --schema-mode strict",
    ] {
        scene.tell(&format!("queue create {create}"));
    }

    // The last one would fit.
    scene.insert("bytes", &["first", "too large", "small"]);
    scene
        .postgres
        .sql(&["count", "lane", "other"].map(|queue| insert_numbers(queue, 1_200)).concat());
    scene.insert("strict", &[""]);
    let relay = scene.relay();
    scene.until_left(&relay, 2 + 1_197 + 1_199 + 1);
    assert_eq!(scene.texts("bytes"), ["first"]);
    assert_numbers(&scene.texts("other"), 1_200);

    relay.until("it counts the queues", || relay.metric("held_queues") == 4.0);
    relay.until("the status says why", || scene.status()["queues"][3]["held_by"].is_string());
    contains_all(&stdout(&scene.run(&["status"])), &["queue-full", "contract-required"]);

    for update in
        ["bytes --max-bytes 100", "count --max-messages 2000", "lane --lane-max-messages 2000"]
    {
        scene.tell(&format!("queue update {update}"));
    }

    scene.register("strict", "string id = 1;");
    scene.until_left(&relay, 0);
    assert_eq!(scene.texts("bytes"), ["first", "too large", "small"]);
    assert_numbers(&scene.texts("count"), 1_200);
    assert_numbers(&scene.texts("lane"), 1_200);
    assert_eq!(scene.refused(), "");
    relay.until("no queue is held", || relay.metric("held_queues") == 0.0);
}

#[test]
fn a_lock_that_blocks_only_the_delete_causes_no_duplicate() {
    let Some(scene) = Scene::new() else { return };
    scene.tell("queue create a --on-invalid dlq");
    scene.register("a", "string id = 1;");
    // The broker does not deduplicate a dead letter.
    scene.insert("a", &[r"\x0801"]);
    let locker = scene.session();
    locker.run("begin; select from qwerq_outbox for key share");
    let relay = scene.relay_with_long_lease();
    relay.until_logged("another transaction has locked a row");
    locker.run("commit");
    scene.until_left(&relay, 0);
    assert_eq!(scene.texts("a.dlq").len(), 1);
}

#[test]
fn an_option_that_a_stream_rejects_refuses_only_its_row() {
    let Some(scene) = Scene::new() else { return };
    scene.tell("queue create a --mode stream");
    scene.postgres.sql(
        r#"insert into qwerq_outbox (queue, payload, options) values
        ('a', 'x', '{"priority": 5}'), ('a', '1', null),
        ('a', 'x', '{"lane": 5}'), ('a', '2', null)"#,
    );
    scene.until_left(&scene.relay(), 0);
    assert_eq!(scene.refused(), "wrong-mode wrong-mode");
    assert_numbers(&scene.texts("a"), 2);
}

#[test]
fn sql_values_in_options_are_converted() {
    let Some(scene) = Scene::new() else { return };
    scene.postgres.sql(
        "insert into qwerq_outbox (queue, payload, options) select 'a', '', unnest(array[
            json_build_object('ordering_key', 123456789012345678901234567890, 'priority', 5.0,
                'headers', json_build_object('a', null, 'b', 1.50, 'c', true), 'delay_ms', -0.5),
            json_build_object('delay_ms', 3600000.25),
            json_build_object('delay_ms', interval '1 day 2 hours'),
            json_build_object('deliver_at', now() at time zone 'UTC' + '30 hours')])",
    );
    scene.until_left(&scene.relay(), 0);
    assert_eq!(scene.refused(), "");

    let first = &scene.messages("a")[0];
    assert_eq!(first.ordering_key.as_deref(), Some("123456789012345678901234567890"));
    assert_eq!(
        ["a", "b", "c"].map(|name| first.headers.get(name)),
        [None, Some("1.50"), Some("true")]
    );
    assert_eq!(first.priority, 5);

    let delayed =
        async { Client::connect(scene.broker.broker()).await?.peek_delayed("a", None, 10).await };
    let delayed = scene.runtime.block_on(delayed).expect("the queue exists").messages;
    let hours = delayed.iter().filter_map(|stored| {
        let delay = stored.due_at?.duration_since(stored.message.published_at).ok()?;
        Some((delay.as_secs() + 1_800) / 3_600)
    });
    assert_eq!(hours.collect::<Vec<_>>(), [1, 26, 30]);
}

#[test]
fn sql_values_in_a_body_are_converted_by_field_type() {
    let Some(scene) = Scene::new() else { return };
    scene.register(
        "a",
        "string id = 1; repeated bytes files = 2; map<string, Order> more = 3;
        google.protobuf.Timestamp paid_at = 4; google.protobuf.Duration took = 5;",
    );
    scene.postgres.sql(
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
    scene.until_left(&scene.relay(), 0);
    assert_eq!(scene.postgres.sql("select error from qwerq_outbox_refused"), "");
    let messages = scene.messages("a");
    assert_eq!(messages[0].payload, messages[1].payload);
}
