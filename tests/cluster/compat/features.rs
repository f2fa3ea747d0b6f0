//! The features of the last release's format work throughout a rolling upgrade, and `apply` waits
//! for its end.

use qwerq_core::Format;
use qwerq_storage::store::{Checkpoint, Location, Payloads, RowChange, Store, StoreOptions};

use crate::support::broker::binary;
use crate::support::cli::{contains_all, stderr, words};
use crate::support::http::ask;
use crate::support::nodes::Nodes;
use crate::support::project::Project;
use crate::support::report::skipped;

/// The payloads of a checkpoint without messages.
struct NoPayloads;

impl Payloads for NoPayloads {
    fn read(&self, _: Location, _: &mut Vec<u8>) -> std::io::Result<()> {
        Err(std::io::ErrorKind::NotFound.into())
    }
}

/// Forms a cluster of three nodes that run the last release, or returns `None` to skip the test.
fn older_cluster() -> Option<Nodes> {
    let Ok(older) = std::env::var("QWERQ_OLDER_BINARY") else {
        skipped("QWERQ_OLDER_BINARY is not set; run `cargo xtask test cluster --only compat`");
        return None;
    };
    let mut nodes = Nodes::new(3, 3);
    for id in 1..=3 {
        nodes.use_binary(id, &older);
    }
    nodes.form();
    Some(nodes)
}

fn upgrade(nodes: &mut Nodes, id: u64) {
    nodes.stop(id);
    nodes.use_binary(id, binary());
    nodes.start(id);
    nodes.until("the node is ready", |nodes| nodes.get(id, "/readyz").status == 200);
}

fn transfer(nodes: &Nodes, id: u64) {
    nodes.until("the node leads", |nodes| {
        // The leader refuses while that node lags.
        nodes.run(nodes.leader(), &["cluster", "transfer", &id.to_string()]);
        nodes.leader() == id
    });
}

fn until_format(nodes: &Nodes, ids: &[u64], format: Format) {
    nodes.until(&format!("the nodes write format {}", format.0), |nodes| {
        let written = |id: &u64| nodes.status(*id).map(|status| status.data_format);
        ids.iter().all(|id| written(id) == Some(u32::from(format.0)))
    });
}

/// Makes a stopped node's data look as if the cluster had not passed the gate of `PREVIOUS`.
fn lower_format(nodes: &Nodes, id: u64) {
    let store =
        Store::open(&nodes.data(id).join("store"), StoreOptions::default()).expect("it is stopped");
    let value = vec![Format::PREVIOUS.0 - 1];
    let rows = vec![RowChange::Put { key: Format::ROW.to_vec(), value }];
    let applied = store.applied().expect("it is sound");
    store
        .checkpoint(Checkpoint { rows, applied, ..Checkpoint::default() }, &NoPayloads)
        .expect("writable");
}

/// Creates a stream and a queue with options of format 14, and takes a unique key.
fn use_features(nodes: &Nodes, leader: u64) {
    for line in [
        "queue create events --mode stream --on-full drop-settled",
        "queue create unique --unique-until finished",
        "publish unique job --unique-key held",
    ] {
        nodes.succeed(leader, &words(line));
    }
}

/// Checks through REST, which every release serves, that the leader has what `use_features` made.
fn check_features(nodes: &Nodes, leader: u64) {
    let options =
        |queue| nodes.get(leader, &format!("/api/v1/queues/{queue}")).ok()["options"].take();
    assert_eq!(options("events")["on_full"], "drop-settled");
    assert_eq!(options("unique")["unique_until"], "finished");

    let body = br#"{"payload_text": "again", "unique_key": "held"}"#;
    let headers = [("Content-Type", "application/json")];
    let published =
        ask(nodes.http(leader), "POST", "/api/v1/queues/unique/messages", &headers, body);
    assert_eq!(published.json()["duplicate"], true, "{}", published.text());
}

#[test]
fn options_and_unique_keys_of_an_upgraded_leader_reach_the_last_release() {
    let Some(mut nodes) = older_cluster() else { return };
    upgrade(&mut nodes, 1);
    transfer(&nodes, 1);
    use_features(&nodes, 1);

    transfer(&nodes, 2);
    check_features(&nodes, 2);
    // That leader would take the follower for the client, so nothing is forwarded to it.
    let json = [("Content-Type", "application/json")];
    ask(nodes.http(1), "POST", "/api/v1/queues/unique/fetch", &json, b"{}")
        .problem(503, "not-leader");
    until_format(&nodes, &[1, 2, 3], Format::PREVIOUS);

    for id in [2, 3] {
        upgrade(&mut nodes, id);
    }
    until_format(&nodes, &[1, 2, 3], Format::NEWEST);
    check_features(&nodes, nodes.leader());
}

#[test]
fn an_upgraded_leader_passes_a_gate_that_the_last_release_has_left_closed() {
    let Some(mut nodes) = older_cluster() else { return };
    for id in 1..=3 {
        nodes.stop(id);
        lower_format(&nodes, id);
    }

    // Node 3 stays down, which holds the last release's gate closed.
    for id in [1, 2] {
        nodes.start(id);
    }
    nodes.leader();
    until_format(&nodes, &[1, 2], Format(Format::PREVIOUS.0 - 1));

    upgrade(&mut nodes, 1);
    transfer(&nodes, 1);
    until_format(&nodes, &[1, 2], Format::PREVIOUS);
    use_features(&nodes, 1);

    transfer(&nodes, 2);
    check_features(&nodes, 2);
}

#[test]
fn apply_changes_nothing_until_every_node_is_upgraded() {
    let Some(mut nodes) = older_cluster() else { return };
    upgrade(&mut nodes, 1);
    transfer(&nodes, 1);
    let project = Project::new("[[queue]]\nname = 'jobs'\n");
    let file = project.path("qwerq.toml").display().to_string();
    let apply = ["apply", "--config", &file];
    contains_all(&stderr(&nodes.run(1, &apply)), &["upgrade all its nodes", "nothing is changed"]);
    assert_eq!(nodes.get(1, "/api/v1/queues/jobs").status, 404);
    nodes.succeed(1, &[&apply[..], &["--check"]].concat());

    for id in [2, 3] {
        upgrade(&mut nodes, id);
    }
    until_format(&nodes, &[1, 2, 3], Format::NEWEST);
    contains_all(&nodes.succeed(nodes.leader(), &apply), &["+ queue jobs"]);
}
