//! A stream's history in every reading route: redriven copies, gaps, and the warnings about changes
//! that lose a group's messages or position.

use qwerq_proto::wire::start_at::At;
use qwerq_proto::{Opcode, wire};
use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, json_lines, run_ok, stderr, stdout, words};
use crate::support::http::ask;
use crate::support::patience::until;
use crate::support::project::Project;
use crate::support::raw::{Raw, header};
use crate::support::regions::{EU, drain, fetch, publish, register};

/// Runs a command that must succeed, and returns its stdout and stderr.
fn run(broker: &Broker, args: &[&str]) -> String {
    let output = broker.run(args);
    assert!(output.status.success(), "{output:?}");
    stdout(&output) + &stderr(&output)
}

/// Starts a broker with the typed stream `orders` and its group `mail`.
fn stream(flags: &str) -> (Broker, Raw) {
    let broker = Broker::start(&[]);
    run(&broker, &words(format!("queue create orders --mode stream {flags}").trim_end()));
    run(&broker, &words("group create mail -q orders"));
    let raw = register(broker.address, "orders");
    (broker, raw)
}

/// Dead-letters a message for `mail`, and returns the output of its redrive.
fn redrive(broker: &Broker, seq: u64) -> String {
    run(broker, &words(&format!("message reject orders -g mail --seq {seq}")));
    run(broker, &words("dlq redrive orders"))
}

fn open_reader(broker: &Broker, at: At) -> (Raw, wire::ConsumeAck) {
    let mut raw = Raw::hello(broker.address);
    let ack = raw.consume_as(&wire::Consume {
        queue: "orders".to_owned(),
        start_at: Some(wire::StartAt { at: Some(at) }),
        ..wire::Consume::default()
    });
    (raw, ack)
}

fn get(broker: &Broker, path: &str) -> Value {
    serde_json::from_str(&broker.get(path).1).expect("REST answers with JSON")
}

fn seqs(messages: &[Value]) -> Vec<u64> {
    messages.iter().filter_map(|message| message["seq"].as_u64()).collect()
}

#[test]
fn only_its_group_reads_a_redriven_copy() {
    let (mut broker, mut raw) = stream("");
    publish(&mut raw, "orders", 0..2);
    assert!(!redrive(&broker, 0).contains("warning"));
    redrive(&broker, 2);
    publish(&mut raw, "orders", 2..3);
    broker.kill();
    broker.restart();

    let read = open_reader(&broker, At::Beginning(true)).0.take(3);
    let read: Vec<_> = read.iter().map(|message| (message.seq, message.skipped)).collect();
    assert_eq!(read, [(0, 0), (1, 0), (4, 0)]);
    for command in ["peek orders -n 9", "peek orders -n 9 --where total_cents>=0"] {
        assert_eq!(seqs(&json_lines(&broker, &words(command))), [0, 1, 4], "{command}");
    }
    contains_all(&run(&broker, &words("queue dump orders --all")), &["\"end_of_dump\":3"]);
    let page = get(&broker, "/api/v1/streams/orders/messages");
    assert_eq!(seqs(page["messages"].as_array().unwrap()), [0, 1, 4]);
    let mut raw = Raw::hello(broker.address);
    run(&broker, &words("group create late -q orders"));
    assert_eq!(drain(&mut raw, "orders", "late"), [0, 1, 2]);

    let waiting = words("message list orders -g mail --state waiting --json");
    assert_eq!(seqs(&json_lines(&broker, &waiting)), [1, 3, 4]);
    let copy = &fetch(&mut raw, "orders", "mail")[1];
    assert_eq!(header(copy, "qwerq-redrive-group"), Some("mail"));
    assert_eq!(header(copy, "qwerq-redrive-offset"), Some("0"), "it names the first original");

    let item = wire::PublishItem { headers: copy.headers.clone(), ..wire::PublishItem::default() };
    raw.publish(&wire::Publish {
        queue: "forwarded".to_owned(),
        items: vec![item],
        ..wire::Publish::default()
    });
    assert_eq!(raw.stored("forwarded")[0].headers, []);
    let schedule = "schedule create again -q forwarded --every 1h --body x";
    run(&broker, &words(&format!("{schedule} --header qwerq-redrive-group=mail")));
}

/// A QUEUE_CREATE or QUEUE_UPDATE of a client that has the option `redrive_scope`.
#[derive(prost::Message)]
struct ScopeRequest {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, optional, tag = "2")]
    options: Option<ScopeOption>,
}

