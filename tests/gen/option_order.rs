//! Maps in custom options give one fingerprint, and still match what was stored in another order.

use std::fs;

use qwerq::{ContractInfo, Contracts, Message, PublishOptions};

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, json_lines, run_ok};
use crate::support::project::{NOBODY, Project};

const QUEUE: &str = "[[queue]]\nname = 'orders'\nmessage = 'shop.Order'\nschema_mode = 'strict'\n";

const OUTPUT: &str = "[[output]]\nlang = 'python'\nout = 'python'\n";

/// An option type with every kind of map key, and every way of nesting a map.
const META: &str = r#"
syntax = "proto2";
package acme;
import "google/protobuf/any.proto";
import "google/protobuf/descriptor.proto";
import "google/protobuf/struct.proto";

message Meta {
  map<string, string> labels = 1;
  map<sint64, double> numbers = 2;
  map<fixed32, bytes> fixed = 3;
  map<bool, Meta> nested = 4;
  repeated Meta list = 5;
  optional google.protobuf.Any packed = 6;
  optional google.protobuf.Struct json = 7;
  oneof choice { Meta chosen = 8; }
  extensions 100 to 199;
}
extend Meta { optional Meta extra = 100; }
extend google.protobuf.FileOptions { optional Meta file = 50001; }
extend google.protobuf.MessageOptions { optional Meta meta = 50001; repeated Meta metas = 50002; }
extend google.protobuf.FieldOptions { optional Meta field = 50001; }
extend google.protobuf.OneofOptions { optional Meta of_oneof = 50001; }
extend google.protobuf.EnumOptions { optional Meta of_enum = 50001; }
extend google.protobuf.EnumValueOptions { optional Meta value = 50001; }
extend google.protobuf.ServiceOptions { optional Meta of_service = 50001; }
extend google.protobuf.MethodOptions { optional Meta method = 50001; }
"#;

/// `VALUE` stands for an option value.
const EVERY_PLACE: &str = r#"
package shop;
import "meta.proto";
option (acme.file) = VALUE;
message Order {
  option (acme.meta) = VALUE;
  option (acme.metas) = VALUE;
  option (acme.metas) = VALUE;
  message Line {
    option (acme.meta).labels = { key: "b" value: "1" };
    option (acme.meta).labels = { key: "c" value: "1" };
    option (acme.meta).labels = { key: "a" value: "1" };
  }
  Line line = 1 [(acme.field) = VALUE];
  oneof payment { option (acme.of_oneof) = VALUE; State state = 2; }
}
enum State { option (acme.of_enum) = VALUE; NEW = 0 [(acme.value) = VALUE]; }
service Orders {
  option (acme.of_service) = VALUE;
  rpc Place(Order) returns (Order) { option (acme.method) = VALUE; }
}
"#;

/// Returns an option value that fills each map of `Meta`, with the entries in the order of `keys`.
fn every_shape(keys: [u8; 3]) -> String {
    let entries = |entry: &dyn Fn(u8) -> String| keys.map(entry).join(" ");
    let labels = entries(&|key| format!("labels {{ key: 'k{key}' value: 'v' }}"));
    let numbers = entries(&|key| format!("numbers {{ key: -{key} value: 0.5 }}"));
    let fixed = entries(&|key| format!("fixed {{ key: {key} }}"));
    let json = entries(&|key| format!("fields {{ key: 'k{key}' value {{ bool_value: true }} }}"));
    format!(
        "{{ {labels} {numbers} {fixed} json {{ {json} }} list {{ {labels} }} chosen {{ {labels} }} \
         nested {{ key: true value {{ {labels} }} }} nested {{ key: false value {{ {fixed} }} }} \
         packed {{ [type.googleapis.com/acme.Meta] {{ {labels} }} }} [acme.extra] {{ {labels} }} }}"
    )
}

fn project(config: &str, order: &str) -> Project {
    let project = Project::new(config);
    project.write("meta.proto", META);
    project.write("order.proto", order);
    project
}

fn fingerprint(project: &Project) -> String {
    let lock = project.read("qwerq.lock");
    let line = lock.lines().find_map(|line| line.strip_prefix("fingerprint = "));
    line.expect("the lock has a contract").trim_matches('"').to_owned()
}

#[test]
fn maps_in_options_generate_the_same_code_in_every_run() {
    let output = |lang| format!("[[output]]\nlang = '{lang}'\nout = '{lang}'\n");
    let outputs = ["python", "rust", "typescript", "go"].map(output).concat();
    let order = EVERY_PLACE.replace("VALUE", &every_shape([1, 2, 3]));
    let project = project(
        &format!("{QUEUE}{outputs}module = 'example.com/queues'\n"),
        &format!("syntax = 'proto3';{order}"),
    );
    project.exits_with(0, NOBODY, &[]);
    for _ in 0..3 {
        contains_all(&project.exits_with(0, NOBODY, &[]), &["0 written, 0 removed"]);
    }
}

