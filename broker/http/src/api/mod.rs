//! REST under /api/v1, with one file for each resource. Handlers convert between JSON and the
//! protocol's messages, and contain no broker logic. They send requests through a session, and
//! return errors as RFC 9457 problems.
//!
//! Objects shared with the CLI are in `qwerq-json`. Request bodies and pagination wrappers are
//! defined here.

mod audit;
mod backup;
mod calls;
mod candidate;
pub(super) mod clients;
mod cluster;
mod dead_letters;
mod declared;
mod delayed;
mod explain;
mod find;
mod finished;
mod group_messages;
mod groups;
mod history;
mod lanes;
mod leases;
mod message;
mod message_page;
mod messages;
mod new_headers;
mod new_message;
mod own_options;
mod pauses;
mod peek;
mod progress;
mod queues;
mod refusals;
mod result;
mod schedule;
mod schedules;
mod schemas;
mod searched;
mod start_at;
mod stats;
mod status;
mod streams;
mod tokens;
mod validate;

use std::time::Duration;

use utoipa_axum::router::OpenApiRouter;

use super::entrance::DirectRoute;
use super::{HttpState, REQUEST_TIMEOUT};

/// The timeout of requests that wait for a message or a reply. It is longer than any wait that a
/// client can ask for.
pub(super) const LONG_POLL_TIMEOUT: Duration =
    Duration::from_millis(calls::TIMEOUT_MS_MAX + 30_000);

/// All REST routes that do not wait.
pub(super) fn routes() -> OpenApiRouter<HttpState> {
    [
        messages::routes(),
        leases::routes(),
        groups::routes(),
        group_messages::routes(),
        pauses::routes(),
        lanes::routes(),
        dead_letters::routes(),
        delayed::routes(),
        explain::routes(),
        find::routes(),
        finished::routes(),
        progress::routes(),
        history::routes(),
        refusals::routes(),
        schedules::routes(),
        schemas::routes(),
        streams::routes(),
        stats::routes(),
        status::routes(),
        audit::routes(),
        clients::routes(),
        cluster::routes(),
        validate::routes(),
        tokens::routes(),
    ]
    .into_iter()
    .fold(queues::routes(), OpenApiRouter::merge)
}

/// The routes that wait for a message, a reply, a checkpoint or another node.
pub(super) fn long_poll_routes() -> OpenApiRouter<HttpState> {
    leases::long_poll_routes()
        .merge(calls::long_poll_routes())
        .merge(cluster::long_poll_routes())
        .merge(backup::long_poll_routes())
}

/// The routes that run for each message, and so bypass the router. Their handlers must take the
/// queue as [`QueueName`](crate::extract::QueueName), because only the router provides `Path`.
pub(super) fn direct_routes() -> Vec<DirectRoute> {
    vec![
        DirectRoute::new(REQUEST_TIMEOUT, handler!(messages::publish)),
        DirectRoute::new(LONG_POLL_TIMEOUT, handler!(leases::fetch)),
        DirectRoute::new(REQUEST_TIMEOUT, handler!(leases::ack)),
        DirectRoute::new(REQUEST_TIMEOUT, handler!(leases::nack)),
        DirectRoute::new(REQUEST_TIMEOUT, handler!(leases::reject)),
        DirectRoute::new(REQUEST_TIMEOUT, handler!(leases::release)),
        DirectRoute::new(REQUEST_TIMEOUT, handler!(leases::extend)),
    ]
}
