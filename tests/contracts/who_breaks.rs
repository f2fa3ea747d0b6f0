//! Each consumer declares the fields that it reads, and the broker names the consumers that a new
//! version would break.

use std::collections::BTreeSet;
use std::fs;

use qwerq_proto::{Opcode, wire};
use serde_json::Value;

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok, stderr, stdout};
use crate::support::raw::Raw;

const ORDER: &str = r#"syntax = "proto3";
package shop.v1;
message Order {
  string id = 1;
  string customer = 2;
  repeated Line lines = 3;
  int64 total_cents = 4;
  Status status = 5;
  string email = 6;
  Money tax = 7;
  string note = 8;
  map<string, int32> labels = 9;
  bytes receipt = 10;
  Address address = 11;
  Channel channel = 12;
  oneof discount {
    int32 percent = 13;
    string coupon = 14;
  }
  string phone = 15;
  int32 weight = 16;
}
message Line {
  string article = 1;
  uint32 quantity = 2;
  string comment = 3;
  Money price = 4;
}
message Money {
  int64 units = 1;
  string currency = 2;
}
message Address {
  string street = 1;
  string city = 2;
}
enum Status {
  STATUS_UNKNOWN = 0;
  STATUS_PAID = 1;
  STATUS_SENT = 2;
}
enum Channel {
  CHANNEL_UNKNOWN = 0;
  CHANNEL_WEB = 1;
  CHANNEL_SHOP = 2;
}
"#;

const CONSUMERS: [(&str, &[&str]); 5] = [
    ("billing", &["id", "total_cents", "tax", "discount"]),
    ("search", &["id", "customer", "lines.article"]),
    ("mailer", &["id", "email", "customer"]),
    ("shipping", &["id", "lines.article", "lines.quantity", "address", "status"]),
    ("stats", &["total_cents", "status"]),
];

/// Each change as old text, new text, and the `service.field` pairs that it breaks. The queue's
/// rule refuses all of them.
const CHANGES: [(&str, &str, &str); 50] = [
    // No consumer reads these fields.
    ("  string note = 8;\n", "", ""),
    ("  map<string, int32> labels = 9;\n", "", ""),
    ("  bytes receipt = 10;\n", "", ""),
    ("  string phone = 15;\n", "", ""),
    ("  int32 weight = 16;\n", "", ""),
    ("  string phone = 15;\n  int32 weight = 16;\n", "", ""),
    ("  string comment = 3;\n", "", ""),
    ("  Money price = 4;\n", "", ""),
    ("  Channel channel = 12;\n", "", ""),
    ("string note", "string remark", ""),
    ("string phone", "string telephone", ""),
    ("int32 weight", "int32 grams", ""),
    ("bytes receipt", "bytes invoice", ""),
    ("string comment", "string remark", ""),
    ("Money price", "Money cost", ""),
    ("note = 8", "note = 8 [json_name = \"remark\"]", ""),
    ("string note", "int32 note", ""),
    ("string phone", "int64 phone", ""),
    ("int32 weight", "string weight", ""),
    ("bytes receipt", "int32 receipt", ""),
    ("map<string, int32>", "map<string, string>", ""),
    ("string comment", "int32 comment", ""),
    ("string note", "repeated string note", ""),
    ("int32 weight", "repeated int32 weight", ""),
    ("note = 8", "note = 18", ""),
    ("phone = 15", "phone = 25", ""),
    ("  CHANNEL_SHOP = 2;\n", "", ""),
    ("CHANNEL_WEB", "CHANNEL_SITE", ""),
    ("CHANNEL_SHOP = 2", "CHANNEL_SHOP = 3", ""),
    // At least one consumer reads these.
    ("  int64 total_cents = 4;\n", "", "billing.total_cents stats.total_cents"),
    ("int64 total_cents", "string total_cents", "billing.total_cents stats.total_cents"),
    ("int64 total_cents", "int64 total", "billing.total_cents stats.total_cents"),
    ("  string id = 1;\n", "", "billing.id mailer.id search.id shipping.id"),
    ("string customer", "string buyer", "mailer.customer search.customer"),
    ("  string email = 6;\n", "", "mailer.email"),
    ("string email", "int32 email", "mailer.email"),
    ("  string article = 1;\n", "", "search.article shipping.article"),
    ("uint32 quantity", "uint32 pieces", "shipping.quantity"),
    ("uint32 quantity", "string quantity", "shipping.quantity"),
    ("repeated Line lines", "Line lines", "search.lines shipping.lines"),
    ("  STATUS_SENT = 2;\n", "", "shipping.STATUS_SENT stats.STATUS_SENT"),
    ("STATUS_PAID", "STATUS_SETTLED", "shipping.STATUS_PAID stats.STATUS_PAID"),
    ("Status status", "string status", "shipping.status stats.status"),
    ("Money tax", "Money duty", "billing.tax"),
    ("int64 units", "string units", "billing.units"),
    ("  string currency = 2;\n", "", "billing.currency"),
    ("string city", "string town", "shipping.city"),
    ("  Address address = 11;\n", "", "shipping.address"),
    ("int32 percent", "string percent", "billing.percent"),
    ("    string coupon = 14;\n  }\n", "  }\n  string coupon = 14;\n", "billing.coupon"),
];

