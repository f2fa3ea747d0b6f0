//! `qwer-q cluster status`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Args;
use qwerq::{ClusterMember, ClusterStatus};
use qwerq_json::{Cluster, role_of};
use tokio::task::JoinSet;

use crate::broker::BrokerArgs;
use crate::failure::Failure;
use crate::output::table::{Overflow, Table};
use crate::output::{self, Output};

/// How long a node may take to answer.
const NODE_TIMEOUT: Duration = Duration::from_secs(2);

/// A running node replies to the leader within this time.
const UNRESPONSIVE_MS: u64 = 1_000;

/// The version of each node that replied, by node id.
type Versions = BTreeMap<u64, String>;

#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    /// Print one JSON object
    #[arg(long)]
    json: bool,
    /// Ask one node only, instead of all nodes
    #[arg(long)]
    local: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: StatusArgs) -> Result<(), Failure> {
    let status = match args.local {
        true => None,
        false => best_answer(&args.broker).await,
    };
    let mut versions = Versions::new();
    let status = match status {
        Some(status) => {
            versions = ask_versions(&args.broker, &status).await;
            status
        }
        // Ask a single node. If none replies, the connection error explains why.
        None => {
            let client = args.broker.builder().allow_older_broker().any_node().connect().await?;
            let status = client.cluster_status().await?;
            versions.insert(status.node_id, client.broker_version());
            status
        }
    };
    let mut output = Output::stdout();
    if args.json {
        // For compatibility, these two fields are empty strings where REST has null.
        let cluster_id = Some(status.cluster_id.clone());
        let state = Some(status.state.clone());
        output.json(&Cluster { cluster_id, state, ..Cluster::new(status.clone(), &versions) })?;
    } else {
        output.line(headline(&status))?;
        table(&status, &versions).print(&mut output)?;
    }

    output.flush()?;
    if status.healing {
        output::note(format!(
            "node {} does not vote until it has copied everything from the others",
            status.node_id
        ));
    }

    match status.leader {
        _ if status.state.starts_with("waiting") => {
            let phase = match status.cluster_id.is_empty() {
                true => "is not in a cluster yet",
                false => "serves no clients yet",
            };
            let why = format!("node {} {phase}: {}", status.node_id, status.state);
            Err(Failure::failed(why).next_step(
                "start those nodes; remove a node that is permanently lost from --cluster-peers",
            ))
        }
        Some(_) => Ok(()),
        None if status.cluster_id.is_empty() => {
            Err(Failure::failed(format!("node {} is not in a cluster yet", status.node_id))
                .next_step(format!(
                    "add it to a cluster: `qwer-q cluster add {}=HOST:PORT -b LEADER`",
                    status.node_id
                )))
        }
        None => {
            // A node has no state until its Raft has started.
            let state = if status.state.is_empty() {
                String::new()
            } else {
                format!(", which is {}", status.state)
            };
            Err(Failure::failed(format!(
                "no node leads, as far as node {} knows{state}",
                status.node_id
            ))
            .next_step(
                "start the other nodes, and check that they can reach each other; see their logs \
                 for details. A node that was removed finds no leader. If a majority of the disks \
                 is permanently lost, see `qwer-q cluster recover --help`",
            ))
        }
    }
}

/// Queries the given nodes and their peers. Prefers the leader's answer, then that of a node that
/// knows a leader, then any. Returns `None` if no node responds.
async fn best_answer(broker: &BrokerArgs) -> Option<ClusterStatus> {
    let mut asked = BTreeSet::new();
    let mut wanted = broker.addresses();
    let mut best: Option<ClusterStatus> = None;
    while !wanted.is_empty() {
        let mut answers = JoinSet::new();
        for address in wanted {
            let client = broker.builder_for(&address).allow_older_broker().any_node();
            answers.spawn(tokio::time::timeout(NODE_TIMEOUT, async move {
                client.connect().await?.cluster_status().await
            }));
            asked.insert(address);
        }

        while let Some(answer) = answers.join_next().await {
            let Ok(Ok(Ok(status))) = answer else { continue };
            if status.leader == Some(status.node_id) {
                return Some(status);
            }
            if best.as_ref().is_none_or(|best| rank(&status) > rank(best)) {
                best = Some(status);
            }
        }

        let named = best
            .iter()
            .flat_map(|status| &status.members)
            .map(|member| member.client_address.clone());
        wanted = named.filter(|address| !address.is_empty() && !asked.contains(address)).collect();
    }
    best
}

