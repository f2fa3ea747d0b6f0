//! Finds the contract version that a stored message was written with. The broker, its front ends
//! and the command line all use this rule.
//!
//! A message records only a version number. For a dead letter, its headers and the queue that holds
//! it determine whose contract that number refers to.

use std::sync::Arc;

use jiff::Timestamp;
use qwerq_proto::wire;

use crate::registry::{ContractVersion, QueueContract, Registry};

/// The header with the reason why a message is a dead letter.
pub const REASON: &str = "qwerq-reason";

/// The header with the queue that a dead letter comes from.
pub const SOURCE_QUEUE: &str = "qwerq-source-queue";

/// The header with the queue whose contract the payload has, if that is neither the queue that
/// holds it nor its source.
pub const CONTRACT_QUEUE: &str = "qwerq-contract-queue";

/// The header with the time at which a message became a dead letter.
pub const FAILED_AT: &str = "qwerq-failed-at";

/// What a stored message records about its contract version.
#[derive(Debug, Clone, Copy, Default)]
pub struct VersionMark<'a> {
    /// The version number, or 0 if it has none.
    pub number: u32,
    /// Whether that version has refused the payload instead of accepting it.
    pub is_invalid: bool,
    contract_queue: Option<&'a str>,
    source_queue: Option<&'a str>,
    failed_at: Option<&'a str>,
}

impl<'a> From<&'a wire::Delivered> for VersionMark<'a> {
    fn from(message: &'a wire::Delivered) -> VersionMark<'a> {
        VersionMark::new(message.schema_version, |name| {
            let header = message.headers.iter().find(|header| header.name == name)?;
            Some(header.value.as_str())
        })
    }
}

impl<'a> VersionMark<'a> {
    /// Reads the mark of a message with that version number and those headers.
    pub fn new(number: u32, header: impl Fn(&str) -> Option<&'a str>) -> VersionMark<'a> {
        VersionMark {
            number,
            is_invalid: header(REASON) == Some("invalid"),
            contract_queue: header(CONTRACT_QUEUE),
            source_queue: header(SOURCE_QUEUE),
            failed_at: header(FAILED_AT),
        }
    }

    /// Returns the queue whose contract the number refers to, for a message in the queue `holder`.
    ///
    /// `typed_since` is [`QueueContract::typed_since`] of the holder. A dead letter that arrived
    /// earlier still has the number from the queue in which it failed.
    #[must_use]
    pub fn owner(self, holder: &'a str, typed_since: Option<u64>) -> Option<&'a str> {
        if self.number == 0 {
            return None;
        }
        let is_renumbered = typed_since.is_some_and(|since| !self.has_failed_before(since));
        self.contract_queue.or(if is_renumbered { Some(holder) } else { self.source_queue })
    }

    /// Whether the message is a dead letter. The owner of any other does not depend on when its
    /// holder got a contract.
    #[must_use]
    pub fn is_dead_letter(self) -> bool {
        self.failed_at.is_some()
    }

    /// Whether the message became a dead letter before `time`, in milliseconds since 1970.
    ///
    /// A version that was registered later may not be the message's own. Dead letters outlive
    /// their queue, and a new queue of that name starts again at version 1.
    #[must_use]
    pub fn has_failed_before(self, time: u64) -> bool {
        let failed_at = self.failed_at.and_then(|text| text.parse::<Timestamp>().ok());
        failed_at.is_some_and(|failed_at| i128::from(failed_at.as_millisecond()) < i128::from(time))
    }
}

impl QueueContract {
    /// Returns the time since which the queue numbers the versions of its messages, or `None` if it
    /// has no contract. The time is 0 if its first contract has been deleted.
    #[must_use]
    pub fn typed_since(&self) -> Option<u64> {
        self.active()?;
        Some(self.version(1).map_or(0, |first| first.registered_at))
    }
}

impl Registry {
    /// Returns the queue whose contract the number of a message in the queue `holder` refers to.
    #[must_use]
    pub fn version_owner<'a>(&self, holder: &'a str, mark: VersionMark<'a>) -> Option<&'a str> {
        mark.owner(holder, self.get(holder).and_then(|contract| contract.typed_since()))
    }

    /// Returns the version that validated a message in the queue `holder`, with the queue that it
    /// belongs to. Returns `None` if there was none, or if it has been deleted.
    ///
    /// A version that seems newer than a dead letter still counts. Its queue was usually created
    /// again with the same contract, or the clock was set back.
    #[must_use]
    pub fn written_version<'a>(
        &self,
        holder: &'a str,
        mark: VersionMark<'a>,
    ) -> Option<(&'a str, Arc<ContractVersion>)> {
        let owner = self.version_owner(holder, mark)?;
        let version = Arc::clone(self.get(owner)?.version(mark.number)?);
        Some((owner, version))
    }
}
