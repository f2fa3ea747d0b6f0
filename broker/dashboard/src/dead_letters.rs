//! The `dead` list of a queue's page. It shows the dead letters grouped by error (`kinds.rs`), then
//! each one with a payload editor, and has actions on one, some or all of them.
//!
//! This module only renders the list. `assets/dead_letters.js` sends the actions.

use std::sync::Arc;

use askama::Template;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use qwerq_core::dispatch::Reason;
use qwerq_proto::{OWN_DLQ_BASE, op, wire};

use super::choice::{Choice, choices};
use super::frame::{ErrorPage, fragment};
use super::kinds::{self, Kinds};
use super::link::encoded;
use super::message::{MessageView, PageContracts};
use super::pager::Pager;
use super::query::Query;
use super::queue::{List, Listing};
use super::queue_head::QueueHead;
use super::search::{self, Progress};
use super::state::State;
use super::time::Time;
use super::visit::Visit;

/// Dead letters per page.
const ROWS: u32 = 25;

/// Dead letters that a text search reads in one step.
const SEARCHED_AT_ONCE: u32 = 200;

/// Maximum number of steps to fill a page. The broker reads a limited number of dead letters in
/// each step.
const STEPS_MAX: usize = 20;

/// Maximum height of the payload editor, in lines.
const EDITOR_ROWS_MAX: usize = 24;

struct DeadLetterView {
    message: MessageView,
    /// Unlike the message's `seq`, it is unique on the page.
    position: u64,
    /// Whether the payload lacks the values of masked fields, so that it must not be edited.
    is_masked: bool,
    reason: String,
    error: String,
    /// The handler's stack trace, without control characters.
    stack: String,
    /// The offending field, if the message violates the contract.
    path: String,
    group: String,
    attempts: String,
    first_failed: Time,
    failed: Time,
    /// The exact time of `failed`, which tells it from a dead letter with the same id.
    failed_at: String,
    payload_label: &'static str,
    payload: String,
    /// The encoding of `payload`: `json`, `text` or `base64`.
    form: &'static str,
    /// Whether its lines end with CRLF. An editor returns LF, so the script restores them.
    has_crlf: bool,
    rows: usize,
}

/// Maximum number of source queues that the page of a named dead letter queue links to.
const SOURCES_MAX: usize = 100;

#[derive(Template)]
#[template(path = "dead_letters.html")]
struct DeadLetters<'a> {
    head: &'a QueueHead,
    query: &'a Query,
    has_none: bool,
    /// The queues that use this one as their dead letter queue.
    sources: Vec<Arc<str>>,
    max_deliveries: u32,
    reasons: Vec<Choice>,
    group: String,
    groups: Vec<String>,
    error: Option<String>,
    is_filtered: bool,
    /// `None` during a text search, because the broker cannot count, redrive or purge by text.
    kinds: Option<Kinds>,
    /// The filter as a REST request body.
    filter: String,
    matching: &'static str,
    has_contract: bool,
    /// The message type of edited payloads.
    contract: String,
    dead_letters: Vec<DeadLetterView>,
    progress: Option<Progress>,
    pager: Pager,
}

pub(super) async fn list(visit: &mut Visit, listing: &Listing<'_>) -> Result<List, ErrorPage> {
    let &Listing { queue, head, params, query, counts } = listing;
    let all = wire::DeadLetters { queue: queue.name.clone(), ..wire::DeadLetters::default() };
    let wanted = wire::DeadLetters {
        group: params.group.clone(),
        reason: params.reason.clone(),
        error: params.error.clone(),
        filter: query.condition.clone(),
        ..all.clone()
    };
    let from_seq = params.from.parse().unwrap_or(0);
    let count_from = params.count_from.parse().unwrap_or(0);
    let Page { dead_letters, read, next } =
        page(visit, wire::DeadLetters { from_seq, ..wanted.clone() }, query).await?;
    let link =
        |from: u64| format!("{}{}&from={from}", listing.address(State::Dead), parameters(&wanted));
    let mut kinds = None;
    let mut progress = None;
    let mut pager = Pager::default();
    if query.has_text() {
        let searched = wire::Searched { read, ..wire::Searched::default() };
        let next = next.map(link).unwrap_or_default();
        progress = Some(Progress::of_list(
            State::Dead,
            dead_letters.len(),
            searched,
            counts.messages(State::Dead),
            next,
        ));
    } else {
        kinds = Some(
            Kinds::count(
                visit,
                &wire::DeadLetters { from_seq: count_from, ..wanted.clone() },
                address,
            )
            .await?,
        );
        pager = Pager {
            previous: (from_seq > 0).then(|| link(0)),
            previous_text: "First page",
            next: next.map(link),
            next_text: "Later",
            ..pager
        };
    }

    let is_filtered = wanted != all;
    let is_empty = dead_letters.is_empty() && next.is_none();

    let mut reasons = vec![("", "any")];
    reasons.extend(Reason::ALL.map(|reason| (reason.word(), reason.word())));
    let html = fragment(&DeadLetters {
        has_none: is_empty && !is_filtered && !query.has_text() && from_seq == 0,
        sources: visit.sources(&queue.name, SOURCES_MAX).await,
        head,
        query,
        has_contract: queue.contract.is_some(),
        contract: queue
            .contract
            .as_ref()
            .map(|contract| contract.message_type.clone())
            .unwrap_or_default(),
        max_deliveries: queue
            .options
            .as_ref()
            .and_then(|options| options.max_deliveries)
            .unwrap_or_default(),
        reasons: choices(&reasons, &params.reason),
        filter: kinds::selection(&wanted, None, None),
        error: params.error.clone(),
        is_filtered,
        kinds,
        matching: if is_filtered { "that match" } else { "of them" },
        groups: queue.groups.iter().map(|group| group.name.clone()).collect(),
        group: params.group.clone(),
        dead_letters,
        progress,
        pager,
    });
    Ok(List { state: State::Dead, html, is_empty, renews: false })
}

