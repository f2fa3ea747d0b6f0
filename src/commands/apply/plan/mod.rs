//! Compares one declared queue with the broker. The plan holds the differences, the edit that
//! resolves them, and the broker's verdict on that edit.
//!
//! Planning changes nothing, and predicts nothing: whether the result is valid or harmful is for the
//! broker to say.

mod breaks;
mod contract;
pub(super) mod departures;
mod group_start;
mod group_warnings;
mod groups;
mod mode;
mod options;
mod owners;
mod router;
mod schedules;
mod sources;
mod sqs;
mod undeclared;
mod verdict;

use std::rc::Rc;

use qwerq::SchemaFinding;
use qwerq_codegen::diagnostic::Place;
use qwerq_core::QueueOptions;
use qwerq_proto::ErrorCode;
use qwerq_proto::wire::{self, DefinitionPart};
use toml::Value;

pub(crate) use self::breaks::BACKLOG_ADVICE;
use self::contract::{Compiled, Typed};
pub(super) use self::options::{DEFAULT_GROUPS, on_wire};
pub(super) use self::owners::{TakeOver, is_another_owner};
use self::undeclared::Pruning;
pub(super) use self::undeclared::{Kept, Undeclared};
use self::verdict::Objection;
use super::check::harm::Harm;
use super::force::Force;
use super::mistakes::Mistakes;
use super::record::Setting;
use super::registry::Registry;
use super::{define, wanted};
use crate::broker::setup::{Found, Setup, pipelined};
use crate::commands::r#gen::inference::RequiredFields;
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
    /// Deletes a schedule.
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

/// The plan for one queue.
#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) queue: String,
    pub(super) changes: Vec<Change>,
    /// The request that makes them.
    pub(super) edit: wire::QueueEdit,
    /// The files of the edit's contract.
    pub(super) files: Option<wire::ContractFiles>,
    /// The harms in the broker's verdict.
    pub(super) harms: Vec<Harm>,
    /// The mistakes that another plan would avoid.
    avoidable: Vec<Objection>,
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
    /// Total size of its schedules' messages after the run.
    pub(super) schedule_bytes: usize,
    /// For a rollback, the active version and the older version that replaces it.
    pub(super) rolls_back: Option<(u32, u32)>,
    /// Whether the queue has another owner, which is then the only mistake to report.
    is_foreign: bool,
    /// Whether its new contract is a version that is registered already.
    is_known_version: bool,
    /// The queue's final options, or `None` if the file does not declare the queue.
    options: Option<QueueOptions>,
    pub(super) mistakes: Mistakes,
}

impl Plan {
    /// Returns a plan that changes nothing.
    fn of(queue: &str) -> Plan {
        let edit = wire::QueueEdit { queue: queue.to_owned(), ..Default::default() };
        Plan { queue: queue.to_owned(), edit, ..Plan::default() }
    }

    /// Whether its edit does more than name the queue and confirm its owner.
    pub(super) fn has_edit(&self) -> bool {
        let owner = self.edit.owner.clone().filter(|owner| owner.from == owner.to);
        self.edit != wire::QueueEdit { owner, ..Plan::of(&self.queue).edit }
    }

    /// Returns the dead letter queue that it has after the run, or an empty string.
    pub(super) fn target(&self) -> &str {
        self.options.as_ref().map_or("", |options| &options.dead_letter_queue)
    }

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
    pub(super) required: &'a RequiredFields,
    pub(super) forced: Force<'a>,
    pub(super) take_over: TakeOver<'a>,
    /// Whether the user has given a token, which may lack some permissions.
    pub(super) has_token: bool,
    /// A dry run needs only the `check` permission.
    pub(super) is_dry: bool,
    /// Whether this dry run is `--check`.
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
    /// The broker's objections to an earlier plan.
    objections: &'a [Objection],
    /// The current options, or the defaults for a new queue.
    options_before: QueueOptions,
    options: QueueOptions,
    /// The contract before and after the run. They are compiled only if needed.
    contract_before: Option<Rc<Typed>>,
    contract: Option<Rc<Typed>>,
    has_new_contract: bool,
    /// Whether `--force` names the queue.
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

impl<'a> Run<'a> {
    /// Returns a run without flags.
    pub(super) fn new(broker: Registry<'a>, required: &'a RequiredFields) -> Run<'a> {
        Run {
            broker,
            compiled: Compiled::default(),
            required,
            forced: Force::default(),
            take_over: TakeOver::default(),
            has_token: false,
            is_dry: false,
            is_check: false,
            prunes: false,
            is_development: false,
        }
    }

