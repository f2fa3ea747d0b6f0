//! Finds the cause that a problem may share with problems of other queues.

use std::sync::Arc;

use qwerq_core::QueueId;
use qwerq_core::dispatch::{GroupKey, SymptomKind};

use crate::shard::Fault;
use crate::shard::inspect::Reader;
use crate::troubles::{CommonCause, Trouble};

/// How many queues have their dead letters read in one turn of the shard.
const DEAD_LETTER_QUEUES_AT_ONCE: usize = 5;

impl Reader<'_> {
    /// Returns the causes of problems, each given with its queue and that queue's router. To bound
    /// its work it may stop early, but it always handles the first problem.
    pub(in crate::shard) fn common_causes(
        &mut self,
        troubles: &[(Arc<str>, Option<String>, Trouble)],
    ) -> Result<Vec<Option<CommonCause>>, Fault> {
        let mut causes = Vec::new();
        let mut read = 0;
        for (queue, router, trouble) in troubles {
            causes.push(match self.view.state.queue_named(queue) {
                Some(queue) => self.common_cause(queue.id, router.as_deref(), *trouble)?,
                None => None,
            });
            read += usize::from(router.is_some() && matches!(trouble, Trouble::DeadLetters { .. }));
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
        trouble: Trouble,
    ) -> Result<Option<CommonCause>, Fault> {
        let queue = self.view.troubled(id);
        let of_client = |name: &str| (!name.is_empty()).then(|| CommonCause::Client(name.into()));
        let of_router = |detail: &str| {
            Some(CommonCause::Router { name: router?.into(), detail: detail.into() })
        };
        let of_error = |error: &str| of_router(error).filter(|_| !error.is_empty());

        Ok(match trouble {
            Trouble::Group(group, symptom) => {
                let key = GroupKey { queue: id, group };
                let Some(group) = queue.groups().get(&group) else { return Ok(None) };
                match symptom.kind {
                    SymptomKind::NoConsumer { .. } => {
                        let last = self.view.last_consumer(queue, group);
                        last.and_then(|(name, _)| of_client(name))
                            .or_else(|| of_router(&group.name))
                    }
                    SymptomKind::Late | SymptomKind::AtLimit => of_router(&group.name),
                    SymptomKind::Failing { seq } | SymptomKind::BlockedKeys { seq, .. } => {
                        let last = self.view.failed_attempts.of(key, seq).last();
                        last.and_then(|failed| of_error(&failed.error))
                    }
                    SymptomKind::Hanging { .. } => None,
                }
            }
            Trouble::DeadLetters { .. } if router.is_some() => {
                let Some(dlq) = self.view.state.queue_named(&queue.dlq_name()) else {
                    return Ok(None);
                };
                // A queue with several errors keeps its own alert, so that none of them is hidden.
                match self.newest_errors(dlq.id)?.as_slice() {
                    [only] => of_error(&only.error),
                    _ => None,
                }
            }
            Trouble::NoResponder => {
                self.view.clients.last_responder(id).and_then(|(name, _)| of_client(name))
            }
            Trouble::Paused(Some(_)) => of_router("groups"),
            Trouble::Paused(None) | Trouble::NeverConsumed(_) | Trouble::ScheduleWaits(_) => {
                of_router("")
            }
            Trouble::ClockSetBack(_) => Some(CommonCause::Clock),
            _ => None,
        })
    }
}
