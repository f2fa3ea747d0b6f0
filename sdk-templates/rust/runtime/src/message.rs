//! What a publisher hands in and what it gets back. Knows the fields of a message, not the wire it
//! leaves on; read on in `publisher`.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use qwerq_proto::wire;
pub use qwerq_proto::wire::Durability;

use crate::error::Refusal;
use crate::flow_control::FlowOptions;
use crate::id::MessageId;

/// A message to publish: payload bytes and [`PublishOptions`].
#[derive(Debug, Clone, Default)]
pub struct Message {
    /// The payload, untouched from here to the consumer.
    pub payload: Bytes,
    /// Everything beside the payload.
    pub options: PublishOptions,
}

/// Everything that a publisher can say about a message beside its payload.
///
/// Newer options, such as [`lane`](PublishOptions::lane) and
/// [`unique_key`](PublishOptions::unique_key), have methods and no fields. They travel inside
/// `headers`, where no header shows them. If you assign to `headers`, call these methods
/// afterwards.
#[derive(Debug, Clone, Default)]
pub struct PublishOptions {
    /// String headers. Names starting with `qwerq-` are the broker's; at most 64 entries and 32
    /// KiB.
    pub headers: Headers,
    /// Messages of one key are delivered one at a time and in order, per group.
    pub ordering_key: Option<String>,
    /// A second publish with the same key inside the queue's dedup window stores nothing. Also
    /// makes the publish safe to retry, so that the client does so by itself after a lost
    /// connection.
    pub idempotency_key: Option<String>,
    /// Deliver not before so long from now. Millisecond resolution.
    pub delay: Option<Duration>,
    /// Deliver not before that time. Millisecond resolution.
    pub deliver_at: Option<SystemTime>,
    /// Drop (or dead-letter, as the queue says) when undelivered so long after falling due.
    /// Millisecond resolution.
    pub ttl: Option<Duration>,
    /// The publisher's own id; without one the broker makes a ULID.
    pub id: Option<MessageId>,
}

impl Message {
    /// A message with that payload and nothing else.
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

    /// Delivers it not before `delay` from now.
    #[must_use]
    pub fn delay(mut self, delay: Duration) -> Message {
        self.options = self.options.delay(delay);
        self
    }

    /// Delivers it not before `time`.
    #[must_use]
    pub fn deliver_at(mut self, time: SystemTime) -> Message {
        self.options = self.options.deliver_at(time);
        self
    }

    /// Expires it `ttl` after it fell due.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Message {
        self.options = self.options.ttl(ttl);
        self
    }

    /// Sets the publisher's own id.
    #[must_use]
    pub fn id(mut self, id: MessageId) -> Message {
        self.options = self.options.id(id);
        self
    }
}

impl PublishOptions {
    /// No options.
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

    /// Sets the lane, such as a tenant: lanes take turns. At most 128 bytes. A queue with `lane_by`
    /// takes the lane from the payload instead.
    #[must_use]
    pub fn lane(mut self, lane: impl Into<String>) -> PublishOptions {
        self.flow_mut().lane = Some(lane.into());
        self
    }

    /// Sets the priority, from 0 to 9. A higher one goes first, and the default is 4. A publish
    /// with another number fails.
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

    /// With a delay key: the message is due after `delay` at the latest. Messages that replace it
    /// inherit that time.
    #[must_use]
    pub fn max_delay(mut self, delay: Duration) -> PublishOptions {
        self.flow_mut().max_delay = Some(delay);
        self
    }

    /// The publish is a [duplicate](Published::duplicate) while a message with this key waits and
    /// no group has begun it. At most 1,024 bytes. It cannot go with a delay or with parts.
    #[must_use]
    pub fn unique_key(mut self, key: impl Into<String>) -> PublishOptions {
        self.flow_mut().unique_key = Some(key.into());
        self
    }

    /// The message waits until `group` has ended `count` parts; without a group, the oldest one of
    /// the parts' queue. It needs a delay key, and a delay as its deadline.
    /// [`Queue::publish_parts`](crate::Queue::publish_parts) publishes a whole set in one call.
    #[must_use]
    pub fn parts(self, count: u32, group: Option<&str>) -> PublishOptions {
        self.raw_parts(wire::Parts {
            count,
            group: group.unwrap_or_default().to_owned(),
            ..wire::Parts::default()
        })
    }

    /// The message is part `index`, from 0, of the message that waits in `queue` under `delay_key`.
    /// With that message's `id`, a part that comes too late is stored as [late](Published::late);
    /// without it, it is refused.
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

    /// Sets the [parts](crate::StoredMessage::parts) of a message that is copied.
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

