//! Runs the commands of the README, the quickstarts and the examples, and compares their output
//! with the pages.
//!
//! `support/page.rs` describes how a page marks the blocks to run.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{run_ok, stdout, words};
use crate::support::examples::START_MODES;
use crate::support::http::ask;
use crate::support::page::{Block, Page, without_ids_and_times};
use crate::support::patience::until;
use crate::support::project::{NOBODY, Project, order};
use crate::support::{cargo, go, python, report, tool};

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

#[test]
fn every_command_does_what_the_readme_shows() {
    let Some(modules) = node_modules() else { return };
    let page = Page::read("README.md");
    // `dev` must run before the page does, and it needs the project.
    let project = Project::empty();
    let blocks = page.blocks();
    let mut lines = blocks.iter().flat_map(|block| block.text.lines());
    let init = lines.find(|line| line.starts_with("qwer-q init")).expect("the README runs `init`");
    project.run_in(".", 0, &init.split_whitespace().skip(1).collect::<Vec<_>>());
    symlink(modules, project.path("node_modules")).expect("the folder is ours");

    let unindented = |text: &str| text.lines().map(str::trim).collect::<Vec<_>>().join("\n");
    for block in ["proto", "ts"].into_iter().flat_map(|language| page.code(language)) {
        let (comment, excerpt) = block.text.split_once('\n').expect("it has several lines");
        let (_, name) = comment.split_once(' ').expect("the first line names the file");
        assert!(unindented(&project.read(name)).contains(&unindented(excerpt)), "{name}");
    }

    let folder = project.folder.path();
    let compared = page.run(&Broker::dev(folder, &[]), folder, |_| {
        until("`dev` has regenerated", || project.command(NOBODY, &["--check"]).status.success());
    });
    assert_eq!(compared, 2, "the README shows the programs' output and the compiler's error");
    assert!(
        project.read("tracking/queues/__init__.py").contains("shipments"),
        "the other team's client has the queue that only the registry knows"
    );
}

#[test]
fn the_rust_code_in_the_readme_comes_from_the_macros_example() {
    let source = fs::read_to_string(root().join("examples/rust-macros/consumer/src/main.rs"))
        .expect("the example is there");
    let blocks = Page::read("README.md").code("rust");
    let [block] = &blocks[..] else { panic!("the README has one Rust block") };
    for item in block.text.split("\n\n") {
        assert!(source.contains(item), "README.md:{}: the example lacks {item}", block.line);
    }
}

#[test]
fn the_client_pages_quote_the_framework_examples_exactly() {
    for page in ["docs/clients/python.md", "docs/clients/typescript.md"] {
        let mut quotes = 0;
        for block in Page::read(page).blocks() {
            let Some(path) = &block.source else { continue };
            let source = fs::read_to_string(root().join(path)).expect("the quoted file exists");
            assert!(source.contains(&block.text), "{page}:{}: {path} differs", block.line);
            quotes += 1;
        }
        assert!(quotes > 0, "{page} quotes no example");
    }
}

/// Returns the folder with the npm packages that the pages install, or `None` if the test is
/// skipped.
fn node_modules() -> Option<PathBuf> {
    let modules = root().join("sdk-templates/typescript/runtime/node_modules");
    let installed = || {
        modules.is_dir()
            || report::skipped(&format!(
                "{} is not there: run `npm ci` in the folder above it",
                modules.display()
            ))
    };
    (tool::are_installed(&["node", "npx"]) && installed()).then_some(modules)
}

fn bring_node_packages(folder: &Path, modules: &Path) {
    fs::create_dir_all(folder).expect("the folder is ours");
    fs::write(folder.join("package.json"), "{ \"type\": \"module\" }\n")
        .expect("the folder is ours");
    symlink(modules, folder.join("node_modules")).expect("the folder is ours");
}

#[test]
fn every_command_does_what_the_quickstart_in_rust_shows() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let compared = Page::read("docs/getting-started/quickstart-rust.md").run(
        &Broker::start(&[]),
        folder.path(),
        |_| {},
    );
    assert!(compared >= 1, "the page shows what `apply` prints");
    assert!(
        folder.path().join("src/queues/shop/v1/mod.rs").is_file(),
        "the program finds its types"
    );
}

#[test]
fn the_recipes_of_flow_control_do_what_their_page_shows() {
    if !tool::are_installed(&["jq"]) {
        return;
    }
    let folder = tempfile::tempdir().expect("a temporary directory");
    let broker = Broker::start(&[]);
    let mut began = Vec::new();
    let note = |block: &Block| began.push((block.text.contains("--rate 100/s"), Instant::now()));
    let compared = Page::read("docs/guides/flow-control.md").run(&broker, folder.path(), |_| {});
    assert!(compared >= 3, "the page shows what its commands print, not only {compared} times");

    Page::read("docs/guides/rate-limits.md").run(&broker, folder.path(), note);
    let limited = began.iter().position(|(has_rate, _)| *has_rate).expect("a recipe has a rate");
    assert!(
        began[limited + 1].1 - began[limited].1 > Duration::from_secs(1),
        "150 messages have passed in one second"
    );

    let fetch = br#"{"group": "crm", "max": 10, "wait_ms": 50000}"#;
    let fetched = ask(
        broker.http,
        "POST",
        "/api/v1/queues/orders/fetch",
        &[("content-type", "application/json")],
        fetch,
    )
    .ok();
    assert_eq!(fetched["messages"].as_array().map(Vec::len), Some(5));
}

