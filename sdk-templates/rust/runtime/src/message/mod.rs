//! Outgoing messages, their options and headers, and the result of a publish. `publish` sends them.

pub(crate) mod flow_control;

use std::time::{Duration, SystemTime};

use bytes::Bytes;
pub use qwerq_proto::wire::Durability;
use qwerq_proto::{ErrorCode, wire};

use crate::error::{Error, Refusal};
use crate::id::MessageId;
use crate::message::flow_control::FlowOptions;

/// A message to publish: payload bytes and [`PublishOptions`].
#[derive(Debug, Clone, Default)]
pub struct Message {
    /// The payload, which consumers receive unchanged.
    pub payload: Bytes,
    /// The message's headers, keys and delivery options.
    pub options: PublishOptions,
}

/// The headers, keys and delivery options of a message. All are unset by default.
///
/// Some options, such as [`lane`](PublishOptions::lane) and
/// [`unique_key`](PublishOptions::unique_key), are set only through methods. End a struct literal
/// with `..PublishOptions::new()`.
#[derive(Debug, Clone, Default)]
pub struct PublishOptions {
    /// String headers, limited to 64 entries and 32 KiB. Names starting with `qwerq-` are reserved
    /// for the broker.
    pub headers: Headers,
    /// Messages of one key are delivered one at a time and in order, per group.
    pub ordering_key: Option<String>,
    /// Deduplicates publishes with the same key within the queue's dedup window. It also lets the
    /// client retry the publish automatically after a lost connection.
    pub idempotency_key: Option<String>,
    /// How long to delay delivery. Millisecond resolution.
    pub delay: Option<Duration>,
    /// The earliest delivery time. Millisecond resolution.
    pub deliver_at: Option<SystemTime>,
    /// How long the message may stay undelivered once it is due. After that, the queue's
    /// `on_expiry` policy drops or dead-letters it. Millisecond resolution.
    pub ttl: Option<Duration>,
    /// A custom message id. By default the broker generates a ULID.
    pub id: Option<MessageId>,
    /// The options that have only methods. It is public so that a struct literal can end with `..`.
    #[doc(hidden)]
    pub flow: Option<Box<FlowOptions>>,
}

impl Message {
    /// Creates a message with this payload and default options.
    pub fn new(payload: impl Into<Bytes>) -> Message {
        Message { payload: payload.into(), options: PublishOptions::default() }
    }

    /// Replaces the options.
    #[must_use]
    pub fn with(mut self, options: PublishOptions) -> Message {
        self.options = options;
        self
    }

    /// Adds a header.
    #[must_use]
    pub fn header(mut self, name: impl Into<String>, value: impl Into<String>) -> Message {
        self.options = self.options.header(name, value);
        self
    }

    /// Sets the ordering key.
    #[must_use]
    pub fn ordering_key(mut self, key: impl Into<String>) -> Message {
        self.options = self.options.ordering_key(key);
        self
    }

    /// Sets the lane; see [`PublishOptions::lane`].
    #[must_use]
    pub fn lane(mut self, lane: impl Into<String>) -> Message {
        self.options = self.options.lane(lane);
        self
    }

    /// Sets the priority; see [`PublishOptions::priority`].
    #[must_use]
    pub fn priority(mut self, priority: u8) -> Message {
        self.options = self.options.priority(priority);
        self
    }

    /// Sets the delay key; see [`PublishOptions::delay_key`].
    #[must_use]
    pub fn delay_key(mut self, key: impl Into<String>) -> Message {
        self.options = self.options.delay_key(key);
        self
    }

    /// Sets the longest delay; see [`PublishOptions::max_delay`].
    #[must_use]
    pub fn max_delay(mut self, delay: Duration) -> Message {
        self.options = self.options.max_delay(delay);
        self
    }

    /// Sets the unique key; see [`PublishOptions::unique_key`].
    #[must_use]
    pub fn unique_key(mut self, key: impl Into<String>) -> Message {
        self.options = self.options.unique_key(key);
        self
    }

