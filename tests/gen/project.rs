//! `qwer-q gen` in a repository: qwerq.toml lists the outputs, qwerq.lock pins the contracts, and
//! CI checks that they agree, with or without a broker.

use std::fs;

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok};
use crate::support::project::{
    NOBODY, Project, RUST_FROM_PROTO, TWO_OUTPUTS, Watch, broker_with_orders, order, register,
};

#[test]
fn code_generated_from_a_broker_is_checked_and_reproduced_from_the_lock() {
    let broker = broker_with_orders();
    register(&broker, "stock", "", &[]);
    let project = Project::new(TWO_OUTPUTS);
    let said = project.ok(&broker.broker(), &[]);
    contains_all(
        &said,
        &[" in src/queues", " in web/queues", "wrote qwerq.lock", "wrote qwerq.descriptors.binpb"],
    );
    let lock = project.read("qwerq.lock");
    contains_all(
        &lock,
        &[
            "queue = \"orders\"\nversion = 1\nmessage_type = \"shop.v1.Order\"\nfingerprint = \"",
            "queue = \"stock\"",
            "runtime = \">=",
        ],
    );
    contains_all(&project.read("src/queues/clients.rs"), &["fn orders", "fn stock"]);
    let typescript = project.read("web/queues/queues.ts");
    assert!(typescript.contains("orders") && !typescript.contains("stock"), "{typescript}");

    contains_all(
        &project.ok(NOBODY, &["--check"]),
        &["qwerq.lock is up to date", "src/queues is up to date", "web/queues is up to date"],
    );
    let before = project.files();
    contains_all(&project.ok(&broker.broker(), &[]), &["0 written, 0 removed"]);
    assert_eq!(project.files(), before);

    // Flags choose another output of the same lock.
    project.ok(NOBODY, &["--lang", "rust", "--out", "elsewhere", "--locked"]);
    assert_eq!(project.read("elsewhere/clients.rs"), project.read("src/queues/clients.rs"));
    fs::remove_dir_all(project.path("elsewhere")).expect("it was written");

    // The descriptors keep the comments, so that even the documentation comes back.
    for folder in ["src", "web"] {
        fs::remove_dir_all(project.path(folder)).expect("it is there");
    }
    project.ok(NOBODY, &["--locked"]);
    assert_eq!(project.files(), before);
    contains_all(&project.read("src/queues/shop/v1/mod.rs"), &["An order, as the shop takes it."]);
}

#[test]
fn check_prints_a_diff_of_stale_files_and_writes_nothing() {
    let broker = broker_with_orders();
    let project = Project::new(TWO_OUTPUTS);
    project.ok(&broker.broker(), &[]);
    project.edit("src/queues/shop/v1/mod.rs", "pub id:", "pub nr:");
    fs::remove_file(project.path("web/queues/queues.ts")).expect("it was written");
    let before = project.files();
    let said = project.exits_with(1, NOBODY, &["--check"]);
    contains_all(
        &said,
        &[
            "error: src/queues and web/queues are stale",
            "-    pub nr:",
            "+    pub id:",
            "queues.ts: missing",
            "next: run `qwer-q gen --locked`",
        ],
    );
    assert_eq!(project.files(), before);

    let said = project.ok(NOBODY, &["--dry-run", "--locked"]);
    contains_all(
        &said,
        &["would change src/queues/shop/v1/mod.rs\n", "would write web/queues/queues.ts\n"],
    );
    assert_eq!(project.files(), before);

    project.ok(NOBODY, &["--locked"]);
    assert_eq!(project.ok(NOBODY, &["--dry-run", "--locked"]), "nothing would change\n");
    register(&broker, "orders", "  string note = 2;\n", &[]);
    let said = project.ok(&broker.broker(), &["--dry-run"]);
    contains_all(
        &said,
        &[
            "would change qwerq.lock\n",
            "-version = 1\n+version = 2\n",
            "would change qwerq.descriptors.binpb\n",
        ],
    );
}

