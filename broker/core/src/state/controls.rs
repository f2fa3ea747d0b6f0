//! Applies changes to the [controls](crate::controls) of a queue or group.

use super::State;
use crate::controls::{Control, Controls};
use crate::entry::Applied;
use crate::ids::{GroupId, Millis, QueueId};

impl State {
    /// Deletes the pauses that have ended at `now`, so that no row needs format 4 for them. It
    /// changes the state without an entry, so it may be called only on the data of a stopped single
    /// broker.
    pub fn forget_ended_pauses(&mut self, now: Millis) {
        let mut changes = Vec::new();
        for queue in self.queues() {
            for group in queue.groups.keys().copied().map(Some).chain([None]) {
                let set =
                    queue.controls(group).filter(|controls| **controls != Controls::default());
                changes
                    .extend(set.map(|controls| (queue.id, group, Control::Pause(controls.pause))));
            }
        }
        // Any change drops the expired pauses, so reapplying the current pause is enough.
        for (queue, group, unchanged) in changes {
            self.controlled(now, queue, group, unchanged);
        }
    }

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
        let format = control.format();
        controls.change(now, control);
        self.dirty.controls.insert((id, group));
        self.uses(format);
        Applied::Controlled(id, group)
    }
}
