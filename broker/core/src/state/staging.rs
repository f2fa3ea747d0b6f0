//! Encodes the rows of changed queues in steps before a checkpoint, so that many queues do not
//! stall the shard.
//!
//! Staged rows come first in the checkpoint. A row that changes again is marked dirty again, and
//! its later value overwrites the staged one.

use super::State;
use crate::encoding::row;
use crate::ids::{GroupId, QueueId};

impl State {
    /// Stages the rows of about `limit` changed queues, starting at `from`. Returns where to
    /// continue, or `None` if the rest is small enough for [`State::take_changes`].
    pub fn stage_rows(&mut self, from: QueueId, limit: usize) -> Option<QueueId> {
        let dirty = &mut self.dirty;
        let by_queues = dirty.queues.range(from..).nth(limit).copied();
        let by_groups = dirty.groups.range((from, GroupId(0))..).nth(limit).map(|(id, _)| *id);
        let end = QueueId(by_queues.into_iter().chain(by_groups).min()?.0 + 1);

        let gone = dirty.gone.take(from..end);
        dirty.chunks.extend(gone.chunks());
        for id in dirty.queues.extract_if(from..end, |_| true) {
            dirty.staged.extend(self.queues.get(&id).map(row::queue));
        }

        for (id, chunk) in dirty.chunks.extract_if((from, 0)..(end, 0), |_| true) {
            dirty.staged.extend(self.queues.get(&id).map(|queue| row::chunk(queue, chunk)));
        }
        let groups = (from, GroupId(0))..(end, GroupId(0));
        for (id, group) in dirty.groups.extract_if(groups, |_| true) {
            let Some(queue) = self.queues.get(&id) else { continue };
            dirty.staged.push(row::group(queue, group));
            if queue.is_shared() || self.handled.contains_key(&id) {
                dirty.stale_handled.push(id);
            }
        }

        let gone = gone.ranges();
        let mut relations = Vec::new();
        self.drop_relations_of_removed(&gone, &mut relations);
        self.dirty.staged.extend(relations);
        self.dirty.staged_gone.extend(gone);
        Some(end)
    }
}
