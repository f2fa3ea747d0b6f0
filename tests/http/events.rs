//! `/api/v1/ws`: the events that watchers receive, and the examples in docs/reference/events.md.

use std::collections::BTreeSet;
use std::net::TcpStream;

use bytes::Bytes;
use qwerq_proto::{Opcode, wire};
use serde_json::{Value, json};
use tungstenite::client::IntoClientRequest;
use tungstenite::{Message, WebSocket};

use crate::support::broker::Broker;
use crate::support::cli::{run_ok, words};
use crate::support::http::ask;
use crate::support::patience::{TimeoutReader, connect, timed_out};
use crate::support::raw::Raw;

/// A client of the event stream.
struct Watcher(WebSocket<TimeoutReader<TcpStream>>);

impl Watcher {
    /// Connects, or returns the HTTP status of the refusal.
    fn connect(broker: &Broker, headers: &[(&'static str, &str)]) -> Result<Watcher, u16> {
        let mut request =
            format!("ws://{}/api/v1/ws", broker.http).into_client_request().expect("an address");
        for (name, value) in headers {
            request.headers_mut().insert(*name, value.parse().expect("a header"));
        }
        let stream =
            TimeoutReader::new("the broker tells its watcher something", connect(broker.http));
        match tungstenite::client(request, stream) {
            Ok((socket, _)) => Ok(Watcher(socket)),
            Err(tungstenite::HandshakeError::Failure(tungstenite::Error::Http(response))) => {
                Err(response.status().as_u16())
            }
            Err(error) => panic!("no handshake: {error}"),
        }
    }

    fn open(broker: &Broker) -> Watcher {
        Watcher::connect(broker, &[]).unwrap_or_else(|status| panic!("refused with {status}"))
    }

    fn ask(&mut self, request: &Value) {
        self.0.send(Message::Text(request.to_string().into())).expect("the broker reads");
    }

    /// The next event; `None` when the broker closed.
    fn next(&mut self) -> Option<Value> {
        loop {
            match self.0.read().ok()? {
                Message::Text(text) => {
                    return Some(serde_json::from_str(&text).expect("an event is JSON"));
                }
                Message::Close(close) => {
                    assert_eq!(close.map(|close| close.code.into()), Some(1001_u16));
                    return None;
                }
                _ => {}
            }
        }
    }

    /// Asserts that the broker closes the connection as unauthorized.
    fn is_refused(&mut self) {
        let close =
            (0..1_000).find_map(|_| match self.0.read().expect("the broker closes in order") {
                Message::Close(close) => {
                    close.map(|close| (u16::from(close.code), close.reason.to_string()))
                }
                _ => None,
            });
        assert_eq!(close, Some((1008, "unauthorized".to_owned())));
    }

    /// Returns the first event that matches `wanted`. Ticks arrive continuously, so the wait is
    /// limited by their number.
    fn until(&mut self, what: &str, wanted: impl Fn(&Value) -> bool) -> Value {
        const EVENTS_MAX: usize = 60;
        let events = std::iter::from_fn(|| self.next()).take(EVENTS_MAX);
        events
            .into_iter()
            .find(wanted)
            .unwrap_or_else(|| timed_out(&format!("the broker tells its watcher {what}")))
    }
}

fn queue<'a>(event: &'a Value, name: &str) -> Option<&'a Value> {
    event["queues"].as_array()?.iter().find(|queue| queue["name"] == name)
}

#[test]
fn the_first_snapshot_has_the_rates_of_the_time_before_it() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    raw.consume("orders", "billing", 1_000);

    Raw::hello(broker.address).publish_payloads("orders", &[&b"1"[..]; 100]);
    raw.take(100);

    let snapshot = Watcher::open(&broker).next().expect("a snapshot");
    let rates = &queue(&snapshot, "orders").expect("it is shown")["rates"];
    for name in ["published", "delivered"] {
        let rate = rates[name].as_f64().expect("a rate");
        assert!(rate > 0.0 && rate <= 10.0, "{rates}");
    }
}

