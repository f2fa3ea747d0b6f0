//! Computes queue and group statistics for the metrics page and the dashboard.

use qwerq_core::dispatch::{GRACE_MS, GroupKey};
use qwerq_core::options::{Mode, OnFull};
use qwerq_core::{Group, Millis, Queue};
use qwerq_proto::router;

use super::View;
use super::router_failures::RouterFailures;
use crate::metrics::{
    FailingGroup, Failures, GroupGap, GroupStats, GroupsOf, Occurrences, QueueStats, Stats,
};
use crate::problems::LATELY_MS;
use crate::shard::filters::trials::Trial;
use crate::shard::monitoring::recent_outcomes::FAILING_MIN;
use crate::shard::schedules::{overdue_schedule, schedules_ahead};

/// The maximum number of queues per reply, so that other commands wait about a millisecond at most.
const QUEUES_AT_ONCE: usize = 1_000;

/// How long a gap is still reported although its group has passed it: a day.
const GAP_REPORTED_MS: u64 = 24 * 3_600_000;

impl View<'_> {
    /// Adds one page of queues to `stats`, starting after the name `after`.
    pub(in crate::shard) fn add_queue_stats(
        &self,
        stats: &mut Stats,
        groups_of: GroupsOf,
        after: &str,
    ) {
        let count = self.state.queue_count();
        stats.queues.reserve(count.min(QUEUES_AT_ONCE));
        let mut routers = RouterFailures::default();
        for queue in self.state.queues_after(after).take(QUEUES_AT_ONCE) {
            let queue_stats = self.stats_in_pass(queue, groups_of.wants(count), &mut routers);
            stats.consumers += queue_stats.consumers;
            stats.groups += queue_stats.group_count;
            stats.lag += queue_stats.lag;
            stats.queues.push(queue_stats);
        }
        stats.is_partial = stats.queues.len() == QUEUES_AT_ONCE;
    }

    /// Computes a queue's statistics, including those of each group if `groups` is set.
    pub(in crate::shard) fn queue_stats(&self, queue: &Queue, groups: bool) -> QueueStats {
        self.stats_in_pass(queue, groups, &mut RouterFailures::default())
    }

    /// Like [`View::queue_stats`], for a pass over many queues, which share `routers`.
    pub(in crate::shard) fn stats_in_pass(
        &self,
        queue: &Queue,
        groups: bool,
        routers: &mut RouterFailures,
    ) -> QueueStats {
        let is_stream = queue.options.mode == Mode::Stream;
        let now = self.clock.now();
        let (schedules, schedules_waiting) = self.agenda.count(queue.id);
        let has_label = |label: &str| {
            let service = queue.options.labels.get(label);
            service.is_some_and(|service| router::is_valid(&queue.name, service))
        };
        let is_job = has_label(router::LABEL);
        let mut stats = QueueStats {
            name: queue.name.clone(),
            takes_dead_letters: !is_stream
                && self.state.dead_letter_sources(&queue.name).next().is_some(),
            is_stream,
            is_job,
            is_copy: !queue.options.origin.is_empty(),
            is_former_job: !is_job && has_label(router::FORMER_LABEL),
            depth: queue.stored_messages(),
            bytes: queue.stored_bytes(),
            memory_bytes: self.memory_of(queue),
            record_bytes: self.state.records(queue).map_or(0, Queue::stored_bytes),
            delayed: queue.delayed().count(),
            over_limit: queue.is_dlq() && queue.is_over_limits(),
            fill: fill(queue),
            refuses: queue.options.on_full != OnFull::DropOldest,
            schema_version: queue.schemas().active().map_or(0, |record| record.version),
            contract_since_ms: queue
                .schemas()
                .active()
                .map_or(self.clock.wall_at(queue.created_at), |record| record.registered_at),
            activity: self.activities.get(queue.id),
            misreads: self.activities.misreads.get(&queue.id, self.clock.wall_at(now)),
            schedules,
            schedules_waiting,
            stuck_sets: self.stuck_sets.count(queue),
            handler_backlogs: self.handler_backlogs(queue, now),
            group_count: queue.groups().len() as u64,
            oldest_wait_ms: self.oldest_wait_ms(queue, now),
            is_paused: queue.usual_rules().pause().holds(now),
            ..QueueStats::default()
        };
        if queue.schemas().active().is_some_and(|active| active.reply_type.is_some()) {
            stats.misreads.extend(self.deps.calls.misreads_of(&queue.name));
        }
        stats.records_evicted_lately = stats.activity.records_evicted.if_recent(now);
        if stats.activity.history_evicted.if_recent(now) > 0 {
            let oldest = queue.messages().get(queue.first_seq());
            stats.shortened_history_ms = Some(oldest.map_or(0, |it| now.saturating_sub(it.at)));
        }
        stats.unmatched_lately = stats.activity.unmatched_dropped.if_recent(now);
        stats.unevaluated_lately = stats.activity.unevaluated.if_recent(now);
        stats.mostly_expired = stats.activity.mostly_expired(now);
        let held_back = queue.held_back().messages;
        if held_back > 0 && self.dispatch.lack_of_room(self.state, queue).is_some() {
            stats.held_back = held_back;
        }

        let largest_lag = self.add_group_stats(&mut stats, queue, now, groups, routers);
        if queue.groups().is_empty() {
            // The first group will find all messages ready. A stream keeps messages by design, so
            // they do not count as unclaimed.
            stats.ready = queue.messages().count();
            stats.unclaimed = if is_stream || stats.is_paused { 0 } else { stats.ready };
        }

        stats.backlog = if is_stream { largest_lag } else { stats.depth };
        if stats.holds_dead_letters() {
            let first = queue.messages().first_since(now.saturating_sub(LATELY_MS));
            stats.arrived_lately =
                first.map_or(0, |first| queue.next_seq() - first).min(stats.depth);
        }

        if stats.schema_version != 0 && stats.has_no_messages() {
            let left = self.clients.last_responder(queue.id);
            stats.is_template = queue.options.is_copied && left.is_none();
            stats.awaits_responder =
                left.is_some_and(|(_, at)| now < at.max(self.dispatch.began_at()) + GRACE_MS);
        }

        self.add_schedule_delays(&mut stats, queue, now);
        stats
    }

    /// Adds the totals of a queue's groups, and lists each group if `list_groups` is set. Returns
    /// the largest backlog of a group.
    fn add_group_stats(
        &self,
        stats: &mut QueueStats,
        queue: &Queue,
        now: Millis,
        list_groups: bool,
        routers: &mut RouterFailures,
    ) -> u64 {
        let mut largest_lag = 0;
        for group in queue.groups().values() {
            let of_group = self.group_stats(queue, group, now);
            stats.lag += of_group.lag;
            stats.skipped += of_group.skipped.unwrap_or(0);
            let gap = of_group.skipped.and_then(|_| self.recent_gap(queue, group, now));
            let has_recent_loss = gap.as_ref().is_some_and(|gap| gap.is_recent_loss);
            stats.gaps.extend(gap);
            stats.has_filters |= of_group.filtered.is_some();
            if of_group.filtered.is_some() {
                stats
                    .starved_groups
                    .extend(self.starvation(queue, group, now).map(|it| (group.id, it.rejected)));
            }
            stats.in_flight += of_group.in_flight;
            stats.backing_off += of_group.backing_off;
            stats.blocked_keys += of_group.blocked_keys;
            stats.consumers += of_group.consumers;
            stats.settlements += of_group.settlements;
            stats.settlement_ms += of_group.settlement_ms;
            stats.handler_ms += of_group.handler_ms;
            stats.symptoms.extend(
                self.dispatch
                    .symptoms(queue, group, now)
                    .into_iter()
                    .map(|symptom| (group.id, symptom)),
            );
            let failures = self.add_failures(stats, queue, group, now, routers);
            stats.behind_ms = stats.behind_ms.max(of_group.behind_ms());
            stats.paused_groups += u64::from(of_group.is_paused);
            stats.limited_groups += u64::from(of_group.is_at_limit);
            let busy = of_group.in_flight
                + of_group.backing_off
                + self.dispatch.waiting_for_keys(queue, group);

            // With several groups, report the one that is furthest behind.
            stats.ready = stats.ready.max(of_group.lag.saturating_sub(busy));
            largest_lag = largest_lag.max(of_group.lag);
            if list_groups {
                stats.groups.push(GroupStats {
                    name: group.name.clone(),
                    failures,
                    has_recent_loss,
                    ..of_group
                });
            }
        }

        stats.groups.sort_by(|a, b| a.name.cmp(&b.name));
        largest_lag
    }

    /// Adds the worst problem with a group's failed messages, and returns its kind.
    fn add_failures(
        &self,
        stats: &mut QueueStats,
        queue: &Queue,
        group: &Group,
        now: Millis,
        routers: &mut RouterFailures,
    ) -> Option<Failures> {
        let mut of_router = || routers.of(self, queue, group, now);
        match self.recent_outcomes.failures(queue, group, now) {
            Some(failing) if failing.is_outage || of_router().is_outage => {
                stats.failing_groups.push(FailingGroup { is_outage: true, ..failing });
                Some(Failures::Outage)
            }
            _ => {
                // These symptoms show the error already.
                let is_reported = stats
                    .symptoms
                    .iter()
                    .rev()
                    .take_while(|(of, _)| *of == group.id)
                    .any(|(_, symptom)| symptom.kind.is_failure());
                if !is_reported {
                    let failing = self.recent_outcomes.unbroken_failures(queue, group, now);
                    stats.failing_groups.extend(failing);
                }

                let waits = self.long_waits(queue, group, now);
                if waits == 0 || (waits < FAILING_MIN && of_router().long_waits < FAILING_MIN) {
                    return None;
                }
                stats.long_backoffs.push(self.long_backoff(group));
                Some(Failures::LongBackoff)
            }
        }
    }

    /// Returns the messages that a group has missed, unless its last gap is old and behind it.
    pub(in crate::shard) fn recent_gap(
        &self,
        queue: &Queue,
        group: &Group,
        now: Millis,
    ) -> Option<GroupGap> {
        let gaps = self.dispatch.group_stats(GroupKey { queue: queue.id, group: group.id }).gaps;
        let last_at = gaps.last_at?;
        if group.skipped() == 0 && now >= last_at + GAP_REPORTED_MS {
            return None;
        }
        Some(GroupGap {
            id: group.id,
            is_recent_loss: gaps.skipped > 0
                && gaps.lost_at.is_some_and(|at| now < at + Occurrences::RECENT_MS),
            group: group.name.clone(),
            skipped: gaps.inherited + gaps.skipped,
            last_ms: (gaps.skipped > 0).then(|| self.clock.wall_at(last_at)),
        })
    }

    /// Adds how far a queue's schedules are overdue, or ahead of a clock that was set back.
    fn add_schedule_delays(&self, stats: &mut QueueStats, queue: &Queue, now: Millis) {
        if stats.schedules_waiting > 0 {
            let due = overdue_schedule(self.state, self.agenda, queue.id);
            stats.schedule_overdue_ms =
                due.map_or(0, |(due, ..)| self.clock.wall_at(now).saturating_sub(due));
        }

        for (ahead_ms, key) in schedules_ahead(self.state, queue.id, self.clock.wall_at(now)) {
            stats.schedule_ahead_ms = stats.schedule_ahead_ms.max(ahead_ms);
            stats.schedules_waiting += u64::from(self.agenda.waiting(key).is_none());
        }
    }

    /// Returns the wait time of the oldest message that some group has not received, or `None` if
    /// none waits. Without groups, a queue's messages wait for the first group, and a stream's do
    /// not wait.
    pub(in crate::shard) fn oldest_wait_ms(&self, queue: &Queue, now: Millis) -> Option<u64> {
        let since = match queue.groups().is_empty() && queue.options.mode != Mode::Stream {
            true => queue.messages().get(queue.first_seq()).map(|facts| facts.at),
            false => queue
                .groups()
                .values()
                .filter_map(|group| self.dispatch.waiting_since(queue, group))
                .min(),
        };
        since.map(|since| now.saturating_sub(since))
    }

    /// Returns the trial of a changed filter that keeps all messages from a group's consumers.
    pub(super) fn starvation(&self, queue: &Queue, group: &Group, now: Millis) -> Option<Trial> {
        let key = GroupKey { queue: queue.id, group: group.id };
        let has_consumers = || {
            self.dispatch.group_stats(key).consumers > 0
                || self.dispatch.last_consumer(key).is_some()
        };
        self.filters.groups.trials.failed(key, now).filter(|_| has_consumers())
    }

    /// Computes a group's statistics, without its name, its failures and its losses.
    fn group_stats(&self, queue: &Queue, group: &Group, now: Millis) -> GroupStats {
        let is_paused = queue.rules(group).pause().holds(now);
        let stats = self.dispatch.group_stats(GroupKey { queue: queue.id, group: group.id });
        let waiting_since = self.dispatch.waiting_since(queue, group);
        GroupStats {
            name: String::new(),
            ack_floor: group.ack_floor(),
            lag: queue.lag(group),
            in_flight: stats.in_flight,
            backing_off: stats.backing_off,
            blocked_keys: stats.blocked_keys,
            consumers: stats.consumers.into(),
            waiting_ms: waiting_since.map_or(0, |since| now.saturating_sub(since)),
            is_paused,
            is_at_limit: !is_paused && self.dispatch.is_at_limit(queue, group, now),
            failures: None,
            has_recent_loss: false,
            limits: queue.rules(group).limits(),
            settlements: stats.settlements,
            settlement_ms: stats.settlement_ms,
            handler_ms: stats.handler_ms,
            filtered: group.filter().map(|filter| filter.filtered),
            skipped: (queue.options.mode == Mode::Stream).then_some(stats.gaps.skipped),
        }
    }
}

/// Returns how full a queue is, as a fraction of the limit that it is closest to.
fn fill(queue: &Queue) -> f64 {
    let of = |value: u64, limit: u64| {
        if limit == 0 { 0.0 } else { approximately(value) / approximately(limit) }
    };
    let counted = queue.counted();
    of(counted.messages, queue.options.max_messages).max(of(counted.bytes, queue.options.max_bytes))
}

#[expect(clippy::cast_precision_loss, reason = "a ratio for people needs no 64 bits")]
fn approximately(value: u64) -> f64 {
    value as f64
}
