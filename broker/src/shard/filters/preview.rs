//! One step of CHANGE_PREVIEW: counts the messages that groups would lose to new filters or lower
//! limits.
//!
//! It changes nothing, and keeps no state between steps. `admin/` validates the changes as if they
//! were to be applied.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, BufMut, Bytes};
use std::sync::Arc;

use qwerq_contracts::registry::Registry;
use qwerq_core::dispatch::{GroupKey, Held};
use qwerq_core::options::{Mode, OnFull};
use qwerq_core::stored::Fields;
use qwerq_core::{DelayedKey, Dispatch, Group, Queue, QueueOptions, Seq, Space, State};
use qwerq_proto::{ErrorCode, wire};

use super::matcher::Matcher;
use crate::problems::NEAR_FULL_PERCENT;
use crate::shard::Shard;
use crate::shard::connections::reply::Handled;
use crate::shard::lookup::{queue_of, start_of};
use crate::shard::screen::Screen;

/// Where a step begins. The client carries it from one step to the next.
struct Cursor {
    next: Seq,
    /// The end of the queue at the first step.
    end: Seq,
    /// The number and size of the messages that remain after the removals below `next`.
    held: Held,
    /// The last delayed message that was judged. Those follow the waiting messages.
    delayed: Option<DelayedKey>,
}

impl Cursor {
    fn read(queue: &Queue, mut bytes: &[u8]) -> Result<Cursor, wire::Error> {
        match bytes.len() {
            0 => {
                Ok(Cursor { next: 0, end: queue.next_seq(), held: Held::by(queue), delayed: None })
            }
            32 | 48 => Ok(Cursor {
                next: bytes.get_u64(),
                end: bytes.get_u64(),
                held: Held { messages: bytes.get_u64(), bytes: bytes.get_u64() },
                delayed: bytes
                    .has_remaining()
                    .then(|| DelayedKey { due: bytes.get_u64(), number: bytes.get_u64() }),
            }),
            _ => Err(ErrorCode::InvalidArgument.with(
                "`after` must be the `next` cursor of a previous reply; leave it empty for \
                    the first page",
            )),
        }
    }

    fn write(&self) -> Bytes {
        let mut bytes = Vec::new();
        for number in [self.next, self.end, self.held.messages, self.held.bytes] {
            bytes.put_u64(number);
        }
        if let Some(key) = self.delayed {
            bytes.put_u64(key.due);
            bytes.put_u64(key.number);
        }
        bytes.into()
    }
}

/// The groups of a queue as a change would leave them.
struct Groups<'a> {
    registry: &'a Arc<Registry>,
    screen: &'a Screen,
    queue: &'a Queue,
    /// The new filter of each group whose filter changes. An empty text removes it.
    changed: BTreeMap<&'a str, &'a str>,
    /// The new groups: where each begins, and its filter.
    new: Vec<(Seq, &'a str)>,
    /// The filters that the request names.
    requested: BTreeSet<&'a str>,
    compiled: BTreeMap<&'a str, Option<Matcher>>,
}

impl<'a> Groups<'a> {
    fn lets_pass(&mut self, expression: &'a str, stored: &[u8]) -> bool {
        let matcher = match self.compiled.entry(expression) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) if expression.is_empty() => new.insert(None),
            Entry::Vacant(new) => {
                new.insert(Matcher::new(self.registry, &self.queue.name, expression).ok())
            }
        };
        let Some(matcher) = matcher else { return true };
        // The verdicts of a group's current filter are no secret.
        let is_requested = self.requested.contains(expression);
        let may_evaluate = !is_requested
            || self.screen.may_evaluate(&self.queue.name, matcher, Fields::of(stored));
        !may_evaluate || matcher.lets_pass(stored)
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
        let mut has_group = queue.options.mode == Mode::Stream || state.is_handled(queue.id, seq);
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
        let mut has_group = queue.options.mode == Mode::Stream;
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
    let (fill, all, delayed) = if by_size > by_count {
        (by_size, held.bytes, queue.delayed().bytes())
    } else {
        (by_count, held.messages, queue.delayed().count())
    };
    if fill < NEAR_FULL_PERCENT {
        return;
    }

    effect.fill_percent = fill;
    // No group is to blame for delayed events.
    if all > 2 * delayed {
        effect.slowest_group = queue.slowest_group().unwrap_or_default().to_owned();
    }
}

