//! The Java library with a real broker. The programs are in `tests/data/java`, and `tests/gen`
//! runs the project from `init`.

use std::process::Command;

use serde_json::Value;

use crate::disturbances;
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, json_lines, run_ok, words};
use crate::support::examples::copy_sources;
use crate::support::link::Link;
use crate::support::nodes::Nodes;
use crate::support::patience::until;
use crate::support::program::Program;
use crate::support::project::{NOBODY, Project};
use crate::support::root;
use crate::support::stubs::Java;

const GRPC: [&str; 2] = ["--grpc-port", "0"];

/// The compiled programs, and their qwerq.toml.
struct Programs {
    java: Java,
    config: String,
    _project: Project,
}

impl Programs {
    fn build() -> Option<Programs> {
        let project = Project::empty();
        copy_sources(&root().join("tests/data/java"), project.folder.path());
        project.ok(NOBODY, &[]);
        let sources =
            ["queues/java", "Programs.java", "LostReplies.java"].map(|it| project.path(it));
        let java = Java::build(&project.path("queues/proto"), &sources)?;
        let config = project.path("qwerq.toml").display().to_string();
        Some(Programs { java, config, _project: project })
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = self.java.command("Programs");
        command.args(words(arguments));
        command
    }

    fn start(&self, arguments: &str, broker: &Broker) -> Program {
        let mut command = self.command(arguments);
        broker.configure_client(&mut command);
        Program::start(&mut command, broker)
    }

    fn apply(&self, broker: &Broker) {
        let applied = broker.run(&["apply", "--config", &self.config]);
        assert!(applied.status.success(), "{applied:?}");
    }

    /// Starts a cluster with the queues.
    fn cluster(&self) -> Cluster {
        let mut nodes = Nodes::new(3, 3);
        nodes.set(&GRPC.map(str::to_owned));
        nodes.form();
        nodes.succeed(nodes.leader(), &["apply", "--config", &self.config]);
        let cluster = Cluster { nodes, links: [(); 3].map(|()| Link::new()) };
        (1..=3).for_each(|id| cluster.link(id));
        cluster
    }
}

/// Three nodes, each behind an address that stays the same when the node restarts.
struct Cluster {
    nodes: Nodes,
    links: [Link; 3],
}

impl Cluster {
    fn link(&self, id: u64) {
        let link = &self.links[usize::try_from(id).expect("it is small") - 1];
        link.forward_to(self.nodes.grpc(id).expect("the port is on"));
    }

    fn start(&self, mut command: Command) -> Program {
        let addresses = self.links.each_ref().map(|link| link.address.to_string());
        Program::start_with(command.env("QWERQ_GRPC", addresses.join(",")), &self.nodes.seeds())
    }

    /// Stops or kills the leader five times in turn, and restarts it once another node leads.
    fn lose_leaders(&mut self) {
        for round in 0..5 {
            let leader = self.nodes.leader();
            if round % 2 == 0 {
                self.nodes.kill(leader)
            } else {
                self.nodes.stop(leader)
            }
            self.nodes.leader_except(&[leader]);
            self.nodes.start(leader);
            self.link(leader);
        }
    }

    fn run(&self, line: &str) -> String {
        self.nodes.succeed(self.nodes.leader(), &words(line))
    }

    fn depth(&self, queue: &str) -> u64 {
        let info: Value =
            serde_json::from_str(&self.run(&format!("queue info {queue} --json"))).expect("JSON");
        info["depth"].as_u64().expect("a count")
    }
}

