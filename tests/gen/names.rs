//! Generated members keep their names, so adding a queue never redirects existing code to another
//! queue.

use std::fs;

use crate::support::cli::contains_all;
use crate::support::project::{NOBODY, Project, order};

const OUTPUT: &str = "[[output]]\nlang = \"rust\"\nout = \"src/queues\"\n";

fn queue(name: &str) -> String {
    format!("\n[[queue]]\nname = \"{name}\"\nmessage = \"shop.v1.Order\"\n")
}

/// A repository with one queue, `orders.created`, and its code.
fn repository() -> Project {
    let project = Project::new(&format!("from = \"proto\"\n\n{OUTPUT}{}", queue("orders.created")));
    project.write("proto/shop/v1/order.proto", &order(""));
    project.ok(NOBODY, &[]);
    project
}

fn add(project: &Project, name: &str) {
    project.write("qwerq.toml", &(project.read("qwerq.toml") + &queue(name)));
}

/// The queues of the members `orders_created` and `orders_created_queue`.
fn members(project: &Project) -> [String; 2] {
    let clients = project.read("src/queues/clients.rs");
    ["orders_created", "orders_created_queue"].map(|member| {
        let (before, _) = clients
            .split_once(&format!("pub fn {member}("))
            .unwrap_or_else(|| panic!("no {member} in {clients}"));
        let doc = before.rsplit("/// Queue `").next().expect("a member has a comment");
        doc.split('`').next().expect("the comment names the queue").to_owned()
    })
}

#[test]
fn a_new_queue_renames_no_member_if_the_lock_or_the_manifest_remains() {
    let expected = ["orders.created", "orders-created"].map(str::to_owned);
    // With both the manifest and the lock, with only the lock, and with only the manifest, as for
    // an output chosen by flags.
    for forgotten in [None, Some("src"), Some("qwerq.lock")] {
        let project = repository();
        match forgotten {
            Some("src") => fs::remove_dir_all(project.path("src")).expect("it was written"),
            Some(file) => fs::remove_file(project.path(file)).expect("it was written"),
            None => {}
        }

        add(&project, "orders-created");
        contains_all(
            &project.exits_with(0, NOBODY, &[]),
            &["queue orders-created is emitted as `orders_created_queue`"],
        );
        assert_eq!(members(&project), expected, "without {forgotten:?}");

        project.exits_with(0, NOBODY, &["--check"]);
        // The lock now records the names, because the queues alone would produce different ones.
        contains_all(
            &project.read("qwerq.lock"),
            &["# orders_created is queue orders.created in src/queues\n"],
        );
        fs::remove_dir_all(project.path("src")).expect("it was written");
        project.exits_with(0, NOBODY, &["--locked"]);
        assert_eq!(members(&project), expected, "without {forgotten:?}, from the lock");
    }
}

/// Rewrites every text file of the repository through `saved`.
fn save_all(project: &Project, saved: impl Fn(&str) -> Vec<u8>) {
    for (path, bytes) in project.files() {
        let text = String::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
        if let Some(text) = text {
            fs::write(project.path(&path), saved(&text)).expect("it can be written");
        }
    }
}

#[test]
fn a_checkout_with_other_line_ends_or_byte_order_marks_is_up_to_date() {
    let project = repository();
    add(&project, "orders-created");
    project.exits_with(0, NOBODY, &[]);
    save_all(&project, |text| text.replace('\n', "\r\n").into_bytes());
    project.exits_with(0, NOBODY, &["--check"]);
    contains_all(&project.exits_with(0, NOBODY, &[]), &["0 written, 0 removed"]);
    save_all(&project, |text| format!("\u{feff}{text}").into_bytes());
    project.exits_with(0, NOBODY, &["--check"]);
    contains_all(&project.exits_with(0, NOBODY, &[]), &["0 written, 0 removed"]);

    // A real difference is still detected, and only that file is reported.
    project.edit("src/queues/shop/v1/mod.rs", "pub id:", "pub nr:");
    let said = project.exits_with(1, NOBODY, &["--check"]);
    contains_all(&said, &["-    pub nr:", "+    pub id:"]);
    assert!(!said.contains("clients.rs"), "{said}");

    // No compiler reads UTF-16.
    let clients = project.read("src/queues/clients.rs");
    let utf16: Vec<u8> = clients.encode_utf16().flat_map(u16::to_le_bytes).collect();
    fs::write(project.path("src/queues/clients.rs"), utf16).expect("it can be written");
    contains_all(
        &project.exits_with(1, NOBODY, &["--check"]),
        &["clients.rs: stale\n", "it is not UTF-8"],
    );
    contains_all(&project.exits_with(0, NOBODY, &[]), &[" in src/queues"]);
}

#[test]
fn a_new_field_renames_no_existing_member() {
    let outputs = format!("{OUTPUT}\n[[output]]\nlang = \"typescript\"\nout = \"web\"\n");
    let project = Project::new(&format!("from = \"proto\"\n\n{outputs}{}", queue("orders")));
    let message = |before: &str| {
        format!(
            "syntax = \"proto2\";\npackage shop.v1;\nmessage Order {{\n{before}  optional string \
             to_pay = 1;\n}}\n"
        )
    };
    project.write("proto/shop/v1/order.proto", &message(""));
    project.ok(NOBODY, &[]);
    project.write("proto/shop/v1/order.proto", &message("  optional int32 toPay = 8;\n"));
    contains_all(
        &project.exits_with(0, NOBODY, &[]),
        &["shop.v1.Order.toPay is emitted as `to_pay_2`", "Order.toPay is emitted as `toPay2`"],
    );
    let rust = project.read("src/queues/shop/v1/mod.rs");
    contains_all(&rust, &["tag = \"1\")]\n    pub to_pay: ", "tag = \"8\")]\n    pub to_pay_2: "]);
    contains_all(
        &project.read("web/shop/v1/order_pb.ts"),
        &["string to_pay = 1;\n   */\n  toPay: string", "toPay2: number"],
    );
}

#[test]
fn names_survive_another_folder_and_a_lock_that_was_merged_badly() {
    let expected = ["orders.created", "orders-created"].map(str::to_owned);
    let project = repository();
    add(&project, "orders-created");
    project.exits_with(0, NOBODY, &[]);
    // Generated code that is not committed is gone in the next clone.
    fs::remove_dir_all(project.path("src")).expect("it was written");
    project.edit("qwerq.lock", "[[contract]]", "<<<<<<< HEAD\n[[contract]]");
    project.exits_with(0, NOBODY, &[]);
    assert_eq!(members(&project), expected, "after a merge");

    project.edit("qwerq.toml", "src/queues", "src/other");
    project.exits_with(0, NOBODY, &[]);
    fs::remove_dir_all(project.path("src/queues")).expect("it was written");
    fs::rename(project.path("src/other"), project.path("src/queues")).expect("it was written");
    assert_eq!(members(&project), expected, "in another folder");

    contains_all(
        &project.read("qwerq.lock"),
        &["# orders_created is queue orders.created in src/other\n"],
    );
}
