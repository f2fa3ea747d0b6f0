//! Compares one declared queue with the broker. The plan holds the differences, the steps that
//! resolve them, and the errors that the broker would report.
//!
//! Planning is read-only. Each submodule validates its settings against the final options and
//! contract, and plans any steps that must precede the contract change.

mod breaks;
mod contract;
mod copies;
pub(super) mod departures;
mod filters;
mod group_start;
mod group_warnings;
mod groups;
mod masked_schedules;
mod mode;
mod new_members;
mod options;
mod owners;
mod reused_numbers;
mod router;
mod schedules;
mod sources;
mod sqs;
mod stored;
mod undeclared;
mod usage;

use std::rc::Rc;

use qwerq::SchemaFinding;
use qwerq_codegen::diagnostic::Place;
use qwerq_contracts::Unknown;
use qwerq_contracts::compatibility::Conversion;
use qwerq_core::QueueOptions;
use qwerq_core::options::SchemaMode;
use qwerq_proto::ErrorCode;
use qwerq_proto::name::DLQ_SUFFIX;
use toml::Value;

pub(crate) use self::breaks::BACKLOG_ADVICE;
pub(super) use self::contract::{Compiled, Typed};
pub(super) use self::options::on_wire;
pub(super) use self::owners::{TakeOver, is_another_owner};
use self::undeclared::Pruning;
pub(super) use self::undeclared::{Kept, Undeclared};
pub(super) use self::usage::Usage;
use super::dead_letter_queues::Link;
use super::force::Force;
use super::mistakes::Mistakes;
use super::record::Setting;
use super::registry::Registry;
use super::steps::{self, Phase, Step};
use super::wanted;
use crate::broker::setup::{Found, Setup};
use crate::failure::Failure;

/// The kind of object that a change affects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Queue,
    Contract,
    Group,
    Schedule,
    /// A group's filter. This kind and the next two are used only for undeclared settings.
    Filter,
    /// An option of the queue or of a group, or an attribute or tag of SQS.
    Option,
    /// A key of a schedule.
    ScheduleKey,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    Create,
    Update,
    /// Deletes a schedule, or the holding group left by an interrupted run.
    Delete,
}

/// The old and new value of one key.
#[derive(Debug, Clone)]
pub(super) struct Difference {
    pub(super) key: String,
    pub(super) before: Option<Value>,
    pub(super) after: Option<Value>,
}

/// One change, as displayed in the plan.
#[derive(Debug, Clone)]
pub(super) struct Change {
    pub(super) action: Action,
    pub(super) kind: Kind,
    /// The name of the group or schedule. Empty for other kinds.
    pub(super) name: String,
    pub(super) place: Place,
    pub(super) values: Vec<Difference>,
    /// A unified diff for each changed .proto file.
    pub(super) diffs: Vec<String>,
    pub(super) findings: Vec<SchemaFinding>,
    pub(super) notes: Vec<String>,
}

impl Change {
    fn new(is_new: bool, kind: Kind, name: &str, place: &Place, values: Vec<Difference>) -> Change {
        let action = if is_new { Action::Create } else { Action::Update };
        let name = name.to_owned();
        let place = place.clone();
        Change {
            action,
            kind,
            name,
            place,
            values,
            diffs: Vec::new(),
            findings: Vec::new(),
            notes: Vec::new(),
        }
    }
}

/// Returns the keys whose values differ.
fn differences(before: &[(String, Value)], after: &[(String, Value)]) -> Vec<Difference> {
    let find = |keys: &[(String, Value)], key: &str| {
        keys.iter().find(|(other, _)| other == key).map(|(_, value)| value.clone())
    };
    let gone = before.iter().filter(|(key, _)| find(after, key).is_none());
    let all = gone.chain(after).map(|(key, _)| Difference {
        key: key.clone(),
        before: find(before, key),
        after: find(after, key),
    });
    all.filter(|difference| difference.before != difference.after).collect()
}

