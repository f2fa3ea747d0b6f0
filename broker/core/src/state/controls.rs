//! Applies changes to the [controls](crate::controls) of a queue or group.

use super::State;
use crate::controls::Control;
use crate::entry::Applied;
use crate::ids::{GroupId, Millis, QueueId};

impl State {
    /// Applies a change to the controls of a group, or of the queue if `group` is `None`.
    pub(super) fn controlled(
        &mut self,
        now: Millis,
        id: QueueId,
        group: Option<GroupId>,
        control: Control,
    ) -> Applied {
        let Some(controls) = self.queues.get_mut(&id).and_then(|queue| queue.controls_mut(group))
        else {
            return Applied::Nothing;
        };
        controls.change(now, control);
        self.dirty.controls.insert((id, group));
        Applied::Controlled(id, group)
    }
}