/// A broker with the order's contract on the queue `orders`, and a folder for candidates.
struct Fixture {
    broker: Broker,
    folder: tempfile::TempDir,
}

impl Fixture {
    fn new(args: &[&str]) -> Fixture {
        let fixture =
            Fixture { broker: Broker::start(args), folder: tempfile::tempdir().expect("a folder") };
        let path = fixture.candidate(ORDER);
        run_ok(
            &fixture.broker,
            &["schema", "register", "orders", "-p", &path, "-m", "shop.v1.Order"],
        );
        fixture
    }

    fn candidate(&self, text: &str) -> String {
        let path = self.folder.path().join("order.proto");
        fs::write(&path, text).expect("the file can be written");
        path.display().to_string()
    }

    /// Connects a consumer of the active contract that declares `reads`.
    fn consumer(&self, name: &str, reads: Option<&[&str]>) -> Raw {
        let mut raw = Raw::connect(self.broker.address);
        let client_name = name.to_owned();
        let client_version = "1.4".to_owned();
        raw.send(
            Opcode::Hello,
            None,
            &wire::Hello {
                min_protocol: 1,
                max_protocol: 1,
                client_name,
                client_version,
                ..wire::Hello::default()
            },
        );
        let _: wire::HelloAck = raw.expect(Opcode::HelloAck);
        raw.send(
            Opcode::SchemaGet,
            None,
            &wire::SchemaGet { queue: "orders".to_owned(), ..wire::SchemaGet::default() },
        );
        let contract = raw
            .expect::<wire::SchemaResponse>(Opcode::SchemaResponse)
            .version
            .expect("a version")
            .fingerprint;
        let reads = reads.map(|fields| wire::Reads {
            fields: fields.iter().map(|field| (*field).to_owned()).collect(),
        });
        let group = name.to_owned();
        raw.consume_as(&wire::Consume {
            queue: "orders".to_owned(),
            group,
            contract,
            reads,
            ..wire::Consume::default()
        });
        raw
    }

    fn check(&self, text: &str, args: &[&str]) -> std::process::Output {
        let path = self.candidate(text);
        self.broker.run(
            &[&["schema", "check", "orders", "-p", &path, "-m", "shop.v1.Order"], args].concat(),
        )
    }
}

/// Returns the sorted `service.field` pairs that a verdict reports as broken.
fn broken(verdict: &Value) -> String {
    let findings = ["breaks", "warnings"]
        .into_iter()
        .flat_map(|kind| verdict[kind].as_array().expect("findings"));
    let mut broken = BTreeSet::new();
    for finding in findings {
        let field =
            finding["path"].as_str().and_then(|path| path.rsplit('.').next()).expect("a path");
        let clients = finding["clients"]
            .as_array()
            .expect("clients")
            .iter()
            .filter(|client| client["breaks"] == true);
        broken.extend(
            clients.map(|client| format!("{}.{field}", client["client"].as_str().expect("a name"))),
        );
    }
    broken.into_iter().collect::<Vec<_>>().join(" ")
}