/// Returns a project whose lock and output have a map in reverse order, as a committed lock may
/// have. If `broker` is given, the contract is registered there in that order.
fn with_reversed_map(broker: Option<&Broker>) -> Project {
    let order = "syntax = 'proto3'; package shop; import 'meta.proto';\nmessage Order { option \
        (acme.meta) = { labels { key: 'key-1' value: 'v' } labels { key: 'key-2' value: 'v' } }; }";
    let project = project(&format!("{QUEUE}{OUTPUT}"), order);
    project.exits_with(0, NOBODY, &[]);

    let mut image = fs::read(project.path("qwerq.descriptors.binpb")).expect("it was written");
    let find =
        |key: &[u8]| image.windows(5).position(|bytes| bytes == key).expect("it has the key");
    let [first, second] = [find(b"key-1"), find(b"key-2")];
    image.swap(first + 4, second + 4);
    fs::write(project.path("image.bin"), image).expect("it can be written");

    project.write("qwerq.toml", &format!("from = 'image.bin'\n{QUEUE}{OUTPUT}"));
    project.exits_with(0, NOBODY, &[]);
    if let Some(broker) = broker {
        project.run_in(".", 0, &["apply", "--broker", &broker.broker()]);
    }
    project.write("qwerq.toml", &format!("{QUEUE}{OUTPUT}"));
    project
}

#[test]
fn a_lock_in_another_order_opens_and_is_stale_until_gen_sorts_it() {
    let project = with_reversed_map(None);
    let reversed = fingerprint(&project);
    contains_all(&project.exits_with(1, NOBODY, &["--check"]), &["stale", &reversed]);
    contains_all(&project.exits_with(1, NOBODY, &["--locked"]), &["qwerq.lock would change"]);

    // A strict queue refuses a fingerprint that it never stored. Other queues accept it.
    let broker = Broker::start(&[]);
    project.run_in(".", 0, &["apply", "--broker", &broker.broker()]);
    contains_all(
        &project.exits_with(5, &broker.broker(), &["verify"]),
        &["the queue is strict", "run `qwer-q gen`"],
    );
    run_ok(&broker, &["queue", "update", "orders", "--schema-mode", "permissive"]);
    project.exits_with(0, &broker.broker(), &["verify"]);

    project.exits_with(0, NOBODY, &[]);
    assert_ne!(fingerprint(&project), reversed);
    project.exits_with(0, NOBODY, &["--check"]);
}

#[tokio::test]
async fn a_version_in_another_order_matches_a_fresh_client() {
    let mut broker = Broker::start(&[]);
    let project = with_reversed_map(Some(&broker));
    let stored = fingerprint(&project);
    broker.terminate();
    broker.restart();
    let address = broker.broker();

    project.exits_with(0, NOBODY, &[]);
    project.run_in(".", 0, &["apply", "--broker", &address]);
    project.run_in(".", 0, &["apply", "--dry-run", "--broker", &address]);
    assert_eq!(project.exits_with(0, &address, &["verify"]), "orders: the same, version 1\n");

    let history = json_lines(&broker, &["contract", "history", "orders", "--json"]);
    assert_eq!(history.len(), 1, "{history:?}");
    assert_eq!(history[0]["fingerprint"], stored.as_str());

    let client = qwerq::Client::connect(&address).await.expect("the broker runs");
    for text in [fingerprint(&project), stored] {
        let declared: [u8; 32] = hex::FromHex::from_hex(text).expect("it has 64 digits");
        let options = PublishOptions::default().contract(declared);
        let message = Message::new(Vec::new()).with(options);
        client.publisher("orders").publish(message).await.expect("the queue knows it");

        let contracts = vec![ContractInfo::new("orders", "shop.Order", declared, 0)];
        Contracts::new(contracts.leak()).check(&client).await.expect("the broker knows it");
    }

    // The stored descriptors still have the stored fingerprint.
    let consumer = Project::new(OUTPUT);
    consumer.exits_with(0, &address, &[]);
    consumer.exits_with(0, NOBODY, &["--check"]);

    // A new queue with the sorted contract may use the old one for its dead letters.
    let source = "[[queue]]\nname = 'new'\nmessage = 'shop.Order'\ndead_letter_queue = 'orders'\n";
    project.write("qwerq.toml", &format!("{QUEUE}{source}"));
    project.run_in(".", 0, &["apply", "--broker", &address]);
}

mod slow {
    use super::*;

    #[test]
    fn the_same_sources_give_the_same_lock_in_100_processes() {
        for header in ["syntax = 'proto3';", "edition = '2023';"] {
            let order =
                |keys| format!("{header}{}", EVERY_PLACE.replace("VALUE", &every_shape(keys)));
            let project = project(QUEUE, &order([1, 2, 3]));
            project.ok(NOBODY, &[]);
            let first = project.read("qwerq.lock");

            // The lock has a hash of the descriptors, so this compares their bytes too.
            for _ in 0..100 {
                fs::remove_file(project.path("qwerq.lock")).expect("it was written");
                project.ok(NOBODY, &[]);
                assert_eq!(project.read("qwerq.lock"), first, "{header}");
            }

            let expected = fingerprint(&project);
            project.write("order.proto", &order([3, 1, 2]));
            project.ok(NOBODY, &[]);
            assert_eq!(fingerprint(&project), expected, "the order in the source has no meaning");

            project.write("order.proto", &order([1, 2, 4]));
            project.ok(NOBODY, &[]);
            assert_ne!(fingerprint(&project), expected, "the keys have one");
        }
    }
}