#[test]
fn a_lock_that_was_edited_merged_badly_or_is_missing_is_refused_with_the_next_step() {
    let broker = broker_with_orders();
    let project = Project::new(TWO_OUTPUTS);
    contains_all(
        &project.exits_with(1, NOBODY, &["--check"]),
        &["there is no ./qwerq.lock", "next: run `qwer-q gen`"],
    );
    project.ok(&broker.broker(), &[]);
    let lock = project.read("qwerq.lock");
    let digit = lock
        .split("fingerprint = \"")
        .nth(1)
        .expect("there is a fingerprint")
        .chars()
        .next()
        .expect("of 64 digits");
    let other = if digit == '0' { '1' } else { '0' };
    project.edit(
        "qwerq.lock",
        &format!("fingerprint = \"{digit}"),
        &format!("fingerprint = \"{other}"),
    );
    contains_all(
        &project.exits_with(1, NOBODY, &["--check"]),
        &["the fingerprint of orders does not match its descriptors", "next: restore"],
    );
    project.write("qwerq.lock", &lock.replace("version = 1", "<<<<<<< ours"));
    contains_all(
        &project.exits_with(1, NOBODY, &["--locked"]),
        &["qwerq.lock: TOML parse error at line", "next: restore both files"],
    );
    project.write("qwerq.lock", &lock);
    fs::write(project.path("qwerq.descriptors.binpb"), b"\x0a\x00").expect("it can be written");
    contains_all(
        &project.exits_with(1, NOBODY, &["--check"]),
        &["is not the one that it was written with"],
    );

    // Generating from the broker repairs the lock.
    project.ok(&broker.broker(), &[]);
    project.ok(NOBODY, &["--check"]);
}

#[test]
fn verify_has_distinct_exit_codes_for_same_compatible_and_breaking() {
    let broker = broker_with_orders();
    let project = Project::new(TWO_OUTPUTS);
    project.ok(&broker.broker(), &[]);
    assert_eq!(project.ok(&broker.broker(), &["verify"]), "orders: the same, version 1\n");
    let json = |text: &str| {
        serde_json::from_str::<serde_json::Value>(text.lines().next().expect("a line"))
            .expect("JSON")
    };
    let same = json(&project.ok(&broker.broker(), &["verify", "--json"]));
    assert_eq!(
        same,
        serde_json::json!({
            "queue": "orders", "standing": "same", "what": "the same, version 1", "lock_version": 1, "broker_version": 1, "breaks": [],
            "warnings": [],
        })
    );

    register(&broker, "orders", "  string note = 2;\n", &[]);
    let newer = json(&project.exits_with(4, &broker.broker(), &["verify", "--json"]));
    assert_eq!(
        (&newer["standing"], &newer["lock_version"], &newer["broker_version"]),
        (&"compatible".into(), &1.into(), &2.into())
    );

    let said = project.exits_with(4, &broker.broker(), &["verify"]);
    contains_all(
        &said,
        &[
            "orders: the lock has version 1, the broker version 2: compatible",
            "next: run `qwer-q gen`",
        ],
    );

    register(&broker, "orders", "  int64 note = 2;\n", &["--force"]);
    project.exits_with(4, &broker.broker(), &["verify"]);
    project.ok(&broker.broker(), &[]);
    assert_eq!(project.ok(&broker.broker(), &["verify"]), "orders: the same, version 3\n");
    register(&broker, "orders", "  string note = 2;\n", &["--force"]);
    let breaking = json(&project.exits_with(5, &broker.broker(), &["verify", "--json"]));
    assert_eq!(
        (&breaking["standing"], &breaking["breaks"][0]["path"]),
        (&"breaking".into(), &"shop.v1.Order.note".into())
    );

    let said = project.exits_with(5, &broker.broker(), &["verify"]);
    contains_all(
        &said,
        &[
            "the lock has version 3, the broker version 2: breaking",
            "break: shop.v1.Order.note:",
            "error: the broker's contracts break the code",
        ],
    );

    project.exits_with(3, NOBODY, &["verify"]);
}

