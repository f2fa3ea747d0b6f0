//! `qwer-q contract clients`: the names of tokens, routers, and all queues at once.

use std::fs;

use qwerq_proto::{Opcode, wire};
use serde_json::Value;

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, json_lines, stderr, stdout, words};
use crate::support::raw::Raw;

const ADMIN: &str = "s3cret";

fn start() -> Broker {
    Broker::start_with(&[], &[("QWERQ_AUTH_TOKEN", ADMIN)])
}

#[track_caller]
fn run(broker: &Broker, secret: &str, line: &str) -> String {
    let output = broker.command(&words(line)).env("QWERQ_AUTH_TOKEN", secret).finish();
    assert!(output.status.success(), "{line}: {output:?}");
    stdout(&output).trim().to_owned()
}

/// Connects with the client name `gunicorn`, and publishes to each queue.
fn publisher(broker: &Broker, secret: &str, queues: &[&str]) -> Raw {
    build(broker, secret, ("", ""), queues)
}

/// Like [`publisher`], for one version of an application.
fn build(
    broker: &Broker,
    secret: &str,
    (application, version): (&str, &str),
    queues: &[&str],
) -> Raw {
    let mut raw = Raw::connect(broker.address);
    let hello = wire::Hello {
        min_protocol: 1,
        max_protocol: 1,
        client_name: "gunicorn".to_owned(),
        client_version: version.to_owned(),
        application: application.to_owned(),
        token: secret.to_owned(),
        ..wire::Hello::default()
    };
    let _: wire::HelloAck = raw.ask(Opcode::Hello, &hello, Opcode::HelloAck);
    for queue in queues {
        raw.publish_payloads(queue, &[b""]);
    }
    raw
}

/// Returns the queue, client and tokens of each listed client.
#[track_caller]
fn listed(broker: &Broker, secret: &str, name: &str) -> Vec<String> {
    let describe = |line: &str| {
        let client: Value = serde_json::from_str(line).expect("a line is JSON");
        let mut fields = vec![&client["queue"], &client["client"]];
        fields.extend(client["tokens"].as_array().into_iter().flatten());
        let texts: Vec<&str> = fields.into_iter().filter_map(Value::as_str).collect();
        texts.join(" ")
    };
    let command = format!("contract clients --json {name}");
    run(broker, secret, command.trim_end()).lines().map(describe).collect()
}

#[test]
fn services_with_one_name_are_told_apart_for_admins_even_after_a_restart() {
    let mut broker = start();
    let publishers = ["checkout", "backoffice"].map(|service| {
        let secret = run(&broker, ADMIN, &format!("token create {service} --publish *"));
        publisher(&broker, &secret, &["orders", "refunds"])
    });
    let viewer = run(&broker, ADMIN, "token create viewer --look orders");
    let check = |broker: &Broker| {
        assert_eq!(listed(broker, ADMIN, "orders"), ["orders gunicorn backoffice checkout"]);
        assert_eq!(listed(broker, ADMIN, "").len(), 2);
        assert_eq!(listed(broker, &viewer, ""), ["orders gunicorn"]);
        let table = run(broker, ADMIN, "contract clients orders");
        assert_eq!(table.matches("gunicorn").count(), 2, "{table}");
    };

    check(&broker);
    contains_all(&run(&broker, ADMIN, "contract clients"), &["QUEUE", "TOKEN", "backoffice"]);
    drop(publishers);
    broker.terminate();
    broker.restart();
    check(&broker);
}

