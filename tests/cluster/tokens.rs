//! Tokens and the audit trail in a TLS cluster: every node knows the tokens, and both survive
//! leader changes.

use serde_json::Value;

use crate::recovery::recover;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, stderr, stdout};
use crate::support::nodes::Nodes;
use crate::support::patience::until;
use crate::support::session::{Ended, Session};

/// Creates a token through node 1, and returns its secret.
fn token(nodes: &Nodes, name: &str, rights: &[&str]) -> String {
    nodes.succeed(1, &[&["token", "create", name], rights].concat()).trim().to_owned()
}

/// Returns the HTTP status of a request to a node with this token.
fn status(nodes: &Nodes, id: u64, token: &str) -> u16 {
    nodes
        .protection()
        .get_by(nodes.http(id), "/api/v1/cluster", &format!("Authorization: Bearer {token}"))
        .0
}

/// Returns the successful changes in the audit trail, newest first. Refusals are left out, because
/// they are recorded with a delay.
fn trail(nodes: &Nodes) -> Vec<Value> {
    let noted = nodes.succeed(1, &["audit", "--json"]);
    let records = noted.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
    records.filter(|record| record["outcome"] == "done").collect()
}

#[test]
fn a_token_is_valid_on_all_nodes_until_it_is_revoked() {
    let mut nodes = Nodes::protected(3, 3);
    nodes.form();
    let billing = token(&nodes, "billing", &["--consume", "orders"]);
    let leader = nodes.leader();
    for id in 1..=3 {
        until("the node knows the token", || status(&nodes, id, &billing) == 200);
        until("the node is sure that the token is wrong", || status(&nodes, id, "guessed") == 401);
    }

    // The leader serves the token, and every node answers its cluster requests.
    let open = |id, features: &[&str]| {
        Session::open_by_tls(nodes.client(id), features, &nodes.protection().certificates, &billing)
    };
    let mut sessions = vec![open(leader, &[]).expect("it leads")];
    sessions.extend(
        (1..=3).map(|id| open(id, &["any-node"]).expect("every node speaks of the cluster")),
    );

    nodes.succeed(1, &["token", "revoke", "billing", "--yes"]);
    for session in &mut sessions {
        until("the node ends the connection", || match session.next() {
            Err(Ended::Error(error)) => {
                error.name == "unauthorized" && error.message.contains("`billing` was revoked")
            }
            // The read timed out, so try again.
            Err(Ended::Gone) => false,
            Ok(frame) => panic!("{frame:?} is not expected"),
        });
    }

    for id in 1..=3 {
        until("the node does not know the token any more", || status(&nodes, id, &billing) == 401);
        until(
            "HELLO is refused",
            || matches!(open(id, &["any-node"]), Err(Ended::Error(error)) if error.name == "unauthorized"),
        );
    }
}

#[test]
fn a_lagging_node_does_not_reject_an_unknown_token_as_invalid() {
    let mut nodes = Nodes::protected(3, 3);
    nodes.form();
    let leader = nodes.leader();
    let behind = nodes.followers(leader)[0];
    nodes.isolate(behind);
    let billing = nodes
        .succeed(leader, &["token", "create", "billing", "--consume", "orders"])
        .trim()
        .to_owned();
    let hello = |nodes: &Nodes| {
        Session::open_by_tls(
            nodes.client(behind),
            &["any-node"],
            &nodes.protection().certificates,
            &billing,
        )
    };
    let is_unsure = |nodes: &Nodes| {
        assert_eq!(status(nodes, behind, &billing), 503);
        until("the node answers", || match hello(nodes) {
            Err(Ended::Error(error)) => {
                assert_eq!(error.name, "not-leader");
                true
            }
            Err(Ended::Gone) => false,
            Ok(_) => panic!("a node that is cut off knows a new token"),
        });
    };
    is_unsure(&nodes);
    nodes.kill(behind);
    nodes.lose_disk(behind);
    nodes.start(behind);
    is_unsure(&nodes);

    nodes.heal_all();
    until("the node has caught up", || {
        let status = status(&nodes, behind, &billing);
        assert_ne!(status, 401, "a valid token is refused while the node catches up");
        status == 200
    });
}

