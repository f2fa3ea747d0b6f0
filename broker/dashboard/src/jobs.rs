//! The dead or finished jobs of all job types of a router, in one list.
//!
//! Each queue is already ordered by time, so a page merges them by reading one job ahead in each.
//! The cursor holds a position for every queue that earlier pages have read from.

use std::collections::BTreeMap;

use askama::Template;
use axum::response::Response;
use qwerq_broker::metrics::{GroupsOf, QueueStats};
use qwerq_broker::timestamp;
use qwerq_broker::token::Right;
use qwerq_proto::{ErrorCode, OWN_DLQ_BASE, op, wire};
use serde::Deserialize;
use utoipa::IntoParams;

use super::action::{Action, object};
use super::extract::LenientQuery;
use super::frame::{ErrorPage, Frame, Section, page};
use super::link::encoded;
use super::message::{PageContracts, glimpse};
use super::pager::Pager;
use super::state::State;
use super::time::Time;
use super::timeline;
use super::visit::Visit;

/// Jobs per page.
const ROWS: usize = 50;

/// The query parameters of a router's job list.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(super) struct Params {
    /// The name of the router.
    router: String,
    /// `dead`, the default, or `finished`.
    state: String,
    /// The cursor from the previous page.
    after: String,
}

/// A dead letter or a record.
struct Job {
    queue: String,
    seq: u64,
    /// The URL that opens it on its queue's page.
    href: String,
    glimpse: String,
    outcome: String,
    is_failure: bool,
    /// The reason of a dead letter, or the duration of a finished job.
    detail: String,
    ended_ms: u64,
    /// The position at which its queue continues after it.
    next: u64,
}

impl Job {
    fn ended(&self) -> Time {
        Time::at(self.ended_ms)
    }
}

#[derive(Template)]
#[template(path = "jobs.html")]
struct JobsPage {
    frame: Frame,
    router: String,
    has_types: bool,
    state: State,
    /// The current tab in `router_tabs.html`.
    tab: &'static str,
    jobs: Vec<Job>,
    redrive: Option<Action>,
    pager: Pager,
}

/// Returns whether `queue` is or was a job type of `router`.
pub(super) fn belongs_to(queue: &QueueStats, router: &str) -> bool {
    queue.router().or_else(|| queue.former_router()) == Some(router)
}

/// The dead or finished jobs of a router
#[utoipa::path(
    get, path = "/jobs", tag = "dashboard", params(Params),
    responses((status = 200, description = "The page", body = String, content_type = "text/html"))
)]
pub(super) async fn jobs(
    mut visit: Visit,
    LenientQuery(params): LenientQuery<Params>,
) -> Result<Response, ErrorPage> {
    visit.leads()?;
    let Params { router, state, after } = params;
    let state = if state == "finished" { State::Finished } else { State::Dead };
    let mut queues = visit.broker().stats(visit.caller(), GroupsOf::None).await.queues;
    queues.retain(|queue| belongs_to(queue, &router));

    let mut positions = parse_cursor(&after);
    let mut heads = Vec::new();
    for queue in &queues {
        let position = positions.get(job_name(&queue.name)).copied();
        heads.extend(read(&mut visit, state, &queue.name, position).await?);
    }

    // On later pages, `heads` lacks the queues whose dead letters were all listed before.
    let is_first_dead_page = state == State::Dead && after.is_empty();
    let redrive =
        if is_first_dead_page { redrive_all(&visit, &router, &queues, &heads) } else { None };

    let mut listed = Vec::new();
    while listed.len() < ROWS {
        let candidates = heads.iter().enumerate();
        let first = match state {
            State::Finished => candidates.max_by_key(|(_, job)| job.ended_ms),
            _ => candidates.min_by_key(|(_, job)| job.ended_ms),
        };
        let Some((index, _)) = first else { break };

        let job = heads.remove(index);
        positions.insert(job_name(&job.queue).to_owned(), job.next);
        heads.extend(read(&mut visit, state, &job.queue, Some(job.next)).await?);
        listed.push(job);
    }

    let here = format!("/jobs?router={}&state={}", encoded(&router), state.words().name);
    let pager = Pager {
        words: String::new(),
        next: (!heads.is_empty()).then(|| format!("{here}&after={}", cursor(&positions))),
        next_text: if state == State::Finished { "Earlier" } else { "Later" },
        previous: (!after.is_empty()).then_some(here),
        previous_text: "First page",
    };
    Ok(page(&JobsPage {
        frame: visit.frame(format!("{} jobs of {router}", state.words().title), Section::Queues),
        router,
        has_types: !queues.is_empty(),
        state,
        tab: state.words().name,
        jobs: listed,
        redrive,
        pager,
    }))
}