#[test]
fn verify_reports_a_break_even_under_compatibility_none() {
    let broker = broker_with_orders();
    let project = Project::new(TWO_OUTPUTS);
    project.ok(&broker.broker(), &[]);
    run_ok(&broker, &["queue", "update", "orders", "--compatibility", "none"]);
    register(&broker, "orders", "  reserved 9;\n", &[]);
    project.exits_with(4, &broker.broker(), &["verify"]);
    let folder = tempfile::tempdir().expect("a temporary directory");
    let path = folder.path().join("order.proto");
    fs::write(&path, order("").replace("string id", "bytes id")).expect("the file can be written");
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
    contains_all(
        &project.exits_with(5, &broker.broker(), &["verify"]),
        &["break: shop.v1.Order.id:"],
    );
}

#[test]
fn verify_reports_added_queues_and_deleted_contracts() {
    let broker = broker_with_orders();
    let all = Project::new("[[output]]\nlang = \"rust\"\nout = \"queues\"\n");
    let some =
        Project::new("[[output]]\nlang = \"rust\"\nout = \"queues\"\nqueues = [\"orders\"]\n");
    for project in [&all, &some] {
        project.ok(&broker.broker(), &[]);
    }

    register(&broker, "stock", "", &[]);
    contains_all(
        &all.exits_with(4, &broker.broker(), &["verify"]),
        &["stock: not in the lock yet"],
    );
    some.ok(&broker.broker(), &["verify"]);
    some.ok(&broker.broker(), &[]);
    assert!(!some.read("qwerq.lock").contains("stock"));

    run_ok(&broker, &["schema", "delete", "-q", "orders", "--yes"]);
    contains_all(
        &some.exits_with(5, &broker.broker(), &["verify"]),
        &["orders: the broker has no contract, the lock has version 1"],
    );
}

#[test]
fn a_schema_first_repository_needs_no_broker_and_verifies_what_it_applied() {
    let project = Project::new(RUST_FROM_PROTO);
    project.write("proto/shop/v1/order.proto", &order(""));
    project.ok(NOBODY, &[]);
    project.ok(NOBODY, &["--check"]);
    project.ok(NOBODY, &["--locked"]);
    contains_all(&project.read("qwerq.lock"), &["version = 0\n"]);

    let broker = Broker::start(&["--schema-mode", "strict"]);
    contains_all(
        &project.exits_with(5, &broker.broker(), &["verify"]),
        &["orders: not registered yet; the queue is strict", "next: register"],
    );
    let permissive = Broker::start(&[]);
    contains_all(
        &project.exits_with(4, &permissive.broker(), &["verify"]),
        &["not registered yet"],
    );
    project.run_in(".", 0, &["apply", "--broker", &broker.broker()]);
    // The fingerprint that was computed offline equals the broker's.
    assert_eq!(project.ok(&broker.broker(), &["verify"]), "orders: the same, version 1\n");
    assert_eq!(run_ok(&broker, &["schema", "get", "-q", "orders"]), order(""));
    project.ok(NOBODY, &["--check"]);

    // A version number in a committed lock stays while its contract is unchanged.
    project.edit("qwerq.lock", "version = 0\n", "version = 1\n");
    project.ok(NOBODY, &[]);
    contains_all(&project.read("qwerq.lock"), &["version = 1\n"]);
    contains_all(&project.read("src/queues/clients.rs"), &["VERSION: u32 = 1;"]);
    project.ok(NOBODY, &["--check"]);

    // A field added locally must not be reported as one that the broker removed.
    project.write("proto/shop/v1/order.proto", &order("  string note = 2;\n"));
    project.ok(NOBODY, &[]);
    contains_all(&project.exits_with(5, &broker.broker(), &["verify"]), &["the queue is strict"]);
    run_ok(&broker, &["queue", "update", "orders", "--schema-mode", "permissive"]);
    let ahead = project.exits_with(4, &broker.broker(), &["verify"]);
    contains_all(
        &ahead,
        &[
            "the lock has a contract that is not registered, the broker version 1: compatible",
            "`qwer-q apply`",
        ],
    );
    project.run_in(".", 0, &["apply", "--broker", &broker.broker()]);
    assert_eq!(project.ok(&broker.broker(), &["verify"]), "orders: the same, version 2\n");
}

