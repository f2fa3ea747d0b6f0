//! Merges problems that have a common cause into one alert, so that one stopped worker with 60
//! queues does not hide every other problem. The shard determines the causes, in
//! `causes/common.rs`.

use std::collections::{HashMap, HashSet};

use qwerq_core::dispatch::{Symptom, SymptomKind};
use qwerq_proto::wire;

use super::{Problem, Report, remedy};
use crate::metrics::QueueStats;
use crate::quantity::{count, counted};

/// The maximum number of queues that a merged alert lists.
const LISTED_MAX: usize = 100;

/// One problem of one queue.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Finding<'a> {
    pub(crate) queue: &'a QueueStats,
    pub(crate) problem: Problem,
}

/// A cause that problems of the same kind can share.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) enum CommonCause {
    /// The client with this name has stopped consuming or responding.
    Client(String),
    /// Something affects a router's job types alike. `detail` is a group name or an error.
    Router { name: String, detail: String },
    /// The wall clock was set back.
    Clock,
}

/// One or more findings that are reported together, worst first.
#[derive(Debug)]
pub(crate) struct Alert<'a>(Vec<Finding<'a>>);

impl<'a> Alert<'a> {
    /// Groups findings, which must be sorted worst first, by kind and cause.
    pub(crate) fn group(
        findings: impl IntoIterator<Item = (Finding<'a>, Option<CommonCause>)>,
    ) -> Vec<Alert<'a>> {
        let mut alerts: Vec<Alert<'a>> = Vec::new();
        let mut index_of = HashMap::new();
        for (finding, cause) in findings {
            let index = cause.map_or(alerts.len(), |cause| {
                *index_of.entry((finding.problem.kind(), cause)).or_insert(alerts.len())
            });
            match alerts.get_mut(index) {
                // Two groups of one queue stay apart, because a merged alert names only queues.
                Some(alert) if alert.worst().queue.name != finding.queue.name => {
                    alert.0.push(finding);
                }
                _ => alerts.push(Alert(vec![finding])),
            }
        }
        alerts
    }

    pub(crate) fn worst(&self) -> Finding<'a> {
        self.0[0]
    }

    /// Describes the whole alert, given the description of its worst finding.
    pub(crate) fn describe(&self, worst: wire::Trouble) -> wire::Trouble {
        if self.0.len() == 1 {
            return worst;
        }
        let mut seen = HashSet::new();
        let names = self.0.iter().map(|finding| &*finding.queue.name);
        let queues: Vec<&str> = names.filter(|name| seen.insert(*name)).collect();
        let has_all = |router: &&str| self.0.iter().all(|one| one.queue.router() == Some(router));
        let router = self.worst().queue.router().filter(has_all);

        let mut report = Report::new(&worst.kind, &worst.severity);
        report.highlight(count(queues.len() as u64)).detail("queues", queues.len());
        match router {
            Some(router) => report.text(" job types of ").router(router),
            None => report.text(" queues"),
        };
        self.explain(&mut report, &worst, router);

        wire::Trouble {
            queue: worst.queue,
            group: worst.group,
            since_ms: worst.since_ms,
            queues: queues.into_iter().take(LISTED_MAX).map(str::to_owned).collect(),
            ..report.finish()
        }
    }

    /// Completes the title, and adds the cause and a remedy.
    fn explain(&self, report: &mut Report, worst: &wire::Trouble, router: Option<&str>) {
        let total: u64 = self.0.iter().map(Finding::messages).sum();
        let waiting = counted(total, "message is waiting", "messages are waiting");
        let problem = self.worst().problem;
        report.text(" ").text(predicate(problem, total)).end_title(": ");

        match (problem, router) {
            (Problem::Paused(None), Some(router)) => {
                report.text(format!("{waiting}.")).remedy(remedy::resume_router(router));
                return;
            }
            (Problem::AllFailing(_), Some(router)) => {
                report.text("for example, ").cite(worst);
                report.remedy(remedy::retrying_jobs_by_error(router, &worst.group));
                report.remedy(remedy::retry_all_jobs(router, &worst.group));
                return;
            }
            (Problem::LongBackoff(_), Some(router)) => {
                report.text("if the cause is fixed, retry them all.");
                report.remedy(remedy::retry_all_jobs(router, &worst.group));
                report.remedy(remedy::retrying_jobs_by_error(router, &worst.group));
                return;
            }
            (Problem::DeadLetters { .. }, Some(router)) => {
                report.text("for example, ").cite(worst).remedy(remedy::dead_jobs_by_error(router));
                return;
            }
            (
                Problem::NeverConsumed(_)
                | Problem::Group(_, Symptom { kind: SymptomKind::NoConsumer { .. }, .. }),
                _,
            ) => {
                match worst.details.get("client") {
                    Some(client) => report
                        .text(format!("{waiting}. The last consumer was "))
                        .client(client)
                        .text("; start it again."),
                    None => report.text(format!("{waiting}. Start a worker.")),
                };
                // The queues may have other groups, whose consumers are running.
                if !worst.group.is_empty() {
                    report.text(" Or delete the groups that nobody needs, such as ");
                    report.name(&worst.group).text(".");
                    report.remedy(remedy::peek(&worst.queue));
                    report.remedy(remedy::delete_group(&worst.queue, &worst.group));
                    return;
                }
            }
            _ => {
                report.text("for example, ").cite(worst);
            }
        }
        if let Some(first) = worst.remedies.first() {
            report.remedy(first.clone());
        }
    }
}