/// Returns the button that redrives the queues of the jobs in `oldest`, if the visitor may manage
/// them all. Like the command, it leaves out removed job types, which may have no worker.
fn redrive_all(
    visit: &Visit,
    router: &str,
    queues: &[QueueStats],
    oldest: &[Job],
) -> Option<Action> {
    let current = queues.iter().filter(|queue| queue.router() == Some(router));
    let mut names: Vec<&str> = current.map(|queue| &*queue.name).collect();
    names.retain(|name| oldest.iter().any(|job| job.queue == *name));
    let may_manage = names.iter().all(|name| visit.caller().principal.may(Right::Manage, name));
    if names.is_empty() || !may_manage {
        return None;
    }

    Some(Action {
        label: "Redrive all".to_owned(),
        subject: router.to_owned(),
        command: format!("qwer-q dlq redrive {router} --router"),
        path: "/api/v1/queues/{queue}/dlq/redrive".to_owned(),
        queues: names.join(" "),
        body: object([]),
        ..Action::default()
    })
}

fn job_name(queue: &str) -> &str {
    qwerq_proto::router::split(queue).map_or(queue, |(_, job)| job)
}

/// Formats positions as `erase:12,resize:7`.
fn cursor(positions: &BTreeMap<String, u64>) -> String {
    let pairs = positions.iter().map(|(job, position)| format!("{}:{position}", encoded(job)));
    pairs.collect::<Vec<_>>().join(",")
}

fn parse_cursor(cursor: &str) -> BTreeMap<String, u64> {
    let pairs = cursor.split(',').filter_map(|pair| pair.split_once(':'));
    pairs.filter_map(|(job, position)| Some((job.to_owned(), position.parse().ok()?))).collect()
}

/// Reads the next job of a queue. Returns `None` at its end, or if it has just been deleted.
async fn read(
    visit: &mut Visit,
    state: State,
    queue: &str,
    position: Option<u64>,
) -> Result<Option<Job>, ErrorPage> {
    let job = match state {
        State::Finished => record(visit, queue, position).await,
        _ => dead_letter(visit, queue, position.unwrap_or(0)).await,
    };
    match job {
        Err(page) if page.error.known_code() == Some(ErrorCode::QueueNotFound) => Ok(None),
        job => job,
    }
}

/// Reads the oldest dead letter at or after `from_seq`.
async fn dead_letter(
    visit: &mut Visit,
    queue: &str,
    from_seq: u64,
) -> Result<Option<Job>, ErrorPage> {
    let mut request = wire::DeadLetters {
        queue: queue.to_owned(),
        from_seq,
        max: 1,
        ..wire::DeadLetters::default()
    };
    // In a named dead letter queue, a step may find only the dead letters of other queues.
    let letter = loop {
        let step = visit.ask(op::DeadLetters, &request).await?;
        match (step.messages.into_iter().next(), step.next_seq) {
            (Some(letter), _) => break letter,
            (None, Some(next)) => request.from_seq = next,
            (None, None) => return Ok(None),
        }
    };

    let message = PageContracts::of(queue).view(visit, letter).await;
    let header = |name: &str| {
        let found = message.headers.iter().find(|(known, _)| known == name);
        found.map_or("", |(_, value)| value.as_str())
    };
    let position = message.seq;
    Ok(Some(Job {
        queue: queue.to_owned(),
        seq: position % OWN_DLQ_BASE,
        href: format!("/queues/{queue}?state=dead&from={position}#letter-{position}"),
        glimpse: message.glimpse.clone(),
        outcome: glimpse(header("qwerq-error")),
        is_failure: true,
        detail: header("qwerq-reason").to_owned(),
        ended_ms: timestamp::parse_ms(header("qwerq-failed-at")).unwrap_or(0),
        next: position + 1,
    }))
}

/// Reads the newest record whose number is below `before`.
async fn record(
    visit: &mut Visit,
    queue: &str,
    before: Option<u64>,
) -> Result<Option<Job>, ErrorPage> {
    let mut request =
        wire::RecordList { queue: queue.to_owned(), before, max: 1, ..wire::RecordList::default() };
    let record = loop {
        let step = visit.ask(op::RecordList, &request).await?;
        match (step.records.into_iter().next(), step.next) {
            (Some(record), _) => break record,
            (None, Some(next)) => request.before = Some(next),
            (None, None) => return Ok(None),
        }
    };

    let number = record.record();
    let ended_ms = record.ended_at_ms();
    let (message, ended) =
        timeline::view(visit, &mut PageContracts::of(queue), queue, record).await;
    Ok(Some(Job {
        queue: queue.to_owned(),
        seq: message.seq,
        href: format!("/queues/{queue}?state=finished&before={}#record-{number}", number + 1),
        glimpse: message.glimpse,
        outcome: glimpse(&ended.last.text),
        is_failure: ended.last.is_failure,
        detail: ended.duration.map(|duration| format!("took {duration}")).unwrap_or_default(),
        ended_ms,
        next: number,
    }))
}
