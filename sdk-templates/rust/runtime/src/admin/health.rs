//! The STATUS request, which reports problems with the broker and its queues. The reply is a
//! message of [`wire`], which may gain fields in later versions.

use qwerq_proto::{op, wire};

use crate::client::Client;
use crate::error::Error;

impl Client {
    /// Returns the `limit` most severe current problems, with their start times, causes and
    /// remedies. `limit` defaults to 20 if 0 and is at most 1,000. If `queue` is `None`, checks the
    /// broker and all queues visible to the token.
    ///
    /// # Errors
    /// Fails with `forbidden` or `queue-not-found` for a queue; see [`Error`].
    pub async fn status(
        &self,
        queue: Option<&str>,
        limit: u32,
    ) -> Result<wire::StatusResponse, Error> {
        let queue = queue.unwrap_or_default().to_owned();
        self.status_with(&wire::Status { queue, limit, ..wire::Status::default() }).await
    }

    /// Like [`Client::status`], but reports problems with a common cause as one, such as all queues
    /// of a consumer that has stopped.
    ///
    /// # Errors
    /// The same as [`Client::status`].
    pub async fn merged_status(
        &self,
        queue: Option<&str>,
        limit: u32,
    ) -> Result<wire::StatusResponse, Error> {
        let queue = queue.unwrap_or_default().to_owned();
        self.status_with(&wire::Status { queue, limit, merge: true }).await
    }

    /// Like [`Client::status`], with all options of the request.
    ///
    /// # Errors
    /// The same as [`Client::status`].
    pub async fn status_with(&self, request: &wire::Status) -> Result<wire::StatusResponse, Error> {
        self.ask(op::Status, request).await
    }
}