#[test]
fn stale_code_fails_check_and_a_breaking_change_fails_apply() {
    let broker = Broker::start(&[]);
    let project = Project::new(RUST_FROM_PROTO);
    project.write("proto/shop/v1/order.proto", &order("  string note = 2;\n"));
    project.ok(NOBODY, &[]);
    project.run_in(".", 0, &["apply", "--broker", &broker.broker()]);

    project.write("proto/shop/v1/order.proto", &order("  int64 note = 2;\n"));
    let said = project.exits_with(1, NOBODY, &["--check"]);
    contains_all(
        &said,
        &[
            "error: qwerq.lock and src/queues are stale",
            "-fingerprint = ",
            "+fingerprint = ",
            "+    pub note: i64,",
            "next: run the same command",
        ],
    );
    contains_all(&project.exits_with(1, NOBODY, &["--locked"]), &["qwerq.lock would change"]);
    project.ok(NOBODY, &[]);
    project.ok(NOBODY, &["--check"]);
    contains_all(
        &project.run_in(".", 1, &["apply", "--broker", &broker.broker()]),
        &["break: shop.v1.Order.note:", "nothing is changed", "the rule wire-json,full,last"],
    );

    let said = project.exits_with(5, &broker.broker(), &["verify"]);
    contains_all(
        &said,
        &["the lock has a contract that is not registered, the broker version 1: breaking"],
    );
}

#[test]
fn emit_proto_writes_files_with_the_same_contracts() {
    let broker = broker_with_orders();
    let project = Project::new(TWO_OUTPUTS);
    project.ok(&broker.broker(), &[]);
    project.ok(NOBODY, &["--locked", "--emit-proto", "tree"]);
    let tree = project.path("tree");
    let proto = fs::read_dir(&tree)
        .expect("it is made")
        .next()
        .expect("there is a file")
        .expect("it can be listed")
        .path();
    let again = Project::new(
        "[[queue]]\nname = \"orders\"\nmessage = \"shop.v1.Order\"\n\n[[output]]\nlang = \
         \"rust\"\nout = \"queues\"\n",
    );
    again.write("order.proto", &fs::read_to_string(proto).expect("it is text"));
    again.ok(NOBODY, &[]);

    // A second run ignores the lock's descriptors in the same folder, and changes nothing.
    contains_all(&again.ok(NOBODY, &[]), &["0 written, 0 removed"]);
    assert_eq!(again.ok(&broker.broker(), &["verify"]), "orders: the same, version 1\n");
}

#[test]
fn watch_follows_the_registry_and_qwerq_toml_and_survives_mistakes() {
    let broker = broker_with_orders();
    let project = Project::new(TWO_OUTPUTS);
    let mut watch = Watch::start(&project, &broker.broker());
    contains_all(&watch.until(" unchanged"), &[" in src/queues", "wrote qwerq.lock"]);
    register(&broker, "orders", "  string note = 2;\n", &[]);
    let said = watch.until(" unchanged");
    contains_all(&said, &[" in src/queues", "wrote qwerq.lock"]);
    assert!(!said.contains("wrote 4 files in src/queues"), "only what changed: {said}");
    project.write("qwerq.toml", "[[output]\n");
    project.write("qwerq.toml", "[[output]]\nlang = \"rust\"\nout = \"elsewhere\"\n");
    // The watcher may see the file empty during a write, so there may be an extra run.
    watch.until(" in elsewhere");
}

#[test]
fn the_output_is_counted_and_marked_as_generated() {
    let project = Project::new(RUST_FROM_PROTO);
    project.write("proto/shop/v1/order.proto", &order(""));
    project.write("src/queues/mine.rs", "");
    let said = project.ok(NOBODY, &[]);
    assert!(said.contains("wrote 4 files in src/queues\n") && !said.contains(".rs"), "{said}");
    let attributes = project.read("src/queues/.gitattributes");
    contains_all(
        &attributes,
        &["\n/clients.rs linguist-generated", "\n/shop/v1/mod.rs linguist-generated"],
    );
    assert!(!attributes.contains("mine.rs") && !attributes.contains('*'), "{attributes}");
    // Earlier releases did not write the file, and an upgrade must not fail CI.
    std::fs::remove_file(project.path("src/queues/.gitattributes")).expect("it is there");
    project.ok(NOBODY, &["--check"]);
}

