//! `qwer-q queue info` for a job router: its total counts, and a row for each job type.

use std::collections::BTreeSet;

use qwerq::{Client, QueueInfo};
use qwerq_codegen::routers::Routers;
use qwerq_json::Queue;
use qwerq_proto::name::DLQ_SUFFIX;
use qwerq_proto::queue_option;
use serde_json::json;

use super::view;
use crate::failure::Failure;
use crate::output::Output;
use crate::output::table::Table;

pub(super) async fn print(
    client: &Client,
    name: &str,
    jobs: &Routers,
    is_json: bool,
) -> Result<(), Failure> {
    let mut queues = client.list_queues_with_controls().await?;
    let infos = || queues.iter().map(|(info, _)| info);
    // The list omits queues without the `look` permission. Report that instead of partial totals.
    if let Some(hidden) = jobs.keys().find(|job| infos().all(|info| info.name != **job)) {
        client.queue_info(hidden).await?;
    }

    let dead_letter_queues: BTreeSet<String> =
        infos().filter(|info| jobs.contains_key(&info.name)).map(dead_letter_queue).collect();
    let dead =
        infos().filter(|info| dead_letter_queues.contains(&info.name)).map(|info| info.depth).sum();
    queues.retain(|(info, _)| jobs.contains_key(&info.name));

    let sum = |count: fn(&QueueInfo) -> u64| queues.iter().map(|(info, _)| count(info)).sum();
    // Each count has a name in text and a key in JSON, the same as for a single queue.
    let counts: [(&str, &str, u64); 6] = [
        ("backlog", "depth", sum(|info| info.depth)),
        ("ready", "ready", sum(|info| info.ready)),
        ("delayed", "delayed", sum(|info| info.delayed)),
        ("retrying", "backing_off", sum(|info| info.backing_off)),
        ("in_flight", "in_flight", sum(|info| info.in_flight)),
        ("dead", "dead", dead),
    ];
    let paused = queues.iter().filter(|(_, controls)| controls.pause.is_some()).count();
    let service = jobs.values().next().cloned().unwrap_or_default();

    let mut output = Output::stdout();
    if is_json {
        let mut object =
            json!({"router": name, "service": service, "paused": paused == queues.len()});
        for (_, key, count) in counts {
            object[key] = count.into();
        }
        let jobs = queues.into_iter().map(|(info, controls)| json!(Queue::new(info, controls)));
        object["jobs"] = jobs.collect();
        output.json(&object)?;
        return output.flush();
    }

    let mut table = Table::new(&["FACT", "VALUE"]);
    let paused = match paused {
        0 => "no".to_owned(),
        count => format!("{count} of {} job types", queues.len()),
    };
    let facts = [("router", name.to_owned()), ("service", service), ("paused", paused)];
    let owners: BTreeSet<&str> =
        queues.iter().map(|(info, _)| info.owner.as_str()).filter(|it| !it.is_empty()).collect();
    let owner = (!owners.is_empty()).then(|| ("owner", Vec::from_iter(owners).join(", ")));
    for (fact, value) in facts
        .into_iter()
        .chain(owner)
        .chain(counts.map(|(fact, _, count)| (fact, count.to_string())))
    {
        table.row(vec![fact.to_owned(), value]);
    }

    table.print(&mut output)?;
    output.line("")?;
    view::table(&queues).print(&mut output)?;
    output.flush()
}

fn dead_letter_queue(info: &QueueInfo) -> String {
    let named = info.options.as_ref().and_then(queue_option::dead_letter_queue);
    named.map_or_else(|| format!("{}{DLQ_SUFFIX}", info.name), str::to_owned)
}
