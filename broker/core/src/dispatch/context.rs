//! [`Context`]: the durable state of one group, and the time.

use crate::controls::Rules;
use crate::dispatch::GroupKey;
use crate::group::Group;
use crate::ids::Millis;
use crate::queue::Queue;
use crate::state::State;

/// A group, its queue, and the current time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Context<'a> {
    pub(crate) queue: &'a Queue,
    pub(crate) group: &'a Group,
    pub(crate) now: Millis,
}

impl<'a> Context<'a> {
    /// Looks up a group. Returns `None` if it or its queue was deleted.
    #[inline]
    pub(crate) fn of(state: &'a State, key: GroupKey, now: Millis) -> Option<Context<'a>> {
        let queue = state.queue(key.queue)?;
        Some(Context { queue, group: queue.groups().get(&key.group)?, now })
    }

    /// Returns the effective settings of the group.
    #[inline]
    pub(crate) fn rules(self) -> Rules<'a> {
        self.queue.rules(self.group)
    }
}