#[test]
fn watch_follows_proto_files_without_a_broker() {
    let project = Project::new(RUST_FROM_PROTO);
    project.write("proto/shop/v1/order.proto", &order(""));
    let mut watch = Watch::start(&project, NOBODY);
    watch.until(" unchanged");
    project.write("proto/shop/v1/order.proto", &order("  string note = 2;\n"));
    watch.until(" in src/queues");
    watch.until(" unchanged");
    project.ok(NOBODY, &["--check"]);
}

#[test]
fn check_warns_of_code_that_no_output_names() {
    let broker = broker_with_orders();
    let project = Project::new(TWO_OUTPUTS);
    project.ok(&broker.broker(), &[]);
    // A bad merge can drop `[[output]]` tables.
    let (rust, _) = TWO_OUTPUTS.split_once("\n\n").expect("two outputs");
    for (config, unnamed) in [(rust, &["web/queues"][..]), ("", &["src/queues", "web/queues"])] {
        project.write("qwerq.toml", config);
        let said = project.exits_with(0, NOBODY, &["--check"]);
        let warnings = unnamed.iter().map(|out| {
            format!("warning: {out} has generated code, and no [[output]] of qwerq.toml names it")
        });
        contains_all(
            &said,
            &warnings.collect::<Vec<_>>().iter().map(String::as_str).collect::<Vec<_>>(),
        );
        assert_eq!(said.matches("warning: ").count(), unnamed.len(), "{said}");
    }

    // Code below another qwerq.toml belongs to that file.
    project.write("src/qwerq.toml", "");
    fs::remove_dir_all(project.path("web")).expect("it was written");
    project.ok(NOBODY, &["--check"]);
}

#[test]
fn flags_work_without_a_qwerq_toml_and_leave_no_lock() {
    let broker = broker_with_orders();
    let project = Project::new("");
    fs::remove_file(project.path("qwerq.toml")).expect("it was written");
    project.ok(&broker.broker(), &["--lang", "rust", "--out", "queues"]);
    project.ok(&broker.broker(), &["--lang", "rust", "--out", "queues", "--check"]);
    assert!(!project.path("qwerq.lock").exists());
    let said = project.exits_with(2, NOBODY, &[]);
    contains_all(
        &said,
        &["there is no qwerq.toml, and no output was specified", "next: give --lang and --out"],
    );
}

#[test]
fn errors_in_qwerq_toml_are_reported_with_their_location() {
    let output = |rest: &str| format!("[[output]]\nlang = \"rust\"\nout = \"a\"\n{rest}");
    let cases = [
        (
            "[[output]]\nlang = \"cobol\"\nout = \"a\"\n".to_owned(),
            2,
            "qwerq.toml:2:8: unknown variant `cobol`",
        ),
        (output("modul = \"x\"\n"), 2, "qwerq.toml:4:1: unknown field `modul`"),
        (output("module = \"x\"\n"), 2, "a: `module` applies only to lang = \"go\""),
        (
            output("import_suffix = \"js\"\n"),
            2,
            "a: `import_suffix` applies only to lang = \"typescript\"",
        ),
        (
            output("erasable_syntax = true\n"),
            2,
            "a: `erasable_syntax` applies only to lang = \"typescript\"",
        ),
        (output("go_packages = \"copy\"\n"), 2, "a: `go_packages` applies only to lang = \"go\""),
        (output("type_attribute = { a = 1 }\n"), 2, "expected a string or a list of strings"),
        (output(&output("")), 2, "two [[output]] tables write to a"),
        (
            output("\n[[output]]\nlang = \"typescript\"\nout = \"./b/../a\"\n"),
            2,
            "two [[output]] tables write to ./b/../a",
        ),
        (output("queues = [\"stock\"]\n"), 1, "a: there is no contract for the queue stock"),
    ];
    let broker = broker_with_orders();
    for (config, exit, expected) in cases {
        let project = Project::new(&config);
        if exit == 1 {
            // Add an output that selects the existing queue.
            project.write(
                "qwerq.toml",
                &(config + "\n[[output]]\nlang = \"typescript\"\nout = \"b\"\n"),
            );
        }
        contains_all(&project.exits_with(exit, &broker.broker(), &[]), &[expected, "error: "]);
    }
}

