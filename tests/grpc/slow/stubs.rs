//! Other people's gRPC clients pass one scenario, on the files of `lang = "proto"`.
//!
//! The programs in `stubs/` take an address, a token and a CA file, and answer each line of their
//! input with one line. `grpcurl` and `buf curl` are started for each line instead.
//!
//! | line | answer |
//! |---|---|
//! | `publish ID TOTAL` | `published` |
//! | `take LEASE_MS` | `ID ATTEMPT LEASE`, or `none` |
//! | `renew LEASE`, `ack LEASE` | `lost COUNT` |
//! | any that fails | `error`, the status and its message |

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use super::drivers::{Driver, Target, Tool};
use super::proxy::Proxy;
use crate::support::broker::Broker;
use crate::support::certificates::Certificates;
use crate::support::cli::{contains_all, run_ok};
use crate::support::examples::copy_sources;
use crate::support::nodes::Nodes;
use crate::support::patience::until;
use crate::support::project::{NOBODY, Project};
use crate::support::report::{in_target, installed, python_with_protoc};
use crate::support::root;
use crate::support::stubs::{Java, Protoc, files_in, succeed};

pub(super) const TOKEN: &str = "secret";

/// The folder of the proto output.
const OUT: &str = "go/gen";

#[test]
fn grpc_java_passes_the_scenario() {
    let project = generated();
    let Some(java) = Java::build(&project.path(OUT), &[project.path("java")]) else { return };
    passes(&project, |target| Driver::program(java.command("Driver"), target));
}

#[test]
fn grpc_go_passes_the_scenario() {
    let (Some(protoc), Some(_)) = (Protoc::find(), installed(in_target("stubs/protoc-gen-go")))
    else {
        return;
    };
    let project = generated();
    let out = project.path(OUT);
    let mut generate = protoc.command(&out);
    generate.env("PATH", in_target("stubs"));
    for plugin in ["go", "go-grpc"] {
        // The test has no use for Buf's module, which validate.proto names.
        let rules = "Mbuf/validate/validate.proto=example.com/stubs/gen/buf/validate";
        generate.arg(format!("--{plugin}_out=paths=source_relative,{rules}:{}", out.display()));
    }
    succeed(&mut generate);

    for arguments in [["vet", "-trimpath", "."], ["build", "-trimpath", "-o=driver"]] {
        succeed(Command::new("go").args(arguments).current_dir(project.path("go")));
    }
    passes(&project, |target| Driver::program(Command::new(project.path("go/driver")), target));
}

#[test]
fn grpcio_passes_the_scenario() {
    let Some(python) = python_with_protoc() else { return };
    let project = generated();
    let mut generate = Command::new(&python);
    generate.args(["-m", "grpc_tools.protoc", "--python_out=.", "--grpc_python_out=.", "-I"]);
    generate.arg(project.path(OUT)).args(files_in(&project.path(OUT), "proto"));
    succeed(generate.current_dir(project.path("python")));

    passes(&project, |target| {
        let mut driver = Command::new(&python);
        driver.arg(project.path("python/driver.py"));
        Driver::program(driver, target)
    });
}

#[test]
fn grpcurl_passes_the_scenario() {
    if let Some(program) = installed(in_target("grpcurl/bin/grpcurl")) {
        tool_passes(Tool::Grpcurl, &program);
    }
}

#[test]
fn buf_curl_passes_the_scenario_over_connect() {
    if let Some(program) = installed(in_target("python/bin/buf")) {
        tool_passes(Tool::BufCurl, &program);
    }
}

fn tool_passes(tool: Tool, program: &Path) {
    let project = generated();
    let file = project.read(&format!("{OUT}/queues/orders.proto"));
    let package = file.lines().find_map(|line| line.strip_prefix("package ")?.strip_suffix(';'));
    let service = format!("{}.Queue", package.expect("the file has a package"));
    passes(&project, |target| Driver::tool(tool, program, &service, target));
}

