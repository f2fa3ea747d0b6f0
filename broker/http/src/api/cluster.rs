//! /api/v1/cluster: the status of a cluster, and its changes. Every node reports the status. Only
//! the leader makes changes.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::{Extension, Json};
use qwerq_broker::front_end::{Caller, ClusterStatus, runs_alone};
use qwerq_json::Cluster;
use qwerq_proto::wire::ClusterNode;
use qwerq_proto::wire::cluster_change::Change;
use serde::Deserialize;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;

use crate::HttpState;
use crate::extract::{JsonBody, Path};
use crate::problem::Problem;

pub(super) fn routes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new().routes(routes!(status))
}

/// The routes that wait until a node has caught up or has become the leader.
pub(super) fn long_poll_routes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new().routes(routes!(add)).routes(routes!(remove)).routes(routes!(transfer))
}

/// A node to add.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewMember {
    /// The id that the node was started with.
    #[schema(example = 4, minimum = 1)]
    id: u64,
    /// The address on which it listens for other nodes.
    #[schema(example = "10.0.0.4:9878")]
    raft_address: String,
}

/// The target of a leadership transfer.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Transfer {
    /// The node id.
    #[schema(example = 2, minimum = 1)]
    id: u64,
}

/// Get the leader and the replication lag of each member
#[utoipa::path(
    get, path = "/api/v1/cluster", tag = "operation",
    responses((status = 200, description = "The cluster as this node sees it; 404: it is not in a \
        cluster", body = Cluster))
)]
pub(crate) async fn status(State(state): State<HttpState>) -> Result<Json<Cluster>, Problem> {
    let status = status_of(&state)?;
    let own_version = BTreeMap::from([(status.node_id, env!("CARGO_PKG_VERSION").to_owned())]);
    Ok(Json(Cluster::new(status.to_wire(), &own_version)))
}

/// Add a node: it catches up as a learner, and then becomes a voter
#[utoipa::path(
    post, path = "/api/v1/cluster/members", tag = "operation", request_body = NewMember,
    responses((status = 204, description = "The node is a voting member"))
)]
pub(crate) async fn add(
    State(state): State<HttpState>,
    Extension(caller): Extension<Arc<Caller>>,
    JsonBody(new): JsonBody<NewMember>,
) -> Result<StatusCode, Problem> {
    apply_change(
        &state,
        &caller,
        Change::Add(ClusterNode { id: new.id, raft_address: new.raft_address }),
    )
    .await
}

/// Remove a node, whether or not it is running
#[utoipa::path(
    delete, path = "/api/v1/cluster/members/{id}", tag = "operation", params(("id" = u64, Path, description = "The node's number", minimum = 1)),
    responses((status = 204, description = "Removed"))
)]
pub(crate) async fn remove(
    State(state): State<HttpState>,
    Extension(caller): Extension<Arc<Caller>>,
    Path(id): Path<u64>,
) -> Result<StatusCode, Problem> {
    apply_change(&state, &caller, Change::Remove(id)).await
}

/// Transfer the leadership
#[utoipa::path(
    post, path = "/api/v1/cluster/transfer", tag = "operation", request_body = Transfer,
    responses((status = 204, description = "The node is the leader"))
)]
pub(crate) async fn transfer(
    State(state): State<HttpState>,
    Extension(caller): Extension<Arc<Caller>>,
    JsonBody(to): JsonBody<Transfer>,
) -> Result<StatusCode, Problem> {
    apply_change(&state, &caller, Change::Transfer(to.id)).await
}

fn status_of(state: &HttpState) -> Result<ClusterStatus, Problem> {
    state
        .broker
        .cluster_status()
        .ok_or_else(|| Problem::from(runs_alone()).with_status(StatusCode::NOT_FOUND))
}

async fn apply_change(
    state: &HttpState,
    caller: &Arc<Caller>,
    change: Change,
) -> Result<StatusCode, Problem> {
    // Report a missing permission first. Only then report that there is no cluster, which has its
    // own status.
    if caller.principal.is_admin() {
        status_of(state)?;
    }
    state.broker.change_cluster(caller, change).await?;
    Ok(StatusCode::NO_CONTENT)
}
