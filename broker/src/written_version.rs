//! Applies the rule of [`qwerq_contracts::written_version`] to the queues and messages of the state.

use std::sync::Arc;

use qwerq_contracts::compatibility::{Difference, Effect, Reading};
use qwerq_contracts::registry::{ContractVersion, Registry};
use qwerq_contracts::written_version::VersionMark;
use qwerq_core::stored::Fields;
use qwerq_core::{Queue, State};
use qwerq_proto::wire;

/// A stored message, encoded or decoded.
pub(crate) trait Versioned<'a>: Copy {
    /// Returns the contract version that the message records, or 0 if it has none.
    fn version(self) -> u32;
    /// Returns the value of a header.
    fn header(self, name: &str) -> Option<&'a str>;

    /// Returns what the message records about its version.
    fn mark(self) -> VersionMark<'a> {
        VersionMark::new(self.version(), |name| self.header(name))
    }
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

/// Returns the queue whose contract the version number of a message of `holder` refers to.
pub(crate) fn version_owner<'a>(holder: &'a Queue, message: impl Versioned<'a>) -> Option<&'a str> {
    let schemas = holder.schemas();
    let first_registered_at = schemas.version(1).map_or(0, |first| first.registered_at);
    message.mark().owner(&holder.name, schemas.active().map(|_| first_registered_at))
}

/// Returns the queue whose contract accepted a message of `holder`, if any.
pub(crate) fn contract_queue<'a>(
    holder: &'a Queue,
    message: impl Versioned<'a>,
) -> Option<&'a str> {
    version_owner(holder, message).filter(|_| !message.mark().is_invalid)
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

    // A holder that is newer than the owner has no dead letters of an earlier queue of that name.
    let may_be_older = holder.id <= owner.id;
    if may_be_older && message.mark().has_failed_before(record.registered_at) {
        return None;
    }
    registry.get(&owner.name)?.version(record.version).cloned()
}

/// Whether a payload would lose a value or a member if it were given the reader's version.
pub(crate) fn needs_own_version(reading: &Reading, payload: &[u8]) -> bool {
    changed_value(reading, payload).is_some() || reading.unknown_member(payload).is_some()
}

/// Returns the difference because of which the reader gets another value than was written.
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
