//! [`Definition`] and [`Change`].

use std::collections::BTreeMap;
use std::sync::Arc;

use qwerq_contracts::Contract;
use qwerq_contracts::compatibility::Difference;
use qwerq_contracts::registry::ContractVersion;
use qwerq_core::controls::GroupOptions;
use qwerq_core::options::Rules;
use qwerq_core::schedule::{self, Skip};
use qwerq_core::{QueueOptions, SchemaRecord, Seq};

/// Everything that is declared about a queue.
///
/// A queue can have thousands of groups and schedules, so a definition holds only those that its
/// change names or [affects](Change::rechecks_schedules).
#[derive(Debug, Clone)]
pub struct Definition {
    /// The name of the queue.
    pub name: String,
    /// Its options and labels.
    pub options: QueueOptions,
    /// The team that owns it, or an empty string.
    pub owner: String,
    /// The active version of its contract.
    pub contract: Option<Version>,
    /// Its consumer groups, by name.
    pub groups: BTreeMap<String, Group>,
    /// Its schedules, by name.
    pub schedules: BTreeMap<String, Schedule>,
}

/// One version of a contract.
#[derive(Debug, Clone)]
pub struct Version {
    /// Its number and its compiled form.
    pub compiled: Arc<ContractVersion>,
    /// The form in which it is to be stored.
    pub record: Arc<SchemaRecord>,
    /// What the queue stores under that number now, or `None` if the version is new.
    pub stored: Option<Arc<SchemaRecord>>,
}

/// The settings of a consumer group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Group {
    /// The options in which it overrides its queue.
    pub options: GroupOptions,
    /// Its filter, or an empty string.
    pub filter: String,
    /// Whether the filter that it has now has rejected a message.
    pub has_filtered: bool,
    /// The team that owns it, or an empty string.
    pub owner: String,
    /// The position at which it starts, if the change creates it.
    pub start: Seq,
    /// Whether the change pauses it.
    pub pauses: bool,
}

/// A schedule with its message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Schedule {
    /// Its times and its message.
    pub definition: Arc<schedule::Definition>,
    /// Where it restarts, or `None` if it keeps its progress.
    pub begins: Option<Skip>,
    /// The size of its message with the headers that a run adds.
    pub run_bytes: u64,
    /// Where the payload of its message comes from.
    pub body: ScheduleBody,
}

/// Where the payload of a schedule's message comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ScheduleBody {
    /// The request has it.
    Given,
    /// It stays as it is stored.
    Stored,
    /// The stored one was encoded again for the new contract.
    Reencoded,
    /// It stays as it is stored, although the new contract misreads it.
    Misread(Difference),
}

/// The definition of one queue before and after a request.
#[derive(Debug, Clone)]
pub struct Change {
    /// For a new queue, this has the broker's defaults.
    pub before: Definition,
    /// It lacks the schedules of `before` that the change deletes.
    pub after: Definition,
    /// Whether the change creates the queue.
    pub is_new: bool,
}

impl Definition {
    /// Returns the definition of a queue that has nothing but options.
    #[must_use]
    pub fn new(name: &str, options: QueueOptions) -> Definition {
        Definition {
            name: name.to_owned(),
            options,
            owner: String::new(),
            contract: None,
            groups: BTreeMap::new(),
            schedules: BTreeMap::new(),
        }
    }

    /// Returns the compiled contract.
    #[must_use]
    pub fn compiled(&self) -> Option<&Contract> {
        self.contract.as_ref().map(|version| &version.compiled.contract)
    }

    /// Returns the number of the active version, or 0 without a contract.
    #[must_use]
    pub fn version(&self) -> u32 {
        self.contract.as_ref().map_or(0, |version| version.record.version)
    }

    /// Returns the filter of a group, or an empty string if it has none.
    #[must_use]
    pub fn filter_of(&self, group: &str) -> &str {
        self.groups.get(group).map_or("", |group| &group.filter)
    }
}

impl Change {
    /// Whether another version becomes active, or the contract is deleted.
    #[must_use]
    pub fn changes_contract(&self) -> bool {
        self.before.version() != self.after.version()
    }

    /// Returns the contract that becomes active.
    #[must_use]
    pub fn new_contract(&self) -> Option<&Contract> {
        self.after.compiled().filter(|_| self.changes_contract())
    }

    /// Whether the version that becomes active is registered already.
    #[must_use]
    pub fn is_known_version(&self) -> bool {
        self.after.contract.as_ref().is_some_and(|version| version.stored.is_some())
    }

    /// Whether the queue begins to refuse the messages that break a value rule.
    #[must_use]
    pub fn begins_to_enforce(&self) -> bool {
        self.after.options.rules == Rules::Enforce && self.before.options.rules != Rules::Enforce
    }

    /// Whether the messages of all schedules must be checked again.
    #[must_use]
    pub fn rechecks_schedules(&self) -> bool {
        self.after.contract.is_some() && (self.changes_contract() || self.begins_to_enforce())
    }

    /// Returns the groups that are new or get another filter.
    pub fn rerouted_groups(&self) -> impl Iterator<Item = (&String, &Group)> {
        self.after.groups.iter().filter(|(name, group)| {
            self.before.groups.get(*name).is_none_or(|before| before.filter != group.filter)
        })
    }

    /// Whether a group gets a filter that it did not have.
    #[must_use]
    pub fn sets_filter(&self) -> bool {
        self.rerouted_groups().any(|(_, group)| !group.filter.is_empty())
    }

    /// Whether a limit on the stored messages becomes stricter, or takes effect in another way.
    #[must_use]
    pub fn lowers_limits(&self) -> bool {
        let (before, after) = (&self.before.options, &self.after.options);
        is_lower(before.max_age_ms, after.max_age_ms)
            || is_lower(before.max_messages, after.max_messages)
            || is_lower(before.max_bytes, after.max_bytes)
            || before.on_full != after.on_full
            || after.max_message_bytes < before.max_message_bytes
            || (before.keeps_history() && !after.keeps_history())
    }

    /// Returns the options by which to count the messages that the new limits remove.
    #[must_use]
    pub fn new_limits(&self) -> QueueOptions {
        let mut limits = self.after.options.clone();
        // The events that reach the old age at this moment are no loss of the change. The age
        // must not become 0, because a stream without one does not keep its history.
        if limits.max_age_ms != 0 && !is_lower(self.before.options.max_age_ms, limits.max_age_ms) {
            limits.max_age_ms = u64::MAX;
        }
        limits
    }
}

/// Whether a limit becomes stricter. 0 means unlimited.
pub(crate) fn is_lower(before: u64, after: u64) -> bool {
    after > 0 && (before == 0 || after < before)
}