/// The kind of setting that removes stored data, or refuses new data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Loss {
    Limits,
    Records,
    Filters,
    /// `group_expiry` deletes a group with its backlog.
    Groups,
    /// `on_full` no longer drops the backlog that fills a stream.
    Publishes,
}

impl Loss {
    /// Returns the names of the queue's options that can cause it.
    pub(super) fn options(self) -> &'static [&'static str] {
        match self {
            Loss::Limits => &["max_age_ms", "max_messages", "max_bytes", "on_full"],
            Loss::Records => &["keep_finished_ms", "keep_finished_bytes"],
            Loss::Filters => &[],
            Loss::Groups => &["group_expiry_ms"],
            Loss::Publishes => &["on_full"],
        }
    }
}

/// The plan for one queue.
#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) queue: String,
    pub(super) changes: Vec<Change>,
    /// The steps, in execution order.
    pub(super) steps: Vec<(Phase, Step)>,
    /// Settings that are not in the file and are left unchanged.
    pub(super) undeclared: Vec<Undeclared>,
    /// Further such settings, which only the text output lists.
    pub(super) kept: Vec<Kept>,
    /// Whether the file names at most the groups of a queue that does not have the default mode.
    pub(super) has_unnamed_mode: bool,
    /// Whether `--prune` skips some of them, because the queue may be another team's.
    pub(super) skips_pruning: bool,
    /// The backlog of the queue, if the file no longer has it.
    pub(super) leftover: Option<u64>,
    /// Whether the file declares the queue as a job type of a router.
    pub(super) is_job: bool,
    /// Whether a client seems to have created and used a plain queue where the file has a stream.
    pub(super) needs_conversion: bool,
    /// Whether its contract keeps its version but gets new files.
    pub(super) refreshes_files: bool,
    /// Whether `approve_break` allows its new contract to break the compatibility rule.
    pub(super) is_break_approved: bool,
    /// The breaks that this approval covers.
    pub(super) approved_breaks: Vec<SchemaFinding>,
    /// Whether its new contract breaks the compatibility rule, by force or with an approval.
    pub(super) forces_break: bool,
    /// Warnings, which do not stop the run.
    pub(super) warnings: Vec<(Place, String)>,
    /// The warning about `group_expiry`. `--json` omits it, because scripts expect an empty stderr
    /// for such a file, and each new group has a note.
    pub(super) expiry_warning: Option<(Place, String)>,
    /// The queue's final state, for validating dead letter queues.
    pub(super) link: Link,
    /// Total size of its schedules' messages after the run.
    pub(super) schedule_bytes: usize,
    /// A description of each change that removes stored messages from the queue or a group.
    pub(super) losses: Vec<(Loss, String)>,
    /// For a rollback, the active version and the older version that replaces it.
    pub(super) rolls_back: Option<(u32, u32)>,
    /// The file's contract, if it replaces another one or is the first of an existing queue.
    pub(super) new_contract: Option<Rc<Typed>>,
    /// The clients and messages that a new version of the contract meets.
    pub(super) usage: Option<Usage>,
    /// Each schedule that keeps its body, and what the new contract does to it.
    pub(super) kept_bodies: Vec<(String, Conversion)>,
    /// The queue's final options, or `None` if the file does not declare the queue.
    options: Option<QueueOptions>,
    pub(super) mistakes: Mistakes,
}

impl Plan {
    /// Returns the queue's final options, or the defaults if the file does not declare the queue.
    pub(super) fn options(&self) -> QueueOptions {
        self.options.clone().unwrap_or_else(QueueOptions::for_new_queues)
    }

    /// Returns the changes that create, update or delete a schedule.
    pub(super) fn schedules(&self, action: Action) -> impl Iterator<Item = &Change> {
        self.changes.iter().filter(move |it| it.kind == Kind::Schedule && it.action == action)
    }

