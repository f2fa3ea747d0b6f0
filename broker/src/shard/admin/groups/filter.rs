//! Keeps the filters of a queue's groups consistent with its contract: whichever of the two
//! changes, each filter must compile against the active version. `force` overrides only a change of
//! some values, because a group whose filter does not compile receives no messages.
//!
//! `filters/groups.rs` evaluates the filters on stored messages.

use std::collections::BTreeMap;
use std::sync::Arc;

use qwerq_contracts::Contract;
use qwerq_core::dispatch::Reason;
use qwerq_core::options::Mode;
use qwerq_core::{Group, GroupId, Queue};
use qwerq_proto::wire::control::Change;
use qwerq_proto::{ErrorCode, FILTER_RULE, printable, wire};

use crate::limits::GROUP_FILTERS_BYTES_MAX;
use crate::shard::admin::Planner;
use crate::shard::command::FilterErrors;
use crate::shard::filters::matcher::{Matcher, version_for};
use crate::shard::inspect::controls::expression_of;

/// The maximum number of groups that one reply lists.
const NAMED_MAX: usize = 20;

impl Planner<'_> {
    /// Returns the filter that a CONTROL sets for a new or existing group, or `None` if it is
    /// unchanged. An empty text removes the filter.
    pub(in crate::shard::admin) fn changed_filter<'a>(
        &self,
        queue: &Queue,
        group: Option<GroupId>,
        request: &'a wire::Control,
    ) -> Result<Option<&'a str>, wire::Error> {
        let Some(Change::Update(wire::OptionChanges { filter: Some(expression), .. })) =
            &request.change
        else {
            return Ok(None);
        };
        let Some(group) = group.filter(|_| request.lane.is_none()) else {
            return Err(ErrorCode::InvalidArgument
                .with("only a group has a filter; name a group and no lane"));
        };
        if !expression.is_empty() {
            self.check_filter(queue, expression)?;
        }
        Ok(Some(expression.as_str())
            .filter(|expression| *expression != expression_of(queue.groups().get(&group))))
    }

    fn check_filter(&self, queue: &Queue, expression: &str) -> Result<(), wire::Error> {
        let name = &queue.name;
        if Matcher::new(&self.view.deps.registry, name, expression)?.uses_now() {
            let text = "the filter of a group may not use `now`, because its result for a message \
                must never change; compare with a fixed `timestamp(...)`, or give the messages a \
                time to live";
            return Err(ErrorCode::InvalidExpression.with(text).detail("queue", name));
        }
        Ok(())
    }

    /// Returns warnings about surprising behaviour of a valid filter.
    pub(in crate::shard::admin) fn warnings_of_filter(
        &self,
        queue: &Queue,
        expression: &str,
    ) -> Vec<String> {
        let matcher = (!expression.is_empty())
            .then(|| Matcher::new(&self.view.deps.registry, &queue.name, expression));
        matcher.and_then(Result::ok).map(|matcher| matcher.warnings().to_vec()).unwrap_or_default()
    }

    /// Checks that a message moved into a queue would reach the group `only`, or any group.
    pub(in crate::shard::admin) fn check_reaches_a_group(
        &self,
        queue: &Queue,
        only: Option<GroupId>,
        stored: &[u8],
    ) -> Result<(), wire::Error> {
        let takes = |group: &Group| {
            let Some(filter) = group.filter() else { return true };
            Matcher::new(&self.view.deps.registry, &queue.name, &filter.expression)
                .ok()
                .is_none_or(|matcher| matcher.lets_pass(stored))
        };
        let name = &queue.name;
        let mut groups = queue.groups().values();
        let text = match only.map(|id| &queue.groups()[&id]) {
            Some(group) if takes(group) => return Ok(()),
            None if queue.options.mode == Mode::Stream
                || queue.groups().is_empty()
                || groups.any(takes) =>
            {
                return Ok(());
            }
            Some(group) => format!(
                "it does not match the filter of group `{}`, so it stays a dead letter; change \
                 the filter, or redrive for all groups, which includes those that have \
                 acknowledged it",
                group.name
            ),
            None => format!(
                "it matches the filter of no group of `{name}`, so it stays a dead letter; change \
                 a filter first"
            ),
        };
        Err(ErrorCode::InvalidArgument
            .with(text)
            .detail("queue", name)
            .detail("reason", Reason::Unmatched.word()))
    }

    /// The groups whose filters use the contract of a queue, each with its own queue: those of the
    /// queue, and those of its dead letters.
    fn filtered_groups<'a>(
        &'a self,
        queue: &'a Queue,
    ) -> impl Iterator<Item = (&'a Queue, &'a Group, &'a Arc<str>)> {
        let queues =
            [Some(queue), self.view.state.queue_named(&queue.dlq_name())].into_iter().flatten();
        queues.flat_map(|queue| {
            queue
                .groups()
                .values()
                .filter_map(move |group| Some((queue, group, &group.filter()?.expression)))
        })
    }

    /// The filters that a new version of a queue's contract must compile.
    pub(in crate::shard) fn filters_of(&self, queue: &str) -> Vec<Arc<str>> {
        let groups = self
            .view
            .state
            .queue_named(queue)
            .into_iter()
            .flat_map(|queue| self.filtered_groups(queue));
        groups.map(|(_, _, expression)| Arc::clone(expression)).collect()
    }

    /// Returns a finding for each group whose filter a contract would break, unless that contract
    /// is already active. `known` has the connection's results, so only a filter that was set since
    /// then is compiled here.
    pub(in crate::shard::admin) fn filters_broken_by(
        &self,
        queue: &Queue,
        contract: &Contract,
        known: &FilterErrors,
        force: bool,
    ) -> Vec<wire::SchemaFinding> {
        let active = queue.schemas().active();
        if active.is_some_and(|active| active.fingerprint == *contract.fingerprint()) {
            return Vec::new();
        }
        let version = version_for(&self.view.deps.registry, &queue.name);
        let before = version.as_ref().map(|version| &version.contract);
        let findings = self.filtered_groups(queue).filter_map(|(of, group, expression)| {
            let error = known
                .get(expression)
                .cloned()
                .unwrap_or_else(|| contract.filter_error_after(before, expression));
            let error = error.filter(|error| !(force && error.can_be_forced))?;
            let group = &group.name;
            let of = &of.name;
            Some(wire::SchemaFinding {
                rule: FILTER_RULE.to_owned(),
                path: if *of == queue.name {
                    format!("group {group}")
                } else {
                    format!("group {group} of {of}")
                },
                before: format!("its filter is `{}`", qwerq_proto::excerpt(expression)),
                after: error.message,
                breaks_old_readers: true,
                what: "the new version breaks the filter of a group".to_owned(),
                instead: format!(
                    "keep the field, or change the filter first: `qwer-q group update {group} -q \
                     {of} --where EXPRESSION|none`"
                ),
                version: active.map_or(0, |active| active.version),
                ..wire::SchemaFinding::default()
            })
        });
        findings.take(NAMED_MAX).collect()
    }

    /// Refuses to activate a contract that would break a group's filter.
    pub(in crate::shard::admin) fn check_keeps_filters(
        &self,
        queue: &Queue,
        contract: &Contract,
        known: &FilterErrors,
        force: bool,
    ) -> Result<(), wire::Error> {
        let findings = self.filters_broken_by(queue, contract, known, force);
        let Some(first) = findings.first() else { return Ok(()) };
        let line = |finding: &wire::SchemaFinding| {
            format!("\n  {}: {}", finding.path, printable::line(&finding.after))
        };
        let name = &queue.name;
        let lines = findings.iter().map(line).collect::<String>();
        let text = match force || !self.filters_broken_by(queue, contract, known, true).is_empty() {
            true => format!(
                "the contract of `{name}` must fit the filters of its groups, even with \
                 --force:{lines}\n  {}",
                first.instead
            ),
            false => format!(
                "the contract of `{name}` must fit the filters of its groups:{lines}\n  {}; or \
                 use --force",
                first.instead
            ),
        };
        Err(ErrorCode::SchemaIncompatible
            .with(text)
            .detail("queue", name)
            .detail("rule", FILTER_RULE)
            .detail("path", &first.path))
    }

    /// Like [`Self::check_keeps_filters`], for a registered version.
    pub(in crate::shard::admin) fn check_version_keeps_filters(
        &self,
        queue: &Queue,
        version: u32,
        known: &FilterErrors,
        force: bool,
    ) -> Result<(), wire::Error> {
        let contract = self.view.deps.registry.get(&queue.name);
        let version = contract.as_ref().and_then(|contract| contract.version(version));
        version.map_or(Ok(()), |version| {
            self.check_keeps_filters(queue, &version.contract, known, force)
        })
    }

    /// Refuses to delete a queue's contract while a group's filter needs it.
    pub(in crate::shard::admin) fn check_has_no_filters(
        &self,
        queue: &Queue,
    ) -> Result<(), wire::Error> {
        let Some((of, group, _)) = self.filtered_groups(queue).next() else { return Ok(()) };
        let group = &group.name;
        let of = &of.name;
        let text = format!(
            "the filter of group `{group}` needs the contract of `{}`; remove the filter first: \
             `qwer-q group update {group} -q {of} --where none`",
            queue.name
        );
        Err(ErrorCode::InvalidArgument.with(text).detail("queue", &queue.name))
    }
}

/// Checks the total size of a queue's filters once the `changed` ones are applied.
pub(in crate::shard::admin) fn check_filters_together(
    queue: &Queue,
    changed: &BTreeMap<GroupId, &str>,
) -> Result<(), wire::Error> {
    if changed.values().all(|filter| filter.is_empty()) {
        return Ok(());
    }
    let others = queue.groups().values().filter(|group| !changed.contains_key(&group.id));
    let name = &queue.name;
    let all = others.map(|group| expression_of(Some(group))).chain(changed.values().copied());
    if all.map(str::len).sum::<usize>() > GROUP_FILTERS_BYTES_MAX {
        let text = format!(
            "the filters of the groups of `{name}` may have {GROUP_FILTERS_BYTES_MAX} bytes \
             together; shorten or remove some"
        );
        return Err(ErrorCode::InvalidArgument.with(text).detail("limit", GROUP_FILTERS_BYTES_MAX));
    }
    Ok(())
}
