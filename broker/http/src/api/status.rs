//! /api/v1/status: what is wrong, since when, why, and what helps.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State;
use axum::{Extension, Json};
use qwerq_broker::front_end::Caller;
use qwerq_broker::timestamp;
use qwerq_broker::troubles;
use qwerq_proto::wire;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::HttpState;
use crate::extract::Query;
use crate::problem::Problem;

pub(super) fn routes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new().routes(routes!(list_troubles))
}

/// Which troubles.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct StatusQuery {
    /// Only those of this queue.
    queue: Option<String>,
    /// How many of the worst ones: 20 by default, and at most 1,000.
    limit: Option<u32>,
}

/// The state of the broker and of the queues that the token may look at.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Status {
    /// The worst first.
    troubles: Vec<Trouble>,
    /// How many troubles there are in all. 0: all is well.
    total: u64,
    /// How many queues and streams were checked.
    queues: u64,
    /// How many of them have a trouble.
    troubled_queues: u64,
    /// The broker's time.
    #[schema(format = DateTime)]
    at: String,
    disk_free_bytes: u64,
    /// The cluster in a few words. None if the broker runs alone.
    cluster: Option<String>,
    #[schema(format = DateTime)]
    certificate_until: Option<String>,
    #[schema(format = DateTime)]
    last_backup: Option<String>,
    /// The format of the stored data.
    data_format: u32,
    /// The oldest release that reads this format.
    oldest_release: String,
}

/// One thing that is wrong.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Trouble {
    #[schema(example = "stuck-keys")]
    kind: String,
    /// `bad` or `warn`.
    severity: String,
    /// None for a trouble of the broker.
    queue: Option<String>,
    group: Option<String>,
    /// None if the broker does not know.
    #[schema(format = DateTime)]
    since: Option<String>,
    age_ms: Option<u64>,
    /// What is wrong and why, for people.
    text: String,
    /// What helps, the most likely remedy first.
    remedies: Vec<Remedy>,
    /// Facts for programs, such as `client`, `field`, `key`, `seq` and `error`.
    details: BTreeMap<String, String>,
}

/// Something that helps.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Remedy {
    #[schema(example = "message-reject")]
    action: String,
    /// A few words for a button.
    label: String,
    /// The command line, quoted for a POSIX shell.
    command: String,
    /// The values in the command.
    arguments: BTreeMap<String, String>,
}

impl From<wire::Remedy> for Remedy {
    fn from(wire::Remedy { action, label, command, arguments }: wire::Remedy) -> Remedy {
        Remedy { action, label, command, arguments: arguments.into_iter().collect() }
    }
}

/// What is wrong, since when, why, and what helps
#[utoipa::path(
    get, path = "/api/v1/status", tag = "operation", params(StatusQuery),
    responses((status = 200, description = "The troubles, the worst first", body = Status))
)]
pub(crate) async fn list_troubles(
    State(state): State<HttpState>,
    Extension(caller): Extension<Arc<Caller>>,
    Query(query): Query<StatusQuery>,
) -> Result<Json<Status>, Problem> {
    let request = wire::Status { queue: query.queue.unwrap_or_default(), limit: query.limit.unwrap_or(0) };
    let status = state.broker.status(&caller, &request).await?;
    let named = |name: String| Some(name).filter(|name| !name.is_empty());
    let trouble = |trouble: wire::Trouble| Trouble {
        text: troubles::sentence(&trouble),
        kind: trouble.kind,
        severity: trouble.severity,
        queue: named(trouble.queue),
        group: named(trouble.group),
        since: trouble.since_ms.map(timestamp::format_ms),
        age_ms: trouble.since_ms.map(|since| status.at_ms.saturating_sub(since)),
        remedies: trouble.remedies.into_iter().map(Remedy::from).collect(),
        details: trouble.details.into_iter().collect(),
    };
    Ok(Json(Status {
        troubles: status.troubles.into_iter().map(trouble).collect(),
        total: status.total,
        queues: status.queues,
        troubled_queues: status.troubled_queues,
        at: timestamp::format_ms(status.at_ms),
        disk_free_bytes: status.disk_free_bytes,
        cluster: named(status.cluster),
        certificate_until: status.certificate_until_ms.map(timestamp::format_ms),
        data_format: status.data_format,
        oldest_release: status.oldest_release,
        last_backup: status.last_backup_ms.map(timestamp::format_ms),
    }))
}
