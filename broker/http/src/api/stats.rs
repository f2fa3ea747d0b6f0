//! /api/v1/stats: broker-wide statistics and the effective settings.

use std::sync::Arc;

use axum::extract::State;
use axum::{Extension, Json};
use qwerq_broker::config::Durability;
use qwerq_broker::front_end::Caller;
use qwerq_broker::metrics::GroupsOf;
use qwerq_core::options::SchemaMode;
use qwerq_core::wire_options::options_on_wire;
use qwerq_json::QueueOptions;
use serde::Serialize;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;

use crate::HttpState;

pub(super) fn routes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new().routes(routes!(stats))
}

/// Broker-wide statistics and settings.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Stats {
    version: &'static str,
    uptime_ms: u64,
    /// The number of queues and streams, including dead letter queues.
    queues: usize,
    /// The total number of stored messages.
    depth: u64,
    bytes: u64,
    ready: u64,
    delayed: u64,
    backing_off: u64,
    in_flight: u64,
    /// Messages in dead letter queues.
    dead_letters: u64,
    connections: u64,
    /// Counters since the broker started.
    since_start: Totals,
    settings: Settings,
}

/// Counters since the broker started.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Totals {
    published: u64,
    /// Deliveries, including redeliveries.
    consumed: u64,
    acked: u64,
    nacked: u64,
    dead_lettered: u64,
    redriven: u64,
    dropped: u64,
    expired: u64,
}

/// The effective settings.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Settings {
    /// When a publish is acknowledged: `fsync`, `interval` or `none`.
    #[schema(example = "fsync")]
    durability: &'static str,
    /// With `interval` durability, the time between syncs.
    fsync_interval_ms: Option<u64>,
    /// The default schema mode of queues: `permissive` or `strict`.
    #[schema(example = "permissive")]
    schema_mode: &'static str,
    /// Whether the first publish or consume creates its queue.
    auto_create: bool,
    /// How long a commit waits for more entries.
    batch_interval_ms: u64,
    /// Whether clients must present a token.
    token: bool,
    data_dir: String,
    /// The default options of new queues.
    queue_defaults: QueueOptions,
}

/// Get broker-wide statistics and settings
#[utoipa::path(
    get, path = "/api/v1/stats", tag = "operation",
    responses((status = 200, description = "The broker's sizes, counters and settings", body = Stats))
)]
pub(crate) async fn stats(
    State(state): State<HttpState>,
    Extension(caller): Extension<Arc<Caller>>,
) -> Json<Stats> {
    let queues = state.broker.stats(&caller, GroupsOf::None).await.queues;
    let sum = |of: fn(&qwerq_broker::metrics::QueueStats) -> u64| queues.iter().map(of).sum();
    let metrics = state.broker.metrics();
    let config = state.broker.config();
    let ms =
        |duration: std::time::Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let (durability, interval) = match config.durability {
        Durability::Fsync => ("fsync", None),
        Durability::Interval(interval) => ("interval", Some(ms(interval))),
        Durability::None => ("none", None),
    };
    Json(Stats {
        version: env!("CARGO_PKG_VERSION"),
        uptime_ms: ms(metrics.uptime()),
        queues: queues.len(),
        depth: sum(|queue| queue.depth),
        bytes: sum(|queue| queue.bytes),
        ready: sum(|queue| queue.ready),
        delayed: sum(|queue| queue.delayed),
        backing_off: sum(|queue| queue.backing_off),
        in_flight: sum(|queue| queue.in_flight),
        dead_letters: sum(|queue| if queue.holds_dead_letters() { queue.depth } else { 0 }),
        connections: metrics.connections(),
        since_start: Totals {
            published: metrics.published.get(),
            consumed: metrics.consumed.get(),
            acked: metrics.acked.get(),
            nacked: metrics.nacked.get(),
            dead_lettered: metrics.dead_lettered.get(),
            redriven: metrics.redriven.get(),
            dropped: metrics.dropped.get(),
            expired: metrics.expired.get(),
        },
        settings: Settings {
            durability,
            fsync_interval_ms: interval,
            schema_mode: match config.schema_mode {
                SchemaMode::Permissive => "permissive",
                SchemaMode::Strict => "strict",
            },
            auto_create: config.auto_create,
            batch_interval_ms: ms(config.batch_interval),
            token: !state.access().tokens().are_none(),
            data_dir: config.data_dir.display().to_string(),
            queue_defaults: options_on_wire(&config.queue_defaults, config.schema_mode).into(),
        },
    })
}
