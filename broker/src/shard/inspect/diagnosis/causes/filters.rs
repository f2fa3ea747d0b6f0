//! Explains problems with filters: messages that match no group, a filter that matches no message,
//! and messages that a filter cannot evaluate.

use qwerq_core::dispatch::{GroupKey, NoRoom};
use qwerq_core::options::OnUnmatched;
use qwerq_core::{GroupId, Queue};

use super::queues::raise_limit;
use crate::problems::{Report, remedy};
use crate::quantity::{age, counted};
use crate::shard::filters::matcher::Matcher;
use crate::shard::inspect::View;
use crate::shard::inspect::controls::expression_of;

impl View<'_> {
    pub(super) fn unmatched(&self, report: &mut Report, queue: &Queue) {
        let dropped = self.queue_stats(queue, true).activity.unmatched_dropped;
        report.since(self.clock.wall_at(dropped.first_at)).detail("unmatched", dropped.count);
        report.text(" has dropped ").highlight(counted(dropped.count, "message", "messages"));
        report.end_title(": ").text(format!(
            "no group's filter matched. Last seen {} ago.",
            age(self.ago_ms(dropped.last_at))
        ));
        match queue.options.on_unmatched {
            OnUnmatched::Drop => {
                report.remedy(remedy::keep_as_dead_letters(&queue.name, "on_unmatched"))
            }
            OnUnmatched::Dlq => report.text(" Such messages are now dead-lettered."),
        };
        report.remedy(remedy::filters(&queue.name));
    }

    /// Returns `None` if the filter has matched a message meanwhile, or its group is gone.
    pub(super) fn starved(&self, report: &mut Report, queue: &Queue, group: GroupId) -> Option<()> {
        let group = queue.groups().get(&group)?;
        let trial = self.starvation(queue, group, self.clock.now())?;
        report.since(self.clock.wall_at(trial.began)).detail("rejected", trial.rejected);
        report.in_group(&group.name, true).text(" gets nothing since its filter was changed");
        report.end_title(": ").text("the filter has matched none of ");
        report.highlight(counted(trial.rejected, "message", "messages"));
        report.text(". Check it for a typing error.").remedy(remedy::filters(&queue.name));
        Some(())
    }

    pub(super) fn held_back(&self, report: &mut Report, queue: &Queue, messages: u64) {
        report
            .text(" holds back ")
            .highlight(counted(messages, "unmatched message", "unmatched messages"))
            .detail("held_back", messages)
            .end_title(": ")
            .remedy(remedy::filters(&queue.name));
        let lack = self.dispatch.lack_of_room(self.state, queue);
        let advice = match self.state.dead_letter_queue(queue) {
            Some(target) if lack == Some(NoRoom::DeadLetterQueue) => {
                report.name(&target.name).text(" is over its limit");
                report.detail("dead_letter_queue", &target.name).remedy(raise_limit(target));
                "purge or consume the dead letters, or raise that limit"
            }
            _ => {
                report.text("the disk is nearly full");
                "or free disk space"
            }
        };
        report.text(format!(
            ", so they cannot become dead letters. They count toward the limits of this queue, which \
             refuses publishes when it is full. Correct the filters, {advice}."
        ));
    }

    pub(super) fn unevaluated(&self, report: &mut Report, queue: &Queue) {
        let all = self.queue_stats(queue, true).activity.unevaluated;
        report.since(self.clock.wall_at(all.first_at)).detail("unevaluated", all.count);
        let problems = queue.groups().values().map(|group| {
            (self.filters.groups.problem(GroupKey { queue: queue.id, group: group.id }), group)
        });
        let worst =
            problems.filter(|((count, _), _)| *count > 0).max_by_key(|((count, _), _)| *count);
        let Some(((count, error), group)) = worst else {
            report
                .text(" had filters that could not evaluate ")
                .highlight(counted(all.count, "message", "messages"));
            report
                .end_title(". ")
                .text("The messages were not delivered, and those filters have since been changed.")
                .remedy(remedy::filters(&queue.name));
            return;
        };

        report
            .in_group(&group.name, true)
            .text(" does not get messages that its filter cannot evaluate")
            .end_title(": ");
        report.highlight(counted(count, "message", "messages")).text(" so far.");
        let matcher = error
            .is_none()
            .then(|| {
                Matcher::new(&self.deps.registry, &queue.name, expression_of(Some(group))).ok()
            })
            .flatten();
        if let Some(why) = error
            .map(|error| &error.message)
            .or(matcher.as_ref().and_then(|matcher| matcher.warnings().first()))
        {
            report.text(" Possible cause: ").error(why).text(".");
        }
        if error.is_none() && !queue.is_dlq() {
            report.text(" Correct the filter, and then redrive or purge their dead letters.");
        }
        report.remedy(remedy::filters(&queue.name));
    }
}
