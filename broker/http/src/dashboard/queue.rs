//! The page of one queue: its troubles, figures and charts, its groups and consumers, and why messages are not delivered.

use askama::Template;
use axum::response::Response;
use qwerq_broker::quantity::{bytes, count, counted};
use qwerq_proto::{op, wire};
use serde::Deserialize;
use utoipa::IntoParams;

use super::ahead::{self, Summary};
use super::asked::{Asked, QueueName};
use super::chart::{Chart, History};
use super::choice::{Choice, choices};
use super::consumer::{self, ConsumerView};
use super::controls::{self, ControlRow};
use super::frame::{ErrorPage, Frame, Section, page};
use super::link::encoded;
use super::message::parse_id;
use super::pager::Pager;
use super::queue_head::{QueueHead, Tab};
use super::refusals::{self, RefusalView};
use super::status::StatusView;
use super::unsettled::{self, StateView};
use super::visit::Visit;

/// Troubles that the page shows.
const TROUBLES: u32 = 10;

/// The rates that only live.js fills in: their keys in the events, and their words.
const RATES: [(&str, &str); 3] = [("published", "Published"), ("delivered", "Delivered"), ("acked", "Acked")];

/// What is asked about the queue.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(super) struct Question {
    /// `key`, `seq` or `id`.
    about: String,
    /// The key, position or id.
    which: String,
    /// The span of the charts: `15m`, `1h`, `6h`, `24h` or `7d`.
    span: String,
    /// Only messages in this state: `retrying`, `snoozed` or `in-flight`.
    state: String,
    /// Where the page of these messages before has ended.
    after: String,
}

/// A number at the top.
struct Figure {
    key: &'static str,
    text: &'static str,
    value: String,
    of: String,
}

struct GroupView {
    name: String,
    ack_floor: String,
    lag: String,
    in_flight: String,
    backing_off: String,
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
#[template(path = "queue.html")]
struct QueuePage {
    frame: Frame,
    head: QueueHead,
    /// The address that renews the page. It leaves out the question, which may take long.
    renew: String,
    status: StatusView,
    rates: [(&'static str, &'static str); 3],
    history: History,
    charts: [Chart; 3],
    states: Vec<Choice>,
    unsettled: Vec<StateView>,
    pager: Pager,
    refusals: Vec<RefusalView>,
    summaries: Vec<Summary>,
    figures: Vec<Figure>,
    floor_word: &'static str,
    no_groups: &'static str,
    groups: Vec<GroupView>,
    controls: Vec<ControlRow>,
    show_queue: bool,
    consumers: Vec<ConsumerView>,
    explanations: Vec<ExplanationView>,
    refusal: Option<String>,
    questions: Vec<Choice>,
    which: String,
}

/// One queue
#[utoipa::path(
    get, path = "/queues/{queue}", tag = "dashboard", params(("queue" = String, Path, description = "Name of the queue"), Question),
    responses(
        (status = 200, description = "The page", body = String, content_type = "text/html"),
        (status = 400, description = "A page that says that the query is wrong", body = String, content_type = "text/html"),
        (status = 404, description = "A page that says that there is no such queue", body = String, content_type = "text/html"),
    )
)]
pub(super) async fn queue(mut visit: Visit, QueueName(name): QueueName, Asked(question): Asked<Question>) -> Result<Response, ErrorPage> {
    let queue = visit.queue(&name).await?;
    let head = QueueHead::of(&mut visit, &queue, Tab::Overview).await?;
    let is_called = queue.groups.is_empty() && queue.depth == 0 && question.which.is_empty();
    let (explanations, refusal) = match explained(&mut visit, &name, &question).await {
        Ok(_) if is_called && head.responders.is_some() => (vec![of_calls(head.responders)], None),
        Ok(explanations) => (explanations, None),
        Err(error) => (Vec::new(), Some(error.message)),
    };
    let consumers = consumer::of(&visit, Some(&name)).await?;
    let set = visit.ask(op::ControlsGet, &wire::QueueName { name: name.clone() }).await?;
    let status = visit.ask(op::Status, &wire::Status { queue: name.clone(), limit: TROUBLES }).await?;
    let history = History::of(&mut visit, &name, &question.span).await?;
    let (unsettled, pager) = unsettled::list(&mut visit, &head, &question.state, &question.after).await?;
    let [span, state, after] = [&question.span, &question.state, &question.after].map(|value| encoded(value));
    Ok(page(&QueuePage {
        renew: format!("/queues/{name}?span={span}&state={state}&after={after}"),
        status: StatusView::new(&visit, status),
        charts: [history.backlog(), history.oldest_wait(), history.rates()],
        history,
        states: choices(&[("", "all"), ("retrying", "retrying"), ("snoozed", "snoozed"), ("in-flight", "in flight")], &question.state),
        unsettled,
        pager,
        refusals: refusals::of(&mut visit, &name).await?,
        summaries: ahead::summaries(&mut visit, &queue, head.is_stream).await,
        controls: controls::rows(&queue, &set),
        frame: visit.frame(name, if head.is_stream { Section::Streams } else { Section::Queues }),
        rates: RATES,
        figures: figures(&queue, &head),
        floor_word: if head.is_stream { "Next offset" } else { "Ack floor" },
        no_groups: match head.is_stream {
            true => "No group. Readers without one keep their own offset and leave nothing behind.",
            false if head.responders.is_some() => "No group: calls go to responders, and leave no messages behind.",
            false => "No group yet: messages wait for the first consumer, which creates the group `default`.",
        },
        head,
        groups: queue.groups.into_iter().map(|info| group(info, &set)).collect(),
        show_queue: false,
        consumers: consumers.into_iter().map(ConsumerView::from).collect(),
        explanations,
        refusal,
        questions: choices(&[("key", "ordering key"), ("seq", "position"), ("id", "message id")], &question.about),
        which: question.which,
    }))
}

