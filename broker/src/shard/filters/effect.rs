//! Counts, in steps, the messages that groups would lose to new filters or lower limits. It changes
//! nothing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use qwerq_contracts::registry::Registry;
use qwerq_core::dispatch::{GroupKey, Held};
use qwerq_core::options::{Mode, OnFull};
use qwerq_core::stored::Fields;
use qwerq_core::{
    DelayedKey, Dispatch, Group, Limit, Obstacle, Queue, QueueId, QueueOptions, Seq, Space, State,
};
use qwerq_definition::Change;
use qwerq_proto::wire;

use super::matcher::Matcher;
use crate::change::review::Case;
use crate::problems::NEAR_FULL_PERCENT;
use crate::runtime;
use crate::shard::jobs::budget::Meter;
use crate::shard::screen::Screen;
use crate::shard::{Fault, Shard};

/// How long new filters are tried on the messages of one queue. The client must get its reply
/// before it gives up.
const FILTERS_TIME: Duration = Duration::from_secs(8);

/// A count in progress.
#[derive(Default)]
pub(in crate::shard) struct EffectCount {
    /// `None` if the queue is gone.
    queue: Option<QueueId>,
    /// The new limits, if they are stricter.
    limits: Option<QueueOptions>,
    /// The new `max_message_bytes`, if it is lower.
    size_max: Option<u32>,
    /// `None` if no filters are tried.
    filters: Option<Filters>,
    next: Seq,
    /// The end of the queue at the first step.
    end: Seq,
    /// The number and size of the messages that remain after the removals below `next`.
    held: Held,
    /// The last delayed message that was judged. Those follow the waiting messages.
    delayed: Option<DelayedKey>,
    losses: BTreeMap<String, wire::GroupLoss>,
}

/// The filters of a queue's groups, by their text.
struct Filters {
    screen: Screen,
    began: Instant,
    /// Those that the change sets.
    requested: BTreeMap<String, Matcher>,
    /// The others, compiled on first use.
    current: BTreeMap<String, Option<Matcher>>,
}

/// The groups of a queue as a change would leave them.
struct Groups<'a> {
    registry: &'a Arc<Registry>,
    filters: &'a mut Filters,
    queue: &'a Queue,
    /// The new filter of each group whose filter changes. An empty text removes it.
    changed: BTreeMap<&'a str, &'a str>,
    /// The new groups: where each begins, and its filter.
    new: Vec<(Seq, &'a str)>,
}

impl<'a> Groups<'a> {
    fn of(
        registry: &'a Arc<Registry>,
        filters: &'a mut Filters,
        queue: &'a Queue,
        change: &'a Change,
    ) -> Groups<'a> {
        let mut groups =
            Groups { registry, filters, queue, changed: BTreeMap::new(), new: Vec::new() };
        for (name, group) in change.rerouted_groups() {
            if change.before.groups.contains_key(name) {
                groups.changed.insert(name, &group.filter);
            } else {
                groups.new.push((group.start, &group.filter));
            }
        }
        groups
    }

    fn lets_pass(&mut self, expression: &str, stored: &[u8]) -> bool {
        let Filters { screen, requested, current, .. } = self.filters;
        if let Some(matcher) = requested.get(expression) {
            return !screen.may_evaluate(&self.queue.name, matcher, Fields::of(stored))
                || matcher.lets_pass(stored);
        }
        // The verdicts of a group's current filter are no secret.
        if !expression.is_empty() && !current.contains_key(expression) {
            current.insert(
                expression.to_owned(),
                Matcher::new(self.registry, &self.queue.name, expression).ok(),
            );
        }
        current
            .get(expression)
            .and_then(Option::as_ref)
            .is_none_or(|matcher| matcher.lets_pass(stored))
    }

    /// Removes the groups whose new filter matches an event from `starved`, and counts the event for
    /// the others if their old filter matches it.
    fn count_starved(
        &mut self,
        change: &Change,
        stored: &[u8],
        starved: &mut BTreeMap<String, u64>,
    ) {
        starved.retain(|group, matched| {
            *matched += u64::from(self.lets_pass(change.before.filter_of(group), stored));
            !self.lets_pass(change.after.filter_of(group), stored)
        });
    }

    /// The groups that would lose a message, and whether it would be left without a group.
    fn judge(
        &mut self,
        state: &State,
        dispatch: &Dispatch,
        seq: Seq,
        stored: &[u8],
    ) -> (Vec<&'a Group>, bool) {
        let queue = self.queue;
        let mut losers = Vec::new();
        // A held-back message is unmatched already, so the change cannot harm it.
        let mut has_group =
            keeps_unmatched(queue) || state.is_handled(queue.id, seq) || queue.is_held_back(seq);
        for group in queue.groups().values().filter(|group| !group.is_settled(seq)) {
            match self
                .changed
                .get(group.name.as_str())
                .copied()
                .is_none_or(|expression| self.lets_pass(expression, stored))
            {
                true => has_group = true,
                false => losers.push(group),
            }
        }

        for at in 0..self.new.len() {
            has_group =
                has_group || (self.new[at].0 <= seq && self.lets_pass(self.new[at].1, stored));
        }
        for group in queue.groups().values().filter(|group| group.is_settled(seq)) {
            let changed = self.changed.get(group.name.as_str()).copied();
            let now = group.filter().map(|filter| &*filter.expression);
            let judges = dispatch.would_judge_again(
                state,
                GroupKey { queue: queue.id, group: group.id },
                seq,
                changed.is_some() && now.is_some(),
            );
            has_group = has_group
                || (judges && self.lets_pass(changed.or(now).unwrap_or_default(), stored));
        }
        (losers, !has_group)
    }

    /// Like [`Self::judge`], for a delayed message. No filter has seen it yet, so only a group
    /// whose current filter matches it can lose it.
    fn judge_delayed(&mut self, stored: &[u8]) -> (Vec<&'a Group>, bool) {
        let queue = self.queue;
        let mut losers = Vec::new();
        let mut has_group = keeps_unmatched(queue);
        for group in queue.groups().values() {
            let current = group.filter().map_or("", |filter| &*filter.expression);
            let next = self.changed.get(group.name.as_str()).copied().unwrap_or(current);
            if self.lets_pass(next, stored) {
                has_group = true;
            } else if self.lets_pass(current, stored) {
                losers.push(group);
            }
        }
        for at in 0..self.new.len() {
            has_group = has_group || self.lets_pass(self.new[at].1, stored);
        }

        let had_group = !losers.is_empty() || queue.groups().is_empty();
        (losers, had_group && !has_group)
    }
}

