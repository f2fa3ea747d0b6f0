//! `qwer-q message list --by-error` and `message retry --all`: the failed messages of a queue, or
//! of all job types of a router.

use qwerq::{Client, Error, ErrorCode};
use qwerq_json::{RetryingKind, RetryingKinds};
use qwerq_proto::wire;
use qwerq_text::quantity::{count, counted};
use serde_json::json;

use super::{change, explained, view};
use crate::broker::BrokerArgs;
use crate::commands::router::{self, RouterArgs};
use crate::failure::Failure;
use crate::input::queue_arg::QueueAndGroupArgs;
use crate::input::time;
use crate::output::{self, Output, with_field};

/// Maximum number of error kinds in the text output.
const SHOWN_MAX: usize = 20;

/// The outcome of a request for each queue that a name covers.
struct Replies<T> {
    is_router: bool,
    done: Vec<(String, T)>,
    /// The first failure. The other job types of a router are still served.
    failure: Option<Failure>,
}

/// Sends a request for the queue, or for each job type if the name is that of a router.
async fn for_each_queue<T>(
    client: &Client,
    target: &QueueAndGroupArgs,
    router_args: &RouterArgs,
    request: impl AsyncFn(&str) -> Result<T, Error>,
) -> Result<Replies<T>, Failure> {
    let name = &target.queue;
    let jobs = if router_args.is_router {
        router::jobs(client, name).await?
    } else {
        match request(name).await {
            Ok(reply) => {
                router::warn_if_hidden(client, name).await;
                let done = vec![(name.clone(), reply)];
                return Ok(Replies { is_router: false, done, failure: None });
            }
            Err(error) => match router::instead_of_queue(client, name, &error).await {
                Some(jobs) => jobs,
                None => return explained(Err(error), client, target).await,
            },
        }
    };

    let mut replies = Replies { is_router: true, done: Vec::new(), failure: None };
    let mut without_group = None;
    for queue in jobs.into_keys() {
        let outcome = request(&queue).await;
        let is_skipped = match &outcome {
            Ok(_) => false,
            Err(error) => lacks_group(client, &queue, error).await,
        };
        let job = QueueAndGroupArgs { queue, group: target.group.clone() };
        match explained(outcome, client, &job).await {
            Ok(reply) => replies.done.push((job.queue, reply)),
            Err(failure) if is_skipped => without_group = without_group.or(Some(failure)),
            Err(failure) => replies.failure = replies.failure.or(Some(failure)),
        }
    }

    // If no job type has the group, its name is probably misspelled.
    if replies.done.is_empty()
        && let Some(failure) = replies.failure.take().or(without_group)
    {
        return Err(failure);
    }
    Ok(replies)
}

/// Whether a request has failed because no worker of the group has ever handled this job type.
async fn lacks_group(client: &Client, queue: &str, error: &Error) -> bool {
    match error.code() {
        Some(ErrorCode::GroupNotFound) => true,
        Some(ErrorCode::GroupRequired) => {
            client.queue_info(queue).await.is_ok_and(|info| info.groups.is_empty())
        }
        _ => false,
    }
}

pub(super) async fn retry_all(
    client: &Client,
    target: &QueueAndGroupArgs,
    router_args: &RouterArgs,
    json: bool,
) -> Result<(), Failure> {
    let group = target.group.as_deref().unwrap_or_default();
    let request = async |queue: &str| client.retry_all_messages(queue, group).await;
    let Replies { done, failure, .. } =
        for_each_queue(client, target, router_args, request).await?;

    let retried: u64 = done.iter().map(|(_, retried)| retried).sum();
    let notes = match done.iter().find(|(_, retried)| *retried > 0) {
        Some((queue, _)) => change::obstacles(client, queue, group, None).await,
        None => Vec::new(),
    };

    let mut output = Output::stdout();
    let name = &target.queue;
    if json {
        output.json(&json!({"action": "retry", "retried": retried, "notes": notes}))?;
    } else if retried == 0 {
        output.line(format!("no message of {name} is in backoff"))?;
    } else {
        let verb = if retried == 1 { "is" } else { "are" };
        let messages = counted(retried, "message", "messages");
        output.line(format!("{messages} of {name} {verb} due now"))?;
        notes.iter().try_for_each(|note| output.line(note))?;
    }
    output.flush()?;
    failure.map_or(Ok(()), Err)
}

pub(super) async fn list_by_error(
    client: &Client,
    target: &QueueAndGroupArgs,
    router_args: &RouterArgs,
    broker_args: &BrokerArgs,
    json: bool,
) -> Result<(), Failure> {
    let request =
        async |queue: &str| client.retrying_by_error(queue, target.group.as_deref()).await;
    let Replies { is_router, done, failure } =
        for_each_queue(client, target, router_args, request).await?;

    let mut others: u64 = done.iter().map(|(_, reply)| reply.others).sum();
    let unknown: u64 = done.iter().map(|(_, reply)| reply.unknown).sum();
    let mut kinds = Vec::new();
    for (queue, reply) in done {
        kinds.extend(reply.kinds.into_iter().map(|kind| (queue.clone(), kind)));
    }
    kinds.sort_by_key(|(_, kind)| std::cmp::Reverse(kind.count));

    let mut output = Output::stdout();
    if json {
        for (queue, kind) in kinds {
            output.json(&with_field(&RetryingKind::from(kind), "queue", queue))?;
        }
        if unknown > 0 {
            output.json(&json!({"how": "unknown", "error": null, "count": unknown}))?;
        }
        if others > 0 {
            output::note(format!("{others} more messages have rarer errors"));
        }
    } else {
        others += kinds.iter().skip(SHOWN_MAX).map(|(_, kind)| kind.count).sum::<u64>();
        for (queue, kind) in kinds.iter().take(SHOWN_MAX) {
            output.line(sentence(kind, is_router.then_some(queue)))?;
            view::print_stack(&mut output, &kind.stack)?;
            let show = format!("qwer-q message show {queue} -g {} --seq {}", kind.group, kind.seq);
            output.line(format!("    {}", broker_args.for_same_broker(&show)))?;
        }
        if others > 0 {
            output.line(format!("{} x rarer errors", count(others)))?;
        }
        if unknown > 0 {
            output.line(format!("{} x {}", count(unknown), RetryingKinds::UNKNOWN_ERROR))?;
        }
        if kinds.is_empty() && unknown == 0 {
            output.line("no retrying messages")?;
        }
    }
    output.flush()?;
    failure.map_or(Ok(()), Err)
}

/// Formats a kind of error, such as `212 x partner answered 502, 15:59 to 17:54 UTC`.
fn sentence(kind: &wire::RetryingKind, job_type: Option<&String>) -> String {
    let error = RetryingKind::describe(kind);
    let place = job_type.map(|queue| format!(" in {queue}")).unwrap_or_default();
    let first = time::to_the_minute(kind.first_ms);
    let last = time::to_the_minute(kind.last_ms);
    format!("{} x {error}{place}, {first} to {last} UTC", count(kind.count))
}