#[derive(prost::Message)]
struct ScopeOption {
    #[prost(string, tag = "37")]
    redrive_scope: String,
}

#[test]
fn a_request_for_another_redrive_scope_is_refused_with_the_remedy() {
    let (broker, mut raw) = stream("");
    for opcode in [Opcode::QueueCreate, Opcode::QueueUpdate] {
        let request = |scope: &str| ScopeRequest {
            name: "orders".to_owned(),
            options: Some(ScopeOption { redrive_scope: scope.to_owned() }),
        };
        let _: wire::QueueInfo = raw.ask(opcode, &request("group"), Opcode::QueueInfoResponse);
        let error: wire::Error = raw.ask(opcode, &request("stream"), Opcode::Error);
        contains_all(&error.message, &["remove the option redrive_scope"]);
    }

    let patch = |scope: &str| {
        let body = json!({ "redrive_scope": scope }).to_string();
        let headers = [("Content-Type", "application/json")];
        ask(broker.http, "PATCH", "/api/v1/queues/orders", &headers, body.as_bytes())
    };
    assert_eq!(patch("group").status, 200);
    contains_all(patch("stream").text(), &["remove the option redrive_scope"]);

    let home = tempfile::tempdir().expect("a temporary directory");
    let path = home.path().join("qwerq.toml");
    let apply = |scope: &str| {
        let file = format!("[[queue]]\nname = 'log'\nmode = 'stream'\nredrive_scope = '{scope}'\n");
        std::fs::write(&path, file).expect("the directory is ours");
        broker.command(&["apply"]).current_dir(home.path()).finish()
    };
    assert!(apply("group").status.success());
    contains_all(&stderr(&apply("stream")), &["remove the option redrive_scope"]);
}

#[test]
fn a_gap_of_a_group_is_counted_and_noted_but_is_no_problem() {
    let (mut broker, mut raw) = stream("--max-messages 10 --on-full drop-oldest");
    let counter = "qwerq_group_skipped_total{queue=\"orders\",group=\"mail\"}";
    assert_eq!(broker.metric(counter), 0.0);
    assert_eq!(get(&broker, "/api/v1/status")["notes"], json!([]));
    publish(&mut raw, "orders", 0..100);
    until("90 messages are counted", || broker.metric(counter) == 90.0);

    broker.kill();
    broker.restart();
    assert_eq!(drain(&mut Raw::hello(broker.address), "orders", "mail").len(), 10);
    let status = run_ok(&broker, &["status", "--check"]);
    contains_all(&status, &["No problems", "orders (group mail) has missed 90 messages"]);
    assert_eq!(get(&broker, "/api/v1/status")["notes"][0]["details"]["skipped"], "90");
    for page in ["/", "/queues/orders"] {
        contains_all(&broker.get(page).1, &["data-severity=\"note\"", "90 messages"]);
    }
}

#[test]
fn a_reader_learns_where_it_begins_and_what_it_has_missed() {
    let (broker, mut raw) = stream("--max-messages 2 --on-full drop-oldest");
    publish(&mut raw, "orders", 0..7);
    until("retention has run", || raw.info("orders").depth == 2);
    for (at, start, skipped) in [
        (At::Beginning(true), 5, Some(0)),
        (At::Offset(1), 1, Some(4)),
        (At::End(true), 7, None),
        (At::Offset(99), 7, None),
    ] {
        let (mut reader, ack) = open_reader(&broker, at);
        assert_eq!((ack.start_offset, ack.end_offset), (Some(start), Some(7)), "{at:?}");
        if let Some(skipped) = skipped {
            assert_eq!(
                reader.expect::<wire::Deliver>(Opcode::Message).messages[0].skipped,
                skipped
            );
        }
    }
    let page = get(&broker, "/api/v1/streams/orders/messages?from=offset=1");
    assert_eq!(page["messages"][0]["skipped"], 4);
    let consumed = run(&broker, &words("consume orders --from offset=1 -n 1"));
    contains_all(&consumed, &["\"skipped\":4", "warning"]);

    run(&broker, &words("queue purge orders --yes"));
    let empty = get(&broker, "/api/v1/streams/orders/messages?from=offset=1");
    assert_eq!(empty, json!({ "messages": [], "next": 7, "skipped": 6 }));
}

