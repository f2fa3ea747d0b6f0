//! `contract clients`: lists publishers and consumers with their contract versions.

use clap::Args;
use qwerq::{Client, ErrorCode};
use qwerq_json::SchemaClient;
use qwerq_proto::wire::ClientUse;

use crate::broker::{self, BrokerArgs};
use crate::commands::router::{self, RouterArgs};
use crate::failure::Failure;
use crate::input::queue_arg::OptionalQueueArg;
use crate::output::Output;
use crate::output::table::{Overflow, Table};

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "\
Without a queue, it covers all queues that the token may check. Admins also see token names.

Examples:
  qwer-q contract clients orders
  qwer-q contract clients photos    # a job router
  qwer-q contract clients --json";

#[derive(Debug, Args)]
pub(super) struct ClientsArgs {
    #[command(flatten)]
    queue: OptionalQueueArg,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    router: RouterArgs,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: ClientsArgs) -> Result<(), Failure> {
    let name = args.queue.0.as_deref();
    if name.is_none() && args.router.is_router {
        return Err(Failure::usage("--router needs the name of a router")
            .next_step("write `qwer-q contract clients NAME --router`"));
    }

    let client = args.broker.connect().await?;
    let uses = match name {
        Some(name) => of_name(&client, name, args.router.is_router).await?,
        None => client.list_clients(None).await?,
    };
    let mut output = Output::stdout();
    if args.json {
        for client in SchemaClient::merged(uses) {
            output.json(&client)?;
        }
    } else {
        // The table has a row for each token, because services may share a client name.
        let uses = SchemaClient::latest_builds(uses);
        let clients: Vec<SchemaClient> = uses.into_iter().map(SchemaClient::from).collect();
        let names_queues = name.is_none_or(|name| clients.iter().any(|it| it.queue != name));
        client_table(&clients, names_queues).print(&mut output)?;
    }
    output.flush()
}

/// Returns the clients of a queue, or of the job types of a router.
async fn of_name(client: &Client, name: &str, is_router: bool) -> Result<Vec<ClientUse>, Failure> {
    let jobs = if is_router {
        router::jobs(client, name).await?
    } else {
        match client.list_clients(Some(name)).await {
            Ok(uses) => {
                router::warn_if_hidden(client, name).await;
                return Ok(uses);
            }
            Err(error) => match router::instead_of_queue(client, name, &error).await {
                Some(jobs) => jobs,
                None => return Err(broker::failure(error, Some(name))),
            },
        }
    };

    // Job types without the `check` permission are left out, unless none would remain.
    let mut uses = Vec::new();
    let mut refusals = Vec::new();
    for job in jobs.keys() {
        match client.list_clients(Some(job)).await {
            Ok(found) => uses.extend(found),
            Err(error) if error.code() == Some(ErrorCode::Forbidden) => refusals.push(error),
            Err(error) => return Err(error.into()),
        }
    }
    if refusals.len() == jobs.len() {
        return Err(refusals.remove(0).into());
    }
    Ok(uses)
}

fn client_table(clients: &[SchemaClient], names_queues: bool) -> Table {
    let names_tokens = clients.iter().any(|client| client.tokens.is_some());
    let names_applications = clients.iter().any(|client| client.application.is_some());
    let columns = [
        ("QUEUE", names_queues),
        ("CLIENT", true),
        ("APPLICATION", names_applications),
        ("TOKEN", names_tokens),
        ("ROLE", true),
        ("GROUP", true),
        ("VERSION", true),
        ("ACTIVE", names_queues),
        ("CONNECTED", true),
        ("LAST SEEN", true),
        ("READS", true),
    ];
    let mut overflow = vec![
        ("READS", Overflow::KeepStart(20)),
        ("CLIENT", Overflow::KeepStart(20)),
        ("APPLICATION", Overflow::KeepStart(20)),
        ("GROUP", Overflow::KeepStart(12)),
        ("LAST SEEN", Overflow::Hide),
        ("CLIENT", Overflow::KeepStart(12)),
    ];
    let shown = columns.iter().filter(|(_, is_shown)| *is_shown);
    let names: Vec<_> = shown.map(|(name, _)| *name).collect();
    overflow.retain(|(column, _)| names.contains(column));
    let mut table = Table::new(&names).with_overflow(&overflow);

    let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    for client in clients {
        let cells = [
            client.queue.clone(),
            client.client.clone(),
            or_dash(client.application.clone()),
            or_dash(client.tokens.as_ref().map(|tokens| tokens.join(", "))),
            client.role.clone(),
            or_dash(client.group.clone()),
            version_words(client),
            or_dash(client.active_version.map(|version| version.to_string())),
            if client.connected { "yes" } else { "no" }.to_owned(),
            client.last_seen.clone(),
            match &client.reads {
                Some(fields) => fields.join(", "),
                None if client.role == "consume" => "everything".to_owned(),
                None => "-".to_owned(),
            },
        ];
        let shown = cells.into_iter().zip(columns).filter(|(_, (_, is_shown))| *is_shown);
        table.row(shown.map(|(cell, _)| cell).collect());
    }
    table
}

fn version_words(client: &SchemaClient) -> String {
    match (client.version, &client.contract) {
        (Some(version), _) => version.to_string(),
        (None, Some(_)) => "unknown".to_owned(),
        (None, None) => "-".to_owned(),
    }
}
