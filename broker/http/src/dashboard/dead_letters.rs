//! The page of a queue's dead letters: why each one failed, an editor for its payload, and actions on one, some or all of them.
//!
//! This module only renders the page. `assets/dead_letters.js` sends the actions.

use askama::Template;
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use qwerq_proto::{Opcode, wire};
use serde::Deserialize;
use serde_json::json;
use utoipa::IntoParams;

use crate::quantity::{count, time_of};

use super::asked::{Asked, QueueName};
use super::choice::{Choice, choices};
use super::frame::{ErrorPage, Frame, Section, page};
use super::link::encoded;
use super::message::{MessageView, PageContracts};
use super::pager::Pager;
use super::queue_head::{QueueHead, Tab};
use super::visit::Visit;

/// Dead letters of one page.
const ROWS: u32 = 50;

/// The most dead letters that are scanned to count the matches of a filter.
const COUNTED_MAX: u64 = 10_000;

/// Lines that the payload's editor has at most.
const EDITOR_ROWS_MAX: usize = 24;

/// Which dead letters are shown.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(super) struct Shown {
    /// `max-deliveries`, `rejected`, `invalid`, `expired` or `damaged`.
    reason: String,
    /// The group that they are of.
    group: String,
    /// First position in the dead letter queue.
    from: String,
}

struct DeadLetterView {
    message: MessageView,
    reason: String,
    error: String,
    /// The field that breaks the contract, for a dead letter that does.
    path: String,
    group: String,
    failed_at: String,
    failed: String,
    history: String,
    payload_label: &'static str,
    payload: String,
    /// How `payload` is read back: `json`, `text` or `base64`.
    form: &'static str,
    rows: usize,
}

#[derive(Template)]
#[template(path = "dead_letters.html")]
struct DeadLettersPage {
    frame: Frame,
    head: QueueHead,
    total: String,
    max_deliveries: u32,
    reasons: Vec<Choice>,
    group: String,
    groups: Vec<String>,
    /// The filter as the API takes it.
    filter: String,
    matching: &'static str,
    /// How many dead letters match on all pages, as text.
    matching_count: String,
    has_contract: bool,
    /// The message type that edited payloads are of.
    contract: String,
    dead_letters: Vec<DeadLetterView>,
    pager: Pager,
}

/// The dead letters of a queue
#[utoipa::path(
    get, path = "/queues/{queue}/dead-letters", tag = "dashboard",
    params(("queue" = String, Path, description = "Name of the queue"), Shown),
    responses(
        (status = 200, description = "The page", body = String, content_type = "text/html"),
        (status = 400, description = "A page that says that this queue cannot have dead letters", body = String, content_type = "text/html"),
        (status = 404, description = "A page that says that there is no such queue", body = String, content_type = "text/html"),
    )
)]
pub(super) async fn dead_letters(mut visit: Visit, QueueName(name): QueueName, Asked(shown): Asked<Shown>) -> Result<Response, ErrorPage> {
    let queue = visit.queue(&name).await?;
    let head = QueueHead::of(&mut visit, &queue, Tab::DeadLetters).await?;
    let wanted = wire::DeadLetters {
        queue: name.clone(),
        group: shown.group.clone(),
        reason: shown.reason.clone(),
        from_seq: shown.from.parse().unwrap_or(0),
        max: ROWS + 1,
        ..wire::DeadLetters::default()
    };
    let mut fetched: wire::Fetched = visit.ask(Opcode::DeadLetters, &wanted).await?;
    let next = match fetched.messages.len() > ROWS as usize {
        true => fetched.messages.pop().map(|dead_letter| dead_letter.seq),
        false => fetched.next_seq,
    };
    let is_filtered = !shown.reason.is_empty() || !shown.group.is_empty();
    let matching_count = match (is_filtered, wanted.from_seq == 0 && next.is_none()) {
        (false, _) => count(head.dead),
        (true, true) => count(fetched.messages.len() as u64),
        (true, false) => counted_dead_letters(&mut visit, &wanted).await?,
    };
    let mut contracts = PageContracts::of(&name);
    let mut dead_letters = Vec::with_capacity(fetched.messages.len());
    for dead_letter in fetched.messages {
        let payload = dead_letter.payload.clone();
        dead_letters.push(view(contracts.view(&mut visit, dead_letter).await, &payload));
    }
    let link =
        |from: u64| format!("/queues/{name}/dead-letters?reason={}&group={}&from={from}", encoded(&shown.reason), encoded(&shown.group));
    let pager = Pager {
        previous: (wanted.from_seq > 0).then(|| link(0)),
        previous_text: "First page",
        next: next.map(link),
        next_text: "Later",
        ..Pager::default()
    };
    let reasons = ["", "max-deliveries", "rejected", "invalid", "expired", "damaged"]
        .map(|reason| (reason, if reason.is_empty() { "any" } else { reason }));
    Ok(page(&DeadLettersPage {
        frame: visit.frame(format!("Dead letters of {name}"), if head.is_stream { Section::Streams } else { Section::Queues }),
        total: count(head.dead),
        head,
        has_contract: queue.contract.is_some(),
        contract: queue.contract.map(|contract| contract.message_type).unwrap_or_default(),
        max_deliveries: queue.options.and_then(|options| options.max_deliveries).unwrap_or_default(),
        reasons: choices(&reasons, &shown.reason),
        filter: filter(&shown),
        matching: if is_filtered { "that match" } else { "of them" },
        matching_count,
        groups: queue.groups.into_iter().map(|group| group.name).collect(),
        group: shown.group,
        dead_letters,
        pager,
    }))
}

