//! Handles DEFINE: checks that each edit was made for the current definition, and that the token
//! may make the difference.

use std::collections::BTreeSet;

use prost::Message as _;
use qwerq_core::options::{Groups, SchemaMode};
use qwerq_core::wire_options::{options_on_wire, own_options_on_wire};
use qwerq_core::{Format, QueueOptions};
use qwerq_definition::rule::Protected;
use qwerq_definition::{Change, Definition, Mistake};
use qwerq_proto::wire::{self, DefinitionPart};
use qwerq_proto::{ErrorCode, excerpt};
use qwerq_text::quantity::counted;
use sha2::{Digest as _, Sha256};

use super::draft::{ContractChange, Draft};
use crate::change::edit::check_label_text;
use crate::change::version::NewContract;
use crate::metrics::Denied;
use crate::schedule::definition::written;
use crate::session::Requester;
use crate::shard::admin::Planner;
use crate::shard::admin::committer::Committer;
use crate::shard::change::Review;
use crate::shard::connections::reply::Handled;
use crate::shard::denied_to;
use crate::shard::lookup::copies_of;
use crate::token::{Principal, Right};

/// The name of a refused DEFINE in the audit trail.
const ACTION: &str = "define";

const FORGOTTEN_CLIENTS: &str = "the broker had to forget clients, because it saw over 10,000 uses \
    of queues in the last 30 days, so a client that would break may be missing; give all replicas \
    of a service one client name, rather than that of their pod";

impl Committer<'_> {
    /// `contracts` has the compiled contract of each edit that has one.
    pub(in crate::shard) fn define(
        &mut self,
        requester: Requester,
        define: &wire::Define,
        contracts: &[Option<NewContract>],
        review: &mut Review,
    ) -> Handled<wire::Defined> {
        self.commit()?;
        let is_meant = !define.dry_run || define.is_rehearsal;
        if is_meant && self.state().format() < Format::DEFINITIONS {
            let text = "the cluster cannot change a whole definition yet; upgrade all its nodes";
            return Err(ErrorCode::Unsupported.with(text).into());
        }

        let mut drafts = Vec::new();
        let mut digests = Vec::new();
        let mut names = BTreeSet::new();
        for (edit, contract) in define.queues.iter().zip(contracts) {
            if !names.insert(&edit.queue) {
                let text = format!(
                    "the request names the queue `{}` twice; name it once",
                    excerpt(&edit.queue)
                );
                return Err(ErrorCode::InvalidArgument.with(text).into());
            }
            let mut draft = self.planner().draft_declared(requester, edit, contract.as_ref())?;
            let digest = digest(&draft.change.before, edit);
            if !edit.digest.is_empty() && edit.digest != digest {
                return Err(changed(&edit.queue, "it differs from the one that was checked").into());
            }
            draft.is_accepted = edit.force && !define.dry_run;
            drafts.push(draft);
            digests.push(digest);
        }

        let mut cases = self.judge(drafts, Some(Protected::Everybody), review)?;
        let mut reply = wire::Defined::default();
        for ((case, edit), digest) in cases.iter_mut().zip(&define.queues).zip(digests) {
            if is_meant {
                case.ruling.mistakes.extend(self.planner().denials(
                    requester,
                    &case.change,
                    edit,
                )?);
            }
            let warnings = self.planner().limits_of_verdict(&case.change, review);
            reply.refused |= case.is_refused(edit.force);
            reply.verdicts.push(wire::QueueVerdict {
                digest: digest.into(),
                warnings,
                ..case.verdict()
            });
        }

        if !define.dry_run && !reply.refused {
            let changes: Vec<_> = cases.into_iter().map(|case| case.change).collect();
            self.commit_changes(&changes, &Vec::from_iter(contracts.iter().flatten()))?;
        }
        Ok(reply)
    }
}

impl Planner<'_> {
    fn draft_declared(
        &self,
        requester: Requester,
        edit: &wire::QueueEdit,
        contract: Option<&NewContract>,
    ) -> Result<Draft, wire::Error> {
        let queue = &edit.queue;
        match (self.view.state.queue_named(queue), edit.creates) {
            (Some(_), true) => return Err(changed(queue, "it exists")),
            (None, false) => return Err(changed(queue, "it does not exist")),
            _ => {}
        }
        let (contract, breach) = match contract.map(|new| self.version_for(requester, queue, new)) {
            None => (ContractChange::Keep, None),
            Some(Ok(version)) => (ContractChange::Activate(version), None),
            Some(Err(error)) => (ContractChange::Keep, Some(error)),
        };

        let mut draft = self.draft(edit, contract).map_err(|error| {
            use ErrorCode::{
                GroupExists, GroupNotFound, QueueExists, ScheduleExists, ScheduleNotFound,
            };
            match error.known_code() {
                Some(
                    QueueExists | GroupExists | GroupNotFound | ScheduleExists | ScheduleNotFound,
                ) => changed(queue, &error.message),
                _ => error,
            }
        })?;
        draft.mistakes.extend(
            breach.map(|it| {
                Mistake::new(DefinitionPart::Contract, "", it).help("correct the contract")
            }),
        );
        let odd_label = check_label_text(&edit.labels).err();
        draft
            .mistakes
            .extend(odd_label.map(|error| Mistake::new(DefinitionPart::Queue, "", error)));
        Ok(draft)
    }

    /// Returns a mistake for each part of a change that the token may not make, and audits them.
    fn denials(
        &self,
        requester: Requester,
        change: &Change,
        edit: &wire::QueueEdit,
    ) -> Handled<Vec<Mistake>> {
        let principal = self.view.principal(requester)?;
        let has_masks = self.view.deps.registry.with_masks(&edit.queue).is_some();
        let mut mistakes = Vec::new();
        for (part, name, demanded) in demands(principal, change, edit, has_masks) {
            let Err(error) = demanded else { continue };
            if let Some(session) = self.view.sessions.get(requester.session) {
                let denied = Denied {
                    action: ACTION.into(),
                    queue: excerpt(&edit.queue),
                    ..denied_to(&session.caller)
                };
                self.view.deps.metrics.denials.note(self.view.clock.wall(), denied, &error);
            }
            mistakes.push(Mistake::new(part, name, error.clone()).what(error.message).help(
                "use a token with that permission: `apply` needs look, manage and contract, and \
                 publish for schedules",
            ));
        }
        Ok(mistakes)
    }

    /// Describes the clients and messages that the verdict on a new contract could not consider.
    fn limits_of_verdict(&self, change: &Change, review: &Review) -> Vec<String> {
        let is_replaced = change.new_contract().is_some() && change.before.contract.is_some();
        let Some(queue) = self.view.state.queue_named(&change.after.name).filter(|_| is_replaced)
        else {
            return Vec::new();
        };
        let has_forgotten = self.view.has_forgotten_clients();
        let mut warnings = Vec::from_iter(has_forgotten.then(|| FORGOTTEN_CLIENTS.to_owned()));
        let copies = copies_of(self.view.state, queue);
        let hidden = copies.filter(|copy| !self.may(review, Right::Check, &copy.name)).count();
        if hidden > 0 {
            warnings.push(format!(
                "the token may not look at {} of {}, whose clients and messages are therefore not \
                 checked; give it `check` for the names of `create_named`",
                counted(hidden as u64, "copy", "copies"),
                queue.name
            ));
        }
        warnings
    }
}

