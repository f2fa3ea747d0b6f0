//! Operator changes to single messages, after a leader change.

use crate::support::cli::contains_all;
use crate::support::nodes::Nodes;
use crate::support::raw::Raw;

#[test]
fn operator_changes_to_messages_and_their_audit_records_survive_a_failover() {
    let mut nodes = Nodes::formed(3);
    let run = |nodes: &Nodes, line: &str| {
        nodes.succeed(nodes.leader(), &line.split(' ').collect::<Vec<_>>())
    };
    let old = nodes.leader();
    let mut worker = Raw::hello(nodes.client(old));
    worker.publish_payloads("q", &[b"a", b"b", b"c"]);
    worker.consume("q", "g", 3);
    worker.take(3);
    run(&nodes, "group pause g -q q");
    for change in ["drop q -g g --seq 0 --yes", "reject q -g g --seq 1", "retry q -g g --seq 2"] {
        run(&nodes, &format!("message {change}"));
    }
    nodes.kill(old);

    let listed = run(&nodes, "message list q --json");
    assert_eq!(listed.lines().count(), 1, "{listed}");
    contains_all(&listed, &["\"seq\":2", "\"attempt\":2", "\"state\":\"retrying\""]);
    contains_all(&run(&nodes, "dlq list q --by-error"), &["1 x rejected by an operator"]);
    contains_all(&run(&nodes, "audit"), &["message.drop", "message.reject", "message.retry"]);
    assert_eq!(run(&nodes, "peek q").lines().count(), 1);
}