#[test]
fn a_broker_without_contracts_gives_untyped_clients_and_types_come_later() {
    let broker = Broker::start(&[]);
    let project = Project::new(TWO_OUTPUTS);
    let said = project.exits_with(0, &broker.broker(), &[]);
    contains_all(
        &said,
        &[
            "there is no contract, so the client in src/queues is untyped",
            "`qwer-q contract register`",
        ],
    );
    contains_all(
        &said,
        &["no queue with a contract matches orders*, so the client in web/queues is untyped"],
    );
    contains_all(
        &project.read("src/queues/clients.rs"),
        &["pub async fn connect", "pub fn client(&self)"],
    );
    contains_all(
        &project.read("web/queues/queues.ts"),
        &["export async function connect", "readonly client: Client"],
    );
    contains_all(
        &project.exits_with(0, NOBODY, &["--check"]),
        &["qwerq.lock is up to date", "src/queues is up to date"],
    );
    register(&broker, "orders", "", &[]);
    project.ok(&broker.broker(), &[]);
    contains_all(
        &project.read("src/queues/clients.rs"),
        &["pub fn client(&self)", "pub fn orders(&self)"],
    );
}

#[test]
fn an_empty_broker_does_not_replace_a_typed_client_with_an_untyped_one() {
    let broker = broker_with_orders();
    let empty = Broker::start(&[]);
    let project = Project::new(TWO_OUTPUTS);
    project.ok(&broker.broker(), &[]);
    let before = project.files();
    let flags = ["--lang", "rust", "--out", "src/queues"];
    for args in [&[][..], &["--dry-run"], &flags] {
        let said = project.exits_with(1, &empty.broker(), args);
        contains_all(
            &said,
            &[
                "there is no contract, and the client in src/queues has types, so nothing was \
                 changed",
                "next: check that --broker",
            ],
        );
        assert!(project.files() == before, "{args:?} changes files");
    }

    // Deleting the outputs and the lock allows an untyped client.
    fs::remove_dir_all(project.path("src/queues")).expect("it was written");
    fs::remove_dir_all(project.path("web/queues")).expect("it was written");
    fs::remove_file(project.path("qwerq.lock")).expect("it was written");
    contains_all(
        &project.exits_with(0, &empty.broker(), &[]),
        &["so the client in src/queues is untyped"],
    );
    contains_all(&project.exits_with(0, &empty.broker(), &[]), &["0 written, 0 removed"]);
}

#[test]
fn a_pattern_without_matches_does_not_replace_a_typed_client() {
    let config = |pattern: &str| {
        let queue = "[[queue]]\nname = \"orders\"\nmessage = \"shop.v1.Order\"\n\n";
        format!("{queue}[[output]]\nlang = \"rust\"\nout = \"queues\"\nqueues = [\"{pattern}\"]\n")
    };
    let project = Project::new(&config("orders*"));
    project.write("order.proto", &order(""));
    project.ok(NOBODY, &[]);
    project.write("qwerq.toml", &config("order.*"));
    let before = project.files();
    let said = project.exits_with(1, NOBODY, &[]);
    contains_all(
        &said,
        &[
            "no queue with a contract matches order.*, and the client in queues has types",
            "next: correct `queues`",
        ],
    );
    assert!(project.files() == before, "nothing is changed");
}

#[test]
fn a_named_queue_without_a_contract_is_an_error() {
    let config = "[[output]]\nlang = \"rust\"\nout = \"queues\"\nqueues = [\"orderz\"]\n";
    let project = Project::new(config);
    for broker in [Broker::start(&[]), broker_with_orders()] {
        let said = project.exits_with(1, &broker.broker(), &[]);
        contains_all(
            &said,
            &["queues: there is no contract for the queue orderz", "next: register one"],
        );
        contains_all(
            &project.exits_with(1, &broker.broker(), &["--emit-proto", "proto"]),
            &["there is no contract, so there is nothing to write"],
        );
    }
}
