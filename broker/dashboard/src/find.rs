//! The search box: finds queues by a part of their name, and messages by their id or ordering key, in the queues that the visitor may see.
//!
//! One request reads a limited number of messages, and says where to continue. `assets/search.js` repeats the request.

use std::sync::Arc;

use askama::Template;
use axum::response::Response;
use qwerq_broker::metrics::{GroupsOf, QueueStats};
use qwerq_proto::{ErrorCode, name, op, wire};
use serde::Deserialize;
use utoipa::IntoParams;

use super::asked::Asked;
use super::frame::{ErrorPage, Frame, Section, page};
use super::link::encoded;
use super::message::{MessageView, PageContracts};
use super::search::{self, Progress, Search};
use super::visit::Visit;

/// Queues that are listed for their name.
const NAMES_MAX: usize = 20;

/// Queues in which one request looks for messages.
const QUEUES_MAX: usize = 50;

/// Delayed messages in one request to the shard.
const DELAYED_AT_ONCE: u32 = 200;

/// What is looked for, and where the search continues.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(super) struct Sought {
    /// Part of a queue's name, a message id, or a whole ordering key.
    q: String,
    /// Continue with this queue.
    queue: String,
    /// In that queue: only before this position.
    before: String,
    /// In that queue: only the delayed messages after this place.
    after: String,
}

/// The newest message of one queue that has the id or the key.
struct Hit {
    queue: Arc<str>,
    what: String,
    href: String,
    /// The page with all messages of the key.
    others: Option<String>,
    /// Why the key waits in each group.
    explanations: Vec<String>,
    message: MessageView,
}

#[derive(Template)]
#[template(path = "find.html")]
struct FindPage {
    frame: Frame,
    names: Vec<Arc<str>>,
    /// The page with all queues of that name, if they are more.
    more_names: Option<String>,
    hits: Vec<Hit>,
    progress: Progress,
}

/// Find a queue, a message id or an ordering key
#[utoipa::path(
    get, path = "/search", tag = "dashboard", params(Sought),
    responses(
        (status = 200, description = "The page", body = String, content_type = "text/html"),
        (status = 400, description = "A page that says that the query is wrong", body = String, content_type = "text/html"),
    )
)]
pub(super) async fn find(mut visit: Visit, Asked(sought): Asked<Sought>) -> Result<Response, ErrorPage> {
    visit.leads()?;
    let mut queues = visit.broker().stats(visit.caller(), GroupsOf::None).await.queues;
    let part = sought.q.trim().to_lowercase();
    let mut names: Vec<_> = queues.iter().map(|queue| Arc::clone(&queue.name)).filter(|name| name.to_lowercase().contains(&part)).collect();
    names.sort_by_key(|name| name.len() != part.len());
    let more_names = (names.len() > NAMES_MAX).then(|| format!("/?q={}", encoded(&part)));
    names.truncate(NAMES_MAX);
    queues.retain(|queue| queue.depth > 0 && !sought.q.is_empty());
    let mut scan = Scan { sought: &sought, search: Search::key_or_id(&sought.q), hits: Vec::new(), looked_at: 0, bytes: 0 };
    let mut next = String::new();
    for (visited, queue) in queues.iter().filter(|queue| *queue.name >= *sought.queue).enumerate() {
        let rest = if visited == QUEUES_MAX || scan.is_spent() { Ok(Some(String::new())) } else { scan.queue(&mut visit, queue).await };
        match rest {
            Ok(None) => {}
            Ok(Some(place)) => {
                next = format!("/search?q={}&queue={}{place}", encoded(&sought.q), queue.name);
                break;
            }
            Err(page) if page.error.known_code() == Some(ErrorCode::QueueNotFound) => {}
            Err(page) => return Err(page),
        }
    }
    let total = queues.iter().map(|queue| queue.depth).sum();
    let progress = Progress::new(scan.hits.len(), scan.looked_at, total, next);
    let frame = visit.frame("Search", Section::Nowhere).searching(&sought.q);
    Ok(page(&FindPage { frame, names, more_names, hits: scan.hits, progress }))
}

