//! The delayed messages of a queue, in the order in which they fall due. A visitor who may publish can cancel one.

use askama::Template;
use axum::response::Response;
use qwerq_broker::quantity::counted;
use qwerq_broker::token::Right;
use qwerq_proto::{op, wire};
use serde::Deserialize;
use utoipa::IntoParams;

use super::asked::{Asked, QueueName};
use super::frame::{ErrorPage, Frame, Section, page};
use super::link::encoded;
use super::message::{MessageView, PageContracts};
use super::pager::Pager;
use super::queue_head::{QueueHead, Tab};
use super::time::Time;
use super::visit::Visit;

/// Messages of one page.
const ROWS: u32 = 50;

/// Which messages are shown.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(super) struct Wanted {
    /// Where the page before has ended.
    after: String,
    /// Only the message with this delay key.
    delay_key: String,
}

struct DelayedView {
    due: Time,
    message: MessageView,
}

#[derive(Template)]
#[template(path = "delayed.html")]
struct DelayedPage {
    frame: Frame,
    head: QueueHead,
    delay_key: String,
    may_cancel: bool,
    rows: Vec<DelayedView>,
    pager: Pager,
}

/// The delayed messages of a queue
#[utoipa::path(
    get, path = "/queues/{queue}/delayed", tag = "dashboard", params(("queue" = String, Path, description = "Name of the queue"), Wanted),
    responses(
        (status = 200, description = "The page", body = String, content_type = "text/html"),
        (status = 400, description = "A page that says that the query is wrong", body = String, content_type = "text/html"),
        (status = 404, description = "A page that says that there is no such queue", body = String, content_type = "text/html"),
    )
)]
pub(super) async fn delayed(mut visit: Visit, QueueName(name): QueueName, Asked(wanted): Asked<Wanted>) -> Result<Response, ErrorPage> {
    let queue = visit.queue(&name).await?;
    let head = QueueHead::of(&mut visit, &queue, Tab::Delayed).await?;
    let request = wire::PeekDelayed { queue: name.clone(), after: wanted.after.clone(), max: ROWS, delay_key: wanted.delay_key.clone() };
    let found = visit.ask(op::PeekDelayed, &request).await?;
    let mut contracts = PageContracts::of(&name);
    let mut rows = Vec::with_capacity(found.messages.len());
    for (seq, stored) in (1..).zip(found.messages) {
        // A delayed message has no position. The labels of the page call it by its row.
        let message = contracts.view(&mut visit, wire::Delivered { seq, ..stored.message.unwrap_or_default() }).await;
        let due = stored.due_at_ms.unwrap_or_default();
        rows.push(DelayedView { due: Time::at(due), message });
    }
    let here = format!("/queues/{name}/delayed");
    let pager = Pager {
        words: counted(queue.delayed, "delayed message", "delayed messages"),
        next: (!found.next.is_empty()).then(|| format!("{here}?after={}", encoded(&found.next))),
        next_text: "Later",
        previous: (!wanted.after.is_empty() || !wanted.delay_key.is_empty()).then_some(here),
        previous_text: "First page",
    };
    Ok(page(&DelayedPage {
        frame: visit.frame(format!("Delayed messages of {name}"), if head.is_stream { Section::Streams } else { Section::Queues }),
        head,
        delay_key: wanted.delay_key,
        may_cancel: visit.caller().who.may(Right::Publish, &name),
        rows,
        pager,
    }))
}
