//! `qwer-q cluster`: manages cluster membership and leadership.
//!
//! Each subcommand has its own file.

mod add;
mod recover;
mod remove;
mod status;
mod transfer;

use std::time::Duration;

use clap::{Args, Subcommand};
use qwerq::{Client, Reconnect};
use qwerq_proto::ErrorCode;

use crate::broker::{self, BrokerArgs};
use crate::failure::Failure;

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "\
Examples:
  qwer-q cluster status -b node1:9876,node2:9876,node3:9876
  qwer-q cluster add 4=node4:9878
  qwer-q cluster remove 3
  qwer-q cluster transfer 2
  qwer-q cluster recover --data-dir /var/lib/qwerq";

#[derive(Debug, Args)]
pub(crate) struct ClusterArgs {
    #[command(subcommand)]
    command: ClusterCommand,
}

#[derive(Debug, Subcommand)]
enum ClusterCommand {
    /// Show the nodes, the leader, and the replication lag of each follower
    #[command(after_help = "The exit code is 1 if there is no leader.\n\nExamples:\n  qwer-q \
        cluster status\n  qwer-q cluster status -b node2:9876 --local\n  qwer-q cluster status \
        --json | jq .leader")]
    Status(status::StatusArgs),
    /// Add a node; it becomes a voter once it has replicated all data
    #[command(after_help = "Start the node first, with --cluster-node-id ID and without \
            --cluster-bootstrap. If the command is interrupted, run it again.\n\nExamples:\n  \
            qwer-q cluster add 4=node4:9878\n  qwer-q cluster add 4=node4:9878 -b \
            node1:9876,node2:9876")]
    Add(add::AddArgs),
    /// Remove a node, whether or not it is running
    #[command(after_help = "Examples:\n  qwer-q cluster remove 3\n  qwer-q cluster remove 3 --yes")]
    Remove(remove::RemoveArgs),
    /// Make another node the leader, for example before maintenance
    #[command(after_help = "Examples:\n  qwer-q cluster transfer 2")]
    Transfer(transfer::TransferArgs),
    /// Rebuild a cluster from one surviving node after a permanent loss of quorum
    #[command(
        after_help = "Stop the broker first. The node becomes the first node of a new cluster, \
            with the data that it has. Then add the other nodes with empty data directories.\n\n\
            Examples:\n  qwer-q cluster recover --data-dir /var/lib/qwerq\n  qwer-q cluster \
            recover --cluster f01cb37e7704f73cf6e71a58ccf98225"
    )]
    Recover(recover::RecoverArgs),
}

pub(crate) fn run(args: ClusterArgs) -> Result<(), Failure> {
    broker::block_on(async {
        match args.command {
            ClusterCommand::Recover(args) => recover::run(&args),
            ClusterCommand::Status(args) => status::run(args).await,
            ClusterCommand::Add(args) => add::run(args).await,
            ClusterCommand::Remove(args) => remove::run(args).await,
            ClusterCommand::Transfer(args) => transfer::run(args).await,
        }
    })
}

/// Connects to the leader, with a client that follows leader changes.
async fn leader(broker: &BrokerArgs) -> Result<Client, Failure> {
    let retries =
        Reconnect { attempts: Some(20), max: Duration::from_secs(1), ..Reconnect::default() };
    Ok(broker.builder().allow_older_broker().reconnect(retries).connect().await?)
}

/// Converts the leader's refusal of a membership change into a failure.
fn refused(error: qwerq::Error) -> Failure {
    let unexplained = error.refusal().is_some_and(|refusal| {
        refusal.known() == Some(ErrorCode::InvalidArgument) && !refusal.message.contains("`qwer-q ")
    });
    let failure = Failure::from(error);
    if unexplained { failure.next_step("`qwer-q cluster status` shows the nodes") } else { failure }
}