#[test]
fn a_wider_filter_names_the_seek_that_brings_back_its_messages() {
    let (broker, mut raw) = stream("");
    let filter = |filter: &str| {
        run(&broker, &["group", "update", "mail", "-q", "orders", "--where", filter])
    };
    assert!(!filter(EU).contains("warning"));
    publish(&mut raw, "orders", 0..3);
    assert_eq!(drain(&mut raw, "orders", "mail"), [0, 2]);
    assert!(!filter(&format!("{EU} && total_cents > 5")).contains("warning"));

    let seek = "group seek orders -g mail --from beginning";
    contains_all(&filter("none"), &["warning", seek]);
    run(&broker, &words(seek));
    assert_eq!(drain(&mut raw, "orders", "mail"), [0, 1, 2]);
}

#[test]
fn group_expiry_warns_only_of_groups_that_would_lose_their_settings() {
    let (broker, _raw) = stream("");
    let expire = words("queue update orders --group-expiry 1h");
    assert!(!run(&broker, &expire).contains("warning"));

    let remedy = "queue update orders --group-expiry none";
    let created = run(&broker, &["group", "create", "eu", "-q", "orders", "--where", EU]);
    contains_all(&created, &["warning", remedy]);
    contains_all(&run(&broker, &expire), &["warning", "such as eu", remedy]);
    assert!(!run(&broker, &words(remedy)).contains("warning"));
}

#[test]
fn a_seek_into_deleted_history_says_where_the_group_starts() {
    let (broker, mut raw) = stream("--max-messages 2 --on-full drop-oldest");
    let seek = |to: &str| run(&broker, &words(&format!("group seek orders -g mail --from {to}")));
    publish(&mut raw, "orders", 0..2);
    assert!(!seek("beginning").contains("warning"));

    publish(&mut raw, "orders", 2..7);
    until("retention has run", || get(&broker, "/api/v1/queues/orders")["first_seq"] == 5);
    for (to, deleted) in [
        ("beginning", "the 5 messages before it"),
        ("offset=4 --dry-run", "the 1 message before it"),
        ("time=2020-01-01T00:00:00Z", "the messages before it"),
    ] {
        contains_all(&seek(to), &["warning: group mail starts at offset 5", deleted, "max_bytes"]);
    }
    for to in ["offset=5", "offset=6", "end", "time=2999-01-01T00:00:00Z"] {
        assert!(!seek(to).contains("warning"), "{to}");
    }

    let preview = get(&broker, "/api/v1/queues/orders/groups/mail/preview?from=beginning");
    contains_all(&preview["notes"].to_string(), &["starts at offset 5"]);
}

#[test]
fn a_seek_names_the_dead_letters_of_its_group_that_it_replays() {
    for named in ["none", "failed"] {
        let (broker, mut raw) = stream("");
        run(&broker, &words("queue create failed"));
        run(&broker, &words(&format!("queue update orders --dead-letter-queue {named}")));
        run(&broker, &words("group create audit -q orders"));
        let reject = |group: &str, seq: u64| {
            run(&broker, &words(&format!("message reject orders -g {group} --seq {seq}")));
        };
        let seek =
            |to: &str| run(&broker, &words(&format!("group seek orders -g mail --from {to}")));

        // The message at offset 1 fails again as the copy at offset 4.
        publish(&mut raw, "orders", 0..4);
        redrive(&broker, 1);
        reject("mail", 4);
        reject("mail", 2);
        reject("audit", 3);

        let purge = "`qwer-q dlq purge orders -g mail`";
        contains_all(&seek("beginning"), &["warning", "2 dead letters (offsets 1, 2)", purge]);
        contains_all(&seek("offset=2"), &["1 dead letter (offset 2)", "--id ID"]);
        assert!(!seek("offset=3").contains("warning"));

        run(&broker, &words("dlq purge orders -g mail --yes"));
        assert!(!seek("beginning").contains("warning"));
    }
}

