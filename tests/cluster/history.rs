//! History and refusals in a cluster: each node keeps its own, and forgets queues that another
//! leader has deleted.

use serde_json::Value;

use crate::support::nodes::Nodes;

#[test]
fn a_reelected_leader_keeps_its_history_except_for_deleted_queues() {
    let nodes = Nodes::formed(3);
    let first = nodes.make_first_node_leader();
    let lead = |id: u64| {
        nodes.until("the node leads", |nodes| {
            nodes.run(id, &["cluster", "transfer", &id.to_string()]).status.success()
        })
    };
    let refusals = |queue: &str| {
        nodes.succeed(nodes.leader(), &["queue", "refusals", queue, "--json"]).lines().count()
    };
    let marked_queues = || {
        let history: Value =
            serde_json::from_str(&nodes.succeed(nodes.leader(), &["queue", "history", "--json"]))
                .expect("JSON");
        history["marks"]
            .as_array()
            .expect("marks")
            .iter()
            .filter_map(|mark| mark["queue"].as_str().map(str::to_owned))
            .collect::<Vec<_>>()
    };
    for queue in ["kept", "renewed"] {
        nodes.succeed(first, &["queue", "create", queue, "--max-message-bytes", "4"]);
        nodes.succeed(first, &["publish", "-q", queue, "--body", "ok"]);
        nodes.succeed(first, &["consume", "-q", queue, "-n", "1"]);
        assert!(
            !nodes.run(first, &["publish", "-q", queue, "--body", "too large"]).status.success()
        );
    }

    assert_eq!(
        (refusals("kept"), refusals("renewed"), marked_queues()),
        (1, 1, vec!["kept".to_owned(), "renewed".to_owned()])
    );

    lead(2);
    assert_eq!((refusals("kept"), marked_queues().len()), (0, 0));
    nodes.succeed(2, &["queue", "delete", "renewed", "--yes"]);
    nodes.succeed(2, &["queue", "create", "renewed"]);

    lead(first);
    assert_eq!(
        (refusals("kept"), refusals("renewed"), marked_queues()),
        (1, 0, vec!["kept".to_owned()])
    );
}
