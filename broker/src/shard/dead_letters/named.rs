//! Dead letters in a queue that the option `dead_letter_queue` names. They are ordinary messages
//! there: they keep their lane and priority, expire, and may become dead letters again.
//!
//! `admin/dead_letters/target_queue.rs` decides which queues may be named.

use prost::Message;
use qwerq_core::stored::{self, Content, Fields, split_attachment};
use qwerq_core::{MessageId, Millis, Properties, Queue};
use qwerq_proto::wire;

use crate::dead_letter::{ATTEMPTS, CONTRACT_QUEUE, is_redrive_mark};
use crate::schedule::message::SCHEDULE_HEADERS;
use crate::session::RESERVED_HEADER;
use crate::session::item::priority_of;
use crate::shard::inspect::View;
use crate::shard::publish::relations::PARTS_HEADERS;
use crate::written_version::{contract_queue, needs_own_version, version_owner, written_version};

/// The history of a message that has been a dead letter before.
#[derive(Default)]
pub(super) struct PriorFailures {
    pub(super) attempts: u32,
    /// The size of the headers that were removed, and of the one that was added.
    pub(super) lost_bytes: usize,
    pub(super) added_bytes: usize,
}

/// Whether a header is kept when a dead letter moves to another queue.
pub(in crate::shard) fn is_kept(header: &str) -> bool {
    !header.starts_with(RESERVED_HEADER)
        || SCHEDULE_HEADERS.contains(&header)
        || PARTS_HEADERS.contains(&header)
}

/// The properties of a message that moves into `queue` at `now`.
pub(in crate::shard) fn arriving_in(
    queue: &Queue,
    properties: Properties,
    now: Millis,
) -> Properties {
    let ttl_ms = queue.options.message_ttl_ms;
    Properties {
        expires_at: if ttl_ms == 0 { 0 } else { now.saturating_add(ttl_ms) },
        ..properties
    }
}

/// Returns the version of a dead letter in `holder`, as the contract of `source` numbers it.
pub(in crate::shard) fn version_in_source(
    source: &Queue,
    holder: &Queue,
    message: &wire::Delivered,
) -> u32 {
    if version_owner(holder, message) == Some(&*holder.name) {
        version_in(source, holder, message.schema_version)
    } else {
        message.schema_version
    }
}

/// Translates a contract version of `from` to its number in the contract of `queue`. Falls back to
/// the active version, or to 0 if there is none.
fn version_in(queue: &Queue, from: &Queue, version: u32) -> u32 {
    let schemas = queue.schemas();
    let version = from.schemas().version(version);
    version
        .and_then(|version| schemas.by_fingerprint(&version.fingerprint).or(schemas.active()))
        .map_or(0, |found| found.version)
}

/// Returns the version that a message of `source` gets in the typed queue `target`. Returns `None`
/// if `target` lacks its version and would misread it, so that it must keep its own.
fn translated_version(
    view: View<'_>,
    source: &Queue,
    target: &Queue,
    message: &wire::Delivered,
) -> Option<u32> {
    let registry = &view.deps.registry;
    let Some(written) = written_version(view.state, registry, source, message) else {
        return Some(version_in(target, source, message.schema_version));
    };
    let contract = registry.get(&target.name)?;
    let read = contract.by_fingerprint(written.contract.fingerprint()).or(contract.active())?;
    let reading = registry.reading(&read.contract, &written.contract, None);
    (!needs_own_version(&reading, &message.payload)).then_some(read.version)
}

/// Prepares a stored message of `source` for dead letter headers. Removes any earlier ones, and
/// translates its contract version to that of `target`.
pub(super) fn prepare(
    view: View<'_>,
    stored: &mut Vec<u8>,
    source: &Queue,
    target: Option<&Queue>,
) -> PriorFailures {
    let target = target.filter(|target| target.schemas().active().is_some());
    let attempts = Fields::of(stored).header(ATTEMPTS).map(|count| count.parse().unwrap_or(0));
    if attempts.is_none() && target.is_none() {
        return PriorFailures::default();
    }

    let message =
        wire::Delivered::decode(stored.as_slice()).expect("what is stored was encoded by us");
    let translated = target.and_then(|target| translated_version(view, source, target, &message));
    let schema_version = translated.unwrap_or(message.schema_version);
    let (kept, lost): (Vec<_>, Vec<_>) = message
        .headers
        .iter()
        .partition(|header| is_kept(&header.name) || is_redrive_mark(&header.name));
    let contract = contract_queue(source, &message)
        .filter(|queue| translated.is_none() && (target.is_some() || *queue != &*source.name));
    let mut anew = Vec::with_capacity(stored.len());
    stored::attachment(&mut anew, split_attachment(stored).0);
    let content = Content {
        id: MessageId(message.id.as_ref().try_into().expect("a stored id has 16 bytes")),
        published_at: message.published_at_ms,
        schema_version,
        headers: kept
            .iter()
            .map(|header| (header.name.as_str(), header.value.as_str()))
            .chain(contract.map(|queue| (CONTRACT_QUEUE, queue))),
        ordering_key: &message.ordering_key,
        lane: &message.lane,
        priority: priority_of(message.priority),
        delay_key: &message.delay_key,
        payload: &message.payload,
    };
    content.encode(&mut anew);
    stored::unique_key(&mut anew, &message.unique_key);
    *stored = anew;
    PriorFailures {
        attempts: attempts.unwrap_or(0),
        lost_bytes: lost.iter().map(|header| header.name.len() + header.value.len()).sum(),
        added_bytes: contract.map_or(0, |queue| CONTRACT_QUEUE.len() + queue.len()),
    }
}