/// The work of one request.
struct Scan<'a> {
    sought: &'a Sought,
    search: Search,
    hits: Vec<Hit>,
    looked_at: u64,
    bytes: usize,
}

impl Scan<'_> {
    fn is_spent(&self) -> bool {
        search::is_enough(self.looked_at, self.bytes)
    }

    /// Looks until the first hit. Gives the end of the address that continues in this queue, if the request has read enough before.
    async fn queue(&mut self, visit: &mut Visit, queue: &QueueStats) -> Result<Option<String>, ErrorPage> {
        let (before, after) = if *queue.name == *self.sought.queue { (&*self.sought.before, &*self.sought.after) } else { ("", "") };
        let info = visit.queue(&queue.name).await?;
        let before = before.parse().unwrap_or(info.next_seq).min(info.next_seq);
        let found = search::back(visit, &queue.name, &self.search, info.first_seq, before, 1).await?;
        (self.looked_at, self.bytes) = (self.looked_at + found.looked_at, self.bytes + found.bytes);
        if let Some(message) = found.messages.into_iter().next() {
            self.hit(visit, &queue.name, message, None).await;
            return Ok(None);
        }
        if let Some(before) = found.before {
            return Ok(Some(format!("&before={before}")));
        }
        if info.delayed == 0 {
            return Ok(None);
        }
        let mut request = wire::PeekDelayed { queue: info.name, after: after.to_owned(), max: DELAYED_AT_ONCE, ..Default::default() };
        loop {
            if self.is_spent() {
                return Ok(Some(format!("&before=0&after={}", encoded(&request.after))));
            }
            let delayed = visit.ask(op::PeekDelayed, &request).await?;
            for message in delayed.messages.into_iter().filter_map(|stored| stored.message) {
                (self.looked_at, self.bytes) = (self.looked_at + 1, self.bytes + message.payload.len());
                if self.search.takes(&message, None) {
                    self.hit(visit, &queue.name, message, Some(&request.after)).await;
                    return Ok(None);
                }
            }
            request.after = delayed.next;
            if request.after.is_empty() {
                break;
            }
        }
        Ok(None)
    }

    /// `delayed_after`: the message is delayed, and comes after this place.
    async fn hit(&mut self, visit: &mut Visit, queue: &Arc<str>, message: wire::Delivered, delayed_after: Option<&str>) {
        let (seq, key) = (message.seq, &self.sought.q);
        let (what, href) = match (delayed_after, queue.strip_suffix(name::DLQ_SUFFIX)) {
            (Some(after), _) => ("a delayed message".to_owned(), format!("/queues/{queue}?state=delayed&after={}", encoded(after))),
            (None, Some(source)) if visit.queue(source).await.is_ok() => {
                (format!("dead letter {seq}"), format!("/queues/{source}?state=dead&from={seq}#letter-{seq}"))
            }
            (None, _) => (format!("message {seq}"), format!("/queues/{queue}/message?seq={seq}")),
        };
        let is_key = message.ordering_key == *key && delayed_after.is_none();
        let mut explanations = Vec::new();
        if is_key && !name::is_dlq(queue) {
            let request = wire::Explain { queue: queue.to_string(), ordering_key: key.clone(), ..wire::Explain::default() };
            let explained = visit.try_ask(op::Explain, &request).await.unwrap_or_default();
            explanations.extend(explained.explanations.into_iter().take(NAMES_MAX).map(|explanation| explanation.text));
        }
        let others = is_key.then(|| format!("/queues/{queue}?q=key:{}", encoded(key)));
        let message = PageContracts::of(queue).view(visit, message).await;
        self.hits.push(Hit { queue: Arc::clone(queue), what, href, others, explanations, message });
    }
}