    /// Adds `values` to the change of the queue itself, which is created if necessary.
    fn change_queue(&mut self, place: &Place, values: Vec<Difference>) {
        match self.changes.iter_mut().find(|change| change.kind == Kind::Queue) {
            Some(change) => change.values.extend(values),
            None => self.changes.push(Change::new(false, Kind::Queue, "", place, values)),
        }
    }
}

/// State shared by all queues in a run.
pub(super) struct Run<'a> {
    pub(super) broker: Registry<'a>,
    pub(super) compiled: Compiled,
    pub(super) forced: Force<'a>,
    pub(super) take_over: TakeOver<'a>,
    /// Whether the user has given a token, which may lack some permissions.
    pub(super) has_token: bool,
    /// A dry run needs only the `check` permission.
    pub(super) is_dry: bool,
    /// Whether this dry run is `--check`, which sends no request that needs more than `check`.
    pub(super) is_check: bool,
    /// Whether to also reset or remove the settings that the file has never declared.
    pub(super) prunes: bool,
    /// Whether the run is that of `qwer-q dev`, which accepts every harm.
    pub(super) is_development: bool,
}

/// The planning state of one queue.
struct Planner<'a> {
    wanted: &'a wanted::Queue,
    /// The queue on the broker, or `None` if it is new.
    found: Option<&'a Setup>,
    /// The queue's `.dlq` queue, whose filters also depend on the contract.
    dead_letters: Option<&'a Setup>,
    /// The current options, or the defaults for a new queue.
    options_before: QueueOptions,
    options: QueueOptions,
    /// The contract before and after the run. They are compiled only if needed.
    contract_before: Option<Rc<Typed>>,
    contract: Option<Rc<Typed>>,
    has_new_contract: bool,
    /// Whether `--force` names the queue, or the file approves its new contract.
    is_forced: bool,
    /// Whether `--take-over` names the queue.
    is_taken_over: bool,
    /// Whether the queue is another team's, so that the file changes only its own groups on it.
    is_guest: bool,
    /// Whether the table sets `groups = "declared"`, as an owner does that lists others' groups.
    lists_all_groups: bool,
    /// Whether the mode may change: the queue has never held a message.
    may_change_mode: bool,
    /// Whether the settings of the queue itself are pruned.
    prunes: bool,
    plan: Plan,
}