    /// Sets the idempotency key.
    #[must_use]
    pub fn idempotency_key(mut self, key: impl Into<String>) -> Message {
        self.options = self.options.idempotency_key(key);
        self
    }

    /// Delays delivery by `delay`.
    #[must_use]
    pub fn delay(mut self, delay: Duration) -> Message {
        self.options = self.options.delay(delay);
        self
    }

    /// Delays delivery until `time`.
    #[must_use]
    pub fn deliver_at(mut self, time: SystemTime) -> Message {
        self.options = self.options.deliver_at(time);
        self
    }

    /// Sets the time to live, counted from when the message becomes due.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Message {
        self.options = self.options.ttl(ttl);
        self
    }

    /// Sets a custom message id. By default the broker generates a ULID.
    #[must_use]
    pub fn id(mut self, id: MessageId) -> Message {
        self.options = self.options.id(id);
        self
    }
}

impl PublishOptions {
    /// Creates options with nothing set.
    #[must_use]
    pub fn new() -> PublishOptions {
        PublishOptions::default()
    }

    /// Adds a header.
    #[must_use]
    pub fn header(mut self, name: impl Into<String>, value: impl Into<String>) -> PublishOptions {
        self.headers.push(name, value);
        self
    }

    /// Sets the ordering key.
    #[must_use]
    pub fn ordering_key(mut self, key: impl Into<String>) -> PublishOptions {
        self.ordering_key = Some(key.into());
        self
    }

    /// Sets the lane, such as a tenant id. The broker delivers from lanes in turn, for fairness. At
    /// most 128 bytes. A queue with `lane_by` takes the lane from the payload instead.
    #[must_use]
    pub fn lane(mut self, lane: impl Into<String>) -> PublishOptions {
        self.flow_mut().lane = Some(lane.into());
        self
    }

    /// Sets the priority, from 0 to 9. Higher priorities are delivered first. Defaults to 4. A
    /// value above 9 fails the publish.
    #[must_use]
    pub fn priority(mut self, priority: u8) -> PublishOptions {
        self.flow_mut().priority = Some(priority);
        self
    }

    /// Names a delayed message. It replaces the delayed message with the same key, and
    /// [`Client::cancel`](crate::Client::cancel) removes it. At most 256 bytes.
    #[must_use]
    pub fn delay_key(mut self, key: impl Into<String>) -> PublishOptions {
        self.flow_mut().delay_key = Some(key.into());
        self
    }

    /// Limits how long replacements under the same delay key can postpone delivery. The message is
    /// due after `delay` at the latest, and its replacements inherit that deadline.
    #[must_use]
    pub fn max_delay(mut self, delay: Duration) -> PublishOptions {
        self.flow_mut().max_delay = Some(delay);
        self
    }

    /// Sets a key that makes this publish a [duplicate](Published::duplicate) while another message
    /// holds the key: until that message has started or finished, as the queue's `unique_until`
    /// says. At most 1,024 bytes. Cannot be combined with a delay key or with parts.
    #[must_use]
    pub fn unique_key(mut self, key: impl Into<String>) -> PublishOptions {
        self.flow_mut().unique_key = Some(key.into());
        self
    }

    /// Holds the message until `group` has acknowledged `count` parts (fan-in). `group` defaults to
    /// the oldest group of the parts' queue. It needs a delay key, and a delay as its deadline. If
    /// a part fails or misses the deadline, the message becomes a dead letter; to accept failures,
    /// use [`PublishOptions::raw_parts`].
    /// [`Queue::publish_parts`](crate::Queue::publish_parts) publishes a whole set in one call.
    #[must_use]
    pub fn parts(self, count: u32, group: Option<&str>) -> PublishOptions {
        self.raw_parts(wire::Parts {
            count,
            group: group.unwrap_or_default().to_owned(),
            require_success: true,
            ..wire::Parts::default()
        })
    }

