//! QUEUE_COPY, which `create_named` sends. `tests/gen/apply/copies.rs` has the checks of a deploy.

use std::sync::Barrier;
use std::thread;

use prost::Message as _;
use qwerq_proto::{Opcode, wire};

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, json_lines, run_ok, stdout, words};
use crate::support::patience::until;
use crate::support::project::register;
use crate::support::raw::Raw;

const TIP: &str = "int64 tip = 2;\n";

fn try_copy(raw: &mut Raw, origin: &str, name: &str) -> Result<(), wire::Error> {
    let request =
        wire::QueueCopy { name: name.to_owned(), origin: origin.to_owned(), with_groups: true };
    raw.send(Opcode::QueueCopy, Some(1), &request);
    let frame = raw.next().expect("the connection is open");
    if frame.opcode == Opcode::Done as u8 {
        return Ok(());
    }
    Err(wire::Error::decode(frame.payload).expect("an ERROR"))
}

/// Copies `orders`, and asserts that both then have the same active version.
#[track_caller]
fn copy(broker: &Broker, name: &str) {
    let mut raw = Raw::hello(broker.address);
    try_copy(&mut raw, "orders", name).expect("the copy is accepted");
    let [origin, copy] = ["orders", name].map(|it| raw.info(it).contract.map(|it| it.fingerprint));
    assert_eq!(copy, origin);
}

/// Returns the number of each version, and whether it is active and retired.
fn history(broker: &Broker, queue: &str) -> Vec<(u32, bool, bool)> {
    let list = wire::SchemaList { queue: queue.to_owned(), all_versions: true };
    let listed: wire::SchemaListResponse =
        Raw::hello(broker.address).ask(Opcode::SchemaList, &list, Opcode::SchemaListResponse);
    listed.versions.iter().map(|it| (it.version, it.active, it.retired)).collect()
}

