//! `qwer-q schedule create` and `update`, which have the same flags.

use std::path::PathBuf;

use clap::Args;
use qwerq::Client;
use qwerq_proto::{duration, wire};

use super::{NameArgs, view};
use crate::broker::contract::JsonContract;
use crate::broker::{self, BrokerArgs, valid_name};
use crate::commands::new_queue::NewQueue;
use crate::failure::Failure;
use crate::input::message_option::{parse_lane, parse_priority};
use crate::input::payload::{Bytes, parse_header, parse_hex, read_raw};
use crate::input::text;
use crate::output;

#[derive(Debug, Args)]
pub(super) struct CreateArgs {
    #[command(flatten)]
    settings: Settings,
    #[command(flatten)]
    schedule: NameArgs,
}

#[derive(Debug, Args)]
pub(super) struct UpdateArgs {
    #[command(flatten)]
    settings: Settings,
    /// Name of the schedule
    #[arg(value_name = "SCHEDULE", value_parser = valid_name, required_unless_present = "all")]
    name: Option<String>,
    /// Queue or stream
    #[arg(short, long, value_name = "QUEUE", value_parser = valid_name, required_unless_present = "all")]
    queue: Option<String>,
    /// Restart every schedule that is stalled because the clock was set back; -q limits this to one
    /// queue
    #[arg(long, conflicts_with_all = ["name", "Settings"])]
    all: bool,
    /// Print one JSON object for each schedule
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

#[derive(Debug, Args)]
struct Settings {
    /// Cron expression: minute, hour, day of the month, month and day of the week, such as '0 3 * *
    /// MON-FRI'; or a name such as @daily
    #[arg(long, value_name = "EXPRESSION", conflicts_with = "every")]
    cron: Option<String>,
    /// Run at this interval, counted from now; at least 1s
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_ms)]
    every: Option<u64>,
    /// Time zone, such as Europe/Berlin [default: UTC]
    #[arg(long, value_name = "ZONE")]
    tz: Option<String>,
    /// How to handle several overdue runs: `last` publishes the newest, and waits until the
    /// previous message is settled; `all` publishes each, at most 1,000 [default: last]
    #[arg(long, value_name = "last|all", value_parser = ["last", "all"], hide_possible_values = true)]
    missed: Option<String>,
    /// Delay each run by a fixed offset below this duration. The offset is derived from the name,
    /// which spreads out schedules with the same timing [default: 0]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_ms)]
    jitter: Option<u64>,
    /// The message: JSON if the queue has a contract, otherwise plain text
    #[arg(long, value_name = "TEXT", group = "source", value_parser = text::argument)]
    body: Option<String>,
    /// The message: bytes in hexadecimal, sent unchanged; '' is an empty payload
    #[arg(long, value_name = "HEX", group = "source", value_parser = parse_hex)]
    hex: Option<Bytes>,
    /// The message: a file's bytes, sent unchanged
    #[arg(long, value_name = "FILE", group = "source")]
    raw: Option<PathBuf>,
    /// Header of the message; can be repeated. Replaces all existing headers
    #[arg(short = 'H', long = "header", value_name = "NAME=VALUE", value_parser = parse_header)]
    headers: Vec<(String, String)>,
    /// Remove all headers from the message
    #[arg(long, conflicts_with = "headers")]
    no_headers: bool,
    /// Ordering key of the message; '' lets runs overlap [default: the name of the schedule]
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// Lane of the message, such as a tenant
    #[arg(long, value_name = "LANE", value_parser = parse_lane)]
    lane: Option<String>,
    /// Priority of the message, from 0 to 9; a higher one is delivered first [default: 4]
    #[arg(long, value_name = "N", value_parser = parse_priority)]
    priority: Option<u8>,
    /// Expire the message if it is not consumed this long after its scheduled time [default: the
    /// queue's message_ttl]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_ms)]
    ttl: Option<u64>,
}

