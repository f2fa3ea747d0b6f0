//! The pages for viewing and editing a queue's options, and for creating a queue.

use askama::Template;
use axum::response::Response;
use qwerq_broker::quantity::{bytes, count};
use qwerq_broker::token::Right;
use qwerq_core::wire_options::{merged, options_on_wire};
use qwerq_proto::{name, queue_option, wire};
use serde::Deserialize;
use utoipa::IntoParams;

use super::extract::{LenientQuery, QueueName};
use super::frame::{ErrorPage, Frame, Section, page};
use super::option_fields::{OptionSection, applies, sections, views};
use super::queue_head::{QueueHead, Tab};
use super::time::Time;
use super::visit::Visit;

/// Maximum number of queues that the warning about a named dead letter queue names.
const SOURCES_MAX: usize = 10;

#[derive(Template)]
#[template(path = "options.html")]
struct OptionsPage {
    frame: Frame,
    head: QueueHead,
    sections: Vec<OptionSection>,
    facts: Vec<(&'static str, String)>,
    made: Time,
    has_records: bool,
    /// The sentence about the dead letters of other queues among its messages, with a leading
    /// space. Empty if it is no named dead letter queue.
    held_letters: String,
    /// The same about its own dead letters, which outlast the queue.
    own_letters: String,
}

/// The options of a queue
#[utoipa::path(
    get, path = "/queues/{queue}/options", tag = "dashboard", params(("queue" = String, Path, description = "Name of the queue")),
    responses(
        (status = 200, description = "The page", body = String, content_type = "text/html"),
        (status = 404, description = "An error page: there is no such queue", body = String, content_type = "text/html"),
    )
)]
pub(super) async fn options(
    mut visit: Visit,
    QueueName(queue_name): QueueName,
) -> Result<Response, ErrorPage> {
    let queue = visit.queue(&queue_name).await?;
    visit.demand(Right::Manage, &queue_name)?;
    let head = QueueHead::of(&mut visit, &queue, Tab::Options).await?;
    let is_dlq = name::is_dlq(&queue_name);
    let given = queue.options.unwrap_or_default();
    let facts = vec![
        ("Mode", given.mode.clone().unwrap_or_default()),
        ("Positions", format!("{} to {}", count(queue.first_seq), count(queue.next_seq))),
        ("Size", bytes(queue.bytes)),
    ];
    let held_letters = held_letters(&visit, &queue_name).await;
    let own_letters = own_letters(&visit, &queue_name, &given).await;
    let mut shown = views(&given);
    shown.retain(|option| applies(option.name, head.is_stream, is_dlq));
    let defaults = views(&defaults(&visit, given.mode.as_deref()));
    for option in &mut shown {
        let default = defaults.iter().find(|default| default.name == option.name);
        if let Some(default) = default.filter(|default| default.value != option.value) {
            option.is_changed = true;
            option.about = format!("{} The default is {}.", option.about, default.value);
        }
    }
    Ok(page(&OptionsPage {
        frame: visit.frame(
            format!("Options of {queue_name}"),
            if head.is_stream { Section::Streams } else { Section::Queues },
        ),
        head,
        sections: sections(shown),
        facts,
        made: Time::at(queue.created_at_ms),
        has_records: queue.records.is_some(),
        held_letters,
        own_letters,
    }))
}

async fn held_letters(visit: &Visit, queue: &str) -> String {
    let mut sources = visit.sources(queue, SOURCES_MAX + 1).await;
    if sources.is_empty() {
        return String::new();
    }
    let others = if sources.len() > SOURCES_MAX { " and others" } else { "" };
    sources.truncate(SOURCES_MAX);
    format!(" The messages include the dead letters of {}{others}.", sources.join(", "))
}

async fn own_letters(visit: &Visit, queue: &str, options: &wire::QueueOptions) -> String {
    let own = format!("{queue}{}", name::DLQ_SUFFIX);
    let mut holders = Vec::new();
    for holder in [queue_option::dead_letter_queue(options), Some(&own)].into_iter().flatten() {
        if visit.broker().queue(holder).await.is_some() {
            holders.push(holder);
        }
    }
    if holders.is_empty() {
        return String::new();
    }
    format!(" Its own dead letters stay in {}.", holders.join(" and "))
}

/// Returns the options of a new queue of this mode, or of the broker's default mode.
fn defaults(visit: &Visit, mode: Option<&str>) -> wire::QueueOptions {
    let config = visit.broker().config();
    let given =
        wire::QueueOptions { mode: mode.map(str::to_owned), ..wire::QueueOptions::default() };
    let of_mode = merged(&config.queue_defaults, &given, true);
    options_on_wire(of_mode.as_ref().unwrap_or(&config.queue_defaults), config.schema_mode)
}

/// The query parameters of the page that creates a queue.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(super) struct Params {
    /// `queue` or `stream`.
    mode: String,
}

#[derive(Template)]
#[template(path = "create.html")]
struct CreatePage {
    frame: Frame,
    mode: String,
    default_mode: String,
    sections: Vec<OptionSection>,
}

impl CreatePage {
    fn command(&self) -> String {
        if self.mode == self.default_mode {
            "qwer-q queue create NAME".to_owned()
        } else {
            format!("qwer-q queue create NAME --mode {}", self.mode)
        }
    }
}

/// A form that creates a queue
#[utoipa::path(
    get, path = "/new", tag = "dashboard", params(Params),
    responses((status = 200, description = "The page", body = String, content_type = "text/html"))
)]
pub(super) async fn create(visit: Visit, LenientQuery(params): LenientQuery<Params>) -> Response {
    let mode = Some(params.mode.as_str()).filter(|mode| matches!(*mode, "queue" | "stream"));
    let given = defaults(&visit, mode);
    let is_stream = given.mode() == "stream";
    let mut shown = views(&given);
    shown.retain(|option| applies(option.name, is_stream, false));
    let frame = if is_stream {
        visit.frame("New stream", Section::Streams)
    } else {
        visit.frame("New queue", Section::Queues)
    };
    page(&CreatePage {
        frame,
        mode: given.mode().to_owned(),
        default_mode: visit.broker().config().queue_defaults.mode.to_string(),
        sections: sections(shown),
    })
}
