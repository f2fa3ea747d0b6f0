//! View models for consumers, readers and responders.

use qwerq_broker::quantity::count;
use qwerq_http::dashboard::{self, Consumer};
use qwerq_proto::ErrorCode;

use super::chart::handler_time;
use super::frame::ErrorPage;
use super::visit::Visit;

/// One row of the consumer table.
pub(super) struct ConsumerView {
    pub(super) client: String,
    pub(super) queue: String,
    pub(super) group: String,
    pub(super) role: String,
    pub(super) connection: String,
    pub(super) in_flight: String,
    pub(super) prefetch: String,
    /// The handler's time per message.
    pub(super) time: String,
}

impl From<Consumer> for ConsumerView {
    fn from(consumer: Consumer) -> ConsumerView {
        ConsumerView {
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

/// Returns the consumers of one queue, or of all queues.
pub(super) async fn of(visit: &Visit, queue: Option<&str>) -> Result<Vec<Consumer>, ErrorPage> {
    dashboard::consumers(visit.state(), visit.caller(), queue)
        .await
        .map_err(|_| visit.refused(ErrorCode::Draining.with("The broker is shutting down.")))
}
