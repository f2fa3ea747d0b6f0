//! Changes of the [controls](crate::controls) of a queue or group.

use super::State;
use crate::controls::Control;
use crate::entry::Applied;
use crate::format::Format;
use crate::ids::{GroupId, Millis, QueueId};

impl State {
    pub(super) fn controlled(&mut self, now: Millis, id: QueueId, group: Option<GroupId>, control: Control) -> Applied {
        let Some(controls) = self.queues.get_mut(&id).and_then(|queue| queue.controls_mut(group)) else { return Applied::Nothing };
        controls.change(now, control);
        self.dirty.controls.insert((id, group));
        self.uses(Format::FLOW_CONTROL);
        Applied::Controlled(id, group)
    }
}
