//! Text output for queues: the list table and the detail view.

use qwerq::{QueueInfo, SchemaVersion};
use qwerq_proto::size;
use qwerq_proto::wire::{CallStats, Controls, RecordsInfo};
use qwerq_text::timestamp;

use crate::commands::{control, group};
use crate::failure::Failure;
use crate::input::{queue_option, time};
use crate::output::Output;
use crate::output::table::{Overflow, Table, age};

/// Formats queues as a table. It has a column for stored messages only if there is a stream, and
/// one for pauses only if a queue is paused.
pub(crate) fn table(queues: &[(QueueInfo, Controls)]) -> Table {
    let mut overflow = vec![
        ("CONTRACT", Overflow::KeepEnd(16)),
        ("BYTES", Overflow::Hide),
        ("DELAYED", Overflow::Hide),
        ("QUEUE", Overflow::KeepStart(20)),
        ("GROUPS", Overflow::Hide),
        ("MODE", Overflow::Hide),
        ("CONTRACT", Overflow::Hide),
    ];
    let mut columns = vec![
        "QUEUE",
        "MODE",
        ">BACKLOG",
        ">BYTES",
        ">IN FLIGHT",
        ">DELAYED",
        ">GROUPS",
        "CONTRACT",
        ">CONSUMERS",
        ">OLDEST WAIT",
    ];
    let has_streams = queues.iter().any(|(queue, _)| is_stream(queue));
    let has_pauses = queues.iter().any(|(_, controls)| controls.pause.is_some());
    if has_streams {
        columns.push(">STORED");
        overflow.insert(2, ("STORED", Overflow::Hide));
    }
    columns.extend(has_pauses.then_some("PAUSED"));

    let mut table = Table::new(&columns).with_overflow(&overflow);
    for (queue, controls) in queues {
        let mode = queue.options.as_ref().and_then(|options| options.mode.clone());
        let mut cells = vec![
            queue.name.clone(),
            mode.unwrap_or_default(),
            backlog(queue).to_string(),
            queue.bytes.to_string(),
            queue.in_flight.to_string(),
            queue.delayed.to_string(),
            queue.groups.len().to_string(),
            queue.contract.as_ref().map(contract_words).unwrap_or_else(|| "-".to_owned()),
            consumers(queue).to_string(),
            queue.oldest_wait_ms.map_or_else(|| "-".to_owned(), age),
        ];
        cells.extend(has_streams.then(|| queue.depth.to_string()));
        cells.extend(has_pauses.then(|| control::pauses_cell(controls.pause.as_slice(), "", "")));
        table.row(cells);
    }
    table
}

fn is_stream(queue: &QueueInfo) -> bool {
    queue.options.as_ref().is_some_and(|options| options.mode() == "stream")
}

/// Returns the number of unsettled messages. A stream also stores settled ones, so its backlog is
/// that of its slowest group.
fn backlog(queue: &QueueInfo) -> u64 {
    if is_stream(queue) {
        queue.groups.iter().map(|group| group.lag).max().unwrap_or(0)
    } else {
        queue.depth
    }
}

/// Prints a queue's details and options, then its groups.
pub(crate) fn print(
    queue: &QueueInfo,
    controls: &Controls,
    output: &mut Output,
) -> Result<(), Failure> {
    let with_result = |version: &SchemaVersion| match version.result_type.as_str() {
        "" => contract_words(version),
        result => format!("{}, with the result {result}", contract_words(version)),
    };
    let contract = queue.contract.as_ref().map_or_else(|| "none".to_owned(), with_result);
    let mut facts = vec![
        ("queue", queue.name.clone()),
        ("contract", contract),
        ("created_at", timestamp::format_ms(queue.created_at_ms)),
        (
            "paused",
            controls
                .pause
                .as_ref()
                .map_or_else(|| "no".to_owned(), |pause| timestamp::until(pause.until_ms)),
        ),
        ("backlog", backlog(queue).to_string()),
        ("bytes", size::format(queue.bytes)),
        ("ready", queue.ready.to_string()),
        ("delayed", queue.delayed.to_string()),
        ("retrying", queue.backing_off.to_string()),
        ("in_flight", queue.in_flight.to_string()),
        ("consumers", consumers(queue).to_string()),
        ("oldest_wait", queue.oldest_wait_ms.map_or_else(|| "-".to_owned(), age)),
        ("first_position", queue.first_seq.to_string()),
        ("next_position", queue.next_seq.to_string()),
    ];
    if is_stream(queue) {
        facts.insert(5, ("stored", queue.depth.to_string()));
    }
    facts.extend(queue.keys_last_ms.map(|ms| ("keys_last", age(ms))));
    if !queue.owner.is_empty() {
        facts.insert(1, ("owner", queue.owner.clone()));
    }

    let mut table = Table::new(&["FACT", "VALUE"]);
    let unmatched = (queue.unmatched > 0).then(|| {
        ("unmatched", format!("{} ({} dropped)", queue.unmatched, queue.unmatched_dropped))
    });
    for (name, value) in
        facts.into_iter().chain(unmatched).chain(queue.records.into_iter().flat_map(records))
    {
        table.row(vec![name.to_owned(), value]);
    }

    for (name, value) in controls.calls.iter().flat_map(calls) {
        table.row(vec![name, value]);
    }
    for (name, value) in queue.options.as_ref().map(queue_option::shown).unwrap_or_default() {
        table.row(vec![name, value]);
    }
    table.print(output)?;
    if queue.groups.is_empty() {
        return Ok(());
    }
    output.line("")?;
    group::table(&group::all(queue, controls)).print(output)
}

/// Returns the rows about a queue's calls.
fn calls(calls: &CallStats) -> Vec<(String, String)> {
    let total: u64 = calls.outcomes.iter().map(|it| it.count).sum();
    let mut rows = vec![
        ("responders".to_owned(), calls.responders.to_string()),
        ("calls".to_owned(), total.to_string()),
    ];
    for it in &calls.outcomes {
        rows.push((format!("calls_{}", it.outcome.replace('-', "_")), it.count.to_string()));
    }
    if let (Some(p50), Some(p99), Some(max)) = (calls.p50_ms, calls.p99_ms, calls.max_ms) {
        let durations = format!("p50 <= {p50} ms, p99 <= {p99} ms, max {max} ms");
        rows.push(("call_duration".to_owned(), durations));
    }
    rows
}

/// Returns the rows about a queue's records of finished messages.
fn records(records: RecordsInfo) -> impl Iterator<Item = (&'static str, String)> {
    let reach = |ms| format!("{} ({} ago)", timestamp::format_ms(ms), age(time::ms_since(ms)));
    let facts = [
        ("records", records.count.to_string()),
        ("records_bytes", size::format(records.bytes)),
        ("records_since", records.oldest_ms.map_or_else(|| "-".to_owned(), reach)),
    ];
    facts
        .into_iter()
        .chain((records.missed > 0).then(|| ("records_missed", records.missed.to_string())))
}

/// The consumers of all its groups.
fn consumers(queue: &QueueInfo) -> u64 {
    queue.groups.iter().map(|group| u64::from(group.consumers)).sum()
}

fn contract_words(version: &SchemaVersion) -> String {
    format!("{} v{}", version.message_type, version.version)
}
