//! `contract clients`: lists a queue's publishers and consumers with their contract versions.

use clap::Args;
use qwerq::SchemaClient;
use qwerq_json as json;
use qwerq_text::timestamp;

use crate::broker::{self, BrokerArgs};
use crate::failure::Failure;
use crate::input::queue_arg::QueueArg;
use crate::output::Output;
use crate::output::table::{Overflow, Table};

#[derive(Debug, Args)]
pub(super) struct ClientsArgs {
    #[command(flatten)]
    queue: QueueArg,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: ClientsArgs) -> Result<(), Failure> {
    let client = args.broker.connect().await?;
    let clients = client
        .schema_clients(&args.queue)
        .await
        .map_err(|error| broker::failure(error, Some(&args.queue)))?;
    let mut output = Output::stdout();
    if args.json {
        for client in clients {
            output.json(&json::SchemaClient::from(client))?;
        }
    } else {
        client_table(&clients).print(&mut output)?;
    }
    output.flush()
}

fn client_table(clients: &[SchemaClient]) -> Table {
    let overflow = [
        ("READS", Overflow::KeepStart(20)),
        ("CLIENT", Overflow::KeepStart(20)),
        ("GROUP", Overflow::KeepStart(12)),
        ("LAST SEEN", Overflow::Hide),
        ("CLIENT", Overflow::KeepStart(12)),
    ];
    let mut table =
        Table::new(&["CLIENT", "ROLE", "GROUP", "VERSION", "CONNECTED", "LAST SEEN", "READS"])
            .with_overflow(&overflow);
    for client in clients {
        table.row(vec![
            client.client.clone(),
            client.role.clone(),
            if client.group.is_empty() { "-".to_owned() } else { client.group.clone() },
            version_words(client),
            if client.connected { "yes" } else { "no" }.to_owned(),
            timestamp::format_ms(client.last_seen_ms),
            match &client.reads {
                Some(reads) => reads.fields.join(", "),
                None if client.role == "consume" => "everything".to_owned(),
                None => "-".to_owned(),
            },
        ]);
    }
    table
}

fn version_words(client: &SchemaClient) -> String {
    match (client.version, client.contract.is_empty()) {
        (0, true) => "-".to_owned(),
        (0, false) => "unknown".to_owned(),
        (version, _) => version.to_string(),
    }
}
