//! Describes a group in which every message fails. `monitoring/failure_streaks/` detects it.

use std::collections::HashMap;

use qwerq_core::Queue;
use qwerq_core::dispatch::GroupKey;
use qwerq_proto::error_kind::ErrorKind;
use qwerq_proto::wire;

use super::groups::describe_ending;
use crate::metrics::FailingGroup;
use crate::problems::{Report, remedy};
use crate::quantity::{age, count};
use crate::shard::inspect::View;
use crate::shard::monitoring::failure_streaks::{Streak, is_failing};

/// The maximum number of messages that are counted, which takes about a millisecond.
const COUNTED_MAX: usize = 100_000;

impl<'a> View<'a> {
    /// Describes the problem. Returns `None` if it has ended meanwhile.
    pub(super) fn all_failing(
        &self,
        report: &mut Report,
        queue: &Queue,
        failing: FailingGroup,
    ) -> Option<()> {
        let group = queue.groups().get(&failing.group)?;
        let key = GroupKey { queue: queue.id, group: group.id };
        let failure = self.typical_failure(key, self.failure_streaks.of(key)?);
        let attempts = group.attempts().values().take(COUNTED_MAX);
        let messages = attempts.filter(|attempt| is_failing(attempt)).count() as u64;
        let bound = if group.attempts().len() > COUNTED_MAX { "at least " } else { "" };

        report
            .in_group(&group.name, queue.groups().len() > 1)
            .since(self.clock.wall_at(failing.since))
            .text(" has been failing all its messages for ")
            .highlight(age(failing.age_ms))
            .end_title(": ")
            .text(format!(
                "{bound}{} are being retried. A typical attempt failed in ",
                count(messages)
            ))
            .detail("failing", messages)
            .client(&failure.consumer);
        describe_ending(report, failure);
        report
            .text(". Deploy a fix, and then retry them all.")
            .remedy(remedy::retrying_by_error(&queue.name, &group.name))
            .remedy(remedy::retry_all(&queue.name, &group.name));
        Some(())
    }

    /// Returns the latest failure with the most frequent kind of error, so that one unrelated bad
    /// message does not hide the cause.
    fn typical_failure(&self, key: GroupKey, streak: &'a Streak) -> &'a wire::FailedAttempt {
        let mut counts: HashMap<_, usize> = HashMap::new();
        let mut typical = (0, &streak.last);
        for failure in streak.seqs.iter().filter_map(|seq| self.failed_attempts.last_of(key, *seq))
        {
            let kind = (&failure.how, ErrorKind::of(&failure.error).into_shape());
            let count = counts.entry(kind).or_default();
            *count += 1;
            if *count >= typical.0 {
                typical = (*count, failure);
            }
        }
        typical.1
    }
}