#[test]
fn every_recipe_does_what_the_pages_on_schedules_and_fan_in_show() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let broker = Broker::start(&[]);
    let compared = Page::read("docs/guides/schedules.md").run(&broker, folder.path(), |_| {})
        + Page::read("docs/guides/fan-in.md").run(&broker, folder.path(), |_| {});
    assert!(compared >= 3, "the pages show the output of only {compared} blocks");
}

#[test]
fn apply_and_export_do_what_their_page_shows() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    assert!(
        Page::read("docs/guides/apply.md").run(&Broker::start(&[]), folder.path(), |_| {}) >= 3,
        "the page shows what it prints"
    );
}

#[test]
fn an_invalid_payload_is_refused_as_the_guide_to_contracts_shows() {
    let page = Page::read("docs/guides/contracts.md");
    let project = Project::new(&page.code("toml")[0].text);
    project.write("order.proto", &order("  int64 total_cents = 3;\n"));

    let broker = Broker::start(&[]);
    let applied = broker.command(&["apply"]).current_dir(project.folder.path()).finish();
    assert!(applied.status.success(), "{applied:?}");

    assert_eq!(page.run(&broker, project.folder.path(), |_| {}), 1);
}

#[test]
fn the_example_of_value_rules_does_what_its_page_shows() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    assert!(
        Page::read("docs/guides/value-rules.md").run(&Broker::start(&[]), folder.path(), |_| {})
            >= 1,
        "the page shows what it prints"
    );
}

#[test]
fn the_rust_quickstart_shows_the_tested_program() {
    let source = fs::read_to_string(root().join("tests/data/orders/rust/src/bin/first.rs"))
        .expect("the fixture is there");
    // The fixture has its generated code elsewhere.
    let (_, program) =
        source.split_once("#[path = \"../queues/mod.rs\"]\n").expect("it says where");
    let blocks = Page::read("docs/getting-started/quickstart-rust.md").code("rust");
    let [block] = &blocks[..] else { panic!("the quickstart has one program") };
    assert_eq!(block.text, program, "docs/getting-started/quickstart-rust.md:{}", block.line);
}

#[test]
fn the_code_of_the_rust_page_is_compiled_and_tested() {
    let compiled = fs::read_to_string(root().join("sdk-templates/rust/runtime/tests/page.rs"))
        .expect("the test is there");
    // The page omits `schema`, because a reader's lock is in a parent folder, and it omits the
    // test's `pub(super)`.
    let compiled = compiled
        .replace(", schema = \"tests/contracts\"", "")
        .replace("schema = \"tests/contracts\"", "");
    let compiled = compiled.replace(", schema = \"tests/reports\"", "");
    let compiled = compiled.replace(", schema = \"tests/photos\"", "");
    let compiled = compiled.replace(", schema = \"tests/payments\"", "");
    let compiled = compiled.replace(", schema = \"tests/ledger\"", "");
    let compiled = compiled.replace(", schema = \"tests/imports\"", "");
    let compiled = compiled.replace("(schema = \"tests/imports\")", "");
    let lines: Vec<String> =
        compiled.lines().map(|line| line.trim().replace("pub(super) ", "")).collect();
    let mut compared = 0;
    let blocks = |page| Page::read(page).code("rust").into_iter().map(move |block| (page, block));
    for (page, block) in
        ["docs/clients/rust.md", "docs/clients/rust-types.md"].into_iter().flat_map(blocks)
    {
        for line in block.text.lines().map(str::trim).filter(|line| !line.is_empty()) {
            assert!(
                lines.iter().any(|compiled| compiled == line),
                "{page}:{}: the test has no line {line:?}",
                block.line
            );
            compared += 1;
        }
    }
    assert!(compared > 80, "the page shows code, not {compared} lines");
}

#[test]
fn every_command_does_what_the_quickstart_shows() {
    let Some(modules) = node_modules() else { return };
    if go::is_missing() {
        return;
    }
    let folder = tempfile::tempdir().expect("a temporary directory");
    bring_packages(folder.path(), &modules);
    let compared = Page::read("docs/getting-started/quickstart.md").run(
        &Broker::start(&[]),
        folder.path(),
        |_| {},
    );
    assert!(
        compared >= 8,
        "the quickstart shows what its commands print, not only {compared} times"
    );
}

