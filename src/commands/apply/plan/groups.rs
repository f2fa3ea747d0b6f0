//! Plans a queue's groups, including their options and filters. Group positions never change.

use std::collections::{BTreeMap, BTreeSet};

use qwerq::StartAt;
use qwerq_broker::GROUP_FILTERS_BYTES_MAX;
use qwerq_core::options::Mode;
use qwerq_core::wire_options::merged;
use qwerq_proto::controls::{NO_FILTER, named};
use qwerq_proto::queue_option::ValueKind;
use qwerq_proto::{duration, wire};

use super::options::{overlay, part};
use super::{Action, Change, Kind, Planner, differences};
use crate::broker::setup::{Group, HOLDING_GROUP};
use crate::commands::apply::record::Setting;
use crate::commands::apply::steps::{Phase, Step};
use crate::commands::apply::wanted::{self, Given};
use crate::commands::toml_keys::{self, Keys};

fn filter_only(expression: &str) -> Box<wire::OptionChanges> {
    Box::new(wire::OptionChanges {
        filter: Some(expression.to_owned()),
        ..wire::OptionChanges::default()
    })
}

impl Planner<'_> {
    pub(super) fn plan_groups(&mut self) {
        let none = BTreeMap::new();
        let wanted = self.wanted;
        let found = self.found.map_or(&none, |found| &found.groups);
        for group in &wanted.groups {
            self.plan_group(group, found.get(&group.name));
        }

        let declared: BTreeSet<&str> =
            wanted.groups.iter().map(|group| group.name.as_str()).collect();
        let undeclared = found
            .iter()
            .filter(|(name, _)| !declared.contains(name.as_str()) && *name != HOLDING_GROUP);
        let mut filters: Vec<&str> =
            undeclared.clone().map(|(_, group)| group.filter.as_str()).collect();
        for (name, group) in undeclared {
            let has_left = wanted.recorded.contains(&Setting::filter(name, &group.filter));
            if has_left && self.why_broken(&group.filter).is_some() {
                self.stop_group(name, group);
                continue;
            }
            self.check_kept_filter(
                &wanted.name,
                name,
                group,
                "declare the group with another `where`",
            );
        }

        for (queue, (name, group)) in self
            .dead_letters
            .into_iter()
            .flat_map(|of| of.groups.iter().map(|group| (&of.info.name, group)))
        {
            self.check_kept_filter(
                queue,
                name,
                group,
                "change it first with `qwer-q group update --where`",
            );
        }

        filters.extend(wanted.groups.iter().map(|group| {
            match (&group.filter, found.get(&group.name)) {
                (Some(given), _) => given.value.as_str(),
                (None, found) => found.map_or("", |found| &found.filter),
            }
        }));
        self.check_filters(&filters);
        self.hold_messages(found);
    }

    /// Removes the filter of a group that has left the file together with the field that the filter
    /// reads, as in a rollback. Its remaining consumers must not receive the other messages.
    fn stop_group(&mut self, name: &str, group: &Group) {
        self.step(Phase::Hold, Step::StopGroup(name.to_owned()));
        self.step(Phase::Clear, Step::UpdateGroup(name.to_owned(), filter_only("")));

        let values = differences(&[("where".to_owned(), group.filter.as_str().into())], &[]);
        let note = format!(
            "the contract lacks a field of its filter, so the group is paused; delete it, or \
             declare it again and run `qwer-q group resume {name} -q {}`",
            self.wanted.name
        );
        let change = Change::new(false, Kind::Group, name, &self.wanted.place, values);
        self.plan.changes.push(Change { notes: vec![note], ..change });
    }

    fn plan_group(&mut self, wanted: &wanted::Group, found: Option<&Group>) {
        let before = found.cloned().unwrap_or_default();
        let mut after = before.clone();
        let mut changes = self.own_options(wanted, &mut after.options);
        let mut notes = Vec::new();
        match &wanted.filter {
            Some(filter) if filter.value != before.filter => {
                notes.extend(self.check_filter(filter));
                changes.filter = Some(filter.value.clone());
                after.filter.clone_from(&filter.value);
                notes.extend(self.clear_filter(wanted, filter, &before));
            }
            Some(filter) => {
                if let Some(why) = self.why_broken(&filter.value) {
                    let help = "keep the field, or change the filter; \"none\" removes it";
                    self.plan.mistakes.note(
                        &filter.place,
                        format!("the new contract breaks this filter: {why}"),
                        help,
                    );
                }
            }
            None if before.filter.is_empty() => {}
            None => self.check_kept_filter(
                &self.wanted.name,
                &wanted.name,
                &before,
                "give the group another `where`",
            ),
        }

        if found.is_none() && self.options.group_expiry_ms > 0 {
            notes.push(format!(
                "group_expiry deletes the group after {} without a consumer",
                duration::format_ms(self.options.group_expiry_ms)
            ));
        }

        let from = wanted.from.as_ref().filter(|_| found.is_none());
        let mut keys = self.keys_of(&after);
        keys.splice(0..0, from.map(|(_, text)| ("from".to_owned(), text.as_str().into())));
        let values = differences(&self.keys_of(&before), &keys);
        let name = wanted.name.clone();
        match found {
            None => self.step(
                Phase::NewGroups,
                Step::CreateGroup(
                    name,
                    from.map_or(StartAt::Beginning, |from| from.0),
                    Box::new(changes),
                ),
            ),
            Some(_) if changes == wire::OptionChanges::default() => return,
            Some(_) => self.step(Phase::Members, Step::UpdateGroup(name, Box::new(changes))),
        }

        self.plan.changes.push(Change {
            notes,
            ..Change::new(found.is_none(), Kind::Group, &wanted.name, &wanted.place, values)
        });
    }

    fn keys_of(&self, group: &Group) -> Keys {
        let filter = Some(&group.filter)
            .filter(|filter| !filter.is_empty())
            .map(|filter| ("where".to_owned(), filter.as_str().into()));
        filter
            .into_iter()
            .chain(toml_keys::of_options(&group.options, self.options.retry_backoff_max_ms))
            .collect()
    }

    /// Applies the file's options to `own`, and returns the differences.
    fn own_options(
        &mut self,
        wanted: &wanted::Group,
        own: &mut wire::QueueOptions,
    ) -> wire::OptionChanges {
        let mut changes = wire::OptionChanges::default();
        for (option, given) in &wanted.options {
            let Some(value) = &given.value else {
                if option.transfer(own, &mut wire::QueueOptions::default()) {
                    changes.inherit.push(option.name.to_owned());
                    own.retry_backoff_max_ms.take_if(|_| option.kind == ValueKind::Backoff);
                }
                continue;
            };
            let has_lanes = value.lane_max_in_flight.is_some()
                || value.lane_rate.is_some()
                || value.lane_burst.is_some();
            if has_lanes && self.options.mode == Mode::Stream {
                let what = format!("`{}` is a stream, which has no lanes", self.wanted.name);
                self.plan.mistakes.note(
                    &given.place,
                    what,
                    "limit the whole group with `max_in_flight` or `rate`",
                );
            } else if let Err(error) = merged(&self.options, value, false) {
                self.plan.mistakes.note_sentence(&given.place, &error.message, "correct the value");
            } else if part(own, value) != *value {
                overlay(own, value);
                overlay(changes.set.get_or_insert_default(), value);
            }
        }
        changes
    }

    /// Checks a new filter against the final contract. Returns its warnings.
    fn check_filter(&mut self, Given { value: expression, place }: &Given<String>) -> Vec<String> {
        if expression.is_empty() {
            return Vec::new();
        }
        let mistakes = &mut self.plan.mistakes;
        match self.contract.as_ref().map(|typed| typed.contract.filter(expression)) {
            None => {
                let what = format!(
                    "a filter reads the fields of a contract, and `{}` has none",
                    self.wanted.name
                );
                mistakes.note(
                    place,
                    what,
                    "give the queue a contract with `message`, or remove `where`",
                );
            }
            Some(Err(error)) => {
                let what = format!(
                    "where: {} (line {}, column {} of the expression)",
                    error.message, error.line, error.column
                );
                mistakes.note(
                    place,
                    what,
                    error.suggestion.unwrap_or_else(|| {
                        "write an expression such as 'total_cents > 100'".to_owned()
                    }),
                );
            }
            Some(Ok(filter)) if filter.uses_now() => {
                mistakes.note(
                    place,
                    "the filter of a group may not use `now`",
                    "compare with a fixed `timestamp(...)`, or set `message_ttl`",
                );
            }
            Some(Ok(filter)) => {
                // The broker makes this check only for existing filters. Without it here, the
                // stored messages would appear not to match, and the group would lose them.
                if let Some(why) = self
                    .why_broken(expression)
                    .filter(|_| self.found.is_some_and(|found| found.info.depth > 0))
                {
                    let help = format!(
                        "apply this when the queue is empty, or with `where = \"{NO_FILTER}\"` \
                         until then"
                    );
                    self.plan.mistakes.note(place, format!("where: {why}"), help);
                }
                return filter.warnings().to_vec();
            }
        }
        Vec::new()
    }

    /// Returns why the broker would refuse the new contract because of this filter, if it would.
    fn why_broken(&self, expression: &str) -> Option<String> {
        let typed =
            self.contract.as_ref().filter(|_| self.has_new_contract && !expression.is_empty())?;
        let before = self.contract_before.as_ref().map(|typed| &typed.contract);
        typed
            .contract
            .filter_error_after(before, expression)
            .filter(|error| !(self.is_forced && error.can_be_forced))
            .map(|error| error.message)
    }

    /// Checks a filter that is on the broker but not in the file.
    fn check_kept_filter(&mut self, queue: &str, name: &str, group: &Group, otherwise: &str) {
        if let Some(why) = self.why_broken(&group.filter) {
            let what = format!(
                "the new contract breaks the filter of {}: {why}",
                named(queue, name, None)
            );
            let place = self.place_of_contract();
            self.plan.mistakes.note(&place, what, format!("keep the field, or {otherwise}"));
        }
    }

    /// Plans to replace or remove an old filter before registering a contract that breaks it.
    /// Returns a note for the user, if one is needed.
    fn clear_filter(
        &mut self,
        wanted: &wanted::Group,
        new: &Given<String>,
        before: &Group,
    ) -> Option<String> {
        self.why_broken(&before.filter)?;
        let name = || wanted.name.clone();
        let compiles_now = self
            .contract_before
            .as_ref()
            .is_some_and(|typed| typed.contract.filter(&new.value).is_ok());

        // The new filter must not drop a message before a new group exists, or before another
        // changed filter selects it.
        let stays = |group: &wanted::Group| {
            let found = self.found.and_then(|found| found.groups.get(&group.name));
            found.is_some_and(|found| {
                group.name == wanted.name
                    || group.filter.as_ref().is_none_or(|new| new.value == found.filter)
            })
        };
        if new.value.is_empty()
            || compiles_now
                && self.wanted.groups.iter().all(stays)
                && self.why_broken(&new.value).is_none()
        {
            self.step(Phase::Clear, Step::UpdateGroup(name(), filter_only(&new.value)));
            return None;
        }

        self.step(Phase::Clear, Step::UpdateGroup(name(), filter_only("")));
        if before.is_paused {
            return None;
        }
        self.step(Phase::Hold, Step::PauseGroup(name()));
        self.step(Phase::Finish, Step::ResumeGroup(name()));
        Some("the group is paused for the moment between its old and its new filter".to_owned())
    }

    /// `filters` has the final filter of each group.
    fn check_filters(&mut self, filters: &[&str]) {
        let has_new_filter = |change: &&Change| {
            change.values.iter().any(|value| value.key == "where" && value.after.is_some())
        };
        let Some(change) = self.plan.changes.iter().rfind(has_new_filter) else { return };
        if filters.iter().map(|filter| filter.len()).sum::<usize>() > GROUP_FILTERS_BYTES_MAX {
            let what = format!(
                "the filters of a queue's groups are limited to {GROUP_FILTERS_BYTES_MAX} bytes \
                 in total"
            );
            self.plan.mistakes.note(&change.place, what, "shorten or remove some");
        }
    }

    /// Plans a temporary holding group if several groups are created on a queue that has none.
    ///
    /// A queue without groups keeps all messages, but a queue with groups removes those that its
    /// groups have settled. The first new group could therefore make the others miss messages. The
    /// holding group has no consumers, so it retains them meanwhile.
    fn hold_messages(&mut self, found: &BTreeMap<String, Group>) {
        let groups = &self.wanted.groups;
        let settles_alone = |group: &wanted::Group| group.filter.is_some() || group.from.is_some();
        let starts_at_oldest = |group: &wanted::Group| {
            matches!(group.from, None | Some((StartAt::Beginning | StartAt::Offset(0), _)))
        };

        // Deleting the holding group removes the messages that all other groups have skipped, so
        // one of them must start at the oldest message.
        let is_at_risk = (self.found.is_some() || groups.iter().any(settles_alone))
            && groups.iter().any(starts_at_oldest);
        if found.contains_key(HOLDING_GROUP) {
            let change =
                Change::new(false, Kind::Group, HOLDING_GROUP, &self.wanted.place, Vec::new());
            let notes = vec!["an interrupted run has left it".to_owned()];
            self.plan.changes.push(Change { action: Action::Delete, notes, ..change });
        } else if found.is_empty()
            && groups.len() > 1
            && self.options.mode == Mode::Queue
            && is_at_risk
        {
            self.step(Phase::Lanes, Step::Hold);
        } else {
            return;
        }
        self.step(Phase::Finish, Step::Release);
    }
}
