//! The pages for viewing and editing a queue's options, and for creating a queue.

use askama::Template;
use axum::response::Response;
use qwerq_broker::quantity::{bytes, count};
use qwerq_broker::token::Right;
use qwerq_core::wire_options::options_on_wire;
use qwerq_proto::queue_option::{QueueOption, Value, ValueKind, given};
use qwerq_proto::{name, wire};
use serde::Deserialize;
use utoipa::IntoParams;

use super::extract::{LenientQuery, QueueName};
use super::frame::{ErrorPage, Frame, Section, page};
use super::queue_head::{QueueHead, Tab};
use super::time::Time;
use super::visit::Visit;

/// The view model of one option in `option_fields.html`.
pub(super) struct OptionView {
    /// Its name on the wire.
    pub(super) name: &'static str,
    /// Its flag on the command line.
    pub(super) flag: &'static str,
    /// Its value in human-readable form, such as `30s`.
    pub(super) value: String,
    /// How `assets/actions.js` parses it: `text`, `number`, `duration` or `size`.
    pub(super) kind: &'static str,
    /// The allowed values. Empty for a free-form input.
    pub(super) choices: Vec<&'static str>,
    pub(super) about: String,
}

#[derive(Template)]
#[template(path = "options.html")]
struct OptionsPage {
    frame: Frame,
    head: QueueHead,
    options: Vec<OptionView>,
    facts: Vec<(&'static str, String)>,
    made: Time,
    depth: String,
    /// The number of records, or `None` if the queue keeps none.
    records: Option<String>,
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
    let mut shown = views(&given);

    // The mode is fixed when a queue is created. A dead letter queue retries without limit and
    // keeps its messages.
    shown.retain(|option| {
        option.name != "mode"
            && !(is_dlq
                && matches!(
                    option.name,
                    "on_failure" | "dead_letter_queue" | "message_ttl_ms" | "delay_ms"
                ))
    });
    shown.retain(|option| {
        !(is_dlq
            && (is_about_lanes(option.name)
                || is_about_records(option.name)
                || option.name == "find_by"))
    });
    Ok(page(&OptionsPage {
        frame: visit.frame(
            format!("Options of {queue_name}"),
            if head.is_stream { Section::Streams } else { Section::Queues },
        ),
        head,
        options: shown,
        facts,
        made: Time::at(queue.created_at_ms),
        depth: count(queue.depth),
        records: queue.records.map(|records| count(records.count)),
    }))
}

fn is_about_records(option: &str) -> bool {
    option.starts_with("keep_finished")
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
    options: Vec<OptionView>,
}

/// A form that creates a queue
#[utoipa::path(
    get, path = "/new", tag = "dashboard", params(Params),
    responses((status = 200, description = "The page", body = String, content_type = "text/html"))
)]
pub(super) async fn create(visit: Visit, LenientQuery(params): LenientQuery<Params>) -> Response {
    let config = visit.broker().config();
    let mut given = options_on_wire(&config.queue_defaults, config.schema_mode);
    if params.mode == "stream" {
        // The defaults of a new stream.
        given = wire::QueueOptions {
            mode: Some(params.mode),
            max_messages: Some(0),
            on_full: Some("drop-oldest".into()),
            ..given
        };
    }
    page(&CreatePage { frame: visit.frame("New queue", Section::Queues), options: views(&given) })
}

/// Streams and dead letter queues have no lanes.
fn is_about_lanes(option: &str) -> bool {
    option.starts_with("lane_")
}

/// Returns every option with its description, in protocol order.
pub(super) fn views(options: &wire::QueueOptions) -> Vec<OptionView> {
    let is_stream = options.mode() == "stream";
    let mut options = given(options);
    options.retain(|(option, _)| {
        !(is_stream && (is_about_lanes(option.name) || is_about_records(option.name)))
    });
    options.sort_by_key(|(option, _)| option.number);
    let view = |(option, value): (&QueueOption, Value)| OptionView {
        name: option.name,
        // Only the maximum backoff has no flag of its own.
        flag: option.flag.unwrap_or("retry-backoff"),
        value: option.kind.written(&value),
        kind: match option.kind {
            ValueKind::Word(_)
            | ValueKind::Compatibility
            | ValueKind::FieldPath
            | ValueKind::QueueName
            | ValueKind::Rate => "text",
            ValueKind::Count | ValueKind::CountOrNone | ValueKind::CountOrAuto => "number",
            ValueKind::Duration
            | ValueKind::DurationAboveZero
            | ValueKind::DurationOrNone
            | ValueKind::Backoff => "duration",
            ValueKind::Size => "size",
        },
        choices: option.kind.words().collect(),
        about: option.sentence_naming(|other| other.name.to_owned()),
    };
    options.into_iter().map(view).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_protocol_option_is_shown() {
        let defaults = options_on_wire(
            &qwerq_core::QueueOptions::default(),
            qwerq_core::options::SchemaMode::Permissive,
        );
        let shown: Vec<_> = views(&defaults).iter().map(|option| option.name).collect();
        let debug = format!("{defaults:?}");
        for name in &shown {
            assert!(debug.contains(&format!("{name}: Some(")), "{name} in {debug}");
        }
        assert_eq!(debug.matches(": Some(").count(), shown.len());
    }
}
