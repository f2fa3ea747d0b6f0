//! The page of one queue: its problems, its messages by state, a search box, and its charts.
//!
//! `messages.rs` and `dead_letters.rs` render the lists. A search that names no state shows matches
//! from every state.

use askama::Template;
use axum::response::Response;
use qwerq_broker::quantity::{bytes, count};
use qwerq_proto::{op, wire};
use serde::Deserialize;
use tokio::sync::{Mutex, MutexGuard};
use utoipa::IntoParams;

use super::chart::{Chart, History};
use super::condition::Condition;
use super::extract::{LenientQuery, QueueName};
use super::frame::{ErrorPage, Frame, Section, page};
use super::link::encoded;
use super::query::Query;
use super::queue_head::{QueueHead, Tab};
use super::refusals::{self, RefusalView};
use super::running::{self, RunningJob};
use super::state::{Count, Counts, State};
use super::status::StatusView;
use super::time::Time;
use super::visit::Visit;
use super::{calls, dead_letters, groups, messages, services};

/// Maximum number of problems shown.
const TROUBLES: u32 = 10;

/// Maximum number of publishers that the page names.
const PUBLISHERS: usize = 8;

/// Memory counts as short once the limit leaves a page fewer bytes of payloads than this.
const AMPLE_PAGE_BYTES: usize = 8 << 20;

/// The query parameters of a queue's page.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(super) struct Params {
    /// `delayed`, `waiting`, `in-flight`, `retrying`, `dead`, `finished` or `stored`. Defaults to
    /// the most urgent state, or to all states for a search.
    state: String,
    /// Search: text, an expression, `key:KEY`, `delay-key:KEY`, `from:POSITION`,
    /// `where:EXPRESSION` or `text:TEXT`.
    pub(super) q: String,
    /// Search: part of the payload's JSON or text, of the id or of a header.
    pub(super) text: String,
    /// Search: the whole ordering key.
    pub(super) key: String,
    /// Search: the delay key.
    pub(super) delay_key: String,
    /// Search: a CEL expression over the fields of the payload.
    #[serde(rename = "where")]
    #[param(rename = "where")]
    pub(super) condition: String,
    /// The position at which the list starts.
    pub(super) from: String,
    /// For searches and finished messages, show only those before this position or record.
    pub(super) before: String,
    /// The cursor from the previous page, for lists that are not ordered by position.
    pub(super) after: String,
    /// Dead letters: `max-deliveries`, `rejected`, `invalid`, `expired`, `damaged`, `unmatched`,
    /// `unevaluated`, `incompatible` or `parts-failed`.
    pub(super) reason: String,
    /// Dead letters: the group in which they failed.
    pub(super) group: String,
    /// Dead letters: the error of one kind, with its placeholders. An empty value selects those
    /// without an error.
    pub(super) error: Option<String>,
    /// Dead letters: the position at which counting by error starts.
    pub(super) count_from: String,
    /// The charts' time range: `15m`, `1h`, `6h`, `24h` or `7d`.
    span: String,
    /// `none` omits the list of messages.
    list: String,
    /// See the consumers page.
    about: String,
    /// See the consumers page, which is shown instead if this is set.
    which: String,
}

/// The page context that a list is rendered in.
pub(super) struct Listing<'a> {
    pub(super) queue: &'a wire::QueueInfo,
    pub(super) head: &'a QueueHead,
    pub(super) params: &'a Params,
    pub(super) query: &'a Query,
    pub(super) counts: &'a Counts,
}

impl Listing<'_> {
    /// Returns the URL of a state's first page, keeping the current search.
    pub(super) fn address(&self, state: State) -> String {
        format!(
            "/queues/{}?state={}{}",
            self.queue.name,
            state.words().name,
            self.query.parameters()
        )
    }
}

/// The messages of one state.
pub(super) struct List {
    pub(super) state: State,
    pub(super) html: String,
    /// Whether the list has no messages and no next page.
    pub(super) is_empty: bool,
    /// Whether the list can be auto-refreshed: it is cheap to reload, and holds no user input.
    pub(super) renews: bool,
}

#[derive(Template)]
#[template(path = "queue.html")]
struct QueuePage<'a> {
    frame: Frame,
    head: &'a QueueHead,
    /// The URL for auto-refresh.
    renew: String,
    /// Whether the visitor may see messages, and not only counts.
    may_look: bool,
    publishers: Vec<String>,
    /// The number of publishers that are not named.
    more_publishers: usize,
    status: StatusView,
    /// The labels and values of the figures about calls.
    calls: Vec<(String, String)>,
    running: Vec<RunningJob>,
    /// Each state's count and URL.
    states: Vec<(&'a Count, String)>,
    /// The state shown, or `None` if the page shows matches from all states.
    current: Option<State>,
    /// The state that the search box searches, or `None` for all states.
    chosen: Option<State>,
    query: &'a Query,
    has_contract: bool,
    condition: Condition,
    lists: Vec<List>,
    renews_list: bool,
    refusals: Vec<RefusalView>,
    history: History,
    charts: Vec<Chart>,
    stored: String,
    size: String,
    /// The time of the oldest record.
    records_since: Time,
}

