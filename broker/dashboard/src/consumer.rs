//! View models for consumers, readers and responders.

use qwerq_broker::quantity::count;
use qwerq_http::dashboard::{self, Consumer};
use qwerq_proto::ErrorCode;

use super::chart::handler_time;
use super::frame::ErrorPage;
use super::visit::Visit;

/// One of them.
pub(super) struct ConsumerView {
    pub(super) client: String,
    pub(super) queue: String,
    pub(super) group: String,
    pub(super) role: String,
    pub(super) connection: String,
    pub(super) in_flight: String,
    pub(super) prefetch: String,
    /// How long its handler takes for a message.
    pub(super) time: String,
}

impl From<Consumer> for ConsumerView {
    fn from(consumer: Consumer) -> ConsumerView {
        ConsumerView {
            client: consumer.client,
            queue: consumer.queue,
            group: consumer.group.unwrap_or_default(),
            // One of its leases has expired. It gets no messages until it shows a sign of life.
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

/// Those of a queue, or of all.
pub(super) async fn of(visit: &Visit, queue: Option<&str>) -> Result<Vec<Consumer>, ErrorPage> {
    dashboard::consumers(visit.state(), visit.caller(), queue)
        .await
        .map_err(|_| visit.refused(ErrorCode::Draining.with("The broker is shutting down.")))
}
