//! The Spring Boot, Ruby and PHP examples, which use the gRPC port.

use std::process::Command;

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok, words};
use crate::support::examples::{folder, generate};
use crate::support::link::Link;
use crate::support::patience::until;
use crate::support::program::Program;
use crate::support::project::Project;
use crate::support::stubs::{files_in, succeed};
use crate::support::tool::are_installed;

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

/// Copies an example and generates its output. Also starts a broker with its queue.
fn prepare(example: &str) -> (Project, Broker) {
    let project = Project::empty();
    generate(&folder(example), project.folder.path());
    let config = project.path("qwerq.toml").display().to_string();
    (project, Broker::start(&["--apply", &config, "--grpc-port", "0"]))
}

fn publish(broker: &Broker, id: &str, customer: &str) {
    let order = format!(r#"{{"id": "{id}", "customer": "{customer}", "totalCents": 990}}"#);
    let header = format!("traceparent=00-{TRACE}-00f067aa0ba902b7-01");
    run_ok(broker, &["publish", "orders", &order, "--header", &header]);
}

fn until_settled_with_one_rejection(broker: &Broker) {
    until("every order is settled", || broker.metric("qwerq_queue_depth{queue=\"orders\"}") == 0.0);
    let letters = run_ok(broker, &words("dlq list -q orders --json"));
    assert_eq!(letters.lines().count(), 1, "{letters}");
    contains_all(&letters, &["the order has no customer"]);
}

/// Runs a worker over Connect through a rejection, a broker restart and SIGTERM.
fn bills_over_connect(language: &str, arguments: &[&str]) {
    if !are_installed(&[language, "protoc"]) {
        return;
    }
    let (project, mut broker) = prepare(language);
    project.write("build/.keep", "");
    let mut protoc = Command::new("protoc");
    protoc.arg(format!("--{language}_out")).arg(project.path("build"));
    succeed(
        protoc
            .arg("-I")
            .arg(project.path("queues"))
            .args(files_in(&project.path("queues"), "proto")),
    );

    let link = Link::new();
    link.forward_to(broker.grpc.expect("the port is on"));
    let mut command = Command::new(language);
    command.args(arguments).current_dir(project.folder.path());
    let mut worker =
        Program::start(command.env("QWERQ_URL", format!("http://{}", link.address)), &broker);
    publish(&broker, "o-1", "ada");
    publish(&broker, "nobody's", "");
    assert_eq!(worker.line(), "billed o-1: 990 cents");
    until_settled_with_one_rejection(&broker);

    assert!(broker.terminate().success());
    broker.restart();
    link.forward_to(broker.grpc.expect("the port is on"));
    publish(&broker, "o-2", "ada");
    assert_eq!(worker.line(), "billed o-2: 990 cents");
    worker.terminate();
    assert_eq!(worker.rest(), [""; 0]);
    until_settled_with_one_rejection(&broker);
}

#[test]
fn the_ruby_worker_bills_rejects_and_survives_a_restart() {
    bills_over_connect("ruby", &["-I", "build", "worker.rb"]);
}

#[test]
fn the_php_worker_bills_rejects_and_survives_a_restart() {
    bills_over_connect("php", &["worker.php"]);
}

#[test]
fn the_spring_boot_worker_continues_a_trace_and_ends_with_its_application() {
    if !are_installed(&["mvn", "java"]) {
        return;
    }
    let (project, broker) = prepare("spring-boot");
    succeed(Command::new("mvn").args(["-q", "-B", "package"]).current_dir(project.folder.path()));
    let start = || {
        let mut java = Command::new("java");
        broker.configure_client(java.arg("-jar").arg(project.path("target/billing-0.1.0.jar")));
        Program::start(&mut java, &broker)
    };

    publish(&broker, "o-1", "ada");
    publish(&broker, "nobody's", "");
    let mut application = start();
    while !application.line().ends_with(&format!("billed o-1 in trace {TRACE}")) {}
    until_settled_with_one_rejection(&broker);
    application.terminate();
    while !application.line().ends_with("the worker has stopped") {}

    let mut application = start();
    publish(&broker, "o-2", "ada");
    while !application.line().contains("billed o-2") {}
    let deleted = broker.run(&words("queue delete orders --yes"));
    assert!(deleted.status.success(), "{deleted:?}");
    assert_eq!(application.exit_code(), Some(1));
}
