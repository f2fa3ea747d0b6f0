//! The form for a group's option overrides. A field shows `inherit` while the queue's value
//! applies.

use askama::Template;
use axum::response::Response;
use qwerq_broker::token::Right;
use qwerq_proto::controls::{INHERIT, InForce};
use qwerq_proto::{ErrorCode, excerpt, name, op, wire};
use serde::Deserialize;
use utoipa::IntoParams;

use super::extract::{LenientQuery, QueueName};
use super::frame::{ErrorPage, Frame, Section, page};
use super::option_fields::{OptionSection, OptionView, applies, sections, views};
use super::queue_head::{QueueHead, Tab};
use super::visit::Visit;

/// The query parameters of the group options page.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(super) struct Params {
    /// Name of the group.
    group: String,
}

#[derive(Template)]
#[template(path = "group_options.html")]
struct GroupOptionsPage {
    frame: Frame,
    head: QueueHead,
    group: String,
    sections: Vec<OptionSection>,
}

/// The options of a group
#[utoipa::path(
    get, path = "/queues/{queue}/group-options", tag = "dashboard", params(("queue" = String, Path, description = "Name of the queue"), Params),
    responses(
        (status = 200, description = "The page", body = String, content_type = "text/html"),
        (status = 404, description = "An error page: there is no such queue or group", body = String, content_type = "text/html"),
    )
)]
pub(super) async fn group_options(
    mut visit: Visit,
    QueueName(queue_name): QueueName,
    LenientQuery(Params { group }): LenientQuery<Params>,
) -> Result<Response, ErrorPage> {
    let queue = visit.queue(&queue_name).await?;
    visit.demand(Right::Manage, &queue_name)?;
    if queue.groups.iter().all(|known| known.name != group) {
        return Err(visit.refused(
            ErrorCode::GroupNotFound
                .with(format!("queue `{queue_name}` has no group `{}`", excerpt(&group))),
        ));
    }

    let head = QueueHead::of(&mut visit, &queue, Tab::Consumers).await?;
    let controls =
        visit.ask(op::ControlsGet, &wire::QueueName { name: queue_name.clone() }).await?;
    let in_force = InForce::of(&queue, &controls, &group);
    let of_queue = InForce::of(&queue, &controls, "");
    let mut options = Vec::new();
    for (option, wider) in views(&in_force.options).into_iter().zip(views(&of_queue.options)) {
        let is_own = in_force.own.contains(&option.name);
        options.push(OptionView {
            value: if is_own { option.value } else { INHERIT.to_owned() },
            is_changed: is_own,
            kind: "group-option",
            about: format!("{} The queue has {}.", option.about, wider.value),
            ..wider
        });
    }
    options.retain(|option| applies(option.name, head.is_stream, name::is_dlq(&queue_name)));
    let frame = visit.frame(
        format!("Group {group} of {queue_name}"),
        if head.is_stream { Section::Streams } else { Section::Queues },
    );
    Ok(page(&GroupOptionsPage { frame, head, group, sections: sections(options) }))
}
