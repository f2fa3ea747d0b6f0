//! `qwer-q cluster transfer`.

use clap::Args;
use qwerq::Reconnect;
use qwerq_broker::NodeName;

use super::{leader, refused};
use crate::broker::BrokerArgs;
use crate::failure::Failure;
use crate::output::say;

#[derive(Debug, Args)]
pub(super) struct TransferArgs {
    /// Node ID of the new leader
    #[arg(value_name = "ID")]
    id: NodeName,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: TransferArgs) -> Result<(), Failure> {
    // Do not retry, because the leader stops serving during each transfer attempt.
    let once = Reconnect { attempts: Some(0), ..Reconnect::default() };
    let client = args.broker.builder().allow_older_broker().reconnect(once).connect().await?;
    match client.transfer_leadership(args.id.number()).await {
        Ok(()) => {}
        // The outgoing leader closes its connections, and its answer may be lost with them.
        Err(qwerq::Error::Disconnected { .. }) => {
            let leads = leader(&args.broker).await?.cluster_status().await?.leader;
            if leads != Some(args.id.number()) {
                let leads = leads.map_or_else(
                    || "no node leads".to_owned(),
                    |leads| format!("node {leads} leads"),
                );
                return Err(Failure::failed(format!(
                    "node {} did not become the leader: {leads}",
                    args.id
                ))
                .next_step("see its log for the cause; `qwer-q cluster status` shows the nodes"));
            }
        }
        Err(error) => return Err(refused(error)),
    }
    say(format!("node {} leads", args.id))
}
