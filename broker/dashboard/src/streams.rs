//! The streams page, which lists each stream's retained messages and the backlog of its groups.

use askama::Template;
use axum::response::Response;
use qwerq_broker::metrics::GroupsOf;
use qwerq_broker::quantity::{bytes, count, counted};
use qwerq_broker::token::Right;
use qwerq_proto::duration;
use qwerq_proto::wire;
use serde::Deserialize;
use utoipa::IntoParams;

use super::chart;
use super::extract::LenientQuery;
use super::frame::{ErrorPage, Frame, Section, page};
use super::pager::{self, Pager};
use super::visit::Visit;

/// The query parameters of the streams page.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(super) struct Params {
    /// The page number, starting at 1.
    page: String,
}

struct Row {
    name: String,
    first: String,
    first_raw: u64,
    next: String,
    bytes: String,
    kept: String,
    groups: String,
    backlog: String,
    trend: String,
}

#[derive(Template)]
#[template(path = "streams.html")]
struct Streams {
    frame: Frame,
    summary: String,
    command: &'static str,
    rows: Vec<Row>,
    pager: Pager,
}

/// All streams
#[utoipa::path(
    get, path = "/streams", tag = "dashboard", params(Params),
    responses((status = 200, description = "The page", body = String, content_type = "text/html"))
)]
pub(super) async fn streams(
    mut visit: Visit,
    LenientQuery(params): LenientQuery<Params>,
) -> Result<Response, ErrorPage> {
    let queues = visit.broker().stats(visit.caller(), GroupsOf::None).await.queues;
    let names: Vec<_> =
        queues.into_iter().filter(|queue| queue.is_stream).map(|queue| queue.name).collect();
    let summary = counted(names.len() as u64, "stream", "streams");
    let places: Vec<usize> = (0..names.len()).collect();
    let (places, pager) = pager::numbered(places, params.page.parse().unwrap_or(1), |number| {
        format!("/streams?page={number}")
    });
    let before = places
        .first()
        .and_then(|first| names.get(first.checked_sub(1)?))
        .map_or("", |name| &**name);
    let streams = visit.streams(before, places.len()).await?;
    let trends =
        chart::trends(&visit, streams.iter().map(|stream| stream.name.clone()).collect()).await;
    Ok(page(&Streams {
        frame: visit
            .frame("Streams", Section::Streams)
            .listing(visit.may_everywhere(Right::Monitor)),
        summary,
        command: "qwer-q queue create events --mode stream --max-age 7d",
        rows: streams.into_iter().zip(trends).map(|(stream, trend)| row(stream, trend)).collect(),
        pager,
    }))
}

fn row(stream: wire::QueueInfo, trend: String) -> Row {
    Row {
        trend,
        first: count(stream.first_seq),
        first_raw: stream.first_seq,
        next: count(stream.next_seq),
        bytes: bytes(stream.bytes),
        kept: kept(&stream.options.unwrap_or_default()),
        groups: count(stream.groups.len() as u64),
        backlog: count(stream.groups.iter().map(|group| group.lag).max().unwrap_or(0)),
        name: stream.name,
    }
}

/// Describes the retention limits that are set.
fn kept(options: &wire::QueueOptions) -> String {
    let set = |value: Option<u64>| value.filter(|value| *value > 0);
    let limits = [
        set(options.max_age_ms).map(duration::format_ms),
        set(Some(qwerq_proto::queue_option::stored_bytes_max(options))).map(bytes),
        set(options.max_messages).map(|messages| counted(messages, "message", "messages")),
    ];
    limits.into_iter().flatten().collect::<Vec<_>>().join(", ")
}
