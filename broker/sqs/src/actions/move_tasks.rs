//! StartMessageMoveTask, ListMessageMoveTasks and CancelMessageMoveTask.
//!
//! A task moves the messages that were in a dead letter queue when it started, in atomic steps.
//! Tasks are kept in memory only. After a restart or a leader change, each message is in one of the
//! two queues, and a new task can move the rest.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use qwerq_broker::front_end::{LocalSession, MoveStep, QueueNames};
use qwerq_broker::token::Right;
use qwerq_proto::{Opcode, name};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::{Call, queue_attributes};
use crate::error::{Error, Kind};
use crate::message::uuid;
use crate::names::{FIFO, QueueName, queue_of_arn};
use crate::parameter::{Integer, invalid, required, within};
use crate::{Endpoint, NAME};

/// Limits on the number of running tasks, and of tasks kept for listing.
const RUNNING_MAX: usize = 100;
const KEPT_MAX: usize = 1_000;

/// Maximum rate, in messages per second.
const RATE_MAX: u32 = 500;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Request {
    source_arn: Option<String>,
    destination_arn: Option<String>,
    max_number_of_messages_per_second: Option<Integer>,
    max_results: Option<Integer>,
    task_handle: Option<String>,
}

/// The contents of a task handle, which is encoded as JSON in base64.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Handle {
    task_id: String,
    source_arn: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "UPPERCASE")]
enum Status {
    Running,
    Completed,
    Cancelling,
    Cancelled,
    Failed,
}

/// A task as ListMessageMoveTasks returns it.
#[derive(Clone, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Task {
    #[serde(skip)]
    id: String,
    #[serde(skip)]
    source: String,
    /// Set only while the task is running.
    #[serde(skip_serializing_if = "Option::is_none")]
    task_handle: Option<String>,
    status: Status,
    source_arn: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    destination_arn: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_number_of_messages_per_second: Option<u32>,
    approximate_number_of_messages_moved: u64,
    approximate_number_of_messages_to_move: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    failure_reason: Option<String>,
    started_timestamp: u64,
}

impl Task {
    fn is_active(&self) -> bool {
        matches!(self.status, Status::Running | Status::Cancelling)
    }
}

/// The tasks of all queues, the oldest first.
#[derive(Default)]
pub(crate) struct MoveTasks(Mutex<VecDeque<Task>>);

impl MoveTasks {
    fn add(&self, task: Task) -> Result<(), Error> {
        let mut tasks = self.lock();
        if tasks.iter().any(|other| other.is_active() && other.source == task.source) {
            return Err(Kind::InvalidParameterValue.with(
                "Another task is moving messages from this queue. Wait for it, or cancel it.",
            ));
        }

        if tasks.iter().filter(|task| task.is_active()).count() >= RUNNING_MAX {
            return Err(Kind::OverLimit
                .with(format!("{RUNNING_MAX} tasks are running. Wait for one, or cancel one.")));
        }
        if let Some(oldest) =
            tasks.iter().position(|task| !task.is_active()).filter(|_| tasks.len() >= KEPT_MAX)
        {
            tasks.remove(oldest);
        }
        tasks.push_back(task);
        Ok(())
    }

    /// Removes the tasks of a deleted queue, which also stops them.
    pub(super) fn forget(&self, source: &str) {
        self.lock().retain(|task| task.source != source);
    }

