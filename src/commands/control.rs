//! Code shared by `pause`, `resume` and `update` for queues, groups and lanes: the flag `--for`,
//! the request, and how pauses are shown.
//!
//! The commands themselves are in the `queue`, `group` and `lane` modules.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use qwerq::{Client, ErrorCode, Target};
use qwerq_codegen::routers::Routers;
use qwerq_proto::{duration, wire};
use qwerq_text::quantity::counted;
use qwerq_text::timestamp;

use super::router;
use crate::broker::setup::pipelined;
use crate::broker::{self, BrokerArgs, suggestion};
use crate::failure::Failure;
use crate::output::say;

#[derive(Debug, Args)]
pub(super) struct ForArgs {
    /// Resume automatically after this duration; otherwise the pause lasts until `resume`
    #[arg(long = "for", value_name = "DURATION", value_parser = length)]
    pub(super) length: Option<Duration>,
}

fn length(text: &str) -> Result<Duration, String> {
    match duration::parse(text)? {
        Duration::ZERO => {
            Err("it must be longer than 0; omit --for to pause until `resume`".to_owned())
        }
        length => Ok(length),
    }
}

/// The change that a command requests.
pub(super) enum Change {
    Pause(ForArgs),
    Resume,
    Update(Box<wire::OptionChanges>),
}

impl Change {
    async fn send(
        &self,
        client: &Client,
        target: Target,
    ) -> Result<wire::Controlled, qwerq::Error> {
        match self {
            Change::Pause(args) => client.pause(&target, args.length).await,
            Change::Resume => client.resume(&target).await,
            Change::Update(changes) => {
                client.update_own_options(&target, (**changes).clone()).await
            }
        }
    }

    /// Describes the state after the change, such as `resumed`.
    fn outcome(&self, reply: &wire::Controlled) -> String {
        match self {
            Change::Pause(_) => {
                let until_ms = reply.pause.as_ref().and_then(|pause| pause.until_ms);
                format!("paused {}", timestamp::until(until_ms))
            }
            Change::Resume => "resumed".to_owned(),
            Change::Update(_) => "updated".to_owned(),
        }
    }
}

fn target(queue: &str, group: Option<&str>, lane: Option<&str>) -> Target {
    let target = Target::queue(queue).group(group.unwrap_or_default());
    match lane {
        Some(lane) => target.lane(lane),
        None => target,
    }
}

/// Changes a queue, one of its groups, or a lane, and prints the resulting state.
/// For a pause or resume, `queue` may also name a router.
pub(super) async fn run(
    broker: &BrokerArgs,
    queue: &str,
    group: Option<&str>,
    lane: Option<&str>,
    change: Change,
) -> Result<(), Failure> {
    let client = &broker.connect().await?;
    let target = target(queue, group, lane);
    let reply = match change.send(client, target.clone()).await {
        Ok(reply) => reply,
        Err(error) => {
            if !matches!(change, Change::Update(_))
                && let Some(jobs) = router::instead_of_queue(client, queue, &error).await
            {
                return run_on_router(client, queue, &jobs, group, lane, &change).await;
            }
            return Err(failure(client, error, queue, group).await);
        }
    };
    if !matches!(change, Change::Update(_)) {
        router::warn_if_hidden(client, queue).await;
    }
    say(format!("{target} is {}", change.outcome(&reply)))?;
    reply.notes.iter().try_for_each(say)
}

/// Applies a change to every job type of a router, even if it fails for some.
pub(super) async fn run_on_router(
    client: &Client,
    name: &str,
    jobs: &Routers,
    group: Option<&str>,
    lane: Option<&str>,
    change: &Change,
) -> Result<(), Failure> {
    let requests = jobs.keys().map(|queue| change.send(client, target(queue, group, lane)));
    let mut replies = Vec::new();
    let mut errors = Vec::new();
    for (queue, reply) in jobs.keys().zip(pipelined(requests).await) {
        match reply {
            Ok(reply) => replies.push(reply),
            Err(error) => errors.push((queue.as_str(), error)),
        }
    }

    if let Some(reply) = replies.first() {
        let lane = lane.map(|lane| format!("lane {lane} of ")).unwrap_or_default();
        let group = group.map(|group| format!("group {group} of ")).unwrap_or_default();
        let count = counted(replies.len() as u64, "job type", "job types");
        say(format!("{lane}{group}router {name} is {} ({count})", change.outcome(reply)))?;
    }
    let notes: BTreeSet<&String> = replies.iter().flat_map(|reply| &reply.notes).collect();
    notes.into_iter().try_for_each(say)?;

    let failed: Vec<&str> = errors.iter().map(|(queue, _)| *queue).collect();
    let Some((queue, error)) = errors.into_iter().next() else { return Ok(()) };
    let failure = failure(client, error, queue, group).await;
    Err(failure.context(format!("it failed for {}", failed.join(", "))))
}

/// Converts the error of a flow control request, and suggests similar names for a missing group.
pub(super) async fn failure(
    client: &Client,
    error: qwerq::Error,
    queue: &str,
    group: Option<&str>,
) -> Failure {
    match (error.code(), group) {
        (Some(ErrorCode::GroupNotFound), Some(group)) => {
            // If the groups cannot be listed, the failure is left unchanged.
            let groups = client.queue_info(queue).await.map(|info| info.groups).unwrap_or_default();
            suggestion::of_group(broker::failure(error, Some(queue)), group, &groups)
        }
        _ => broker::failure(error, Some(queue)),
    }
}

/// Formats pauses as a table cell. `all` is the suffix for a pause of all groups, and `own` for a
/// pause of a single group.
pub(super) fn pauses_cell(pauses: &[wire::Pause], all: &str, own: &str) -> String {
    let cell = |pause: &wire::Pause| {
        format!(
            "{}{}",
            timestamp::until(pause.until_ms),
            if pause.group.is_empty() { all } else { own }
        )
    };
    list_cell(&pauses.iter().map(cell).collect::<Vec<_>>())
}

/// Formats a list as a table cell, or a dash if it is empty.
pub(super) fn list_cell(items: &[String]) -> String {
    if items.is_empty() { "-".to_owned() } else { items.join(", ") }
}
