//! Runs a Go program on a generated client against a real broker.
//!
//! `codegen/tests/go.rs` checks the generated text. The runtime's own tests cover lost connections.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use crate::disturbances;
use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::examples::{self, START_MODES, with_contract};
use crate::support::go;
use crate::support::page::Page;
use crate::support::program::Program;
use crate::support::project::{NOBODY, Project, broker_with_examples, order};

const TOKEN: &str = "a token";

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn run(broker: &Broker, args: &[&str]) -> Output {
    let output = broker.command(args).env("QWERQ_AUTH_TOKEN", TOKEN).finish();
    assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
    output
}

/// A broker with a contract on each queue that the conversation uses.
fn broker() -> Broker {
    let broker = Broker::start(&["--auth-token", TOKEN]);
    let proto = root().join("tests/data/go/shop.proto");
    let proto = proto.to_str().expect("a path in UTF-8");
    run(&broker, &["queue", "create", "log", "--mode", "stream"]);
    for queue in
        ["orders", "dedup", "many", "settled", "renewed", "fetched", "handled", "log", "pages"]
    {
        run(&broker, &["schema", "register", "-q", queue, "-p", proto, "-m", "shop.v1.Order"]);
    }

    run(&broker, &["schema", "register", "-p", proto, "--service", "shop.v1.Pricing"]);
    run(&broker, &["queue", "create", "reports", "--keep-finished", "1h"]);
    run(
        &broker,
        &[
            "schema",
            "register",
            "-q",
            "reports",
            "-p",
            proto,
            "-m",
            "shop.v1.QuoteRequest",
            "--result",
            "shop.v1.Quote",
        ],
    );
    broker
}

/// A Go module with the generated client and the conversation.
fn module(broker: &Broker) -> (tempfile::TempDir, PathBuf) {
    let dir = go::module("example.com/shop");
    let path = dir.path().to_owned();
    for file in ["conversation_test.go", "management_test.go", "results_test.go"] {
        fs::copy(root().join("tests/data/go").join(file), path.join(file)).expect("copied");
    }
    let out = path.join("queues");
    run(
        broker,
        &["gen", "--strict=false", "--lang", "go", "--out", out.to_str().expect("a path in UTF-8")],
    );
    run(
        broker,
        &[
            "gen",
            "--strict=false",
            "--lang",
            "go",
            "--check",
            "--out",
            out.to_str().expect("a path in UTF-8"),
        ],
    );
    (dir, path)
}

#[test]
fn the_generated_go_client_passes_its_tests_against_a_broker() {
    if go::is_missing() {
        return;
    }
    let broker = broker();
    let (_dir, path) = module(&broker);
    let build = ["test", "-race", "-c", "-o", "conversation"];
    let built = Command::new("go")
        .args(build)
        .current_dir(&path)
        .env("GOFLAGS", go::FLAGS)
        .output()
        .expect("go starts");
    assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));

    let mut conversation = Command::new(path.join("conversation"));
    conversation
        .arg("-test.v")
        .current_dir(&path)
        .env("QWERQ_BROKER", broker.broker())
        .env("QWERQ_AUTH_TOKEN", TOKEN);
    let output = conversation.finish();
    let text = format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    assert!(output.status.success() && text.contains("--- PASS: "), "{text}");
}

/// Wraps a snippet from the page in a function that provides a client and marks its variables as
/// used.
fn in_a_program(code: &str) -> String {
    const BEFORE: &str = "package main\n\nimport \
        (\n\t\"context\"\n\t\"errors\"\n\t\"fmt\"\n\t\"log/slog\"\n\t\"time\"\n\n\t\"example.com/shop/queues\"\n\t\"example.com/shop/queues/qwerq\"\n\tshopv1 \
        \"example.com/shop/queues/shop/v1\"\n)\n\nvar _ = []any{errors.New, slog.Default, \
        time.Second, qwerq.Group, (*shopv1.Order)(nil)}\n\nfunc run(ctx context.Context, c \
        *queues.Queues, token string) error {\n";
    let declared = ["published", "quote", "err"]
        .into_iter()
        .filter(|name| code.lines().any(|line| declares(line, name)));
    let used: String = declared.map(|name| format!("\t_ = {name}\n")).collect();
    let main = "func main() { fmt.Println(run(context.Background(), nil, \"\")) }";
    format!("{BEFORE}{code}{used}\treturn nil\n}}\n\n{main}\n")
}

