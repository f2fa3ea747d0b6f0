//! The audit trail of a cluster.

use serde_json::Value;

use crate::support::http::ask;
use crate::support::nodes::Nodes;

#[test]
fn the_audit_trail_survives_a_failover() {
    let mut nodes = Nodes::new(4, 3);
    nodes.start(2);
    nodes.start(3);
    nodes.start_with(1, &["--cluster-bootstrap"]);
    nodes.until_members_are(&[1, 2, 3]);
    let before = nodes.leader();
    nodes.succeed(before, &["queue", "create", "orders"]);
    nodes.start(4);
    nodes.succeed(before, &["cluster", "add", &format!("4={}", nodes.link(before, 4).address)]);
    nodes.until("the added node is noted", |nodes| {
        nodes.succeed(before, &["audit"]).contains("cluster.add")
    });
    nodes.kill(before);
    let leader = nodes.leader();
    let noted = nodes.succeed(leader, &["audit"]);
    let actions: Vec<&str> =
        noted.lines().skip(1).filter_map(|line| line.split_whitespace().nth(3)).collect();
    assert_eq!(actions, ["cluster.add", "queue.create"], "{noted}");
}

#[test]
fn a_member_that_is_added_or_removed_over_rest_is_recorded() {
    let mut nodes = Nodes::new(2, 1);
    nodes.start_with(1, &["--cluster-bootstrap"]);
    nodes.until_members_are(&[1]);
    let leader = nodes.leader();
    nodes.start(2);
    let json = [("content-type", "application/json")];
    let new = format!(r#"{{"id": 2, "raft_address": "{}"}}"#, nodes.link(leader, 2).address);
    assert_eq!(
        ask(nodes.http(leader), "POST", "/api/v1/cluster/members", &json, new.as_bytes()).status,
        204
    );
    assert_eq!(
        ask(nodes.http(leader), "DELETE", "/api/v1/cluster/members/2", &[], b"").status,
        204
    );

    nodes.until("both changes are noted", |nodes| {
        let noted = nodes.succeed(leader, &["audit"]);
        noted.contains("cluster.add") && noted.contains("cluster.remove")
    });
}

#[test]
fn a_follower_reports_wrong_tokens_to_the_leader_even_during_shutdown() {
    let mut nodes = Nodes::protected(3, 3);
    nodes.form();
    let leader = nodes.leader();
    let recorded = |nodes: &Nodes| {
        let noted = nodes.succeed(leader, &["audit", "--json"]);
        let records = noted.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
        records
            .filter(|record| record["outcome"] == "unauthorized")
            .filter_map(|record| record["count"].as_u64())
            .sum::<u64>()
    };
    let follower = nodes.followers(leader)[0];
    let is_refused = |nodes: &Nodes| {
        nodes
            .protection()
            .get_by(nodes.http(follower), "/api/v1/cluster", "Authorization: Bearer guessed")
            .0
            == 401
    };
    nodes.until("the follower refuses the token", is_refused);
    nodes.until("the leader has the refusal", |nodes| recorded(nodes) > 0);
    let before = recorded(&nodes);
    nodes.until("the follower refuses the token again", is_refused);
    nodes.stop(follower);
    nodes.until("the leader has the last refusal", |nodes| recorded(nodes) > before);
}
