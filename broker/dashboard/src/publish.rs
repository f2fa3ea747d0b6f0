//! The publish page: a form generated from the contract, or a text field for the raw payload if
//! there is no contract.

use askama::Template;
use axum::response::Response;
use qwerq_broker::token::Right;
use qwerq_proto::duration;

use super::extract::QueueName;
use super::form::{MessageForm, forms};
use super::frame::{ErrorPage, Frame, Section, page};
use super::queue_head::{QueueHead, Tab};
use super::visit::Visit;

#[derive(Template)]
#[template(path = "publish.html")]
struct PublishPage {
    frame: Frame,
    head: QueueHead,
    /// Whether the queue accepts calls, and no group would receive a message.
    has_only_responders: bool,
    /// The message type. Empty if the queue has no contract.
    root_type: String,
    contract: String,
    /// The field that determines the lane.
    lane_by: Option<String>,
    delay: String,
    ttl: String,
    messages: Vec<MessageForm>,
}

/// A form that publishes to a queue
#[utoipa::path(
    get, path = "/queues/{queue}/publish", tag = "dashboard", params(("queue" = String, Path, description = "Name of the queue")),
    responses(
        (status = 200, description = "The page", body = String, content_type = "text/html"),
        (status = 404, description = "An error page: there is no such queue", body = String, content_type = "text/html"),
    )
)]
pub(super) async fn publish(
    mut visit: Visit,
    QueueName(name): QueueName,
) -> Result<Response, ErrorPage> {
    let queue = visit.queue(&name).await?;
    visit.demand(Right::Publish, &name)?;
    let head = QueueHead::of(&mut visit, &queue, Tab::Publish).await?;
    let loaded = visit.active_contract(&name).await;
    let root = loaded.as_ref().and_then(|loaded| Some((&loaded.version, loaded.message.as_ref()?)));
    let options = queue.options.unwrap_or_default();
    let or_none = |ms: Option<u64>| {
        ms.filter(|ms| *ms > 0).map_or_else(|| "none".to_owned(), duration::format_ms)
    };
    let (root_type, contract, messages) = match root {
        Some((version, message)) => (
            message.full_name().to_owned(),
            format!("{} v{}", version.contract.message_type(), version.version),
            forms(message),
        ),
        None => Default::default(),
    };
    Ok(page(&PublishPage {
        frame: visit.frame(
            format!("Publish to {name}"),
            if head.is_stream { Section::Streams } else { Section::Queues },
        ),
        has_only_responders: head.responders.is_some() && queue.groups.is_empty(),
        head,
        root_type,
        contract,
        lane_by: options.lane_by.filter(|path| path != "none"),
        delay: or_none(options.delay_ms),
        ttl: or_none(options.message_ttl_ms),
        messages,
    }))
}
