//! [`Account`]: decides which publishes the memory limit allows.
//!
//! It measures nothing itself. The caller supplies the memory of the process, which sets the
//! [`Level`], and estimates for queues, which decide who may still grow at that level.

use qwerq_core::QueueId;
use rustc_hash::FxHashMap;

use crate::limits::{
    MEMORY_CEILING_PERCENT, MEMORY_FULL_PERCENT, MEMORY_LOW_PERCENT, MEMORY_SHORT_PERCENT,
    MEMORY_TIGHT_PERCENT, MEMORY_WARNING_PERCENT,
};

/// A queue is small while it holds at most this fraction of the limit.
const SMALL_QUEUE_DIVISOR: u64 = 64;

/// A queue that may not grow can still fluctuate by this fraction of its size.
const SLACK_DIVISOR: u64 = 128;

/// The additional slack of every queue, so that one with a few keys survives a short peak.
const SLACK_BYTES: u64 = 8 << 10;

/// The additional slack for plain messages. Their index grows by 1,024 messages at a time, so with
/// less, a queue whose consumers keep up would seem to grow.
const PLAIN_SLACK_BYTES: u64 = 64 << 10;

/// The copies of a message that exist while it is delivered.
const DELIVERY_COPIES: u64 = 3;

/// The levels leave about this fraction of the limit free for deliveries.
const DELIVERY_DIVISOR: u64 = 10;

/// How close the broker is to its memory limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Level {
    /// Nothing is restricted.
    Ample,
    /// Nothing is refused, but buffers and batches are kept small.
    Tight,
    /// The largest queues may not grow.
    Low,
    /// Only small queues may grow.
    Short,
    /// Only small queues that are being consumed may grow.
    Full,
}

/// The inputs for deciding whether a publish may use more memory.
#[derive(Debug, Clone, Copy)]
pub(super) struct Demand {
    pub(super) queue: QueueId,
    /// The memory that its queue holds.
    pub(super) queue_bytes: u64,
    /// The memory that the largest queue holds.
    pub(super) largest_bytes: u64,
    /// Whether its messages take only a few bytes each once they are stored.
    pub(super) is_plain: bool,
    /// Whether its queue is being consumed, as the next stage of a pipeline is.
    pub(super) is_consumed: bool,
}

/// The memory of the process against its limit.
#[derive(Debug)]
pub(super) struct Account {
    limit: u64,
    used: u64,
    /// The size that each queue may keep while it may not grow. Memory that the queue frees is its
    /// own to reuse, even if the allocator cannot return it to the system.
    quotas: FxHashMap<QueueId, u64>,
}

impl Account {
    pub(super) fn new(limit: u64) -> Account {
        Account { limit, used: 0, quotas: FxHashMap::default() }
    }

    pub(super) fn limit(&self) -> u64 {
        self.limit
    }

    pub(super) fn used(&self) -> u64 {
        self.used
    }

    pub(super) fn headroom(&self) -> u64 {
        self.limit.saturating_sub(self.used)
    }

    /// Returns the memory to count in advance for the delivery of a message of this size.
    pub(super) fn reserve_for(&self, message_bytes: u64) -> u64 {
        (DELIVERY_COPIES * message_bytes).saturating_sub(self.limit / DELIVERY_DIVISOR)
    }

    /// Returns the memory to count in advance for a checkpoint that saves this much retry state.
    /// The part that fits above [`Level::Full`] is no reason to refuse a publish.
    pub(super) fn reserve_for_retries(&self, row_bytes: u64) -> u64 {
        row_bytes.saturating_sub(self.limit / 100 * (100 - MEMORY_FULL_PERCENT))
    }

    /// Records a measurement, including the reserve.
    pub(super) fn set_used(&mut self, bytes: u64) {
        self.used = bytes;
        if self.level() < Level::Low && !self.quotas.is_empty() {
            self.quotas = FxHashMap::default();
        }
    }

    pub(super) fn level(&self) -> Level {
        match self.used.saturating_mul(100) / self.limit.max(1) {
            ..MEMORY_TIGHT_PERCENT => Level::Ample,
            MEMORY_TIGHT_PERCENT..MEMORY_LOW_PERCENT => Level::Tight,
            MEMORY_LOW_PERCENT..MEMORY_SHORT_PERCENT => Level::Low,
            MEMORY_SHORT_PERCENT..MEMORY_FULL_PERCENT => Level::Short,
            MEMORY_FULL_PERCENT.. => Level::Full,
        }
    }

    /// Returns the bytes at which [`Level::Tight`] begins.
    pub(super) fn tight_bytes(&self) -> u64 {
        self.limit / 100 * MEMORY_TIGHT_PERCENT
    }

    /// Whether another `bytes` fit below the ceiling.
    pub(super) fn can_afford(&self, bytes: u64) -> bool {
        self.used.saturating_add(bytes) <= self.limit / 100 * MEMORY_CEILING_PERCENT
    }

    /// Whether a queue of this size is one of those that stop growing first.
    pub(super) fn is_among_largest(&self, queue_bytes: u64, largest_bytes: u64) -> bool {
        queue_bytes > self.limit / SMALL_QUEUE_DIVISOR && queue_bytes > largest_bytes / 2
    }

