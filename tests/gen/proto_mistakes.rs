//! A mistake in a .proto file is reported once, at its line, and without its consequences.

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, words};
use crate::support::project::{Project, RUST_FROM_PROTO};

const ORDER: &str = r#"syntax = "proto3";
package shop.v1;
// Imports
message Order {
  string id = 1;
  int64 total = 2;
}
"#;

/// The text to replace in [`ORDER`], its replacement, the error's line, and a part of the output.
const MISTAKES: &[(&str, &str, usize, &str)] = &[
    ("= 1;", "= 1 // the key", 6, "add `;` at the end of line 5"),
    ("v1;", "v1", 4, "add `;` at the end of line 2"),
    ("string id = 1;", "reserved 1", 6, "add `;` at the end of line 5"),
    ("string id = 1;", "reserved \"id\"", 6, "add `;` at the end of line 5"),
    ("\n  string id = 1;\n", "\r  string id = 1\r", 6, "add `;` at the end of line 5"),
    ("  string", "\u{a0} string", 5, "invisible spaces"),
    ("// Imports", "service S { rpc Get(string) returns (Order); }", 3, "returns messages"),
    ("= 1;", "= 1,", 5, "but found ','"),
    ("}", "", 6, "end of file"),
    ("message", "mesage", 4, "but found 'mesage'"),
    ("Order", "", 4, "expected an identifier"),
    ("shop.v1", "shop/v1", 2, "but found '/'"),
    ("proto3", "proto4", 1, "unknown syntax"),
    ("syntax = \"proto3\";", "", 5, "begin the file with `syntax = \"proto3\";`"),
    ("// Imports", "/* Imports", 3, "comment terminator"),
    (" = 2", "", 6, "expected '='"),
    ("= 2", "= 1", 6, "already used"),
    ("= 1", "= 0", 5, "between 1 and"),
    ("total", "id", 6, "defined twice"),
    ("total", "total-cents", 6, "write `_` instead of `-`"),
    ("string", "required string", 5, "not allowed in proto3"),
    ("string", "String", 5, "did you mean `string`?"),
    ("int64", "int", 6, "did you mean `int64`?"),
    ("int64", "Status", 6, "check the spelling"),
    ("int64", "map<float, int64>", 6, "key type"),
    ("int64", "google.protobuf.Timestamp", 6, "add `import \"google/protobuf/timestamp.proto\";`"),
    ("int64", "timestamp", 6, "write `google.protobuf.Timestamp` and add `import"),
    ("int64", "google.type.Money", 6, "add `import \"google/type/money.proto\";`"),
    ("= 2", "= 2 [(buf.validate.field).required = true]", 6, "\"buf/validate/validate.proto\""),
    ("// Imports", "import \"google/protobuf/timestmp.proto\";", 3, "/timestamp.proto\";`?"),
    ("// Imports", "import \"money.proto\";", 3, "not found"),
    ("// Imports", "enum State { PAID = 1; }", 3, "must be 0"),
    ("}", "reserved \"id\"; }", 5, "is reserved"),
];

/// Creates a project with the queue `orders` and these .proto files.
fn project_with(files: &[(&str, &str)]) -> Project {
    let project = Project::new(RUST_FROM_PROTO);
    for (name, text) in files {
        project.write(&format!("proto/{name}"), text);
    }
    project
}

/// Asserts that the output has a single error, which is at `place`.
#[track_caller]
fn assert_one_error(output: &str, place: &str) {
    assert_eq!(output.matches(".proto:").count(), 1, "{output}");
    assert!(output.contains(place), "{place} in {output}");
    assert!(!output.contains("qwerq.toml:") && !output.contains("exclude"), "{output}");
}

#[test]
fn each_mistake_is_one_error_at_its_line() {
    for (right, wrong, line, part) in MISTAKES {
        let project = project_with(&[("order.proto", &ORDER.replace(right, wrong))]);
        let output = project.run_in(".", 1, &["gen"]);

        assert_one_error(&output, &format!("order.proto:{line}:"));
        contains_all(&output, &[part]);
    }
}

