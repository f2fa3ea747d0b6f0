//! Requests about what has happened on the node that leads. The replies are messages of [`wire`],
//! which may get more fields.

use std::time::Duration;

use qwerq_proto::{op, wire};

use crate::client::Client;
use crate::error::Error;
use crate::wire_time::millis;

impl Client {
    /// The last refusals of a queue, folded by client, code and field, the newest first.
    ///
    /// # Errors
    /// `queue-not-found`, `unsupported` if the broker is too old; see [`Error`].
    pub async fn refusals(&self, queue: &str) -> Result<Vec<wire::Refusal>, Error> {
        Ok(self.ask(op::RefusalsGet, &wire::QueueName { name: queue.to_owned() }).await?.refusals)
    }

    /// The figures of a queue in the last `span`, which is at most a week. `None` gives the sums of
    /// all queues that the token may look at. Up to an hour a step has 10 seconds, and otherwise 10
    /// minutes.
    ///
    /// # Errors
    /// `queue-not-found`, `invalid-argument` for a longer span, `unsupported` if the broker is too
    /// old; see [`Error`].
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
