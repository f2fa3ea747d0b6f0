//! Asks whether a change would be allowed and understood, without making it. `qwer-q apply` asks
//! before its first change.
//!
//! These requests change nothing. They appear in the audit trail only when permission is denied.

use qwerq_proto::{ErrorCode, op, wire};

use crate::admin::group_request;
use crate::client::Client;
use crate::error::Error;
use crate::feature;

impl Client {
    /// Checks that the broker knows these options of a queue. The queue need not exist.
    ///
    /// # Errors
    /// Fails with `unsupported` if the broker is too old; see [`Error`].
    pub async fn check_knows_options(
        &self,
        queue: &str,
        options: &wire::QueueOptions,
    ) -> Result<(), Error> {
        let Some(needed) = feature::needed_by(options) else { return Ok(()) };
        let request = wire::QueueName { name: queue.to_owned() };
        let reply = self.ask_needing(Some(needed), op::QueueInfo, &request).await;
        unless(ErrorCode::Unsupported, reply)
    }

    /// Checks that the broker records owners, which it does from version 0.1.3 on.
    ///
    /// # Errors
    /// Fails with `unsupported` if the broker is too old; see [`Error`].
    pub async fn check_knows_owners(&self) -> Result<(), Error> {
        let needed = feature::Feature::V0_1_3.needed_for("owners");
        let request = wire::QueueList { limit: 1, ..wire::QueueList::default() };
        self.ask_needing(needed, op::QueueList, &request).await.map(drop)
    }

    /// Checks that the token has the `manage` permission for a group, or for its whole queue.
    /// Succeeds if the broker is too old to support the check.
    ///
    /// # Errors
    /// Fails with `forbidden`; see [`Error`].
    pub async fn check_may_manage_group(&self, queue: &str, group: &str) -> Result<(), Error> {
        // The broker refuses a seek to nowhere after the permission check, and counts no messages.
        let request = wire::GroupRequest {
            start_at: Some(wire::StartAt::default()),
            ..group_request(queue, group, None)
        };
        unless(ErrorCode::Forbidden, self.ask(op::GroupPreview, &request).await)
    }

    /// Checks that the token has the `manage` permission for a queue. Succeeds if the broker is too
    /// old to support the check.
    ///
    /// # Errors
    /// Fails with `forbidden`; see [`Error`].
    pub async fn check_may_manage(&self, queue: &str) -> Result<(), Error> {
        unless(
            ErrorCode::Forbidden,
            self.ask(op::GroupPreview, &group_request(queue, "", None)).await,
        )
    }

    /// Checks that the broker takes messages with an
    /// [attachment](crate::PublishOptions::attachment) for a queue from this token.
    ///
    /// # Errors
    /// Fails with `unsupported` if the broker is older than 0.1.1, `forbidden` without the `manage`
    /// permission; see [`Error`].
    pub async fn check_may_publish_attachments(&self, queue: &str) -> Result<(), Error> {
        let needed = feature::Feature::V0_1_1.needed_for("the attributes of SQS");
        let request = group_request(queue, "", None);
        let reply = self.ask_needing(needed, op::GroupPreview, &request).await;
        match reply {
            Err(error) if error.code() == Some(ErrorCode::Unsupported) => Err(error),
            outcome => unless(ErrorCode::Forbidden, outcome),
        }
    }

    /// Checks that the token has the `publish` permission for a queue. Succeeds if the broker is
    /// too old to support the check.
    ///
    /// # Errors
    /// Fails with `forbidden`; see [`Error`].
    pub async fn check_may_publish(&self, queue: &str) -> Result<(), Error> {
        // The request names no message, so it cancels nothing.
        let request =
            wire::CancelDelayed { queue: queue.to_owned(), ..wire::CancelDelayed::default() };
        let reply = self.ask(op::CancelDelayed, &request).await;
        unless(ErrorCode::Forbidden, reply)
    }
}

/// Treats success and a probe's expected refusals as `Ok`, except for the code `wanted`.
fn unless<T>(wanted: ErrorCode, outcome: Result<T, Error>) -> Result<(), Error> {
    use ErrorCode::{GroupNotFound, InvalidArgument, QueueNotFound, Unsupported};
    let Err(error) = outcome else { return Ok(()) };
    match error.code() {
        Some(code @ (GroupNotFound | InvalidArgument | QueueNotFound | Unsupported))
            if code != wanted =>
        {
            Ok(())
        }
        _ => Err(error),
    }
}
