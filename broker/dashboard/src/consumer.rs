//! View models for consumers, readers and responders.

use std::collections::BTreeMap;

use qwerq_broker::quantity::count;
use qwerq_http::dashboard::{self, Consumer};
use qwerq_proto::ErrorCode;
use qwerq_proto::name::HANDLER_SUFFIX;

use super::chart::handler_time;
use super::frame::ErrorPage;
use super::visit::Visit;

/// One row of the consumer table.
pub(super) struct ConsumerView {
    pub(super) queue: String,
    /// The queue whose page the row links to.
    pub(super) source_queue: String,
    pub(super) client: String,
    pub(super) group: String,
    pub(super) role: String,
    pub(super) connection: String,
    pub(super) in_flight: String,
    /// The number of messages that it handles concurrently.
    pub(super) concurrency: String,
    /// Whether other queues use the same handler slots.
    pub(super) is_shared: bool,
    pub(super) prefetch: String,
    /// The handler's time per message.
    pub(super) time: String,
}

impl From<Consumer> for ConsumerView {
    fn from(consumer: Consumer) -> ConsumerView {
        ConsumerView {
            concurrency: concurrency(&[&consumer]),
            source_queue: source_queue(&consumer).to_owned(),
            is_shared: consumer.shared_limit.is_some(),
            client: consumer.client,
            queue: consumer.queue,
            group: consumer.group.unwrap_or_default(),
            // A silent consumer has let a lease expire, and gets no messages until it is active
            // again.
            role: if consumer.silent {
                format!("{}, silent", consumer.role)
            } else {
                consumer.role.to_owned()
            },
            connection: consumer.session.to_string(),
            in_flight: count(consumer.in_flight),
            prefetch: count(u64::from(consumer.prefetch)),
            time: handler_time(consumer.handler_ms),
        }
    }
}

/// Whether a consumer is a dead letter handler.
pub(super) fn handles_dead_letters(consumer: &Consumer) -> bool {
    consumer.group.as_deref() == Some(HANDLER_SUFFIX)
}

/// Returns the queue that a consumer serves. A dead letter handler reads an internal queue, whose
/// name is that of its source followed by a space and a description.
pub(super) fn source_queue(consumer: &Consumer) -> &str {
    consumer.queue.split(' ').next().unwrap_or_default()
}

/// Formats the number of messages that some consumers of one connection can handle concurrently.
/// Readers and fetches have no such limit.
pub(super) fn concurrency(consumers: &[&Consumer]) -> String {
    // For each shared limit, the sum of its members' own limits, capped at the shared one.
    let mut pools = BTreeMap::<Option<u32>, u64>::new();
    for consumer in consumers {
        let own = match consumer.role {
            "consume" => consumer.concurrency.unwrap_or(1),
            "serve" => consumer.prefetch,
            _ => continue,
        };
        let pool = pools.entry(consumer.shared_limit_id).or_default();
        *pool = (*pool + u64::from(own)).min(consumer.shared_limit.map_or(u64::MAX, u64::from));
    }
    if pools.is_empty() { "–".to_owned() } else { count(pools.values().sum()) }
}

/// Returns the consumers of one queue, or of all queues.
pub(super) async fn of(visit: &Visit, queue: Option<&str>) -> Result<Vec<Consumer>, ErrorPage> {
    dashboard::consumers(visit.state(), visit.caller(), queue)
        .await
        .map_err(|_| visit.refused(ErrorCode::Draining.with("The broker is shutting down.")))
}
