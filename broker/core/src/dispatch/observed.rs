//! What an operator's lists and figures ask of dispatch about one group.
//!
//! It only reads. `lane_census.rs` of this crate and the broker's figures use it.

use super::{Dispatch, GroupKey};
use crate::group::Group;
use crate::ids::{Millis, Seq};
use crate::queue::Queue;

impl Dispatch {
    /// Whether a consumer of the group holds the message.
    pub(crate) fn has_lease(&self, key: GroupKey, seq: Seq) -> bool {
        self.groups.get(&key).is_some_and(|run| run.leased.contains_key(&seq))
    }

    /// Whether a limit or the pause of a lane keeps waiting messages from a group. More consumers would not help then.
    #[must_use]
    pub fn is_at_limit(&self, queue: &Queue, group: &Group, now: Millis) -> bool {
        let (key, rules) = (GroupKey { queue: queue.id, group: group.id }, queue.rules(group));
        let Some(run) = self.groups.get(&key).filter(|_| rules.limits_anything(now)) else { return false };
        let (in_flight, max) = (run.leased.len() as u64, rules.limits().max_in_flight);
        let is_held = run.least_loaded().is_some() || (max != 0 && in_flight >= max);
        is_held && queue.lag(group) > in_flight + run.backing_off.len() as u64 + self.waiting_for_keys(queue, group)
    }
}