#[test]
fn calls_and_reads_have_rates_and_a_snoozed_message_is_not_acked() {
    let broker = Broker::start(&[]);
    let mut watcher = Watcher::open(&broker);
    watcher.next().expect("a snapshot");

    let mut raw = Raw::hello(broker.address);
    raw.publish_payloads("orders", &[b"1"]);
    raw.consume("orders", "billing", 1);
    let message = raw.take_one();
    let snooze = wire::Settle { snooze: true, delay_ms: Some(3_600_000), ..Default::default() };
    raw.settle(Opcode::Nack, &message, snooze);
    run_ok(&broker, &words("queue create log --mode stream"));
    run_ok(&broker, &words("publish log 1"));
    run_ok(&broker, &words("consume log --from beginning -n 1"));
    raw.create("quotes", wire::QueueOptions::default());
    let mut silent = Raw::hello(broker.address);
    silent.consume_as(&wire::Consume {
        queue: "quotes".to_owned(),
        subscription: 1,
        role: wire::Role::Serve.into(),
        ..Default::default()
    });
    raw.send(
        Opcode::Call,
        Some(7),
        &wire::Call { queue: "quotes".to_owned(), timeout_ms: 1, ..Default::default() },
    );

    watcher.until("of each kind of traffic", |event| {
        let has = |name, rate: &str| {
            queue(event, name).is_some_and(|it| it["rates"][rate].as_f64() > Some(0.0))
        };
        assert!(!has("orders", "acked") && !has("orders", "read") && !has("quotes", "answered"));
        has("orders", "delivered") && has("log", "read") && has("quotes", "calls")
    });
}

#[test]
fn a_watcher_receives_a_snapshot_and_then_updates() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    raw.publish_payloads("orders", &[b"1", b"2", b"3"]);
    raw.publish_payloads("quiet", &[b"1"]);
    let mut watcher = Watcher::open(&broker);
    let snapshot = watcher.next().expect("a snapshot");
    assert_eq!(snapshot["type"], "snapshot");
    assert_eq!(snapshot["totals"]["depth"], 4);
    assert_eq!(queue(&snapshot, "orders").expect("it is shown")["counts"]["published"], 3);
    assert_eq!(watcher.next().expect("a tick")["type"], "tick");

    raw.consume("orders", "billing", 10);
    let messages = raw.take(3);
    raw.ack(&messages[0]);
    raw.settle(
        Opcode::Reject,
        &messages[1],
        wire::Settle { reason: "no such customer".to_owned(), ..wire::Settle::default() },
    );
    let tick = watcher.until("of a dead letter", |event| {
        queue(event, "orders").is_some_and(|orders| orders["counts"]["dead_lettered"] == 1)
    });
    let orders = queue(&tick, "orders").expect("it is shown");
    assert_eq!(
        (&orders["depth"], &orders["in_flight"], &orders["consumers"]),
        (&json!(1), &json!(1), &json!(1))
    );
    assert_eq!((&orders["dead_letters"], &tick["totals"]["dead_letters"]), (&json!(1), &json!(1)));
    assert_eq!(
        (&orders["counts"]["delivered"], &orders["counts"]["acked"]),
        (&json!(3), &json!(1))
    );
    assert!(orders["rates"]["delivered"].as_f64().expect("a rate") > 0.0, "{orders}");

    let trouble =
        json!([{"kind": "dead-letters", "severity": "bad", "text": "1 dead letter, 1 in 10 s"}]);
    // The second problem is `quiet`, which has no consumer group.
    assert_eq!((&orders["troubles"], &tick["totals"]["troubled"]), (&trouble, &json!(2)));
    assert_eq!(
        queue(&tick, "quiet").expect("it is shown")["troubles"][0]["kind"],
        "never-consumed"
    );
    // The busiest come first.
    assert_eq!(tick["queues"][0]["name"], "orders");
}

#[test]
fn the_backlog_of_a_stream_excludes_messages_that_its_groups_have_read() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    raw.create(
        "log",
        wire::QueueOptions { mode: Some("stream".to_owned()), ..wire::QueueOptions::default() },
    );
    raw.publish_payloads("log", &[b"1", b"2", b"3"]);
    let mut watcher = Watcher::open(&broker);
    let mut becomes = |depth: u64, backlog: u64, ready: u64| {
        let what = format!("of {depth} messages, {backlog} in the backlog and {ready} ready");
        let event = watcher.until(&what, |event| {
            let log = queue(event, "log").expect("it is shown");
            (&log["depth"], &log["backlog"], &log["ready"])
                == (&json!(depth), &json!(backlog), &json!(ready))
        });
        assert_eq!(event["totals"]["backlog"], json!(backlog));
    };

    // Without a group, all messages are readable, but none is backlog.
    becomes(3, 0, 3);
    let end = wire::StartAt { at: Some(wire::start_at::At::End(true)) };
    let group = wire::GroupRequest {
        queue: "log".to_owned(),
        group: "indexer".to_owned(),
        start_at: Some(end),
    };
    let _: wire::Done = raw.ask(Opcode::GroupCreate, &group, Opcode::Done);
    becomes(3, 0, 0);
    raw.publish_payloads("log", &[b"4", b"5"]);
    becomes(5, 2, 2);
}

