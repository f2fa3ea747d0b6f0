//! Stored messages with their times, page by page: the delayed messages of a queue, or all of its
//! messages. Reading leases nothing.

use std::time::SystemTime;

use bytes::Bytes;
use prost::Message as _;
use qwerq_proto::{op, wire};

use crate::client::Client;
use crate::codec::delivery_decoder::Arrival;
use crate::codec::fields::{Fields, Value, malformed, text};
use crate::codec::wire_time::from_epoch_millis;
use crate::error::Error;
use crate::lease::delivery::Peeked;
use crate::shared::request::Encoded;

/// A stored message with its due time and expiry time.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredMessage {
    /// The message. The `seq` of a delayed one is 0: it gets its position when it is due.
    pub message: Peeked,
    /// When the message becomes due. `None` if it is not delayed.
    pub due_at: Option<SystemTime>,
    /// When the message expires, if ever.
    pub expires_at: Option<SystemTime>,
    /// Extra data that the SQS port stores with the message, such as binary attributes.
    pub attachment: Bytes,
    /// The latest time at which it, or a message that replaces it, becomes due. `None` if it has no
    /// `max_delay`.
    pub latest_due_at: Option<SystemTime>,
    /// The parts that this fan-in message waits for.
    pub parts: Option<wire::Parts>,
    /// The fan-in message that this message is a part of, if it is still waiting.
    pub part: Option<wire::Part>,
}

/// A page of stored messages.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredPage {
    /// The messages. In a dump, this may be empty even if more pages follow; check `next`.
    pub messages: Vec<StoredMessage>,
    /// The `after` of the next page. `None` if this is the last one.
    pub next: Option<String>,
    /// The number of messages that arrived after the dump started and are not included in it.
    pub later: u64,
}

impl Client {
    /// Reads up to `max` delayed messages, in the order in which they become due. `after` is the
    /// `next` of the previous page.
    ///
    /// # Errors
    /// Fails with `queue-not-found`; see [`Error`].
    pub async fn peek_delayed(
        &self,
        queue: &str,
        after: Option<&str>,
        max: u32,
    ) -> Result<StoredPage, Error> {
        let request = wire::PeekDelayed {
            queue: queue.to_owned(),
            after: after.unwrap_or_default().to_owned(),
            max,
            delay_key: String::new(),
        };
        self.page(Encoded::new(op::PeekDelayed, &request)).await
    }

    /// Reads the delayed message that has a delay key.
    ///
    /// # Errors
    /// See [`Client::peek_delayed`].
    pub async fn peek_delay_key(
        &self,
        queue: &str,
        delay_key: &str,
    ) -> Result<Option<StoredMessage>, Error> {
        let request = wire::PeekDelayed {
            queue: queue.to_owned(),
            delay_key: delay_key.to_owned(),
            ..wire::PeekDelayed::default()
        };
        let page = self.page(Encoded::new(op::PeekDelayed, &request)).await?;
        // An empty key would ask for the first of all messages.
        Ok(page
            .messages
            .into_iter()
            .find(|found| found.message.delay_key.as_deref() == Some(delay_key)))
    }

    /// Reads one page of a queue dump.
    ///
    /// A dump covers the messages stored when its first page was read, with delayed messages last.
    /// Each appears once, even if it becomes due meanwhile. If `group` is set, messages that it has
    /// settled are omitted. A client can run one dump at a time.
    ///
    /// # Errors
    /// Same as [`Client::peek_delayed`]; `group-not-found`; `invalid-argument` if the connection
    /// was lost since the first page.
    pub async fn dump(
        &self,
        queue: &str,
        group: Option<&str>,
        after: Option<&str>,
    ) -> Result<StoredPage, Error> {
        let group = group.unwrap_or_default().to_owned();
        let after = after.unwrap_or_default().to_owned();
        self.page(Encoded::new(op::Dump, &wire::Dump { queue: queue.to_owned(), after, group }))
            .await
    }

    async fn page(&self, request: Encoded) -> Result<StoredPage, Error> {
        let frame = self.exchange(request).await?.payload;
        let mut page = StoredPage::default();
        let mut fields = Fields::new(&frame);
        while let Some(field) = fields.next()? {
            match field {
                (1, Value::Bytes(message)) => page.messages.push(decode(&frame, message)?),
                (2, Value::Bytes(next)) => {
                    page.next = Some(text(next)?).filter(|next| !next.is_empty())
                }
                (3, Value::Varint(later)) => page.later = later,
                _ => {}
            }
        }
        Ok(page)
    }
}

/// Reads a `wire::StoredMessage` that is a part of `frame`.
fn decode(frame: &Bytes, message: &[u8]) -> Result<StoredMessage, Error> {
    let mut arrival = Arrival::default();
    let mut due_at = None;
    let mut expires_at = None;
    let mut attachment = Bytes::new();
    let mut latest_due_at = None;
    let mut parts = None;
    let mut part = None;
    let mut fields = Fields::new(message);
    while let Some(field) = fields.next()? {
        match field {
            (1, Value::Bytes(delivered)) => arrival = Arrival::decode(frame, delivered)?,
            (2, Value::Varint(ms)) => due_at = Some(from_epoch_millis(ms)),
            (3, Value::Varint(ms)) => expires_at = Some(from_epoch_millis(ms)),
            (4, Value::Bytes(bytes)) => attachment = frame.slice_ref(bytes),
            (5, Value::Varint(ms)) => latest_due_at = Some(from_epoch_millis(ms)),
            (6, Value::Bytes(bytes)) => {
                parts = Some(wire::Parts::decode(bytes).map_err(malformed)?)
            }
            (7, Value::Bytes(bytes)) => part = Some(wire::Part::decode(bytes).map_err(malformed)?),
            _ => {}
        }
    }

    Ok(StoredMessage {
        message: Peeked::new(arrival),
        due_at,
        expires_at,
        attachment,
        latest_due_at,
        parts,
        part,
    })
}
