//! The global search box. It finds queues by part of their name, and uses FIND to look up messages
//! in any state, in the queues that the visitor may see.
//!
//! One request searches a limited number of queues, and returns a continuation cursor.
//! `assets/search.js` repeats the request.

use std::collections::BTreeSet;
use std::sync::Arc;

use askama::Template;
use axum::response::Response;
use qwerq_broker::metrics::GroupsOf;
use qwerq_broker::token::Right;
use qwerq_json::Findings;
use qwerq_proto::tracked::state;
use qwerq_proto::{ErrorCode, FIND_VALUE_BYTES_MAX, op, wire};
use serde::Deserialize;
use utoipa::IntoParams;

use super::extract::LenientQuery;
use super::frame::{ErrorPage, Frame, Section, page};
use super::link::encoded;
use super::message::{MessageView, PageContracts};
use super::query::Query;
use super::search::Progress;
use super::timeline::{self, Timeline};
use super::visit::Visit;

/// Maximum number of queues listed as name matches.
const NAMES_MAX: usize = 20;

/// Maximum number of links to the searches of single queues.
const UNREAD_MAX: usize = 50;

/// Maximum number of queues that one request searches for messages.
const QUEUES_MAX: usize = 200;

/// Maximum number of messages shown per queue. The newest are kept.
const HITS_OF_A_QUEUE: u32 = 20;

/// A request searches no further queues once it has found this many messages.
const HITS_MAX: usize = 100;

/// The query parameters of the search page.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(super) struct Params {
    /// Part of a queue's name, a message id, the whole value of a queue's `find_by` field, or a
    /// whole ordering key or unique key.
    q: String,
    /// The queue at which the search continues.
    queue: String,
}

/// One message in one group.
struct Hit {
    queue: String,
    what: String,
    href: String,
    /// The URL that lists all messages with this key. Only a queue's first hit has it, and the
    /// explanations.
    others: Option<String>,
    /// Why the key is waiting, for each group.
    explanations: Vec<String>,
    message: MessageView,
    timeline: Timeline,
}

#[derive(Template)]
#[template(path = "find.html")]
struct FindPage {
    frame: Frame,
    names: Vec<Arc<str>>,
    /// The URL that lists all matching queues, if there are more than `names` holds.
    more_names: Option<String>,
    hits: Vec<Hit>,
    notes: Vec<String>,
    /// Whether the input is an expression over the fields of the queues in `unread`.
    is_expression: bool,
    /// The queues whose own search may find more, because it also reads the payloads.
    unread: Vec<String>,
    more_unread: usize,
    progress: Progress,
}

/// Find a queue, or a message in any state
#[utoipa::path(
    get, path = "/search", tag = "dashboard", params(Params),
    responses(
        (status = 200, description = "The page", body = String, content_type = "text/html"),
        (status = 400, description = "An error page for an invalid query", body = String, content_type = "text/html"),
    )
)]
pub(super) async fn find(
    mut visit: Visit,
    LenientQuery(params): LenientQuery<Params>,
) -> Result<Response, ErrorPage> {
    visit.leads()?;
    let queues = visit.broker().stats(visit.caller(), GroupsOf::None).await.queues;
    let part = params.q.trim().to_lowercase();
    let mut names: Vec<_> = queues
        .iter()
        .map(|queue| Arc::clone(&queue.name))
        .filter(|name| name.to_lowercase().contains(&part))
        .collect();
    names.sort_by_key(|name| name.len() != part.len());
    let more_names = (names.len() > NAMES_MAX).then(|| format!("/?q={}", encoded(&part)));
    names.truncate(NAMES_MAX);

    // Pasted text often ends with a space.
    let value = params.q.trim();
    let is_value = (1..=FIND_VALUE_BYTES_MAX).contains(&value.len());
    let listed: BTreeSet<&str> = queues.iter().map(|queue| &*queue.name).collect();
    let is_searched = |queue: &str| {
        is_value
            && visit.may_look(queue)
            && *queue >= *params.queue
            && Findings::searches(queue, |source| listed.contains(source))
    };
    let searched: Vec<_> = queues.iter().filter(|queue| is_searched(&queue.name)).collect();
    let mut findings = Findings::default();
    let mut fitting = Vec::new();
    let mut looked_at = 0;
    let mut next = String::new();
    for (visited, queue) in searched.into_iter().enumerate() {
        if visited == QUEUES_MAX || findings.count() >= HITS_MAX {
            next = format!("/search?q={}&queue={}", encoded(&params.q), queue.name);
            break;
        }
        if fits(&visit, &queue.name, value) {
            fitting.push(queue.name.to_string());
        }
        match look_in(&mut visit, &queue.name, value, &mut findings).await {
            Ok(messages) => looked_at += messages,
            Err(page) if page.error.known_code() == Some(ErrorCode::QueueNotFound) => {}
            Err(page) => return Err(page),
        }
    }

    let mut unread = findings.take_unread();
    let is_expression = !fitting.is_empty();
    if is_expression {
        unread = fitting;
    }
    let more_unread = unread.split_off(unread.len().min(UNREAD_MAX)).len();
    let (found, notes) = findings.end();
    let mut hits = Vec::new();
    let mut explained = BTreeSet::new();
    for (queue, tracked) in found {
        let waits = tracked.matched == "ordering-key"
            && tracked.record.is_none()
            && tracked.dead_letter_queue.is_empty();
        let explains = waits && tracked.state != state::DELAYED && explained.insert(queue.clone());
        let holds_key = tracked.matched == "unique-key";
        let mut hit = hit(&mut visit, queue, tracked).await;
        if holds_key {
            hit.explanations.push(format!("Message {} holds this unique key.", hit.message.id));
        }
        if explains {
            explain_key(&mut visit, &mut hit, value).await;
        }
        hits.push(hit);
    }

    let progress =
        Progress::new(hits.len(), looked_at, queues.iter().map(|queue| queue.depth).sum(), next);
    let frame = visit.frame("Search", Section::Nowhere).searching(&params.q);
    let frame = frame.listing(visit.may_everywhere(Right::Look));
    Ok(page(&FindPage {
        frame,
        names,
        more_names,
        hits,
        notes,
        is_expression,
        unread,
        more_unread,
        progress,
    }))
}

