//! The interfaces of a three-node cluster: clients in three languages that follow the leader, the
//! command line, REST, the dashboard, metrics and probes. Other modules test the cluster's own
//! guarantees.

use std::collections::{BTreeMap, BTreeSet};
use std::process::{Command, Output};

use crate::programs::{go_program, typescript_program};
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, stderr, stdout};
use crate::support::http::ask;
use crate::support::nodes::Nodes;
use crate::support::patience::{awaited, until};
use crate::support::program::Program;
use qwerq::{Client, ConsumeOptions, Durability, Message, QueueOptions, StartAt};

const JSON: (&str, &str) = ("content-type", "application/json");

/// Messages that each program publishes.
const COUNT: usize = 300;

/// The messages that each program has published when the leader is killed.
const BEFORE: usize = 100;

/// A program that publishes and consumes, and prints each acknowledged publish.
struct ClientProgram {
    program: Program,
    acked: BTreeSet<String>,
}

impl ClientProgram {
    fn start(mut command: Command, seeds: &str) -> ClientProgram {
        ClientProgram {
            program: Program::start_with(command.args(["log", &COUNT.to_string()]), seeds),
            acked: BTreeSet::new(),
        }
    }

    /// Reads until the program has reported `acked` acknowledged publishes.
    fn read(&mut self, acked: usize) {
        while self.acked.len() < acked {
            let line = self.program.line();
            let said: Vec<&str> = line.split(' ').collect();
            let ["acked", text, durability, duplicate] = said[..] else {
                panic!("{line:?} is not what was asked for")
            };
            assert!(["quorum", "4"].contains(&durability) && duplicate == "false", "{line}");
            assert!(self.acked.insert(text.to_owned()), "{line} twice");
        }
    }

    fn end(mut self) -> BTreeSet<String> {
        self.read(COUNT);
        assert_eq!(self.program.rest(), ["done"]);
        self.acked
    }
}

/// The Rust version of those programs: it publishes, and consumes in its own group.
async fn rust(client: Client, reached: tokio::sync::oneshot::Sender<()>) -> BTreeSet<String> {
    let mut subscription = client
        .consume("log", ConsumeOptions::new().group("rust"))
        .await
        .expect("the stream is there");
    let consuming = tokio::spawn(async move {
        let mut missing: BTreeSet<String> = (0..COUNT).map(|at| format!("rust-{at}")).collect();
        while !missing.is_empty() {
            let delivery =
                subscription.next().await.expect("it goes on").expect("no error ends it");
            missing.remove(std::str::from_utf8(&delivery.payload).expect("text"));
            // A lease of the old leader is stale, and its message is redelivered.
            let _ = delivery.ack();
        }
    });
    let mut reached = Some(reached);
    let mut acked = BTreeSet::new();
    for at in (0..COUNT).step_by(10) {
        let texts: Vec<String> = (at..at + 10).map(|at| format!("rust-{at}")).collect();
        let messages: Vec<Message> = texts.iter().cloned().map(Message::new).collect();
        let all = client.publish_all("log", messages).await.expect("they are stored in the end");
        for (text, published) in texts.iter().zip(all) {
            assert!(
                published.durability == Durability::Quorum && !published.duplicate,
                "{published:?}"
            );
            acked.insert(text.clone());
        }
        if acked.len() >= BEFORE
            && let Some(reached) = reached.take()
        {
            reached.send(()).expect("the test waits");
        }
    }
    consuming.await.expect("it consumed everything");
    acked
}