impl Shard {
    /// Handles CHANGE_PREVIEW.
    pub(in crate::shard) fn preview_change(
        &mut self,
        screen: &Screen,
        request: &wire::ChangePreview,
    ) -> Handled<wire::ChangeEffect> {
        // Commit first, to include earlier publishes and settlements.
        self.commit()?;
        let (options, notes) = self.planner().check_change(request)?;
        let queue = queue_of(&self.state, &request.queue)?;
        let mut cursor = Cursor::read(queue, &request.after)?;
        let mut groups = Groups {
            registry: &self.deps.registry,
            screen,
            queue,
            changed: BTreeMap::new(),
            new: Vec::new(),
            requested: BTreeSet::new(),
            compiled: BTreeMap::new(),
        };
        for wire::GroupUpdate { group, update, create_at } in &request.groups {
            match (create_at, update.as_ref().and_then(|update| update.filter.as_deref())) {
                (Some(start), filter) => groups
                    .new
                    .push((start_of(queue, &self.clock, Some(start)), filter.unwrap_or_default())),
                (None, filter) => {
                    groups.changed.extend(filter.map(|filter| (group.as_str(), filter)))
                }
            }
        }

        groups.requested.extend(groups.changed.values().chain(groups.new.iter().map(|(_, it)| it)));
        for expression in groups.requested.iter().filter(|expression| !expression.is_empty()) {
            screen.permit_filter(&Matcher::new(groups.registry, &queue.name, expression)?)?;
        }

        let has_filters =
            !groups.changed.is_empty() || groups.new.iter().any(|(_, filter)| !filter.is_empty());
        let mut effect = wire::ChangeEffect {
            notes: if request.after.is_empty() { notes } else { Vec::new() },
            ..Default::default()
        };
        if let Some(options) = &options {
            add_fill_after_switch(&mut effect, queue, options);
        }

        let mut losses = BTreeMap::<&str, wire::GroupLoss>::new();
        let now = self.clock.now();
        let mut meter = self.leader.jobs.budget.meter();
        while let Some(seq) = queue.messages().next_at(cursor.next).filter(|seq| *seq < cursor.end)
        {
            let facts = queue.messages().get(seq).expect("a stored message has facts");
            let evicts_settled = options.as_ref().is_some_and(|it| cursor.held.evicts_settled(it));
            if options.as_ref().is_some_and(|options| cursor.held.evicts(options, facts, now))
                || (evicts_settled && queue.next_settled_event(seq) == Some(seq))
            {
                cursor.held.lose(facts);
                effect.removed += 1;
                for group in queue.groups().values().filter(|group| !group.is_settled(seq)) {
                    losses.entry(&group.name).or_default().removed += 1;
                }
                meter.count(0);
            } else if has_filters {
                let (losers, is_unmatched) = self
                    .payloads
                    .with(queue.id, seq, |stored| {
                        groups.judge(&self.state, &self.leader.dispatch, seq, stored)
                    })?
                    .unwrap_or_default();
                for group in losers {
                    losses.entry(&group.name).or_default().filtered += 1;
                }
                effect.unmatched += u64::from(is_unmatched);
                meter.count(facts.size as usize);
            } else if evicts_settled {
                meter.count(0);
            } else {
                break;
            }

            cursor.next = seq + 1;
            if meter.is_spent() {
                effect.next = cursor.write();
                break;
            }
        }

        while has_filters
            && effect.next.is_empty()
            && let Some(key) = queue.delayed().after(cursor.delayed)
        {
            let judged =
                self.payloads.with_in((queue.id, Space::Delayed), key.number, |stored| {
                    meter.count(stored.len());
                    groups.judge_delayed(stored)
                })?;
            let (losers, is_unmatched) = judged.unwrap_or_default();
            for group in losers {
                losses.entry(&group.name).or_default().filtered += 1;
            }
            effect.unmatched += u64::from(is_unmatched);

            cursor.delayed = Some(key);
            if meter.is_spent() {
                effect.next = cursor.write();
            }
        }

        self.leader.jobs.budget.charge(&meter);
        effect.losses = losses
            .into_iter()
            .map(|(group, loss)| wire::GroupLoss { group: group.to_owned(), ..loss })
            .collect();
        Ok(effect)
    }
}
