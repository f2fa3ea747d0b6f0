//! `apply --check` for a queue that has copies from `create_named`.

use qwerq_proto::{Opcode, wire};

use super::{command, exits_with, queue};
use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, stderr, stdout, words};
use crate::support::project::{Project, order};
use crate::support::raw::Raw;

const ADMIN: &str = "the admin token";

/// Runs a command in a repository whose `shop.v1.Order` has these further fields.
#[track_caller]
fn run(broker: &Broker, token: &str, fields: &str, line: &str, exit: i32) -> String {
    let project = Project::new(&queue("orders", "shop.v1.Order"));
    project.write("order.proto", &order(fields));
    let output = command(broker, &project, &words(line)).env("QWERQ_AUTH_TOKEN", token).finish();
    let said = stdout(&output) + &stderr(&output);
    assert_eq!(output.status.code(), Some(exit), "{line}: {said}");
    said
}

/// Starts a broker on which `orders` has a `total`, and connects `billing`, which has made a copy.
fn broker_with_copy() -> (Broker, Raw) {
    let broker = Broker::start(&["--auth-token", ADMIN]);
    run(&broker, ADMIN, "int64 total = 2;", "apply", 0);
    let mut raw = Raw::connect(broker.address);
    let hello = wire::Hello {
        min_protocol: 1,
        max_protocol: 2,
        client_name: "billing".to_owned(),
        token: ADMIN.to_owned(),
        ..wire::Hello::default()
    };
    raw.ask::<wire::HelloAck>(Opcode::Hello, &hello, Opcode::HelloAck);
    let request =
        wire::QueueCopy { name: "acme".to_owned(), origin: "orders".to_owned(), with_groups: true };
    raw.ask::<wire::Done>(Opcode::QueueCopy, &request, Opcode::Done);
    (broker, raw)
}

#[test]
fn a_reader_of_a_copy_fails_the_check_unless_the_token_cannot_see_it() {
    let (broker, mut billing) = broker_with_copy();
    let contract = billing.info("acme").contract.expect("it has one").fingerprint;
    let queue = "acme".to_owned();
    billing.consume_as(&wire::Consume { subscription: 1, queue, contract, ..Default::default() });

    let removed = "reserved 2; reserved 'total';";
    run(&broker, ADMIN, "int64 total = 2; string note = 3;", "apply --check", 0);
    contains_all(
        &run(&broker, ADMIN, removed, "apply --check", 1),
        &["[field-removed]", "`billing` consumes acme with the token admin (", "--force orders"],
    );
    contains_all(&run(&broker, ADMIN, removed, "apply --check --json", 1), &[r#""queue":"acme""#]);

    let created = run(&broker, ADMIN, "", "token create ci --look orders", 0);
    let token = created.lines().next().expect("the secret");
    let said = run(&broker, token, removed, "apply --check", 0);
    contains_all(&said, &["the token may not look at 1 copy of orders"]);
    assert!(!said.contains("acme"), "{said}");

    // The copy is behind after this, but only what a file changes counts.
    run(&broker, ADMIN, removed, "apply --force orders", 0);
    run(&broker, ADMIN, &format!("{removed} string note = 3;"), "apply --check", 0);
}

#[test]
fn a_message_in_a_copy_fails_the_check_if_it_would_be_misread() {
    let (broker, _billing) = broker_with_copy();
    run(&broker, ADMIN, "", r#"publish acme {"total":5}"#, 0);
    run(&broker, ADMIN, "uint64 total = 2;", "apply --check", 0);
    run(&broker, ADMIN, "", r#"publish acme {"total":-5}"#, 0);
    let said = run(&broker, ADMIN, "uint64 total = 2;", "apply --check", 1);
    contains_all(&said, &["messages: 1 waiting in acme"]);
}

#[test]
fn a_queue_cannot_leave_the_file_while_a_copy_has_a_backlog() {
    let (broker, _billing) = broker_with_copy();
    let spare = "[[queue]]\nname = 'spare'\nmode = 'queue'\n";
    let project = Project::new(&(queue("orders", "shop.v1.Order") + spare));
    project.write("order.proto", &order("int64 total = 2;"));
    exits_with(0, &broker, &project, &["apply", "--auth-token", ADMIN]);

    project.write("qwerq.toml", &format!("{spare}max_deliveries = 3\n"));
    let check = ["apply", "--check", "--auth-token", ADMIN];
    exits_with(0, &broker, &project, &check);
    run(&broker, ADMIN, "", r#"publish acme {"total":5}"#, 0);
    contains_all(&exits_with(1, &broker, &project, &check), &["1 waiting in acme"]);
}