#[test]
fn a_watch_request_selects_the_queues_and_groups() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    for name in ["a", "b", "c"] {
        raw.create(name, wire::QueueOptions::default());
    }

    raw.send(
        Opcode::GroupCreate,
        None,
        &wire::GroupRequest { queue: "b".to_owned(), group: "g".to_owned(), start_at: None },
    );
    let _: wire::Done = raw.expect(Opcode::Done);
    let mut watcher = Watcher::open(&broker);
    assert_eq!(watcher.next().expect("a snapshot")["queues"].as_array().map(Vec::len), Some(3));

    watcher.ask(&json!({"watch": {"top": 1, "queues": ["c"], "groups": ["b", "gone"]}}));
    let snapshot = watcher.until("all anew", |event| event["type"] == "snapshot");
    let names: Vec<_> = snapshot["queues"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|queue| queue["name"].clone())
        .collect();
    assert_eq!(names, ["b", "c", "a"]);
    assert_eq!(queue(&snapshot, "b").expect("it is shown")["groups"][0]["name"], "g");
    assert!(queue(&snapshot, "c").expect("it is shown").get("groups").is_none());

    watcher.ask(&json!({"watch": {"top": 1_000}}));
    let error = watcher.until("an error", |event| event["type"] == "error");
    assert!(error["message"].as_str().expect("text").contains("at most 200"), "{error}");
    assert_eq!(
        watcher.until("a tick", |event| event["type"] == "tick")["queues"].as_array().map(Vec::len),
        Some(3)
    );
}

#[test]
fn a_contract_change_is_sent_to_watchers_and_subscribed_clients() {
    let broker = Broker::start(&[]);
    let folder = tempfile::tempdir().expect("a temporary directory");
    let register = |fields: &str, further: &[&str]| {
        let file = folder.path().join("shop.proto");
        std::fs::write(&file, format!("syntax = \"proto3\";\nmessage Order {{ {fields} }}\n"))
            .expect("writable");
        let file = file.to_str().expect("UTF-8");
        let done = broker.run(
            &[&["schema", "register", "-q", "orders", "-p", file, "-m", "Order"], further].concat(),
        );
        assert!(done.status.success(), "{done:?}");
    };
    register("string id = 1;", &[]);
    let mut listener = Raw::connect(broker.address);
    let features = vec!["schema-events".to_owned(), "no-such-thing".to_owned()];
    listener.send(
        Opcode::Hello,
        None,
        &wire::Hello { min_protocol: 1, max_protocol: 1, features, ..wire::Hello::default() },
    );
    let ack: wire::HelloAck = listener.expect(Opcode::HelloAck);
    assert_eq!(ack.features, ["schema-events"]);

    let mut watcher = Watcher::open(&broker);
    assert_eq!(
        queue(&watcher.next().expect("a snapshot"), "orders").expect("it is shown")["schema_version"],
        1
    );

    register("string id = 1; int64 cents = 2;", &[]);
    let changed: wire::SchemaChanged = listener.expect(Opcode::SchemaChanged);
    let version = changed.version.expect("a version");
    assert_eq!((version.queue.as_str(), version.version), ("orders", 2));
    let event = watcher.until("that a contract has changed", |event| event["type"] == "schema");
    assert_eq!(event, json!({"type": "schema", "queue": "orders", "version": 2, "before": 1}));

    // Registering known content reactivates its old version.
    register("string id = 1;", &["--force"]);
    assert_eq!(
        listener
            .expect::<wire::SchemaChanged>(Opcode::SchemaChanged)
            .version
            .map(|version| version.version),
        Some(1)
    );
}

#[test]
fn watching_requires_a_token_and_an_allowed_origin() {
    let broker = Broker::start_with(&[], &[("QWERQ_AUTH_TOKEN", "s3cret")]);
    assert_eq!(Watcher::connect(&broker, &[]).err(), Some(401));
    assert_eq!(Watcher::connect(&broker, &[("authorization", "Bearer wrong")]).err(), Some(401));
    let token = ("authorization", "Bearer s3cret");
    assert!(Watcher::connect(&broker, &[token]).is_ok());
    assert_eq!(
        Watcher::connect(&broker, &[token, ("origin", "https://evil.example")]).err(),
        Some(403)
    );
    let own = format!("http://{}", broker.http);
    assert!(Watcher::connect(&broker, &[token, ("origin", &own)]).is_ok());
}

