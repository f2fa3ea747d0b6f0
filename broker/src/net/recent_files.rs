//! Keeps the linked files of the last registrations for a few seconds. `apply` sends the same files
//! for each job type of a router, and [`StoredFiles`] that are still held are not linked again.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use qwerq_contracts::{StoredFiles, compile_memory};

use crate::headroom::Cache;

const KEPT_FOR: Duration = Duration::from_secs(5);
const SETS_MAX: usize = 8;
const MEMORY_BYTES_MAX: u64 = 64 << 20;

/// The files of recent descriptor sets, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct RecentFiles(Mutex<VecDeque<Kept>>);

#[derive(Debug)]
struct Kept {
    set: Vec<u8>,
    files: Arc<StoredFiles>,
    memory_bytes: u64,
}

impl RecentFiles {
    /// Returns the [`compile_memory`] of a descriptor set, which is known if it is kept.
    pub(super) fn memory_for(&self, set: &[u8]) -> u64 {
        self.known_memory(set).unwrap_or_else(|| compile_memory(set))
    }

    /// Keeps the files of `set`, unless they are kept already. It must run inside the runtime.
    pub(super) fn keep(self: &Arc<Self>, set: &[u8], files: &Arc<StoredFiles>) {
        if self.known_memory(set).is_some() {
            return;
        }
        let memory_bytes = compile_memory(set);
        self.lock().push_back(Kept { set: set.to_vec(), files: Arc::clone(files), memory_bytes });
        self.shrink_to(MEMORY_BYTES_MAX);

        let recent = Arc::clone(self);
        let files = Arc::downgrade(files);
        tokio::spawn(async move {
            tokio::time::sleep(KEPT_FOR).await;
            recent.lock().retain(|kept| Arc::as_ptr(&kept.files) != files.as_ptr());
        });
    }

    fn known_memory(&self, set: &[u8]) -> Option<u64> {
        self.lock().iter().find(|kept| kept.set == set).map(|kept| kept.memory_bytes)
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Kept>> {
        // A panic cannot leave the list inconsistent.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Cache for RecentFiles {
    fn shrink_to(&self, bytes: u64) -> u64 {
        let mut kept = self.lock();
        let mut size: u64 = kept.iter().map(|kept| kept.memory_bytes).sum();
        while (size > bytes || kept.len() > SETS_MAX)
            && let Some(oldest) = kept.pop_front()
        {
            size -= oldest.memory_bytes;
        }
        size
    }
}