#[test]
fn tokens_and_the_audit_trail_survive_a_leadership_transfer() {
    let mut nodes = Nodes::protected(3, 3);
    nodes.form();
    let ops = token(&nodes, "ops", &["--admin"]);
    token(&nodes, "billing", &["--publish", "orders"]);
    nodes.succeed(1, &["queue", "create", "orders", "--max-deliveries", "7"]);
    nodes.succeed(1, &["queue", "update", "orders", "--max-deliveries", "9"]);
    nodes.succeed(1, &["token", "revoke", "billing", "--yes"]);
    let before = trail(&nodes);
    let actions: Vec<&Value> = before.iter().map(|record| &record["action"]).collect();
    assert_eq!(
        actions,
        ["token.revoke", "queue.update", "queue.create", "token.create", "token.create"]
    );

    // The command returns once the other node leads.
    let next = nodes.followers(nodes.leader())[0];
    nodes.succeed(1, &["cluster", "transfer", &next.to_string()]);
    assert_eq!(trail(&nodes), before);
    let listed =
        nodes.client_command(next, &["token", "list"]).env("QWERQ_AUTH_TOKEN", ops).finish();
    assert!(listed.status.success(), "{listed:?}");
    assert!(!stdout(&listed).contains("billing"), "{}", stdout(&listed));
}

#[test]
fn an_admin_token_can_change_membership_and_survives_a_recovery() {
    let mut nodes = Nodes::protected(4, 3);
    nodes.form();
    let ops = token(&nodes, "ops", &["--admin"]);
    let billing = token(&nodes, "billing", &["--manage", "*"]);
    let by = |nodes: &Nodes, token: &str, args: &[&str]| {
        let output = nodes.client_command(2, args).env("QWERQ_AUTH_TOKEN", token).finish();
        (output.status.success(), stdout(&output) + &stderr(&output))
    };
    nodes.start(4);
    let fourth = format!("4={}", nodes.link(nodes.leader(), 4).address);
    for change in [
        &["cluster", "add", &fourth][..],
        &["cluster", "remove", "3", "--yes"],
        &["cluster", "transfer", "1"],
    ] {
        let (is_done, said) = by(&nodes, &billing, change);
        assert!(!is_done, "{change:?}: {said}");
        contains_all(&said, &["forbidden", "`billing`", "`admin`"]);
    }

    let (is_done, said) = by(&nodes, &ops, &["cluster", "add", &fourth]);
    assert!(is_done, "{said}");
    nodes.until_members_are(&[1, 2, 3, 4]);
    let (is_done, said) = by(&nodes, &billing, &["cluster", "status"]);
    assert!(is_done, "everybody who has a token may ask who leads: {said}");

    let name = nodes.status(2).expect("it runs").cluster_id;
    (1..=4).for_each(|id| nodes.kill(id));
    let recovered = recover(&nodes, 2, Some(&name));
    assert!(recovered.status.success(), "{recovered:?}");
    nodes.start(2);
    nodes.until("it leads alone", |nodes| {
        by(nodes, &ops, &["cluster", "status"]).1.contains("node 2 leads")
    });
    let (is_done, said) = by(&nodes, &ops, &["token", "list"]);
    assert!(is_done && said.contains("billing"), "{said}");
}

#[test]
fn named_tokens_and_an_open_cluster_port_exclude_each_other() {
    let open_port = ["--cluster-bind", "0.0.0.0:0"].map(String::from);
    let create = ["token", "create", "root", "--admin", "--yes"];
    let mut nodes = Nodes::new(1, 1);
    nodes.set(&open_port);
    nodes.bootstrap_alone(1);
    nodes.leader();
    let refused = nodes.run(1, &create);
    assert!(!refused.status.success());
    contains_all(&stderr(&refused), &["would protect nothing", "--auth-token-file"]);
    nodes.stop(1);

    nodes.set(&[]);
    nodes.start(1);
    nodes.leader();
    nodes.succeed(1, &create);
    nodes.stop(1);

    nodes.set(&open_port);
    nodes.refuses_to_start(1, "clients need a token, but anyone who can reach");
}
