//! A queue's consumers page: its groups, connected consumers, pauses and limits, and why messages
//! are not being delivered.

use askama::Template;
use axum::response::Response;
use qwerq_broker::quantity::{count, counted};
use qwerq_proto::{op, wire};
use serde::Deserialize;
use utoipa::IntoParams;

use super::choice::{Choice, choices};
use super::consumer::{self, ConsumerView};
use super::controls::{self, ControlRow};
use super::extract::{LenientQuery, QueueName};
use super::frame::{ErrorPage, Frame, Section, page};
use super::message::parse_id;
use super::queue_head::{QueueHead, Tab};
use super::visit::Visit;

/// The rates that only `live.js` fills in: their keys in the events, and their labels.
const RATES: [(&str, &str); 3] =
    [("published", "Published"), ("delivered", "Delivered"), ("acked", "Acked")];

/// The query parameters that select the message or key to explain.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(super) struct Question {
    /// The type of `which`: `key`, `seq` or `id`.
    pub(super) about: String,
    /// The key, position or id.
    pub(super) which: String,
}

struct GroupView {
    name: String,
    owner: String,
    ack_floor: String,
    backlog: String,
    in_flight: String,
    retrying: String,
    blocked_keys: String,
    consumers: String,
    filter: String,
    filter_counts: String,
}

struct ExplanationView {
    cause: String,
    text: String,
}

#[derive(Template)]
#[template(path = "groups.html")]
struct GroupsPage {
    frame: Frame,
    head: QueueHead,
    /// The URL for auto-refresh. It omits the explain query, which may be slow.
    renew: String,
    rates: [(&'static str, &'static str); 3],
    has_lanes: bool,
    no_groups: &'static str,
    groups: Vec<GroupView>,
    controls: Vec<ControlRow>,
    consumers: Vec<ConsumerView>,
    explanations: Vec<ExplanationView>,
    refusal: Option<String>,
    questions: Vec<Choice>,
    which: String,
}

/// The groups and consumers of a queue
#[utoipa::path(
    get, path = "/queues/{queue}/consumers", tag = "dashboard", params(("queue" = String, Path, description = "Name of the queue"), Question),
    responses(
        (status = 200, description = "The page", body = String, content_type = "text/html"),
        (status = 400, description = "An error page for an invalid query", body = String, content_type = "text/html"),
        (status = 404, description = "An error page: there is no such queue", body = String, content_type = "text/html"),
    )
)]
pub(super) async fn groups(
    mut visit: Visit,
    QueueName(name): QueueName,
    LenientQuery(question): LenientQuery<Question>,
) -> Result<Response, ErrorPage> {
    let queue = visit.queue(&name).await?;
    let head = QueueHead::of(&mut visit, &queue, Tab::Consumers).await?;
    let is_called = queue.groups.is_empty() && queue.depth == 0 && question.which.is_empty();
    let (explanations, refusal) = match explained(&mut visit, &name, &question).await {
        Ok(_) if is_called && head.responders.is_some() => {
            (vec![explain_calls(head.responders)], None)
        }
        Ok(explanations) => (explanations, None),
        Err(error) => (Vec::new(), Some(error.message)),
    };
    let consumers = consumer::of(&visit, Some(&name)).await?;
    let set = visit.ask(op::ControlsGet, &wire::QueueName { name: name.clone() }).await?;
    Ok(page(&GroupsPage {
        renew: format!("/queues/{name}/consumers"),
        has_lanes: !head.is_stream && !qwerq_proto::name::is_dlq(&name),
        controls: controls::rows(&queue, &set),
        frame: visit.frame(
            format!("Consumers of {name}"),
            if head.is_stream { Section::Streams } else { Section::Queues },
        ),
        rates: RATES,
        no_groups: match head.is_stream {
            true => "No group. Readers without one keep their own position.",
            false if head.responders.is_some() => {
                "No group: calls go to responders, and are not stored."
            }
            false => {
                "No group yet: messages wait for the first consumer, which creates the group \
                 `default`."
            }
        },
        head,
        groups: queue.groups.into_iter().map(|info| group(info, &set)).collect(),
        consumers: consumers.into_iter().map(ConsumerView::from).collect(),
        explanations,
        refusal,
        questions: choices(
            &[("key", "ordering key"), ("seq", "position"), ("id", "message id")],
            &question.about,
        ),
        which: question.which,
    }))
}

fn group(group: wire::GroupInfo, controls: &wire::Controls) -> GroupView {
    let own =
        controls.groups.iter().find(|own| own.name == group.name).cloned().unwrap_or_default();
    GroupView {
        owner: group.owner,
        filter_counts: format!(
            "{} filtered out, {} not evaluated",
            count(own.filtered),
            count(own.unevaluated)
        ),
        filter: own.filter,
        ack_floor: count(group.ack_floor),
        backlog: count(group.lag),
        in_flight: count(group.in_flight),
        retrying: count(group.backing_off),
        blocked_keys: count(group.blocked_keys),
        consumers: count(u64::from(group.consumers)),
        name: group.name,
    }
}

/// Returns the explanations that the visitor asked for. By default, they explain what each group is
/// waiting for.
async fn explained(
    visit: &mut Visit,
    queue: &str,
    question: &Question,
) -> Result<Vec<ExplanationView>, wire::Error> {
    let which = question.which.trim();
    let mut request = wire::Explain { queue: queue.to_owned(), ..wire::Explain::default() };
    match question.about.as_str() {
        _ if which.is_empty() => {}
        "seq" => {
            request.seq =
                Some(which.parse().map_err(|_| no_such("a position must be a number", which))?)
        }
        "id" => {
            request.id = parse_id(which)
                .ok_or_else(|| no_such("a message id must have 26 letters and digits", which))?
        }
        // Keys may begin and end with spaces.
        _ => request.ordering_key = question.which.clone(),
    }

    let explained = visit.try_ask(op::Explain, &request).await?;
    let view = |explanation: wire::Explanation| ExplanationView {
        cause: explanation.cause,
        text: explanation.text,
    };
    Ok(explained.explanations.into_iter().map(view).collect())
}

/// The explanation for a queue that is empty because it is used for calls.
fn explain_calls(responders: Option<u64>) -> ExplanationView {
    match responders.unwrap_or(0) {
        0 => ExplanationView {
            cause: "no-responder".to_owned(),
            text: "No responder is connected. Calls are refused until a client serves the queue."
                .to_owned(),
        },
        responders => ExplanationView {
            cause: "served".to_owned(),
            text: format!("Calls are answered by {}.", counted(responders, "client", "clients")),
        },
    }
}

fn no_such(rule: &str, given: &str) -> wire::Error {
    qwerq_proto::ErrorCode::InvalidArgument.with(format!("{rule}, got `{given}`"))
}
