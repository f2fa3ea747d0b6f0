//! Metrics history and recent refusals on the leader. The replies are messages of [`wire`], which
//! may gain fields in later versions.

use std::time::Duration;

use qwerq_proto::{op, wire};

use crate::client::Client;
use crate::codec::wire_time::millis;
use crate::error::Error;

impl Client {
    /// Returns a queue's recently refused publishes, grouped by client, code and field, newest
    /// first.
    ///
    /// # Errors
    /// Fails with `queue-not-found`; see [`Error`].
    pub async fn refusals(&self, queue: &str) -> Result<Vec<wire::Refusal>, Error> {
        Ok(self.ask(op::RefusalsGet, &wire::QueueName { name: queue.to_owned() }).await?.refusals)
    }

    /// Returns a queue's metrics over the last `span`, up to a week. If `queue` is `None`, sums all
    /// queues visible to the token. The resolution is 10 seconds for spans up to an hour, and 10
    /// minutes otherwise.
    ///
    /// # Errors
    /// Fails with `queue-not-found` or `invalid-argument` for a longer span; see [`Error`].
    pub async fn history(
        &self,
        queue: Option<&str>,
        span: Duration,
    ) -> Result<wire::HistoryResponse, Error> {
        let request =
            wire::History { queue: queue.unwrap_or_default().to_owned(), span_ms: millis(span) };
        self.ask(op::History, &request).await
    }
}