/// Whether a message that no group matches stays where it is.
fn keeps_unmatched(queue: &Queue) -> bool {
    queue.options.mode == Mode::Stream || queue.is_dlq()
}

/// Adds how full a stream would be, if `options` stop it from dropping its oldest events and leave
/// it nearly full. Its limit was no problem until then, so `status` has not warned.
fn add_fill_after_switch(effect: &mut wire::ChangeEffect, queue: &Queue, options: &QueueOptions) {
    if queue.options.on_full != OnFull::DropOldest || !options.evicts_settled() {
        return;
    }
    let percent = |held: u64, max: u64| held.saturating_mul(100).checked_div(max).unwrap_or(0);
    let held = queue.never_settled();
    let by_count = percent(held.messages, options.max_messages);
    let by_size = percent(held.bytes, options.max_bytes);
    let (fill, limit) =
        if by_size > by_count { (by_size, Limit::Bytes) } else { (by_count, Limit::Messages) };
    if fill < NEAR_FULL_PERCENT {
        return;
    }

    effect.fill_percent = fill;
    if let Obstacle::Group(group) = queue.largest_share(limit) {
        effect.slowest_group = group;
    }
}

impl Shard {
    /// Begins to count the effect of a case. New filters are tried under the active contract, whose
    /// masks the `screen` knows.
    pub(in crate::shard) fn begin_effect(
        &self,
        case: &mut Case,
        screen: Result<Screen, wire::Error>,
    ) -> EffectCount {
        let Case { change, usage, denial, .. } = case;
        let Some(queue) = self.state.queue_named(&change.after.name) else {
            return EffectCount::default();
        };
        let limits = change.lowers_limits().then(|| change.new_limits());
        if let Some(limits) = &limits {
            add_fill_after_switch(&mut usage.effect, queue, limits);
            // A dead letter queue refuses nothing.
            if !queue.is_dlq() {
                usage.counted =
                    if limits.evicts_settled() { queue.never_settled() } else { Held::by(queue) };
            }
        }
        let size_max = Some(change.after.options.max_message_bytes);
        let size_max = size_max.filter(|max| *max < queue.options.max_message_bytes);

        let filters = screen.and_then(|screen| {
            let mut requested = BTreeMap::new();
            for (_, group) in change.rerouted_groups().filter(|(_, group)| !group.filter.is_empty())
            {
                let matcher = Matcher::new(&self.deps.registry, &queue.name, &group.filter)?;
                screen.permit_filter(&matcher)?;
                requested.insert(group.filter.clone(), matcher);
            }
            Ok(Filters { screen, began: runtime::now(), requested, current: BTreeMap::new() })
        });
        *denial = filters.as_ref().err().cloned();
        usage.has_untried_filters =
            denial.is_some() && change.sets_filter() && usage.info.depth + usage.info.delayed > 0;
        if filters.is_ok() && queue.options.mode == Mode::Stream {
            let changed = change.rerouted_groups().filter(|(name, group)| {
                !group.filter.is_empty() && change.before.groups.contains_key(*name)
            });
            usage.starved = changed.map(|(name, _)| (name.clone(), 0)).collect();
        }
        EffectCount {
            queue: Some(queue.id),
            limits,
            size_max,
            filters: filters.ok().filter(|_| change.sets_filter()),
            end: queue.next_seq(),
            held: Held::by(queue),
            ..EffectCount::default()
        }
    }

