//! Lets the marks of a queue also mask its copies, which get a new version only when their program
//! starts again.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use super::{QueueContract, Registry};

/// The links between copies and their origins.
#[derive(Debug, Default)]
pub(super) struct Origins(RwLock<Links>);

#[derive(Debug, Default)]
struct Links {
    origins: HashMap<String, String>,
    copies: HashMap<String, BTreeSet<String>>,
}

impl Origins {
    pub(super) fn clear(&self) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Links::default();
    }

    fn read(&self) -> RwLockReadGuard<'_, Links> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn set(&self, copy: &str, origin: &str) {
        let mut links = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(old) = links.origins.remove(copy) {
            links.copies.entry(old).or_default().remove(copy);
        }
        if !origin.is_empty() {
            links.origins.insert(copy.to_owned(), origin.to_owned());
            links.copies.entry(origin.to_owned()).or_default().insert(copy.to_owned());
        }
    }
}

impl Registry {
    /// Records the queue that `copy` was copied from. An empty `origin` removes the link.
    pub fn set_origin(&self, copy: &str, origin: &str) {
        let _writer = self.lock();
        if self.origins.read().origins.get(copy).map_or("", String::as_str) == origin {
            return;
        }
        self.origins.set(copy, origin);
        if self.get(copy).is_some() {
            self.update(copy, |_| {});
        }
    }

    /// Returns the contract of a copy's origin.
    pub(super) fn of_origin(&self, copy: &str) -> Option<Arc<QueueContract>> {
        self.get(self.origins.read().origins.get(copy)?)
    }

    /// Passes a queue's new marks on to its copies. The caller holds the writers' lock.
    pub(super) fn update_copies_of(&self, origin: &str) {
        let copies = self.origins.read().copies.get(origin).cloned().unwrap_or_default();
        for copy in copies.iter().filter(|copy| self.get(copy).is_some()) {
            self.update(copy, |_| {});
        }
    }

    /// Gives the contract of a queue the versions of its origin whose marks it would lack.
    pub(super) fn inherit_masks(&self, queue: &str, contract: &mut QueueContract) {
        let origin = self.of_origin(queue);
        let mut inherited = origin.map(|origin| origin.versions.clone()).unwrap_or_default();
        inherited.retain(|it| {
            it.contract.has_masks() && contract.by_fingerprint(it.contract.fingerprint()).is_none()
        });
        contract.inherited = inherited;
    }
}
