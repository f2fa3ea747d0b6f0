//! What an operator's lists and figures ask of dispatch about one group.
//!
//! It only reads. `lane_census.rs` of this crate and the broker's figures use it.

use super::group_run::Context;
use super::{Dispatch, GroupKey};
use crate::group::Group;
use crate::ids::{Millis, Seq};
use crate::queue::Queue;

impl Dispatch {
    /// Whether a consumer of the group holds the message.
    pub(crate) fn has_lease(&self, key: GroupKey, seq: Seq) -> bool {
        self.groups.get(&key).is_some_and(|run| run.leased.contains_key(&seq))
    }

    /// Whether a limit or the pause of a lane keeps waiting messages from a group. Their age is then not the fault of its consumers.
    #[must_use]
    pub fn is_at_limit(&self, queue: &Queue, group: &Group, now: Millis) -> bool {
        let (key, rules) = (GroupKey { queue: queue.id, group: group.id }, queue.rules(group));
        let Some(run) = self.groups.get(&key).filter(|_| rules.limits_anything(now)) else { return false };
        let Some(oldest) = run.oldest_waiting(queue, group) else { return false };
        // A fast rate often allows a delivery at this very moment. A consumer that has room while messages wait shows it all the same.
        let busy = || (run.leased.len() + run.backing_off.len()) as u64 + run.waiting_for_keys(queue, group);
        run.explain_limits(Context { queue, group, now }, oldest.properties.lane).is_some()
            || (run.least_loaded().is_some() && queue.lag(group) > busy())
    }
}