fn publish(broker: &Broker, id: &str) -> String {
    let body = format!(r#"{{"id": "{id}"}}"#);
    let published = json_lines(broker, &["publish", "jobs", &body, "--json"]);
    published[0]["id"].as_str().expect("a message has an id").to_owned()
}

fn until_empty(broker: &Broker, queue: &str) {
    let depth = format!("qwerq_queue_depth{{queue=\"{queue}\"}}");
    until("every job is settled", || broker.metric(&depth) == 0.0);
}

#[test]
fn a_publisher_with_tls_and_a_token_gets_results_and_refusals() {
    let Some(programs) = Programs::build() else { return };
    let broker = Broker::protected(&GRPC);
    programs.apply(&broker);
    let lines = programs.start("publish", &broker).rest();
    assert_eq!(lines[..4], ["duplicate false", "duplicate true", "batch 2", "received 15 MiB"]);
    contains_all(&lines[4], &["failed message-too-large false"]);

    broker.limit(&["--consume", "orders"]);
    contains_all(&programs.start("publish", &broker).line(), &["failed forbidden false"]);
    contains_all(&programs.start("long-jobs", &broker).line(), &["failed forbidden false: jobs"]);

    // Without a connection, nothing can have been stored.
    let mut lost = Program::start_with(programs.command("publish").env("QWERQ_GRPC", NOBODY), "");
    contains_all(&lost.line(), &["failed  false: UNAVAILABLE"]);
}

#[test]
fn a_publish_without_its_reply_is_stored_once_and_reported_as_maybe_stored() {
    let Some(programs) = Programs::build() else { return };
    let broker = Broker::start(&GRPC);
    programs.apply(&broker);
    let mut command = programs.java.command("LostReplies");
    broker.configure_client(&mut command);
    assert_eq!(Program::start(&mut command, &broker).rest(), ["failed message-too-large true"]);
    assert_eq!(broker.metric("qwerq_queue_depth{queue=\"orders\"}"), 70_001.0);
}

#[test]
fn a_worker_waits_for_its_queue_and_settles_each_outcome_of_its_handler() {
    let Some(programs) = Programs::build() else { return };
    let broker = Broker::start(&GRPC);
    let mut worker = programs.start("outcomes", &broker);
    assert_eq!(worker.line(), "started");
    programs.apply(&broker);

    let returns = publish(&broker, "returns");
    for id in ["snoozes", "throws", "overflows", "rejects", "hangs"] {
        publish(&broker, id);
    }
    until_empty(&broker, "jobs");
    let letters = run_ok(&broker, &words("dlq list -q jobs --json"));
    assert_eq!(letters.lines().count(), 4, "{letters}");
    contains_all(
        &letters,
        &[
            "IllegalStateException: no such customer",
            "Programs.outcome(Programs.java:",
            "StackOverflowError: too deep",
            "not an order",
            "timed out after 5000 ms",
        ],
    );
    let record = run_ok(&broker, &["message", "show", "-q", "jobs", "--id", &returns, "--json"]);
    contains_all(&record, &["receipt of returns"]);
    let clients = run_ok(&broker, &words("contract clients jobs --json"));
    contains_all(&clients, &[r#""shop""#, r#""1.4""#, r#"["id"]"#]);

    worker.terminate();
    let mut lines = worker.rest();
    lines.sort();
    let expected = [
        "hangs is interrupted on attempt 1",
        "hangs is interrupted on attempt 2",
        "returns on attempt 1",
        "snoozes on attempt 1",
    ];
    assert_eq!(lines, expected);
}

#[test]
fn a_lost_lease_and_the_end_of_the_grace_period_interrupt_a_handler() {
    let Some(programs) = Programs::build() else { return };
    let broker = Broker::start(&GRPC);
    programs.apply(&broker);
    let mut worker = programs.start("long-jobs 0", &broker);
    assert_eq!(worker.line(), "ready");

    let id = publish(&broker, "hangs");
    assert_eq!(worker.line(), "hangs starts attempt 1");
    let dropped = broker.run(&["message", "drop", "-q", "jobs", "--id", &id, "--yes"]);
    assert!(dropped.status.success(), "{dropped:?}");
    assert_eq!(worker.line(), "hangs is interrupted on attempt 1");

    publish(&broker, "hangs");
    assert_eq!(worker.line(), "hangs starts attempt 1");
    worker.terminate();
    contains_all(&worker.rest().concat(), &["is interrupted", "outlasted the grace period"]);
    let mut next = programs.start("long-jobs", &broker);
    contains_all(&[next.line(), next.line()].concat(), &["hangs starts attempt 2"]);
}

#[test]
fn no_long_job_is_repeated_through_five_lost_leaders_and_a_deploy() {
    let Some(programs) = Programs::build() else { return };
    let mut cluster = programs.cluster();
    let mut worker = cluster.start(programs.command("long-jobs"));
    assert_eq!(worker.line(), "ready");
    for number in 0..4 {
        cluster.run(&format!(r#"publish jobs {{"id":"j-{number}"}}"#));
        assert_eq!(worker.line(), format!("j-{number} starts attempt 1"));
    }

    let mut newer = cluster.start(programs.command("long-jobs"));
    assert_eq!(newer.line(), "ready");
    cluster.lose_leaders();
    worker.terminate();
    assert_eq!(worker.rest(), ["stopped"]);
    newer.terminate();
    assert_eq!(newer.rest(), ["stopped"]);
    assert_eq!(cluster.depth("jobs"), 0);
}

#[test]
fn each_publish_is_stored_once_through_five_lost_leaders() {
    let Some(programs) = Programs::build() else { return };
    let mut cluster = programs.cluster();
    let mut publisher = cluster.start(programs.command("publish-until-told"));
    assert_eq!(publisher.line(), "publishing");
    cluster.lose_leaders();

    cluster.run(r#"publish jobs {"id":"stop"}"#);
    let published: u64 = publisher.line().parse().expect("a count");
    assert_eq!(cluster.depth("orders"), published);
}

#[test]
fn a_worker_survives_kills_restarts_and_deployments() {
    if let Some(programs) = Programs::build() {
        disturbances::survives_over_grpc(|| programs.command("orders"));
    }
}