    /// Continues a count. Returns whether it is complete.
    pub(in crate::shard) fn count_effect(
        &mut self,
        count: &mut EffectCount,
        case: &mut Case,
        meter: &mut Meter,
    ) -> Result<bool, Fault> {
        let Case { change, usage, .. } = case;
        let Some(queue) = count.queue.and_then(|id| self.state.queue(id)) else { return Ok(true) };
        if count.filters.take_if(|filters| runtime::since(filters.began) > FILTERS_TIME).is_some() {
            usage.has_untried_filters = true;
            usage.starved.clear();
        }
        let effect = &mut usage.effect;
        let mut groups = count
            .filters
            .as_mut()
            .map(|filters| Groups::of(&self.deps.registry, filters, queue, change));
        let now = self.clock.now();

        while let Some(seq) = queue.messages().next_at(count.next).filter(|seq| *seq < count.end) {
            let facts = queue.messages().get(seq).expect("a stored message has facts");
            usage.oversized += u64::from(count.size_max.is_some_and(|max| facts.size > max));
            let evicts_settled =
                count.limits.as_ref().is_some_and(|it| count.held.evicts_settled(it));
            if count.limits.as_ref().is_some_and(|limits| count.held.evicts(limits, facts, now))
                || (evicts_settled && queue.next_settled_event(seq) == Some(seq))
            {
                count.held.lose(facts);
                effect.removed += 1;
                for group in queue.groups().values().filter(|group| !group.is_settled(seq)) {
                    loss_of(&mut count.losses, group).removed += 1;
                }
                meter.count(0);
            } else if let Some(groups) = &mut groups {
                let judge = |stored: &[u8]| {
                    groups.count_starved(change, stored, &mut usage.starved);
                    groups.judge(&self.state, &self.leader.dispatch, seq, stored)
                };
                add_verdict(&mut count.losses, effect, self.payloads.with(queue.id, seq, judge)?);
                meter.count(facts.size as usize);
            } else if evicts_settled || count.size_max.is_some() {
                meter.count(0);
            } else {
                break;
            }
            count.next = seq + 1;
            if meter.is_spent() {
                return Ok(false);
            }
        }

        while let Some(groups) = &mut groups
            && let Some(key) = queue.delayed().after(count.delayed)
        {
            let judged =
                self.payloads.with_in((queue.id, Space::Delayed), key.number, |stored| {
                    meter.count(stored.len());
                    groups.judge_delayed(stored)
                })?;
            add_verdict(&mut count.losses, effect, judged);
            count.delayed = Some(key);
            if meter.is_spent() {
                return Ok(false);
            }
        }
        effect.losses = std::mem::take(&mut count.losses).into_values().collect();
        Ok(true)
    }
}

/// Counts the groups that lose a message, and whether it is left without a group.
fn add_verdict(
    losses: &mut BTreeMap<String, wire::GroupLoss>,
    effect: &mut wire::ChangeEffect,
    verdict: Option<(Vec<&Group>, bool)>,
) {
    let (losers, is_unmatched) = verdict.unwrap_or_default();
    for group in losers {
        loss_of(losses, group).filtered += 1;
    }
    effect.unmatched += u64::from(is_unmatched);
}

fn loss_of<'a>(
    losses: &'a mut BTreeMap<String, wire::GroupLoss>,
    group: &Group,
) -> &'a mut wire::GroupLoss {
    if !losses.contains_key(&group.name) {
        losses.insert(
            group.name.clone(),
            wire::GroupLoss { group: group.name.clone(), ..Default::default() },
        );
    }
    losses.get_mut(&group.name).expect("just inserted")
}
