//! Describes the problems with a group's failed messages as a whole: most of them fail, or they
//! wait in a long backoff. `monitoring/recent_outcomes/` detects the first.

use std::collections::HashMap;

use qwerq_core::dispatch::{GroupKey, LATE_MS};
use qwerq_core::{Attempt, Group, Millis, Queue, Seq};
use qwerq_proto::error_kind::ErrorKind;
use qwerq_proto::wire;

use super::groups::describe_ending;
use crate::metrics::{FailingGroup, LongBackoff};
use crate::problems::{Report, remedy};
use crate::quantity::{age, count, counted};
use crate::shard::inspect::View;
use crate::shard::monitoring::recent_outcomes::{FAILING_MIN, Outcomes, is_failing};

/// The maximum number of messages that are counted, which takes less than a millisecond.
const COUNTED_MAX: usize = 100_000;

/// The maximum number of long waits that are examined for their cause.
const EXAMINED_MAX: usize = 1_000;

/// The number of recent failures from which the typical one is chosen.
const COMPARED_MAX: usize = 64;

impl<'a> View<'a> {
    /// Describes `all-failing`. Returns `None` if it has ended meanwhile.
    pub(super) fn most_fail(
        &self,
        report: &mut Report,
        queue: &Queue,
        failing: FailingGroup,
    ) -> Option<()> {
        let group = queue.groups().get(&failing.group)?;
        let key = GroupKey { queue: queue.id, group: group.id };
        let failure = self.typical_failure(key, self.recent_outcomes.of(key)?);
        let attempts = group.attempts().values().take(COUNTED_MAX);
        let retried = attempts.filter(|attempt| is_failing(attempt)).count() as u64;
        let condition = if failing.is_outage {
            " has been failing most of its messages for "
        } else {
            " has had only failures for "
        };

        report
            .in_group(&group.name, queue.groups().len() > 1)
            .since(self.clock.wall_at(failing.since))
            .text(condition)
            .highlight(age(failing.age_ms))
            .end_title(": ")
            .text(fates(failing, retried, group.attempts().len() > COUNTED_MAX))
            .text(". A typical attempt failed in ")
            .detail("failing", retried)
            .detail("dropped", failing.dropped)
            .detail("expired", failing.expired)
            .client(&failure.consumer);
        describe_ending(report, failure);

        if retried > 0 {
            report
                .text(". Deploy a fix, and then retry them all.")
                .remedy(remedy::retrying_by_error(&queue.name, &group.name))
                .remedy(remedy::retry_all(&queue.name, &group.name));
        } else {
            report.text(". Deploy a fix.");
        }
        if failing.dropped > 0 {
            report.remedy(remedy::keep_as_dead_letters(&queue.name, "on_failure"));
        }
        if failing.expired > 0 {
            report.remedy(remedy::keep_as_dead_letters(&queue.name, "on_expiry"));
        }
        Some(())
    }

    /// Returns the latest failure with the most frequent kind of error, so that one unrelated bad
    /// message does not hide the cause.
    fn typical_failure(&self, key: GroupKey, outcomes: &'a Outcomes) -> &'a wire::FailedAttempt {
        let mut counts: HashMap<_, (usize, &wire::FailedAttempt)> = HashMap::new();
        let mut typical = (0, &outcomes.last);
        let recent = outcomes.sample().take(COMPARED_MAX);
        for failure in recent.filter_map(|seq| self.failed_attempts.last_of(key, seq)) {
            let kind = (&failure.how, ErrorKind::of(&failure.error).key());
            let (count, latest) = counts.entry(kind).or_insert((0, failure));
            *count += 1;
            if *count > typical.0 {
                typical = (*count, *latest);
            }
        }
        typical.1
    }

    /// Counts the failed messages that have a long backoff left, up to `FAILING_MIN`. A paused
    /// group has none.
    pub(in crate::shard) fn long_waits(&self, queue: &Queue, group: &Group, now: Millis) -> u64 {
        if queue.rules(group).pause().holds(now) {
            return 0;
        }
        let waits = due_after(group, now + LATE_MS).take(EXAMINED_MAX);
        let backoffs = waits.filter(|(seq, it)| self.is_backoff(queue, group, **seq, it));
        backoffs.take(usize::try_from(FAILING_MIN).expect("it is small")).count() as u64
    }

    /// Counts all failed messages of a group that are in backoff.
    pub(in crate::shard) fn long_backoff(&self, group: &Group) -> LongBackoff {
        LongBackoff {
            group: group.id,
            waiting: due_after(group, self.clock.now()).count() as u64,
            is_partial: group.attempts().len() > COUNTED_MAX,
        }
    }

    /// Whether the broker has set the wait of a message, and not its handler. A restart loses that
    /// fact, but the broker never waits longer than the group's backoff.
    pub(in crate::shard) fn is_backoff(
        &self,
        queue: &Queue,
        group: &Group,
        seq: Seq,
        attempt: &Attempt,
    ) -> bool {
        let key = GroupKey { queue: queue.id, group: group.id };
        self.failed_attempts.was_unexpected(key, seq).unwrap_or_else(|| {
            attempt.not_before <= self.clock.now() + queue.rules(group).backoff_ms(attempt.ended, 0)
        })
    }
}

/// Describes `long-backoff`. Returns `None` if the group was deleted meanwhile.
pub(super) fn describe_backoff(
    report: &mut Report,
    queue: &Queue,
    backoff: LongBackoff,
) -> Option<()> {
    let group = queue.groups().get(&backoff.group)?;
    report
        .in_group(&group.name, queue.groups().len() > 1)
        .text(if backoff.is_partial { " has at least " } else { " has " })
        .highlight(counted(backoff.waiting, "failed message", "failed messages"))
        .text(" in backoff")
        .end_title(": ")
        .text("some have more than a minute to wait. If the cause is fixed, retry them all.")
        .detail("waiting", backoff.waiting)
        .remedy(remedy::retry_all(&queue.name, &group.name))
        .remedy(remedy::retrying_by_error(&queue.name, &group.name));
    Some(())
}

/// Returns the failed messages whose next attempt is due after `time`.
fn due_after(group: &Group, time: Millis) -> impl Iterator<Item = (&Seq, &Attempt)> {
    let attempts = group.attempts().iter().take(COUNTED_MAX);
    attempts.filter(move |(_, attempt)| is_failing(attempt) && attempt.not_before > time)
}

/// Lists what became of the failed messages, as in `12 are being retried, and 3 were just dropped`.
fn fates(failing: FailingGroup, retried: u64, is_partial: bool) -> String {
    let bound = if is_partial { "at least " } else { "" };
    let fates = [
        (bound, retried, ["is being retried", "are being retried"]),
        ("", failing.dropped, ["was just dropped", "were just dropped"]),
        ("", failing.expired, ["has just expired", "have just expired"]),
        ("", failing.evicted, ["was just deleted by a limit", "were just deleted by a limit"]),
    ];
    let given = fates.into_iter().filter(|(_, messages, _)| *messages > 0);
    let parts = given.map(|(bound, messages, [one, many])| {
        format!("{bound}{} {}", count(messages), if messages == 1 { one } else { many })
    });
    parts.collect::<Vec<_>>().join(", and ")
}
