//! The request STATUS: what is wrong with the broker and its queues. The reply is a message of
//! [`wire`], which may get more fields.

use qwerq_proto::{op, wire};

use crate::client::Client;
use crate::error::Error;

impl Client {
    /// What is wrong, since when, why, and what helps. It describes the `limit` worst troubles: 20
    /// for 0, and at most 1,000. With a `queue` it checks only that one. Otherwise it checks the
    /// broker, and all queues that the token may look at.
    ///
    /// # Errors
    /// `unsupported` if the broker is too old; `forbidden` and `queue-not-found` for a queue; see
    /// [`Error`].
    pub async fn status(
        &self,
        queue: Option<&str>,
        limit: u32,
    ) -> Result<wire::StatusResponse, Error> {
        let request = wire::Status { queue: queue.unwrap_or_default().to_owned(), limit };
        self.ask(op::Status, &request).await
    }
}
