//! `[[infer]]`: `gen` and `dev` update .proto files from their models, and other commands notice
//! when that is overdue.

use std::fs;
use std::time::{Duration, SystemTime};

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok, words};
use crate::support::examples::copy_sources;
use crate::support::patience::until;
use crate::support::project::{NOBODY, Project, Watch};

const PROTO: &str = "proto/jobs.proto";
const RUST: &str = "[[infer]]\nrust = 'src'\nout = 'proto/jobs.proto'\npackage = 'jobs.v1'\n";
const OUTPUT: &str = "[[output]]\nlang = 'rust'\nout = 'src/queues'\n";

fn job(fields: &str) -> String {
    format!("#[qwerq::queue(\"jobs\")]\nstruct Job {{ {fields} }}\n")
}

fn rust_project(config: &str) -> Project {
    let project = Project::new(config);
    project.write("src/main.rs", &job("id: String"));
    project
}

fn schema_table(file: &str, queue: &str) -> String {
    format!(
        "[[infer]]\njson_schema = '{file}'\nqueue = '{queue}'\nout = '{PROTO}'\npackage = 'jobs.v1'\n"
    )
}

fn schema(title: &str, key: &str, kind: &str) -> String {
    format!(
        r#"{{"title": "{title}", "type": "object", "additionalProperties": false,
            "properties": {{"{key}": {{"type": "{kind}"}}}}}}"#
    )
}

fn until_logged(project: &Project, text: &str) {
    until(&format!("dev prints {text}"), || project.read("dev.log").contains(text));
}

#[test]
fn one_gen_takes_a_new_field_to_the_contract_the_lock_and_the_code() {
    let project = rust_project(&format!("{RUST}{OUTPUT}"));
    contains_all(&project.ok(NOBODY, &[]), &["+ queue jobs", "wrote proto/jobs.proto"]);
    project.ok(NOBODY, &["--check"]);

    project.write("src/main.rs", &job("total: i64, id: String"));
    let before = project.files();
    for (exit, flag) in [(1, "--check"), (1, "--locked"), (0, "--dry-run")] {
        contains_all(&project.exits_with(exit, NOBODY, &[flag]), &[PROTO, "+ Job.total = 2"]);
        assert_eq!(project.files(), before, "{flag}");
    }

    project.run_in("src", 0, &["gen"]);
    contains_all(&project.read(PROTO), &["string id = 1;", "int64 total = 2;"]);
    contains_all(&project.read("src/queues/jobs/v1/mod.rs"), &["pub total: i64"]);
    project.ok(NOBODY, &["--check"]);
    assert!(project.ok(NOBODY, &[]).starts_with("0 written"));
}

#[test]
fn a_model_that_cannot_be_inferred_changes_nothing() {
    let project = rust_project(RUST);
    project.ok(NOBODY, &[]);
    for (source, cause) in [(job("key: String"), "rename"), (job("id String"), "not valid Rust")] {
        project.write("src/main.rs", &source);
        let before = project.files();
        contains_all(&project.exits_with(1, NOBODY, &[]), &[cause]);
        contains_all(&project.exits_with(1, NOBODY, &["--check"]), &[cause]);
        assert_eq!(project.files(), before);
    }
}

#[test]
fn an_item_inside_a_macro_is_reported_although_no_file_changes() {
    let project = rust_project(RUST);
    project.ok(NOBODY, &[]);
    project.write("src/mail.rs", "jobs! { #[qwerq::queue(\"mails\")] struct Mail {} }");
    contains_all(&project.exits_with(0, NOBODY, &[]), &["warning", "skipped the type `Mail`"]);
}

#[test]
fn schemas_share_a_file_and_a_changed_type_fails_the_check() {
    let tables = [("a.json", "first"), ("b.json", "second"), ("a.json", "third")];
    let project = Project::new(&tables.map(|(file, queue)| schema_table(file, queue)).concat());
    project.write("a.json", &schema("A", "id", "string"));
    project.write("b.json", &schema("B", "total", "integer"));
    project.exits_with(0, NOBODY, &[]);
    contains_all(&project.read("qwerq.lock"), &["first", "second", "third", "jobs.v1.B"]);
    project.ok(NOBODY, &["--check"]);

    project.write("b.json", &schema("B", "total", "string"));
    contains_all(&project.exits_with(0, NOBODY, &[]), &["warning: `B.total` stays"]);
    contains_all(&project.exits_with(1, NOBODY, &["--check"]), &["`B.total` stays"]);
}

