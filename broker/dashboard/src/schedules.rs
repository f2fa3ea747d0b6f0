//! The schedules of one queue or of all queues: their run times and any problems, with forms to
//! create, pause, resume, run and delete them.
//!
//! Given a name, a queue's page shows that schedule in full, and its form edits it.

use askama::Template;
use axum::response::Response;
use qwerq_broker::quantity::count;
use qwerq_broker::token::Right;
use qwerq_proto::{duration, name, op, wire};
use serde::Deserialize;
use utoipa::IntoParams;

use super::extract::{LenientQuery, QueueName};
use super::frame::{ErrorPage, Frame, Section, page};
use super::link::encoded;
use super::message::{MessageView, PageContracts};
use super::pager::Pager;
use super::queue_head::{QueueHead, Tab};
use super::time::{Dated, Time};
use super::visit::Visit;

/// The query parameters of the schedules page.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(super) struct Params {
    /// The cursor from the previous page.
    after: String,
    /// Show only this schedule, in full.
    name: String,
}

/// The query parameters of the page of all schedules.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(super) struct AllParams {
    /// The cursor from the previous page.
    after: String,
}

/// The view model of one schedule in `schedule_table.html`.
struct ScheduleView {
    queue: String,
    may_change: bool,
    name: String,
    times: String,
    tz: String,
    is_paused: bool,
    next: Dated,
    last_run: Dated,
    runs: String,
    missed: String,
    /// Why the schedule is not publishing. Empty if nothing blocks it.
    trouble: String,
    /// How other schedulers would interpret the expression differently. Empty if they agree.
    warning: String,
}

/// The details shown only on the page of a single schedule.
struct Details {
    name: String,
    facts: Vec<(&'static str, String)>,
    message: MessageView,
}

#[derive(Template)]
#[template(path = "schedules.html")]
struct SchedulesPage {
    frame: Frame,
    head: QueueHead,
    schedules: Vec<ScheduleView>,
    details: Option<Details>,
    pager: Pager,
    may_change: bool,
    /// The contract's message type. Empty if the queue has no contract.
    message_type: String,
}

#[derive(Template)]
#[template(path = "all_schedules.html")]
struct AllSchedulesPage {
    frame: Frame,
    schedules: Vec<ScheduleView>,
    pager: Pager,
    /// Whether the visitor may change any of the schedules.
    may_change: bool,
}

/// The schedules of all queues
#[utoipa::path(
    get, path = "/schedules", tag = "dashboard", params(AllParams),
    responses(
        (status = 200, description = "The page", body = String, content_type = "text/html"),
        (status = 400, description = "An error page for an invalid query", body = String, content_type = "text/html"),
    )
)]
pub(super) async fn all_schedules(
    mut visit: Visit,
    LenientQuery(params): LenientQuery<AllParams>,
) -> Result<Response, ErrorPage> {
    let previous = (!params.after.is_empty()).then(|| "/schedules".to_owned());
    let list = wire::ScheduleList { queue: String::new(), after: params.after };
    let listed = visit.ask(op::ScheduleList, &list).await?;

    let next =
        (!listed.next.is_empty()).then(|| format!("/schedules?after={}", encoded(&listed.next)));
    let rows: Vec<_> = listed.schedules.into_iter().map(|info| view(&visit, info)).collect();
    Ok(page(&AllSchedulesPage {
        frame: visit
            .frame("Schedules", Section::Schedules)
            .listing(visit.may_everywhere(Right::Look)),
        may_change: rows.iter().any(|schedule| schedule.may_change),
        schedules: rows,
        pager: Pager {
            words: String::new(),
            previous,
            previous_text: "First",
            next,
            next_text: "Next",
        },
    }))
}

