//! The statistics of the last hour or week.

use qwerq_proto::wire;
use qwerq_text::timestamp::format_ms;
use serde::Serialize;
use utoipa::ToSchema;

use crate::non_empty;

/// The statistics that this node recorded while it was the leader.
#[derive(Debug, Serialize, ToSchema)]
pub struct History {
    /// The duration of each step.
    pub step_ms: u64,
    /// The steps, oldest first. A step is missing if the node was not the leader then, or kept no
    /// history of the queue.
    pub steps: Vec<HistoryStep>,
    /// Notable events, oldest first.
    pub marks: Vec<HistoryMark>,
}

/// The metrics of one step.
#[derive(Debug, Serialize, ToSchema)]
pub struct HistoryStep {
    /// The end of the step.
    #[schema(format = DateTime)]
    pub at: String,
    /// The peak number of due, unsettled messages.
    pub backlog: u64,
    /// The longest time that a message waited for a consumer.
    pub oldest_wait_ms: u64,
    /// Messages published during the step.
    pub published: u64,
    /// Messages acknowledged during the step.
    pub acked: u64,
    /// Attempts that failed during the step.
    pub failed: u64,
    /// The mean handler time of the attempts that ended during the step, or null if none ended.
    pub handler_ms: Option<u64>,
}

/// An event that may explain a change in the metrics.
#[derive(Debug, Serialize, ToSchema)]
pub struct HistoryMark {
    /// When it happened.
    #[schema(format = DateTime)]
    pub at: String,
    /// `contract`, `consumer-lost` or `start`.
    #[schema(example = "contract")]
    pub kind: String,
    /// The affected queue, or null for an event of the whole broker.
    pub queue: Option<String>,
    /// A description of the event.
    pub text: String,
}

impl From<wire::HistoryResponse> for History {
    fn from(history: wire::HistoryResponse) -> History {
        let step = |wire::HistoryStep {
                        at_ms,
                        backlog,
                        oldest_wait_ms,
                        published,
                        acked,
                        failed,
                        handler_ms,
                    }| HistoryStep {
            at: format_ms(at_ms),
            backlog,
            oldest_wait_ms,
            published,
            acked,
            failed,
            handler_ms,
        };
        let mark = |wire::HistoryMark { at_ms, kind, queue, text, .. }| HistoryMark {
            at: format_ms(at_ms),
            kind,
            queue: non_empty(queue),
            text,
        };
        let steps = history.steps.into_iter().map(step).collect();
        let marks = history.marks.into_iter().map(mark).collect();
        History { step_ms: history.step_ms, steps, marks }
    }
}
