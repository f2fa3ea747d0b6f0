//! The cluster page: nodes, leader and replication lag. Any node can serve it, but the leader has
//! the most detail.

use askama::Template;
use axum::http::StatusCode;
use axum::response::Response;
use qwerq_broker::front_end::{ClusterStatus, Member, runs_alone};
use qwerq_broker::quantity::{age, count};
use qwerq_json::role_of;

use super::frame::{Appearance, ErrorPage, Frame, Section, page};
use super::visit::Visit;

struct MemberView {
    id: String,
    role: String,
    leads: bool,
    /// Whether it has stopped answering this node.
    is_silent: bool,
    votes: &'static str,
    clients: String,
    /// The URL of the node's dashboard. Empty if it is unknown, or if this node serves the page.
    dashboard: String,
    nodes: String,
    lag: String,
    last_contact: String,
}

#[derive(Template)]
#[template(path = "cluster.html")]
struct ClusterPage {
    frame: Frame,
    summary: String,
    /// A warning for the operator.
    warning: String,
    /// The URL of the leader's dashboard, if this node is not the leader.
    leader_dashboard: String,
    leader: String,
    facts: Vec<(&'static str, String)>,
    members: Vec<MemberView>,
}

/// The cluster
#[utoipa::path(
    get, path = "/cluster", tag = "dashboard",
    responses(
        (status = 200, description = "The page", body = String, content_type = "text/html"),
        (status = 404, description = "The broker is not in a cluster", body = String, content_type = "text/html")
    )
)]
pub(super) async fn cluster(visit: Visit) -> Result<Response, ErrorPage> {
    let Some(status) = visit.broker().cluster_status() else {
        return Ok(visit.refused(runs_alone()).with_status(StatusCode::NOT_FOUND));
    };
    Ok(page(&ClusterPage {
        frame: visit.frame("Cluster", Section::Cluster),
        summary: match status.leader {
            Some(leader) => format!("leader: node {leader}, term {}", count(status.term)),
            None => format!("no leader, term {}", count(status.term)),
        },
        warning: warning(&status),
        leader_dashboard: leader_dashboard(&status, visit.appearance()),
        leader: status.leader.map_or_else(String::new, |leader| leader.to_string()),
        facts: facts(&status),
        members: status
            .members
            .iter()
            .map(|member| MemberView::new(member, &status, visit.appearance()))
            .collect(),
    }))
}

fn warning(status: &ClusterStatus) -> String {
    if let Some(waits) = &status.waits {
        return format!("The cluster has not been bootstrapped yet: {waits}.");
    }
    let text = if status.cluster_id.is_empty() {
        "This node is not in a cluster yet. Add it at the leader: qwer-q cluster add."
    } else if status.healing {
        "This node has lost files. It does not vote until it has copied everything from the \
         others."
    } else if status.leader.is_none() {
        "The cluster has no leader, so clients are not served. A majority of the voting nodes \
         must run and reach each other."
    } else {
        ""
    };
    text.to_owned()
}

/// The URL of the leader's dashboard. It is empty on the leader's own page.
fn leader_dashboard(status: &ClusterStatus, appearance: Appearance) -> String {
    let other = status.leading_member().filter(|member| member.id != status.node_id);
    other.map_or_else(String::new, |member| appearance.elsewhere(&member.http_address, "/cluster"))
}

fn facts(status: &ClusterStatus) -> Vec<(&'static str, String)> {
    vec![
        (
            "Cluster",
            if status.cluster_id.is_empty() {
                "none yet".to_owned()
            } else {
                status.cluster_id.clone()
            },
        ),
        ("This node", format!("{}, {}", status.node_id, status.role.name())),
        ("State", status.state_text().unwrap_or_else(|| "–".to_owned())),
        ("Last entry of the log", count(status.last_log_index)),
        ("Committed", count(status.committed_index)),
        ("Applied", count(status.applied_index)),
        ("In the store", count(status.snapshot_index)),
        ("Purged from the log", count(status.purged_index)),
    ]
}

impl MemberView {
    fn new(member: &Member, status: &ClusterStatus, appearance: Appearance) -> MemberView {
        let or_dash = |text: &str| if text.is_empty() { "–".to_owned() } else { text.to_owned() };
        MemberView {
            id: match status.name_of(member.id) {
                Some(name) => format!("{name} ({})", member.id),
                None => member.id.to_string(),
            },
            role: role_of(&member.to_wire(), status.leader).unwrap_or("–").to_owned(),
            leads: status.leader == Some(member.id),
            is_silent: member.last_contact_ms.is_some() && !member.answers(),
            votes: if member.voter { "yes" } else { "no" },
            clients: or_dash(&member.client_address),
            dashboard: if member.id == status.node_id {
                String::new()
            } else {
                appearance.elsewhere(&member.http_address, "/cluster")
            },
            nodes: or_dash(&member.raft_address),
            lag: member.lag.map_or_else(|| "–".to_owned(), count),
            last_contact: match member.last_contact_ms {
                Some(ms) if !member.answers() => format!("{} ago", age(ms)),
                Some(ms) => format!("{} ms ago", count(ms)),
                None => "–".to_owned(),
            },
        }
    }
}