#[test]
fn status_advises_no_redrive_of_dead_letters_that_a_seek_has_replayed() {
    let (mut broker, mut raw) = stream("");
    run(&broker, &words("group create audit -q orders"));
    publish(&mut raw, "orders", 0..4);
    run(&broker, &words("consume orders -g audit -n 4"));
    run(&broker, &words("consume orders -g mail -n 1 --reject never"));
    run(&broker, &words("consume orders -g mail -n 3"));
    let advises_redrive = |broker: &Broker| run(broker, &["status"]).contains("dlq redrive");

    // Neither seek repeats the dead letter's message for its group.
    run(&broker, &words("group seek orders -g audit --from beginning"));
    run(&broker, &words("group seek orders -g mail --from offset=1"));
    assert!(advises_redrive(&broker));

    run(&broker, &words("group seek orders -g mail --from beginning"));
    run(&broker, &words("consume orders -g mail -n 4"));
    broker.kill();
    broker.restart();
    assert!(!advises_redrive(&broker));
    contains_all(&run(&broker, &["status", "--json"]), &["A seek of the group"]);

    run(&broker, &words("dlq purge orders --yes"));
    run(&broker, &words("consume orders -g audit -n 1 --reject never"));
    assert!(advises_redrive(&broker));
}

/// Publishes `count` events of 100 bytes, and returns the errors of those that are refused.
fn refusals(raw: &mut Raw, count: usize) -> Vec<wire::Error> {
    let results = raw.publish_payloads("log", &vec![&[b'x'; 100][..]; count]);
    results.into_iter().filter_map(|result| result.error).collect()
}

#[test]
fn a_full_stream_refuses_until_its_slowest_group_has_settled_events() {
    for limit in ["--max-messages 10", "--max-bytes 1000"] {
        let mut broker = Broker::start(&[]);
        run(&broker, &words(&format!("queue create log --mode stream {limit}")));
        run(&broker, &words("group create fast -q log"));
        run(&broker, &words("group create slow -q log"));
        assert_eq!(refusals(&mut Raw::hello(broker.address), 10), []);
        run(&broker, &words("group seek log -g fast --from end --yes"));
        broker.kill();
        broker.restart();

        let mut raw = Raw::hello(broker.address);
        contains_all(&refusals(&mut raw, 1)[0].message, &["is full", "group `slow`"]);
        contains_all(&stdout(&broker.run(&["status"])), &["unsettled", "slowest group is slow"]);

        run(&broker, &words("group seek log -g slow --from offset=4 --yes"));
        assert_eq!(refusals(&mut raw, 5).len(), 1);
        until("the settled events are deleted", || raw.info("log").first_seq == 4);

        run(&broker, &words("group delete slow -q log --yes"));
        assert_eq!(raw.info("log").depth, 10, "settled events stay while they fit");
        assert_eq!(broker.metric("qwerq_queue_refusing_fill_ratio{queue=\"log\"}"), 0.4);
    }
}

#[test]
fn a_full_queue_names_the_group_that_fills_it_and_not_one_that_retries_an_older_message() {
    for mode in ["queue", "stream"] {
        let broker = Broker::start(&[]);
        run(&broker, &words(&format!("queue create log --mode {mode} --max-messages 10")));
        run(&broker, &words("group create live -q log"));
        run(&broker, &words("group create retired -q log"));
        let mut raw = Raw::hello(broker.address);
        assert_eq!(refusals(&mut raw, 10), []);
        run(&broker, &words("consume log -g retired -n 1"));
        run(&broker, &words("consume log -g live -n 1 --nack --delay 1h"));
        run(&broker, &words("consume log -g live -n 9"));

        let refusal = refusals(&mut raw, 1).remove(0);
        assert_eq!(refusal.details["group"], "retired", "{mode}: {refusal:?}");
    }
}

#[test]
fn a_replay_of_a_stream_at_its_limit_stops_no_publisher_and_loses_no_event() {
    let seek = ["group create new -q log --from end", "group seek log -g new --from beginning"];
    for commands in [&["group create new -q log"][..], &seek] {
        let mut broker = Broker::start(&[]);
        run(&broker, &words("queue create log --mode stream --max-messages 10"));
        assert_eq!(refusals(&mut Raw::hello(broker.address), 10), []);
        for command in commands {
            run(&broker, &words(command));
        }
        assert_eq!(refusals(&mut Raw::hello(broker.address), 4), []);
        broker.terminate();
        broker.restart();

        // Only the new events fill the stream.
        let mut raw = Raw::hello(broker.address);
        assert_eq!(refusals(&mut raw, 7).len(), 1);
        let replay = json_lines(&broker, &words("consume log -g new --count 20 --json"));
        assert_eq!(seqs(&replay), Vec::from_iter(0..20));
        until("the stream is back at its limit", || raw.info("log").depth == 10);
    }
}

