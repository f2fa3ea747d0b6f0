//! `export` of what is hard to write as files.

use qwerq::{Client, NewSchema, SourceFile};

use super::{apply, exits_with, export_and_compare, setup, shop};
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok};
use crate::support::project::{Project, broker_with_examples};

#[test]
fn contracts_with_the_same_names_and_other_content_stay_apart() {
    let broker = broker_with_examples("example");
    for (queue, amount, file) in [
        ("a", "int64", "order"),
        ("b", "string", "order"),
        ("c", "bytes", "other"),
        ("d", "int64", "order"),
    ] {
        let project = Project::new(&format!(
            "[[queue]]\nname = \"{queue}\"\nmessage = \"x.Order\"\nreply = \"x.Money\"\n"
        ));
        project.write(
            &format!("x/{file}.proto"),
            "syntax = \"proto3\"; package x;\nimport \"x/money.proto\";\n// Kept.\nmessage Order \
             { Money m = 1; }",
        );
        project.write(
            "x/money.proto",
            &format!("syntax = \"proto3\"; package x; message Money {{ {amount} amount = 1; }}"),
        );
        apply(&broker, &project, &[]);
    }

    let (export, said) = export_and_compare(&broker);
    contains_all(&said, &["the contract of b has a directory of its own"]);
    contains_all(
        &export.read("proto/b/x/order.proto"),
        &["import \"b/x/money.proto\";", "// Kept."],
    );
    assert!(!said.contains("binpb"), "{said}");
}

#[test]
fn missing_wrong_or_escaping_sources_are_regenerated_from_descriptors() {
    let broker = Broker::start(&[]);
    let project = Project::new("");
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    for (queue, path) in [
        ("none", None),
        ("wrong", Some("wrong.proto")),
        ("outside", Some("../../outside.proto")),
        ("script", Some("build.rs")),
    ] {
        project.write(
            "m.proto",
            &format!("syntax = \"proto3\"; package {queue}; message M {{ string id = 1; }}"),
        );
        let descriptor_set = qwerq_codegen::compile::compile(&project.path("m.proto"), &[])
            .expect("good text")
            .descriptor_set
            .into();
        let text = format!("syntax = \"proto3\"; package {queue}; message M {{}}");
        let sources = Vec::from_iter(path.map(|path| SourceFile { path: path.to_owned(), text }));
        let schema = NewSchema {
            queue: queue.to_owned(),
            descriptor_set,
            message_type: format!("{queue}.M"),
            sources,
            ..NewSchema::default()
        };
        runtime
            .block_on(async {
                Client::connect(broker.broker()).await?.register_schema(schema).await
            })
            .expect("it is registered");
    }

    project
        .write("qwerq.toml", "[[queue]]\nname = \"empty\"\nmessage = \"google.protobuf.Empty\"\n");
    apply(&broker, &project, &[]);
    let (_, said) = export_and_compare(&broker);
    assert!(
        !said.contains("..")
            && !said.contains("build.rs")
            && said.contains("wrote proto/wrong/m.proto"),
        "{said}"
    );
}

