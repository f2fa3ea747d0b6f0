//! Changes the options, filters and owners of groups, and previews such changes.

use qwerq_definition::rule::Protected;
use qwerq_proto::{ErrorCode, wire};

use super::warnings;
use crate::change::review::Case;
use crate::shard::admin::Planner;
use crate::shard::admin::committer::Committer;
use crate::shard::admin::define::check_mistakes;
use crate::shard::admin::define::draft::ContractChange;
use crate::shard::change::Review;
use crate::shard::connections::reply::Handled;
use crate::shard::lookup::group_of;

impl Committer<'_> {
    /// Handles a CONTROL that updates or creates groups. The batch must be empty.
    pub(in crate::shard::admin) fn update_groups(
        &mut self,
        request: &wire::Control,
        update: &wire::OptionChanges,
        review: &mut Review,
    ) -> Handled<wire::Controlled> {
        let first = wire::GroupUpdate {
            group: request.group.clone(),
            update: Some(update.clone()),
            create_at: request.create_at,
        };
        let groups = [&first].into_iter().chain(&request.others).map(group_edit).collect();
        let edit = wire::QueueEdit { queue: request.queue.clone(), groups, ..Default::default() };
        let draft = self.planner().draft(&edit, ContractChange::Keep)?;
        let case = self.change(draft, request.refuses_harm, review)?;

        let (queue, group) = group_of(self.state(), &request.queue, &request.group)?;
        let pause = queue.controls(Some(group)).map(|controls| controls.pause).unwrap_or_default();
        Ok(wire::Controlled {
            pause: self.view().pause_on_wire(&request.group, pause),
            notes: self.planner().notes_on_groups(&case),
        })
    }

    /// Handles a CONTROL with an owner change. The batch must be empty.
    pub(in crate::shard::admin) fn change_owner(
        &mut self,
        request: &wire::Control,
        change: &wire::OwnerChange,
    ) -> Handled<wire::Controlled> {
        if request.lane.is_some() || request.create_at.is_some() || !request.others.is_empty() {
            let text = "an owner belongs to one existing queue or group; leave out `lane`, \
                `create_at` and `others`";
            return Err(ErrorCode::InvalidArgument.with(text).into());
        }
        let mut edit = wire::QueueEdit { queue: request.queue.clone(), ..Default::default() };
        let owner = Some(change.clone());
        if request.group.is_empty() {
            edit.owner = owner;
        } else {
            edit.groups.push(wire::GroupEdit {
                group: request.group.clone(),
                owner,
                ..Default::default()
            });
        }
        let draft = self.planner().draft(&edit, ContractChange::Keep)?;
        self.change(draft, false, &mut Review::default())?;
        Ok(wire::Controlled::default())
    }

    /// Handles CHANGE_PREVIEW.
    pub(in crate::shard) fn preview_change(
        &mut self,
        request: &wire::ChangePreview,
        review: &mut Review,
    ) -> Handled<wire::ChangeEffect> {
        // Commit first, to include earlier publishes and settlements.
        self.commit()?;
        let mut edit =
            self.planner().options_edit(&request.queue, request.options.as_ref(), false)?;
        edit.groups = request.groups.iter().map(group_edit).collect();
        let draft = self.planner().draft(&edit, ContractChange::Keep)?;
        let case = self.judge_one(draft, Some(Protected::Everybody), review)?;
        check_mistakes(&case, false)?;
        if let Some(denial) = case.denial {
            return Err(denial.into());
        }
        let notes = self.planner().notes_on_groups(&case);
        Ok(wire::ChangeEffect { notes, harms: case.ruling.harms, ..case.usage.effect })
    }
}

impl Planner<'_> {
    /// Returns notes about effects of the changed groups that may surprise the operator.
    fn notes_on_groups(&self, Case { change, ruling, .. }: &Case) -> Vec<String> {
        let mut notes = Vec::new();
        for name in change.after.groups.keys() {
            let of_filter = ruling.notes.iter().filter(|note| note.name == *name);
            notes.extend(of_filter.map(|note| note.text.clone()));
            let queue = self.view.state.queue_named(&change.after.name);
            notes.extend(queue.and_then(|queue| warnings::wider_filter(queue, change, name)));
            notes.extend(warnings::expiry(change, name));
        }
        notes
    }
}

fn group_edit(update: &wire::GroupUpdate) -> wire::GroupEdit {
    let wire::GroupUpdate { group, update, create_at } = update.clone();
    wire::GroupEdit { group, update, create_at, ..wire::GroupEdit::default() }
}
