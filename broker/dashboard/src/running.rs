//! The running jobs of a queue whose handlers report progress.

use qwerq_broker::quantity::age;
use qwerq_json::Progress;
use qwerq_proto::tracked::state;
use qwerq_proto::{op, wire};

use super::time::now_ms;
use super::visit::Visit;

/// Limits on the in-flight messages examined, and on the jobs returned.
const EXAMINED_MAX: u32 = 25;
const SHOWN_MAX: usize = 5;

pub(super) struct RunningJob {
    pub(super) seq: u64,
    pub(super) progress: Progress,
    /// The time since its delivery.
    pub(super) elapsed: String,
}

/// Returns the oldest running jobs that report progress, or none if the queue has been deleted
/// or the visitor may only monitor it.
pub(super) async fn with_progress(visit: &mut Visit, queue: &str) -> Vec<RunningJob> {
    if !visit.may_look(queue) {
        return Vec::new();
    }
    let request = wire::MessageList {
        queue: queue.to_owned(),
        state: state::IN_FLIGHT.to_owned(),
        max: EXAMINED_MAX,
        ..wire::MessageList::default()
    };
    let page = visit.try_ask_masked(op::MessageList, &request).await.unwrap_or_default();
    let job = |state: wire::MessageState| {
        Some(RunningJob {
            seq: state.seq,
            elapsed: age(now_ms().saturating_sub(state.held_since_ms?)),
            progress: Progress::new(state.percent, state.progress_text)?,
        })
    };
    page.states.into_iter().filter_map(job).take(SHOWN_MAX).collect()
}
