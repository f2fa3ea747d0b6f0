//! Fan-in on a typed queue. `publish::parts` has the untyped requests.

use std::time::Duration;

use crate::payload::Payload;
use crate::publish::all::Outgoing;
use crate::publish::parts::{AfterParts, PartsError, PublishedParts};
use crate::queue::Queue;

impl<M: Payload> Queue<M> {
    /// Prepares a fan-in message for [`Queue::publish_parts`]. It is delivered once all parts are
    /// acknowledged, and is a dead letter if one fails or `deadline` passes. `key` is its delay key
    /// and identifies the set.
    pub fn after_parts(
        &self,
        message: &M,
        key: impl Into<String>,
        deadline: Duration,
    ) -> AfterParts {
        AfterParts::new(self.publisher(), self.encode(message), key.into(), deadline)
    }

    /// Publishes up to 100,000 parts to this queue, and the message that follows them. A part is a
    /// message, or a message and its options. After a failure, repeat the call with the same parts
    /// in the same order. The broker skips the parts that it already has. A part that has changed
    /// runs again, unless its idempotency key is known.
    ///
    /// # Errors
    /// See [`PartsError`].
    pub async fn publish_parts<'m, I>(
        &self,
        parts: I,
        after: AfterParts,
    ) -> Result<PublishedParts, PartsError>
    where
        I: IntoIterator<Item: Into<Outgoing<'m, M>>>,
        M: 'm,
    {
        let parts: Result<Vec<_>, _> = self.encode_all(parts);
        self.publisher().publish_parts(parts?, after).await
    }
}