impl QueuePage<'_> {
    fn is_current(&self, count: &Count) -> bool {
        self.current == Some(count.state)
    }
}

/// The messages of a queue by state
#[utoipa::path(
    get, path = "/queues/{queue}", tag = "dashboard", params(("queue" = String, Path, description = "Name of the queue"), Params),
    responses(
        (status = 200, description = "The page", body = String, content_type = "text/html"),
        (status = 400, description = "An error page for an invalid query", body = String, content_type = "text/html"),
        (status = 404, description = "An error page: there is no such queue", body = String, content_type = "text/html"),
    )
)]
pub(super) async fn queue(
    visit: Visit,
    QueueName(name): QueueName,
    LenientQuery(params): LenientQuery<Params>,
) -> Result<Response, ErrorPage> {
    if !params.which.is_empty() {
        return groups::groups(
            visit,
            QueueName(name),
            LenientQuery(groups::Question { about: params.about, which: params.which }),
        )
        .await;
    }
    show(visit, name, params, None).await
}

/// A queue's page, showing stored messages
#[utoipa::path(
    get, path = "/queues/{queue}/messages", operation_id = "messages", tag = "dashboard",
    params(("queue" = String, Path, description = "Name of the queue"), Params),
    responses(
        (status = 200, description = "The page", body = String, content_type = "text/html"),
        (status = 400, description = "An error page for an invalid query", body = String, content_type = "text/html"),
        (status = 404, description = "An error page: there is no such queue", body = String, content_type = "text/html"),
    )
)]
pub(super) async fn stored(
    visit: Visit,
    QueueName(name): QueueName,
    LenientQuery(params): LenientQuery<Params>,
) -> Result<Response, ErrorPage> {
    show(visit, name, params, Some(State::Stored)).await
}

/// A queue's page, showing delayed messages
#[utoipa::path(
    get, path = "/queues/{queue}/delayed", tag = "dashboard", params(("queue" = String, Path, description = "Name of the queue"), Params),
    responses(
        (status = 200, description = "The page", body = String, content_type = "text/html"),
        (status = 400, description = "An error page for an invalid query", body = String, content_type = "text/html"),
        (status = 404, description = "An error page: there is no such queue", body = String, content_type = "text/html"),
    )
)]
pub(super) async fn delayed(
    visit: Visit,
    QueueName(name): QueueName,
    LenientQuery(params): LenientQuery<Params>,
) -> Result<Response, ErrorPage> {
    show(visit, name, params, Some(State::Delayed)).await
}

/// A queue's page, showing dead letters
#[utoipa::path(
    get, path = "/queues/{queue}/dead-letters", tag = "dashboard", params(("queue" = String, Path, description = "Name of the queue"), Params),
    responses(
        (status = 200, description = "The page", body = String, content_type = "text/html"),
        (status = 400, description = "An error page for an invalid query, or a queue that cannot have dead letters", body = String, content_type = "text/html"),
        (status = 404, description = "An error page: there is no such queue", body = String, content_type = "text/html"),
    )
)]
pub(super) async fn dead_letters(
    visit: Visit,
    QueueName(name): QueueName,
    LenientQuery(params): LenientQuery<Params>,
) -> Result<Response, ErrorPage> {
    show(visit, name, params, Some(State::Dead)).await
}

/// Waits until no other list is being rendered, if memory is short. Each list is sized by the
/// memory that is left, so several at once could exceed the limit.
async fn take_turn(page_bytes: usize) -> Option<MutexGuard<'static, ()>> {
    static TURN: Mutex<()> = Mutex::const_new(());
    if page_bytes < AMPLE_PAGE_BYTES { Some(TURN.lock().await) } else { None }
}

