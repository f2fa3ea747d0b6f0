//! Reads the history: HISTORY, and the small trends of the dashboard's tables.

use qwerq_core::{Millis, Queue, QueueId};
use qwerq_proto::{ErrorCode, duration, wire};

use crate::session::Requester;
use crate::shard::Shard;
use crate::shard::connections::reply::{Handled, NoReply};
use crate::shard::lookup::queue_of;
use crate::token::{Principal, Right};

use super::series::{HOUR, Scale, Series, Step, WEEK};

/// The maximum number of points in a trend.
const TREND_POINTS: usize = 30;

impl Shard {
    /// Handles HISTORY.
    pub(in crate::shard) fn history_get(
        &mut self,
        requester: Requester,
        request: &wire::History,
    ) -> Handled<wire::HistoryResponse> {
        let Some(principal) =
            self.sessions.get(requester.session).map(|session| session.caller.principal.clone())
        else {
            return Err(NoReply::Deferred);
        };
        let now = self.clock.now();
        self.history.catch_up(now);
        Ok(self.history_for(&principal, request, now)?)
    }

    fn history_for(
        &self,
        principal: &Principal,
        request: &wire::History,
        now: Millis,
    ) -> Result<wire::HistoryResponse, wire::Error> {
        let span_ms = if request.span_ms == 0 { HOUR.span_ms() } else { request.span_ms };
        let Some(scale) = [HOUR, WEEK].into_iter().find(|scale| span_ms <= scale.span_ms()) else {
            let text = format!(
                "the history goes back 7d, not {}; ask for a shorter time",
                duration::format_ms(span_ms)
            );
            return Err(ErrorCode::InvalidArgument.with(text));
        };

        let named = (!request.queue.is_empty())
            .then(|| queue_of(&self.state, &request.queue))
            .transpose()?;
        let shown = |id: QueueId| {
            self.state.queue(id).filter(|queue| {
                named.map_or_else(
                    || principal.may(Right::Monitor, &queue.name),
                    |named| named.id == id,
                )
            })
        };
        let history = &self.history.history;
        let series: Vec<&Series> = match named {
            Some(queue) => history.queues.get(&queue.id).into_iter().collect(),
            // Only the pattern for all queues matches an empty name.
            None if principal.may(Right::Monitor, "") => vec![&history.broker],
            None => history
                .queues
                .iter()
                .filter(|(id, _)| shown(**id).is_some_and(|queue| !queue.is_dlq()))
                .map(|(_, of)| of)
                .collect(),
        };

        // Convert all times with the current offset of the wall clock, so that they stay in order.
        let wall_now = self.clock.wall_at(now);
        let wall = |at: Millis| wall_now.saturating_sub(now.saturating_sub(at));
        let steps = sums(&series, scale, span_ms, now).map(|(at, step)| wire::HistoryStep {
            at_ms: wall(at),
            backlog: step.backlog.into(),
            oldest_wait_ms: step.wait_ms(),
            published: step.published.into(),
            acked: step.acked.into(),
            failed: step.failed.into(),
            handler_ms: step.mean_handler_ms(),
        });
        let marks =
            history.marks.0.iter().filter(|mark| mark.at + span_ms >= now).filter_map(|mark| {
                let queue =
                    mark.queue.map_or(Some(""), |id| shown(id).map(|queue| &*queue.name))?;
                Some(wire::HistoryMark {
                    at_ms: wall(mark.at),
                    kind: mark.kind.word().to_owned(),
                    queue: queue.to_owned(),
                    text: mark.words(),
                    more: mark.more,
                })
            });
        Ok(wire::HistoryResponse {
            step_ms: scale.step_ms,
            steps: steps.collect(),
            marks: marks.collect(),
        })
    }

    /// Returns the backlog of each named queue over the last hour, oldest value first.
    pub(crate) fn backlog_trends(&mut self, names: &[String]) -> Vec<Vec<u64>> {
        let now = self.clock.now();
        self.history.catch_up(now);
        let trend = |queue: &Queue| {
            let series = self.history.history.queues.get(&queue.id)?;
            let backlogs: Vec<u64> = sums(&[series], HOUR, HOUR.span_ms(), now)
                .map(|(_, step)| step.backlog.into())
                .collect();
            let points = backlogs.rchunks(backlogs.len().div_ceil(TREND_POINTS).max(1)).rev();
            Some(points.filter_map(|steps| steps.iter().copied().max()).collect::<Vec<u64>>())
        };
        names
            .iter()
            .map(|name| self.state.queue_named(name).and_then(trend).unwrap_or_default())
            .collect()
    }
}

/// Sums the series for each step that ended in the last `span_ms`, and returns the sums with their
/// end times. Omits steps that no series has.
fn sums(
    series: &[&Series],
    scale: Scale,
    span_ms: Millis,
    now: Millis,
) -> impl Iterator<Item = (Millis, Step)> + use<> {
    let numbers = now.saturating_sub(span_ms) / scale.step_ms + 1..=now / scale.step_ms;
    let mut sums: Vec<Option<Step>> = numbers.clone().map(|_| None).collect();
    for (number, step) in series.iter().flat_map(|series| series.ring(scale).iter()) {
        if let Some(sum) = number
            .checked_sub(*numbers.start())
            .and_then(|at| sums.get_mut(usize::try_from(at).ok()?))
        {
            *sum = Some(sum.unwrap_or_default().sum_with(step));
        }
    }
    numbers.zip(sums).filter_map(move |(number, sum)| Some((number * scale.step_ms, sum?)))
}