#[test]
fn each_break_names_the_affected_services_and_unread_changes_pass() {
    let fixture = Fixture::new(&["--clients-known-after", "0"]);
    let _consumers = CONSUMERS.map(|(name, reads)| fixture.consumer(name, Some(reads)));
    let mut wrong = Vec::new();
    let mut needless = 0;
    let mut passed = 0;
    for (from, to, expected) in CHANGES {
        let text = ORDER.replacen(from, to, 1);
        assert_ne!(text, ORDER, "{from:?} is there");
        let checked = fixture.check(&text, &["--json"]);
        let verdict: Value = serde_json::from_slice(&checked.stdout)
            .unwrap_or_else(|_| panic!("{from:?}: {}", stderr(&checked)));
        assert_eq!(verdict["allowed"], false, "the rule refuses {from:?} -> {to:?}");
        if broken(&verdict) != expected {
            wrong.push(format!(
                "{from:?} -> {to:?} breaks {:?}, not {expected:?}",
                broken(&verdict)
            ));
        }

        let passes =
            fixture.check(&text, &["--compatibility-for", "known-clients"]).status.success();
        needless += usize::from(expected.is_empty());
        passed += usize::from(passes && expected.is_empty());
        if passes && !expected.is_empty() {
            wrong.push(format!("{from:?} -> {to:?} passes, though it breaks {expected}"));
        }
    }

    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(
        needless >= 25 && passed * 10 >= needless * 8,
        "{passed} of {needless} pass that break nobody"
    );
}

#[test]
fn check_and_register_name_the_known_clients() {
    let fixture = Fixture::new(&["--clients-known-after", "0"]);
    let _consumers =
        [("billing", &["total_cents"]), ("mailer", &["email"]), ("search", &["customer"])]
            .map(|(name, reads)| fixture.consumer(name, Some(reads)));
    let said =
        stdout(&fixture.check(&ORDER.replace("int64 total_cents", "string total_cents"), &[]));
    contains_all(
        &said,
        &["\n    clients: breaks `billing` 1.4 (reads `total_cents`, connected); `mailer` and \
             `search` are not affected\n"],
    );

    // The rule allows removing a field that is then reserved, but a consumer still reads it.
    let reserved = ORDER.replace("  string email = 6;\n", "  reserved 6;\n  reserved \"email\";\n");
    let checked = fixture.check(&reserved, &[]);
    assert_eq!(checked.status.code(), Some(1), "{}", stderr(&checked));
    contains_all(
        &stdout(&checked),
        &["shop.v1.Order.email: ", "breaks `mailer` 1.4 (reads `email`, connected)"],
    );
    let refused = fixture.check(&reserved, &["--compatibility-for", "known-clients"]);
    assert_eq!(refused.status.code(), Some(1));
    contains_all(&stderr(&refused), &["the candidate breaks clients that the broker knows"]);

    let path = fixture.candidate(&ORDER.replace("  string note = 8;\n", ""));
    let register = ["schema", "register", "orders", "-p", &path, "-m", "shop.v1.Order"];
    assert!(!fixture.broker.run(&register).status.success(), "the rule refuses it");
    let said = run_ok(
        &fixture.broker,
        &[&register[..], &["--compatibility-for", "known-clients"]].concat(),
    );
    contains_all(
        &said,
        &[
            "is version 2 (new)",
            "wire-json,full,last refuses it; no known client breaks: billing 1.4, mailer 1.4, \
             search 1.4",
        ],
    );
}

