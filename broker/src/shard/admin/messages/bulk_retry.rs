//! MESSAGES_RETRY: ends the backoff of all failed messages of a group.
//!
//! Each step commits the entries of a single retry for a bounded number of messages, in the order
//! of their positions. A message that fails again is behind the cursor, so it is retried only once.

use std::ops::Range;

use qwerq_core::dispatch::GroupKey;
use qwerq_core::{Attempt, Millis, Seq};
use qwerq_proto::wire;
use rustc_hash::FxHashSet;

use crate::session::Action;
use crate::shard::Fault;
use crate::shard::admin::committer::Committer;
use crate::shard::audit::value;
use crate::shard::connections::reply::Handled;
use crate::shard::jobs::budget::Meter;
use crate::shard::monitoring::recent_outcomes::is_failing;

/// The number of messages that one step examines. It is fixed, because a step costs a sync however
/// few messages it has.
const STEP_MESSAGES: usize = 1_000;

/// A bulk retry in progress.
#[derive(Debug)]
pub(in crate::shard) struct BulkRetry {
    key: GroupKey,
    began: Millis,
    /// The messages that were leased when it began.
    running: FxHashSet<Seq>,
    /// The positions that are left to examine.
    left: Range<Seq>,
    /// The audit record, until it is committed with the first retries.
    record: Option<wire::AuditRecord>,
    retried: u64,
}

impl BulkRetry {
    /// Whether a message was in backoff when the retry began, and still is.
    fn selects(&self, seq: Seq, attempt: &Attempt, now: Millis) -> bool {
        is_failing(attempt)
            && attempt.not_before > now
            && attempt.first_at <= self.began
            && !self.running.contains(&seq)
    }
}

impl Committer<'_> {
    pub(in crate::shard) fn begin_bulk_retry(
        &mut self,
        request: &wire::RetryingMessages,
    ) -> Handled<BulkRetry> {
        // Commit first, so that the retry includes all failures that were reported before it.
        self.commit()?;
        let key = self.planner().one_group(&request.queue, &request.group)?;
        let view = self.view();
        let queue = view.affected_queue(key.queue);
        let group = &queue.groups()[&key.group];
        let mut retry = BulkRetry {
            key,
            began: view.clock.now(),
            running: view.dispatch.holdings(key).map(|holding| holding.seq).collect(),
            left: 0..queue.next_seq(),
            record: None,
            retried: 0,
        };

        let attempts = group.attempts().iter();
        let count = attempts.filter(|(seq, it)| retry.selects(**seq, it, retry.began)).count();
        retry.record = Some(wire::AuditRecord {
            action: Action::MessagesRetry.name().to_owned(),
            queue: request.queue.clone(),
            subject: group.name.clone(),
            values: vec![value("messages", "", count), value("state", "retrying", "due")],
            ..wire::AuditRecord::default()
        });
        Ok(retry)
    }

    /// Retries the next messages. Returns the reply after the last step.
    pub(in crate::shard) fn bulk_retry_step(
        &mut self,
        retry: &mut BulkRetry,
        meter: &mut Meter,
    ) -> Result<Option<wire::MessagesRetried>, Fault> {
        // A pending settlement takes precedence.
        self.commit()?;
        for seq in self.next_in_backoff(retry, meter) {
            retry.retried += u64::from(self.end_backoff(retry.key, seq));
        }
        if let Some(record) = retry.record.take_if(|_| retry.retried > 0) {
            self.push_record(record);
        }
        self.commit()?;

        Ok(retry.left.is_empty().then_some(wire::MessagesRetried { retried: retry.retried }))
    }

    /// Returns the messages of one step, and advances the cursor.
    fn next_in_backoff(&self, retry: &mut BulkRetry, meter: &mut Meter) -> Vec<Seq> {
        let view = self.view();
        let now = view.clock.now();
        let queue = view.state.queue(retry.key.queue);
        let group = queue.and_then(|queue| queue.groups().get(&retry.key.group));
        let left = retry.left.clone();

        let mut seqs = Vec::new();
        retry.left.start = left.end;
        let attempts = group.iter().flat_map(|group| group.attempts().range(left.clone()));
        for (examined, (&seq, attempt)) in attempts.enumerate() {
            if examined == STEP_MESSAGES {
                retry.left.start = seq;
                break;
            }
            if retry.selects(seq, attempt, now) && view.dispatch.holding(retry.key, seq).is_none() {
                seqs.push(seq);
            }
            meter.count(0);
        }
        seqs
    }
}
