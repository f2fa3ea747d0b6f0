//! Adds the contracts of other teams' queues to a project that has its own .proto files.
//!
//! They come from the broker and are kept in the lock. Without a broker the locked versions are
//! used, so that the project's own files can always be edited offline.

use std::collections::BTreeSet;

use qwerq_codegen::config::matches;
use qwerq_codegen::lock::Lock;

use super::contracts::{self, Input};
use super::target::Target;
use crate::broker::{self, BrokerArgs};
use crate::output;

/// The outcome of asking the broker for the foreign contracts.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Download {
    /// The run is offline.
    Skipped,
    Done,
    /// Contains the reason.
    Failed(String),
}

/// Selects the queues that a project uses but does not own.
#[derive(Debug)]
pub(super) struct Foreign {
    patterns: BTreeSet<String>,
}

impl Foreign {
    /// Selects those of the `used` names and patterns that match none of the `own` queues.
    pub(super) fn new(used: &[String], own: &[&str]) -> Foreign {
        let is_foreign = |pattern: &&String| !own.iter().any(|queue| matches(pattern, queue));
        Foreign { patterns: used.iter().filter(is_foreign).cloned().collect() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.patterns.is_empty()
    }

    pub(super) fn contains(&self, queue: &str) -> bool {
        self.patterns.iter().any(|pattern| matches(pattern, queue))
    }

    /// Adds the broker's foreign contracts and their groups to `input`.
    pub(super) fn download(&self, input: &mut Input, lock: &Lock, broker: &BrokerArgs) -> Download {
        let wants = |queue: &str| self.contains(queue);
        let download = contracts::of_broker(broker, wants, lock);
        let fetched = match broker::block_on(download) {
            Ok(fetched) => fetched,
            Err(failure) => return Download::Failed(failure.sentence()),
        };

        input.contracts.extend(fetched.contracts);
        input.registered_at_ms = fetched.registered_at_ms;
        input.routers.extend(fetched.routers);
        // Only the groups of locked contracts can be restored offline.
        let mut groups = fetched.groups.of_broker;
        groups.retain(|queue, _| input.has_contract(queue));
        input.groups.of_broker = groups;
        Download::Done
    }

    /// Adds the lock's foreign contracts that `input` still lacks, and their groups.
    ///
    /// Reports the queues that are left without a contract. It stays silent if the broker confirms
    /// that a queue is untyped, unless an output's `queues` setting names it.
    pub(super) fn add_locked(
        &self,
        input: &mut Input,
        lock: &Lock,
        targets: &[Target],
        download: &Download,
    ) {
        let mut kept = Vec::new();
        // Version 0 is a former contract of the project itself.
        for locked in lock.contracts().iter().filter(|locked| locked.version > 0) {
            let queue = &locked.queue;
            if self.contains(queue) && !input.has_contract(queue) {
                input.contracts.push(locked.clone());
                let groups = lock.groups.of_broker.get(queue).cloned();
                input.groups.of_broker.extend(groups.map(|groups| (queue.clone(), groups)));
                let service = lock.routers.get(queue).cloned();
                input.routers.extend(service.map(|service| (queue.clone(), service)));
                kept.push(queue.as_str());
            }
        }

        let why = match download {
            Download::Skipped => return,
            Download::Done => "the broker has none that the token may read",
            Download::Failed(why) => why.as_str(),
        };
        if !kept.is_empty() {
            output::note(format!("note: using the locked contract of {}: {why}", kept.join(", ")));
        }

        let is_missing =
            |pattern: &&str| !input.contracts.iter().any(|known| matches(pattern, &known.queue));
        let is_expected = |pattern: &&String| {
            *download != Download::Done
                || lock.contract(pattern).is_some()
                || targets.iter().any(|target| target.queues.contains(pattern))
        };
        let expected = self.patterns.iter().filter(is_expected);
        let missing: Vec<_> = expected.map(String::as_str).filter(is_missing).collect();
        if !missing.is_empty() {
            output::note(format!("warning: found no contract for {}: {why}", missing.join(", ")));
        }
    }
}
