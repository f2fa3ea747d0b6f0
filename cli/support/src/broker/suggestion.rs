//! Suggests similar names, or a router's job queues, when a queue is not found.
//!
//! clap handles mistyped commands and flags.

use clap::{ArgMatches, FromArgMatches};
use qwerq_proto::router;
use qwerq_proto::wire::QueueInfo;
use similar::get_close_matches;

use crate::broker::{self, BrokerArgs};
use crate::failure::Failure;

/// Maximum number of names to suggest.
const NAMES_MAX: usize = 3;

/// Minimum similarity, from 0 to 1. One letter in four may differ.
const SIMILARITY_MIN: f32 = 0.75;

/// Adds similar names or a router's job queues to a failure about a missing queue. `matches` holds
/// the arguments of the failed command.
pub fn add_to(failure: Failure, matches: &ArgMatches) -> Failure {
    let Some(missing) = failure.missing_queue().map(str::to_owned) else {
        return failure;
    };
    // If the queues cannot be listed, the failure is left unchanged.
    let queues = queues(matches).unwrap_or_default();
    let names: Vec<String> = queues.iter().map(|queue| queue.name.clone()).collect();
    if names.contains(&missing) {
        return failure;
    }

    let jobs: Vec<String> = queues
        .into_iter()
        .filter(|queue| router::name_of(queue) == Some(missing.as_str()))
        .map(|queue| queue.name)
        .collect();
    if !jobs.is_empty() {
        // Drop the broker's advice to create the queue, which would hide the router.
        let failure = failure.reworded(|text| {
            text.split_once("; create it ").map_or(text, |(cause, _)| cause).to_owned()
        });
        return of_router(failure, &missing, &jobs);
    }

    match similar_names(&missing, &names) {
        Some(similar_names) => failure.context(format!("did you mean {similar_names}?")),
        None => failure,
    }
}

/// Points a failure about the missing queue `name` to the job queues of the router with that name.
pub fn of_router(failure: Failure, name: &str, jobs: &[String]) -> Failure {
    let mut list = jobs[..jobs.len().min(NAMES_MAX)].join(", ");
    if jobs.len() > NAMES_MAX {
        list.push_str(&format!(", ...; `qwer-q queue info {name}` lists them all"));
    }
    failure.next_step(format!("`{name}` is a job router; use one of its job queues: {list}"))
}

/// Adds similar names from `groups` to a failure about a missing group.
pub fn of_group(failure: Failure, missing: &str, groups: &[qwerq::GroupInfo]) -> Failure {
    let names: Vec<String> = groups.iter().map(|group| group.name.clone()).collect();
    match similar_names(missing, &names) {
        Some(similar) => failure.context(format!("did you mean {similar}?")),
        None => failure,
    }
}

/// The failure for a group that is not among the `groups` of its queue.
pub fn no_group(queue: &str, missing: &str, groups: &[qwerq::GroupInfo]) -> Failure {
    let failure = Failure::failed(format!(
        "group-not-found: the queue {queue} has no consumer group {missing}"
    ));
    of_group(
        failure.next_step(format!("`qwer-q group list -q {queue}` shows its groups")),
        missing,
        groups,
    )
}

fn queues(matches: &ArgMatches) -> Option<Vec<QueueInfo>> {
    let command = deepest(matches);
    command.try_contains_id("auth_token").ok()?;
    let broker = BrokerArgs::from_arg_matches(command).ok()?;
    let listed = broker::block_on(async { Ok(broker.connect().await?.list_queues().await?) });
    listed.ok()
}

/// The matches of the subcommand that was run, which has the flags.
fn deepest(matches: &ArgMatches) -> &ArgMatches {
    matches.subcommand().map_or(matches, |(_, inner)| deepest(inner))
}

/// Returns a formatted list of the `names` that resemble `missing`, if any.
pub fn similar_names(missing: &str, names: &[String]) -> Option<String> {
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let close = get_close_matches(missing, &names, NAMES_MAX, SIMILARITY_MIN);
    (!close.is_empty()).then(|| close.join(" or "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_similar_names_are_suggested() {
        let names = ["orders", "orders.dlq", "mails", "invoices"].map(str::to_owned);
        assert_eq!(similar_names("ordrs", &names).as_deref(), Some("orders"));
        assert_eq!(similar_names("Invoice", &names).as_deref(), Some("invoices"));
        assert_eq!(similar_names("payments", &names), None);
        assert_eq!(similar_names("orders", &[]), None);
    }
}
