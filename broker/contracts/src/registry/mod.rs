//! The compiled contracts of all queues. Connection tasks look them up without a lock.
//!
//! This is a cache of the core's state, which assigns version numbers and records the active
//! version. Contracts with the same fingerprint share their tables.

mod choice;
mod deleted;
mod filters;
mod masks;
mod misread;
mod origins;
mod readings;
mod removed_fields;
mod rules;
mod unregistered;

use std::{
    collections::HashMap,
    hash::BuildHasher,
    sync::{
        Arc, Mutex, PoisonError, Weak,
        atomic::{AtomicBool, Ordering},
    },
};

use arc_swap::ArcSwap;
use qwerq_proto::option_value::Rules;
use rustc_hash::FxBuildHasher;

pub use self::{
    choice::{Choice, sender_is_misread},
    misread::{MISREAD_WARNING_BYTES_MAX, Misread, Route},
    rules::Side,
};
use crate::validator::tables::Tables;
use crate::{Contract, Fingerprint, LaneField};

/// Queues are spread over this many maps, so that an install copies few entries.
const SHARDS: usize = 256;

/// The compiled contracts of all queues, by queue name.
#[derive(Debug)]
pub struct Registry {
    shards: Box<[ArcSwap<Shard>]>,
    /// The shared tables, by fingerprint. This mutex also serializes writers; readers never take
    /// it.
    tables: Mutex<HashMap<Fingerprint, Weak<Tables>>>,
    deleted: deleted::Deleted,
    filters: filters::RecentFilters,
    readings: readings::Readings,
    unregistered: unregistered::Unregistered,
    origins: origins::Origins,
    /// Whether a contract with masks was ever installed.
    has_masks: AtomicBool,
}

type Shard = HashMap<String, Arc<QueueContract>, FxBuildHasher>;

/// All versions of one queue's contract.
#[derive(Debug, Clone, Default)]
pub struct QueueContract {
    /// Ordered by number.
    versions: Vec<Arc<ContractVersion>>,
    active: Option<Arc<ContractVersion>>,
    by_fingerprint: HashMap<Fingerprint, Arc<ContractVersion>, FxBuildHasher>,
    /// Numbers of the versions whose publishers are refused.
    retired: Vec<u32>,
    /// The queue's option `rules`, or `None` until `set_rules` sets it.
    rules: Option<Rules>,
    /// For a copy, the versions of its origin that have masks, and that it lacks.
    inherited: Vec<Arc<ContractVersion>>,
    /// Whether one of the own or inherited versions has masks.
    has_masks: bool,
}

/// One version of a queue's contract.
#[derive(Debug)]
pub struct ContractVersion {
    /// The version number, starting at 1. It is 0 for a contract that is not registered.
    pub version: u32,
    /// When it was registered, in milliseconds since 1970.
    pub registered_at: u64,
    /// The compiled contract.
    pub contract: Contract,
}

impl QueueContract {
    /// The version that validates the payloads of publishers that declare none.
    #[must_use]
    pub fn active(&self) -> Option<&Arc<ContractVersion>> {
        self.active.as_ref()
    }

    /// The version that a publisher's fingerprint names. A version also answers to its
    /// [sorted fingerprint](Contract::sorted_fingerprint).
    #[must_use]
    pub fn by_fingerprint(&self, fingerprint: &[u8]) -> Option<&Arc<ContractVersion>> {
        self.by_fingerprint.get(fingerprint)
    }

    /// The version of that number.
    #[must_use]
    pub fn version(&self, version: u32) -> Option<&Arc<ContractVersion>> {
        let index = self.versions.binary_search_by_key(&version, |known| known.version).ok()?;
        Some(&self.versions[index])
    }

    /// Whether a version's publishers are refused.
    #[must_use]
    pub fn is_retired(&self, version: u32) -> bool {
        self.retired.contains(&version)
    }

    /// Returns the lanes of payloads that `version` has accepted, from the field `path`. If that
    /// version lacks the field or has another name for it, the payloads are read with the active
    /// version. Returns `None` if that lacks the field too.
    pub fn lanes<'a>(
        &self,
        version: u32,
        path: &str,
        payloads: impl Iterator<Item = &'a [u8]>,
    ) -> Option<Vec<String>> {
        let field = self.field(version, path)?;
        Some(payloads.map(|payload| field.lane(payload)).collect())
    }

    /// The field `path` in `version`, or else in the active one.
    #[must_use]
    pub fn field<'a>(&'a self, version: u32, path: &'a str) -> Option<LaneField<'a>> {
        self.version(version)
            .into_iter()
            .chain(self.active())
            .find_map(|version| version.contract.lane_field(path).ok())
    }

    /// All versions, by number.
    #[must_use]
    pub fn versions(&self) -> &[Arc<ContractVersion>] {
        &self.versions
    }

    /// Rebuilds `by_fingerprint`. Several versions can share a sorted fingerprint. It names the
    /// active one, or else the newest that is not retired.
    fn index_fingerprints(&mut self) {
        let active = self.active.as_ref().map(|active| active.version);
        let mut ranked: Vec<_> = self.versions.iter().collect();
        ranked.sort_by_key(|it| (Some(it.version) == active, !self.is_retired(it.version)));

        let mut index = HashMap::default();
        for version in ranked {
            index.insert(*version.contract.fingerprint(), Arc::clone(version));
            index.insert(*version.contract.sorted_fingerprint(), Arc::clone(version));
        }
        self.by_fingerprint = index;
    }
}

