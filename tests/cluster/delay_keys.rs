//! Delay keys and cancellations after a leader change.

use crate::support::cli::contains_all;
use crate::support::nodes::Nodes;

#[test]
fn delay_keys_and_cancellations_survive_a_snapshot() {
    let mut nodes = Nodes::formed(3);
    let run = |nodes: &Nodes, line: &str| {
        nodes.succeed(nodes.leader(), &line.split(' ').collect::<Vec<_>>())
    };
    let old = nodes.leader();
    for key in ["cancelled", "kept", "later"] {
        run(&nodes, &format!("publish q {key} --delay 1d --delay-key {key}"));
    }

    run(&nodes, "cancel q --delay-key cancelled");
    nodes.kill(old);
    run(&nodes, "cancel q --delay-key later");
    contains_all(&run(&nodes, "publish q new --delay 1d --delay-key kept"), &["replaced"]);

    // A backup forces a checkpoint, so a snapshot has the rows.
    let home = tempfile::tempdir().expect("a temporary directory");
    assert!(
        nodes
            .run(
                nodes.leader(),
                &["backup", "--to", &home.path().join("file").display().to_string()]
            )
            .status
            .success()
    );

    nodes.lose_disk(old);
    nodes.start(old);
    nodes.until_members_are(&[1, 2, 3]);
    nodes.until("the node has everything", |nodes| {
        nodes.status(old).is_some_and(|status| !status.healing)
    });
    if nodes.leader() != old {
        run(&nodes, &format!("cluster transfer {old}"));
    }

    let waiting = run(&nodes, "peek q --delayed");
    assert!(
        waiting.lines().count() == 1 && waiting.contains("\"payload_text\":\"new\""),
        "{waiting}"
    );
    run(&nodes, "cancel q --delay-key kept");
}
