//! A rolling upgrade under load, with a rollback before the gate and a kill on either side of it.
//!
//! `QWERQ_OLDER_BINARY` names the older `qwer-q`. `cargo xtask test --only compat` sets it to the
//! last release.

use std::process::{Command, Output};

use crate::checker::Load;
use crate::support::broker::binary;
use crate::support::child::Finish;
use crate::support::cli::{stderr, stdout};
use crate::support::nodes::Nodes;
use crate::support::patience::until;
use crate::support::report::skipped;

const ALL: [u64; 3] = [1, 2, 3];

/// A cluster under load. The load's consumers keep up, so a second queue has a backlog that each
/// version must read from the disk.
struct Rollout {
    nodes: Nodes,
    load: Load,
    backlog: Vec<String>,
    /// The last release, which also serves as the client.
    older: String,
}

impl Rollout {
    /// Runs a command of the last release against the cluster.
    fn run(&self, args: &[&str]) -> Output {
        Command::new(&self.older).args(args).args(["--broker", &self.nodes.seeds()]).finish()
    }

    /// Returns the data formats that the running nodes report.
    fn formats(&self) -> Vec<u32> {
        let statuses = ALL.into_iter().filter_map(|id| self.nodes.status(id));
        statuses.map(|status| status.data_format).collect()
    }

    fn has_declared_queue(&self) -> bool {
        self.run(&["queue", "info", "declared"]).status.success()
    }

    /// Starts a stopped node with another binary, and checks it first as a follower and then as the
    /// leader.
    fn start_with(&mut self, id: u64, binary: &str, flags: &[&str]) {
        self.load.nodes(self.nodes.clients());
        self.publish_and_check();
        self.nodes.use_binary(id, binary);
        self.nodes.start_with(id, flags);
        self.nodes.until("the node is ready", |nodes| nodes.get(id, "/readyz").status == 200);
        self.load.nodes(self.nodes.clients());
        self.nodes.until_members_are(&ALL);
        self.publish_and_check();
        self.nodes.until("the restarted node leads", |nodes| {
            // The leader refuses while that node lags.
            nodes.run_anywhere(&["cluster", "transfer", &id.to_string()]);
            nodes.leader() == id
        });
        self.publish_and_check();
    }

    /// Waits for progress of the load, adds a message to the backlog, and checks that the leader
    /// has the whole backlog.
    fn publish_and_check(&mut self) {
        self.load.wait_for_acks(100);
        let text = format!("message-{}", self.backlog.len());
        let published = self.run(&["publish", "backlog", &text, "--idempotency-key", &text]);
        assert!(published.status.success(), "{}", stderr(&published));
        self.backlog.push(text);

        let peeked = self.run(&["peek", "backlog", "--count", "100"]);
        let lines = stdout(&peeked);
        let is_stored = |(line, text): (&str, &String)| line.contains(&format!("\"{text}\""));
        let is_whole = lines.lines().count() == self.backlog.len()
            && lines.lines().zip(&self.backlog).all(is_stored);
        assert!(is_whole, "the backlog is not {:?}:\n{lines}{}", self.backlog, stderr(&peeked));
    }
}

#[test]
fn a_rolling_upgrade_and_a_rollback_lose_nothing() {
    let Ok(older) = std::env::var("QWERQ_OLDER_BINARY") else {
        skipped("QWERQ_OLDER_BINARY is not set; run `cargo xtask test cluster --only compat`");
        return;
    };
    let mut nodes = Nodes::new(3, 3);
    for id in ALL {
        nodes.use_binary(id, &older);
    }
    nodes.form();
    let load = Load::begin(nodes.clients());
    let mut rollout = Rollout { load, nodes, backlog: Vec::new(), older: older.clone() };
    rollout.publish_and_check();

    let folder = tempfile::tempdir().expect("a temporary directory");
    let file = folder.path().join("qwerq.toml").display().to_string();
    std::fs::write(&file, "[[queue]]\nname = 'declared'\n").expect("it is writable");
    let apply = ["--apply", &file];

    // Upgrade the followers first, as docs/operations/clustering.md recommends.
    let last = rollout.nodes.leader();
    let [first, second] = rollout.nodes.followers(last)[..] else { panic!("two followers") };
    for id in [first, second] {
        rollout.nodes.stop(id);
        rollout.start_with(id, binary(), &apply);
    }

    // A rollback may follow a crash, so the last release also recovers a journal that this version
    // has written as the leader, and has not closed.
    rollout.nodes.kill(second);
    rollout.start_with(second, &older, &[]);
    rollout.nodes.stop(last);
    rollout.start_with(last, binary(), &apply);

    // The gate stays closed while the only older member is down.
    rollout.nodes.kill(second);
    rollout.publish_and_check();
    assert_eq!((rollout.formats(), rollout.has_declared_queue()), (vec![14, 14], false));
    let create = |rollout: &Rollout, args: &[&str]| {
        rollout.nodes.run_anywhere(&[&["queue", "create"], args].concat());
        let info = stdout(&rollout.nodes.run_anywhere(&["queue", "info", args[0], "--json"]));
        let info = serde_json::from_str::<serde_json::Value>(&info).ok()?;
        info["options"]["dedup_window_ms"].as_u64()
    };
    assert_eq!(create(&rollout, &["before"]), Some(300_000));
    assert_eq!(create(&rollout, &["refused", "--dedup-window", "auto"]), None);

    rollout.start_with(second, binary(), &apply);
    until("all nodes have passed the gate", || rollout.formats() == [15, 15, 15]);
    until("a node has applied its file", || rollout.has_declared_queue());
    assert_eq!(create(&rollout, &["after"]), Some(qwerq_proto::queue_option::AUTO_DURATION_MS));

    rollout.nodes.kill(second);
    rollout.nodes.use_binary(second, &older);
    rollout.nodes.refuses_to_start(second, "newer version");
    rollout.start_with(second, binary(), &apply);

    let acknowledged = rollout.load.acknowledged();
    let gap = rollout.load.check();
    println!(
        "{older}: {acknowledged} acknowledged publishes, none lost, twice or out of order; the \
         longest gap was {gap:.1?}"
    );
}
