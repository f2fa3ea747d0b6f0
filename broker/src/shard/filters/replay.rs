//! Counts, in steps, the messages that a group with a filter receives again after a seek. It
//! changes nothing.

use std::time::{Duration, Instant};

use qwerq_core::Seq;
use qwerq_core::dispatch::GroupKey;
use qwerq_proto::wire;

use super::matcher::Matcher;
use crate::runtime;
use crate::shard::jobs::budget::Meter;
use crate::shard::lookup::{group_of, start_of};
use crate::shard::{Fault, Shard};

/// How long the filter is tried on the messages. The seek waits for it.
const TIME_MAX: Duration = Duration::from_secs(3);

/// A count in progress.
pub(in crate::shard) struct ReplayCount {
    key: GroupKey,
    matcher: Matcher,
    began: Instant,
    next: Seq,
    matched: u64,
}

/// How many of the replayed messages match the filter.
#[derive(Debug, Clone, Copy)]
pub(in crate::shard) struct Replayed {
    pub(in crate::shard) matched: u64,
    /// The messages that were not evaluated in time.
    pub(in crate::shard) untried: u64,
}

impl Shard {
    /// Begins the count for a seek. Returns `None` unless the request moves a group whose filter
    /// compiles.
    pub(in crate::shard) fn begin_replay_count(
        &self,
        request: &wire::GroupRequest,
    ) -> Option<ReplayCount> {
        let to = request.start_at.as_ref().filter(|to| to.at.is_some())?;
        let (queue, group) = group_of(&self.state, &request.queue, &request.group).ok()?;
        let filter = queue.groups()[&group].filter()?;
        Some(ReplayCount {
            key: GroupKey { queue: queue.id, group },
            matcher: Matcher::new(&self.deps.registry, &queue.name, &filter.expression).ok()?,
            began: runtime::now(),
            next: start_of(queue, &self.clock, Some(to)),
            matched: 0,
        })
    }

    /// Continues a count. Returns the result after the last step.
    pub(in crate::shard) fn count_replay(
        &mut self,
        count: &mut ReplayCount,
        meter: &mut Meter,
    ) -> Result<Option<Replayed>, Fault> {
        let mut untried = 0;
        if let Some(queue) = self.state.queue(count.key.queue)
            && let Some(group) = queue.groups().get(&count.key.group)
        {
            for seq in queue.repeated_by_seek(group, count.next) {
                let matches = self.payloads.with(queue.id, seq, |stored| {
                    meter.count(stored.len());
                    count.matcher.lets_pass(stored)
                })?;
                count.matched += u64::from(matches == Some(true));
                count.next = seq + 1;
                if meter.should_yield() {
                    if runtime::since(count.began) < TIME_MAX {
                        return Ok(None);
                    }
                    untried = queue.effect_of_seek(group, count.next).repeated;
                    break;
                }
            }
        }
        Ok(Some(Replayed { matched: count.matched, untried }))
    }
}