    /// Sets the [attachment](crate::StoredMessage::attachment) of a message that is copied. An
    /// older broker ignores it, so call
    /// [`Client::check_may_publish_attachments`](crate::Client::check_may_publish_attachments)
    /// first.
    #[must_use]
    pub fn attachment(mut self, attachment: Bytes) -> PublishOptions {
        self.flow_mut().attachment = attachment;
        self
    }

    /// What [`PublishOptions::lane`] has set.
    #[must_use]
    pub fn get_lane(&self) -> Option<&str> {
        self.flow()?.lane.as_deref()
    }

    /// What [`PublishOptions::priority`] has set.
    #[must_use]
    pub fn get_priority(&self) -> Option<u8> {
        self.flow()?.priority
    }

    /// What [`PublishOptions::delay_key`] has set.
    #[must_use]
    pub fn get_delay_key(&self) -> Option<&str> {
        self.flow()?.delay_key.as_deref()
    }

    /// What [`PublishOptions::max_delay`] has set.
    #[must_use]
    pub fn get_max_delay(&self) -> Option<Duration> {
        self.flow()?.max_delay
    }

    /// What [`PublishOptions::unique_key`] has set.
    #[must_use]
    pub fn get_unique_key(&self) -> Option<&str> {
        self.flow()?.unique_key.as_deref()
    }

    /// What [`PublishOptions::parts`] has set.
    #[must_use]
    pub fn get_parts(&self) -> Option<&wire::Parts> {
        self.flow()?.parts.as_ref()
    }

    /// What [`PublishOptions::part_of`] has set.
    #[must_use]
    pub fn get_part(&self) -> Option<&wire::Part> {
        self.flow()?.part.as_ref()
    }

    pub(crate) fn flow(&self) -> Option<&FlowOptions> {
        self.headers.flow.as_deref()
    }

    pub(crate) fn flow_mut(&mut self) -> &mut FlowOptions {
        self.headers.flow.get_or_insert_default()
    }

    /// Sets the idempotency key.
    #[must_use]
    pub fn idempotency_key(mut self, key: impl Into<String>) -> PublishOptions {
        self.idempotency_key = Some(key.into());
        self
    }

    /// Delivers the message not before `delay` from now.
    #[must_use]
    pub fn delay(mut self, delay: Duration) -> PublishOptions {
        self.delay = Some(delay);
        self
    }

    /// Delivers the message not before `time`.
    #[must_use]
    pub fn deliver_at(mut self, time: SystemTime) -> PublishOptions {
        self.deliver_at = Some(time);
        self
    }

    /// Expires the message `ttl` after it fell due.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> PublishOptions {
        self.ttl = Some(ttl);
        self
    }

    /// Sets the publisher's own id.
    #[must_use]
    pub fn id(mut self, id: MessageId) -> PublishOptions {
        self.id = Some(id);
        self
    }
}

/// A message's headers, in order. Names may repeat only as far as the broker allows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Headers {
    list: Vec<wire::Header>,
    /// Programs write every field of [`PublishOptions`], so its newer options are kept here. They
    /// are not in the list: no header can set them, and none is sent for them.
    flow: Option<Box<FlowOptions>>,
}

impl Headers {
    /// No headers.
    #[must_use]
    pub const fn new() -> Headers {
        Headers { list: Vec::new(), flow: None }
    }

    /// Adds a header at the end.
    pub fn push(&mut self, name: impl Into<String>, value: impl Into<String>) {
        self.list.push(wire::Header { name: name.into(), value: value.into() });
    }

    /// The value of the first header of that name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        self.iter().find(|(n, _)| *n == name).map(|(_, value)| value)
    }

    /// All headers, as (name, value), in order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.list.iter().map(|header| (header.name.as_str(), header.value.as_str()))
    }

    /// How many there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.list.len()
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    pub(crate) fn from_wire(headers: Vec<wire::Header>) -> Headers {
        Headers { list: headers, flow: None }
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

/// The broker's receipt for one message: it is stored as `durability` says.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Published {
    /// The message's id; for a duplicate, the first one's.
    pub id: MessageId,
    /// Its position in the queue; none yet while it is delayed.
    pub seq: Option<u64>,
    /// The version of the contract that it was accepted under; 0 on a queue without one.
    pub schema_version: u32,
    /// The idempotency key, the unique key, the set or the part was known; nothing was stored.
    pub duplicate: bool,
    /// The message has replaced a delayed one with the same delay key.
    pub replaced: bool,
    /// The message is stored, but it is a part that nothing waits for any more.
    pub late: bool,
    /// The broker does not know the contract that this publisher was generated from; the active
    /// version judged the payload instead.
    pub contract_unknown: bool,
    /// What the acknowledgement promises.
    pub durability: Durability,
    /// Set when the message breaks the contract and the queue sends such ones to its dead letter
    /// queue: the violation.
    pub dead_lettered: Option<Box<Refusal>>,
}