pub(super) async fn create(CreateArgs { settings, schedule }: CreateArgs) -> Result<(), Failure> {
    let client = schedule.broker.connect().await?;
    let new_queue = NewQueue::lookup(&client, &schedule.queue).await;
    let info = client
        .create_schedule(&request(&client, &settings, &schedule).await?)
        .await
        .map_err(|error| schedule.failure(error))?;
    if let Some(new_queue) = new_queue {
        new_queue.report(&client).await;
    }
    warn(&info);
    view::report(schedule.json, &info, "is ready")
}

pub(super) async fn update(
    UpdateArgs { settings, name, queue, all, json, broker }: UpdateArgs,
) -> Result<(), Failure> {
    let client = broker.connect().await?;
    if all {
        return restart_stalled(&client, queue.as_deref(), json).await;
    }
    let (name, queue) = name.zip(queue).expect("both are required without --all");
    let schedule = NameArgs { name, queue, json, broker };
    let info = client
        .update_schedule(&request(&client, &settings, &schedule).await?)
        .await
        .map_err(|error| schedule.failure(error))?;
    warn(&info);
    view::report(json, &info, "is updated")
}

/// Restarts each schedule that is stalled because the clock was set back. A refusal does not stop
/// the others.
async fn restart_stalled(client: &Client, queue: Option<&str>, json: bool) -> Result<(), Failure> {
    let mut waiting =
        client.list_schedules(queue).await.map_err(|error| broker::failure(error, queue))?;
    waiting.retain(|info| info.cause == "clock-set-back");
    if waiting.is_empty() {
        output::note("no schedule is stalled by a clock that was set back, so nothing is changed");
    }

    let mut refused = 0;
    for wire::ScheduleInfo { queue, name, .. } in &waiting {
        let set = wire::ScheduleSet {
            queue: queue.clone(),
            name: name.clone(),
            ..wire::ScheduleSet::default()
        };
        match client.update_schedule(&set).await {
            Ok(info) => view::report(json, &info, "is restarted")?,
            Err(error @ qwerq::Error::Refused(_)) => {
                output::note(format!(
                    "schedule {name} of {queue} still waits: {}",
                    broker::failure(error, Some(queue)).sentence()
                ));
                refused += 1;
            }
            Err(error) => return Err(broker::failure(error, Some(queue))),
        }
    }

    match refused {
        0 => Ok(()),
        _ => Err(Failure::failed(format!(
            "the broker has refused {refused} of {} updates",
            waiting.len()
        ))
        .next_step("remove the causes above, and run the command again")),
    }
}

fn warn(info: &wire::ScheduleInfo) {
    if !info.warning.is_empty() {
        output::note(format!("warning: {}", info.warning));
    }
}

async fn request(
    client: &Client,
    args: &Settings,
    schedule: &NameArgs,
) -> Result<wire::ScheduleSet, Failure> {
    let payload = match (&args.body, &args.hex, &args.raw) {
        (Some(text), ..) => {
            Some(match JsonContract::fetch(client, &schedule.queue, None).await? {
                Some(contract) => contract.encode(text).map_err(Failure::failed)?,
                None => text.as_bytes().to_vec(),
            })
        }
        (_, Some(bytes), _) => Some(bytes.0.clone()),
        (.., path) => path.as_deref().map(read_raw).transpose()?,
    };
    Ok(wire::ScheduleSet {
        queue: schedule.queue.clone(),
        name: schedule.name.clone(),
        cron: args.cron.clone(),
        every_ms: args.every,
        tz: args.tz.clone(),
        missed: args.missed.clone(),
        jitter_ms: args.jitter,
        payload: payload.map(Into::into),
        headers: args
            .headers
            .iter()
            .map(|(name, value)| wire::Header { name: name.clone(), value: value.clone() })
            .collect(),
        replaces_headers: args.no_headers,
        ordering_key: args.key.clone(),
        lane: args.lane.clone(),
        priority: args.priority.map(u32::from),
        ttl_ms: args.ttl,
        from_code: false,
        ..wire::ScheduleSet::default()
    })
}
