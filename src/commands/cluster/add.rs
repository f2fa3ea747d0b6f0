//! `qwer-q cluster add`.

use std::time::Duration;

use clap::Args;
use qwerq_broker::NodeName;

use super::{leader, refused};
use crate::broker::BrokerArgs;
use crate::failure::Failure;
use crate::output::{self, say};

/// Delay before printing a note that explains the wait.
const NOTE_DELAY: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
pub(super) struct AddArgs {
    /// ID of the node, and the address that other nodes use to reach it
    #[arg(value_name = "ID=HOST:PORT", value_parser = node)]
    node: (NodeName, String),
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: AddArgs) -> Result<(), Failure> {
    let (id, address) = &args.node;
    let client = leader(&args.broker).await?;
    let mut added = std::pin::pin!(client.add_node(id.number(), address));
    let outcome = match tokio::time::timeout(NOTE_DELAY, &mut added).await {
        Ok(outcome) => outcome,
        Err(_) => {
            output::note(format!("node {id} is copying all data; this can take a while"));
            added.await
        }
    };
    outcome.map_err(refused)?;
    say(format!("node {id} at {address} is a voting member"))
}

/// A value parser for `ID=HOST:PORT`.
fn node(text: &str) -> Result<(NodeName, String), String> {
    const FORM: &str = "write ID=HOST:PORT, such as 4=node4:9878";
    let (id, address) =
        crate::broker::address::without_secret(text)?.split_once('=').ok_or(FORM)?;
    let id = id.parse().map_err(|_| format!("`{id}` is not a node ID; {FORM}"))?;
    let port = address
        .rsplit_once(':')
        .filter(|(host, _)| !host.is_empty())
        .and_then(|(_, port)| port.parse::<u16>().ok());
    match port {
        Some(1..) => Ok((id, address.to_owned())),
        _ => Err(format!("`{address}` is not HOST:PORT; {FORM}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_an_id_and_an_address() {
        assert_eq!(node("4=node4:9878"), Ok(("4".parse().unwrap(), "node4:9878".to_owned())));
        for wrong in
            ["", "4", "4=", "4=node4", "4=:9878", "4=node4:0", "0=node4:9878", "x y=node4:9878"]
        {
            assert!(node(wrong).unwrap_err().contains("4=node4:9878"), "{wrong}");
        }
    }
}
