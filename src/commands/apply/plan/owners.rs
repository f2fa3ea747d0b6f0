//! Records the file's `owner` on the queues and groups that it declares, and keeps the run from
//! changing those of other owners.
//!
//! This runs last, because it checks the changes that the other modules have planned.

use qwerq_codegen::config::matches;
use qwerq_codegen::diagnostic::Place;
use qwerq_proto::controls::named;
use qwerq_proto::wire::{self, DefinitionPart};
use qwerq_proto::{ErrorCode, excerpt, router};
use toml::Value;

use super::{Change, Difference, Kind, Planner};
use crate::broker::setup::Setup;
use crate::commands::apply::mistakes::Mistakes;
use crate::commands::apply::wanted::{self, Extent};
use crate::failure::Failure;

/// The patterns of `--take-over`.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::commands::apply) struct TakeOver<'a>(pub(in crate::commands::apply) &'a [String]);

impl TakeOver<'_> {
    /// Whether a pattern matches the queue, or names the router of a job type.
    pub(in crate::commands::apply) fn includes(self, queue: &str, is_job: bool) -> bool {
        let router = router::split(queue).filter(|_| is_job).map(|(router, _)| router);
        self.0.iter().any(|pattern| matches(pattern, queue) || router == Some(pattern.as_str()))
    }

    /// Refuses a pattern that matches no queue of the file.
    pub(in crate::commands::apply) fn check(self, queues: &[wanted::Queue]) -> Result<(), Failure> {
        let is_used = |pattern: &String| {
            let alone = TakeOver(std::slice::from_ref(pattern));
            queues.iter().any(|queue| alone.includes(&queue.name, queue.router.is_some()))
        };
        let Some(unknown) = self.0.iter().find(|pattern| !is_used(pattern)) else { return Ok(()) };
        let text = format!("--take-over: the file declares no queue `{}`", excerpt(unknown));
        Err(Failure::usage(text).next_step("correct the name, or declare the queue first"))
    }
}

/// Whether the file only declares its groups on a queue that is not its own.
pub(super) fn is_guest(wanted: &wanted::Queue, found: Option<&Setup>, is_taken_over: bool) -> bool {
    match wanted.extent {
        Extent::Queue => false,
        Extent::Groups => {
            // A table with nothing but a name is how a publisher refers to another team's queue, so
            // it claims the queue only on request.
            let has_contract = found.is_some_and(|found| found.info.contract.is_some());
            let claims_queue = is_taken_over && wanted.groups.is_empty() && !has_contract;
            !claims_queue && !has_same_owner(wanted, found)
        }
        Extent::Foreign => true,
    }
}

/// Whether the file and the queue have the same owner, or both have none.
fn has_same_owner(wanted: &wanted::Queue, found: Option<&Setup>) -> bool {
    let stored = found.map_or("", |found| found.info.owner.as_str());
    wanted.owner.as_deref().unwrap_or_default() == stored
}

/// Whether `stored` names an owner, and it is not the file's.
pub(in crate::commands::apply) fn is_another_owner(stored: &str, of_file: Option<&str>) -> bool {
    !stored.is_empty() && of_file != Some(stored)
}

/// The queue itself, or one of its groups.
struct Subject<'a> {
    group: Option<&'a str>,
    place: &'a Place,
    /// The current owner, or an empty string if it has none. `None` if the subject does not exist
    /// yet.
    owner: Option<&'a str>,
    /// Whether the file only lists the group for its consumers, who may claim it.
    is_only_listed: bool,
}

impl Subject<'_> {
    fn is_changed_by(&self, change: &Change) -> bool {
        self.group == (change.kind == Kind::Group).then_some(change.name.as_str())
    }
}

