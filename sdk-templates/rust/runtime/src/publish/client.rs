//! The methods of [`Client`] that publish, each through a [`Publisher`].

use crate::client::Client;
use crate::error::Error;
use crate::message::{Message, Published};
use crate::publish::all::BatchError;
use crate::publish::publisher::{Publisher, Receipt};

impl Client {
    /// Returns a publisher for one queue, which supports batching and pipelining.
    #[must_use]
    pub fn publisher(&self, queue: &str) -> Publisher {
        self.publisher_under(queue, None)
    }

    /// Returns a publisher whose payloads the broker validates against the contract version with
    /// this fingerprint.
    #[must_use]
    pub fn publisher_under(&self, queue: &str, contract: Option<[u8; 32]>) -> Publisher {
        Publisher::new(self.clone(), self.shared().publish_queue(queue, contract))
    }

    /// Publishes one message and waits until it is durable. Concurrent publishes share frames.
    ///
    /// ```no_run
    /// # async fn example(client: qwerq::Client) -> Result<(), qwerq::Error> {
    /// let message = qwerq::Message::new("hello").idempotency_key("order-42");
    /// let published = client.publish("orders", message).await?;
    /// println!("stored as {}", published.id);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Publisher::publish`].
    pub async fn publish(&self, queue: &str, message: Message) -> Result<Published, Error> {
        self.publisher(queue).publish(message).await
    }

    /// Queues a message for sending without waiting for the broker's confirmation. See
    /// [`Publisher::submit`].
    ///
    /// # Errors
    /// See [`Publisher::submit`].
    pub async fn submit(&self, queue: &str, message: Message) -> Result<Receipt, Error> {
        self.publisher(queue).submit(message).await
    }

    /// Publishes a batch and fails if any message is refused. See [`Publisher::publish_all`].
    ///
    /// ```no_run
    /// # async fn example(client: qwerq::Client) -> Result<(), qwerq::Error> {
    /// let messages = ["first", "second"].map(qwerq::Message::new);
    /// client.publish_all("orders", messages).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Publisher::publish_all`].
    pub async fn publish_all(
        &self,
        queue: &str,
        messages: impl IntoIterator<Item = Message, IntoIter = impl Iterator<Item = Message>>,
    ) -> Result<Vec<Published>, BatchError> {
        self.publisher(queue).publish_all(messages).await
    }

    /// Publishes a batch atomically: either all messages are stored or none are. See
    /// [`Publisher::publish_atomic`].
    ///
    /// # Errors
    /// See [`Publisher::publish_atomic`].
    pub async fn publish_atomic(
        &self,
        queue: &str,
        messages: impl IntoIterator<Item = Message>,
    ) -> Result<Vec<Published>, Error> {
        self.publisher(queue).publish_atomic(messages).await
    }
}
