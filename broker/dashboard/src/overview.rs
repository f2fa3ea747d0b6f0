//! The overview page: current problems and their remedies, all queues (those with problems first),
//! and one chart. If there are no queues, it shows how to create one.

use askama::Template;
use axum::response::Response;
use qwerq_broker::metrics::{GroupsOf, QueueStats};
use qwerq_broker::problems::Checked;
use qwerq_broker::token::Right;
use qwerq_proto::wire;
use serde::Deserialize;
use utoipa::IntoParams;

use super::chart::History;
use super::choice::{Choice, choices};
use super::extract::LenientQuery;
use super::frame::{ErrorPage, Frame, Section, page};
use super::jobs;
use super::pager::{self, Pager};
use super::queue_table::{self, Entry};
use super::status::StatusView;
use super::visit::Visit;

/// Maximum number of problems shown by default, and when the visitor asks for all.
const TROUBLES: u32 = 8;
const TROUBLES_MAX: u32 = 1_000;

/// The query parameters of the overview.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(super) struct Params {
    /// Part of a queue's name.
    q: String,
    /// Show only the job types of this router.
    router: String,
    /// The sort order: `trouble`, `name`, `wait` or `backlog`.
    sort: String,
    /// The page number, starting at 1.
    page: String,
    /// The chart's time range: `15m`, `1h`, `6h`, `24h` or `7d`.
    span: String,
    /// `all` shows up to 1,000 problems.
    troubles: String,
}

struct Step {
    text: &'static str,
    command: &'static str,
}

/// The getting-started steps shown when there are no queues.
const FIRST_STEPS: [Step; 4] = [
    Step {
        text: "Create a project in an empty folder. The language can also be python, go or rust.",
        command: "qwer-q init --lang typescript",
    },
    Step {
        text: "Create its queue and contract. Add --broker unless this broker is at localhost:9876.",
        command: "qwer-q apply",
    },
    Step {
        text: "Publish a message. A body that breaks the contract is refused, with the field.",
        command: "qwer-q publish -q orders --body '{\"id\": \"A-1\"}'",
    },
    Step {
        text: "Consume it for the group that the project declares.",
        command: "qwer-q consume -q orders -g billing -n 1",
    },
];

#[derive(Template)]
#[template(path = "overview.html")]
struct Overview {
    frame: Frame,
    is_empty: bool,
    may_create: bool,
    /// The number of queues. live.js uses it to notice that queues were created or deleted.
    queues: usize,
    first_steps: &'static [Step],
    /// The overall status and chart. `None` if the list of queues is filtered.
    whole: Option<(StatusView, History)>,
    shows_all: bool,
    /// Whether the table has a problem column. It does only if the list above does not show every
    /// problem.
    names_troubles: bool,
    search: String,
    sorts: Vec<Choice>,
    /// The only router that is shown, or empty.
    router: String,
    /// Whether the visitor may list that router's jobs.
    may_look: bool,
    entries: Vec<Entry>,
    pager: Pager,
}

/// All queues
#[utoipa::path(
    get, path = "/", tag = "dashboard", params(Params),
    responses((status = 200, description = "The page", body = String, content_type = "text/html"))
)]
pub(super) async fn overview(
    mut visit: Visit,
    LenientQuery(params): LenientQuery<Params>,
) -> Result<Response, ErrorPage> {
    visit.leads()?;
    let stats = visit.broker().stats(visit.caller(), GroupsOf::None).await;
    let known = stats.queues.len();
    let checked = visit.broker().check(&stats.queues);
    let shows_all = params.troubles == "all";
    let mut whole = None;
    if params.q.trim().is_empty() && params.router.is_empty() {
        // A STATUS request would collect the metrics of all queues a second time.
        let limit = if shows_all { TROUBLES_MAX } else { TROUBLES };
        let request = wire::Status { limit, merge: true, ..wire::Status::default() };
        let status = visit.broker().status_from(visit.caller(), &stats, &checked, &request).await;
        let status =
            StatusView::new(&visit, status.map_err(|error| visit.refused(error))?, &stats.queues);
        whole = Some((status, History::of(&mut visit, "", &params.span).await?));
    }

    // A dead letter queue is shown as a part of its source queue.
    let mut found: Vec<(&QueueStats, &Checked)> =
        stats.queues.iter().zip(&checked).filter(|(_, checked)| !checked.is_part).collect();
    let all = found.len();
    found.retain(|(queue, _)| queue.name.contains(params.q.trim()));
    found.retain(|(queue, _)| params.router.is_empty() || jobs::belongs_to(queue, &params.router));
    let may_look = found.iter().all(|(queue, _)| visit.may_look(&queue.name));

    // A search lists job types individually, because totals for part of a router would be
    // misleading.
    let found = queue_table::arrange(found, &params.sort, params.q.trim().is_empty());
    let link = |number| {
        format!(
            "/?q={}&sort={}&page={number}#queues",
            super::link::encoded(&params.q),
            super::link::encoded(&params.sort)
        )
    };
    let (found, pager) = pager::numbered(found, params.page.parse().unwrap_or(1), link);
    let entries = queue_table::entries(&mut visit, found).await;
    let sorts = [
        ("trouble", "Problems first"),
        ("name", "By name"),
        ("wait", "By oldest wait"),
        ("backlog", "By backlog"),
    ];
    Ok(page(&Overview {
        frame: visit
            .frame("Queues", Section::Queues)
            .listing(known == 0 || visit.may_everywhere(Right::Monitor)),
        is_empty: all == 0,
        may_create: visit.caller().principal.may_somewhere(Right::Manage),
        queues: known,
        first_steps: &FIRST_STEPS,
        names_troubles: whole.as_ref().is_none_or(|(status, _)| !status.names_each()),
        whole,
        shows_all,
        sorts: choices(&sorts, &params.sort),
        search: params.q,
        may_look,
        entries,
        router: params.router,
        pager,
    }))
}
