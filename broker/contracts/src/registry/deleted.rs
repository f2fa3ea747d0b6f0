//! The contracts that were deleted most recently. Their dead letters and publishers outlive them,
//! and the next contract of that queue may read their payloads differently.
//!
//! They are kept only in memory, so a restart or a new leader forgets them.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::{ContractVersion, QueueContract, Registry};
use crate::written_version::VersionMark;

/// The maximum number of versions to keep, and the maximum size of their tables.
const VERSIONS_MAX: usize = 64;
const TABLE_BYTES_MAX: usize = 1 << 20;

/// The versions with the names of their queues, in the order of their deletion.
type Versions = VecDeque<(String, Arc<ContractVersion>)>;

#[derive(Debug, Default)]
pub(super) struct Deleted(Mutex<Versions>);

impl Deleted {
    pub(super) fn add(&self, queue: &str, contract: &QueueContract) {
        let mut versions = self.lock();
        versions.extend(contract.versions().iter().map(|it| (queue.to_owned(), Arc::clone(it))));

        let mut bytes: usize = versions.iter().map(|(_, it)| it.contract.table_bytes()).sum();
        while (versions.len() > VERSIONS_MAX || bytes > TABLE_BYTES_MAX)
            && let Some((_, oldest)) = versions.pop_front()
        {
            bytes -= oldest.contract.table_bytes();
        }
    }

    pub(super) fn clear(&self) {
        self.lock().clear();
    }

    /// Returns the most recently deleted version of `queue` that is wanted.
    pub(super) fn find(
        &self,
        queue: &str,
        is_wanted: impl Fn(&ContractVersion) -> bool,
    ) -> Option<Arc<ContractVersion>> {
        let versions = self.lock();
        let (_, found) = versions.iter().rfind(|(name, it)| name == queue && is_wanted(it))?;
        Some(Arc::clone(found))
    }

    fn lock(&self) -> MutexGuard<'_, Versions> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Registry {
    /// Returns the deleted version of `queue` that a message was written with, if it is still known.
    #[must_use]
    pub fn deleted_version(
        &self,
        queue: &str,
        mark: VersionMark<'_>,
    ) -> Option<Arc<ContractVersion>> {
        self.deleted.find(queue, |it| {
            it.version == mark.number && !mark.has_failed_before(it.registered_at)
        })
    }

    /// Like [`Registry::declared_version`], but also finds a deleted version.
    #[must_use]
    pub fn sender_version(
        &self,
        connection: u64,
        queue: &str,
        declared: &[u8],
    ) -> Option<Arc<ContractVersion>> {
        let is_declared = |it: &ContractVersion| {
            it.contract.fingerprint() == declared || it.contract.sorted_fingerprint() == declared
        };
        self.declared_version(connection, queue, declared)
            .or_else(|| self.deleted.find(queue, is_declared))
    }
}
