//! Protobuf editions work wherever .proto text is accepted. `codegen/tests/toolchains/verdicts`
//! compares the compiler with protoc.

use std::fs;

use serde_json::json;

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, json_lines, run_ok};
use crate::support::http::ask;

const TEXT: &str = include_str!("../data/contracts/editions.proto");
const OF_PROTOC: &[u8] = include_bytes!("../data/contracts/editions.protoc.binpb");
const OF_BUF: &[u8] = include_bytes!("../data/contracts/editions.buf.binpb");

const ORDER: &str = r#"edition = "2024";
package shop;
import option "buf/validate/validate.proto";
export message Order {
  string id = 1 [features.field_presence = LEGACY_REQUIRED];
  int32 units = 2 [(buf.validate.field).int32.gte = 0];
  Line line = 3 [features.message_encoding = DELIMITED];
  local message Line { int32 n = 1 [features.field_presence = IMPLICIT]; }
  reserved old;
}
"#;

fn file(broker: &Broker, name: &str, content: impl AsRef<[u8]>) -> String {
    let path = broker.data().with_file_name(name);
    fs::write(&path, content).expect("the folder takes files");
    path.display().to_string()
}

#[test]
fn edition_text_has_the_same_version_as_descriptors_from_protoc_and_buf() {
    let broker = Broker::start(&[]);
    let register = |path: String| {
        run_ok(&broker, &["schema", "register", "orders", "-p", &path, "-m", "ed.Doc"])
    };
    register(file(&broker, "editions.proto", TEXT));
    for set in [OF_PROTOC, OF_BUF] {
        contains_all(&register(file(&broker, "set.binpb", set)), &["is version 1 (known before"]);
    }
}

#[test]
fn edition_text_registered_over_rest_round_trips_and_enforces_its_features() {
    let broker = Broker::start(&[]);
    let body = json!({"files": {"order.proto": ORDER}, "message_type": "shop.Order"}).to_string();
    ask(
        broker.http,
        "POST",
        "/api/v1/schemas/orders",
        &[("content-type", "application/json")],
        body.as_bytes(),
    )
    .ok();
    assert_eq!(run_ok(&broker, &["schema", "get", "orders"]), ORDER);

    run_ok(&broker, &["publish", "orders", r#"{"id": "a", "units": 0, "line": {"n": 0}}"#]);
    assert_eq!(
        json_lines(&broker, &["peek", "orders"])[0]["body"],
        json!({"id": "a", "units": 0, "line": {}})
    );

    contains_all(
        &fails(&broker, 1, &["publish", "orders", r#"{"units": 1}"#]),
        &["schema-violation", "required"],
    );
}

#[test]
fn syntax_that_editions_forbid_is_refused_with_its_location_and_a_replacement() {
    let broker = Broker::start(&[]);
    for (field, parts) in [
        ("optional string id = 1;", ["order.proto:3:3", "presence by default"]),
        ("required string id = 1;", ["order.proto:3:3", "LEGACY_REQUIRED"]),
        (
            "repeated int32 ids = 1 [packed = true];",
            ["order.proto:3:26", "features.repeated_field_encoding"],
        ),
        (
            "string id = 1 [features.enum_type = OPEN];",
            ["order.proto:3:18", "set it on a file or an enum"],
        ),
        ("string orderId = 1;", ["order.proto:3:10", "STYLE_LEGACY"]),
        ("Nothing id = 1;", ["order.proto:3:3", "'Nothing' is not defined"]),
    ] {
        let path = file(
            &broker,
            "order.proto",
            format!("edition = \"2024\";\nmessage Order {{\n  {field}\n}}\n"),
        );
        contains_all(
            &fails(&broker, 1, &["schema", "register", "orders", "-p", &path, "-m", "Order"]),
            &parts,
        );
    }
}
