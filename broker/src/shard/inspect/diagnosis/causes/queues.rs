//! Describes the problems of a whole queue: refusals, dead letters, a pause, a size limit, no
//! group, no responder, and an overdue schedule.

use std::sync::Arc;

use qwerq_core::controls::Pause;
use qwerq_core::dispatch::Reason;
use qwerq_core::stored::Fields;
use qwerq_core::{Limit, Obstacle, Queue, QueueId, Space};
use qwerq_proto::error_kind::Tally;
use qwerq_proto::wire;

use super::arrival;
use super::groups::UNDONE;
use crate::dead_letter::{REASON, SOURCE_QUEUE};
use crate::problems::{Problem, Report, describe_publishers, remedy};
use crate::quantity::{age, bytes, count, counted};
use crate::shard::Fault;
use crate::shard::inspect::{Reader, View};
use crate::shard::schedules::{overdue_schedule, schedules_ahead};

/// How many of the newest dead letters are read to find their most frequent error.
const SAMPLE_MAX: u64 = 50;

/// The maximum bytes of dead letters to read. The first one is always read, whatever its size.
const SAMPLE_BYTES_MAX: u64 = 256 << 10;

impl View<'_> {
    pub(super) fn publishers(&self, report: &mut Report, queue: &Queue, problem: Problem) {
        let mut refusals = self.deps.metrics.refusals_of(&queue.name);
        self.plain_screen(&queue.name).refusals(Some(queue), &mut refusals);
        let raise = raise_limit(queue);
        describe_publishers(
            report,
            problem,
            (&self.queue_stats(queue, true), &refusals),
            Some(raise),
            self.clock.wall(),
        );
    }

    pub(super) fn no_responder(&self, report: &mut Report, queue: &Queue) {
        match self.clients.last_responder(queue.id) {
            Some((client, left)) => {
                report
                    .text(" has had no responder for ")
                    .highlight(age(self.ago_ms(left)))
                    .end_title(": ");
                report
                    .text("its calls fail. The last responder was ")
                    .client(client)
                    .text("; start it again.")
                    .since(self.clock.wall_at(left))
            }
            None => report
                .text(" has ")
                .highlight("no responder")
                .end_title(": ")
                .text("its calls fail. Start one."),
        };
        report.remedy(remedy::of_queue("schema-clients", "Show its clients", &queue.name));
    }

    pub(super) fn paused(&self, report: &mut Report, queue: &Queue) {
        let now = self.clock.now();
        let mut groups =
            queue.groups().values().filter(|group| queue.rules(group).pause().holds(now));
        let group = groups.next().filter(|_| !queue.usual_rules().pause().holds(now));
        let (pause, waiting, oldest) = match group {
            Some(group) => {
                report
                    .in_group(&group.name, true)
                    .remedy(remedy::resume_group(&queue.name, &group.name));
                (queue.rules(group).pause(), queue.lag(group), arrival(queue, group.ack_floor()))
            }
            None => {
                report.remedy(remedy::of_queue("queue-resume", "Resume", &queue.name));
                let floor =
                    queue.groups().values().map(qwerq_core::Group::ack_floor).min().unwrap_or(0);
                let waiting = queue
                    .groups()
                    .values()
                    .map(|group| queue.lag(group))
                    .max()
                    .unwrap_or(queue.messages().count());
                (queue.usual_rules().pause(), waiting, arrival(queue, floor))
            }
        };
        report.text(" is ").highlight("paused");
        if pause != Pause::UNTIL_RESUMED {
            report.text(format!(" for another {}", age(pause.0.saturating_sub(now))));
        }

        // The time of the pause is not stored, so report how long messages have been waiting.
        if let Some(oldest) = oldest.filter(|_| waiting > 0) {
            report.end_title(": ").text(format!(
                "{}, the oldest for {}",
                counted(waiting, "message is waiting", "messages are waiting"),
                age(self.ago_ms(oldest))
            ));
            report.since(self.clock.wall_at(oldest));
        }

        report.text(".");
        if let Some(group) = group.filter(|group| queue.is_undone(&group.name)) {
            report
                .text(format!(" {UNDONE}"))
                .remedy(remedy::delete_group(&queue.name, &group.name));
        }
        if let others @ 1.. = group.map_or(0, |_| groups.count() as u64) {
            report.text(format!(
                " {} also paused.",
                counted(others, "other group is", "other groups are")
            ));
        }
    }

    pub(super) fn near_full(&self, report: &mut Report, queue: &Queue, percent: u64) {
        report.text(" is ").highlight(if percent >= 100 {
            "full".to_owned()
        } else {
            format!("{percent}% full")
        });
        let limit = nearest_limit(queue);
        let is_stream = queue.options.evicts_settled();
        let held = queue.counted();
        let value = limit.value(&queue.options);
        let (amount, max) = match limit {
            Limit::Bytes => (bytes(held.bytes), bytes(value)),
            Limit::Messages => (counted(held.messages, "message", "messages"), count(value)),
        };
        let unsettled = if is_stream { " unsettled" } else { "" };
        report
            .end_title(": ")
            .text(format!("it has {amount}{unsettled}, and refuses publishes at {max}."));

        match queue.largest_share(limit) {
            Obstacle::Group(name) if is_stream => {
                report.text(format!(" The slowest group is {name}")).detail("group", &name);
                let floor = queue.group(&name).map_or(0, qwerq_core::Group::ack_floor);
                if let Some(oldest) = arrival(queue, floor) {
                    let oldest = age(self.ago_ms(oldest));
                    report.text(format!(", whose oldest message is {oldest} old"));
                }
                report.text(".");
            }
            Obstacle::Delayed => {
                report.text(" Delayed messages take most of it.");
            }
            Obstacle::HeldBack => {
                report.text(" Messages that match no group take most of it.");
            }
            _ => {
                if let Some(oldest) = arrival(queue, 0).filter(|_| !is_stream) {
                    let oldest = age(self.ago_ms(oldest));
                    report.text(format!(" The oldest message is {oldest} old."));
                }
            }
        }

        if let Some(newest) =
            arrival(queue, queue.next_seq().saturating_sub(1)).filter(|_| percent >= 100)
        {
            report.since(self.clock.wall_at(newest));
        }

        report.remedy(raise_limit(queue)).remedy(remedy::of_queue(
            "explain",
            "Explain",
            &queue.name,
        ));
    }

    pub(super) fn never_consumed(&self, report: &mut Report, queue: &Queue, waiting: u64) {
        report
            .text(" has no consumer group")
            .end_title(": ")
            .highlight(counted(waiting, "message is waiting", "messages are waiting"))
            .detail("waiting", waiting);
        if let Some(oldest) = arrival(queue, 0) {
            report.text(format!(
                "{} for {}",
                if waiting == 1 { "" } else { ", the oldest" },
                age(self.ago_ms(oldest))
            ));
            report.since(self.clock.wall_at(oldest));
        }

        report.text(". Start a consumer, or check the name of the queue in its publishers.");
        report.remedy(remedy::peek(&queue.name)).remedy(remedy::of_queue(
            "schema-clients",
            "Show its clients",
            &queue.name,
        ));
    }

    pub(super) fn schedule_waits(&self, report: &mut Report, queue: &Queue, overdue_ms: u64) {
        report.text(" has a schedule that is ").highlight(format!("{} overdue", age(overdue_ms)));
        match overdue_schedule(self.state, self.agenda, queue.id) {
            Some((due, key, schedule)) => {
                report.end_title(": ").name(&key.1).text(format!(
                    " is waiting because {}.",
                    self.describe_schedule(key, schedule).cause_text
                ));
                report
                    .since(due)
                    .detail("schedule", &key.1)
                    .remedy(remedy::schedule(&queue.name, &key.1))
            }
            None => report.text(".").remedy(remedy::of_queue(
                "schedule-list",
                "Show the schedules",
                &queue.name,
            )),
        };
    }

    pub(super) fn clock_set_back(&self, report: &mut Report, queue: &Queue, ahead_ms: u64) {
        let ahead = || schedules_ahead(self.state, queue.id, self.clock.wall());
        report
            .text(" has a schedule that ")
            .highlight(format!("is suspended for {}", age(ahead_ms)))
            .end_title(": ")
            .text("the clock was set back");
        if let Some((_, key)) = ahead().max_by_key(|(ahead_ms, _)| *ahead_ms) {
            report
                .text(", and ")
                .name(&key.1)
                .text(" is waiting for it to catch up")
                .detail("schedule", &key.1);
        }

        report.text(".");
        if let others @ 1.. = (ahead().count() as u64).saturating_sub(1) {
            report.text(format!(
                " {} also suspended.",
                counted(others, "other schedule is", "other schedules are")
            ));
        }

        report.text(
            " If the clock is now correct, restart the schedules. They may then repeat a run.",
        );
        report.remedy(remedy::update_schedules()).remedy(remedy::of_queue(
            "schedule-list",
            "Show the schedules",
            &queue.name,
        ));
    }
}