impl Run<'_> {
    pub(super) async fn plan(
        &self,
        wanted: &wanted::Queue,
        broker: &Found,
    ) -> Result<Plan, Failure> {
        let found = broker.queues.get(&wanted.name);
        let is_taken_over = self.take_over.includes(&wanted.name, wanted.router.is_some());
        let is_guest = owners::is_guest(wanted, found, is_taken_over);
        // Without a broker, assume that the queue has held messages.
        let may_change_mode = self.broker.client().is_some()
            && found.is_some_and(|found| mode::may_change(wanted, found, is_taken_over));

        let mut options = wanted.options.iter().filter_map(|(_, given)| given.value.as_ref());
        let lists_all_groups = options.any(|option| option.groups() == "declared");

        let mut wanted = wanted.clone();
        let mut undeclared = Vec::new();
        if let Some(found) = found {
            let defaults = &broker.defaults;
            if may_change_mode {
                mode::prepare_change(&mut wanted, found, defaults);
            }
            let pruning = Pruning { is_on: self.prunes, is_taken_over };
            undeclared = undeclared::find(&mut wanted, found, defaults, is_guest, pruning);
        }

        let mut planner = Planner {
            wanted: &wanted,
            found,
            dead_letters: broker.queues.get(&format!("{}{DLQ_SUFFIX}", wanted.name)),
            options_before: QueueOptions::for_new_queues(),
            options: QueueOptions::for_new_queues(),
            contract_before: None,
            contract: None,
            has_new_contract: false,
            is_forced: self.forced.includes(&wanted.name),
            is_taken_over,
            is_guest,
            lists_all_groups,
            may_change_mode,
            prunes: self.prunes && !is_guest,
            plan: Plan {
                queue: wanted.name.clone(),
                is_job: wanted.router.is_some(),
                undeclared,
                ..Plan::default()
            },
        };
        if let Err(error) = self.fill(&mut planner, broker).await {
            let help = match error.code() {
                Some(ErrorCode::Forbidden) if self.is_check => {
                    "use a token that has the `check` permission for every queue of the file"
                }
                Some(ErrorCode::Forbidden) => {
                    "use a token with that permission: `apply` needs look, manage and contract, \
                     and publish for schedules"
                }
                Some(ErrorCode::Unsupported) => {
                    "or remove that setting until all nodes of the cluster are upgraded"
                }
                Some(ErrorCode::SchemaInvalid | ErrorCode::TypeNotFound) => "correct the contract",
                _ => return Err(crate::broker::failure(error, Some(&wanted.name))),
            };
            let sentence = error
                .refusal()
                .map_or_else(|| error.to_string(), |refusal| refusal.message.clone());
            planner.plan.mistakes.note(&wanted.place, sentence, help);
        }
        Ok(Plan { options: Some(planner.options), ..planner.plan })
    }

    async fn fill(&self, planner: &mut Planner<'_>, broker: &Found) -> Result<(), qwerq::Error> {
        let queue = &planner.wanted.name;
        // The queue listing omits queues that the token may not inspect, so check this one
        // directly, with a request that needs `check`.
        if planner.found.is_none()
            && let Some(client) = self.broker.client()
            && let Err(error) = client.schema_clients(queue).await
            && error.code() != Some(ErrorCode::QueueNotFound)
        {
            return Err(error);
        }

        let given = planner.merge_options(&broker.defaults);
        planner.plan.link =
            Link::of(planner.wanted, planner.found.map(|found| &found.info), &planner.options);
        planner.plan_contract(self).await?;
        if self.prunes {
            planner.warn_of_spared_settings(&broker.defaults);
        }

        planner.plan_options(given);
        planner.plan_sqs();
        planner.plan_router();
        planner.warn_of_shared_router(broker);
        planner.warn_of_missing_queue();
        planner.plan_groups();
        planner.warn_of_group_expiry();
        planner.warn_of_wider_filters();
        if let Some(client) = self.broker.client() {
            planner.check_new_members(client).await;
            planner.count_losses(client).await?;
            planner.count_expiring_groups(client).await?;
        }

        planner.change_groups_together();
        planner.plan_schedules();
        planner.note_kept_bodies();
        if let Some(client) = self.broker.client() {
            planner.plan_owners(client, self.is_dry).await?;
        }

        planner.note_kept_settings(&broker.defaults);

        planner.plan.steps.sort_by_key(|(phase, _)| *phase);
        planner.plan.changes.sort_by_key(|change| change.kind);
        let Some(client) = self.broker.client() else { return Ok(()) };
        planner.warn_of_ignored_starts(client, self.has_token).await;
        if self.is_dry {
            Ok(())
        } else {
            steps::check_permissions(client, queue, &planner.plan.steps).await
        }
    }
}

impl Planner<'_> {
    fn step(&mut self, phase: Phase, step: Step) {
        self.plan.steps.push((phase, step));
    }

    fn warn(&mut self, place: &Place, warning: String) {
        self.plan.warnings.push((place.clone(), warning));
    }

    /// Returns the location of the contract in the file, or else that of the queue.
    fn place_of_contract(&self) -> Place {
        self.wanted.contract.as_ref().map_or(&self.wanted.place, |contract| &contract.place).clone()
    }

    /// Whether the run removes this setting of the queue, provided that the file does not have it.
    fn removes(&self, setting: &Setting) -> bool {
        self.prunes || !self.is_guest && self.wanted.recorded.contains(setting)
    }

    fn is_strict(&self) -> bool {
        self.options.schema_mode == Some(SchemaMode::Strict)
    }

    /// The queue's policy for unknown fields after the run.
    fn unknown(&self) -> Unknown {
        if self.is_strict() { Unknown::Refuse } else { Unknown::Accept }
    }
}