impl Default for Registry {
    fn default() -> Registry {
        Registry {
            shards: (0..SHARDS).map(|_| ArcSwap::default()).collect(),
            tables: Mutex::default(),
            deleted: Default::default(),
            filters: Default::default(),
            readings: Default::default(),
            unregistered: Default::default(),
            origins: Default::default(),
            has_masks: AtomicBool::new(false),
        }
    }
}

impl Registry {
    /// A registry without contracts.
    #[must_use]
    pub fn new() -> Registry {
        Registry::default()
    }

    /// Returns a snapshot of a queue's contracts. It does not change, so it can be held for a whole
    /// batch.
    #[must_use]
    pub fn get(&self, queue: &str) -> Option<Arc<QueueContract>> {
        self.shard(queue).load().get(queue).cloned()
    }

    /// Forgets all contracts.
    pub fn clear(&self) {
        let _writer = self.lock();
        for shard in &self.shards {
            shard.store(Arc::default());
        }
        self.deleted.clear();
        self.origins.clear();
    }

    /// Adds or replaces a version of a queue's contract, and activates it if `active` is set.
    /// Returns the queue's updated contracts.
    pub fn install(
        &self,
        queue: &str,
        mut installed: ContractVersion,
        active: bool,
    ) -> Arc<QueueContract> {
        let mut tables = self.lock();
        share(&mut tables, &mut installed.contract);
        let version = installed.version;
        let has_masks = installed.contract.has_masks();
        let updated = self.update(queue, |queue| {
            let installed = Arc::new(installed);
            match queue.versions.binary_search_by_key(&version, |known| known.version) {
                Ok(index) => queue.versions[index] = Arc::clone(&installed),
                Err(index) => queue.versions.insert(index, Arc::clone(&installed)),
            }
            let replaced = queue.active.as_ref().is_some_and(|active| active.version == version);
            if active || replaced {
                queue.active = Some(installed);
            }
        });
        if has_masks {
            self.update_copies_of(queue);
        }
        updated
    }

    /// Activates a version, or with `None` leaves the queue without an active one. Returns `false`
    /// if the queue lacks that version.
    pub fn activate(&self, queue: &str, version: Option<u32>) -> bool {
        let _writer = self.lock();
        let Some(current) = self.get(queue) else {
            return version.is_none();
        };
        let active = version.map(|version| current.version(version).cloned());
        match active {
            Some(None) => false,
            active => {
                self.update(queue, |queue| {
                    queue.active = active.flatten();
                    queue.retired.retain(|retired| Some(*retired) != version);
                });
                true
            }
        }
    }

    /// Retires a version: its publishers are refused until it is active again.
    pub fn retire(&self, queue: &str, version: u32) {
        let _writer = self.lock();
        self.update(queue, |queue| {
            if !queue.retired.contains(&version) {
                queue.retired.push(version);
            }
        });
    }

    /// Updates a queue's option `rules`. It does nothing for a queue without a contract.
    pub fn set_rules(&self, queue: &str, rules: Rules) {
        let _writer = self.lock();
        if self.get(queue).is_some_and(|contract| contract.rules() != rules) {
            self.update(queue, |queue| queue.rules = Some(rules));
        }
    }

    /// Removes a queue's contracts. Existing references stay valid.
    pub fn remove(&self, queue: &str) -> Option<Arc<QueueContract>> {
        let mut tables = self.lock();
        let shard = self.shard(queue);
        let mut next = Shard::clone(&shard.load());
        let removed = next.remove(queue)?;
        shard.store(Arc::new(next));
        self.deleted.add(queue, &removed);
        tables.retain(|_, tables| tables.strong_count() > 0);
        Some(removed)
    }

    fn update(&self, queue: &str, change: impl FnOnce(&mut QueueContract)) -> Arc<QueueContract> {
        let shard = self.shard(queue);
        let mut next = Shard::clone(&shard.load());
        let mut contracts =
            next.get(queue).map(|known| QueueContract::clone(known)).unwrap_or_default();
        change(&mut contracts);
        contracts.index_fingerprints();
        self.inherit_masks(queue, &mut contracts);
        let has_own_masks = contracts.versions.iter().any(|it| it.contract.has_masks());
        contracts.has_masks = has_own_masks || !contracts.inherited.is_empty();
        self.has_masks.fetch_or(contracts.has_masks, Ordering::Release);
        let contracts = Arc::new(contracts);
        next.insert(queue.to_owned(), Arc::clone(&contracts));
        shard.store(Arc::new(next));
        contracts
    }

    fn shard(&self, queue: &str) -> &ArcSwap<Shard> {
        let hash = FxBuildHasher.hash_one(queue);
        &self.shards[usize::try_from(hash % SHARDS as u64).expect("below the number of shards")]
    }

    /// A panic while writing leaves the maps unchanged, so poisoning is ignored.
    fn lock(&self) -> std::sync::MutexGuard<'_, HashMap<Fingerprint, Weak<Tables>>> {
        self.tables.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn share(tables: &mut HashMap<Fingerprint, Weak<Tables>>, contract: &mut Contract) {
    let known = tables.entry(*contract.fingerprint()).or_default();
    match known.upgrade() {
        Some(shared) => contract.share_tables(shared),
        None => *known = Arc::downgrade(contract.tables()),
    }
}
