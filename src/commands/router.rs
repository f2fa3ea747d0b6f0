//! Resolves the name of a job router, for the commands that accept one in place of a queue.

use clap::Args;
use qwerq::{Client, ErrorCode};
use qwerq_codegen::routers::Routers;
use qwerq_proto::router;

use super::r#gen::routers;
use crate::failure::Failure;
use crate::output;

#[derive(Debug, Args)]
pub(super) struct RouterArgs {
    /// Treat the name as a job router, even if a queue has the same name
    #[arg(long = "router")]
    pub(super) is_router: bool,
}

/// Returns the router's job types that the token can see. Fails if there are none.
pub(super) async fn jobs(client: &Client, name: &str) -> Result<Routers, Failure> {
    let mut jobs = routers::of_broker(&client.list_schemas().await?);
    jobs.retain(|queue, _| router::split(queue).is_some_and(|(router, _)| router == name));
    if jobs.is_empty() {
        let failure = Failure::failed(format!("there is no router `{name}`"));
        return Err(
            failure.next_step("declare it with `jobs` in qwerq.toml, and run `qwer-q apply`")
        );
    }
    Ok(jobs)
}

/// Returns the job types if a request for the queue `name` failed because that is a router's name.
pub(super) async fn instead_of_queue(
    client: &Client,
    name: &str,
    error: &qwerq::Error,
) -> Option<Routers> {
    let is_no_queue = match error.code()? {
        ErrorCode::QueueNotFound => true,
        // A token for `photos.*` has no permission for `photos`.
        ErrorCode::Forbidden => client.queue_info(name).await.is_err(),
        _ => false,
    };
    if is_no_queue { jobs(client, name).await.ok() } else { None }
}

/// Warns if a router has the same name as the existing queue `name`.
pub(super) async fn warn_if_hidden(client: &Client, name: &str) {
    if !job_queues(client, name).await.is_empty() {
        output::note(format!(
            "warning: `{name}` is both a queue and a job router, and this command covers only the \
             queue; to select the router, use --router with `queue pause`, `resume` or `info`, \
             with `dlq list`, `peek` or `redrive`, with `message list --by-error` or `retry \
             --all`, or with `contract clients`"
        ));
    }
}

/// Returns the router's job queues, or none if the lookup fails.
pub(super) async fn job_queues(client: &Client, name: &str) -> Vec<String> {
    let versions = client.list_schemas().await.unwrap_or_default();
    routers::of_broker(&versions)
        .into_keys()
        .filter(|queue| router::split(queue).is_some_and(|(router, _)| router == name))
        .collect()
}