    /// Marks the message as part `index` (zero-based) of the fan-in message that waits in `queue`
    /// under `delay_key`. If that message is no longer waiting, the part is stored as
    /// [late](Published::late) when `id` is set, and refused otherwise.
    #[must_use]
    pub fn part_of(
        self,
        queue: &str,
        delay_key: &str,
        index: u32,
        id: Option<MessageId>,
    ) -> PublishOptions {
        let id = id.map_or_else(Bytes::new, |id| Bytes::copy_from_slice(id.as_bytes()));
        self.raw_part(wire::Part {
            queue: queue.to_owned(),
            delay_key: delay_key.to_owned(),
            index,
            id,
        })
    }

    /// Sets the [parts](crate::StoredMessage::parts) exactly as given, for example to copy a
    /// message.
    #[must_use]
    pub fn raw_parts(mut self, parts: wire::Parts) -> PublishOptions {
        self.flow_mut().parts = Some(parts);
        self
    }

    /// Sets the [part](crate::StoredMessage::part) of a message that is copied.
    #[must_use]
    pub fn raw_part(mut self, part: wire::Part) -> PublishOptions {
        self.flow_mut().part = Some(part);
        self
    }

    /// Sets the [attachment](crate::StoredMessage::attachment) of a message that is copied. It
    /// needs the `manage` permission; see
    /// [`Client::check_may_publish_attachments`](crate::Client::check_may_publish_attachments).
    #[must_use]
    pub fn attachment(mut self, attachment: Bytes) -> PublishOptions {
        self.flow_mut().attachment = attachment;
        self
    }

    /// Marks the message as a copy of a stored one. The broker then accepts a `Timestamp` or
    /// `Duration` that is out of range, because it still delivers the original.
    #[must_use]
    pub fn was_stored(mut self) -> PublishOptions {
        self.flow_mut().was_stored = true;
        self
    }

    /// Validates this message against the contract version with this fingerprint instead of the
    /// publisher's, so that one atomic publish can mix versions.
    #[must_use]
    pub fn contract(mut self, fingerprint: [u8; 32]) -> PublishOptions {
        self.flow_mut().contract = Some(fingerprint);
        self
    }

    /// Returns the value set by [`PublishOptions::lane`], if any.
    #[must_use]
    pub fn get_lane(&self) -> Option<&str> {
        self.flow()?.lane.as_deref()
    }

    /// Returns the value set by [`PublishOptions::priority`], if any.
    #[must_use]
    pub fn get_priority(&self) -> Option<u8> {
        self.flow()?.priority
    }

    /// Returns the value set by [`PublishOptions::delay_key`], if any.
    #[must_use]
    pub fn get_delay_key(&self) -> Option<&str> {
        self.flow()?.delay_key.as_deref()
    }

    /// Returns the value set by [`PublishOptions::max_delay`], if any.
    #[must_use]
    pub fn get_max_delay(&self) -> Option<Duration> {
        self.flow()?.max_delay
    }

    /// Returns the value set by [`PublishOptions::unique_key`], if any.
    #[must_use]
    pub fn get_unique_key(&self) -> Option<&str> {
        self.flow()?.unique_key.as_deref()
    }

    /// Returns the value set by [`PublishOptions::parts`], if any.
    #[must_use]
    pub fn get_parts(&self) -> Option<&wire::Parts> {
        self.flow()?.parts.as_ref()
    }

    /// Returns the value set by [`PublishOptions::part_of`], if any.
    #[must_use]
    pub fn get_part(&self) -> Option<&wire::Part> {
        self.flow()?.part.as_ref()
    }

    pub(crate) fn flow(&self) -> Option<&FlowOptions> {
        self.flow.as_deref()
    }

    pub(crate) fn flow_mut(&mut self) -> &mut FlowOptions {
        self.flow.get_or_insert_default()
    }

    /// Refuses options that are invalid on every broker.
    pub(crate) fn check(&self) -> Result<(), Error> {
        if self.idempotency_key.as_deref() == Some("") {
            let text = "the idempotency key is empty, so it would not deduplicate; set a key, or \
                leave the option out";
            return Err(Error::local(ErrorCode::InvalidArgument, text));
        }
        self.flow().map_or(Ok(()), FlowOptions::check)
    }

