//! `contract register` and REST refuse a version that the queue's rule allows, if it breaks a reader
//! that the broker knows. The dashboard registers through REST.

use qwerq_proto::{Opcode, wire};
use serde_json::json;

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, json_lines, run_ok, stderr, stdout, words};
use crate::support::http::ask;
use crate::support::patience::until;
use crate::support::project::{Project, order, register};
use crate::support::raw::Raw;

const TOTAL: &str = "int64 total = 2;\n";
const RESERVED: &str = "reserved 2; reserved \"total\";\n";

/// Connects `billing`, which was generated from the queue's active version.
fn billing(broker: &Broker, queue: &str, reads: Option<&str>) -> Raw {
    let mut raw = Raw::connect(broker.address);
    let client_name = "billing".to_owned();
    let hello = wire::Hello { min_protocol: 1, max_protocol: 2, client_name, ..Default::default() };
    raw.ask::<wire::HelloAck>(Opcode::Hello, &hello, Opcode::HelloAck);
    let contract = raw.info(queue).contract.expect("it has one").fingerprint;
    raw.consume_as(&wire::Consume {
        subscription: 1,
        queue: queue.to_owned(),
        contract,
        reads: reads.map(|field| wire::Reads { fields: vec![field.to_owned()] }),
        ..wire::Consume::default()
    });
    raw
}

/// Asserts that a version of `orders` with these fields is refused, with all `parts` in the error.
#[track_caller]
fn is_refused(broker: &Broker, fields: &str, parts: &[&str]) {
    let project = Project::empty();
    project.write("order.proto", &order(fields));
    let file = project.path("order.proto").display().to_string();
    for verb in ["register", "check"] {
        let args = ["contract", verb, "orders", "-m", "Order", "-p", &file];
        let output = broker.run(&args);
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        let said = stdout(&output) + &stderr(&output);
        contains_all(&said, &[parts, &["clients that the broker knows"]].concat());
    }

    let body = json!({"files": {"order.proto": order(fields)}}).to_string();
    let headers = [("content-type", "application/json")];
    let post = |path| ask(broker.http, "POST", path, &headers, body.as_bytes());
    contains_all(
        &post("/api/v1/schemas/orders").problem(409, "schema-incompatible").to_string(),
        parts,
    );
    assert_eq!(post("/api/v1/schemas/orders/check").ok()["allowed"], false);
}

#[test]
fn removing_a_field_that_is_read_needs_force_under_every_rule() {
    for rule in ["wire-json", "wire,backward", "none"] {
        let broker = Broker::start(&[]);
        run_ok(&broker, &["queue", "create", "orders", "--compatibility", rule]);
        register(&broker, "orders", TOTAL, &[]);
        let _billing = billing(&broker, "orders", None);

        is_refused(&broker, RESERVED, &["`billing`", "shop.v1.Order.total"]);
        register(&broker, "orders", &format!("{TOTAL} string note = 3;\n"), &[]);
        register(&broker, "orders", &format!("{RESERVED} string note = 3;\n"), &["--force"]);
        // What is already broken does not count.
        register(&broker, "orders", &format!("{RESERVED} string note = 3; bool a = 4;\n"), &[]);
    }
}

#[test]
fn a_reader_of_a_copy_counts_until_its_next_build_runs() {
    let broker = Broker::start(&[]);
    register(&broker, "orders", TOTAL, &[]);
    let request =
        wire::QueueCopy { name: "acme".to_owned(), origin: "orders".to_owned(), with_groups: true };
    Raw::hello(broker.address).ask::<wire::Done>(Opcode::QueueCopy, &request, Opcode::Done);
    drop(billing(&broker, "acme", None));
    until("the broker notices", || {
        let clients = json_lines(&broker, &words("contract clients acme --json"));
        clients.iter().all(|client| client["connected"] == false)
    });
    is_refused(&broker, RESERVED, &["`billing`", "last seen"]);

    let _next_build = billing(&broker, "acme", Some("id"));
    register(&broker, "orders", RESERVED, &[]);
}

#[test]
fn the_number_of_a_rolled_back_field_is_not_reused_while_its_client_is_known() {
    let broker = Broker::start(&[]);
    register(&broker, "orders", "", &[]);
    register(&broker, "orders", "int64 tip = 2;\n", &[]);
    let _billing = billing(&broker, "orders", None);
    register(&broker, "orders", "", &["--force"]);

    is_refused(&broker, "int64 discount = 2;\n", &["`billing`", "number-reused", "tip"]);
    register(&broker, "orders", "int64 tip = 2;\n", &[]);
}

#[test]
fn activating_a_later_version_needs_force_if_it_breaks_a_reader() {
    let broker = Broker::start(&[]);
    register(&broker, "orders", TOTAL, &[]);
    register(&broker, "orders", RESERVED, &[]);
    register(&broker, "orders", TOTAL, &["--force"]);
    let _billing = billing(&broker, "orders", None);

    contains_all(
        &fails(&broker, 1, &words("contract rollback orders --version 2")),
        &["`billing`"],
    );
    let path = "/api/v1/schemas/orders/versions/2/activate";
    let post = |body| ask(broker.http, "POST", path, &[("content-type", "application/json")], body);
    post(b"{}").problem(409, "schema-incompatible");
    post(br#"{"force": true}"#).ok();
}