#[test]
fn every_command_does_what_the_python_quickstart_shows() {
    if python::interpreter().is_none() {
        return;
    }
    let folder = tempfile::tempdir().expect("a temporary directory");
    symlink(report::in_target("python"), folder.path().join(".venv")).expect("the folder is ours");
    let compared = Page::read("docs/getting-started/quickstart-python.md").run(
        &Broker::start(&[]),
        folder.path(),
        |_| {},
    );
    assert!(compared >= 3, "the page shows what its commands print, not only {compared} times");
}

#[test]
fn the_pages_install_the_package_versions_that_the_tests_use() {
    let pinned = fs::read_to_string(root().join("sdk-templates/typescript/runtime/package.json"))
        .expect("the runtime is there");
    let check = |source: &str, name: &str, major: &str| {
        assert!(
            pinned.contains(&format!("\"{name}\": \"{major}.")),
            "{source}: the tests run with another {name} than {major}"
        );
    };

    let text = fs::read_to_string(root().join("docs/getting-started/quickstart.md"))
        .expect("the page is there");
    let line = text.lines().find_map(|line| line.strip_prefix("npm install "));
    for package in line.expect("it installs packages").split(' ') {
        let (name, major) =
            package.rsplit_once('@').expect("a version that will not change under the reader");
        check("docs/getting-started/quickstart.md", name, major);
    }

    // The README installs the packages that `init` lists.
    let project = Project::empty();
    project.run_in(".", 0, &["init", "--lang", "typescript"]);
    let manifest: serde_json::Value =
        serde_json::from_str(&project.read("package.json")).expect("it is JSON");
    for section in ["dependencies", "devDependencies"] {
        for (name, range) in manifest[section].as_object().expect("it lists packages") {
            let major = range.as_str().and_then(|range| range.strip_prefix('^')?.split('.').next());
            check("README.md", name, major.expect("a range within one major version"));
        }
    }
}

/// Provides the packages that the page's skipped blocks would download.
fn bring_packages(folder: &Path, modules: &Path) {
    bring_node_packages(&folder.join("shop"), modules);
    let billing = folder.join("billing");
    fs::create_dir_all(&billing).expect("the folder is ours");
    let fixture = root().join("tests/data/orders/go");
    let module = fs::read_to_string(fixture.join("go.mod")).expect("the fixture is there");
    fs::write(billing.join("go.mod"), module.replace("example.com/orders", "example.com/billing"))
        .expect("the folder is ours");
    fs::copy(fixture.join("go.sum"), billing.join("go.sum")).expect("the fixture is there");
}

#[test]
fn a_backlog_is_migrated_as_the_guide_shows() {
    if !tool::are_installed(&["jq"]) {
        return;
    }
    let folder = tempfile::tempdir().expect("a temporary directory");
    let page = Page::read("docs/guides/changing-contracts.md");
    assert_eq!(page.run(&Broker::start(&[]), folder.path(), |_| {}), 4);
}

#[test]
fn a_contract_evolves_as_the_example_shows() {
    if !tool::are_installed(&["jq"]) {
        return;
    }
    for start in START_MODES {
        let broker = start(&[]);
        broker.limit(&["--contract", "orders", "--publish", "orders", "--consume", "orders"]);
        let compared = Page::read("examples/schema-evolution/README.md").run(
            &broker,
            &root().join("examples/schema-evolution"),
            |_| {},
        );
        assert!(compared >= 6, "{compared}");
    }
}

#[test]
fn only_ids_and_times_are_left_out_of_the_comparison() {
    let text = "published 01M8RVQ2PX0000000000000000 (seq 0), \
        \"at\":\"2026-12-01T13:11:44.093Z\", last seen 2 s ago, at byte 5";
    assert_eq!(
        without_ids_and_times(text),
        "published ID (seq 0), \"at\":\"TIME\", last seen TIME ago, at byte 5"
    );
}

mod slow_serial {
    use super::*;

    #[test]
    fn a_stream_is_read_again_as_the_example_shows() {
        if !tool::are_installed(&["jq"]) {
            return;
        }
        for start in START_MODES {
            let broker = start(&[]);
            broker.limit(&[
                "--contract",
                "movements",
                "--publish",
                "movements",
                "--consume",
                "movements",
                "--manage",
                "movements",
            ]);
            let compared = Page::read("examples/stream-replay/README.md").run(
                &broker,
                &root().join("examples/stream-replay"),
                |_| {},
            );
            assert!(compared >= 5, "{compared}");

            // The program also ends if the stream's last message is a copy that it does not receive.
            for line in ["message reject movements -g audit --seq 5", "dlq redrive movements"] {
                run_ok(&broker, &words(line));
            }
            let mut balances = cargo::without_package(Command::new("cargo"));
            balances.args(["run", "--quiet", "--bin", "balances"]);
            broker.configure_client(balances.current_dir(root().join("examples/stream-replay")));
            let printed = stdout(&balances.finish());
            assert_eq!(printed, "movements 0 to 6\nada: 182450 cents\nbob: 90000 cents\n");
        }
    }
}
