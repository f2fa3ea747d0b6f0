//! Finds the cause that a problem may share with problems of other queues.

use std::sync::Arc;

use qwerq_core::QueueId;
use qwerq_core::dispatch::{GroupKey, SymptomKind};

use crate::metrics::{FailingGroup, LongBackoff};
use crate::problems::{CommonCause, Problem};
use crate::shard::Fault;
use crate::shard::inspect::Reader;

/// How many queues have their dead letters read in one turn of the shard.
const DEAD_LETTER_QUEUES_AT_ONCE: usize = 5;

impl Reader<'_> {
    /// Returns the causes of problems, each given with its queue and that queue's router. To bound
    /// its work it may stop early, but it always handles the first problem.
    pub(in crate::shard) fn common_causes(
        &mut self,
        problems: &[(Arc<str>, Option<String>, Problem)],
    ) -> Result<Vec<Option<CommonCause>>, Fault> {
        let mut causes = Vec::new();
        let mut read = 0;
        for (queue, router, problem) in problems {
            causes.push(match self.view.state.queue_named(queue) {
                Some(queue) => self.common_cause(queue.id, router.as_deref(), *problem)?,
                None => None,
            });
            read += usize::from(router.is_some() && matches!(problem, Problem::DeadLetters { .. }));
            if read == DEAD_LETTER_QUEUES_AT_ONCE {
                break;
            }
        }
        Ok(causes)
    }

    fn common_cause(
        &mut self,
        id: QueueId,
        router: Option<&str>,
        problem: Problem,
    ) -> Result<Option<CommonCause>, Fault> {
        let queue = self.view.affected_queue(id);

        Ok(match problem {
            Problem::Group(group, symptom) => {
                let key = GroupKey { queue: id, group };
                let Some(group) = queue.groups().get(&group) else { return Ok(None) };
                match symptom.kind {
                    SymptomKind::NoConsumer { .. } => {
                        let last = self.view.last_consumer(queue, group);
                        last.and_then(|(name, _)| client_cause(name))
                            .or_else(|| router_cause(router, &group.name))
                    }
                    SymptomKind::Late | SymptomKind::AtLimit => router_cause(router, &group.name),
                    SymptomKind::Failing { seq } | SymptomKind::BlockedKeys { seq, .. } => {
                        let last = self.view.failed_attempts.of(key, seq).last();
                        last.and_then(|failed| error_cause(router, &failed.error))
                    }
                    SymptomKind::Hanging { .. } | SymptomKind::Poison { .. } => None,
                }
            }
            // One deploy breaks all job types, although their errors may differ.
            Problem::AllFailing(FailingGroup { group, .. })
            | Problem::LongBackoff(LongBackoff { group, .. }) => {
                let group = queue.groups().get(&group);
                group.and_then(|group| router_cause(router, &group.name))
            }
            Problem::DeadLetters { .. } if router.is_some() => {
                let Some(dlq) = self.view.state.queue_named(&queue.dlq_name()) else {
                    return Ok(None);
                };
                // A queue with several errors keeps its own alert, so that none of them is hidden.
                match self.newest_errors(dlq.id)?.as_slice() {
                    [only] => error_cause(router, &only.error),
                    _ => None,
                }
            }
            Problem::NoResponder => {
                self.view.clients.last_responder(id).and_then(|(name, _)| client_cause(name))
            }
            Problem::Paused(Some(_)) => router_cause(router, "groups"),
            Problem::Paused(None) | Problem::NeverConsumed(_) | Problem::ScheduleWaits(_) => {
                router_cause(router, "")
            }
            Problem::ClockSetBack(_) => Some(CommonCause::Clock),
            _ => None,
        })
    }
}

fn client_cause(name: &str) -> Option<CommonCause> {
    (!name.is_empty()).then(|| CommonCause::Client(name.into()))
}

fn router_cause(router: Option<&str>, detail: &str) -> Option<CommonCause> {
    Some(CommonCause::Router { name: router?.into(), detail: detail.into() })
}

fn error_cause(router: Option<&str>, error: &str) -> Option<CommonCause> {
    router_cause(router, error).filter(|_| !error.is_empty())
}
