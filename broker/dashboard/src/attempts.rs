//! Renders a message's state in a group, and the page that lists its failed attempts.

use askama::Template;
use axum::response::Response;
use qwerq_json::Progress;
use qwerq_proto::{ErrorCode, op, wire};
use serde::Deserialize;
use utoipa::IntoParams;

use super::action::Action;
use super::extract::{LenientQuery, QueueName};
use super::frame::{ErrorPage, Frame, Section, page};
use super::message::{MessageView, PageContracts};
use super::queue_head::{QueueHead, Tab};
use super::time::Time;
use super::visit::Visit;

/// The state of a message in one group.
pub(super) struct StateView {
    pub(super) group: String,
    pub(super) state: String,
    pub(super) attempt: u32,
    pub(super) consumer: String,
    pub(super) waits_in_client: bool,
    /// The handler's latest progress report.
    pub(super) progress: Option<Progress>,
    pub(super) held_since: Time,
    pub(super) next_try: Time,
    /// Failed attempts, oldest first.
    pub(super) failures: Vec<FailureView>,
    /// The stack trace of the last failed attempt. Only the page of the message has it.
    pub(super) stack: String,
    pub(super) actions: Vec<Action>,
}

pub(super) struct FailureView {
    pub(super) attempt: u32,
    pub(super) time: Time,
    pub(super) consumer: String,
    pub(super) how: String,
    pub(super) error: String,
}

pub(super) fn view(head: &QueueHead, state: wire::MessageState) -> StateView {
    let verbs: &[&str] = match state.state.as_str() {
        _ if !head.may_manage => &[],
        "in-flight" | "retrying" | "snoozed" => &["retry", "reject", "drop"],
        "waiting" => &["reject", "drop"],
        _ => &[],
    };
    let failure = |failed: wire::FailedAttempt| FailureView {
        attempt: failed.attempt,
        time: Time::at(failed.at_ms),
        consumer: failed.consumer,
        how: failed.how,
        error: failed.error,
    };
    StateView {
        actions: verbs
            .iter()
            .map(|verb| Action::on_message(verb, &head.name, &state.group, state.seq))
            .collect(),
        held_since: Time::at(state.held_since_ms()),
        next_try: Time::at(state.next_try_ms()),
        group: state.group,
        state: state.state.replace('-', " "),
        attempt: state.attempt,
        consumer: state.consumer,
        waits_in_client: state.waits_in_client,
        progress: Progress::new(state.percent, state.progress_text),
        stack: String::new(),
        failures: state.failures.into_iter().map(failure).collect(),
    }
}

/// The query parameters of the message page.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(super) struct Params {
    /// The position of the message.
    seq: String,
}

#[derive(Template)]
#[template(path = "one_message.html")]
struct MessagePage {
    frame: Frame,
    head: QueueHead,
    seq: u64,
    /// `None` if the message is no longer in the queue.
    found: Option<MessageView>,
    states: Vec<StateView>,
}

/// One message, with its failed attempts
#[utoipa::path(
    get, path = "/queues/{queue}/message", tag = "dashboard", params(("queue" = String, Path, description = "Name of the queue"), Params),
    responses(
        (status = 200, description = "The page", body = String, content_type = "text/html"),
        (status = 400, description = "An error page for an invalid query", body = String, content_type = "text/html"),
        (status = 404, description = "An error page: there is no such queue", body = String, content_type = "text/html"),
    )
)]
pub(super) async fn message(
    mut visit: Visit,
    QueueName(name): QueueName,
    LenientQuery(params): LenientQuery<Params>,
) -> Result<Response, ErrorPage> {
    let queue = visit.queue(&name).await?;
    let head = QueueHead::of(&mut visit, &queue, Tab::Messages).await?;
    let wrong = || {
        visit.refused(
            ErrorCode::InvalidArgument
                .with("The URL must include the position of a message, such as ?seq=12."),
        )
    };
    let seq = params.seq.trim().parse().map_err(|_| wrong())?;
    let request =
        wire::MessageName { queue: name.clone(), seq: Some(seq), ..wire::MessageName::default() };
    let mut info = match visit.try_ask(op::MessageGet, &request).await {
        Ok(info) => info,
        // The page is reloaded after its message is dropped, so this is not an error.
        Err(error) if error.known_code() == Some(ErrorCode::MessageNotFound) => {
            wire::MessageInfo::default()
        }
        Err(error) => return Err(visit.refused(error)),
    };
    let found = match info.message {
        Some(message) => Some(PageContracts::of(&name).view(&mut visit, message).await),
        None => None,
    };
    let with_stack = |state: wire::MessageState| StateView {
        stack: info.stacks.remove(&state.group).unwrap_or_default(),
        ..view(&head, state)
    };
    let states = info.states.into_iter().map(with_stack).collect();
    Ok(page(&MessagePage {
        frame: visit.frame(
            format!("Message {seq} of {name}"),
            if head.is_stream { Section::Streams } else { Section::Queues },
        ),
        states,
        head,
        seq,
        found,
    }))
}
