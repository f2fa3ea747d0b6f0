//! `buf/validate/validate.proto` is bundled: contracts import it without a copy, and commands do
//! not print it.

use std::fs;
use std::path::Path;

use prost::Message as _;
use qwerq::prost_types::FileDescriptorSet;
use qwerq_contracts::bundled;

use crate::support::broker::Broker;

/// Standard rules, a predefined rule, and CEL with escapes.
const ORDER: &str = r#"syntax = "proto2";
package shop;
import "buf/validate/validate.proto";
extend buf.validate.StringRules {
  optional bool sku = 1801 [(buf.validate.predefined).cel = { id: "sku", expression: "!rule || this.matches('^[A-Z]\\\\d+$')" }];
}
message Order {
  option (buf.validate.message).cel = { id: "a\"b", message: "café \303\244\n", expression: "this.email != \"\\\\\" && " 'this.total > 0' };
  optional string email = 1 [(buf.validate.field).string.email = true, (buf.validate.field).required = true];
  optional int64 total = 2 [(buf.validate.field).int64 = { gt: -9223372036854775808, not_in: [1, 2] }];
  optional string sku = 3 [(buf.validate.field).string.(sku) = true, (buf.validate.field).string.pattern = "^\\w+\\.\\d$"];
  optional double share = 4 [(buf.validate.field).double = { gt: -inf, lt: 1e300, not_in: [0.1, -0.0, 5e-324, 1e19, -1e19] }];
  optional bytes key = 5 [(buf.validate.field).bytes = { prefix: "\000\377'\"" }];
  repeated float sizes = 6 [(buf.validate.field).repeated.items.float.lte = 0.1];
}
"#;

fn stdout_of(broker: &Broker, args: &[&str]) -> String {
    let output = broker.run(args);
    assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text")
}

fn register(broker: &Broker, queue: &str, file: &Path) -> String {
    stdout_of(
        broker,
        &["schema", "register", "-q", queue, "-p", &file.display().to_string(), "-m", "shop.Order"],
    )
}

fn folder(text: &str) -> tempfile::TempDir {
    let folder = tempfile::tempdir().expect("a temporary directory");
    fs::write(folder.path().join("order.proto"), text).expect("the folder takes files");
    folder
}

fn add_copy(folder: &Path, text: &str) {
    fs::create_dir_all(folder.join("buf/validate")).expect("the folder takes folders");
    fs::write(folder.join(bundled::VALIDATE), text).expect("the folder takes files");
}

#[test]
fn rules_register_without_validate_proto_and_round_trip_as_text_and_descriptors() {
    let broker = Broker::start(&[]);
    let folder = folder(ORDER);
    register(&broker, "orders", &folder.path().join("order.proto"));
    assert_eq!(stdout_of(&broker, &["schema", "get", "orders"]), ORDER);

    let set = broker.run(&["schema", "get", "orders", "--format", "descriptor"]).stdout;
    assert!(set.len() < 100_000, "the descriptors have {} bytes", set.len());
    let files = FileDescriptorSet::decode(set.as_slice()).expect("a descriptor set").file;
    let places = files
        .last()
        .and_then(|file| file.source_code_info.as_ref())
        .expect("the root file has places");
    // The rule `string.email` of the first field.
    assert_eq!(qwerq_contracts::place(places, &[4, 0, 2, 0, 8, 1159, 14, 12]), Some((9, 30)));

    fs::write(folder.path().join("order.binpb"), set).expect("the folder takes files");
    register(&broker, "bare", &folder.path().join("order.binpb"));
    let text = stdout_of(&broker, &["schema", "get", "bare"]);
    assert!(text.lines().count() < 30, "{text}");
    let again = register(&broker, "orders", &self::folder(&text).path().join("order.proto"));
    assert!(again.contains("is version 1 (known before"), "{again}\n{text}");
}

#[test]
fn a_local_validate_proto_takes_precedence_keeps_the_fingerprint_and_is_not_printed() {
    let broker = Broker::start(&[]);
    let folder = folder(ORDER);
    let root = folder.path().join("order.proto");
    register(&broker, "orders", &root);
    let copy = format!(
        "{}message OnlyInTheCopy {{}}\n",
        bundled::text(bundled::VALIDATE).expect("it is bundled")
    );
    add_copy(folder.path(), &copy);
    assert!(register(&broker, "orders", &root).contains("is version 1 (known before"));

    fs::write(
        &root,
        ORDER.replace(
            "  repeated float",
            "  optional buf.validate.OnlyInTheCopy own = 7;\n  repeated float",
        ),
    )
    .expect("a file");
    register(&broker, "own", &root);
    let output = broker.run(&["schema", "get", "own"]);
    assert_eq!(output.stdout, fs::read(&root).expect("it was written"));
    assert!(String::from_utf8_lossy(&output.stderr).contains("`--output DIR` writes it"));

    let out = folder.path().join("out");
    stdout_of(&broker, &["schema", "get", "own", "--output", &out.display().to_string()]);
    assert_eq!(fs::read_to_string(out.join(bundled::VALIDATE)).expect("the copy"), copy);
}

#[test]
fn a_diff_omits_a_local_validate_proto() {
    let plain = "syntax = \"proto3\";\npackage shop;\nmessage Order { string id = 1; }\n";
    let broker = Broker::start(&["--rules", "warn"]);
    let folder = folder(plain);
    let root = folder.path().join("order.proto");
    register(&broker, "orders", &root);
    add_copy(folder.path(), bundled::text(bundled::VALIDATE).expect("it is bundled"));
    let ruled = plain.replace("message", "import \"buf/validate/validate.proto\";\nmessage");
    fs::write(&root, ruled.replace("= 1;", "= 1 [(buf.validate.field).string.uuid = true];"))
        .expect("a file");
    register(&broker, "orders", &root);
    let diff = stdout_of(&broker, &["schema", "diff", "orders", "--from", "1"]);
    assert!(diff.contains("string.uuid") && diff.lines().count() < 30, "{diff}");
}
