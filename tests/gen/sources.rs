//! The inputs from which contracts are registered: .proto text, descriptor sets and services.

use std::fs;

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, json_lines, run_ok, stderr, stdout, with_stdin};
use crate::support::project::{NOBODY, Project, RUST_FROM_PROTO, order};

const ORDER: &str = "syntax = \"proto3\"; package shop.v1; message Order { string id = 1; }";

/// [`ORDER`] as a descriptor set. A small set without source locations is also valid UTF-8.
const ORDER_SET: &str =
    "\n3\n\x0border.proto\x12\x07shop.v1\"\x13\n\x05Order\x12\n\n\x02id\x18\x01 \x01(\tb\x06proto3";

#[cfg(unix)]
#[test]
fn a_text_and_a_descriptor_set_may_come_from_a_pipe() {
    let broker = Broker::start(&[]);
    for (queue, input) in [("text", ORDER), ("set", ORDER_SET)] {
        let output = with_stdin(
            &broker,
            &["schema", "register", "-q", queue, "-p", "/dev/stdin", "-m", "shop.v1.Order"],
            input,
        );
        assert_eq!(
            (stdout(&output), stderr(&output)),
            (format!("{queue}: shop.v1.Order is version 1 (new)\n"), String::new())
        );
    }

    let listed = json_lines(&broker, &["schema", "list", "--json"]);
    assert!(
        listed.len() == 2
            && listed[0]["fingerprint"].is_string()
            && listed[0]["fingerprint"] == listed[1]["fingerprint"],
        "{listed:?}"
    );
}

#[test]
fn a_descriptor_set_is_detected_by_content_not_by_file_name() {
    let broker = Broker::start(&[]);
    let folder = tempfile::tempdir().expect("a temporary directory");
    for name in ["image.bin", "image", "order.proto", "order.binpb"] {
        let path = folder.path().join(name);
        fs::write(&path, ORDER_SET).expect("it can be written");
        run_ok(
            &broker,
            &[
                "schema",
                "register",
                "-q",
                "orders",
                "-p",
                path.to_str().expect("a path in UTF-8"),
                "-m",
                "shop.v1.Order",
            ],
        );
    }
}

#[test]
fn a_service_keeps_its_unary_rpcs_when_another_one_streams() {
    let broker = Broker::start(&[]);
    let folder = tempfile::tempdir().expect("a temporary directory");
    let path = folder.path().join("pricing.proto");
    let path_text = path.to_str().expect("a path in UTF-8");
    let service = |rpcs: &str| {
        format!(
            "syntax = \"proto3\"; package shop; message A {{}} message B {{}} service Pricing {{ \
             {rpcs} }}"
        )
    };
    let register = ["schema", "register", "-p", path_text, "--service", "shop.Pricing"];
    fs::write(&path, service("rpc Quote (A) returns (B); rpc Watch (A) returns (stream B);"))
        .expect("it can be written");
    let output = with_stdin(&broker, &register, "");
    assert_eq!(stdout(&output), "pricing.quote: shop.A is version 1 (new)\n");

    contains_all(&stderr(&output), &["warning: rpc Watch of shop.Pricing streams"]);
    fs::write(&path, service("rpc Watch (A) returns (stream B);")).expect("it can be written");
    contains_all(&fails(&broker, 1, &register), &["rpc Watch of shop.Pricing streams"]);
}

#[test]
fn an_invalid_character_is_refused_with_its_location() {
    let broker = Broker::start(&[]);
    let folder = tempfile::tempdir().expect("a temporary directory");
    let path = folder.path().join("order.proto");
    let register = [
        "schema",
        "register",
        "orders",
        "-p",
        path.to_str().expect("a path in UTF-8"),
        "-m",
        "Order",
    ];

    // The first case has a no-break space, as left by copying from a web page.
    for (line, place) in [
        ("reserved 2,\u{a0}3;", "3:14"),
        ("reserved \u{e9}t\u{e9};", "3:12"),
        ("string \u{1f980} = 1;", "3:10"),
    ] {
        fs::write(&path, format!("syntax = \"proto3\";\nmessage Order {{\n  {line}\n}}\n"))
            .expect("it can be written");
        contains_all(
            &fails(&broker, 1, &register),
            &[&format!("order.proto:{place}: invalid token")],
        );
    }
}