/// Counts the dead letters that match a filter on all pages, up to the limit of the scan.
async fn counted_dead_letters(visit: &mut Visit, wanted: &wire::DeadLetters) -> Result<String, ErrorPage> {
    const AT_ONCE: u32 = 1_000;
    let (mut total, mut from_seq) = (0, 0);
    for _ in 0..COUNTED_MAX / u64::from(AT_ONCE) {
        let some = wire::DeadLetters { from_seq, max: AT_ONCE, ..wanted.clone() };
        let fetched: wire::Fetched = visit.ask(Opcode::DeadLetters, &some).await?;
        total += fetched.messages.len() as u64;
        match fetched.next_seq {
            Some(next) => from_seq = next,
            None => return Ok(count(total)),
        }
    }
    Ok(format!("at least {}", count(total)))
}

fn filter(shown: &Shown) -> String {
    let mut filter = serde_json::Map::new();
    for (name, value) in [("reason", &shown.reason), ("group", &shown.group)] {
        if !value.is_empty() {
            filter.insert(name.to_owned(), json!(value));
        }
    }
    serde_json::Value::Object(filter).to_string()
}

fn view(message: MessageView, payload: &[u8]) -> DeadLetterView {
    let header = |name: &str| message.headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.clone()).unwrap_or_default();
    let (form, payload_label, payload) = match message.form {
        "json" => ("json", "Payload, as JSON", message.body.clone()),
        "text" => ("text", "Payload, as text", message.body.clone()),
        _ => ("base64", "Payload, in base64", BASE64.encode(payload)),
    };
    let failed = header("qwerq-failed-at");
    let attempts = header("qwerq-attempts");
    let path = match header("qwerq-reason").as_str() {
        "invalid" => message.violation.as_ref().map(|violation| violation.path.clone()).unwrap_or_default(),
        _ => String::new(),
    };
    DeadLetterView {
        reason: header("qwerq-reason"),
        error: header("qwerq-error"),
        path,
        group: header("qwerq-group"),
        failed: time_of(&failed),
        history: format!(
            "Attempts: {attempts}, the first ended {}, dead since {}.",
            time_of(&header("qwerq-first-failed-at")),
            time_of(&failed)
        ),
        failed_at: failed,
        rows: payload.lines().count().clamp(3, EDITOR_ROWS_MAX),
        payload_label,
        payload,
        form,
        message,
    }
}
