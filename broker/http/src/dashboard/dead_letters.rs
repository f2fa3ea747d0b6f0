//! The page of a queue's dead letters: first by their error (`kinds.rs`), then why each one failed, an editor for its payload, and actions on one, some or all of them.
//!
//! This module only renders the page. `assets/dead_letters.js` sends the actions.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use askama::Template;
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use qwerq_broker::front_end::QueueNames;
use qwerq_broker::quantity::count;
use qwerq_proto::{OWN_DLQ_BASE, op, queue_option, wire};
use serde::Deserialize;
use utoipa::IntoParams;

use super::asked::{Asked, QueueName};
use super::choice::{Choice, choices};
use super::condition::Condition;
use super::frame::{ErrorPage, Frame, Section, page};
use super::kinds::{self, Kinds};
use super::link::encoded;
use super::message::{MessageView, PageContracts};
use super::pager::Pager;
use super::queue_head::{QueueHead, Tab};
use super::search;
use super::time::Time;
use super::visit::Visit;

/// Dead letters of one page.
const ROWS: u32 = 50;

/// The broker reads a limited number of dead letters in each step. One page takes so many steps to fill its list.
const STEPS_MAX: usize = 20;

/// Lines that the payload's editor has at most.
const EDITOR_ROWS_MAX: usize = 24;

/// Which dead letters are shown.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(super) struct Shown {
    /// `max-deliveries`, `rejected`, `invalid`, `expired`, `damaged` or `unmatched`.
    reason: String,
    /// The group that they are of.
    group: String,
    /// First position in the dead letter queue.
    from: String,
    /// The error of one kind, with its placeholders. Empty: those without an error.
    error: Option<String>,
    /// Only those for which this CEL expression over the fields of the payload is true.
    #[serde(rename = "where")]
    #[param(rename = "where")]
    condition: String,
    /// First position that is counted by error.
    count_from: String,
}

struct DeadLetterView {
    message: MessageView,
    /// Unlike the message's `seq`, it is unique on the page.
    position: u64,
    reason: String,
    error: String,
    /// Where the handler failed, without control characters.
    stack: String,
    /// The field that breaks the contract, for a dead letter that does.
    path: String,
    group: String,
    attempts: String,
    first_failed: Time,
    failed: Time,
    payload_label: &'static str,
    payload: String,
    /// How `payload` is read back: `json`, `text` or `base64`.
    form: &'static str,
    rows: usize,
}

/// Most queues that the page of a named dead letter queue links to.
const SOURCES_MAX: usize = 100;

#[derive(Template)]
#[template(path = "dead_letters.html")]
struct DeadLettersPage {
    frame: Frame,
    head: QueueHead,
    has_none: bool,
    /// The queues that name this one for their dead letters.
    sources: Vec<Arc<str>>,
    max_deliveries: u32,
    reasons: Vec<Choice>,
    group: String,
    groups: Vec<String>,
    error: Option<String>,
    condition: Condition,
    is_filtered: bool,
    kinds: Kinds,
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
        (status = 400, description = "A page that says that the query is wrong, or that this queue cannot have dead letters", body = String, content_type = "text/html"),
        (status = 404, description = "A page that says that there is no such queue", body = String, content_type = "text/html"),
    )
)]
pub(super) async fn dead_letters(mut visit: Visit, QueueName(name): QueueName, Asked(shown): Asked<Shown>) -> Result<Response, ErrorPage> {
    let queue = visit.queue(&name).await?;
    let head = QueueHead::of(&mut visit, &queue, Tab::DeadLetters).await?;
    let mut condition = Condition::new(&shown.condition);
    let wanted = wire::DeadLetters {
        queue: name.clone(),
        group: shown.group.clone(),
        reason: shown.reason.clone(),
        error: shown.error.clone(),
        filter: condition.text.clone(),
        ..wire::DeadLetters::default()
    };
    let (from_seq, count_from) = (shown.from.parse().unwrap_or(0), shown.count_from.parse().unwrap_or(0));
    let (listed, next) = condition.judged(listed(&mut visit, wire::DeadLetters { from_seq, ..wanted.clone() }).await)?;
    let kinds = condition.judged(Kinds::count(&mut visit, &wire::DeadLetters { from_seq: count_from, ..wanted.clone() }, address).await)?;
    let is_filtered = wanted != wire::DeadLetters { queue: name.clone(), ..wire::DeadLetters::default() };
    let named = QueueNames { dead_letter_queue: Some(name.clone()), limit: SOURCES_MAX, ..QueueNames::default() };
    let sources = visit.broker().queue_names(visit.caller(), named).await;
    // The figures do not tell whose the messages of a named dead letter queue are, so they are counted.
    let is_shared = !sources.is_empty() || queue.options.as_ref().and_then(queue_option::dead_letter_queue).is_some();
    let has_none = if is_shared { !is_filtered && from_seq == 0 && listed.is_empty() && next.is_none() } else { head.dead == 0 };
    let matching_count = match (is_filtered || is_shared, count_from == 0 && kinds.further.is_none()) {
        (false, _) => count(head.dead),
        (true, true) => count(kinds.letters),
        (true, false) => format!("at least {}", count(kinds.letters)),
    };
    let mut contracts = PageContracts::of(&name);
    let mut dead_letters = Vec::with_capacity(listed.len());
    for dead_letter in listed {
        let payload = dead_letter.payload.clone();
        dead_letters.push(view(contracts.view(&mut visit, dead_letter).await, &payload));
    }
    let link = |from: u64| format!("{}&from={from}#letters", address(&wanted));
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX));
    let pager = Pager {
        previous: (from_seq > 0).then(|| link(0)),
        previous_text: "First page",
        next: next.map(link),
        next_text: "Later",
        ..Pager::default()
    };
    let reasons = ["", "max-deliveries", "rejected", "invalid", "expired", "damaged", "unmatched"]
        .map(|reason| (reason, if reason.is_empty() { "any" } else { reason }));
    Ok(page(&DeadLettersPage {
        frame: visit.frame(format!("Dead letters of {name}"), if head.is_stream { Section::Streams } else { Section::Queues }),
        has_none,
        sources,
        head,
        has_contract: queue.contract.is_some(),
        contract: queue.contract.map(|contract| contract.message_type).unwrap_or_default(),
        max_deliveries: queue.options.and_then(|options| options.max_deliveries).unwrap_or_default(),
        reasons: choices(&reasons, &shown.reason),
        filter: kinds::selection(&wanted, None, now_ms),
        error: shown.error,
        condition,
        is_filtered,
        kinds,
        matching: if is_filtered { "that match" } else { "of them" },
        matching_count,
        groups: queue.groups.into_iter().map(|group| group.name).collect(),
        group: shown.group,
        dead_letters,
        pager,
    }))
}

