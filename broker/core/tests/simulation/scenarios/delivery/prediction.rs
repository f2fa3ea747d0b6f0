//! Compares the counts that operators see before a group's deletion or seek with the actual effect
//! of the entry.

use std::collections::BTreeSet;

use qwerq_core::{Body, GroupEffect, GroupId, Queue, QueueId, Seq, State};

/// The counts, and the queue before the entry.
pub(super) struct Prediction {
    effect: GroupEffect,
    queue: QueueId,
    group: GroupId,
    stored: u64,
    unsettled: BTreeSet<Seq>,
}

impl Prediction {
    /// Returns `None` if the entry neither deletes nor seeks an existing group.
    pub(super) fn of(state: &State, body: &Body) -> Option<Prediction> {
        let (id, group, to) = match *body {
            Body::GroupDeleted { queue, group } => (queue, group, None),
            Body::Sought { queue, group, to } => (queue, group, Some(to)),
            _ => return None,
        };
        let queue = state.queue(id)?;
        let changed = queue.groups().get(&group)?;
        let effect = to.map_or_else(
            || queue.effect_of_deletion(changed),
            |to| queue.effect_of_seek(changed, to),
        );
        Some(Prediction {
            effect,
            queue: id,
            group,
            stored: queue.messages().count(),
            unsettled: unsettled(queue, group),
        })
    }

    pub(super) fn check(self, state: &State) {
        let queue = state.queue(self.queue).expect("a change of a group leaves its queue");
        let after = unsettled(queue, self.group);
        let happened = GroupEffect {
            dropped: self.unsettled.difference(&after).count() as u64,
            removed: self.stored - queue.messages().count(),
            repeated: after.difference(&self.unsettled).count() as u64,
        };
        assert_eq!(self.effect, happened, "the counts for {:?} of {}", self.group, queue.name);
    }
}

fn unsettled(queue: &Queue, group: GroupId) -> BTreeSet<Seq> {
    let group = queue.groups().get(&group);
    (0..queue.next_seq()).filter(|seq| group.is_some_and(|group| !group.is_settled(*seq))).collect()
}