/// One page of dead letters.
#[derive(Default)]
struct Page {
    dead_letters: Vec<DeadLetterView>,
    /// How many dead letters the text search has scanned.
    read: u64,
    /// The position at which the next page starts.
    next: Option<u64>,
}

async fn page(
    visit: &mut Visit,
    mut wanted: wire::DeadLetters,
    query: &Query,
) -> Result<Page, ErrorPage> {
    let mut page = Page::default();
    let mut contracts = PageContracts::of(&wanted.queue);
    let mut bytes = 0;
    // Near the memory limit, the page ends by the size of its text, which can be many times that of
    // the payloads.
    let text_bytes_max = visit.broker().budget().page_bytes();
    let mut text_bytes = 0;
    wanted.max = if query.has_text() { SEARCHED_AT_ONCE } else { ROWS + 1 };
    for _ in 0..STEPS_MAX {
        let step = visit.ask(op::DeadLetters, &wanted).await?;
        let taken = match query.has_text() {
            true => {
                query
                    .search()
                    .verdicts(
                        visit,
                        &mut contracts,
                        step.messages.clone(),
                        &mut wire::Searched::default(),
                    )
                    .await
            }
            false => vec![true; step.messages.len()],
        };
        for (dead_letter, is_taken) in step.messages.into_iter().zip(taken) {
            let is_full = page.dead_letters.len() == ROWS as usize || text_bytes >= text_bytes_max;
            if is_taken && is_full {
                return Ok(Page { next: Some(dead_letter.seq), ..page });
            }
            page.read += 1;
            bytes += dead_letter.payload.len();
            if is_taken {
                let payload = dead_letter.payload.clone();
                let shown = view(contracts.view(visit, dead_letter).await, &payload);
                text_bytes += shown.payload.len();
                page.dead_letters.push(shown);
            }
        }

        let Some(next) = step.next_seq else { return Ok(page) };
        wanted.from_seq = next;
        if search::is_enough(visit, page.read, bytes) {
            break;
        }
    }
    Ok(Page { next: Some(wanted.from_seq), ..page })
}

/// Returns the URL of the page that shows a selection.
fn address(wanted: &wire::DeadLetters) -> String {
    format!(
        "/queues/{}?state=dead&where={}{}",
        wanted.queue,
        encoded(&wanted.filter),
        parameters(wanted)
    )
}

/// Returns the query parameters for a selection's reason, group and error.
fn parameters(wanted: &wire::DeadLetters) -> String {
    let error = wanted
        .error
        .as_ref()
        .map_or_else(String::new, |error| format!("&error={}", encoded(error)));
    format!("&reason={}&group={}{error}", encoded(&wanted.reason), encoded(&wanted.group))
}

fn view(message: MessageView, payload: &[u8]) -> DeadLetterView {
    let header = |name: &str| {
        message
            .headers
            .iter()
            .find(|(known, _)| known == name)
            .map(|(_, value)| value.clone())
            .unwrap_or_default()
    };
    let is_masked = qwerq_proto::mask::is_masked(payload);
    let breaks = |end: &str| message.body.matches(end).count();
    let has_crlf = message.form == "text" && breaks("\r") > 0;
    // No editor can keep a mix of line endings.
    let is_mixed = has_crlf && [breaks("\r"), breaks("\n")] != [breaks("\r\n"); 2];
    let (form, payload_label, payload) = match message.form {
        "json" => ("json", "Payload, as JSON", message.body.clone()),
        "text" if !is_mixed => ("text", "Payload, as text", message.body.clone()),
        _ => ("base64", "Payload, in base64", BASE64.encode(payload)),
    };
    let path = match header("qwerq-reason").as_str() {
        "invalid" => {
            message.violation.as_ref().map(|violation| violation.path.clone()).unwrap_or_default()
        }
        _ => String::new(),
    };
    let headers =
        message.headers.iter().filter(|(name, _)| name != "qwerq-stack").cloned().collect();
    DeadLetterView {
        position: message.seq,
        is_masked,
        reason: header("qwerq-reason"),
        error: header("qwerq-error"),
        stack: qwerq_proto::printable::lines(&header("qwerq-stack")),
        path,
        group: header("qwerq-group"),
        attempts: header("qwerq-attempts"),
        first_failed: Time::parse(&header("qwerq-first-failed-at")),
        failed: Time::parse(&header("qwerq-failed-at")),
        failed_at: header("qwerq-failed-at"),
        has_crlf,
        rows: payload.lines().count().clamp(3, EDITOR_ROWS_MAX),
        payload_label,
        payload,
        form,
        message: MessageView { seq: message.seq % OWN_DLQ_BASE, headers, ..message },
    }
}
