//! `qwer-q lane list`.

use clap::Args;
use qwerq_json::Lane;
use qwerq_proto::controls::{lane_name, summary};
use qwerq_proto::wire::Lanes;

use crate::broker::{BrokerArgs, RevealArg};
use crate::commands::control::{self, list_cell, pauses_cell};
use crate::failure::Failure;
use crate::input::queue_arg::{QueueAndGroupArgs, group_help};
use crate::output::table::{Overflow, Table, age};
use crate::output::{Output, with_field};

#[derive(Debug, Args)]
#[command(mut_arg(
    "group",
    group_help("Count only for this consumer group instead of all groups")
))]
pub(super) struct ListArgs {
    #[command(flatten)]
    target: QueueAndGroupArgs,
    /// Number of lanes to show, largest first; at most 1000
    #[arg(short = 'n', long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    limit: u32,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    reveal: RevealArg,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: ListArgs) -> Result<(), Failure> {
    let client = args.broker.connect_with(args.reveal).await?;
    let group = args.target.group.as_deref();
    let lanes = match client.list_lanes(&args.target.queue, group, args.limit).await {
        Ok(lanes) => lanes,
        Err(error) => return Err(control::failure(&client, error, &args.target.queue, group).await),
    };
    let mut output = Output::stdout();
    if args.json {
        for lane in &lanes.lanes {
            output.json(&with_field(&Lane::from(lane.clone()), "total_lanes", lanes.total))?;
        }
    } else {
        table(&lanes).print(&mut output)?;
        output.line("")?;
        output.line(footer(&lanes))?;
        for note in &lanes.notes {
            output.line(note)?;
        }
    }
    output.flush()
}

fn table(lanes: &Lanes) -> Table {
    let overflow = [
        ("LANE", Overflow::KeepStart(24)),
        ("LIMITS", Overflow::KeepStart(16)),
        ("PAUSED", Overflow::KeepStart(12)),
        ("LANE", Overflow::KeepStart(12)),
    ];
    let mut table = Table::new(&["LANE", ">WAITING", ">IN FLIGHT", ">OLDEST", "PAUSED", "LIMITS"])
        .with_overflow(&overflow);
    for lane in &lanes.lanes {
        table.row(vec![
            lane_name(&lane.name).into_owned(),
            lane.waiting.to_string(),
            lane.in_flight.to_string(),
            lane.oldest_age_ms.map_or_else(|| "-".to_owned(), age),
            pauses_cell(&lane.pauses, "", &format!(" (-g {})", lanes.group)),
            list_cell(&summary(&lane.options.clone().unwrap_or_default(), &lane.own_options)),
        ]);
    }
    table
}

fn footer(lanes: &Lanes) -> String {
    let shown = lanes.lanes.len() as u64;
    let total = lanes.total;
    let part = if shown < total { format!("{shown} of ") } else { String::new() };
    let group =
        if lanes.group.is_empty() { String::new() } else { format!(" for group {}", lanes.group) };
    format!("{part}{total} {}{group}", if total == 1 { "lane" } else { "lanes" })
}