#[test]
fn schedule_messages_are_exported_byte_for_byte() {
    let broker = Broker::start(&[]);
    let project = shop("[[queue]]\nname = \"typed\"\nmessage = \"shop.v1.Order\"\n");
    apply(&broker, &project, &[]);
    let odd = "a \"b\" 'c' \\ \r\n\t\u{1b}[2J\u{202e}\u{feff}\u{7f} ü ''' \"\"\"";
    let header = format!("a.b={odd}");
    let messages: [(&str, &[&str]); 5] = [
        ("plain", &["--hex", "ff00fe", "--key", ""]),
        ("plain", &["--body", odd, "-H", &header, "-H", "z=", "--lane", odd, "--ttl", "0"]),
        ("typed", &["--hex", "1801 0a0161 f80101"]),
        ("typed", &["--body", r#"{"id": "a", "tags": {"z": "1", "a b": "2"}}"#]),
        ("typed", &["--body", r#"{"id": "a", "totalCents": 5, "customer": {}}"#]),
    ];
    for (number, (queue, flags)) in messages.into_iter().enumerate() {
        let created = broker.run(
            &[&["schedule", "create", &format!("s{number}"), "-q", queue, "--every", "1d"], flags]
                .concat(),
        );
        assert!(created.status.success(), "{created:?}");
    }

    let file = export_and_compare(&broker).0.read("qwerq.toml");
    contains_all(
        &file,
        &["hex = \"ff00fe\"", "body = { customer = {}, id = \"a\", totalCents = \"5\" }"],
    );
    assert!(!file.contains(['\r', '\u{1b}', '\u{202e}']), "{file}");
}

#[test]
fn an_export_keeps_an_option_whose_default_the_broker_overrides() {
    let broker = Broker::start(&["--rules", "warn"]);
    let file = "[[queue]]\nname = 'jobs'\nrules = 'enforce'\nmax_deliveries = 3\n";
    apply(&broker, &Project::new(file), &[]);
    let (export, _) = export_and_compare(&broker);
    contains_all(&export.read("qwerq.toml"), &["rules = \"enforce\""]);
}

#[test]
fn dead_letter_queues_and_pauses_are_left_out_with_a_note() {
    let broker = Broker::start(&[]);
    for command in [
        "publish jobs a",
        "consume jobs -n 1 --reject no",
        "queue update jobs.dlq --max-messages 5",
        "schedule create s -q jobs --every 1d --hex=",
        "schedule pause s -q jobs",
    ] {
        let output = broker.run(&command.split(' ').collect::<Vec<_>>());
        assert!(output.status.success(), "{command}: {output:?}");
    }

    let (export, said) = export_and_compare(&broker);
    contains_all(&said, &["jobs.dlq are left out", "schedule s of jobs is paused"]);
    assert_eq!(
        export.read("qwerq.toml"),
        "[[queue]]\nname = \"jobs\"\ngroups = \"auto\"\n\n[[queue.group]]\nname = \"default\"\n\n\
         [[queue.schedule]]\nname = \"s\"\nevery = \"1d\"\n"
    );
}

#[test]
fn the_defaults_of_both_brokers_do_not_change_the_options() {
    let broker = Broker::start(&["--max-deliveries", "9"]);
    let other = Broker::start(&["--delay", "1s", "--schema-mode", "strict"]);
    run_ok(&broker, &["queue", "create", "jobs"]);
    run_ok(&broker, &["queue", "create", "events", "--mode", "stream", "--on-full", "drop-oldest"]);
    let (export, _) = export_and_compare(&broker);
    exits_with(0, &broker, &export, &["export", "--all-options", "--force"]);
    contains_all(&export.read("qwerq.toml"), &["on_incompatible", "on_expiry"]);
    apply(&other, &export, &[]);
    assert_eq!(setup(&other), setup(&broker));
}

#[test]
fn export_overwrites_differing_files_only_with_force() {
    let broker = broker_with_examples("orders");
    let project = Project::new("# ours\n");
    let before = project.files();
    contains_all(
        &exits_with(1, &broker, &project, &["export"]),
        &["qwerq.toml", "nothing is written", "--force"],
    );
    contains_all(
        &exits_with(1, &broker, &project, &["export", "--force", "-q", "order"]),
        &["there is no queue `order`"],
    );
    assert_eq!(project.files(), before);

    exits_with(0, &broker, &project, &["export", "--force", "-q", "ord*"]);
    assert_eq!(
        project.read("qwerq.toml"),
        "from = \"proto\"\n\n[[queue]]\nname = \"orders\"\nmessage = \"shop.v1.Order\"\n\
         groups = \"auto\"\n"
    );
    assert_eq!(
        exits_with(0, &broker, &project, &["export", "-q", "orders"]),
        "the files are up to date\n"
    );
}

#[test]
fn a_file_of_an_earlier_export_does_not_hide_the_active_contract() {
    let broker = Broker::start(&[]);
    let project = shop("[[queue]]\nname = \"orders\"\nmessage = \"shop.v1.Order\"\n");
    apply(&broker, &project, &[]);
    project.write(
        "copy/proto/old.proto",
        "syntax = \"proto3\"; package shop.v1; message Order { int64 id = 1; }",
    );
    exits_with(0, &broker, &project, &["export", "-o", "copy"]);
    contains_all(&project.read("copy/qwerq.toml"), &["proto = \"order.proto\""]);
    exits_with(0, &broker, &project, &["apply", "--dry-run", "--config", "copy/qwerq.toml"]);
}

#[test]
fn export_and_apply_see_the_expression_of_a_predefined_rule() {
    let item = |expression: &str| {
        format!(
            "syntax = \"proto2\"; import \"buf/validate/validate.proto\";
            extend buf.validate.StringRules {{ optional bool ours = 1801 [(buf.validate.predefined).cel = {{ expression: \"{expression}\" }}]; }}
            message Item {{ optional string code = 1 [(buf.validate.field).string.(ours) = true]; }}"
        )
    };
    let broker = Broker::start(&[]);
    for (queue, rules) in [("a", "enforce"), ("b", "warn")] {
        let project = Project::new(&format!(
            "[[queue]]\nname = \"{queue}\"\nmessage = \"Item\"\nrules = \"{rules}\"\n"
        ));
        project.write("item.proto", &item(&format!("this == '{queue}'")));
        exits_with(0, &broker, &project, &["apply"]);
        project.write("item.proto", &item(&format!("this=='{queue}'")));
        exits_with(0, &broker, &project, &["apply", "--dry-run"]);
        project.write("item.proto", &item("this == 'other'"));
        contains_all(
            &exits_with(1, &broker, &project, &["apply"]),
            &["(ours) has a different expression", "another field number"],
        );
    }

    let export = Project { folder: tempfile::tempdir().expect("a temporary directory") };
    exits_with(0, &broker, &export, &["export"]);
    contains_all(&export.read("proto/item.proto"), &["this == 'a'"]);
    contains_all(&export.read("proto/b/item.proto"), &["this == 'b'"]);
}