    /// Sets the idempotency key. A publish with an empty key is refused.
    #[must_use]
    pub fn idempotency_key(mut self, key: impl Into<String>) -> PublishOptions {
        self.idempotency_key = Some(key.into());
        self
    }

    /// Delays delivery by `delay`.
    #[must_use]
    pub fn delay(mut self, delay: Duration) -> PublishOptions {
        self.delay = Some(delay);
        self
    }

    /// Delays delivery until `time`.
    #[must_use]
    pub fn deliver_at(mut self, time: SystemTime) -> PublishOptions {
        self.deliver_at = Some(time);
        self
    }

    /// Sets the time to live, counted from when the message becomes due.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> PublishOptions {
        self.ttl = Some(ttl);
        self
    }

    /// Sets a custom message id. By default the broker generates a ULID.
    #[must_use]
    pub fn id(mut self, id: MessageId) -> PublishOptions {
        self.id = Some(id);
        self
    }
}

/// The most headers that the broker accepts in a message or call.
pub(crate) const HEADERS_MAX: usize = 64;
/// The broker's limit for [`Headers::size_bytes`].
pub(crate) const HEADER_BYTES_MAX: usize = 32 << 10;

/// A message's headers, in order. Names may repeat only as far as the broker allows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Headers {
    list: Vec<wire::Header>,
}

impl Headers {
    /// Creates an empty header list.
    #[must_use]
    pub const fn new() -> Headers {
        Headers { list: Vec::new() }
    }

    /// Adds a header at the end.
    pub fn push(&mut self, name: impl Into<String>, value: impl Into<String>) {
        self.list.push(wire::Header { name: name.into(), value: value.into() });
    }

    /// Returns the value of the first header of that name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        self.iter().find(|(n, _)| *n == name).map(|(_, value)| value)
    }

    /// Returns all headers, as (name, value), in order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.list.iter().map(|header| (header.name.as_str(), header.value.as_str()))
    }

    /// Returns the number of headers.
    #[must_use]
    pub fn len(&self) -> usize {
        self.list.len()
    }

    /// Returns `true` if there are no headers.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// Returns the total length of the names and values.
    pub(crate) fn size_bytes(&self) -> usize {
        self.iter().map(|(name, value)| name.len() + value.len()).sum()
    }

    pub(crate) fn truncate(&mut self, len: usize) {
        self.list.truncate(len);
    }

    pub(crate) fn from_wire(headers: Vec<wire::Header>) -> Headers {
        Headers { list: headers }
    }

    pub(crate) fn wire(&self) -> &[wire::Header] {
        &self.list
    }

    pub(crate) fn into_wire(self) -> Vec<wire::Header> {
        self.list
    }
}

impl<N: Into<String>, V: Into<String>> FromIterator<(N, V)> for Headers {
    fn from_iter<I: IntoIterator<Item = (N, V)>>(pairs: I) -> Headers {
        let mut headers = Headers::new();
        for (name, value) in pairs {
            headers.push(name, value);
        }
        headers
    }
}

/// The broker's confirmation of one published message.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Published {
    /// The message's id. For a duplicate, the id of the original message.
    pub id: MessageId,
    /// The message's position in the queue, or `None` if it is delayed.
    pub seq: Option<u64>,
    /// The contract version that validated the message, or 0 if the queue has no contract.
    pub schema_version: u32,
    /// Whether nothing was stored because the idempotency key, unique key, fan-in set or part
    /// already existed.
    pub duplicate: bool,
    /// Whether the message replaced a delayed message with the same delay key.
    pub replaced: bool,
    /// Whether the message is a part that arrived after its fan-in message stopped waiting. It is
    /// stored anyway.
    pub late: bool,
    /// Whether the broker did not recognize the publisher's contract and validated the payload
    /// against the active version instead, if the queue has one.
    pub contract_unknown: bool,
    /// How durably the message was stored when the broker confirmed it.
    pub durability: Durability,
    /// The contract violation, if the queue dead-lettered the message as invalid instead of
    /// refusing it.
    pub dead_lettered: Option<Box<Refusal>>,
}
