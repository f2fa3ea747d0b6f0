//! A typed call to one replica, with `named` and `create_named` in each language.
//!
//! Each program serves `get_stock` under a replica's name, and calls it in several situations. It
//! prints the outcomes of a valid call, of an invalid request, and of a call with an invalid reply.

mod rust;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{stderr, stdout, words};
use crate::support::project::Project;
use crate::support::{go, node, python, root};

/// The test brokers do not check value rules.
const EXPECTED: &str = "\
before no-responders no-responders no-responders
created 5 schema-violation schema-violation
declared no-responders schema-violation no-responders
deleted no-responders no-responders no-responders
in-memory 5 5 -1
";

fn data(name: &str) -> PathBuf {
    root().join("tests/clients/replicas").join(name)
}

/// Applies the contract that the programs know, and then a version with value rules. Only the broker
/// can therefore refuse a payload.
fn apply_contract(broker: &Broker) {
    let project = Project::empty();
    for file in ["qwerq.toml", "depot.proto"] {
        fs::copy(data(file), project.path(file)).expect("the file exists");
    }
    let apply = |line| {
        let applied = broker.command(&words(line)).current_dir(project.path(".")).finish();
        assert!(applied.status.success(), "{}", stderr(&applied));
    };
    apply("apply");

    for (from, to) in [
        ("v1;", "v1;\nimport \"buf/validate/validate.proto\";"),
        ("article = 1", "article = 1 [(buf.validate.field).string.min_len = 1]"),
        ("available = 1", "available = 1 [(buf.validate.field).int32.gte = 0]"),
    ] {
        project.edit("depot.proto", from, to);
    }
    apply(
        "apply --force warehouse.get_stock --force warehouse.named --force warehouse.create_named",
    );
}

fn generate(language: &str, out: &Path, flags: &[&str]) {
    let mut command = Command::new(crate::support::broker::binary());
    command.args(["gen", "--lang", language, "--from"]).arg(data(".")).arg("--out").arg(out);
    let generated = command.args(flags).finish();
    assert!(generated.status.success(), "{}", stderr(&generated));
}

fn check_program(program: &mut Command) {
    let broker = Broker::start(&[]);
    apply_contract(&broker);
    let output = program.env("QWERQ_BROKER", broker.broker()).finish();
    assert!(output.status.success(), "{}{}", stdout(&output), stderr(&output));
    assert_eq!(stdout(&output).trim_end_matches("PASS\n"), EXPECTED);
}

#[test]
fn typescript_calls_one_replica() {
    let Some(modules) = node::node_modules() else { return };
    for flags in [&[][..], &["--strict=false"]] {
        let folder = node::project(&modules);
        generate("typescript", &folder.path().join("src/queues"), flags);
        fs::copy(data("replica.ts"), folder.path().join("src/replica.ts")).expect("copied");
        node::compile(&modules, folder.path());
        check_program(Command::new("node").arg(folder.path().join("build/replica.js")));
    }
}

#[test]
fn python_calls_one_replica() {
    let Some(interpreter) = python::interpreter() else { return };
    let folder = tempfile::tempdir().expect("a temporary directory");
    generate("python", &folder.path().join("queues"), &[]);
    let program = folder.path().join("replica.py");
    fs::copy(data("replica.py"), &program).expect("copied");
    python::check_types(&interpreter, folder.path());
    check_program(Command::new(interpreter).arg(program));
}

#[test]
fn go_calls_one_replica() {
    if go::is_missing() {
        return;
    }
    let folder = go::module("example.com/replica");
    generate("go", &folder.path().join("queues"), &[]);
    fs::copy(data("replica_test.go"), folder.path().join("replica_test.go")).expect("copied");
    let mut build = Command::new("go");
    build.args(["test", "-c", "-o", "replica"]).current_dir(&folder).env("GOFLAGS", go::FLAGS);
    let built = build.output().expect("go starts");
    assert!(built.status.success(), "{}", stderr(&built));
    check_program(&mut Command::new(folder.path().join("replica")));
}