#[test]
fn a_new_oneof_member_names_the_readers_of_that_oneof_and_is_allowed() {
    let fixture = Fixture::new(&["--clients-known-after", "0"]);
    let _consumers = CONSUMERS.map(|(name, reads)| fixture.consumer(name, Some(reads)));
    let _reads_all = fixture.consumer("audit", None);
    for (after, added, expected) in [
        ("coupon = 14;", "string gift = 20;", "audit.gift billing.gift"),
        ("phone = 15;", "optional string gift = 20;", ""),
        ("phone = 15;", "oneof extra { string gift = 20; }", ""),
    ] {
        let text = ORDER.replace(after, &format!("{after} {added}"));
        let checked = fixture.check(&text, &["--json", "--compatibility-for", "known-clients"]);
        assert!(checked.status.success(), "{}", stderr(&checked));
        let verdict = serde_json::from_slice(&checked.stdout).expect("JSON");
        assert_eq!(broken(&verdict), expected, "{added}");
    }
}

#[test]
fn a_consumer_without_a_valid_field_list_counts_as_reading_every_field() {
    let fixture = Fixture::new(&["--clients-known-after", "0"]);
    let _silent = fixture.consumer("audit", None);
    let _wrong = fixture.consumer("typo", Some(&["totalcents"]));
    let many: Vec<String> = (0..101).map(|number| format!("f{number}")).collect();
    let _many =
        fixture.consumer("many", Some(&many.iter().map(String::as_str).collect::<Vec<_>>()));
    let _none = fixture.consumer("counter", Some(&[]));
    let verdict = fixture.check(&ORDER.replace("  string note = 8;\n", ""), &["--json"]);
    let verdict: Value = serde_json::from_slice(&verdict.stdout).expect("JSON");
    assert_eq!(broken(&verdict), "audit.note many.note typo.note");
}

#[test]
fn known_clients_survive_a_restart_and_decide_only_after_the_observation_period() {
    let mut fixture = Fixture::new(&[]);
    drop(fixture.consumer("billing", Some(&["total_cents"])));
    let without_note = ORDER.replace("  string note = 8;\n", "");
    let known = ["--compatibility-for", "known-clients"];
    let refused = fixture.check(&without_note, &known);
    assert_eq!(refused.status.code(), Some(1), "the rule decides");

    contains_all(
        &stdout(&refused),
        &[
            "wire-json,full,last decides, not the known clients: the broker has noted its clients \
             for ",
            "after 30d",
        ],
    );
    fixture.broker.terminate();
    fixture.broker.restart();
    contains_all(
        &run_ok(&fixture.broker, &["schema", "clients", "orders"]),
        &["READS\n", " total_cents\n"],
    );
    let clients = run_ok(&fixture.broker, &["schema", "clients", "orders", "--json"]);
    let client: Value =
        serde_json::from_str(clients.lines().next().expect("a client")).expect("JSON");
    assert_eq!(
        (&client["client"], &client["client_version"], &client["connected"]),
        (&"billing".into(), &"1.4".into(), &false.into())
    );
    assert_eq!((&client["reads"][0], &client["version"]), (&"total_cents".into(), &1.into()));
    let said =
        stdout(&fixture.check(&ORDER.replace("int64 total_cents", "string total_cents"), &[]));
    contains_all(&said, &["breaks `billing` 1.4 (reads `total_cents`, last seen "]);
}

#[test]
fn the_command_line_does_not_count_as_a_known_client() {
    let fixture = Fixture::new(&["--clients-known-after", "0"]);
    run_ok(&fixture.broker, &["publish", "orders", "{\"id\": \"o-1\"}"]);
    run_ok(&fixture.broker, &["consume", "orders", "-g", "a-look", "-n", "1"]);
    let checked = fixture.check(
        &ORDER.replace("  string note = 8;\n", ""),
        &["--compatibility-for", "known-clients"],
    );
    assert!(checked.status.success(), "{}", stderr(&checked));
    contains_all(
        &stdout(&checked),
        &["orders: allowed by known clients, of which there are none; it would be version 2"],
    );
}
