//! The SQS actions. Each is a function from request parameters to a result, and `run` dispatches to
//! them.
//!
//! An action checks the caller's permission before it looks up a queue, so that callers cannot
//! discover queues that they may not access.

mod attempts;
mod batch;
mod listing;
mod move_tasks;
mod permissions;
mod queue_attributes;
mod queues;
mod receive;
mod send;
mod settle;
pub(crate) mod tags;

use std::sync::Arc;

use axum::http::request::Parts;
use qwerq_broker::front_end::{LocalSession, Phase, QueueView};
use qwerq_broker::token::Right;
use qwerq_proto::{ErrorCode, Opcode, excerpt};
use qwerq_web::peer::Peer;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::error::{Error, Kind, does_not_exist};
use crate::names::{Location, QueueName};
use crate::parameter::missing;
use crate::{Endpoint, request};
pub(crate) use attempts::Attempts;
pub(crate) use move_tasks::MoveTasks;

/// The context of one request.
pub(crate) struct Call<'a> {
    pub(crate) endpoint: &'a Arc<Endpoint>,
    pub(crate) session: LocalSession,
    pub(crate) peer: &'a Peer,
    pub(crate) head: &'a Parts,
    /// The header `X-Amzn-Trace-Id`.
    pub(crate) trace_id: Option<&'a str>,
}

/// Runs an action. Its parameters and result are JSON.
pub(crate) async fn run(
    call: &Call<'_>,
    action: &str,
    parameters: &[u8],
) -> Result<Vec<u8>, Error> {
    macro_rules! table {
        ($($name:literal => $function:path,)*) => {
            match action {
                // Boxed, so that every request's future need not be as large as the largest
                // action's.
                $($name => serde_json::to_vec(&Box::pin($function(call, read(parameters)?)).await?),)*
                _ => return Err(Kind::InvalidAction.with(format!("The broker has no SQS action `{}`.", excerpt(action)))),
            }
        };
    }
    let result = table! {
        "SendMessage" => send::one,
        "SendMessageBatch" => send::batch,
        "ReceiveMessage" => receive::receive,
        "DeleteMessage" => settle::delete,
        "DeleteMessageBatch" => settle::delete_batch,
        "ChangeMessageVisibility" => settle::change_visibility,
        "ChangeMessageVisibilityBatch" => settle::change_visibility_batch,
        "CreateQueue" => queues::create,
        "GetQueueUrl" => queues::url,
        "PurgeQueue" => queues::purge,
        "DeleteQueue" => queues::delete,
        "GetQueueAttributes" => queue_attributes::get,
        "SetQueueAttributes" => queue_attributes::set,
        "ListQueues" => listing::queues,
        "ListDeadLetterSourceQueues" => listing::sources,
        "TagQueue" => tags::add,
        "UntagQueue" => tags::remove,
        "ListQueueTags" => tags::list,
        "AddPermission" => permissions::add,
        "RemovePermission" => permissions::remove,
        "StartMessageMoveTask" => move_tasks::start,
        "ListMessageMoveTasks" => move_tasks::list,
        "CancelMessageMoveTask" => move_tasks::cancel,
    };
    Ok(result.expect("a result has only texts as keys"))
}

/// Returns whether an action is read-only.
pub(crate) fn only_reads(action: &str) -> bool {
    action.starts_with("Get") || action.starts_with("List")
}

fn read<T: DeserializeOwned>(parameters: &[u8]) -> Result<T, Error> {
    serde_json::from_slice(parameters).map_err(|error| match error.is_data() {
        true => {
            Kind::InvalidParameterValue.with(format!("A parameter has the wrong type: {error}."))
        }
        false => Kind::Serialization.with(format!("The body is not JSON: {error}.")),
    })
}

/// A request that only names a queue.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct OfQueue {
    queue_url: Option<String>,
}

impl Call<'_> {
    /// Returns where the client has reached the broker, for building URLs and ARNs.
    fn location(&self) -> Location<'_> {
        request::location(self.head, self.peer)
    }

    /// Returns the queue named by the `QueueUrl` parameter, or else by the path.
    fn name(&self, queue_url: Option<&str>) -> Result<QueueName, Error> {
        let url = queue_url
            .filter(|url| !url.is_empty())
            .or(Some(self.head.uri.path()).filter(|path| *path != "/"));
        QueueName::of_url(url.ok_or_else(|| missing("QueueUrl"))?)
    }

    /// Looks up a queue. Check the caller's permission first.
    async fn find(&self, queue: &str) -> Result<Option<Arc<QueueView>>, Error> {
        let broker = &self.endpoint.broker;
        match broker.queue(queue).await {
            // After the shard has stopped, every lookup fails.
            None if broker.phase() == Phase::Draining => {
                Err(ErrorCode::Draining.with("the broker is shutting down; try again").into())
            }
            found => Ok(found),
        }
    }

    /// Like [`Call::find`], but fails if the queue does not exist.
    async fn existing(&self, queue: &str) -> Result<Arc<QueueView>, Error> {
        self.find(queue).await?.ok_or_else(|| does_not_exist(queue))
    }

    /// Checks the `look` permission and returns the queue of a read-only request.
    async fn to_read(&self, queue_url: Option<&str>) -> Result<(QueueName, Arc<QueueView>), Error> {
        let name = self.name(queue_url)?;
        self.session.demand(Opcode::QueueInfo, Right::Look, &name.queue)?;
        let view = self.existing(&name.queue).await?;
        Ok((name, view))
    }

    /// Checks the `manage` permission and returns the queue whose attributes or tags a request
    /// changes.
    async fn to_update(&self, queue_url: Option<&str>) -> Result<Arc<QueueView>, Error> {
        let QueueName { queue, group } = self.name(queue_url)?;
        self.session.demand(Opcode::QueueUpdate, Right::Manage, &queue)?;
        let view = self.existing(&queue).await?;
        let of_group = format!(
            "All groups of `{queue}` share its attributes and tags. Change them by the URL of the \
             queue, without `~`."
        );
        if group.is_some() { Err(Kind::UnsupportedOperation.with(of_group)) } else { Ok(view) }
    }

    /// Returns the current Unix time in milliseconds.
    fn now_ms(&self) -> u64 {
        self.endpoint.broker.arrival_ms()
    }
}