fn figures(queue: &wire::QueueInfo, head: &QueueHead) -> Vec<Figure> {
    let options = queue.options.clone().unwrap_or_default();
    let of = |limit: Option<u64>, form: fn(u64) -> String| {
        limit.filter(|limit| *limit > 0).map_or_else(String::new, |limit| format!("of {}", form(limit)))
    };
    let figure = |key, text, value, of| Figure { key, text, value, of };
    let mut figures = vec![
        figure("depth", if head.is_stream { "Kept" } else { "Depth" }, count(queue.depth), of(options.max_messages, count)),
        figure("bytes", "Size", bytes(queue.bytes), of(options.max_bytes, bytes)),
        match head.is_stream {
            true => figure("backlog", "Backlog", count(head.backlog), String::new()),
            false => figure("ready", "Ready", count(queue.ready), String::new()),
        },
        figure("in_flight", "In flight", count(queue.in_flight), String::new()),
        figure("backing_off", "Backing off", count(queue.backing_off), String::new()),
        figure("delayed", "Delayed", count(queue.delayed), String::new()),
    ];
    if let Some(responders) = head.responders {
        figures.push(figure("responders", "Responders", count(responders), String::new()));
    }
    figures
}

fn group(group: wire::GroupInfo, controls: &wire::Controls) -> GroupView {
    let own = controls.groups.iter().find(|own| own.name == group.name).cloned().unwrap_or_default();
    GroupView {
        filter_counts: format!("{} filtered out, {} not evaluated and delivered", count(own.filtered), count(own.unevaluated)),
        filter: own.filter,
        ack_floor: count(group.ack_floor),
        lag: count(group.lag),
        in_flight: count(group.in_flight),
        backing_off: count(group.backing_off),
        blocked_keys: count(group.blocked_keys),
        consumers: count(u64::from(group.consumers)),
        name: group.name,
    }
}

/// The explanation that the visitor has asked for. Without a question it explains what the groups wait for.
async fn explained(visit: &mut Visit, queue: &str, question: &Question) -> Result<Vec<ExplanationView>, wire::Error> {
    let which = question.which.trim();
    let mut request = wire::Explain { queue: queue.to_owned(), ..wire::Explain::default() };
    match question.about.as_str() {
        _ if which.is_empty() => {}
        "seq" => request.seq = Some(which.parse().map_err(|_| no_such("a position is a number", which))?),
        "id" => request.id = parse_id(which).ok_or_else(|| no_such("a message id has 26 letters and digits", which))?,
        // Keys may begin and end with spaces.
        _ => request.ordering_key = question.which.clone(),
    }
    let explained = visit.try_ask(op::Explain, &request).await?;
    let view = |explanation: wire::Explanation| ExplanationView { cause: explanation.cause, text: explanation.text };
    Ok(explained.explanations.into_iter().map(view).collect())
}

/// The explanation for a queue that is empty because it is used for calls.
fn of_calls(responders: Option<u64>) -> ExplanationView {
    match responders.unwrap_or(0) {
        0 => ExplanationView {
            cause: "no-responder".to_owned(),
            text: "Nobody answers calls: they are refused until a client serves the queue.".to_owned(),
        },
        responders => ExplanationView {
            cause: "served".to_owned(),
            text: format!("Calls are answered by {}.", counted(responders, "client", "clients")),
        },
    }
}

fn no_such(rule: &str, given: &str) -> wire::Error {
    qwerq_proto::ErrorCode::InvalidArgument.with(format!("{rule}, and `{given}` is none"))
}