impl Planner<'_> {
    pub(super) fn plan_owners(&mut self) {
        let wanted = self.wanted;
        let found = self.found;
        let queue = Subject {
            is_only_listed: false,
            group: None,
            place: &wanted.place,
            owner: found.map(|found| found.info.owner.as_str()),
        };

        let lists_consumers = !self.is_guest && self.lists_all_groups;
        let groups = wanted.groups.iter().map(|group| Subject {
            is_only_listed: lists_consumers && !group.has_settings(),
            group: Some(&group.name),
            place: &group.place,
            owner: found
                .and_then(|found| found.groups.get(&group.name))
                .map(|it| it.owner.as_str()),
        });
        let subjects = (!self.is_guest).then_some(queue).into_iter().chain(groups);

        let new_owner = wanted.owner.as_deref().unwrap_or_default();
        for subject in subjects {
            let owner = subject.owner.unwrap_or_default();
            self.change_owner(&subject, owner);
            if owner == new_owner || owner.is_empty() && subject.is_only_listed {
                continue;
            }
            if !owner.is_empty() && !self.is_taken_over {
                self.respect_owner(&subject, owner);
            } else if !owner.is_empty() || self.may_claim(&subject) {
                self.claim(&subject, new_owner);
            }
        }
    }

    /// Warns if the run creates a queue that another team has deleted, or has not deployed yet.
    pub(super) fn warn_of_missing_queue(&mut self) {
        let wanted = self.wanted;
        // A table that sets options declares the team's own queue.
        if self.found.is_none() && wanted.has_downloaded_contract && wanted.options.is_empty() {
            let text = format!(
                "this creates queue {0} without the contract that qwerq.lock has for it; if its \
                 owner has deleted it, remove its table and run `qwer-q queue delete {0}`, and \
                 otherwise let the owner deploy it",
                wanted.name
            );
            self.warn(&wanted.place, text);
        }
    }

    /// Refuses to declare another owner's queue, or to change another owner's group. A file without
    /// `owner` may declare them as long as it changes nothing.
    fn respect_owner(&mut self, subject: &Subject<'_>, owner: &str) {
        let is_changed = self.plan.changes.iter().any(|change| subject.is_changed_by(change));
        let queue = &self.wanted.name;
        let group = subject.group.unwrap_or_default();
        let router = router::split(queue).filter(|_| self.plan.is_job).map(|(router, _)| router);
        let handle = router.unwrap_or(queue);

        match &self.wanted.owner {
            // Merely naming a group changes nothing, and makes it known to `gen`.
            Some(_) if subject.group.is_some() && !is_changed => {}
            Some(ours) => {
                if subject.group.is_none() {
                    // The advice for other mistakes, such as deleting the queue, would mislead.
                    self.plan.mistakes = Mistakes::default();
                    self.plan.is_foreign = true;
                }
                let name = named(queue, group, None);
                self.plan.mistakes.note(
                    subject.place,
                    format!("{name} is owned by `{owner}`, so `{ours}` may not configure it"),
                    format!(
                        "leave its settings to `{owner}`, choose another name, or move it here \
                         with `--take-over {handle}`"
                    ),
                );
            }
            None if is_changed => {
                // All job types of a router share one mistake.
                let name = match (router, subject.group) {
                    (Some(router), None) => format!("router {router}"),
                    _ => named(handle, group, None),
                };
                self.plan.mistakes.note(
                    subject.place,
                    format!("this changes {name}, which `{owner}` owns"),
                    format!(
                        "if that is this team, add `owner = \"{owner}\"` to the top of the file; \
                         otherwise leave its settings to `{owner}`, or use `--take-over {handle}`"
                    ),
                );
            }
            None => {}
        }
    }

    /// Whether the token may record an owner. If not, this only warns: a token with nothing but
    /// `contract` can still apply a file that declares nothing but contracts.
    fn may_claim(&mut self, subject: &Subject<'_>) -> bool {
        let group = subject.group.unwrap_or_default();
        let is_denied = self.must_avoid(DefinitionPart::Owner, group, ErrorCode::Forbidden);
        if is_denied {
            let name = named(&self.wanted.name, group, None);
            self.warn(
                subject.place,
                format!("{name} gets no owner, because the token may not manage it"),
            );
        }
        !is_denied
    }

    /// Plans the change to the owner `to`, which is empty to remove the owner.
    fn claim(&mut self, subject: &Subject<'_>, to: &str) {
        let from = subject.owner.unwrap_or_default();
        let shown = |owner: &str| (!owner.is_empty()).then(|| Value::from(owner));
        let difference =
            Difference { key: "owner".to_owned(), before: shown(from), after: shown(to) };
        let kind = if subject.group.is_some() { Kind::Group } else { Kind::Queue };
        let name = subject.group.unwrap_or_default();
        match self.plan.changes.iter_mut().find(|it| it.kind == kind && it.name == name) {
            Some(change) => change.values.push(difference),
            None => {
                let change = Change::new(false, kind, name, subject.place, vec![difference]);
                self.plan.changes.push(change);
            }
        }

        self.change_owner(subject, to);
    }

    /// Adds the subject's owner to the edit. If that stays the same, it only makes the edit fail after
    /// another owner has claimed the subject.
    fn change_owner(&mut self, subject: &Subject<'_>, to: &str) {
        let from = subject.owner.unwrap_or_default();
        let change = Some(wire::OwnerChange { from: from.to_owned(), to: to.to_owned() });
        match subject.group {
            None => self.plan.edit.owner = change,
            Some(group)
                if from != to || self.plan.edit.groups.iter().any(|it| it.group == group) =>
            {
                self.edit_group(group).owner = change;
            }
            Some(_) => {}
        }
    }
}