#[test]
fn every_command_reports_one_error_in_a_file_saved_on_windows() {
    let text = format!("\u{feff}{}", ORDER.replace("= 1;", "= 1").replace('\n', "\r\n"));
    let project = project_with(&[("order.proto", &text)]);
    project.write("before/order.proto", ORDER);

    for (command, exit) in [
        ("gen --check", 1),
        ("gen --from proto --lang python --out types", 1),
        ("apply", 1),
        ("contract breaking --against before", 2),
        ("contract register -q orders -p proto/order.proto -m Order", 1),
    ] {
        let output = project.run_in(".", exit, &words(command));
        assert_one_error(&output, "order.proto:6:");
        contains_all(&output, &["end of line 5"]);
    }
}

#[test]
fn importers_and_their_queues_do_not_repeat_an_error() {
    let order = ORDER.replace("// Imports", "import \"money.proto\";");
    let jobs = "syntax = \"proto3\"; package shop.v1; import \"order.proto\"; \
        service Jobs { rpc Ship(Order) returns (Order); }";
    let queues = "proto = \"order.proto\"\n[[queue]]\nname = \"jobs\"\njobs = \"shop.v1.Jobs\"\n";

    for money in ["message Money {", "import \"order.proto\";"] {
        let project =
            project_with(&[("order.proto", &order), ("jobs.proto", jobs), ("money.proto", money)]);
        project.write("qwerq.toml", &format!("{RUST_FROM_PROTO}{queues}"));
        assert_one_error(&project.run_in(".", 1, &["gen"]), "money.proto:1:");
    }
}

#[test]
fn a_type_of_the_project_is_suggested_before_a_bundled_one() {
    let project = project_with(&[
        ("order.proto", &ORDER.replace("int64", "Money")),
        ("money.proto", &ORDER.replace("Order", "Money")),
    ]);
    let output = project.run_in(".", 1, &["gen"]);

    assert_one_error(&output, "order.proto:6:");
    contains_all(&output, &["`shop.v1.Money`, from `import \"money.proto\";`"]);
}

#[test]
fn a_missing_package_is_named_as_a_possible_cause() {
    let project = project_with(&[("order.proto", &ORDER.replace("package shop.v1;", ""))]);
    contains_all(&project.run_in(".", 1, &["gen"]), &["correct the `package`"]);
}

#[test]
fn an_unrelated_broken_file_does_not_hide_a_wrong_message_name() {
    let draft = "package shop.v1; message Draft { Order order }";
    for name in ["shop.Order", "shop.v1.Ordr"] {
        let project = project_with(&[("order.proto", ORDER), ("draft.proto", draft)]);
        project.edit("qwerq.toml", "shop.v1.Order", name);

        contains_all(
            &project.run_in(".", 1, &["gen"]),
            &["draft.proto:1:", "`exclude = ", "qwerq.toml:9:", "did you mean `shop.v1.Order`?"],
        );
    }
}

#[test]
fn a_file_with_cr_line_ends_gives_the_same_code() {
    let text = format!("// Licence.\n\n{ORDER}\n// The last one.\nmessage Refund {{}}\n");
    let code = |text: &str| {
        let project = project_with(&[("order.proto", text)]);
        project.run_in(".", 0, &["gen"]);
        project.read("src/queues/shop/v1/mod.rs")
    };
    assert_eq!(code(&text.replace('\n', "\r")), code(&text));
    assert_eq!(code(&(text.replace('\n', "\r") + "\n")), code(&text));
}

#[test]
fn a_stray_cr_is_reported_only_if_it_hides_code() {
    const CAUSE: &str = "carriage return (CR)";
    let invalid = project_with(&[("order.proto", &ORDER.replace("s\nm", "s\rm"))]);
    assert_one_error(&invalid.run_in(".", 1, &["gen"]), CAUSE);

    let valid = project_with(&[("order.proto", &ORDER.replace("= 1;\n", "= 1; // the key\r"))]);
    let broker = Broker::start(&[]);
    let address = broker.broker();
    for command in [
        format!("contract register copies -p proto/order.proto -m Order -b {address}"),
        format!("apply -b {address}"),
        "gen".to_owned(),
    ] {
        let output = valid.run_in(".", 0, &words(&command));
        assert_eq!(output.matches(CAUSE).count(), 1, "{command}: {output}");
    }

    let prose = ORDER.replace("Imports", &"A pasted\rlicence. ".repeat(10));
    let output = project_with(&[("order.proto", &prose)]).run_in(".", 0, &["gen"]);
    assert!(!output.contains("warning"), "{output}");
}
