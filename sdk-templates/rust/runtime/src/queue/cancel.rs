//! Cancels the delayed messages of a typed queue. `publish::cancel` has the untyped requests.

use crate::error::Error;
use crate::id::MessageId;
use crate::payload::Payload;
use crate::queue::Queue;

impl<M: Payload> Queue<M> {
    /// Removes the delayed message with that delay key, and returns whether there was one.
    ///
    /// # Errors
    /// See [`Client::cancel`](crate::Client::cancel).
    pub async fn cancel(&self, delay_key: &str) -> Result<bool, Error> {
        self.publisher().client().cancel(self.queue_name(), delay_key).await
    }

    /// Removes the delayed message with that id, and returns whether there was one.
    ///
    /// # Errors
    /// See [`Client::cancel`](crate::Client::cancel).
    pub async fn cancel_by_id(&self, id: MessageId) -> Result<bool, Error> {
        self.publisher().client().cancel_by_id(self.queue_name(), id).await
    }
}