/// The schedules of a queue
#[utoipa::path(
    get, path = "/queues/{queue}/schedules", tag = "dashboard",
    params(("queue" = String, Path, description = "Name of the queue"), Params),
    responses(
        (status = 200, description = "The page", body = String, content_type = "text/html"),
        (status = 400, description = "An error page for an invalid query", body = String, content_type = "text/html"),
        (status = 404, description = "An error page: there is no such queue", body = String, content_type = "text/html"),
    )
)]
pub(super) async fn schedules(
    mut visit: Visit,
    QueueName(queue_name): QueueName,
    LenientQuery(params): LenientQuery<Params>,
) -> Result<Response, ErrorPage> {
    let queue = visit.queue(&queue_name).await?;
    let head = QueueHead::of(&mut visit, &queue, Tab::Schedules).await?;
    let here = format!("/queues/{queue_name}/schedules");
    let previous = (!params.after.is_empty() || !params.name.is_empty()).then(|| here.clone());
    let (listed, details) = if params.name.is_empty() {
        let list = wire::ScheduleList { queue: queue_name.clone(), after: params.after };
        let listed = visit.ask(op::ScheduleList, &list).await?;
        (listed, None)
    } else {
        let named = wire::ScheduleName {
            queue: queue_name.clone(),
            name: params.name,
            ..Default::default()
        };
        let mut info = visit.ask(op::ScheduleInfo, &named).await?;
        let facts = facts(&info);
        let wire::PublishItem { payload, headers, ordering_key, lane, priority, .. } =
            info.message.take().unwrap_or_default();
        let message = wire::Delivered {
            payload,
            headers,
            ordering_key,
            lane,
            priority,
            ..wire::Delivered::default()
        };
        let details = Details {
            name: named.name,
            facts,
            message: PageContracts::of(&queue_name).view(&mut visit, message).await,
        };
        (wire::ScheduleListResponse { schedules: vec![info], next: String::new() }, Some(details))
    };
    let previous_text = if details.is_some() { "All schedules" } else { "First" };
    let next = (!listed.next.is_empty()).then(|| format!("{here}?after={}", encoded(&listed.next)));
    Ok(page(&SchedulesPage {
        frame: visit.frame(
            format!("Schedules of {queue_name}"),
            if head.is_stream { Section::Streams } else { Section::Queues },
        ),
        may_change: may_change(&visit, &queue_name),
        head,
        schedules: listed.schedules.into_iter().map(|info| view(&visit, info)).collect(),
        details,
        pager: Pager { words: String::new(), previous, previous_text, next, next_text: "Next" },
        message_type: queue.contract.map(|contract| contract.message_type).unwrap_or_default(),
    }))
}

fn may_change(visit: &Visit, queue: &str) -> bool {
    let principal = &visit.caller().principal;
    principal.may(Right::Manage, queue)
        && principal.may(Right::Publish, queue)
        && !name::is_dlq(queue)
}

fn shown(time: Option<&wire::ScheduleTime>) -> String {
    time.map_or_else(|| "–".to_owned(), |time| time.local.replace('T', " "))
}

/// Returns a time for display in the browser's zone, followed by the schedule's zone.
fn dated(time: Option<&wire::ScheduleTime>) -> Dated {
    Dated {
        before: String::new(),
        time: Time::at(time.map_or(0, |time| time.at_ms)),
        after: shown(time),
    }
}

/// Returns the details that the schedule's row omits.
fn facts(info: &wire::ScheduleInfo) -> Vec<(&'static str, String)> {
    let next = info
        .next
        .iter()
        .enumerate()
        .map(|(at, time)| (if at == 0 { "Next time" } else { "Then" }, shown(Some(time))));
    let counts = [
        ("Due and waiting", info.waiting),
        ("Missed: broker down", info.missed_down),
        ("Missed: refused", info.missed_refused),
        ("Missed: not settled", info.missed_unsettled),
        ("Dropped", info.dropped),
    ];
    let ttl = info
        .message
        .as_ref()
        .and_then(|message| message.ttl_ms)
        .map(|ttl| ("Time to live", duration::format_ms(ttl)));
    let jitter = (info.jitter_ms > 0).then(|| ("Jitter", duration::format_ms(info.jitter_ms)));
    next.chain(jitter)
        .chain([("After missed runs", info.missed.clone())])
        .chain(counts.map(|(name, times)| (name, count(times))))
        .chain(ttl)
        .collect()
}

fn view(visit: &Visit, info: wire::ScheduleInfo) -> ScheduleView {
    ScheduleView {
        may_change: may_change(visit, &info.queue),
        queue: info.queue,
        times: if info.cron.is_empty() {
            format!("every {}", duration::format_ms(info.every_ms))
        } else {
            info.cron
        },
        next: dated(info.next.first()),
        last_run: dated(info.last_run.as_ref().and_then(|run| run.scheduled_for.as_ref())),
        runs: count(info.runs),
        missed: count(info.missed_down + info.missed_refused + info.missed_unsettled),
        name: info.name,
        tz: info.tz,
        is_paused: info.paused,
        trouble: info.cause_text,
        warning: info.warning,
    }
}