    /// Whether the queue of a publish may take more messages.
    pub(super) fn admits(&mut self, demand: Demand) -> bool {
        let Demand { queue, queue_bytes, largest_bytes, is_plain, is_consumed } = demand;
        let level = self.level();
        let is_small = queue_bytes <= self.limit / SMALL_QUEUE_DIVISOR;
        let may_grow = match level {
            Level::Ample | Level::Tight => return true,
            Level::Low => !self.is_among_largest(queue_bytes, largest_bytes),
            Level::Short => is_small,
            Level::Full => is_small && is_consumed,
        };

        let with_slack = queue_bytes + queue_bytes / SLACK_DIVISOR;
        let quota = self.quotas.entry(queue).or_insert(with_slack);
        if may_grow {
            *quota = with_slack.max(*quota);
        } else if level == Level::Full {
            // The memory that the queue has freed is evidently in use, or too fragmented to be
            // reused.
            *quota = with_slack.min(*quota);
        }

        let slack = if is_plain { PLAIN_SLACK_BYTES } else { SLACK_BYTES };
        queue_bytes <= *quota + slack
    }

    /// Whether the groups' indexes must stop growing. If they were recently freed, they stop before
    /// any publish is refused, and leave `checkpoint_bytes` free, so that they are freed and
    /// rebuilt less often.
    pub(super) fn stops_indexes(&self, were_freed: bool, checkpoint_bytes: u64) -> bool {
        let short = self.limit / 100 * MEMORY_SHORT_PERCENT;
        if !were_freed {
            return self.used >= short;
        }
        let warning = self.limit / 100 * MEMORY_WARNING_PERCENT;
        self.used >= warning || self.used + checkpoint_bytes >= short
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// An account of 1,000 MiB, of which `percent` are used.
    fn account(percent: u64) -> Account {
        let mut account = Account::new(1_000 * MIB);
        account.set_used(percent * 10 * MIB);
        account
    }

    fn demand(queue_bytes: u64) -> Demand {
        Demand {
            queue: QueueId(1),
            queue_bytes,
            largest_bytes: 600 * MIB,
            is_plain: false,
            is_consumed: false,
        }
    }

    /// Whether a queue of this size may grow by a tenth.
    fn may_grow(percent: u64, queue_bytes: u64) -> bool {
        let mut account = account(percent);
        assert!(account.admits(demand(queue_bytes)), "a queue may always keep its size");
        account.admits(demand(queue_bytes + queue_bytes / 10))
    }

    #[test]
    fn larger_queues_stop_growing_first() {
        for (percent, expected) in [
            (84, [true, true, true]),
            (85, [false, true, true]),
            (88, [false, false, true]),
            (92, [false, false, false]),
        ] {
            let growing = [600, 100, 10].map(|size| may_grow(percent, size * MIB));
            assert_eq!(growing, expected, "at {percent}%");
        }
    }

    #[test]
    fn a_queue_may_refill_what_it_has_freed_until_memory_is_full() {
        for (percent, may_refill) in [(89, true), (93, false)] {
            let mut account = account(percent);
            assert!(account.admits(demand(600 * MIB)));
            assert!(account.admits(demand(300 * MIB)));
            assert_eq!(account.admits(demand(600 * MIB)), may_refill, "at {percent}%");
        }
    }

    #[test]
    fn only_a_small_queue_that_is_consumed_grows_on_a_full_broker() {
        for (queue_bytes, may_grow) in [(MIB, true), (100 * MIB, false)] {
            let mut account = account(93);
            assert!(account.admits(demand(queue_bytes)));
            let doubled = Demand { is_consumed: true, ..demand(2 * queue_bytes) };
            assert_eq!(account.admits(doubled), may_grow);
        }
    }

    #[test]
    fn quotas_end_when_memory_is_available_again() {
        let mut account = account(86);
        assert!(account.admits(demand(500 * MIB)));
        assert!(!account.admits(demand(600 * MIB)));

        account.set_used(840 * MIB);
        account.set_used(860 * MIB);
        assert!(account.admits(demand(600 * MIB)));
    }

    #[test]
    fn plain_messages_flow_through_a_full_broker_while_consumers_keep_up() {
        let mut account = account(93);
        let plain = |queue_bytes| Demand { is_plain: true, ..demand(queue_bytes) };
        assert!(account.admits(plain(0)));
        assert!(account.admits(plain(20_000)));
        assert!(!account.admits(plain(MIB)));
    }

    #[test]
    fn only_messages_that_are_large_for_the_limit_need_a_reserve() {
        assert_eq!(Account::new(256 * MIB).reserve_for(MIB), 0);
        assert_eq!(Account::new(512 * MIB).reserve_for(16 * MIB), 0);
        assert_eq!(Account::new(200 * MIB).reserve_for(15 * MIB), 25 * MIB);
    }

    #[test]
    fn retries_need_a_reserve_only_if_saving_them_could_exceed_the_limit() {
        assert_eq!(account(0).reserve_for_retries(80 * MIB), 0);
        assert_eq!(account(0).reserve_for_retries(130 * MIB), 50 * MIB);
    }

    #[test]
    fn only_indexes_that_were_freed_leave_room_for_a_checkpoint() {
        assert!(!account(87).stops_indexes(false, 200 * MIB));
        assert!(account(88).stops_indexes(false, 0));

        assert!(!account(67).stops_indexes(true, 200 * MIB));
        assert!(account(68).stops_indexes(true, 200 * MIB));
        assert!(account(80).stops_indexes(true, 0));
    }

    #[test]
    fn no_publish_may_pass_the_ceiling() {
        assert!(account(90).can_afford(50 * MIB));
        assert!(!account(90).can_afford(51 * MIB));
    }
}