#[test]
fn a_logout_or_revocation_closes_its_websockets_and_fetches() {
    let broker = Broker::start(&["--auth-token", "s3cret"]);
    let post = |path: &str, who: (&str, &str), body: Value| {
        ask(
            broker.http,
            "POST",
            &format!("/api/v1/{path}"),
            &[("content-type", "application/json"), who],
            body.to_string().as_bytes(),
        )
    };
    let login = |token: &str, cookie: &str| {
        let answer = post("login", ("cookie", cookie), json!({ "token": token }));
        answer
            .header("set-cookie")
            .and_then(|cookie| cookie.split(';').next())
            .expect("a cookie")
            .to_owned()
    };
    let watch = |who: (&'static str, &str)| {
        let mut watcher = Watcher::connect(&broker, &[who]).expect("it is let in");
        watcher.next().expect("a snapshot");
        watcher
    };
    let admin = ("authorization", "Bearer s3cret");
    let made =
        post("tokens", admin, json!({"name": "ci", "rights": [{"right": "look", "queues": "*"}]}))
            .ok();
    let secret = made["secret"].as_str().expect("a secret");
    let cookies = [login("s3cret", ""), login("s3cret", ""), login(secret, "")];
    let [mut logged_out, mut replaced, mut of_token] =
        cookies.each_ref().map(|cookie| watch(("cookie", cookie)));
    let mut by_header = watch(("authorization", &format!("Bearer {secret}")));

    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| {
            post("queues/orders/fetch", ("cookie", &cookies[0]), json!({"wait_ms": 60_000}))
        });
        replaced.until("of the queue that the fetch has created", |event| {
            queue(event, "orders").is_some()
        });
        assert_eq!(post("logout", ("cookie", &cookies[0]), json!({})).status, 204);
        waiting.join().expect("an answer").problem(401, "unauthorized");
    });
    logged_out.is_refused();
    login("s3cret", &cookies[1]);
    replaced.is_refused();

    by_header.next().expect("others go on");
    assert_eq!(ask(broker.http, "DELETE", "/api/v1/tokens/ci", &[admin], b"").status, 204);
    by_header.is_refused();
    of_token.is_refused();
}

#[test]
fn the_totals_count_the_groups_that_a_token_may_see() {
    let broker = Broker::start_with(&[], &[("QWERQ_AUTH_TOKEN", "s3cret")]);
    let admin = |args: &[&str]| {
        crate::support::cli::run_ok(&broker, &[args, &["--auth-token", "s3cret"]].concat())
    };
    for queue in ["mine", "other"] {
        admin(&["queue", "create", queue]);
        admin(&["group", "create", "billing", "-q", queue]);
    }

    let bearer = format!("Bearer {}", admin(&["token", "create", "team", "--look", "mine"]).trim());
    let snapshot = Watcher::connect(&broker, &[("authorization", &bearer)])
        .expect("the token is valid")
        .next()
        .expect("a snapshot");
    assert_eq!(
        (&snapshot["totals"]["queues"], &snapshot["totals"]["groups"]),
        (&json!(1), &json!(1))
    );
}

#[test]
fn shutdown_closes_watchers_without_waiting_for_them() {
    let mut broker = Broker::start(&[]);
    let mut watcher = Watcher::open(&broker);
    watcher.next().expect("a snapshot");
    let stopping = std::thread::spawn(move || broker.terminate());
    while watcher.next().is_some() {}
    assert!(stopping.join().expect("the broker was stopped").success());
}

/// Collects every path in a JSON value, with `[]` for array elements.
fn paths(value: &Value, at: &str, found: &mut BTreeSet<String>) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                paths(value, &format!("{at}.{name}"), found);
            }
        }
        Value::Array(items) => {
            for item in items {
                paths(item, &format!("{at}[]"), found);
            }
        }
        _ => {
            found.insert(at.to_owned());
        }
    }
}

#[test]
fn the_example_in_the_docs_has_the_fields_that_are_sent() {
    let page =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/events.md"))
            .expect("the page is there");
    let example = page
        .split("```json\n")
        .find(|part| part.starts_with("{\n  \"type\": \"snapshot\""))
        .expect("an example");
    let example: Value =
        serde_json::from_str(example.split("```").next().expect("the block ends")).expect("JSON");
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    raw.consume("orders", "billing", 1);

    // A group without consumers becomes a problem once there is a message.
    let unattended =
        wire::GroupRequest { queue: "orders".to_owned(), group: "late".to_owned(), start_at: None };
    let _: wire::Done = raw.ask(Opcode::GroupCreate, &unattended, Opcode::Done);
    let item =
        wire::PublishItem { payload: Bytes::from_static(b"x"), ..wire::PublishItem::default() };
    let publish =
        wire::Publish { queue: "orders".to_owned(), items: vec![item], ..wire::Publish::default() };
    let _: wire::PublishAck = raw.ask(Opcode::Publish, &publish, Opcode::PublishAck);
    let mut watcher = Watcher::open(&broker);
    watcher.next().expect("a snapshot");
    watcher.ask(&json!({"watch": {"groups": ["orders"]}}));
    let sent = watcher.until("all anew", |event| event["type"] == "snapshot");
    let mut documented = BTreeSet::new();
    let mut found = BTreeSet::new();
    paths(&example, "", &mut documented);
    paths(&sent, "", &mut found);
    assert_eq!(documented, found);
}