#[test]
fn two_schemas_cannot_take_turns_at_one_message() {
    let project = Project::new(&(schema_table("a.json", "a") + &schema_table("b.json", "b")));
    project.write("a.json", &schema("Job", "id", "string"));
    project.write("b.json", &schema("Job", "total", "integer"));
    contains_all(&project.exits_with(1, NOBODY, &[]), &["define `Job` differently"]);
    assert!(!project.read(PROTO).contains("reserved"));
}

#[test]
fn apply_and_breaking_fail_until_gen_has_run() {
    let project = rust_project(RUST);
    project.ok(NOBODY, &[]);
    let base = Project::empty();
    copy_sources(project.folder.path(), base.folder.path());
    let broker = Broker::start(&[]);
    let apply = format!("apply --broker {}", broker.broker());
    let breaking = format!("contract breaking --against {}", base.folder.path().display());
    assert!(!project.run_in("", 0, &words(&apply)).contains("warning"));

    project.write("src/main.rs", &job("id: String, total: i64"));
    let before = project.files();
    contains_all(&project.run_in("", 1, &words(&apply)), &["proto/jobs.proto is stale"]);
    contains_all(&project.run_in("", 2, &words(&breaking)), &["run `qwer-q gen`"]);
    assert_eq!(project.files(), before);

    project.ok(NOBODY, &[]);
    contains_all(&project.run_in("", 0, &words(&breaking)), &["jobs: changed"]);

    // An image may have the contracts without the program's sources.
    fs::remove_dir_all(project.path("src")).expect("the folder exists");
    assert!(!project.run_in("", 0, &words(&apply)).contains("warning"));
    project.ok(NOBODY, &["--locked"]);
    contains_all(&project.exits_with(1, NOBODY, &["--check"]), &["src: cannot read it"]);
}

#[test]
fn a_missing_proto_file_gets_the_numbers_of_the_lock_and_a_warning() {
    let project = rust_project(&format!("from = 'proto'\n{RUST}"));
    project.ok(NOBODY, &[]);
    project.write("src/main.rs", &job("total: i64, id: String"));
    project.ok(NOBODY, &[]);

    fs::remove_dir_all(project.path("proto")).expect("the folder exists");
    contains_all(&project.exits_with(1, NOBODY, &["--check"]), &[PROTO]);
    assert!(!project.path("proto").exists());
    contains_all(&project.exits_with(0, NOBODY, &[]), &["proto/jobs.proto was missing"]);
    contains_all(&project.read(PROTO), &["string id = 1;", "int64 total = 2;"]);
}

#[test]
fn mistakes_in_a_table_name_their_line() {
    for (keys, cause) in [
        ("out = 'a.proto'", "either `rust` or `json_schema`"),
        ("out = 'a.proto'\nrust = 'src'\njson_schema = 'a'", "either `rust` or `json_schema`"),
        ("out = 'src/main.rs'\nrust = 'src'", "must be a .proto file"),
        ("out = 'a.proto'\nrust = 'src'\nqueue = 'a'", "cannot be used with `rust`"),
        ("out = 'a.proto'\njson_schema = 'a'\nqueue = 'a b'", "not a valid queue name"),
        ("out = 'a.proto'\nrust = 'src'\npackage = 'a; b'", "not a protobuf name"),
        ("command = 'make'", "unknown field `command`"),
    ] {
        let project = Project::new(&format!("[[infer]]\n{keys}\n"));
        contains_all(&project.exits_with(2, NOBODY, &[]), &["qwerq.toml:2:", cause]);
    }
}