impl Reader<'_> {
    pub(super) fn stored_dead_letters(
        &mut self,
        report: &mut Report,
        id: QueueId,
        stored: u64,
    ) -> Result<(), Fault> {
        let queue = self.view.affected_queue(id);
        let own =
            self.view.state.queue_named(&queue.dlq_name()).filter(|own| own.stored_messages() > 0);
        // The name by which `qwer-q dlq` finds them.
        let name = match own {
            Some(own) if !queue.options.dead_letter_queue.is_empty() => own.name.clone(),
            Some(_) => queue.name.clone(),
            None => self.source_of_oldest(id)?,
        };
        report
            .text(" has ")
            .highlight(counted(stored, "dead letter", "dead letters"))
            .detail("dead_letters", stored);
        let queue = self.view.affected_queue(id);
        let dlq = self
            .view
            .state
            .queue_named(&queue.dlq_name())
            .filter(|own| own.stored_messages() > 0)
            .or(Some(queue));
        let mut errors = Vec::new();
        let mut replaying = None;
        if let Some((dlq, oldest)) = dlq.and_then(|dlq| Some((dlq.id, arrival(dlq, 0)?))) {
            report.text(format!(
                "{} {} old",
                if stored == 1 { "," } else { ", the first" },
                age(self.view.ago_ms(oldest))
            ));
            report.since(self.view.clock.wall_at(oldest));
            errors = self.newest_errors(dlq)?;
            replaying = self.group_that_replays(dlq)?;
        }

        most_frequent_error(report, &errors, stored);
        report.text(".").remedy(remedy::dead_letters_by_error(&name));
        match replaying {
            Some(group) => {
                report.text(" A seek of the group ").name(&group).text(
                    " has replayed messages that have dead letters, so a redrive could deliver \
                     them twice. Purge those instead.",
                );
            }
            None => suggest_redrive(report, &name, &errors),
        }
        Ok(())
    }

    /// Returns the source queue of the oldest message in a named dead letter queue. If that message
    /// is not a dead letter, returns the first queue that uses this one.
    fn source_of_oldest(&mut self, id: QueueId) -> Result<Arc<str>, Fault> {
        let queue = self.view.affected_queue(id);
        let first =
            self.view.state.dead_letter_sources(&queue.name).next().unwrap_or(queue).name.clone();
        let Some(seq) = queue.messages().next_at(0) else { return Ok(first) };
        let source = self.read_message((id, Space::Live), seq, |stored| {
            Fields::of(stored).header(SOURCE_QUEUE).map(Arc::from)
        })?;
        Ok(source.flatten().unwrap_or(first))
    }

    /// The kinds of errors among the newest dead letters, the most frequent first.
    pub(super) fn newest_errors(
        &mut self,
        id: QueueId,
    ) -> Result<Vec<wire::DeadLetterKind>, Fault> {
        let dlq = self.view.affected_queue(id);
        let messages = dlq.messages();
        // If the newest dead letters were redriven or purged, sample the oldest ones.
        let first = messages
            .next_at(dlq.next_seq().saturating_sub(SAMPLE_MAX))
            .filter(|_| messages.count() > SAMPLE_MAX);
        let seqs = std::iter::successors(first.or_else(|| messages.next_at(0)), |seq| {
            messages.next_at(seq + 1)
        });
        let seqs: Vec<_> = seqs.zip(0..SAMPLE_MAX).map(|(seq, _)| seq).collect();
        let screen = self.view.plain_screen(&dlq.name);
        let mut errors = Tally::default();
        let mut read_bytes = 0;
        for seq in seqs.into_iter().rev() {
            self.read_message((id, Space::Live), seq, |stored| {
                read_bytes += stored.len() as u64;
                let letter = Fields::of(stored);
                let reason = letter.header(REASON).unwrap_or_default().to_owned();
                let example = screen.error_of(&dlq.name, letter, letter.payload().0);
                let error = example.clone();
                errors.add(wire::DeadLetterKind {
                    reason,
                    error,
                    example,
                    count: 1,
                    first_ms: seq,
                    last_ms: seq,
                });
            })?;
            if read_bytes >= SAMPLE_BYTES_MAX {
                break;
            }
        }
        Ok(errors.finish().0)
    }
}

