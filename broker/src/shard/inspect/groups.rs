//! Computes how many messages a seek or the deletion of a group affects.

use qwerq_core::{Body, GroupEffect};

use super::View;

impl View<'_> {
    /// Returns the effect of an entry that deletes or seeks a group. Returns `None` for other
    /// entries, or if the group is gone.
    pub(in crate::shard) fn effect_of(&self, body: &Body) -> Option<GroupEffect> {
        let (Body::GroupDeleted { queue, group } | Body::Sought { queue, group, .. }) = body else {
            return None;
        };
        let queue = self.state.queue(*queue)?;
        let group = queue.groups().get(group)?;
        Some(if let Body::Sought { to, .. } = body {
            queue.effect_of_seek(group, *to)
        } else {
            queue.effect_of_deletion(group)
        })
    }
}
