//! A generated publisher tells the broker that its contract has a secret field, so that a queue
//! without any mark refuses its messages. tests/http/masks/marks.rs has the rule, and Rust.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{contains_all, run_ok, stderr, words};
use crate::support::project::Project;
use crate::support::{go, node, python};

const CONTRACT: &str = r#"syntax = "proto3";
package auth.v1;
message Login { string code = 1 [debug_redact = true]; }"#;

const SETTINGS: &str = r#"from = "."
[[queue]]
name = "logins"
message = "auth.v1.Login""#;

const PYTHON: &str = r#"
import asyncio, os, queues
from queues.auth_pb2 import Login

async def main():
    async with queues.connect(os.environ["QWERQ_BROKER"]) as q:
        await q.logins.publish(Login(code="4711"))

asyncio.run(main())
"#;

const TYPESCRIPT: &str = r#"
import { connect } from "./queues/index.js";

const q = await connect(process.env["QWERQ_BROKER"] ?? "");
await q.logins.publish({ code: "4711" });
await q.close();
"#;

const GO: &str = r#"package main

import (
	"context"
	"log"
	"os"

	"example.com/login/queues"
	authv1 "example.com/login/queues/auth/v1"
)

func main() {
	ctx := context.Background()
	q, err := queues.Dial(ctx, os.Getenv("QWERQ_BROKER"))
	if err == nil {
		_, err = q.Logins.Publish(ctx, &authv1.Login{Code: "4711"})
	}
	if err != nil {
		log.Fatal(err)
	}
}
"#;

/// Generates a client into `out`, and returns the project with its contract.
fn generate(language: &str, out: &Path) -> Project {
    let project = Project::empty();
    project.write("auth.proto", CONTRACT);
    project.write("qwerq.toml", SETTINGS);
    let mut command = Command::new(binary());
    command.args(["gen", "--lang", language, "--from"]).arg(project.path("."));
    let generated = command.arg("--out").arg(out).finish();
    assert!(generated.status.success(), "{}", stderr(&generated));
    project
}

fn check_publisher(project: &Project, publisher: &mut Command) {
    let broker = Broker::start(&[]);
    run_ok(&broker, &words("queue create logins"));
    publisher.env("QWERQ_BROKER", broker.address.to_string());
    contains_all(&stderr(&publisher.finish()), &["has secret fields"]);
    assert_eq!(run_ok(&broker, &words("peek logins")), "");

    let applied = broker.command(&["apply"]).current_dir(project.path(".")).finish();
    assert!(applied.status.success(), "{}", stderr(&applied));
    let published = publisher.finish();
    assert!(published.status.success(), "{}", stderr(&published));
    contains_all(&run_ok(&broker, &words("peek logins")), &["[masked]"]);
}

#[test]
fn python_publishes_no_secret_before_apply() {
    let Some(interpreter) = python::interpreter() else { return };
    let folder = tempfile::tempdir().expect("a temporary directory");
    let project = generate("python", &folder.path().join("queues"));
    check_publisher(&project, Command::new(interpreter).args(["-c", PYTHON]).current_dir(&folder));
}

#[test]
fn typescript_publishes_no_secret_before_apply() {
    let Some(modules) = node::node_modules() else { return };
    let folder = node::project(&modules);
    let project = generate("typescript", &folder.path().join("src/queues"));
    fs::write(folder.path().join("src/login.ts"), TYPESCRIPT).expect("it is writable");
    node::compile(&modules, folder.path());
    check_publisher(&project, Command::new("node").arg(folder.path().join("build/login.js")));
}

#[test]
fn go_publishes_no_secret_before_apply() {
    if go::is_missing() {
        return;
    }
    let folder = go::module("example.com/login");
    let project = generate("go", &folder.path().join("queues"));
    fs::write(folder.path().join("main.go"), GO).expect("it is writable");
    let mut build = Command::new("go");
    build.args(["build", "-o", "login", "."]).current_dir(&folder).env("GOFLAGS", go::FLAGS);
    let built = build.output().expect("go starts");
    assert!(built.status.success(), "{}", stderr(&built));
    check_publisher(&project, &mut Command::new(folder.path().join("login")));
}
