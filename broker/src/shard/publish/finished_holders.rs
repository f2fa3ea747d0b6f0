//! Removes the holder of a unique key before a publish is admitted, if its work is done but the
//! state does not show that yet.
//!
//! With `unique_until = "finished"`, a message holds its key while it is stored. To free the key
//! any sooner would leave two unfinished messages after a crash, so this module commits first.

use qwerq_core::dispatch::GroupKey;
use qwerq_core::options::UniqueUntil;
use qwerq_core::{Proposal, QueueId, Seq, UniqueKey};

use crate::session::publish::Publish;
use crate::shard::{Fault, Shard};

impl Shard {
    /// Commits what may remove the messages that hold the keys of a publish: an ack that was not
    /// confirmed, and then the verdicts of filters that have fallen behind.
    pub(super) fn commit_finished_holders(
        &mut self,
        id: QueueId,
        publish: &Publish,
    ) -> Result<(), Fault> {
        let queue = self.state.queue(id).expect("just found or created");
        let dispatch = &self.leader.dispatch;
        let has_filters = || queue.groups().values().any(|group| group.filter().is_some());
        if queue.options.unique_until == UniqueUntil::Started
            || (dispatch.in_flight() == 0 && !has_filters())
        {
            return Ok(());
        }

        let keys = publish.items.with_options().filter_map(|(_, it)| UniqueKey::of(&it.unique_key));
        let mut holders: Vec<Seq> =
            keys.filter_map(|key| queue.messages().unique_keys().numbers(key).next()).collect();
        holders.sort_unstable();
        holders.dedup();
        if holders.iter().any(|seq| dispatch.is_settling(queue, *seq)) {
            self.commit()?;
        }

        let mut is_skipped = false;
        for seq in holders {
            for group in self.groups_that_will_skip(id, seq)? {
                let proposal = Proposal::FilterOut { group, seqs: vec![seq], unmatched: 0 };
                self.propose(self.clock.now(), proposal);
                is_skipped = true;
            }
        }
        if is_skipped { self.commit() } else { Ok(()) }
    }

    /// Returns the groups that have yet to settle a message, if another group has handled it and
    /// none of their filters matches it.
    fn groups_that_will_skip(&mut self, id: QueueId, seq: Seq) -> Result<Vec<GroupKey>, Fault> {
        let Some(queue) = self.state.queue(id).filter(|_| self.state.is_handled(id, seq)) else {
            return Ok(Vec::new());
        };
        let groups = Vec::from_iter(queue.groups().values().filter(|it| !it.is_settled(seq)));
        let keys = Vec::from_iter(groups.iter().map(|it| GroupKey { queue: id, group: it.id }));
        let may_skip = |key: &GroupKey| self.leader.dispatch.may_filter_out(*key, seq);
        if keys.is_empty() || !keys.iter().all(may_skip) {
            return Ok(Vec::new());
        }

        let filters = &mut self.leader.filters.groups;
        let is_unwanted = self.payloads.with(id, seq, |stored| {
            !groups
                .iter()
                .any(|group| filters.takes_stored(&self.deps, &self.state, queue, group, stored))
        })?;
        Ok(if is_unwanted == Some(true) { keys } else { Vec::new() })
    }
}
