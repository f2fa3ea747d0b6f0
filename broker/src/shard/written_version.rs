//! Finds the contract version that a stored message was written with.
//!
//! A message records only a version number. For a dead letter, its headers and the queue that holds
//! it determine whose contract that number refers to.

use std::sync::Arc;

use qwerq_contracts::registry::{ContractVersion, Registry};
use qwerq_core::dispatch::Reason;
use qwerq_core::stored::Fields;
use qwerq_core::{Queue, State};
use qwerq_proto::wire;

use crate::dead_letter::{CONTRACT_QUEUE, FAILED_AT, REASON, SOURCE_QUEUE};
use crate::timestamp;

/// A stored message, encoded or decoded.
pub(super) trait Versioned<'a>: Copy {
    fn version(self) -> u32;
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

/// Returns the queue whose contract validated a message of `holder`, if any.
pub(super) fn contract_queue<'a>(
    holder: &'a Queue,
    message: impl Versioned<'a>,
) -> Option<&'a str> {
    if message.version() == 0 || message.header(REASON) == Some(Reason::Invalid.word()) {
        return None;
    }
    let own = holder.schemas().active().map(|_| &*holder.name);
    message.header(CONTRACT_QUEUE).or(own).or_else(|| message.header(SOURCE_QUEUE))
}

/// Returns the version that validated a message of `holder`. Returns `None` if there was none, or
/// if it has been deleted.
pub(super) fn written_version<'a>(
    state: &State,
    registry: &Registry,
    holder: &'a Queue,
    message: impl Versioned<'a>,
) -> Option<Arc<ContractVersion>> {
    let owner = state.queue_named(contract_queue(holder, message)?)?;
    let record = owner.schemas().version(message.version())?;

    // Dead letters outlive their queue, and a new queue of that name starts again at version 1.
    let may_be_older = holder.id <= owner.id;
    let failed_at = message.header(FAILED_AT).and_then(|time| timestamp::parse_ms(time).ok());
    if may_be_older && failed_at.is_some_and(|time| time < record.registered_at) {
        return None;
    }
    registry.get(&owner.name)?.version(record.version).cloned()
}