/// Asks each node for its version, at the given addresses and at the members' addresses. Skips
/// nodes that are not responding to the leader.
async fn ask_versions(broker: &BrokerArgs, status: &ClusterStatus) -> Versions {
    let is_responsive =
        |member: &&ClusterMember| member.last_contact_ms.is_none_or(|ms| ms < UNRESPONSIVE_MS);
    let (responsive, silent): (Vec<_>, Vec<_>) = status.members.iter().partition(is_responsive);
    let mut addresses: BTreeSet<String> = responsive
        .iter()
        .map(|member| member.client_address.clone())
        .chain(broker.addresses())
        .collect();
    addresses.retain(|address| {
        !address.is_empty() && silent.iter().all(|member| member.client_address != *address)
    });
    let mut answers = JoinSet::new();
    for address in addresses {
        let builder = broker.builder_for(&address).allow_older_broker().any_node();
        answers.spawn(tokio::time::timeout(NODE_TIMEOUT, async move {
            let client = builder.connect().await?;
            client.cluster_status().await.map(|own| (own, client.broker_version()))
        }));
    }

    let mut versions = Versions::new();
    while versions.len() < responsive.len()
        && let Some(answer) = answers.join_next().await
    {
        if let Ok(Ok(Ok((own, version)))) = answer
            && responsive.iter().any(|member| member.id == own.node_id)
        {
            versions.insert(own.node_id, version);
        }
    }
    versions
}

/// Ranks an answer. Before a cluster has formed, only the bootstrapping node knows what is missing.
fn rank(status: &ClusterStatus) -> (bool, u64, bool) {
    (status.leader.is_some(), status.term, status.state.starts_with("waiting"))
}

fn headline(status: &ClusterStatus) -> String {
    let name = if status.cluster_id.is_empty() {
        "no cluster yet".to_owned()
    } else {
        format!("cluster {}", status.cluster_id)
    };
    let node = |id: u64| {
        let named = status.members.iter().find(|member| member.id == id && !member.name.is_empty());
        named.map_or_else(|| id.to_string(), |member| member.name.clone())
    };
    let leader = status
        .leader
        .map_or_else(|| "no leader".to_owned(), |leader| format!("node {} leads", node(leader)));
    let format = crate::commands::status::format_clause(status.data_format, &status.oldest_release);
    format!("{name}, term {}, {leader}; seen by node {}{format}", status.term, node(status.node_id))
}

fn table(status: &ClusterStatus, versions: &Versions) -> Table {
    let overflow = [
        ("NODES", Overflow::Hide),
        ("CLIENTS", Overflow::KeepStart(20)),
        ("LAST CONTACT", Overflow::Hide),
    ];
    let mut table = Table::new(&[
        ">NODE",
        "ROLE",
        "VOTES",
        "CLIENTS",
        "NODES",
        "VERSION",
        ">LAG",
        ">LAST CONTACT",
    ])
    .with_overflow(&overflow);
    for member in &status.members {
        table.row(vec![
            match member.name.as_str() {
                "" => member.id.to_string(),
                name => format!("{name} ({})", member.id),
            },
            role_of(member, status.leader).unwrap_or("-").to_owned(),
            if member.voter { "yes" } else { "no" }.to_owned(),
            or_dash(&member.client_address),
            or_dash(&member.raft_address),
            or_dash(versions.get(&member.id).map_or("", String::as_str)),
            member.lag.map_or_else(|| "-".to_owned(), |lag| lag.to_string()),
            member.last_contact_ms.map_or_else(|| "-".to_owned(), last_contact),
        ]);
    }
    table
}

/// Formats the time since a node last replied, and marks it if the node seems to be down.
fn last_contact(ms: u64) -> String {
    if ms < UNRESPONSIVE_MS { format!("{ms} ms") } else { format!("{ms} ms: no answer") }
}

fn or_dash(text: &str) -> String {
    if text.is_empty() { "-" } else { text }.to_owned()
}
