//! Combines a queue's filter changes into one step, and counts the messages that groups would lose.
//!
//! `groups.rs` has planned each group alone.

use qwerq::Client;
use qwerq_proto::{change_effect, wire};

use super::options::on_wire;
use super::{Kind, Loss, Planner};
use crate::commands::apply::steps::{Phase, Step};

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
    /// the plan.
    pub(super) async fn count_losses(&mut self, client: &Client) {
        let Some(found) = self.found.filter(|found| found.info.depth > 0) else { return };
        let preview = || wire::ChangePreview {
            queue: self.wanted.name.clone(),
            ..wire::ChangePreview::default()
        };
        let mut notes = Vec::new();
        if limits(&self.options) != limits(&self.options_before) {
            let counted = client
                .preview_change(wire::ChangePreview {
                    options: Some(limits(&self.options)),
                    ..preview()
                })
                .await;
            let losses = match counted {
                Ok(effect) => change_effect::of_limits(&effect),
                Err(_) => vec![format!(
                    "lower limits may remove some of the {} stored messages",
                    found.info.depth
                )],
            };
            notes.push((Kind::Queue, losses));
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
        if sets_filter {
            let counted = client.preview_change(wire::ChangePreview { groups, ..preview() }).await;
            let losses = match counted {
                Ok(effect) => change_effect::of_filters(&effect),
                // A filter may need the new contract.
                Err(_) => vec![format!(
                    "the new filters may take any of the {} stored messages from their groups",
                    found.info.depth
                )],
            };
            notes.push((Kind::Group, losses));
        }

        for (kind, notes) in notes {
            let loss = if kind == Kind::Queue { Loss::Limits } else { Loss::Filters };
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

/// Returns only the options that can remove stored messages.
fn limits(options: &qwerq_core::QueueOptions) -> wire::QueueOptions {
    let wire::QueueOptions { max_messages, max_bytes, max_age_ms, on_full, .. } = on_wire(options);
    wire::QueueOptions {
        max_messages,
        max_bytes,
        max_age_ms,
        on_full,
        ..wire::QueueOptions::default()
    }
}

/// Whether a step creates a group or sets a filter in one of the phases for groups.
fn is_late((phase, step): &(Phase, Step)) -> bool {
    matches!(phase, Phase::NewGroups | Phase::Members) && routes(step)
}

fn has_filter((_, step): &(Phase, Step)) -> bool {
    step.as_group_update().and_then(|group| group.update?.filter).is_some()
}