/// Counts the copies of each message in the stream.
async fn stored(client: &Client) -> BTreeMap<String, usize> {
    let end = client.queue_info("log").await.expect("the stream is there").next_seq;
    let options = ConsumeOptions::new().start_at(StartAt::Beginning);
    let mut reader = client.consume("log", options).await.expect("the stream is there");
    let mut counts = BTreeMap::new();
    for seq in 0..end {
        let delivery = reader.next().await.expect("it goes on").expect("no error ends it");
        assert_eq!(delivery.seq, seq);
        *counts.entry(String::from_utf8(delivery.payload.to_vec()).expect("text")).or_default() +=
            1;
        // The leader may have changed; a reader has no leases anyway.
        let _ = delivery.ack();
    }
    counts
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_in_three_languages_publish_exactly_once_through_a_failover() {
    awaited("the next answer comes", async {
        let mut nodes = Nodes::formed(3);
        let seeds = nodes.seeds();
        let client = Client::connect(&seeds).await.expect("a leader is found");
        client
            .create_queue(
                "log",
                QueueOptions { mode: Some("stream".to_owned()), ..QueueOptions::default() },
            )
            .await
            .expect("made");
        let mut programs: Vec<_> = [typescript_program("failover.ts"), go_program("failover.go")]
            .into_iter()
            .flatten()
            .map(|(command, folder)| (ClientProgram::start(command, &seeds), folder))
            .collect();
        let (reach, reached) = tokio::sync::oneshot::channel();
        let rust = tokio::spawn(rust(client.clone(), reach));

        for (program, _) in &mut programs {
            program.read(BEFORE);
        }
        reached.await.expect("it publishes");
        let first = nodes.leader();
        nodes.kill(first);
        let mut acked = rust.await.expect("it goes on");
        for (program, _folder) in programs {
            acked.extend(program.end());
        }

        assert_ne!(nodes.leader(), first);
        let stored = stored(&client).await;
        let lost: Vec<_> = acked.iter().filter(|text| !stored.contains_key(*text)).collect();
        assert!(lost.is_empty(), "acknowledged and lost: {lost:?}");
        let twice: Vec<_> = stored.iter().filter(|(_, times)| **times > 1).collect();
        assert!(twice.is_empty(), "stored more than once: {twice:?}");
        client.close().await.expect("everything is said");
    })
    .await;
}

fn ended(output: &Output, exit: i32) -> String {
    assert_eq!(output.status.code(), Some(exit), "{}{}", stdout(output), stderr(output));
    stdout(output)
}

#[test]
fn cli_rest_dashboard_and_metrics_follow_changes_to_the_cluster() {
    let mut nodes = Nodes::new(4, 3);
    nodes.form();
    let leader = nodes.leader();
    let follower = (1..=3).find(|id| *id != leader).expect("there are three");
    let third = (1..=3).find(|id| ![leader, follower].contains(id)).expect("there are three");
    let leader_http = nodes.http(leader).to_string();

    // The command line: any node answers, and asks the leader unless `--local` is set.
    for id in 1..=3 {
        let text = ended(&nodes.run(id, &["cluster", "status"]), 0);
        contains_all(
            &text,
            &[&format!("node {leader} leads; seen by node {leader}"), "follower", "LAG", "VERSION"],
        );
        until("each node has said its version", || {
            let text = ended(&nodes.run(id, &["cluster", "status"]), 0);
            text.lines()
                .skip(1)
                .filter(|row| row.contains(concat!(" ", env!("CARGO_PKG_VERSION"), " ")))
                .count()
                == 3
        });
        let local = ended(&nodes.run(id, &["cluster", "status", "--local", "--json"]), 0);
        let local: serde_json::Value = serde_json::from_str(&local).expect("JSON");
        assert_eq!((&local["node_id"], &local["leader"]), (&id.into(), &leader.into()));

        let lags = local["members"]
            .as_array()
            .expect("members")
            .iter()
            .filter(|member| member["lag"].is_u64())
            .count();
        assert_eq!(lags > 0, id == leader, "{local}");
    }

    // Probes: a follower is ready, but does not lead.
    for id in 1..=3 {
        until("the node is ready", || nodes.get(id, "/readyz").status == 200);
        assert_eq!(
            nodes.get(id, "/readyz?leader=true").status,
            if id == leader { 200 } else { 503 }
        );
    }

    // REST: every node shows the cluster, but only the leader changes it and serves queues.
    let shown = nodes.get(follower, "/api/v1/cluster").ok();
    assert_eq!((&shown["role"], &shown["leader"]), (&"follower".into(), &leader.into()));
    let body = serde_json::json!({ "id": follower }).to_string();
    for (method, path, body) in [
        ("POST", "/api/v1/cluster/transfer", body.as_str()),
        ("GET", "/api/v1/queues", ""),
        ("GET", "/api/v1/consumers", ""),
    ] {
        let problem = ask(nodes.http(follower), method, path, &[JSON], body.as_bytes())
            .problem(503, "not-leader");
        assert_eq!(problem["details"]["leader_http"], leader_http.as_str(), "{path}");
    }

    // The dashboard: a follower shows the cluster page and links to the leader.
    let html =
        |id: u64, path: &str| ask(nodes.http(id), "GET", path, &[("accept", "text/html")], b"");
    let page = html(follower, "/cluster");
    assert_eq!(page.status, 200);

    contains_all(
        page.text(),
        &[
            &format!("href=\"http://{leader_http}/cluster\""),
            "This node is a follower",
            "aria-current=\"page\">Cluster",
        ],
    );
    let page = html(follower, "/");
    assert_eq!(page.status, 503);

    contains_all(
        page.text(),
        &["This node is not the leader", &format!("href=\"http://{leader_http}/\"")],
    );
    let page = html(leader, "/cluster");
    assert!(
        !page.text().contains("This node is a follower")
            && page.text().contains("<strong>leader</strong>"),
        "{}",
        page.text()
    );

    // Metrics: there is one leader, and only it reports the replication lag.
    let metrics: Vec<String> =
        (1..=3).map(|id| nodes.get(id, "/metrics").text().to_owned()).collect();
    let leads =
        metrics.iter().filter(|page| page.contains("\nqwerq_cluster_is_leader 1\n")).count();
    assert_eq!(leads, 1);
    for page in &metrics {
        contains_all(
            page,
            &["\nqwerq_cluster_has_leader 1\n", "\nqwerq_cluster_members{voter=\"true\"} 3\n"],
        );
        let knows =
            page.contains(&format!("\nqwerq_cluster_replication_lag{{node=\"{follower}\"}} "));
        assert_eq!(knows, page.contains("\nqwerq_cluster_is_leader 1\n"));
    }

    // A transfer works when it is sent to a follower.
    let said = ended(&nodes.run(third, &["cluster", "transfer", &follower.to_string()]), 0);
    assert_eq!(said, format!("node {follower} leads\n"));
    assert_eq!(nodes.leader(), follower);

    // Replace a node.
    let unasked = nodes.run_anywhere(&["cluster", "remove", &third.to_string()]);
    ended(&unasked, 2);
    contains_all(&stderr(&unasked), &["remove node", "--yes"]);
    ended(&nodes.run_anywhere(&["cluster", "remove", &third.to_string(), "--yes"]), 0);
    nodes.kill(third);
    nodes.start(4);
    let target = format!("4={}", nodes.link(follower, 4).address);
    assert_eq!(
        ended(&nodes.run_anywhere(&["cluster", "add", &target]), 0),
        format!("node 4 at {} is a voting member\n", &target[2..])
    );
    nodes.until_members_are(&[leader.min(follower), leader.max(follower), 4]);

    // An invalid request fails with a hint.
    let refused = nodes.run_anywhere(&["cluster", "transfer", "77"]);
    ended(&refused, 1);
    contains_all(
        &stderr(&refused),
        &["error: invalid-argument", "77", "next: `qwer-q cluster status`"],
    );

    // A lost majority is reported as a missing leader, not as an unreachable cluster.
    nodes.kill(follower);
    nodes.kill(4);
    let mut said = String::new();
    until("the node that is left has no leader", || {
        let listed = nodes.run(leader, &["queue", "list"]);
        said = stderr(&listed);
        listed.status.code() == Some(3)
    });
    contains_all(
        &said,
        &["cannot reach the cluster leader", "not-leader", "next: ", "`qwer-q cluster status`"],
    );
}

#[test]
fn cluster_commands_on_a_standalone_broker_fail_with_a_hint() {
    let broker = Broker::start(&[]);
    contains_all(
        &fails(&broker, 1, &["cluster", "status"]),
        &["not part of a cluster", "--cluster-node-id"],
    );
    contains_all(&fails(&broker, 1, &["cluster", "transfer", "2"]), &["not part of a cluster"]);
    contains_all(&fails(&broker, 2, &["cluster", "add", "node4:9878"]), &["ID=HOST:PORT"]);
    ask(broker.http, "GET", "/api/v1/cluster", &[], b"").problem(404, "unsupported");
    assert_eq!(ask(broker.http, "GET", "/readyz?leader=true", &[], b"").status, 200);
    let page = ask(broker.http, "GET", "/", &[("accept", "text/html")], b"");
    assert!(!page.text().contains("href=\"/cluster\""));
    assert_eq!(ask(broker.http, "GET", "/cluster", &[("accept", "text/html")], b"").status, 404);
    assert!(!broker.get("/metrics").1.contains("qwerq_cluster_"));
}