/// Returns whether a Go line outside any block declares the variable.
fn declares(line: &str, name: &str) -> bool {
    let declared = line.split_once(" := ").map_or("", |(names, _)| names);
    !line.starts_with(['\t', ' '])
        && !line.starts_with("for ")
        && declared.split(", ").any(|declared| declared == name)
}

#[test]
fn a_consumer_bills_published_orders_and_retries_a_failure() {
    if go::is_missing() {
        return;
    }
    let programs = tempfile::tempdir().expect("a temporary directory");
    examples::generate(&examples::orders_fixture("go"), programs.path());
    let built = Command::new("go")
        .arg("build")
        .arg("-o")
        .arg(programs.path())
        .arg("./cmd/...")
        .current_dir(programs.path())
        .status();
    assert!(built.expect("go starts").success());
    for start in START_MODES {
        let broker = with_contract(start);
        let mut consumer = Program::start(
            &mut broker.service(programs.path().join("consumer"), &["--consume", "orders"]),
            &broker,
        );
        assert_eq!(consumer.line(), "waiting for orders");

        let mut publisher =
            broker.service(programs.path().join("publisher"), &["--publish", "orders"]);
        let published = Program::start(publisher.args(["3"]), &broker).rest();
        let [first, second, third, refused] = &published[..] else { panic!("{published:?}") };
        for (line, order) in [(first, "o-1"), (second, "o-2"), (third, "o-3")] {
            let id = line
                .strip_prefix(&format!("published {order} as "))
                .unwrap_or_else(|| panic!("{line}"));
            assert_eq!(id.len(), 26, "an ULID: {line}");
        }

        assert!(refused.starts_with("refused: schema-violation (1101): field `id`"), "{refused}");
        let seen: Vec<String> = (0..4).map(|_| consumer.line()).collect();
        let slow = "cannot bill o-3, attempt 1: the payment provider wants more time";
        assert_eq!(
            seen,
            ["billed o-1, attempt 1", "billed o-2, attempt 1", slow, "billed o-3, attempt 2"]
        );

        consumer.interrupt();
        assert_eq!(consumer.rest(), ["stopped"]);
        // Closing waits for the acks to be confirmed, so the queue is empty.
        assert_eq!(broker.metric("qwerq_queue_depth{queue=\"orders\"}"), 0.0);
    }
}

#[test]
fn a_worker_survives_every_disturbance_and_loses_nothing() {
    if go::is_missing() {
        return;
    }
    let module = tempfile::tempdir().expect("a temporary directory");
    examples::generate(&examples::orders_fixture("go"), module.path());
    fs::copy(root().join("tests/data/go/worker/main.go"), module.path().join("main.go"))
        .expect("copied");
    let built =
        Command::new("go").args(["build", "-o", "worker", "."]).current_dir(module.path()).status();
    assert!(built.expect("go starts").success());
    disturbances::survives(|| Command::new(module.path().join("worker")));
}

#[test]
fn without_a_go_mod_gen_asks_for_the_import_path() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    fs::write(
        dir.path().join("shop.proto"),
        "syntax = \"proto3\"; package shop.v1; message Order {}",
    )
    .expect("written");
    let from = dir.path().to_str().expect("a path in UTF-8");
    let out = dir.path().join("out/queues");
    let out = out.to_str().expect("a path in UTF-8");
    let gen_go = |more: &[&str]| {
        let args = [&["gen", "--strict=false", "--lang", "go", "--from", from, "--out", out], more]
            .concat();
        Command::new(crate::support::broker::binary()).args(args).finish()
    };
    let refused = gen_go(&[]);
    let said = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(
        refused.status.code() == Some(1)
            && said.contains("no go.mod in or above")
            && said.contains("next: run `go mod init`"),
        "{said}"
    );
    assert!(gen_go(&["--go-module", "example.com/x/queues"]).status.success());

    fs::write(dir.path().join("out/go.mod"), "// A comment.\nmodule \"example.com/x\"\n")
        .expect("written");
    let same = gen_go(&["--check"]);
    assert!(same.status.success(), "{}", String::from_utf8_lossy(&same.stderr));
}

