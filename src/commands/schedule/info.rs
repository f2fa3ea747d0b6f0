//! `qwer-q schedule info`.

use clap::Args;
use qwerq_json::Schedule;
use qwerq_proto::duration;
use qwerq_proto::wire::{PublishItem, ScheduleInfo, ScheduleTime};
use serde_json::{Value, json};

use super::{NameArgs, view};
use crate::broker::RevealArg;
use crate::broker::contract::JsonContract;
use crate::failure::Failure;
use crate::output::Output;
use crate::output::table::Table;

#[derive(Debug, Args)]
pub(super) struct InfoArgs {
    #[command(flatten)]
    reveal: RevealArg,
    #[command(flatten)]
    schedule: NameArgs,
}

pub(super) async fn run(InfoArgs { reveal, schedule: args }: &InfoArgs) -> Result<(), Failure> {
    let client = args.broker.connect_with(*reveal).await?;
    let mut info =
        client.schedule_info(&args.queue, &args.name).await.map_err(|error| args.failure(error))?;
    let contract = JsonContract::fetch(&client, &args.queue, None).await?;
    let mut output = Output::stdout();
    if args.json {
        output.json(&Schedule::new(info, contract.as_ref().map(JsonContract::descriptor)))?;
    } else {
        let message = info.message.take().unwrap_or_default();
        let body = contract
            .and_then(|contract| contract.decode(&message.payload).ok())
            .map(|body| json!(body));
        let mut table = Table::new(&["FACT", "VALUE"]);
        let facts = facts(&info).into_iter().chain(message_facts(&message, body));
        for (name, value) in facts.filter(|(_, value)| !value.is_empty()) {
            table.row(vec![name.to_owned(), value]);
        }
        table.print(&mut output)?;
    }
    output.flush()
}

/// Returns the detail rows. The caller omits those with an empty value.
fn facts(info: &ScheduleInfo) -> Vec<(&'static str, String)> {
    let local = |time: &Option<ScheduleTime>| {
        time.as_ref().map(|time| time.local.clone()).unwrap_or_default()
    };
    let last_run = info.last_run.as_ref();
    let last_run = last_run.map(|run| {
        format!(
            "{}, published at {}, position {}",
            local(&run.scheduled_for),
            local(&run.published_at),
            run.seq
        )
    });
    let counted =
        |count: u64, why: &str| if count == 0 { String::new() } else { format!("{count} {why}") };
    let mut facts = vec![
        ("name", info.name.clone()),
        ("queue", info.queue.clone()),
        ("times", view::times(info)),
        ("warning", info.warning.clone()),
        ("tz", info.tz.clone()),
        ("missed", info.missed.clone()),
        (
            "jitter",
            if info.jitter_ms == 0 { String::new() } else { duration::format_ms(info.jitter_ms) },
        ),
        ("state", view::state(info).to_owned()),
        ("cause", info.cause_text.clone()),
        ("waiting", counted(info.waiting, "due and not published yet")),
    ];
    facts.extend(
        info.next
            .iter()
            .enumerate()
            .map(|(at, time)| (if at == 0 { "next" } else { "" }, time.local.clone())),
    );
    facts.extend([
        ("last_run", last_run.unwrap_or_else(|| "never".to_owned())),
        ("runs", info.runs.to_string()),
        ("missed_times", view::missed(info).to_string()),
        (
            "",
            counted(info.missed_down, "because the broker was down, or the clock was set forward"),
        ),
        ("", counted(info.missed_refused, "because the queue refused the message")),
        ("", counted(info.missed_unsettled, "because no group had settled the previous message")),
        ("dropped", counted(info.dropped, "by a pause or an update")),
    ]);
    facts
}

fn message_facts(message: &PublishItem, body: Option<Value>) -> Vec<(&'static str, String)> {
    let raw = || {
        String::from_utf8(message.payload.to_vec())
            .unwrap_or_else(|_| format!("{} bytes", message.payload.len()))
    };
    let mut facts = vec![
        ("body", body.map_or_else(raw, |body| body.to_string())),
        ("key", message.ordering_key.clone()),
        ("lane", message.lane.clone()),
        ("priority", message.priority.map(|priority| priority.to_string()).unwrap_or_default()),
        ("ttl", message.ttl_ms.map(duration::format_ms).unwrap_or_default()),
    ];
    facts.extend(
        message
            .headers
            .iter()
            .map(|header| ("header", format!("{}={}", header.name, header.value))),
    );
    facts
}
