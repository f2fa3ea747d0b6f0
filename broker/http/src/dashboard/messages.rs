//! The message browser: the messages of a queue or stream, page by page from a position, or as results of a search. Browsing leases
//! nothing.

use askama::Template;
use axum::response::Response;
use qwerq_proto::{op, wire};
use serde::Deserialize;
use utoipa::IntoParams;

use super::asked::{Asked, QueueName};
use super::condition::Condition;
use super::frame::{ErrorPage, Frame, Section, page};
use super::link::encoded;
use super::message::{MessageView, PageContracts};
use super::pager::Pager;
use super::queue_head::{QueueHead, Tab};
use super::search::{self, Progress, Search};
use super::visit::Visit;

/// Messages of one page.
const ROWS: u32 = 50;

/// What is looked for.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(super) struct Sought {
    /// First position, when no text or key is searched for.
    from: String,
    /// Search: the whole ordering key.
    key: String,
    /// Search: part of the payload's JSON or text, of the id or of a header.
    text: String,
    /// Search: only before this position.
    before: String,
    /// Only messages for which this CEL expression over the fields of the payload is true.
    #[serde(rename = "where")]
    #[param(rename = "where")]
    condition: String,
}

impl Sought {
    fn is_search(&self) -> bool {
        !self.key.is_empty() || !self.text.is_empty()
    }
}

#[derive(Template)]
#[template(path = "messages.html")]
struct MessagesPage {
    frame: Frame,
    head: QueueHead,
    from_word: &'static str,
    from: String,
    key: String,
    text: String,
    has_contract: bool,
    condition: Condition,
    messages: Vec<MessageView>,
    /// Of a search.
    progress: Option<Progress>,
    pager: Pager,
}

/// The messages of a queue
#[utoipa::path(
    get, path = "/queues/{queue}/messages", tag = "dashboard", params(("queue" = String, Path, description = "Name of the queue"), Sought),
    responses(
        (status = 200, description = "The page", body = String, content_type = "text/html"),
        (status = 400, description = "A page that says that the query is wrong", body = String, content_type = "text/html"),
        (status = 404, description = "A page that says that there is no such queue", body = String, content_type = "text/html"),
    )
)]
pub(super) async fn messages(mut visit: Visit, QueueName(name): QueueName, Asked(sought): Asked<Sought>) -> Result<Response, ErrorPage> {
    let queue = visit.queue(&name).await?;
    let head = QueueHead::of(&mut visit, &queue, Tab::Messages).await?;
    let mut condition = Condition::new(&sought.condition);
    let (found, from, progress, pager) = match sought.is_search() {
        _ if !condition.text.is_empty() => {
            let outcome = filtered(&mut visit, &queue, &condition.text, sought.from.trim().parse().unwrap_or(0)).await;
            let (found, progress) = condition.judged(outcome)?;
            (found, String::new(), progress, Pager::default())
        }
        true => {
            let (found, progress) = searched(&mut visit, &queue, &sought).await?;
            (found, String::new(), Some(progress), Pager::default())
        }
        false => {
            let (found, from, pager) = listed(&mut visit, &queue, &sought, head.is_stream).await?;
            (found, from.to_string(), None, pager)
        }
    };
    let mut contracts = PageContracts::of(&name);
    let mut messages = Vec::with_capacity(found.len());
    for message in found {
        messages.push(contracts.view(&mut visit, message).await);
    }
    Ok(page(&MessagesPage {
        frame: visit.frame(format!("Messages of {name}"), if head.is_stream { Section::Streams } else { Section::Queues }),
        from_word: if head.is_stream { "From offset" } else { "From position" },
        head,
        from,
        key: sought.key,
        text: sought.text,
        has_contract: queue.contract.is_some(),
        condition,
        messages,
        progress,
        pager,
    }))
}

/// The messages from a position on, and the links to the neighbouring pages.
async fn listed(
    visit: &mut Visit,
    queue: &wire::QueueInfo,
    sought: &Sought,
    is_stream: bool,
) -> Result<(Vec<wire::Delivered>, u64, Pager), ErrorPage> {
    // A stream opens at its end, because people look for the newest messages.
    let from = match sought.from.trim().parse() {
        Ok(from) => from,
        Err(_) if is_stream => queue.next_seq.saturating_sub(ROWS.into()).max(queue.first_seq),
        Err(_) => queue.first_seq,
    };
    let mut messages = search::peek(visit, &queue.name, from, ROWS + 1).await?;
    // An answer ends early when messages are large.
    let next = match messages.len() > ROWS as usize {
        true => messages.pop().map(|message| message.seq),
        false => match messages.last() {
            Some(last) => search::peek(visit, &queue.name, last.seq + 1, 1).await?.first().map(|next| next.seq),
            None => None,
        },
    };
    let link = |from: u64| format!("/queues/{}/messages?from={from}", queue.name);
    let pager = Pager {
        words: String::new(),
        previous: (from > queue.first_seq).then(|| link(from.saturating_sub(ROWS.into()).max(queue.first_seq))),
        previous_text: "Earlier",
        next: next.map(link),
        next_text: "Later",
    };
    Ok((messages, from, pager))
}

/// The next part of a search.
async fn searched(visit: &mut Visit, queue: &wire::QueueInfo, sought: &Sought) -> Result<(Vec<wire::Delivered>, Progress), ErrorPage> {
    let search = Search::new(&sought.key, &sought.text);
    let before = sought.before.trim().parse().unwrap_or(queue.next_seq).min(queue.next_seq);
    let found = search::back(visit, &queue.name, &search, queue.first_seq, before, ROWS as usize).await?;
    let total = queue.depth.saturating_sub(queue.delayed);
    let next = found.before.map_or_else(String::new, |before| {
        format!("/queues/{}/messages?key={}&text={}&before={before}", queue.name, encoded(&sought.key), encoded(&sought.text))
    });
    let progress = Progress { further: "Search further back", ..Progress::new(found.messages.len(), found.looked_at, total, next) };
    Ok((found.messages, progress))
}

/// The next step of a search with an expression. The broker evaluates it, from the oldest message to the newest.
async fn filtered(
    visit: &mut Visit,
    queue: &wire::QueueInfo,
    filter: &str,
    from_seq: u64,
) -> Result<(Vec<wire::Delivered>, Option<Progress>), ErrorPage> {
    let peek = wire::Peek { queue: queue.name.clone(), from_seq, max: ROWS, filter: filter.to_owned(), start_at: None };
    let step = visit.ask(op::Peek, &peek).await?;
    let wire::Searched { read, unevaluated, reason, .. } = step.searched.unwrap_or_default();
    let next =
        step.next_seq.map_or_else(String::new, |next| format!("/queues/{}/messages?where={}&from={next}", queue.name, encoded(filter)));
    let progress = Progress::new(step.messages.len(), read, queue.depth.saturating_sub(queue.delayed), next);
    Ok((step.messages, Some(Progress { unevaluated, reason, ..progress })))
}
