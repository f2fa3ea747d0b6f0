//! [`DeletedCopies`]: the queues of replicas that have recently shut down.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

/// The number of names that are kept.
const NAMES_MAX: usize = 1_024;

/// The names of the copies that were deleted last, oldest first. A late call to one of them is no
/// problem, unlike a call to a queue that never existed.
#[derive(Debug, Default)]
pub(crate) struct DeletedCopies(Mutex<VecDeque<String>>);

impl DeletedCopies {
    /// Records the deletion of a queue, which may have the name of an earlier copy.
    pub(crate) fn note(&self, queue: &str, is_copy: bool) {
        let mut names = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        names.retain(|name| name != queue);
        if is_copy {
            if names.len() == NAMES_MAX {
                names.pop_front();
            }
            names.push_back(queue.to_owned());
        }
    }

    /// Whether the last queue of this name was a copy.
    pub(crate) fn contains(&self, queue: &str) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).iter().any(|name| name == queue)
    }
}
