//! `qwer-q cluster remove`.

use clap::Args;
use qwerq_broker::NodeName;

use super::{leader, refused};
use crate::broker::BrokerArgs;
use crate::failure::Failure;
use crate::input::confirmation::ConfirmationArgs;
use crate::output::say;

#[derive(Debug, Args)]
pub(super) struct RemoveArgs {
    /// ID of the node
    #[arg(value_name = "ID")]
    id: NodeName,
    #[command(flatten)]
    confirmation: ConfirmationArgs,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: RemoveArgs) -> Result<(), Failure> {
    args.confirmation.ask(&format!("remove node {} from the cluster", args.id))?;
    leader(&args.broker).await?.remove_node(args.id.number()).await.map_err(refused)?;
    say(format!("node {} is no longer a member; stop it if it still runs", args.id))
}
