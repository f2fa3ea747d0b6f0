//! Finds and describes the dead letter handlers that fail or fall behind.

use qwerq_core::dispatch::{GroupKey, LATE_MS};
use qwerq_core::{Millis, Queue, Seq};
use qwerq_proto::name::HANDLER_SUFFIX;

use crate::metrics::HandlerBacklog;
use crate::problems::Report;
use crate::quantity::counted;
use crate::shard::inspect::View;

impl View<'_> {
    /// Returns the handlers of a queue that have failed, or whose oldest report is late.
    pub(in crate::shard) fn handler_backlogs(
        &self,
        queue: &Queue,
        now: Millis,
    ) -> Vec<HandlerBacklog> {
        let mut backlogs = Vec::new();
        for (handler, reports) in self.state.handlers_of(queue.id) {
            let is_failing = first_failed(reports).is_some();
            let is_late = super::arrival(reports, 0).is_some_and(|at| at + LATE_MS <= now);
            if is_failing || is_late {
                let waiting = reports.messages().count();
                backlogs.push(HandlerBacklog { group: handler.group, waiting, is_failing });
            }
        }
        backlogs
    }

    /// Describes a handler's backlog. Returns `None` if the handler was removed meanwhile.
    pub(super) fn handler_is_behind(
        &self,
        report: &mut Report,
        queue: &Queue,
        backlog: HandlerBacklog,
    ) -> Option<()> {
        let group = queue.groups().get(&backlog.group)?;
        let reports = self.state.reports(queue.id, group.id)?;
        let key = GroupKey { queue: reports.id, group: reports.group_of_reports().id };
        let has_consumers = self.dispatch.group_stats(key).consumers > 0;

        let condition = match (backlog.is_failing, has_consumers) {
            (true, _) => "is failing",
            (false, true) => "is behind",
            (false, false) => "is not running",
        };
        report
            .in_group(&group.name, queue.groups().len() > 1)
            .text(format!(" has a dead letter handler that {condition}"))
            .end_title(": ")
            .highlight(counted(backlog.waiting, "dead letter is", "dead letters are"))
            .text(" waiting for it.")
            .detail("waiting", backlog.waiting)
            .detail("failing", backlog.is_failing);

        let last = first_failed(reports).and_then(|seq| self.failed_attempts.of(key, seq).last());
        if let Some(failed) = last.filter(|failed| !failed.error.is_empty()) {
            report.text(" Last error: ").quote(&failed.error).text(".");
        }
        if !has_consumers {
            report.text(format!(
                " Start a worker, or remove the handler with `qwer-q group delete {} -g \
                 {}{HANDLER_SUFFIX}`.",
                queue.name, group.name
            ));
        }
        Some(())
    }
}

/// Returns the oldest report whose handler has failed.
fn first_failed(reports: &Queue) -> Option<Seq> {
    let mut attempts = reports.group_of_reports().attempts().iter();
    attempts.find(|(_, attempt)| attempt.ended > 0).map(|(seq, _)| *seq)
}
