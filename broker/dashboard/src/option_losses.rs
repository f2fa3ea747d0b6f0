//! Counts what a change of a queue's options would delete, so that the Options page can ask first,
//! as `qwer-q queue update` does.

use std::time::SystemTime;

use axum::Json;
use qwerq_cli_support::group_expiry;
use qwerq_http::dashboard::Problem;
use qwerq_json::{ProblemBody, QueueOptions};
use qwerq_proto::{ErrorCode, change_effect, op, wire};
use serde::Deserialize;
use serde_json::{Value, json};
use utoipa::IntoParams;

use super::extract::LenientQuery;
use super::time::now_ms;
use super::visit::Visit;

/// A change of options.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(super) struct Change {
    /// The name of the queue.
    queue: String,
    /// The body of the request that would change the options.
    body: String,
}

/// Count what a change of options would delete
#[utoipa::path(
    get, path = "/option-losses", tag = "dashboard", params(Change),
    responses(
        (status = 200, description = "`losses` describes them. `total` grows with them, and is 0 if there are none.", body = Object),
        (status = 400, description = "The options are not valid", body = ProblemBody, content_type = "application/problem+json"),
        (status = 404, description = "There is no such queue", body = ProblemBody, content_type = "application/problem+json"),
        (status = 409, description = "The queue cannot take these options", body = ProblemBody, content_type = "application/problem+json"),
    )
)]
pub(super) async fn option_losses(
    mut visit: Visit,
    LenientQuery(Change { queue, body }): LenientQuery<Change>,
) -> Result<Json<Value>, Problem> {
    let changes: QueueOptions = serde_json::from_str(&body).map_err(|error| {
        ErrorCode::InvalidArgument.with(format!("the options are invalid: {error}"))
    })?;
    let changes = wire::QueueOptions::from(changes);
    let name = wire::QueueName { name: queue };

    let effect = removals(&mut visit, &name.name, &changes).await?;
    let mut total = effect.removed;
    let mut losses = change_effect::of_limits(&effect);
    if let Some(backlog) = change_effect::of_backlog(&effect) {
        total += 1;
        losses.push(backlog);
    }

    if change_effect::may_erase_records(&changes) {
        let queue = visit.try_ask(op::QueueInfo, &name).await?;
        let erased = change_effect::of_records(&changes, &queue, SystemTime::now());
        total += erased.len() as u64;
        losses.extend(erased);
    }

    if changes.group_expiry_ms() > 0 {
        let queue = visit.try_ask(op::QueueInfo, &name).await?;
        let clients = visit.try_ask(op::SchemaClients, &name).await?.clients;
        for group in group_expiry::expiring(&queue, &clients, changes.group_expiry_ms(), now_ms()) {
            total += group.lag;
            losses.push(format!("group_expiry deletes {}", group_expiry::describe(group)));
        }
    }
    Ok(Json(json!({ "total": total, "losses": losses.join("; ") })))
}

/// Counts the stored messages that new limits would remove.
async fn removals(
    visit: &mut Visit,
    queue: &str,
    changes: &wire::QueueOptions,
) -> Result<wire::ChangeEffect, wire::Error> {
    let mut effect = wire::ChangeEffect::default();
    let mut request = wire::ChangePreview {
        queue: queue.to_owned(),
        options: Some(changes.clone()),
        ..wire::ChangePreview::default()
    };
    let mut has_more = change_effect::may_remove(changes);
    while has_more {
        let step = visit.try_ask(op::ChangePreview, &request).await?;
        has_more = change_effect::add_step(&mut effect, step, &mut request);
    }
    Ok(effect)
}
