//! Decides whether a queue may become a stream, or a stream a queue.
//!
//! A consumer that starts first creates a plain queue, which its owner may have declared as a
//! stream. The modes differ only in what happens to messages, so the change is safe until the
//! first one arrives.

use qwerq_core::controls::{Controls, OwnLimits};
use qwerq_core::{Priority, Queue};
use qwerq_proto::{ErrorCode, wire};

use crate::shard::admin::Planner;

impl Planner<'_> {
    /// Refuses to change the mode of a queue that has held a message, or whose other settings need
    /// its current mode.
    pub(in crate::shard::admin) fn check_mode_can_change(
        &self,
        queue: &Queue,
    ) -> Result<(), wire::Error> {
        let state = self.view.state;
        let reason = if queue.has_held_messages() {
            "it has held messages; create another one".to_owned()
        } else if queue.is_dlq() {
            "it is a dead letter queue".to_owned()
        } else if let Some(source) = state.dead_letter_sources(&queue.name).next() {
            format!("it is the dead letter queue of `{}`", source.name)
        } else if self.uses_lanes(queue) {
            "a stream has no lanes or priorities; remove them from its groups, lanes and schedules"
                .to_owned()
        } else {
            return Ok(());
        };

        let text = format!("the mode of `{}` cannot change: {reason}", queue.name);
        Err(ErrorCode::WrongMode.with(text).detail("queue", &queue.name))
    }

    fn uses_lanes(&self, queue: &Queue) -> bool {
        let has_lanes = |controls: &Controls| {
            !controls.lanes.is_empty() || controls.options.lane_limits != OwnLimits::default()
        };
        let scopes = queue.groups().keys().copied().map(Some).chain([None]);
        let mut schedules = self.view.state.schedules().of(queue.id, "");

        scopes.filter_map(|group| queue.controls(group)).any(has_lanes)
            || schedules.any(|(_, schedule)| {
                let message = &schedule.definition.message;
                !message.lane.is_empty() || message.priority != Priority::DEFAULT
            })
    }
}