#[test]
fn dev_runs_once_for_each_save_that_changes_a_contract() {
    for config in [RUST.to_owned(), format!("{RUST}{OUTPUT}")] {
        let project = rust_project(&config);
        let runs = || project.read("dev.log").matches(" unchanged\n").count();
        let mut dev = Broker::dev(project.folder.path(), &[]);
        run_ok(&dev, &["publish", "jobs", r#"{"id": "a"}"#]);

        project.write("src/main.rs", &job("id String"));
        until_logged(&project, "not valid Rust");
        project.write("src/main.rs", &job("id: String, total: i64"));
        until("the field is generated", || runs() == 2);
        run_ok(&dev, &["publish", "jobs", r#"{"total": 1}"#]);

        project.write("src/other.rs", "fn unrelated() {}");
        project.write("src/mail/mod.rs", "#[qwerq::queue(\"mails\")] struct Mail { to: String }");
        until("the new queue is locked", || project.read("qwerq.lock").contains("mails"));
        run_ok(&dev, &["publish", "mails", r#"{"to": "ada"}"#]);

        assert!(dev.terminate().success());
        assert_eq!(runs(), 3, "{}", project.read("dev.log"));
        project.ok(NOBODY, &["--check"]);
    }
}

#[test]
fn dev_leaves_the_removal_of_a_field_to_gen() {
    let project = rust_project(RUST);
    project.write("src/main.rs", &job("id: String, total: i64"));
    let mut dev = Broker::dev(project.folder.path(), &[]);
    let before = project.read(PROTO);

    project.write("src/main.rs", &job("id: String"));
    until_logged(&project, "no longer has Job.total");
    assert!(dev.terminate().success());
    assert_eq!(project.read(PROTO), before);

    project.ok(NOBODY, &[]);
    contains_all(&project.read(PROTO), &["reserved 2;"]);
}

#[test]
fn watch_follows_a_schema() {
    let project = Project::new(&(schema_table("job.json", "jobs") + OUTPUT));
    project.write("job.json", &schema("Job", "id", "string"));
    let mut watch = Watch::start(&project, NOBODY);
    watch.until("unchanged");

    let both = r#"{"title": "Job", "type": "object", "additionalProperties": false,
        "properties": {"id": {"type": "string"}, "total": {"type": "integer"}}}"#;
    project.write("job.json", both);
    contains_all(&watch.until("unchanged"), &["+ Job.total = 2"]);
    contains_all(&project.read("src/queues/jobs/v1/mod.rs"), &["pub total"]);
}

#[test]
fn dev_and_watch_report_a_schema_only_once_its_export_has_stopped() {
    for log in ["dev.log", "watch.log"] {
        let tables = schema_table("job.json", "jobs") + &schema_table("mail.json", "mails");
        let project = Project::new(&(tables + OUTPUT));
        let mail = schema("Mail", "to", "string");
        project.write("job.json", &schema("Job", "id", "string"));
        project.write("mail.json", &mail);
        project.ok(NOBODY, &[]);
        let _dev = (log == "dev.log").then(|| Broker::dev(project.folder.path(), &[]));
        let _watch = (log == "watch.log").then(|| Watch::start(&project, NOBODY));
        let until_in = |file: &str, text: &str| {
            until(&format!("{file} has {text}"), || project.read(file).contains(text));
        };
        let set_time = |time: SystemTime| {
            fs::File::open(project.path("mail.json")).unwrap().set_modified(time).unwrap();
        };

        // A new field in the first table shows that a run has seen the second table's file.
        let mut properties = r#""id": {"type": "string"}"#.to_owned();
        for (field, written) in [("one", ""), ("two", &mail[..30]), ("three", &mail[..40])] {
            project.write("mail.json", written);
            properties = format!(r#"{properties}, "{field}": {{"type": "string"}}"#);
            let job = schema("Job", "id", "string");
            project.write("job.json", &job.replace(r#""id": {"type": "string"}"#, &properties));
            until(&format!("the contract has {field}"), || {
                // The export must not seem to have stopped on a slow machine.
                let is_inferred = project.read(PROTO).contains(&format!("string {field}"));
                set_time(SystemTime::now());
                is_inferred
            });
        }
        project.write("mail.json", &mail.replace(r#""to":"#, r#""cc": {"type": "string"}, "to":"#));
        until_in("src/queues/jobs/v1/mod.rs", "pub cc");
        assert!(!project.read(log).contains("not JSON"), "{}", project.read(log));

        // A syntax error is final. An empty file is reported when it has not changed for 10 s.
        project.write("mail.json", "Traceback");
        until_in(log, "not JSON: expected value");
        project.write("mail.json", "");
        set_time(SystemTime::now() - Duration::from_secs(8));
        until_in(log, "not JSON: EOF");
    }
}

/// `sdk-templates/rust/runtime/tests/own_types/conditional.rs` has the macros' side of this.
#[test]
fn attributes_inside_cfg_attr_count_whatever_the_condition() {
    let project = rust_project(RUST);
    let fields = "#[cfg_attr(false, qwerq(name = \"id\"))] key: String, \
        #[cfg_attr(unix, cfg_attr(any(a, b), allow(unused), qwerq(skip)))] cache: Cache, \
        #[cfg_attr(feature = \"lean\", cfg(test))] note: String";
    project.write("src/main.rs", &job(fields));
    project.ok(NOBODY, &[]);
    contains_all(&project.read(PROTO), &["{\n  string id = 1;\n  string note = 2;\n}"]);
}
