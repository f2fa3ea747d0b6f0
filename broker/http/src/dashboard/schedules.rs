//! The schedules of a queue: their times and what holds them up, with forms that create, pause, resume, run and delete them.

use askama::Template;
use axum::response::Response;
use qwerq_broker::token::Right;
use qwerq_proto::{Opcode, duration, name, wire};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::quantity::count;

use super::asked::{Asked, QueueName};
use super::frame::{ErrorPage, Frame, Section, page};
use super::link::encoded;
use super::pager::Pager;
use super::queue_head::{QueueHead, Tab};
use super::visit::Visit;

/// Which page of the list.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(super) struct SchedulesPart {
    /// Where the previous page has ended.
    after: String,
}

/// A schedule as schedules.html prints it.
struct ScheduleView {
    name: String,
    times: String,
    tz: String,
    is_paused: bool,
    next: String,
    last_run: String,
    runs: String,
    missed: String,
    /// Why it does not publish; empty: nothing holds it up.
    trouble: String,
}

#[derive(Template)]
#[template(path = "schedules.html")]
struct SchedulesPage {
    frame: Frame,
    head: QueueHead,
    schedules: Vec<ScheduleView>,
    pager: Pager,
    may_change: bool,
    /// The type of the queue's contract; empty: it has none.
    message_type: String,
}

/// The schedules of a queue
#[utoipa::path(
    get, path = "/queues/{queue}/schedules", tag = "dashboard",
    params(("queue" = String, Path, description = "Name of the queue"), SchedulesPart),
    responses(
        (status = 200, description = "The page", body = String, content_type = "text/html"),
        (status = 404, description = "A page that says that there is no such queue", body = String, content_type = "text/html"),
    )
)]
pub(super) async fn schedules(
    mut visit: Visit,
    QueueName(queue_name): QueueName,
    Asked(part): Asked<SchedulesPart>,
) -> Result<Response, ErrorPage> {
    let queue = visit.queue(&queue_name).await?;
    let head = QueueHead::of(&mut visit, &queue, Tab::Schedules).await?;
    let here = format!("/queues/{queue_name}/schedules");
    let previous = (!part.after.is_empty()).then(|| here.clone());
    let list = wire::ScheduleList { queue: queue_name.clone(), after: part.after };
    let listed: wire::ScheduleListResponse = visit.ask(Opcode::ScheduleList, &list).await?;
    let next = (!listed.next.is_empty()).then(|| format!("{here}?after={}", encoded(&listed.next)));
    Ok(page(&SchedulesPage {
        frame: visit.frame(format!("Schedules of {queue_name}"), if head.is_stream { Section::Streams } else { Section::Queues }),
        may_change: head.may_manage && visit.caller().who.may(Right::Publish, &queue_name) && !name::is_dlq(&queue_name),
        head,
        schedules: listed.schedules.into_iter().map(view).collect(),
        pager: Pager { words: String::new(), previous, previous_text: "First", next, next_text: "Next" },
        message_type: queue.contract.map(|contract| contract.message_type).unwrap_or_default(),
    }))
}

fn view(info: wire::ScheduleInfo) -> ScheduleView {
    let shown = |time: Option<&wire::ScheduleTime>| time.map_or_else(|| "–".to_owned(), |time| time.local.replace('T', " "));
    ScheduleView {
        times: if info.cron.is_empty() { format!("every {}", duration::format_ms(info.every_ms)) } else { info.cron },
        next: shown(info.next.first()),
        last_run: shown(info.last_run.as_ref().and_then(|run| run.scheduled_for.as_ref())),
        runs: count(info.runs),
        missed: count(info.missed_down + info.missed_refused + info.missed_unsettled),
        name: info.name,
        tz: info.tz,
        is_paused: info.paused,
        trouble: info.cause_text,
    }
}
