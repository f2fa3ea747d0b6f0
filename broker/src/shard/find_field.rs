//! [`FindField`]: the value by which a queue's messages are found. It is the field that `find_by`
//! names, or else the ordering key.
//!
//! All code that stores a message gets its hashes from here, and `inspect/find/` verifies a
//! candidate with the same code. A message without the field is never refused.

use std::borrow::Cow;
use std::sync::Arc;

use qwerq_contracts::registry::QueueContract;
use qwerq_core::stored::{self, Fields};
use qwerq_core::{FindHashes, MessageId, Queue, record};
use qwerq_proto::FIND_VALUE_BYTES_MAX;

use super::ShardDeps;

/// A queue's current `find_by` field, with the contract needed to read it.
#[derive(Debug)]
pub(super) struct FindField(Option<(Box<str>, Arc<QueueContract>)>);

impl FindField {
    /// Returns the field of `queue`. A queue with `find_by` has no field until it has a contract.
    pub(super) fn of(deps: &ShardDeps, queue: &Queue) -> FindField {
        let path = queue.options.find_by.as_str();
        let contract = if path.is_empty() { None } else { deps.registry.get(&queue.name) };
        FindField(
            contract
                .filter(|contract| contract.active().is_some())
                .map(|contract| (path.into(), contract)),
        )
    }

    /// Returns the field if the queue hashes its new messages. Other queues keep their old format.
    #[inline]
    pub(super) fn if_hashing(deps: &ShardDeps, queue: &Queue) -> Option<FindField> {
        (queue.keeps_records() || !queue.options.find_by.is_empty())
            .then(|| FindField::of(deps, queue))
    }

    /// Returns the field's path, which is empty if the ordering key is used.
    pub(super) fn source(&self) -> &str {
        self.0.as_ref().map_or("", |(path, _)| path)
    }

    /// Converts user input to the value that a payload would contain, such as an enum name to its
    /// number. Returns `None` if no payload can have that value.
    pub(super) fn value_named(&self, text: &str) -> Option<String> {
        let (path, contract) = self.0.as_ref()?;
        contract
            .active()?
            .contract
            .lane_field(path)
            .ok()?
            .lane_named(text)
            .filter(|value| !value.is_empty())
    }

    /// Reads the value from a payload of `version`. Returns `None` if it is missing or empty.
    fn read(&self, version: u32, payload: &[u8]) -> Option<String> {
        let (path, contract) = self.0.as_ref()?;
        Some(contract.field(version, path)?.value(payload)).filter(|value| !value.is_empty())
    }

    /// Reads the value from a stored message or record that has these hashes.
    pub(super) fn value_in<'a>(
        &self,
        fields: Fields<'a>,
        hashes: FindHashes,
    ) -> Option<Cow<'a, str>> {
        self.0.as_ref()?;
        match fields.find_value() {
            "" => self.read(fields.schema_version(), fields.payload().0).map(Cow::Owned),
            kept => hashes.are_from(self.source()).then_some(Cow::Borrowed(kept)),
        }
    }

    /// The hashes of a new message.
    #[inline]
    pub(super) fn hashes(
        &self,
        id: MessageId,
        version: u32,
        payload: &[u8],
        ordering_key: &str,
    ) -> FindHashes {
        FindHashes::of(
            id,
            self.source(),
            self.read(version, payload).as_deref().unwrap_or(ordering_key),
        )
    }

    fn hashes_of(&self, stored: &[u8]) -> FindHashes {
        let fields = Fields::of(stored);
        let hashes = |id| {
            self.hashes(
                MessageId(id),
                fields.schema_version(),
                fields.payload().0,
                fields.ordering_key(),
            )
        };
        fields.id().map_or(FindHashes::NONE, hashes)
    }
}

/// Returns the hashes of a stored message that moves into `queue` or its dead letter queue.
pub(super) fn hashes_in(deps: &ShardDeps, queue: &Queue, stored: &[u8]) -> FindHashes {
    FindField::if_hashing(deps, queue).map_or(FindHashes::NONE, |field| field.hashes_of(stored))
}

/// Returns the hashes for the record of a message with the hashes `known`. If the record omits the
/// payload, the value itself is appended to `record`.
#[inline]
pub(super) fn complete_record(
    deps: &ShardDeps,
    queue: &Queue,
    known: FindHashes,
    message: &[u8],
    record: &mut Vec<u8>,
) -> FindHashes {
    if message.len() <= record::PAYLOAD_BYTES_MAX && known.are_from(&queue.options.find_by) {
        return known;
    }
    let field = FindField::of(deps, queue);
    let fields = Fields::of(message);
    let payload = fields.payload().0;
    if payload.len() > record::PAYLOAD_BYTES_MAX
        && let Some(value) = field
            .read(fields.schema_version(), payload)
            .filter(|value| value.len() <= FIND_VALUE_BYTES_MAX)
    {
        stored::find_value(record, &value);
    }
    field.hashes_of(message)
}
