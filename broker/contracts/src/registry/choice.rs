//! Chooses the contract version that validates a client's payloads: the one that the client was
//! generated from, else the active one.

use std::sync::Arc;

use qwerq_proto::{ErrorCode, wire};

use super::{ContractVersion, QueueContract};
use crate::Unknown;
use crate::compatibility::Difference;

/// The version that validates the client's payloads.
#[derive(Debug)]
pub struct Choice {
    /// `None` if the contract has been deleted.
    pub version: Option<Arc<ContractVersion>>,
    /// Whether the client declared a fingerprint that the queue does not know. The active version
    /// is then used instead.
    pub is_unknown: bool,
}

impl QueueContract {
    /// Whether a client declares a fingerprint that no version has, although the queue has an
    /// active one.
    #[must_use]
    pub fn is_unknown(&self, declared: &[u8]) -> bool {
        !declared.is_empty() && self.active().is_some() && self.by_fingerprint(declared).is_none()
    }

    /// Chooses the version for a client's declared fingerprint, which is empty if it declared none.
    ///
    /// # Errors
    /// Returns `version-retired`, or in strict mode `contract-unknown`.
    pub fn choose(
        &self,
        queue: &str,
        declared: &[u8],
        unknown: Unknown,
    ) -> Result<Choice, wire::Error> {
        let known = self.by_fingerprint(declared);
        let is_unknown = known.is_none() && self.is_unknown(declared);
        if is_unknown && unknown == Unknown::Refuse {
            return Err(contract_unknown(queue));
        }
        let version = known.or(self.active()).cloned();
        match version.as_ref().filter(|version| self.is_retired(version.version)) {
            Some(retired) => Err(version_retired(queue, retired.version)),
            None => Ok(Choice { version, is_unknown }),
        }
    }
}

fn contract_unknown(queue: &str) -> wire::Error {
    let text = format!(
        "queue `{queue}` does not know the contract that the client was generated from; register \
         it: qwer-q contract register -q {queue} -p FILE -m TYPE"
    );
    ErrorCode::ContractUnknown.with(text).detail("queue", queue)
}

/// Returns the error for a payload that `version` would misread, because the contract of its sender
/// is not registered.
#[must_use]
pub fn sender_is_misread(queue: &str, version: u32, difference: &Difference) -> wire::Error {
    let text = format!(
        "queue `{queue}` does not know the contract that the client was generated from, and its \
         version {version} would misread the message: {difference}. Register the client's contract \
         with `qwer-q apply`, or regenerate the client with `qwer-q gen`"
    );
    ErrorCode::ContractUnknown.with(text).detail("queue", queue).detail("path", &difference.path)
}

fn version_retired(queue: &str, version: u32) -> wire::Error {
    let text = format!(
        "version {version} of the contract of `{queue}`, which the client was generated from, has \
         been retired; generate it again: qwer-q gen"
    );
    ErrorCode::VersionRetired.with(text).detail("queue", queue).detail("version", version)
}
