//! `apply` and `create_named` work while a node still runs the last release. They store their
//! records only after the upgrade. The same holds for unique keys.

use qwerq_proto::{Opcode, wire};

use crate::support::broker::binary;
use crate::support::cli::{contains_all, stderr};
use crate::support::nodes::Nodes;
use crate::support::project::Project;
use crate::support::raw::Raw;
use crate::support::report::skipped;

/// The node that runs the last release.
const OLDER: u64 = 3;

/// Applies a file with one schedule, and returns the plan.
fn apply(nodes: &Nodes, schedule: &str) -> String {
    let project = Project::new(&format!(
        "[[queue]]\nname = 'jobs'\nschedule = [{{ name = '{schedule}', every = '1d' }}]\n"
    ));
    let file = project.path("qwerq.toml").display().to_string();
    nodes.succeed(nodes.leader(), &["apply", "--config", &file])
}

/// Copies `jobs`, and returns the origin that the broker has recorded.
fn copy(nodes: &Nodes) -> String {
    let mut raw = Raw::hello(nodes.client(nodes.leader()));
    let request = wire::QueueCopy { name: "copy".to_owned(), origin: "jobs".to_owned() };
    raw.ask::<wire::Done>(Opcode::QueueCopy, &request, Opcode::Done);
    raw.info("copy").origin
}

/// Publishes a message with a unique key, and returns whether it was a duplicate.
fn is_duplicate(nodes: &Nodes, key: &str, delay: &str) -> bool {
    let publish = ["publish", "unique", "job", "--unique-key", key, "--delay", delay];
    nodes.succeed(nodes.leader(), &publish).contains("the unique key is known")
}

fn transfer(nodes: &Nodes, id: u64) {
    nodes.until("the node leads", |nodes| {
        // The leader refuses while that node lags.
        nodes.run(nodes.leader(), &["cluster", "transfer", &id.to_string()]);
        nodes.leader() == id
    });
}

#[test]
fn a_cluster_records_declarations_origins_and_unique_keys_only_after_its_upgrade() {
    let Ok(older) = std::env::var("QWERQ_OLDER_BINARY") else {
        skipped("QWERQ_OLDER_BINARY is not set; run `cargo xtask test cluster --only compat`");
        return;
    };
    let mut nodes = Nodes::new(3, 3);
    for id in 1..=3 {
        nodes.use_binary(id, &older);
    }
    nodes.form();
    for id in [1, 2] {
        upgrade(&mut nodes, id);
    }
    // Today's commands refuse the older node as a leader.
    nodes.stop(OLDER);
    nodes.leader_except(&[OLDER]);

    apply(&nodes, "first");
    assert!(apply(&nodes, "second").contains("? schedule first"));
    assert_eq!(copy(&nodes), "");
    for (key, delay) in [("waiting", "0s"), ("delayed", "1d")] {
        assert_eq!([(); 2].map(|()| is_duplicate(&nodes, key, delay)), [false, true]);
    }
    let until_finished = ["queue", "update", "unique", "--unique-until", "finished"];
    let refused = nodes.run(nodes.leader(), &until_finished);
    contains_all(&stderr(&refused), &["upgrade all its nodes"]);

    nodes.succeed(nodes.leader(), &["queue", "create", "events", "--mode", "stream"]);
    let drop_settled = ["queue", "update", "events", "--on-full", "drop-settled"];
    let refused = nodes.run(nodes.leader(), &drop_settled);
    contains_all(&stderr(&refused), &["upgrade all its nodes"]);

    // `apply` names that cause too, and not a loss of the stored events.
    nodes.succeed(nodes.leader(), &["publish", "events", "first"]);
    let project =
        Project::new("[[queue]]\nname = 'events'\nmode = 'stream'\non_full = 'drop-settled'\n");
    let file = project.path("qwerq.toml").display().to_string();
    let refused = nodes.run(nodes.leader(), &["apply", "--dry-run", "--config", &file]);
    contains_all(&stderr(&refused), &["upgrade all its nodes"]);

    let refused = nodes.run_anywhere(&["token", "create", "ci", "--check", "*"]);
    contains_all(&stderr(&refused), &["cannot store the permission `check` yet"]);

    // The older node can lead only if it has read all of that.
    nodes.start(OLDER);
    transfer(&nodes, OLDER);
    upgrade(&mut nodes, OLDER);
    nodes.until("all nodes have passed the gate", |nodes| {
        (1..=3).all(|id| nodes.status(id).is_some_and(|status| status.data_format == 14))
    });

    apply(&nodes, "second");
    assert!(apply(&nodes, "third").contains("- schedule second"));
    assert_eq!(copy(&nodes), "jobs");

    nodes.succeed(nodes.leader(), &drop_settled);
    nodes.succeed(nodes.leader(), &until_finished);
    assert!(!is_duplicate(&nodes, "stored", "0s"));
    transfer(&nodes, nodes.leader() % 3 + 1);
    assert!(is_duplicate(&nodes, "stored", "0s"));
}

fn upgrade(nodes: &mut Nodes, id: u64) {
    nodes.stop(id);
    nodes.use_binary(id, binary());
    nodes.start(id);
    nodes.until("the node is ready", |nodes| nodes.get(id, "/readyz").status == 200);
}
