//! Cancelling a delayed message. The request waits for the client's earlier publishes to the queue,
//! and is never sent twice.

use bytes::Bytes;
use qwerq_proto::{DELAY_KEY_BYTES_MAX, ErrorCode, op, wire};

use crate::client::Client;
use crate::error::Error;
use crate::id::MessageId;
use crate::message::flow_control::check_length;

impl Client {
    /// Cancels the delayed message with this [delay key](crate::PublishOptions::delay_key). Returns
    /// `true` if it was removed, or `false` if it does not exist or is already due.
    ///
    /// Waits for this client's pending publishes to the queue first, so the cancellation cannot
    /// overtake them.
    ///
    /// ```no_run
    /// # async fn example(client: qwerq::Client) -> Result<(), qwerq::Error> {
    /// use std::time::Duration;
    /// use qwerq::Message;
    ///
    /// let reminder = Message::new("cart 7").delay(Duration::from_secs(3600)).delay_key("cart-7");
    /// client.publish("reminders", reminder).await?;
    /// assert!(client.cancel("reminders", "cart-7").await?);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Fails with `queue-not-found` or `invalid-argument`. After [`Error::Disconnected`] the
    /// message may or may not have been removed. Cancel it again to make sure; `false` can then
    /// mean that the first request has removed it.
    pub async fn cancel(&self, queue: &str, delay_key: &str) -> Result<bool, Error> {
        if delay_key.is_empty() {
            return Err(Error::local(
                ErrorCode::InvalidArgument,
                "the delay key is empty; pass the key that the message was published with",
            ));
        }
        check_length("delay key", delay_key, DELAY_KEY_BYTES_MAX)?;
        self.cancel_delayed(wire::CancelDelayed {
            queue: queue.to_owned(),
            delay_key: delay_key.to_owned(),
            id: Bytes::new(),
        })
        .await
    }

    /// Like [`Client::cancel`], but selects the message by id. This is slower, because the broker
    /// must search for it.
    ///
    /// # Errors
    /// See [`Client::cancel`].
    pub async fn cancel_by_id(&self, queue: &str, id: MessageId) -> Result<bool, Error> {
        let id = Bytes::copy_from_slice(id.as_bytes());
        self.cancel_delayed(wire::CancelDelayed {
            queue: queue.to_owned(),
            delay_key: String::new(),
            id,
        })
        .await
    }

    async fn cancel_delayed(&self, request: wire::CancelDelayed) -> Result<bool, Error> {
        self.after_earlier_publishes(&request.queue).await;
        Ok(self.ask(op::CancelDelayed, &request).await?.removed)
    }
}