    /// Applies `change` to a task. Returns `None` if there is no such task.
    fn with<T>(&self, id: &str, change: impl FnOnce(&mut Task) -> T) -> Option<T> {
        self.lock().iter_mut().find(|task| task.id == id).map(change)
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Task>> {
        // A panic cannot leave the data inconsistent.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Started {
    task_handle: String,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Tasks {
    results: Vec<Task>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Cancelled {
    approximate_number_of_messages_moved: u64,
}

pub(super) async fn start(call: &Call<'_>, request: Request) -> Result<Started, Error> {
    let source_arn = required("SourceArn", request.source_arn)?;
    let source = queue(call, "SourceArn", &source_arn, (Opcode::Redrive, Right::Manage)).await?;
    let rate = within(
        "MaxNumberOfMessagesPerSecond",
        request.max_number_of_messages_per_second,
        1..=RATE_MAX,
    )?;
    let from = source.clone();
    let destination_arn = request.destination_arn.filter(|arn| !arn.is_empty());
    let mut to = String::new();
    if let Some(arn) = &destination_arn {
        to = queue(call, "DestinationArn", arn, (Opcode::Redrive, Right::Publish)).await?;
        if to == from
            || to.ends_with(FIFO)
                != from.strip_suffix(name::DLQ_SUFFIX).unwrap_or(&from).ends_with(FIFO)
        {
            return Err(invalid(
                "DestinationArn",
                arn,
                "Name another queue of the same type as the source, FIFO or standard.",
            ));
        }
    }

    let sources =
        QueueNames { dead_letter_queue: Some(from.clone()), limit: 1, ..QueueNames::default() };
    if !name::is_dlq(&from)
        && call.endpoint.broker.queue_names(call.session.caller(), sources).await.is_empty()
    {
        let text = "SourceArn must name the dead letter queue of a queue for which the token has a \
            permission.";
        return Err(Kind::InvalidParameterValue.with(text));
    }

    let [visible, ..] =
        queue_attributes::counts(call, &QueueName { queue: from.clone(), group: None }).await?;
    let id = uuid(rand::random());
    let handle = Handle { task_id: id.clone(), source_arn: source_arn.clone() };
    let task_handle = BASE64.encode(serde_json::to_vec(&handle).expect("two texts are JSON"));
    call.endpoint.move_tasks.add(Task {
        id: id.clone(),
        source,
        task_handle: Some(task_handle.clone()),
        status: Status::Running,
        source_arn,
        destination_arn,
        max_number_of_messages_per_second: rate,
        approximate_number_of_messages_moved: 0,
        approximate_number_of_messages_to_move: visible,
        failure_reason: None,
        started_timestamp: call.now_ms(),
    })?;
    let session = call.endpoint.broker.session(Arc::clone(call.session.caller()), NAME);
    tokio::spawn(run(Arc::clone(call.endpoint), session, id, (from, to), rate));
    Ok(Started { task_handle })
}

pub(super) async fn list(call: &Call<'_>, request: Request) -> Result<Tasks, Error> {
    let source = queue(
        call,
        "SourceArn",
        &required("SourceArn", request.source_arn)?,
        (Opcode::QueueInfo, Right::Look),
    )
    .await?;
    let max_results = within("MaxResults", request.max_results, 1..=10)?.unwrap_or(1) as usize;
    let tasks = call.endpoint.move_tasks.lock();
    Ok(Tasks {
        results: tasks
            .iter()
            .rev()
            .filter(|task| task.source == source)
            .take(max_results)
            .cloned()
            .collect(),
    })
}

pub(super) async fn cancel(call: &Call<'_>, request: Request) -> Result<Cancelled, Error> {
    let text = required("TaskHandle", request.task_handle)?;
    let handle =
        BASE64.decode(&text).ok().and_then(|json| serde_json::from_slice::<Handle>(&json).ok());
    let handle = handle.ok_or_else(|| {
        invalid("TaskHandle", &text, "Use the handle returned by StartMessageMoveTask.")
    })?;
    let source =
        queue(call, "SourceArn", &handle.source_arn, (Opcode::Redrive, Right::Manage)).await?;
    let cancelled = call.endpoint.move_tasks.with(&handle.task_id, |task| {
        (task.source == source && task.status == Status::Running).then(|| {
            task.status = Status::Cancelling;
            task.task_handle = None;
            Cancelled {
                approximate_number_of_messages_moved: task.approximate_number_of_messages_moved,
            }
        })
    });
    cancelled.flatten().ok_or_else(|| {
        Kind::ResourceNotFound
            .with("No running task has this handle. ListMessageMoveTasks shows the tasks.")
    })
}

/// Returns the queue that an ARN names, after checking the caller's permission and that the queue
/// exists.
async fn queue(
    call: &Call<'_>,
    parameter: &str,
    arn: &str,
    (opcode, right): (Opcode, Right),
) -> Result<String, Error> {
    let queue =
        queue_of_arn(arn).ok_or_else(|| invalid(parameter, arn, "Use the QueueArn of a queue."))?;
    call.session.demand(opcode, right, &queue)?;
    match call.find(&queue).await? {
        Some(_) => Ok(queue),
        None => Err(Kind::ResourceNotFound.with(format!(
            "The queue `{queue}` in the parameter {parameter} does not exist. Check its name."
        ))),
    }
}

/// Moves messages until none is left, the task is cancelled, or a step fails. A refused message
/// stays in the source queue, and the task continues.
async fn run(
    endpoint: Arc<Endpoint>,
    session: LocalSession,
    id: String,
    (from, to): (String, String),
    rate: Option<u32>,
) {
    // A rate-limited task takes one step per second. Each step is recorded in the audit trail.
    let (max, pause) = rate.map_or((0, Duration::ZERO), |rate| (rate, Duration::from_secs(1)));
    let mut from_seq = 0;
    let mut end_seq = None;
    let mut failure = None;
    let mut warned = Vec::new();
    while endpoint.move_tasks.with(&id, |task| task.status) == Some(Status::Running) {
        let step = match session
            .move_messages(MoveStep { from: from.clone(), to: to.clone(), max, from_seq, end_seq })
            .await
        {
            Ok(step) => step,
            Err(error) => {
                failure = Some(error);
                break;
            }
        };
        endpoint
            .move_tasks
            .with(&id, |task| task.approximate_number_of_messages_moved += step.redriven);
        failure = failure.or(step.refusal);
        // The SQS API has no place for a warning.
        for warning in step.warnings {
            if !warned.contains(&warning) {
                tracing::warn!(target: "qwerq_broker::sqs", queue = from, "a move task: {warning}");
                warned.push(warning);
            }
        }

        let Some(next_seq) = step.next_seq else { break };
        from_seq = next_seq;
        end_seq = step.end_seq;
        if step.redriven > 0 && !pause.is_zero() {
            sleep(pause).await;
        }
    }

    endpoint.move_tasks.with(&id, |task| {
        task.task_handle = None;
        task.status = match (task.status, failure.map(Error::from)) {
            (Status::Cancelling, _) => Status::Cancelled,
            (_, None) => Status::Completed,
            (_, Some(Error { kind, message })) => {
                task.failure_reason = Some(if kind == Kind::QueueDoesNotExist {
                    kind.code().to_owned()
                } else {
                    message
                });
                Status::Failed
            }
        };
    });
}