impl Finding<'_> {
    /// Whether it concerns single messages of a group in which most messages fail. Its advice to
    /// reject or drop them would mislead an operator then.
    pub(crate) fn is_part_of_outage(&self) -> bool {
        let Problem::Group(group, Symptom { kind, .. }) = self.problem else { return false };
        kind.is_failure() && self.queue.failing_groups.iter().any(|failing| failing.group == group)
    }

    /// Returns the number of messages that the problem affects.
    fn messages(&self) -> u64 {
        match self.problem {
            Problem::DeadLetters { stored, .. } => stored,
            Problem::LongBackoff(backoff) => backoff.waiting,
            Problem::NeverConsumed(waiting)
            | Problem::Group(_, Symptom { kind: SymptomKind::NoConsumer { waiting }, .. }) => {
                waiting
            }
            _ => self.queue.backlog.saturating_sub(self.queue.delayed),
        }
    }
}

/// Returns the end of a title whose subject is several queues.
fn predicate(problem: Problem, messages: u64) -> String {
    let text = match problem {
        Problem::DeadLetters { .. } => return format!("have {} dead letters", count(messages)),
        Problem::Group(_, symptom) => match symptom.kind {
            SymptomKind::NoConsumer { .. } => "have no consumer",
            SymptomKind::Failing { .. } => "keep failing with the same error",
            SymptomKind::BlockedKeys { .. } => "have ordering keys blocked by the same error",
            SymptomKind::AtLimit => "are held back by their limits",
            SymptomKind::Hanging { .. } => "have hanging handlers",
            SymptomKind::Poison { .. } => "have poison messages",
            SymptomKind::Late => "are falling behind",
        },
        Problem::AllFailing(failing) if !failing.is_outage => "have had only failures",
        Problem::AllFailing(_) => "are failing most of their messages",
        Problem::LongBackoff(_) => {
            return format!("have {} failed messages in backoff", count(messages));
        }
        Problem::NoResponder => "have no responder",
        Problem::NeverConsumed(_) => "have no consumer group",
        Problem::Paused(None) => "are paused",
        Problem::Paused(Some(_)) => "have a paused group",
        Problem::ScheduleWaits(_) | Problem::ClockSetBack(_) => "have overdue schedules",
        _ => "have the same problem",
    };
    text.to_owned()
}
