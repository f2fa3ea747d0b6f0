//! The statistics of the last hour or week.

use qwerq_broker::timestamp::format_ms;
use qwerq_proto::wire;
use serde::Serialize;
use utoipa::ToSchema;

use crate::non_empty;

/// What this node has recorded while it led.
#[derive(Debug, Serialize, ToSchema)]
pub struct History {
    /// The length of a step.
    pub step_ms: u64,
    /// The oldest first. A step in which the node did not lead, or kept no history of the queue, is
    /// missing.
    pub steps: Vec<HistoryStep>,
    /// The oldest first.
    pub marks: Vec<HistoryMark>,
}

/// The figures of one step.
#[derive(Debug, Serialize, ToSchema)]
pub struct HistoryStep {
    /// When it ended.
    #[schema(format = DateTime)]
    pub at: String,
    /// The most messages that were due and not settled.
    pub backlog: u64,
    /// The longest wait of a message for a consumer.
    pub oldest_wait_ms: u64,
    /// Messages that were published in it.
    pub published: u64,
    /// Messages that were acknowledged in it.
    pub acked: u64,
    /// Attempts that failed in it.
    pub failed: u64,
    /// The mean time that a handler took for the attempts that ended in it. Null: none ended.
    pub handler_ms: Option<u64>,
}

/// An event that may explain a curve.
#[derive(Debug, Serialize, ToSchema)]
pub struct HistoryMark {
    /// When it happened.
    #[schema(format = DateTime)]
    pub at: String,
    /// `contract`, `consumer-lost` or `start`.
    #[schema(example = "contract")]
    pub kind: String,
    /// Null: it is about the broker.
    pub queue: Option<String>,
    /// The event in a sentence.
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
