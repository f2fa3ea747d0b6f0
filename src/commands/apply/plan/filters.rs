//! Combines a queue's filter changes into one step, and counts the messages that groups would lose.
//!
//! `groups.rs` has planned each group alone.

use qwerq::{Client, Error, ErrorCode};
use qwerq_core::QueueOptions;
use qwerq_core::options::Mode;
use qwerq_proto::{change_effect, wire};

use super::options::on_wire;
use super::{Kind, Loss, Planner};
use crate::commands::apply::steps::{Phase, Step};
use crate::commands::preview;

/// Maximum number of groups per request.
const GROUPS_MAX: usize = qwerq_broker::LIST_ENTRIES_MAX;

/// Whether a step creates a group or sets a filter.
fn routes(step: &Step) -> bool {
    step.as_group_update().is_some_and(|group| {
        group.create_at.is_some() || group.update.is_some_and(|changes| changes.filter.is_some())
    })
}

impl Planner<'_> {
    /// Counts the stored messages that the new limits and filters would remove, and adds notes to
    /// the plan. Fails if a cluster cannot store the new limits before its upgrade is complete.
    pub(super) async fn count_losses(&mut self, client: &Client) -> Result<(), Error> {
        let Some(found) = self.found else { return Ok(()) };
        // A stream also stores the events that all of its groups have settled.
        let history = found.info.next_seq - found.info.first_seq;
        let stored = if self.options.mode == Mode::Stream { history } else { found.info.depth };
        let unsettled = found.info.depth + found.info.delayed;
        if stored == 0 && unsettled == 0 {
            return Ok(());
        }

        let preview = || wire::ChangePreview {
            queue: self.wanted.name.clone(),
            ..wire::ChangePreview::default()
        };
        let mut notes = Vec::new();
        if let Some(options) = lower_limits(&self.options_before, &self.options) {
            let request = wire::ChangePreview { options: Some(options), ..preview() };
            let counted = client.preview_change(request).await;
            let losses = match counted {
                Ok(effect) => {
                    notes.push((
                        Loss::Publishes,
                        Vec::from_iter(change_effect::of_backlog(&effect)),
                    ));
                    change_effect::of_limits(&effect)
                }
                Err(error) if error.code() == Some(ErrorCode::Unsupported) => return Err(error),
                Err(_) if stored == 0 => Vec::new(),
                Err(_) => vec![format!("lower limits may remove some of {stored} stored messages")],
            };
            notes.push((Loss::Limits, losses));
        }

        let steps = self.plan.steps.iter().filter(|step| is_late(step));
        let mut groups: Vec<_> = steps.filter_map(|(_, step)| step.as_group_update()).collect();
        for changes in groups.iter_mut().filter_map(|group| group.update.as_mut()) {
            *changes = wire::OptionChanges {
                filter: changes.filter.take(),
                ..wire::OptionChanges::default()
            };
        }

        let sets_filter = groups
            .iter()
            .filter_map(|group| group.update.as_ref())
            .any(|changes| !changes.filter().is_empty());
        if sets_filter && unsettled > 0 {
            let is_backlog_at_risk = is_backlog_at_risk(&found.info, &groups);
            let counted = client.preview_change(wire::ChangePreview { groups, ..preview() }).await;
            let losses = match counted {
                Ok(effect) => change_effect::of_filters(&effect),
                // A filter may need the new contract.
                Err(_) if !is_backlog_at_risk => Vec::new(),
                Err(_) => vec![format!(
                    "the new filters may take any of the {unsettled} stored messages from their groups"
                )],
            };
            notes.push((Loss::Filters, losses));
        }

        for (loss, notes) in notes {
            let kind = if loss == Loss::Filters { Kind::Group } else { Kind::Queue };
            self.plan.losses.extend(notes.iter().map(|note| (loss, note.clone())));
            let is_meant = |change: &&mut super::Change| {
                change.kind == kind
                    && (kind == Kind::Queue
                        || change.values.iter().any(|value| value.key == "where"))
            };
            if let Some(change) = self.plan.changes.iter_mut().rfind(is_meant) {
                change.notes.extend(notes);
            }
        }
        Ok(())
    }

    /// Finds the groups with a backlog that a shorter `group_expiry` would delete.
    pub(super) async fn count_expiring_groups(&mut self, client: &Client) -> Result<(), Error> {
        let expiry_ms = self.options.group_expiry_ms;
        let is_shorter = is_lower(self.options_before.group_expiry_ms, expiry_ms);
        let Some(found) = self.found.filter(|_| is_shorter) else { return Ok(()) };

        for group in preview::expiring_groups(client, &found.info, expiry_ms).await? {
            self.plan.losses.push((Loss::Groups, format!("group_expiry deletes {group}")));
        }
        Ok(())
    }

    /// Merges all steps that create a group or set a filter into one step.
    pub(super) fn change_groups_together(&mut self) {
        let steps = &mut self.plan.steps;
        let is_held = |(_, step): &(Phase, Step)| matches!(step, Step::Hold);
        let count = steps.iter().filter(|step| is_late(step)).count();
        if !(2..=GROUPS_MAX).contains(&count)
            || !steps.iter().any(|step| is_held(step) || (is_late(step) && has_filter(step)))
        {
            return;
        }

        // The groups are created atomically, so no holding group is needed to retain the messages.
        if steps.iter().any(is_held) {
            steps.retain(|(_, step)| !matches!(step, Step::Hold | Step::Release));
        }
        let groups = steps
            .extract_if(.., |step| is_late(step))
            .filter_map(|(_, step)| step.as_group_update())
            .collect();
        steps.push((Phase::NewGroups, Step::UpdateGroups(groups)));
    }
}

