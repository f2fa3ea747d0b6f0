//! RETRYING_BY_ERROR: counts the failed messages that will be retried by their last error, in
//! bounded steps. It reads no payloads.

use std::collections::HashMap;
use std::hash::BuildHasher;

use qwerq_core::dispatch::GroupKey;
use qwerq_core::{Attempt, Seq};
use qwerq_proto::error_kind::Tally;
use qwerq_proto::{Opcode, wire};

use super::messages::groups_of;
use super::{Step, View};
use crate::session::Requester;
use crate::shard::connections::reply::{self, Handled};
use crate::shard::jobs::budget::Meter;
use crate::shard::monitoring::recent_outcomes::is_failing;

/// The maximum number of kinds in a reply. Each has a stack trace of up to 4 KiB.
const KINDS_MAX: usize = 100;

/// A RETRYING_BY_ERROR request in progress.
#[derive(Debug)]
pub(in crate::shard) struct RetryingCount {
    requester: Requester,
    /// The messages that are left to count: each group's positions from `.1` to before `.2`. The
    /// last entry is counted first.
    groups: Vec<(GroupKey, Seq, Seq)>,
    tally: Tally,
    /// For the hash of each error, the message that had it last, and when. The tally returns only
    /// the text of a kind's example.
    examples: HashMap<u64, (u64, GroupKey, Seq)>,
    unknown: u64,
}

impl RetryingCount {
    fn hash(&self, how: &str, error: &str) -> u64 {
        self.examples.hasher().hash_one((how, error))
    }
}

impl View<'_> {
    pub(in crate::shard) fn retrying_by_error(
        &self,
        requester: Requester,
        request: &wire::RetryingMessages,
    ) -> Handled<RetryingCount> {
        let (queue, groups) = groups_of(self.state, &request.queue, &request.group)?;
        let with_failures = groups.iter().filter(|group| !group.attempts().is_empty());
        let groups = with_failures
            .map(|group| (GroupKey { queue: queue.id, group: group.id }, 0, queue.next_seq()));
        Ok(RetryingCount {
            requester,
            groups: groups.collect(),
            tally: Tally::default(),
            examples: HashMap::new(),
            unknown: 0,
        })
    }

    pub(in crate::shard) fn retrying_step(
        &self,
        mut count: Box<RetryingCount>,
        meter: &mut Meter,
    ) -> Step<RetryingCount> {
        while let Some((key, from, end)) = count.groups.pop() {
            let queue = self.state.queue(key.queue);
            let Some(group) = queue.and_then(|queue| queue.groups().get(&key.group)) else {
                continue;
            };
            for (&seq, attempt) in group.attempts().range(from..end) {
                if is_failing(attempt) {
                    self.count_retrying(&mut count, key, seq, attempt);
                }
                meter.count(0);
                if meter.should_yield() {
                    count.groups.push((key, seq + 1, end));
                    return Step::Continue(count);
                }
            }
        }

        let requester = count.requester;
        Step::Done(reply::frame(requester, Opcode::RetryingKinds, &self.retrying_kinds(*count)))
    }

    fn count_retrying(
        &self,
        count: &mut RetryingCount,
        key: GroupKey,
        seq: Seq,
        attempt: &Attempt,
    ) {
        let Some(failure) = self.failed_attempts.last_of(key, seq) else {
            count.unknown += 1;
            return;
        };
        count.tally.add(wire::DeadLetterKind {
            reason: failure.how.clone(),
            error: failure.error.clone(),
            example: failure.error.clone(),
            count: 1,
            first_ms: self.clock.wall_at(attempt.first_at).min(failure.at_ms),
            last_ms: failure.at_ms,
        });

        let example = (failure.at_ms, key, seq);
        let hash = count.hash(&failure.how, &failure.error);
        let latest = count.examples.entry(hash).or_insert(example);
        *latest = example.max(*latest);
    }

    fn retrying_kinds(&self, mut count: RetryingCount) -> wire::RetryingKinds {
        let (kinds, others) = std::mem::take(&mut count.tally).finish();
        let mut reply = wire::RetryingKinds { kinds: Vec::new(), others, unknown: count.unknown };
        for kind in kinds {
            if reply.kinds.len() == KINDS_MAX {
                reply.others += kind.count;
                continue;
            }
            let (_, key, seq) = count.examples[&count.hash(&kind.reason, &kind.example)];
            let group = self.state.queue(key.queue).and_then(|it| it.groups().get(&key.group));
            reply.kinds.push(wire::RetryingKind {
                how: kind.reason,
                error: kind.error,
                count: kind.count,
                first_ms: kind.first_ms,
                last_ms: kind.last_ms,
                example: kind.example,
                group: group.map(|group| group.name.clone()).unwrap_or_default(),
                seq,
                stack: self.failed_attempts.stack_of(key, seq).unwrap_or_default().to_owned(),
            });
        }
        reply
    }
}