/// Demands the permission of each part that a change makes different.
fn demands<'a>(
    principal: &Principal,
    change: &'a Change,
    edit: &'a wire::QueueEdit,
    has_masks: bool,
) -> Vec<(DefinitionPart, &'a str, Result<(), wire::Error>)> {
    let Change { before, after, is_new } = change;
    let queue = &after.name;
    let manage = || principal.demand(Right::Manage, queue);
    let mut demands = Vec::new();

    // A consumer may be deployed before the queue's owner, and a registration creates its queue too.
    let mut unchanged = before.options.clone();
    if *is_new || edit.contract.is_some() {
        unchanged.is_placeholder = after.options.is_placeholder;
    }
    let plain = QueueOptions { groups: Groups::Declared, ..unchanged.clone() };
    if *is_new && (after.options == plain || after.options == unchanged) {
        let registers = after.contract.is_some() && principal.may(Right::Contract, queue);
        demands.push((
            DefinitionPart::Queue,
            "",
            if registers { Ok(()) } else { principal.demand_manager(queue, None) },
        ));
    } else if after.options != unchanged {
        demands.push((DefinitionPart::Queue, "", manage()));
    }
    let target = &after.options.dead_letter_queue;
    if !target.is_empty() && *target != before.options.dead_letter_queue {
        demands.push((DefinitionPart::Queue, "", principal.demand(Right::Publish, target)));
    }
    if after.owner != before.owner {
        demands.push((DefinitionPart::Owner, "", manage()));
    }
    if edit.contract.is_some() {
        demands.push((DefinitionPart::Contract, "", principal.demand(Right::Contract, queue)));
    }

    for (name, new) in
        after.groups.iter().filter(|(name, new)| before.groups.get(*name) != Some(new))
    {
        let owned = |old: &qwerq_definition::Group| qwerq_definition::Group {
            owner: new.owner.clone(),
            ..old.clone()
        };
        let is_claim = before.groups.get(name).is_some_and(|old| owned(old) == *new);
        let part = if is_claim { DefinitionPart::Owner } else { DefinitionPart::Group };
        demands.push((part, name, principal.demand_manager(queue, Some(name))));
    }
    // Otherwise a token could confirm its guess of a message that it may not read.
    let may_compare = principal.may(Right::Look, queue) && !has_masks;
    let named = edit.schedules.iter().filter_map(|schedule| Some(&schedule.set.as_ref()?.name));
    let is_changed = |name: &&String| {
        let [old, new] =
            [before, after].map(|side| side.schedules.get(*name).map(|it| &it.definition));
        old != new || !may_compare
    };
    if named.chain(&edit.removed_schedules).any(|name| is_changed(&name)) {
        demands.push((
            DefinitionPart::Queue,
            "",
            manage().and(principal.demand(Right::Publish, queue)),
        ));
    }
    demands
}

/// Returns the digest of the parts of a definition that an edit names. It omits the messages of
/// schedules, whose digest would confirm a guess.
fn digest(queue: &Definition, edit: &wire::QueueEdit) -> Vec<u8> {
    let mut hash = Sha256::new();
    let mut add = |part: &[u8]| {
        hash.update((part.len() as u64).to_le_bytes());
        hash.update(part);
    };
    add(&options_on_wire(&queue.options, SchemaMode::Permissive).encode_to_vec());
    add(queue.owner.as_bytes());
    add(&queue.version().to_le_bytes());
    for group in edit.groups.iter().filter_map(|named| queue.groups.get(&named.group)) {
        add(&own_options_on_wire(group.options).encode_to_vec());
        add(group.filter.as_bytes());
    }
    for schedule in
        edit.schedules.iter().filter_map(|it| queue.schedules.get(&it.set.as_ref()?.name))
    {
        add(written(&schedule.definition.timing).as_bytes());
    }
    hash.finalize().to_vec()
}

fn changed(queue: &str, how: &str) -> wire::Error {
    let queue = excerpt(queue);
    let text = format!("another client has changed queue `{queue}`: {how}");
    ErrorCode::DefinitionChanged.with(text).detail("queue", queue)
}
