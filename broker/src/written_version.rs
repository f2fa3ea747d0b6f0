//! Finds the contract version that a stored message was written with.
//!
//! A message records only a version number. For a dead letter, its headers and the queue that holds
//! it determine whose contract that number refers to. `qwer-q queue dump` uses the same rules.

use std::sync::Arc;

use qwerq_contracts::compatibility::{Difference, Effect, Reading};
use qwerq_contracts::registry::{ContractVersion, Registry};
use qwerq_core::dispatch::Reason;
use qwerq_core::stored::Fields;
use qwerq_core::{Millis, Queue, State};
use qwerq_proto::wire;

use crate::dead_letter::{CONTRACT_QUEUE, FAILED_AT, REASON, SOURCE_QUEUE};
use crate::timestamp;

/// A stored message, encoded or decoded.
pub trait Versioned<'a>: Copy {
    /// Returns the contract version that the message records, or 0 if it has none.
    fn version(self) -> u32;
    /// Returns the value of a header.
    fn header(self, name: &str) -> Option<&'a str>;
}

impl<'a> Versioned<'a> for Fields<'a> {
    fn version(self) -> u32 {
        self.schema_version()
    }

    fn header(self, name: &str) -> Option<&'a str> {
        Fields::header(self, name)
    }
}

impl<'a> Versioned<'a> for &'a wire::Delivered {
    fn version(self) -> u32 {
        self.schema_version
    }

    fn header(self, name: &str) -> Option<&'a str> {
        self.headers.iter().find(|header| header.name == name).map(|header| header.value.as_str())
    }
}

/// Returns the wall-clock time since which a queue numbers the versions of its messages, or `None`
/// if it has no contract. The time is 0 if its first contract has been deleted.
pub(crate) fn typed_since(queue: &Queue) -> Option<Millis> {
    let schemas = queue.schemas();
    schemas.active()?;
    Some(schemas.version(1).map_or(0, |first| first.registered_at))
}

/// Whether a message's version number refers to the contract of the queue that stores it.
///
/// `since` is when that queue got its contract; see [`typed_since`]. A dead letter that arrived
/// earlier still has the version number from the queue in which it failed.
pub(crate) fn is_numbered_by_holder<'a>(
    since: Option<Millis>,
    message: impl Versioned<'a>,
) -> bool {
    let Some(since) = since else { return false };
    message.header(CONTRACT_QUEUE).is_none() && !has_failed_before(message, since)
}

/// Whether a message became a dead letter before the wall-clock `time`.
#[must_use]
pub fn has_failed_before<'a>(message: impl Versioned<'a>, time: Millis) -> bool {
    let Some(text) = message.header(FAILED_AT) else { return false };
    timestamp::parse_ms(text).is_ok_and(|failed_at| failed_at < time)
}

/// Returns the queue whose contract validated a message of `holder`, if any.
pub(crate) fn contract_queue<'a>(
    holder: &'a Queue,
    message: impl Versioned<'a>,
) -> Option<&'a str> {
    contract_queue_by_name(&holder.name, typed_since(holder), message)
}

/// Returns the queue whose contract validated a message of the queue named `holder`, if any.
///
/// `since` is when version 1 of the holder's contract was registered, 0 if that version has been
/// deleted, or `None` if the holder has no contract.
#[must_use]
pub fn contract_queue_by_name<'a>(
    holder: &'a str,
    since: Option<Millis>,
    message: impl Versioned<'a>,
) -> Option<&'a str> {
    if message.version() == 0 || message.header(REASON) == Some(Reason::Invalid.word()) {
        return None;
    }
    if is_numbered_by_holder(since, message) {
        return Some(holder);
    }
    message.header(CONTRACT_QUEUE).or_else(|| message.header(SOURCE_QUEUE))
}

/// Returns the version that validated a message of `holder`. Returns `None` if there was none, or
/// if it has been deleted.
pub(crate) fn written_version<'a>(
    state: &State,
    registry: &Registry,
    holder: &'a Queue,
    message: impl Versioned<'a>,
) -> Option<Arc<ContractVersion>> {
    let owner = state.queue_named(contract_queue(holder, message)?)?;
    let record = owner.schemas().version(message.version())?;

    // Dead letters outlive their queue, and a new queue of that name starts again at version 1.
    let may_be_older = holder.id <= owner.id;
    if may_be_older && has_failed_before(message, record.registered_at) {
        return None;
    }
    registry.get(&owner.name)?.version(record.version).cloned()
}

/// Returns the difference because of which a payload needs the version that it was written with.
///
/// A field that has only become repeated is no such difference. Its value is read as a list of one,
/// and that is what the filters and JSON consumers of the newer version expect.
pub(crate) fn changed_value<'a>(reading: &'a Reading, payload: &[u8]) -> Option<&'a Difference> {
    let misread = reading.misread(payload)?;
    for Difference { effect, written, read, .. } in reading.differences() {
        let has_become_list = read.strip_prefix("repeated ") == Some(written.as_str());
        if *effect <= Effect::Narrowed && !has_become_list {
            return Some(misread);
        }
    }
    None
}
