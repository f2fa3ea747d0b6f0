//! Counts the messages that enter and leave each queue, for rates. Only the shard's thread updates
//! the counters, so they need no atomics.

use qwerq_core::QueueId;
use rustc_hash::FxHashMap;

use crate::metrics::Activity;
use crate::metrics::RecentMisreads;

/// The counts of all queues. Events come in runs for one queue, so the last queue is cached.
#[derive(Default)]
pub(in crate::shard) struct Activities {
    queues: FxHashMap<QueueId, Activity>,
    current: Option<(QueueId, Activity)>,
    pub(in crate::shard) misreads: RecentMisreads<QueueId>,
}

impl Activities {
    /// Returns the counters of a queue for updating.
    pub(in crate::shard) fn of(&mut self, queue: QueueId) -> &mut Activity {
        if self.current.is_none_or(|(current, _)| current != queue) {
            self.put_back();
            let activity = self.queues.get(&queue).copied().unwrap_or_default();
            self.current = Some((queue, activity));
        }
        &mut self.current.as_mut().expect("just set").1
    }

    /// The counts of a queue so far.
    pub(in crate::shard) fn get(&self, queue: QueueId) -> Activity {
        match self.current {
            Some((current, activity)) if current == queue => activity,
            _ => self.queues.get(&queue).copied().unwrap_or_default(),
        }
    }

    /// Forgets a queue that was deleted.
    pub(in crate::shard) fn forget(&mut self, queue: QueueId) {
        self.current.take_if(|(current, _)| *current == queue);
        self.queues.remove(&queue);
        self.misreads.forget(&queue);
    }

    fn put_back(&mut self) {
        if let Some((queue, activity)) = self.current.take() {
            self.queues.insert(queue, activity);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_queue_has_counts_of_its_own() {
        let a = QueueId(1);
        let b = QueueId(2);
        let mut activities = Activities::default();
        activities.of(a).published += 2;
        activities.of(b).acked += 1;
        activities.of(a).published += 3;
        assert_eq!(activities.get(a).published, 5);
        assert_eq!(activities.get(b), Activity { acked: 1, ..Activity::default() });
        activities.forget(a);
        assert_eq!((activities.get(a), activities.get(b).acked), (Activity::default(), 1));
    }
}