/// Returns whether `typed` is an expression over the fields of a queue's messages.
fn fits(visit: &Visit, queue: &str, typed: &str) -> bool {
    let contract = visit.broker().contracts().get(queue);
    let active = contract.as_ref().and_then(|contract| contract.active());
    active.is_some_and(|active| Query::is_valid_expression(typed, &active.contract))
}

/// Searches one queue and adds the results to `findings`. Returns the number of messages and
/// records searched.
async fn look_in(
    visit: &mut Visit,
    queue: &str,
    value: &str,
    findings: &mut Findings,
) -> Result<u64, ErrorPage> {
    let info = visit.queue(queue).await?;
    findings.add(
        &info,
        visit
            .ask(
                op::Find,
                &wire::Find {
                    queue: queue.to_owned(),
                    value: value.to_owned(),
                    max: HITS_OF_A_QUEUE,
                },
            )
            .await?,
    );
    Ok(info.depth + info.records.map_or(0, |records| records.count))
}

async fn hit(visit: &mut Visit, queue: String, tracked: wire::Tracked) -> Hit {
    let state = tracked.state.clone();
    let record = tracked.record;
    let (message, timeline) =
        timeline::view(visit, &mut PageContracts::of(&queue), &queue, tracked).await;
    let MessageView { seq, id, .. } = &message;
    let (what, rest) = match (state.as_str(), record) {
        (state::DELAYED, _) => ("a delayed message".to_owned(), format!("?state=delayed&q={id}")),
        (state::DEAD_LETTER, _) => {
            (format!("the dead letter of message {seq}"), format!("?state=dead&q={id}"))
        }
        (_, Some(record)) => (
            format!("the record of message {seq}"),
            format!("?state=finished&before={}#record-{record}", record + 1),
        ),
        (_, None) => (format!("message {seq}"), format!("/message?seq={seq}")),
    };
    Hit {
        href: format!("/queues/{queue}{rest}"),
        queue,
        what,
        others: None,
        explanations: Vec::new(),
        message,
        timeline,
    }
}

async fn explain_key(visit: &mut Visit, hit: &mut Hit, key: &str) {
    let request = wire::Explain {
        queue: hit.queue.clone(),
        ordering_key: key.to_owned(),
        ..wire::Explain::default()
    };
    let explained = visit.try_ask(op::Explain, &request).await.unwrap_or_default();
    hit.explanations.extend(
        explained.explanations.into_iter().take(NAMES_MAX).map(|explanation| explanation.text),
    );
    hit.others = Some(format!("/queues/{}?q=key:{}", hit.queue, encoded(key)));
}