#[test]
fn the_table_and_the_pages_have_one_row_for_each_application_and_json_has_every_build() {
    let mut broker = Broker::start(&[]);
    let folder = tempfile::tempdir().expect("a temporary directory");
    let proto = folder.path().join("order.proto");
    fs::write(&proto, "syntax = \"proto3\"; message Order {}").expect("a writable folder");
    run(&broker, "", &format!("contract register orders -p {} -m Order", proto.display()));
    for identity in [("shop", "1"), ("shop", "2"), ("<i>kiosk\u{1b}[2J\n", "2")] {
        build(&broker, "", identity, &["orders"]);
    }
    let _running = build(&broker, "", ("shop", "3"), &["orders"]);

    let check = |broker: &Broker, connected: &str| {
        let table = run(broker, "", "contract clients orders");
        let rows: Vec<Vec<&str>> =
            table.lines().map(|row| row.split_whitespace().collect()).collect();
        assert_eq!(rows.len(), 3, "{table}");
        assert_eq!(rows[0][..2], ["CLIENT", "APPLICATION"]);
        assert_eq!(rows[2][..6], ["gunicorn", "shop", "publish", "-", "-", connected]);
        assert!(!table.contains('\u{1b}'), "{table}");

        let json = run(broker, "", "contract clients orders --json");
        let builds: Vec<Value> =
            json.lines().map(|line| serde_json::from_str(line).expect("a line is JSON")).collect();
        assert!(builds.iter().all(|build| build["client"] == "gunicorn"), "{json}");
        assert_eq!(builds.iter().filter(|build| build["application"] == "shop").count(), 3);

        for path in ["/queues/orders/contract", "/connections"] {
            let (_, page) = broker.get(path);
            assert_eq!(page.matches("shop (gunicorn)").count(), 1, "{page}");
            assert!(page.contains("kiosk") && !page.contains("<i>kiosk"), "{page}");
        }
    };
    check(&broker, "yes");
    broker.terminate();
    broker.restart();
    check(&broker, "no");
}

#[test]
fn a_router_lists_the_clients_of_the_job_types_that_the_token_may_look_at() {
    let broker = start();
    let folder = tempfile::tempdir().expect("a temporary directory");
    let proto = "syntax = \"proto3\"; message Photo {} service Photos { rpc Resize(Photo) returns \
        (Photo); rpc Tag(Photo) returns (Photo); }";
    fs::write(folder.path().join("photos.proto"), proto).expect("a writable folder");
    fs::write(folder.path().join("qwerq.toml"), "[[queue]]\njobs = \"Photos\"\n")
        .expect("a writable folder");
    let applied =
        broker.command(&["apply", "--auth-token", ADMIN]).current_dir(folder.path()).finish();
    assert!(applied.status.success(), "{applied:?}");
    let _publisher = publisher(&broker, ADMIN, &["photos.resize", "photos.tag", "orders"]);

    let both = ["photos.resize gunicorn admin", "photos.tag gunicorn admin"];
    assert_eq!(listed(&broker, ADMIN, "photos"), both);
    let tagger = run(&broker, ADMIN, "token create tagger --look photos.tag --publish photos.*");
    assert_eq!(listed(&broker, &tagger, "photos"), ["photos.tag gunicorn"]);

    let blind = run(&broker, ADMIN, "token create blind --publish photos.*");
    let refused = broker.run(&["contract", "clients", "photos", "--auth-token", &blind]);
    contains_all(&stderr(&refused), &["forbidden", "`check`"]);
}

#[test]
fn a_list_of_several_pages_has_each_client_once() {
    let broker = Broker::start(&["--durability", "none"]);
    let names: Vec<String> = (0..1_001).map(|number| format!("q{number:04}")).collect();
    let queues: Vec<&str> = names.iter().map(String::as_str).collect();
    let _first = publisher(&broker, "", &queues);
    // This client makes the first page end in the middle of a queue.
    let mut second = Raw::hello(broker.address);
    second.publish_payloads("q0999", &[b""]);

    let clients = json_lines(&broker, &["contract", "clients", "--json"]);
    let found: Vec<_> =
        clients.iter().map(|client| client["queue"].as_str().expect("a name")).collect();
    assert_eq!(found, [&queues[..1_000], &queues[999..]].concat());
}