#[test]
fn a_copy_has_the_options_versions_and_origin_also_after_restarts() {
    let mut broker = Broker::start(&[]);
    run_ok(&broker, &words("queue create orders --max-deliveries 7 --groups declared"));
    register(&broker, "orders", "", &[]);
    register(&broker, "orders", TIP, &[]);
    register(&broker, "orders", "int64 tip = 2; string note = 3;\n", &[]);
    register(&broker, "orders", TIP, &["--force"]);
    run_ok(&broker, &words("contract retire orders --version 1"));
    copy(&broker, "acme");
    try_copy(&mut Raw::hello(broker.address), "acme", "acme.eu").expect("a copy can be copied");

    let stops: [fn(&mut Broker); 3] =
        [|_| {}, Broker::kill, |broker| assert!(broker.terminate().success())];
    for (round, stop) in stops.into_iter().enumerate() {
        stop(&mut broker);
        if round > 0 {
            broker.restart();
        }
        let mut raw = Raw::hello(broker.address);
        for name in ["acme", "acme.eu"] {
            let info = raw.info(name);
            let options = info.options.expect("a queue has options");
            assert_eq!(
                (&*info.origin, options.max_deliveries(), options.groups()),
                ("orders", 7, "auto")
            );
            assert_eq!(
                history(&broker, name),
                [(1, false, true), (2, true, false), (3, false, false)]
            );
        }
        let name = wire::QueueName { name: "orders".to_owned() };
        let known: wire::SchemaClients =
            raw.ask(Opcode::SchemaClients, &name, Opcode::SchemaClientsResponse);
        assert_eq!(known.copies, ["acme", "acme.eu"]);
        run_ok(&broker, &["publish", "acme", r#"{"tip": 5}"#]);
        assert!(!broker.run(&words("publish acme --hex 0a")).status.success(), "it validates");
    }
}

#[test]
fn five_replicas_create_and_update_one_copy_at_once() {
    let broker = Broker::start(&[]);
    register(&broker, "orders", "", &[]);
    for fields in [TIP, "int64 tip = 2; string note = 3;\n"] {
        register(&broker, "orders", fields, &[]);
        let start = Barrier::new(5);
        let replica = || {
            let mut raw = Raw::hello(broker.address);
            start.wait();
            (0..20).try_for_each(|number| try_copy(&mut raw, "orders", &format!("copy.{number}")))
        };
        thread::scope(|scope| {
            for replica in [(); 5].map(|()| scope.spawn(replica)) {
                assert_eq!(replica.join().expect("it ends"), Ok(()));
            }
        });
    }
    assert_eq!(history(&broker, "copy.19"), history(&broker, "orders"));
}

#[test]
fn a_copy_follows_rollbacks_but_no_break() {
    let broker = Broker::start(&[]);
    register(&broker, "orders", "", &[]);
    copy(&broker, "asleep");
    register(&broker, "orders", TIP, &[]);
    copy(&broker, "asleep");
    copy(&broker, "awake");

    register(&broker, "orders", "", &["--force"]);
    copy(&broker, "awake");
    register(&broker, "orders", "string note = 3;\n", &[]);
    copy(&broker, "awake");
    // This one has missed the rollback, and still has the tip.
    copy(&broker, "asleep");

    let before = history(&broker, "awake");
    register(&broker, "orders", "int32 note = 3;\n", &["--force"]);
    let refused = try_copy(&mut Raw::hello(broker.address), "orders", "awake").unwrap_err();
    contains_all(&refused.message, &["`awake`", "shop.v1.Order.note"]);
    assert_eq!((&*refused.name, history(&broker, "awake")), ("schema-incompatible", before));
}

#[test]
fn an_existing_queue_keeps_its_options_and_a_refusal_creates_nothing() {
    let broker = Broker::start(&[]);
    register(&broker, "orders", "", &[]);
    run_ok(&broker, &words("queue create early --max-deliveries 2"));
    run_ok(&broker, &words("queue create events --mode stream"));
    copy(&broker, "early");
    copy(&broker, "orders");

    let mut raw = Raw::hello(broker.address);
    let early = raw.info("early");
    assert_eq!((&*early.origin, early.options.unwrap().max_deliveries()), ("orders", 2));
    assert_eq!(try_copy(&mut raw, "early", "orders"), Ok(()));
    assert_eq!(raw.info("orders").origin, "", "no queue is its own origin");

    let long = "x".repeat(1 << 20);
    for (origin, name, code) in [
        ("orders", "events", "queue-exists"),
        ("missing", "new", "queue-not-found"),
        (&long, "new", "queue-not-found"),
        ("orders", "new.dlq", "reserved-queue"),
        ("orders", &long, "invalid-name"),
    ] {
        let refused = try_copy(&mut raw, origin, name).unwrap_err();
        assert!(refused.name == code && refused.message.len() < 1_000, "{}", refused.name);
    }
    assert_eq!(json_lines(&broker, &words("queue list --json")).len(), 3);
    assert_eq!(try_copy(&mut raw, "events", "untyped"), Ok(()));
    assert_eq!(raw.info("untyped").options.unwrap().mode(), "stream");
}

#[test]
fn a_copy_needs_the_permissions_of_a_setup_by_hand() {
    const ADMIN: &str = "the admin token";
    let broker = Broker::start(&["--auth-token", ADMIN]);
    let admin = |line: &str| {
        let output = broker.command(&words(line)).env("QWERQ_AUTH_TOKEN", ADMIN).finish();
        assert!(output.status.success(), "{output:?}");
        stdout(&output).trim().to_owned()
    };
    admin("queue create failed");
    admin("queue create orders --dead-letter-queue failed");
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("order.proto");
    std::fs::write(&file, crate::support::project::order("")).expect("it is writable");
    admin(&format!("contract register orders -p {} -m Order", file.display()));

    let rights = ["--look orders", "--manage acme", "--contract acme", "--publish failed"];
    for missing in 0..=rights.len() {
        let given = rights.iter().enumerate().filter(|(at, _)| *at != missing);
        let flags: Vec<&str> = given.map(|(_, right)| *right).collect();
        let token = admin(&format!("token create t{missing} {}", flags.join(" ")));
        let mut raw = Raw::connect(broker.address);
        let hello = wire::Hello { min_protocol: 1, max_protocol: 2, token, ..Default::default() };
        raw.ask::<wire::HelloAck>(Opcode::Hello, &hello, Opcode::HelloAck);

        let refusal = try_copy(&mut raw, "orders", "acme").err().map(|error| error.name);
        assert_eq!(refusal.as_deref(), rights.get(missing).map(|_| "forbidden"), "{flags:?}");
    }
}

#[test]
fn an_rpc_that_only_replicas_serve_is_healthy_until_somebody_calls_it() {
    let broker = Broker::start(&[]);
    register(&broker, "orders", "", &["--reply", "shop.v1.Order"]);
    contains_all(&stdout(&broker.run(&words("status --json"))), &["\"no-responder\""]);

    copy(&broker, "berlin");
    run_ok(&broker, &words("status --check"));

    // The replica has crashed, and then its queue is deleted. A late call is only a note.
    for step in ["queue info berlin", "queue delete berlin --yes"] {
        run_ok(&broker, &words(step));
        assert!(!broker.run(&words("call berlin {}")).status.success());
        contains_all(&run_ok(&broker, &words("status --check")), &["note", "berlin has failed"]);
    }

    assert!(!broker.run(&words("call orders {}")).status.success());
    until("the failed call shows", || {
        broker.run(&words("status --check")).status.code() == Some(4)
    });
}

#[test]
fn a_call_to_a_queue_that_never_existed_is_a_problem() {
    let broker = Broker::start(&[]);
    assert!(!broker.run(&words("call nowhere {}")).status.success());
    let status = broker.run(&words("status --check"));
    assert_eq!(status.status.code(), Some(4), "{status:?}");
    contains_all(&stdout(&status), &["nowhere does not exist"]);
}

#[test]
fn a_new_copy_has_the_groups_and_filters_of_its_origin_unless_the_request_says_otherwise() {
    let mut broker = Broker::start(&[]);
    register(&broker, "orders", TIP, &[]);
    run_ok(&broker, &words("group create billing -q orders --max-deliveries 3"));
    run_ok(&broker, &words("group create tips -q orders --where tip>0"));
    copy(&broker, "acme");
    let (name, origin) = ("bare".to_owned(), "orders".to_owned());
    let request = wire::QueueCopy { name, origin, with_groups: false };
    Raw::hello(broker.address).ask::<wire::Done>(Opcode::QueueCopy, &request, Opcode::Done);
    run_ok(&broker, &words("group create later -q orders"));
    copy(&broker, "acme");
    broker.kill();
    broker.restart();

    let groups = |queue| json_lines(&broker, &["group", "list", "-q", queue, "--json"]);
    assert_eq!(
        groups("acme"),
        [&groups("orders")[0], &groups("orders")[2]].map(|group| {
            let mut group = group.clone();
            if group.get("queue").is_some() {
                group["queue"] = "acme".into();
            }
            group
        })
    );
    assert!(groups("bare").is_empty());

    for order in [r#"{"id": "a"}"#, r#"{"id": "b", "tip": 5}"#] {
        run_ok(&broker, &["publish", "acme", order]);
    }
    let first = |group| {
        json_lines(&broker, &["consume", "acme", "-g", group, "-n", "1", "--json"]).remove(0)
    };
    assert_eq!([&first("other")["body"]["id"], &first("tips")["body"]["id"]], ["a", "b"]);
}

#[test]
fn a_new_mark_of_the_origin_masks_its_copy_at_once() {
    let mut broker = Broker::start(&[]);
    register(&broker, "orders", "string card = 2;\n", &[]);
    copy(&broker, "acme");
    run_ok(&broker, &["publish", "acme", r#"{"id": "a", "card": "4111"}"#]);
    register(&broker, "orders", "string card = 2 [debug_redact = true];\n", &[]);
    for _ in 0..2 {
        for line in ["peek acme", "queue dump acme"] {
            let shown = stdout(&broker.run(&words(line)));
            assert!(!shown.contains("4111") && !shown.contains("NDExMQ"), "{shown}");
        }
        contains_all(&run_ok(&broker, &words("peek acme")), &["[masked]"]);
        contains_all(&run_ok(&broker, &words("peek acme --reveal")), &["4111"]);
        broker.kill();
        broker.restart();
    }
}
