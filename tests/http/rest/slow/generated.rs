//! Clients that third-party tools generate from `/api/v1/openapi.json`. Each is type-checked and
//! publishes a message.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::json;
use tempfile::TempDir;

use crate::rest::documents::{root, tool};
use crate::rest::{get, register_order};
use crate::support::broker::Broker;
use crate::support::report::in_target;

fn tools() -> PathBuf {
    root().join("tests/http/openapi")
}

/// Creates a folder with the broker's OpenAPI document, and copies of `files` from
/// `tests/http/openapi`.
fn project(broker: &Broker, files: &[&str]) -> TempDir {
    let project = tempfile::tempdir().expect("a temporary directory");
    let document = get(broker, "/api/v1/openapi.json").ok();
    fs::write(project.path().join("openapi.json"), document.to_string()).expect("writable");
    for file in files {
        fs::copy(tools().join(file), project.path().join(file)).expect("copied");
    }
    project
}

/// Runs a tool in the project. If it fails, the test fails with its output.
fn run(project: &TempDir, program: &Path, arguments: &[&str]) {
    // The Python client generator runs another tool from its own folder.
    let beside = program.parent().into_iter().map(Path::to_owned);
    let path = std::env::join_paths(
        beside.chain(std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default())),
    );
    let mut command = Command::new(program);
    command
        .args(arguments)
        .env("PATH", path.expect("a path without colons"))
        .current_dir(project.path());
    let done = command.output().unwrap_or_else(|error| panic!("{}: {error}", program.display()));
    let said = format!(
        "{}{}",
        String::from_utf8_lossy(&done.stdout),
        String::from_utf8_lossy(&done.stderr)
    );
    assert!(done.status.success(), "{command:?}: {said}");
}

fn has_published(broker: &Broker, id: &str) {
    let page = get(broker, "/api/v1/queues/orders/messages").ok();
    let stored = &page["messages"][0];
    assert_eq!(
        (&stored["body"], &stored["ordering_key"]),
        (&json!({"id": id}), &json!("customer-7")),
        "{page}"
    );
}

#[test]
fn openapi_typescript_makes_a_client_that_compiles_and_publishes() {
    let modules = tools().join("node_modules");
    let Some(_) = tool(modules.join("openapi-typescript"), "run `npm ci` in tests/http/openapi")
    else {
        return;
    };

    let broker = Broker::start(&[]);
    register_order(&broker, "orders");
    let project = project(&broker, &["publish.ts"]);
    std::os::unix::fs::symlink(&modules, project.path().join("node_modules")).expect("a link");
    fs::write(project.path().join("package.json"), r#"{ "type": "module" }"#).expect("writable");
    let node = Path::new("node");
    run(
        &project,
        node,
        &["node_modules/openapi-typescript/bin/cli.js", "openapi.json", "--output", "api.ts"],
    );
    let checks = ["--strict", "--target", "es2022", "--module", "nodenext"];
    run(
        &project,
        node,
        &[&["node_modules/typescript/bin/tsc"], &checks[..], &["publish.ts"]].concat(),
    );
    run(&project, node, &["publish.js", &format!("http://{}", broker.http)]);
    has_published(&broker, "typescript");
}

#[test]
fn openapi_python_client_makes_a_client_that_type_checks_and_publishes() {
    let python = in_target("python-openapi/bin");
    let Some(generator) =
        tool(python.join("openapi-python-client"), "run `cargo xtask test http --full`")
    else {
        return;
    };

    let broker = Broker::start(&[]);
    register_order(&broker, "orders");
    let project = project(&broker, &["publish.py", "mypy.ini"]);
    run(
        &project,
        &generator,
        &["generate", "--path", "openapi.json", "--meta", "none", "--output-path", "generated"],
    );
    run(&project, &python.join("mypy"), &["publish.py", "generated"]);
    run(&project, &python.join("python"), &["publish.py", &format!("http://{}", broker.http)]);
    has_published(&broker, "python");
}