/// Go's protobuf library panics if a program registers the same file twice.
#[test]
fn gen_warns_of_go_outputs_that_register_the_same_file_and_suggests_a_mapping() {
    const OUTPUTS: &str = "from = \"protos\"\n\n[[queue]]\nname = \"orders\"\nmessage = \
        \"shop.v1.Order\"\n\n[[output]]\nlang = \"go\"\nout = \"billing\"\n\n[[output]]\nlang = \
        \"go\"\nout = \"shipping\"\n";
    const PROGRAM: &str = "package main\n\nimport (\n\t_ \"example.com/shop/billing\"\n\t_ \
        \"example.com/shop/shipping\"\n)\n\nfunc main() {}\n";
    if go::is_missing() {
        return;
    }

    let module = go::module("example.com/shop");
    let project = Project::new(OUTPUTS);
    project.write("protos/shop/v1/order.proto", &order(""));
    project.write("main.go", PROGRAM);
    for name in ["go.mod", "go.sum"] {
        fs::copy(module.path().join(name), project.path(name)).expect("copied");
    }

    let warned = project.exits_with(0, NOBODY, &[]);
    let what = "warning: a Go program with both billing and shipping panics when it starts: both \
        have shop/v1/order.proto\n";
    let line = "files = { \"shop/v1/order.proto\" = \"example.com/shop/billing/shop/v1;shopv1\" }";
    assert!(warned.contains(what) && warned.contains(line), "{warned}");

    let start = || {
        Command::new("go")
            .args(["run", "."])
            .current_dir(project.folder.path())
            .env("GOFLAGS", go::FLAGS)
            .finish()
    };
    assert!(!start().status.success(), "the warning is right");

    project.write("qwerq.toml", &format!("{OUTPUTS}{line}\n"));
    let said = project.exits_with(0, NOBODY, &[]);
    assert!(!said.contains("warning"), "{said}");
    let started = start();
    assert!(started.status.success(), "{}", String::from_utf8_lossy(&started.stderr));

    // Outputs in different modules are assumed to belong to different programs.
    project.write("qwerq.toml", OUTPUTS);
    for folder in ["billing", "shipping"] {
        project.write(&format!("{folder}/go.mod"), &format!("module example.com/{folder}\n"));
    }
    let said = project.exits_with(0, NOBODY, &[]);
    assert!(!said.contains("warning"), "{said}");
}

mod slow {
    use super::*;

    #[test]
    fn the_commands_of_the_page_run_and_its_code_compiles() {
        if go::is_missing() {
            return;
        }
        let broker = broker_with_examples("orders.created");
        examples::register_reports(&broker);
        examples::register_payments(&broker);
        crate::routers::apply(&broker);
        let page = Page::read("docs/clients/go.md");
        let folder = go::module("example.com/shop");
        page.run(&broker, folder.path(), |_| {});
        let blocks = page.code("go");
        assert!(!blocks.is_empty(), "the page shows code");

        let write = |name: &str, text: &str| {
            fs::write(folder.path().join(name), text).expect("the folder is ours")
        };
        let mut program = String::new();
        for block in blocks {
            let is_whole = block.text.starts_with("package main");
            if is_whole && block.text.contains("\t\"testing\"\n") {
                // It tests the page's first program.
                write("main.go", &program);
                write("main_test.go", &block.text);
                let tested = Command::new("go")
                    .args(["test", "-race", "."])
                    .current_dir(folder.path())
                    .env("GOFLAGS", go::FLAGS)
                    .output();
                let tested = tested.expect("go starts");
                assert!(
                    tested.status.success(),
                    "docs/clients/go.md:{}: {}",
                    block.line,
                    String::from_utf8_lossy(&tested.stdout)
                );

                fs::remove_file(folder.path().join("main_test.go"))
                    .expect("it was written a moment ago");
                continue;
            }

            write(
                "main.go",
                &if is_whole { block.text.clone() } else { in_a_program(&block.text) },
            );
            if is_whole && program.is_empty() {
                program = block.text;
            }
            let vetted = Command::new("go")
                .args(["vet", "./..."])
                .current_dir(folder.path())
                .env("GOFLAGS", go::FLAGS)
                .output();
            let vetted = vetted.expect("go starts");
            assert!(
                vetted.status.success(),
                "docs/clients/go.md:{}: {}",
                block.line,
                String::from_utf8_lossy(&vetted.stderr)
            );
        }
    }
}