/// Copies `stubs/`, and generates its output.
fn generated() -> Project {
    let project = Project::empty();
    copy_sources(&root().join("tests/grpc/stubs"), project.folder.path());
    project.ok(NOBODY, &[]);
    project
}

fn passes(project: &Project, start: impl Fn(&Target) -> Driver) {
    let config = project.path("qwerq.toml").display().to_string();
    let certificates = Certificates::new();
    let broker =
        certificates.broker(&["--grpc-port", "0", "--auth-token", TOKEN, "--apply", &config]);
    let with_tls = Target { ca: certificates.text("ca.pem"), ..target(grpc(&broker)) };
    let refusal = start(&Target { token: "wrong", ..with_tls.clone() }).ask("publish o-1 1");
    contains_all(&refusal.to_lowercase(), &["error", "unauthenticated"]);
    works(|| start(&with_tls));

    let mut nodes = Nodes::new(3, 3);
    nodes.set(&["--grpc-port".to_owned(), "0".to_owned()]);
    nodes.form();
    nodes.succeed(nodes.leader(), &["apply", "--config", &config]);
    let proxy = Proxy::start((1..=3).map(|id| nodes.grpc(id).expect("the port is on")));
    if let Some(proxy) = proxy {
        works(|| start(&target(proxy.address)));
    }

    let broker = Broker::start(&["--grpc-port", "0", "--apply", &config]);
    withholds(project, &broker, start(&target(grpc(&broker))));
}

fn grpc(broker: &Broker) -> SocketAddr {
    broker.grpc.expect("the port is on")
}

fn target(address: SocketAddr) -> Target {
    Target { address, token: TOKEN, ca: String::new() }
}

/// Publishes two jobs. One is renewed for longer than its lease, while the worker of the other
/// crashes.
fn works(start: impl Fn() -> Driver) {
    let (mut worker, mut crashing) = (start(), start());
    let refusal = crashing.ask("publish free 0");
    contains_all(&refusal, &["error", "total_cents"]);
    assert!(refusal.to_lowercase().replace('_', "").contains("invalidargument"), "{refusal}");
    assert_eq!(worker.ask("publish long 990"), "published");
    assert_eq!(worker.ask("publish crash 990"), "published");

    let long = lease_of(&worker.ask("take 10000"), "long 1 ");
    let crashed = lease_of(&crashing.ask("take 10000"), "crash 1 ");
    drop(crashing);

    // The later lease ends, so the earlier one has outlasted its first deadline by then.
    let mut taken = String::new();
    until("the job of the crashed worker returns", || {
        assert_eq!(worker.ask(&format!("renew {long}")), "lost 0");
        taken = worker.ask("take 60000");
        taken != "none"
    });
    let again = lease_of(&taken, "crash 2 ");
    for (lease, lost) in [(long, "lost 0"), (crashed, "lost 1"), (again, "lost 0")] {
        assert_eq!(worker.ask(&format!("ack {lease}")), lost);
    }
    assert_eq!(worker.ask("take 60000"), "none");
}

#[track_caller]
fn lease_of(taken: &str, expected: &str) -> String {
    taken.strip_prefix(expected).unwrap_or_else(|| panic!("{taken}, not {expected}")).to_owned()
}

/// A message of a newer version, which the worker would misread, becomes a dead letter.
fn withholds(project: &Project, broker: &Broker, mut worker: Driver) {
    let newer = "syntax = 'proto3'; package shop.v1; message Order { string id = 1; sint64 \
        total_cents = 2; }";
    project.write("newer.proto", newer);
    let file = project.path("newer.proto").display().to_string();
    let register = ["contract", "register", "-q", "orders", "-m", "shop.v1.Order", "--force", "-p"];
    assert!(broker.run(&[&register[..], &[&file]].concat()).status.success());
    run_ok(broker, &["publish", "orders", r#"{"id": "newer", "totalCents": 990}"#]);

    until("the message is withheld", || {
        assert_eq!(worker.ask("take 60000"), "none");
        run_ok(broker, &["dlq", "list", "-q", "orders"]).contains("incompatible")
    });
}