#[test]
fn a_newly_checked_protobuf_error_only_warns_for_locked_contracts() {
    let project = Project::new(RUST_FROM_PROTO);
    project.write("proto/order.proto", &order(""));
    project.ok(NOBODY, &[]);
    let broken = "message Draft {\n  reserved 1 to 5, 3;\n}\n";
    project.write("proto/order.proto", &(order("") + broken));
    contains_all(&project.exits_with(0, NOBODY, &[]), &["warning: ", "proto/order.proto:9:20: "]);
    let config = project.read("qwerq.toml");
    project.write(
        "qwerq.toml",
        &format!("{config}\n[[queue]]\nname = \"drafts\"\nmessage = \"shop.v1.Draft\"\n"),
    );
    contains_all(&project.exits_with(1, NOBODY, &[]), &["error: ", "proto/order.proto:9:20: "]);

    // No queue needs the file, but an output without `queues` holds its types.
    project.write("qwerq.toml", &config);
    project.write("proto/order.proto", &order(""));
    project.write("proto/draft.proto", &format!("syntax = \"proto3\";\n{broken}"));
    contains_all(
        &project.exits_with(1, NOBODY, &[]),
        &["error: ", "proto/draft.proto:3:20: ", "`exclude = "],
    );
    project.edit(
        "qwerq.toml",
        "out = \"src/queues\"",
        "out = \"src/queues\"\nqueues = [\"orders\"]",
    );
    contains_all(&project.exits_with(0, NOBODY, &[]), &["warning: ", "proto/draft.proto:3:20: "]);
}

#[test]
fn text_that_is_not_utf_8_is_refused_with_the_cause_whatever_its_file_is_called() {
    let broker = Broker::start(&[]);
    let folder = tempfile::tempdir().expect("a temporary directory");
    let utf_16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    let latin_1 = [b"// \xe9\n", ORDER.as_bytes()].concat();
    for (bytes, cause) in [
        (utf_16(ORDER), ":1:1: the file is not UTF-8 (it looks like UTF-16 without"),
        (latin_1, ":1:4: the file is not UTF-8"),
    ] {
        for name in ["order.proto", "order.txt"] {
            let path = folder.path().join(name);
            fs::write(&path, &bytes).expect("it can be written");
            let said = fails(
                &broker,
                1,
                &[
                    "schema",
                    "register",
                    "orders",
                    "-p",
                    path.to_str().expect("a path in UTF-8"),
                    "-m",
                    "Order",
                ],
            );
            contains_all(&said, &[cause, "save it as UTF-8"]);
        }
    }

    let path = folder.path().join("empty.proto");
    fs::write(&path, "").expect("it can be written");
    let said = fails(
        &broker,
        1,
        &[
            "schema",
            "register",
            "orders",
            "-p",
            path.to_str().expect("a path in UTF-8"),
            "-m",
            "Order",
        ],
    );
    contains_all(&said, &["has no message `Order`", "it defines no message at all"]);
}

#[test]
fn register_accepts_a_short_message_name_only_if_it_is_unique() {
    let broker = Broker::start(&[]);
    let project = Project::empty();
    let types = "message Order { message Line {} } message BackOrder { message Line {} }";
    project.write("a.proto", &format!("syntax = 'proto3'; package shop.v1; {types}"));
    let address = broker.broker();
    let register = |exit, name| {
        project.run_in(
            "",
            exit,
            &["schema", "register", "orders", "-p", "a.proto", "-m", name, "-b", &address],
        )
    };
    contains_all(
        &register(1, "Line"),
        &["ambiguous", "shop.v1.Order.Line, shop.v1.BackOrder.Line"],
    );
    contains_all(&register(0, "Order"), &["shop.v1.Order is version 1"]);
}