async fn show(
    mut visit: Visit,
    name: String,
    params: Params,
    of_path: Option<State>,
) -> Result<Response, ErrorPage> {
    let queue = visit.queue(&name).await?;
    let head = QueueHead::of(&mut visit, &queue, Tab::Messages).await?;
    if head.is_only_called && of_path.is_none() && params.state.is_empty() && params.q.is_empty() {
        return calls::show(visit, head).await;
    }

    let counts = Counts::of(&mut visit, &queue, &head).await;
    let contract = visit.broker().contracts().get(&name);
    let active = contract.as_ref().and_then(|contract| contract.active());
    let query = Query::of(&params, active.map(|active| &active.contract));
    let chosen = of_path.or_else(|| State::named(&params.state, &head));
    let current =
        query.only_state().or(chosen).or_else(|| (!query.is_search()).then(|| counts.first(&head)));
    let listing =
        Listing { queue: &queue, head: &head, params: &params, query: &query, counts: &counts };

    let may_look = visit.may_look(&name);
    let has_list = may_look && params.list != "none";
    let _turn = if has_list { take_turn(visit.broker().budget().page_bytes()).await } else { None };
    let mut condition = Condition::new(&query.condition);
    let lists = if has_list {
        condition.capture_error(lists(&mut visit, &listing, current).await)?
    } else {
        Vec::new()
    };
    let renews_list = current.is_some() && lists.iter().any(|list| list.renews);

    let status = visit
        .ask(op::Status, &wire::Status { queue: name.clone(), limit: TROUBLES, merge: true })
        .await?;
    let here = current.map_or_else(
        || format!("/queues/{name}?state={}", query.parameters()),
        |state| listing.address(state),
    );
    let history = History::of(&mut visit, &name, &params.span).await?.on_page(format!("{here}&"));
    let states = counts
        .0
        .iter()
        .filter(|count| count.state.applies_to(&head) || Some(count.state) == current);
    let states: Vec<_> = states.map(|count| (count, listing.address(count.state))).collect();
    let running = match queue.in_flight > 0 && current != Some(State::InFlight) {
        true => running::with_progress(&mut visit, &name).await,
        false => Vec::new(),
    };
    let controls = visit.ask(op::ControlsGet, &wire::QueueName { name: name.clone() }).await?;
    let options = queue.options.clone().unwrap_or_default();
    let mut publishers = Vec::new();
    let mut refusals = Vec::new();
    if visit.may_check(&name) {
        publishers = services::names(visit.clients(Some(&name)).await?, "publish");
    }
    if may_look {
        refusals = refusals::of(&mut visit, &name).await?;
    }
    let more_publishers = publishers.split_off(publishers.len().min(PUBLISHERS)).len();
    Ok(page(&QueuePage {
        renew: format!(
            "{here}&span={}{}",
            encoded(&params.span),
            if renews_list { "" } else { "&list=none" }
        ),
        may_look,
        publishers,
        more_publishers,
        status: StatusView::new(&visit, status, &[]),
        calls: controls.calls.as_ref().map(calls::figures).unwrap_or_default(),
        running,
        states,
        current,
        chosen,
        query: &query,
        has_contract: queue.contract.is_some(),
        condition,
        lists,
        renews_list,
        refusals,
        charts: [history.backlog(), history.oldest_wait(), history.rates()]
            .into_iter()
            .chain(history.handler_time())
            .collect(),
        history,
        stored: format_with_limit(queue.depth, options.max_messages, count),
        size: format_with_limit(
            queue.bytes,
            Some(qwerq_proto::queue_option::stored_bytes_max(&options)),
            bytes,
        ),
        records_since: Time::at(queue.records.map_or(0, |records| records.oldest_ms())),
        frame: visit.frame(name, if head.is_stream { Section::Streams } else { Section::Queues }),
        head: &head,
    }))
}

/// Returns the list for one state. Without a state, it returns the lists that have matches or more
/// to search.
async fn lists(
    visit: &mut Visit,
    listing: &Listing<'_>,
    current: Option<State>,
) -> Result<Vec<List>, ErrorPage> {
    if !listing.query.condition.is_empty() {
        // Have the broker validate the expression, even if there are no messages to evaluate it on.
        let name = listing.queue.name.clone();
        let filter = listing.query.condition.clone();
        let peek = wire::Peek {
            queue: name,
            from_seq: listing.queue.next_seq,
            filter,
            ..wire::Peek::default()
        };
        visit.ask(op::Peek, &peek).await?;
    }

    let mut lists = Vec::new();
    for state in current.map_or_else(|| listing.counts.occupied(listing.head), |state| vec![state])
    {
        let step = match state {
            State::Delayed => messages::delayed(visit, listing).await?,
            State::Waiting | State::Stored => messages::stored(visit, listing, state).await?,
            State::InFlight | State::Retrying => messages::begun(visit, listing, state).await?,
            State::Finished => messages::finished(visit, listing).await?,
            State::Dead => {
                lists.push(dead_letters::list(visit, listing).await?);
                continue;
            }
        };
        lists.push(messages::list(visit, listing, state, step).await);
    }
    lists.retain(|list| current.is_some() || !list.is_empty);
    Ok(lists)
}

/// Formats a value as `12 of 1,000`, or as `12` if there is no limit.
fn format_with_limit(value: u64, limit: Option<u64>, form: fn(u64) -> String) -> String {
    limit
        .filter(|limit| *limit > 0)
        .map_or_else(|| form(value), |limit| format!("{} of {}", form(value), form(limit)))
}