/// Describes the first of `errors`, which are a sample of the `stored` dead letters.
fn most_frequent_error(report: &mut Report, errors: &[wire::DeadLetterKind], stored: u64) {
    let Some(kind) = errors.first() else { return };
    let read: u64 = errors.iter().map(|kind| kind.count).sum();
    let times = count(kind.count);
    match (read == stored, kind.count == read) {
        (true, true) => report.end_title(": "),
        (true, false) => report.end_title(". ").text(format!("{times} failed with ")),
        (false, _) => {
            report.end_title(". ").text(format!("{times} of the last {} failed with ", count(read)))
        }
    };

    // Errors of one kind may differ in their values, such as the customer, and in later lines.
    if kind.count > 1 && kind.error != kind.example {
        report.text("errors such as ");
    }
    match kind.reason.as_str() {
        _ if kind.example.is_empty() => report.quote(&kind.reason),
        "rejected" | "max-deliveries" => report.quote(&kind.example),
        _ => report.text("\"").error(&kind.example).text("\""),
    };
}

/// Suggests a redrive that leaves out incompatible dead letters, which would only come back.
fn suggest_redrive(report: &mut Report, queue: &str, errors: &[wire::DeadLetterKind]) {
    let incompatible = Reason::Incompatible.word();
    if errors.iter().all(|kind| kind.reason != incompatible) {
        report.remedy(remedy::redrive(queue));
        return;
    }

    report.text(
        " Convert the incompatible ones to the consumer's contract version, because a redrive \
         would dead-letter them again; see docs/guides/changing-contracts.md.",
    );
    if let Some(other) = errors.iter().find(|kind| kind.reason != incompatible) {
        report.remedy(remedy::redrive_reason(queue, &other.reason));
    }
}

/// Returns the remedy for a full queue. A limit that was lowered can be far below the backlog.
pub(super) fn raise_limit(queue: &Queue) -> wire::Remedy {
    let limit = nearest_limit(queue);
    let used = limit.of(queue.counted());
    remedy::raise(&queue.name, limit.option(), limit.value(&queue.options).max(used))
}

/// Returns the size limit that the queue is closest to.
fn nearest_limit(queue: &Queue) -> Limit {
    let share = |limit: Limit| {
        let used = u128::from(limit.of(queue.counted()));
        (used * 10_000).checked_div(limit.value(&queue.options).into()).unwrap_or(0)
    };
    if share(Limit::Bytes) > share(Limit::Messages) { Limit::Bytes } else { Limit::Messages }
}
