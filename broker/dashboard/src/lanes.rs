//! The largest lanes of a queue, with the buttons that pause and resume them.
//!
//! The broker reads all messages to count them, so the page does not refresh automatically.

use askama::Template;
use axum::response::Response;
use qwerq_broker::quantity::{age, count, counted};
use qwerq_proto::controls::{lane_name, summary};
use qwerq_proto::{ErrorCode, op, wire};
use serde::Deserialize;
use serde_json::json;
use utoipa::IntoParams;

use super::choice::{Choice, choices};
use super::controls::{PauseForm, paused};
use super::extract::{LenientQuery, QueueName};
use super::frame::{ErrorPage, Frame, Section, page};
use super::queue_head::{QueueHead, Tab};
use super::time::Dated;
use super::visit::Visit;

/// Maximum number of lanes shown, largest first.
const SHOWN: u32 = 50;

/// The query parameters of the lanes page.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(super) struct Params {
    /// The group whose messages are counted. Empty for all groups.
    group: String,
}

struct Row {
    name: String,
    is_unnamed: bool,
    waiting: String,
    in_flight: String,
    oldest: String,
    pauses: Vec<Dated>,
    limits: Vec<String>,
    form: PauseForm,
}

#[derive(Template)]
#[template(path = "lanes.html")]
struct LanesPage {
    frame: Frame,
    head: QueueHead,
    groups: Vec<Choice>,
    summary: String,
    notes: Vec<String>,
    rows: Vec<Row>,
}

/// The lanes of a queue
#[utoipa::path(
    get, path = "/queues/{queue}/lanes", tag = "dashboard", params(("queue" = String, Path, description = "Name of the queue"), Params),
    responses(
        (status = 200, description = "The page", body = String, content_type = "text/html"),
        (status = 400, description = "An error page for an invalid query", body = String, content_type = "text/html"),
        (status = 404, description = "An error page: there is no such queue or group", body = String, content_type = "text/html"),
    )
)]
pub(super) async fn lanes(
    mut visit: Visit,
    QueueName(name): QueueName,
    LenientQuery(Params { group }): LenientQuery<Params>,
) -> Result<Response, ErrorPage> {
    let queue = visit.queue(&name).await?;
    let head = QueueHead::of(&mut visit, &queue, Tab::Consumers).await?;
    let request = wire::LaneList { queue: name.clone(), group: group.clone(), limit: SHOWN };
    let lanes = match visit.try_ask(op::LaneList, &request).await {
        Ok(lanes) => lanes,
        Err(error) if error.known_code() == Some(ErrorCode::WrongMode) => {
            wire::Lanes { notes: vec![error.message], ..Default::default() }
        }
        Err(error) => return Err(visit.refused(error)),
    };
    let names = queue.groups.iter().map(|group| (group.name.as_str(), group.name.as_str()));
    let shown = lanes.lanes.len() as u64;
    let all = counted(lanes.total, "lane", "lanes");
    Ok(page(&LanesPage {
        frame: visit.frame(format!("Lanes of {name}"), Section::Queues),
        head,
        groups: choices(
            &std::iter::once(("", "all groups")).chain(names).collect::<Vec<_>>(),
            &group,
        ),
        summary: if shown < lanes.total {
            format!("{} of {all}, the largest first", count(shown))
        } else {
            all
        },
        notes: lanes.notes,
        rows: lanes.lanes.iter().map(|lane| row(&name, &group, lane)).collect(),
    }))
}

/// Builds a lane's row. A new pause applies to `group`, or to all groups if it is empty.
fn row(queue: &str, group: &str, lane: &wire::Lane) -> Row {
    // JSON preserves characters that HTML would normalise, such as a carriage return.
    let body = |group: &str| {
        json!({"lane": lane.name, "group": Some(group).filter(|group| !group.is_empty())})
            .to_string()
    };
    let paused_scope = |pause: &wire::Pause| match pause.group.as_str() {
        same if same == group => String::new(),
        "" => " for all groups".to_owned(),
        other => format!(" for {other}"),
    };
    let name = lane_name(&lane.name).into_owned();
    Row {
        is_unnamed: lane.name.is_empty(),
        waiting: count(lane.waiting),
        in_flight: count(lane.in_flight),
        oldest: lane.oldest_age_ms.map_or_else(|| "–".to_owned(), age),
        pauses: lane.pauses.iter().map(|pause| paused("", pause, paused_scope(pause))).collect(),
        limits: summary(&lane.options.clone().unwrap_or_default(), &lane.own_options),
        form: PauseForm {
            what: if lane.name.is_empty() {
                "the unnamed lane".to_owned()
            } else {
                format!("the lane {name}")
            },
            path: format!("/api/v1/queues/{queue}/lanes"),
            noun: "lane",
            arguments: format!("-q {queue}"),
            body: body(group),
            resumes: lane
                .pauses
                .iter()
                .map(|pause| (paused_scope(pause), body(&pause.group)))
                .collect(),
        },
        name,
    }
}
