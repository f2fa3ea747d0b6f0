//! Decides whether other work is blocked until a proposed settlement is durable. If not, the shard
//! may defer its commit.

use crate::dispatch::{Dispatch, GroupKey};
use crate::ids::Seq;
use crate::state::State;

impl Dispatch {
    /// Whether a delivery or a publish may be blocked until a group has settled these messages.
    /// Returns `true` when in doubt.
    #[must_use]
    pub fn waits_for_settlement(&self, state: &State, key: GroupKey, seqs: &[Seq]) -> bool {
        let (Some(queue), Some(live)) = (state.queue(key.queue), self.groups.get(&key)) else {
            return true;
        };
        let Some(group) = queue.groups().get(&key.group) else { return true };
        let options = &queue.options;
        let messages = queue.messages();
        let counted = queue.counted();
        let is_half = |stored: u64, max: u64| max != 0 && stored >= max / 2;
        if is_half(counted.messages, options.max_messages)
            || is_half(counted.bytes, options.max_bytes)
            || options.lane_max_messages != 0
        {
            return true;
        }

        let has_backlog = group.lag(queue.next_seq()) > live.leased.len() as u64;
        // An ack can unblock another message, unless the acked message has no key and no limit
        // applies.
        let is_plain = |seq: &Seq| {
            live.leased.contains_key(seq)
                && messages.get(*seq).is_some_and(|meta| meta.properties.key == 0)
        };
        let is_limited = live.is_controlled
            || messages.plain_from() > 0
            || !live.suspects.is_empty()
            || live.isolation.is_some()
            || is_half(live.cursor.saturating_sub(group.ack_floor()), options.max_unsettled);
        has_backlog && (is_limited || !seqs.iter().all(is_plain))
    }
}