/// Whether a limit becomes stricter. 0 means unlimited.
fn is_lower(before: u64, after: u64) -> bool {
    after > 0 && (before == 0 || after < before)
}

/// Returns the options that can remove stored messages, if one of them becomes stricter.
fn lower_limits(before: &QueueOptions, after: &QueueOptions) -> Option<wire::QueueOptions> {
    let [old, new] = [before, after].map(on_wire);
    let is_age_lower = is_lower(old.max_age_ms(), new.max_age_ms());
    let is_stricter = is_age_lower
        || is_lower(old.max_messages(), new.max_messages())
        || is_lower(old.max_bytes(), new.max_bytes())
        || old.on_full != new.on_full;

    let wire::QueueOptions { max_messages, max_bytes, max_age_ms, on_full, .. } = new;
    is_stricter.then(|| wire::QueueOptions {
        max_messages,
        max_bytes,
        // The events that reach the old age at this moment are no loss of the change.
        max_age_ms: if is_age_lower { max_age_ms } else { Some(0) },
        on_full,
        ..wire::QueueOptions::default()
    })
}

/// Whether these filters could take a stored message from its group, or leave it without any.
fn is_backlog_at_risk(queue: &wire::QueueInfo, updates: &[wire::GroupUpdate]) -> bool {
    let has_filter =
        |it: &wire::GroupUpdate| it.update.as_ref().is_some_and(|it| !it.filter().is_empty());
    if queue.groups.is_empty() {
        return updates.iter().all(has_filter);
    }
    let mut waiting = queue.groups.iter().filter(|group| group.lag > 0 || queue.delayed > 0);
    waiting.any(|group| updates.iter().any(|it| it.group == group.name && has_filter(it)))
}

/// Whether a step creates a group or sets a filter in one of the phases for groups.
fn is_late((phase, step): &(Phase, Step)) -> bool {
    matches!(phase, Phase::NewGroups | Phase::Members) && routes(step)
}

fn has_filter((_, step): &(Phase, Step)) -> bool {
    step.as_group_update().and_then(|group| group.update?.filter).is_some()
}
