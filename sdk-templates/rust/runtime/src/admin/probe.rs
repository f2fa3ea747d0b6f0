//! Asks whether a change would be allowed, without making it. `qwer-q apply` asks before its first
//! change.
//!
//! These requests change nothing. They appear in the audit trail only when permission is denied.

use qwerq_proto::{ErrorCode, op, wire};

use crate::admin::group_request;
use crate::client::Client;
use crate::error::Error;

impl Client {
    /// Checks that the token has the `manage` permission for a group, or for its whole queue.
    ///
    /// # Errors
    /// Fails with `forbidden`; see [`Error`].
    pub async fn check_may_manage_group(&self, queue: &str, group: &str) -> Result<(), Error> {
        // The broker refuses a seek to nowhere after the permission check, and counts no messages.
        let request = wire::GroupRequest {
            start_at: Some(wire::StartAt::default()),
            ..group_request(queue, group, None)
        };
        permitted(self.ask(op::GroupPreview, &request).await)
    }

    /// Checks that the token has the `manage` permission for a queue.
    ///
    /// # Errors
    /// Fails with `forbidden`; see [`Error`].
    pub async fn check_may_manage(&self, queue: &str) -> Result<(), Error> {
        permitted(self.ask(op::GroupPreview, &group_request(queue, "", None)).await)
    }

    /// Checks that the broker takes messages with an
    /// [attachment](crate::PublishOptions::attachment) for a queue from this token.
    ///
    /// # Errors
    /// Fails with `forbidden` without the `manage` permission; see [`Error`].
    pub async fn check_may_publish_attachments(&self, queue: &str) -> Result<(), Error> {
        self.check_may_manage(queue).await
    }

    /// Checks that the token has the `publish` permission for a queue.
    ///
    /// # Errors
    /// Fails with `forbidden`; see [`Error`].
    pub async fn check_may_publish(&self, queue: &str) -> Result<(), Error> {
        // The request names no message, so it cancels nothing.
        let request =
            wire::CancelDelayed { queue: queue.to_owned(), ..wire::CancelDelayed::default() };
        let reply = self.ask(op::CancelDelayed, &request).await;
        permitted(reply)
    }
}

/// Treats success, and the refusals that follow the permission check, as `Ok`.
fn permitted<T>(outcome: Result<T, Error>) -> Result<(), Error> {
    use ErrorCode::{GroupNotFound, InvalidArgument, QueueNotFound, Unsupported};
    let Err(error) = outcome else { return Ok(()) };
    match error.code() {
        Some(GroupNotFound | InvalidArgument | QueueNotFound | Unsupported) => Ok(()),
        _ => Err(error),
    }
}
