//! `qwer-q status` in a cluster: any node returns the leader's status, or reports that there is no
//! majority.

use crate::support::cli::{contains_all, stdout};
use crate::support::nodes::Nodes;
use crate::support::patience::until;

#[test]
fn status_comes_from_the_leader_or_reports_a_lost_majority() {
    let mut nodes = Nodes::formed(3);
    let leader = nodes.leader();
    let follower = leader % 3 + 1;
    let other = (leader + 1) % 3 + 1;
    assert!(nodes.run_anywhere(&["publish", "orders", "{}"]).status.success());

    let said = stdout(&nodes.run(follower, &["status"]));
    contains_all(
        &said,
        &[
            "orders has no consumer group",
            " of 3 nodes reachable, leader is node ",
            "data: format 15, for release 0.3.0",
        ],
    );
    contains_all(
        &stdout(&nodes.run_anywhere(&["cluster", "status"])),
        &["data: format 15, for release 0.3.0"],
    );

    nodes.kill(leader);
    nodes.kill(other);
    until("the last node knows that it is alone", || {
        let answer = nodes.get(follower, "/api/v1/status");
        answer.status == 200 && answer.json()["troubles"][0]["kind"] == "no-majority"
    });
    let checked = nodes.run(follower, &["status", "--check"]);
    assert_eq!(checked.status.code(), Some(4), "{checked:?}");

    contains_all(
        &stdout(&checked),
        &["The cluster is unavailable", "next: qwer-q cluster status", "cluster: no leader"],
    );
}