#[test]
fn a_stream_without_groups_accepts_every_event_and_keeps_the_newest() {
    let broker = Broker::start(&[]);
    run(&broker, &words("queue create log --mode stream --max-messages 10"));
    let mut raw = Raw::hello(broker.address);
    assert_eq!(refusals(&mut raw, 500), []);
    until("retention has run", || raw.info("log").first_seq == 490);
    contains_all(&run_ok(&broker, &["status", "--check"]), &["No problems"]);
}

#[test]
fn readers_and_seeks_learn_of_the_events_deleted_behind_an_unsettled_one() {
    let (broker, mut raw) = stream("--max-messages 4");
    publish(&mut raw, "orders", 0..1);
    assert_eq!(fetch(&mut raw, "orders", "mail").len(), 1, "it stays leased");
    for number in 1..10 {
        publish(&mut raw, "orders", number..number + 1);
        assert_eq!(drain(&mut raw, "orders", "mail").len(), 1);
    }
    until("retention has run", || raw.info("orders").depth == 4);
    assert_eq!(broker.metric("qwerq_group_skipped_total{queue=\"orders\",group=\"mail\"}"), 0.0);

    let read = open_reader(&broker, At::Beginning(true)).0.take(4);
    let read: Vec<_> = read.iter().map(|message| (message.seq, message.skipped)).collect();
    assert_eq!(read, [(0, 0), (7, 6), (8, 0), (9, 0)]);
    for (query, skipped) in [
        ("from=beginning", json!(6)),
        ("from=offset=3", json!(4)),
        ("from=offset=0&limit=1", Value::Null),
        ("from=offset=0&where=total_cents%3C0", json!(6)),
    ] {
        let page = get(&broker, &format!("/api/v1/streams/orders/messages?{query}"));
        assert_eq!(page["skipped"], skipped, "{query}: {page}");
    }

    let lower = run(&broker, &words("queue update orders --max-messages 1 --dry-run"));
    contains_all(&lower, &["remove 3 stored messages"]);
    assert!(!lower.contains("loses"), "{lower}");

    let seek = |to: &str| run(&broker, &words(&format!("group seek orders -g mail --from {to}")));
    contains_all(&seek("offset=3 --dry-run"), &["starts at offset 7", "the 4 messages before it"]);
    contains_all(&seek("beginning"), &["warning", "misses 6 messages"]);
    assert_eq!(drain(&mut raw, "orders", "mail"), [0, 7, 8, 9]);
}

#[test]
fn a_full_stream_deletes_settled_events_unless_it_is_set_to_reject() {
    let file = "[[queue]]\nname = 'applied'\nmode = 'stream'\n\
        [[queue]]\nname = 'applied-audit'\non_full = 'reject'\nmode = 'stream'\n";
    let mut broker = Broker::start(&[]);
    run(&broker, &words("queue create created --mode stream"));
    run(&broker, &words("queue create created-audit --mode stream --on-full reject"));
    let project = Project::new(file);
    let config = project.path("qwerq.toml");
    run(&broker, &["apply", "--config", config.to_str().expect("a plain name")]);
    broker.kill();
    broker.restart();

    let mut raw = Raw::hello(broker.address);
    for queue in ["created", "applied", "created-audit", "applied-audit"] {
        run(&broker, &words(&format!("queue update {queue} --max-messages 1")));
        raw.publish_payloads(queue, &[b"first"]);
        let error = raw.publish_payloads(queue, &[b"second"]).remove(0).error;
        let kept = if queue.ends_with("audit") {
            contains_all(&error.expect("it is full").message, &["keeps consumed messages"]);
            "first"
        } else {
            assert_eq!(error, None, "{queue}");
            "second"
        };
        until("one event is left", || raw.info(queue).depth == 1);
        assert_eq!(raw.stored(queue)[0].payload, kept, "{queue}");
    }
}

#[test]
fn a_broker_that_creates_streams_by_default_gives_them_the_default_of_streams() {
    for (flags, on_full) in
        [("--mode stream", "drop-settled"), ("--mode stream --on-full reject", "reject")]
    {
        let broker = Broker::start(&words(flags));
        run(&broker, &words("publish implicit a"));
        run(&broker, &words("queue create explicit"));
        for queue in ["implicit", "explicit"] {
            let options = Raw::hello(broker.address).info(queue).options.expect("it has options");
            assert_eq!(options.on_full(), on_full, "{flags}: {queue}");
        }
    }
}