    /// Plans all queues, lets `extend` add the plans of former ones, and asks the broker for its
    /// verdicts. Returns `None` if another client has changed one of the queues since they were read.
    pub(super) async fn plan_all(
        &self,
        queues: &[wanted::Queue],
        found: &Found,
        extend: impl Fn(&mut Vec<Plan>),
    ) -> Result<Option<Vec<Plan>>, Failure> {
        let mut objections = vec![Vec::new(); queues.len()];
        loop {
            let plans =
                queues.iter().zip(&objections).map(|(queue, it)| self.plan(queue, found, it));
            let mut plans = pipelined(plans).await.into_iter().collect::<Result<Vec<_>, _>>()?;
            schedules::check_limits(&mut plans, found.schedules);
            extend(&mut plans);
            let verdicts = match define::send(self, &plans, found, true).await {
                Ok(Some(verdicts)) => verdicts,
                Ok(None) => return Ok(None),
                Err(error) => {
                    let queue = error.refusal().and_then(|refusal| refusal.details.get("queue"));
                    let at = queues.iter().position(|it| Some(&it.name) == queue).unwrap_or(0);
                    self.note_refusal(&queues[at], &mut plans[at], error)?;
                    return Ok(Some(plans));
                }
            };

            let mut is_final = true;
            for (at, verdict) in verdicts {
                for objection in
                    plans[at].take_verdict(self, queues.get(at), &queues[0].place, verdict).await?
                {
                    objections[at].push(objection);
                    is_final = false;
                }
            }
            if is_final {
                return Ok(Some(plans));
            }
        }
    }

    /// Records the refusal of a request as a mistake, if the file or the token can be corrected.
    fn note_refusal(
        &self,
        wanted: &wanted::Queue,
        plan: &mut Plan,
        error: qwerq::Error,
    ) -> Result<(), Failure> {
        let help = match error.code() {
            Some(ErrorCode::Forbidden) if self.is_check => {
                "use a token that has the `check` permission for every queue of the file"
            }
            Some(ErrorCode::Forbidden) => {
                "use a token with that permission: `apply` needs look, manage and contract, and \
                 publish for schedules"
            }
            Some(ErrorCode::SchemaInvalid | ErrorCode::TypeNotFound) => "correct the contract",
            _ => {
                return Err(
                    crate::broker::failure(error, Some(&wanted.name)).context("nothing is changed")
                );
            }
        };
        let sentence = error.refusal().map_or_else(|| error.to_string(), |it| it.message.clone());
        plan.mistakes.note(&wanted.place, sentence, help);
        Ok(())
    }

    /// Plans one queue, in a way that avoids the `objections`.
    pub(super) async fn plan(
        &self,
        wanted: &wanted::Queue,
        broker: &Found,
        objections: &[Objection],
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
            objections,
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
            plan: Plan { is_job: wanted.router.is_some(), undeclared, ..Plan::of(&wanted.name) },
        };
        if let Err(error) = self.fill(&mut planner, broker).await {
            self.note_refusal(&wanted, &mut planner.plan, error)?;
        }
        Ok(Plan { options: Some(planner.options), ..planner.plan })
    }

    async fn fill(&self, planner: &mut Planner<'_>, broker: &Found) -> Result<(), qwerq::Error> {
        let given = planner.merge_options(&broker.defaults);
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
        planner.plan_schedules(self.is_dry);
        if self.broker.client().is_some() {
            planner.plan_owners();
        }
        planner.note_kept_settings(&broker.defaults);
        planner.plan.changes.sort_by_key(|change| change.kind);
        if let Some(client) = self.broker.client() {
            planner.warn_of_ignored_starts(client, self.has_token).await;
        }
        Ok(())
    }
}

impl Planner<'_> {
    /// Whether the broker has objected to this part. If it has not yet, the plan goes ahead, and is
    /// made again if the broker does.
    fn must_avoid(&mut self, part: DefinitionPart, name: &str, code: ErrorCode) -> bool {
        let objection = (part, name.to_owned(), code);
        let is_objected = self.objections.contains(&objection);
        self.plan.avoidable.extend((!is_objected).then_some(objection));
        is_objected
    }

    /// Returns the edit of a group, which is added if necessary.
    fn edit_group(&mut self, name: &str) -> &mut wire::GroupEdit {
        let groups = &mut self.plan.edit.groups;
        let position = groups.iter().rposition(|edit| edit.group == name).unwrap_or_else(|| {
            groups.push(wire::GroupEdit { group: name.to_owned(), ..Default::default() });
            groups.len() - 1
        });
        &mut groups[position]
    }

    fn warn(&mut self, place: &Place, warning: String) {
        self.plan.warnings.push((place.clone(), warning));
    }

    /// Whether the run removes this setting of the queue, provided that the file does not have it.
    fn removes(&self, setting: &Setting) -> bool {
        self.prunes || !self.is_guest && self.wanted.recorded.contains(setting)
    }
}
