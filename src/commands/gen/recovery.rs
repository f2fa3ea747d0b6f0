//! Recovers the contracts of a lock after a merge (docs/adr/clients/0086).
//!
//! Git merges the text of the lock, but keeps only one side of the binary descriptor file. So the
//! text decides which contracts to keep, and their descriptors come from the merged commits. A
//! contract is accepted only if its descriptors have the listed fingerprint.

use std::cell::OnceCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Stdio;

use qwerq_codegen::contract::ContractSource;
use qwerq_codegen::lock::{DESCRIPTORS, DamagedLock, LOCK, ListedContract, Lock};

use super::contracts::Linked;
use super::git;
use crate::output;

/// Where Git may have an intact lock: the two sides of a conflict, the commits of an operation in
/// progress, and the parents of a merge that was committed with its markers.
const REVISIONS: [&str; 9] = [
    ":2",
    ":3",
    "HEAD",
    "MERGE_HEAD",
    "REBASE_HEAD",
    "CHERRY_PICK_HEAD",
    "HEAD^1",
    "HEAD^2",
    "refs/stash",
];

/// Where Git has the incoming side of a merge that is in progress.
const INCOMING: [&str; 3] = [":3", "MERGE_HEAD", "CHERRY_PICK_HEAD"];

/// The lock of the previous run, as far as it can be recovered.
pub(super) struct Recovery<'a> {
    folder: &'a Path,
    pub(super) lock: Lock,
    /// Whether the files exist but cannot be used as they are.
    pub(super) is_damaged: bool,
    /// The queues that had a contract which could not be recovered.
    pub(super) lost: BTreeSet<String>,
    /// The newest listed version of each queue for which only an older one was recovered.
    outdated: BTreeMap<String, u32>,
    /// The intact locks of [`REVISIONS`]. They are loaded on first use.
    history: OnceCell<Vec<Lock>>,
}

impl<'a> Recovery<'a> {
    /// Starts without a lock, for a run that keeps none.
    pub(super) fn empty(folder: &'a Path) -> Recovery<'a> {
        Recovery {
            folder,
            lock: Lock::default(),
            is_damaged: false,
            lost: BTreeSet::new(),
            outdated: BTreeMap::new(),
            history: OnceCell::new(),
        }
    }

    /// Reads the lock in `folder`, and repairs it in memory if it is damaged.
    pub(super) fn read(folder: &'a Path) -> Recovery<'a> {
        let mut recovery = Recovery::empty(folder);
        match Lock::read(folder) {
            Ok(lock) => recovery.lock = lock.unwrap_or_default(),
            Err(_) => recovery.repair(DamagedLock::read(folder)),
        }
        recovery
    }

    /// Recovers the contracts of `queues` that the lock lacks. That happens if someone resolves a
    /// conflict by deleting the lock, or by taking one side of it.
    pub(super) fn complete(&mut self, queues: impl IntoIterator<Item = String>) {
        for queue in queues {
            if self.lock.contract(&queue).is_none() && !self.adopt_newest(&queue) {
                self.lost.insert(queue);
            }
        }
    }

    /// Adds the wanted contracts that only the incoming side of a merge has. They are missing if
    /// someone took our side of both the lock and the generated code.
    pub(super) fn adopt_incoming(&mut self, is_wanted: impl Fn(&str) -> bool) {
        let folder = self.folder;
        let Some(incoming) = INCOMING.iter().find_map(|revision| lock_at(folder, revision)) else {
            return;
        };
        for ContractSource { queue, .. } in incoming.contracts() {
            if is_wanted(queue) && self.lock.contract(queue).is_none() {
                copy_contract(&incoming, &mut self.lock, queue);
            }
        }
    }

    /// Warns about each of `contracts` that is older than the version that one side had.
    pub(super) fn warn_of_outdated(&self, contracts: &[ContractSource]) {
        for ContractSource { queue, version, .. } in contracts.iter().filter(|it| it.version > 0) {
            if let Some(newest) = self.outdated.get(queue).filter(|newest| *newest > version) {
                output::note(format!(
                    "warning: {LOCK} listed version {newest} of {queue}, but only version \
                     {version} could be recovered; run `qwer-q gen` with access to the broker"
                ));
            }
        }
    }

    fn repair(&mut self, damaged: DamagedLock) {
        self.is_damaged = true;
        self.lock = damaged.comments;

        let mut by_queue: BTreeMap<&str, Vec<&ListedContract>> = BTreeMap::new();
        for listed in &damaged.listed {
            by_queue.entry(&listed.queue).or_default().push(listed);
        }

        let mut linked = Linked::default();
        for (queue, mut candidates) in by_queue {
            // If both sides changed a contract, the broker numbered the later change higher.
            candidates.sort_by_key(|listed| Reverse(listed.version));
            let newest = candidates[0].version;
            let found = candidates.iter().find_map(|listed| self.find(listed, &mut linked));

            // Version 0 is the project's own contract, which is compiled again.
            match found {
                Some(contract) => self.lock.insert(contract),
                None if newest == Some(0) || self.adopt_newest(queue) => {}
                None => {
                    self.lost.insert(queue.to_owned());
                }
            }

            if let Some((newest, kept)) = newest.zip(self.lock.contract(queue))
                && kept.version < newest
            {
                self.outdated.insert(queue.to_owned(), newest);
            }
        }
    }

    /// Finds the descriptors of a listed contract: in Git, or else in the working tree.
    fn find(&self, listed: &ListedContract, linked: &mut Linked) -> Option<ContractSource> {
        let in_history = self.history().iter().filter_map(|lock| lock.contract(&listed.queue));
        let found = in_history
            .chain(&listed.unverified)
            .filter(|contract| Some(contract.fingerprint) == listed.fingerprint)
            .find(|contract| linked.is_intact(contract))?;
        Some(ContractSource { version: listed.version.unwrap_or(found.version), ..found.clone() })
    }

    /// Takes the queue's newest contract from Git. Returns whether there is one.
    fn adopt_newest(&mut self, queue: &str) -> bool {
        let versions = self.history().iter().filter_map(|lock| Some((lock.contract(queue)?, lock)));
        let newest = versions.min_by_key(|(contract, _)| Reverse(contract.version));
        let Some(source) = newest.map(|(_, lock)| lock.clone()) else { return false };

        copy_contract(&source, &mut self.lock, queue);
        true
    }

    fn history(&self) -> &[Lock] {
        let load = || REVISIONS.iter().filter_map(|it| lock_at(self.folder, it)).collect();
        self.history.get_or_init(load)
    }
}

/// Reads the lock that `folder` has in a Git revision. Returns `None` unless it is intact.
fn lock_at(folder: &Path, revision: &str) -> Option<Lock> {
    // With `--filters`, a file in Git LFS yields its content instead of its pointer.
    let file = |name: &str| {
        let object = format!("{revision}:./{name}");
        git::run(folder, &["cat-file", "--filters", &object], Stdio::null()).ok()
    };
    Lock::parse(&file(LOCK)?, file(DESCRIPTORS).as_deref()).ok()
}

/// Copies a queue's contract, with its groups and router.
fn copy_contract(from: &Lock, to: &mut Lock, queue: &str) {
    let Some(contract) = from.contract(queue) else { return };
    let groups = from.groups.of_broker.get(queue).cloned();
    let service = from.routers.get(queue).cloned();

    to.insert(contract.clone());
    to.groups.of_broker.extend(groups.map(|groups| (queue.to_owned(), groups)));
    to.routers.extend(service.map(|service| (queue.to_owned(), service)));
}