/// One page of dead letters, and where the next one begins.
async fn listed(visit: &mut Visit, mut wanted: wire::DeadLetters) -> Result<(Vec<wire::Delivered>, Option<u64>), ErrorPage> {
    let mut listed = Vec::new();
    for _ in 0..STEPS_MAX {
        wanted.max = ROWS + 1 - u32::try_from(listed.len()).expect("a page at most");
        let step = visit.ask(op::DeadLetters, &wanted).await?;
        listed.extend(step.messages);
        if listed.len() > ROWS as usize {
            let next = listed.pop().map(|dead_letter| dead_letter.seq);
            return Ok((listed, next));
        }
        let Some(next) = step.next_seq else { return Ok((listed, None)) };
        wanted.from_seq = next;
        if search::is_enough(0, listed.iter().map(|dead_letter| dead_letter.payload.len()).sum()) {
            break;
        }
    }
    Ok((listed, Some(wanted.from_seq)))
}

/// The page that shows a selection.
fn address(wanted: &wire::DeadLetters) -> String {
    let error = wanted.error.as_ref().map_or_else(String::new, |error| format!("&error={}", encoded(error)));
    let [reason, group, filter] = [&wanted.reason, &wanted.group, &wanted.filter].map(|value| encoded(value));
    format!("/queues/{}/dead-letters?reason={reason}&group={group}&where={filter}{error}", wanted.queue)
}

fn view(message: MessageView, payload: &[u8]) -> DeadLetterView {
    let header = |name: &str| message.headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.clone()).unwrap_or_default();
    let (form, payload_label, payload) = match message.form {
        "json" => ("json", "Payload, as JSON", message.body.clone()),
        "text" => ("text", "Payload, as text", message.body.clone()),
        _ => ("base64", "Payload, in base64", BASE64.encode(payload)),
    };
    let path = match header("qwerq-reason").as_str() {
        "invalid" => message.violation.as_ref().map(|violation| violation.path.clone()).unwrap_or_default(),
        _ => String::new(),
    };
    let headers = message.headers.iter().filter(|(name, _)| name != "qwerq-stack").cloned().collect();
    DeadLetterView {
        position: message.seq,
        reason: header("qwerq-reason"),
        error: header("qwerq-error"),
        stack: qwerq_proto::printable::lines(&header("qwerq-stack")),
        path,
        group: header("qwerq-group"),
        attempts: header("qwerq-attempts"),
        first_failed: Time::parse(&header("qwerq-first-failed-at")),
        failed: Time::parse(&header("qwerq-failed-at")),
        rows: payload.lines().count().clamp(3, EDITOR_ROWS_MAX),
        payload_label,
        payload,
        form,
        message: MessageView { seq: message.seq % OWN_DLQ_BASE, headers, ..message },
    }
}
