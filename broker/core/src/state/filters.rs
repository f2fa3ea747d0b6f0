//! Applies the entries that set a group's filter or settle the messages that it excludes.
//!
//! The state stores the text of a filter and never interprets it. The leader evaluates the messages
//! (`dispatch/filter/mod.rs`) and writes the result into an entry, so all nodes agree however
//! their version interprets the text.

use std::ops::{Bound, Range};

use super::State;
use crate::collections::interval::runs_of;
use crate::encoding::format::Format;
use crate::entry::{Applied, Reopened, Rerouted, Settle};
use crate::group::GroupFilter;
use crate::ids::{GroupId, QueueId, Seq};

impl State {
    /// Sets a group's filter, or removes it if `expression` is empty.
    pub(super) fn filter_set(&mut self, id: QueueId, group: GroupId, expression: &str) -> Applied {
        let Some(found) = self.queues.get_mut(&id).and_then(|queue| queue.groups.get_mut(&group))
        else {
            return Applied::Nothing;
        };
        let filtered = found.filter().map_or(0, |former| former.filtered);
        found.filter = (!expression.is_empty())
            .then(|| GroupFilter { expression: expression.into(), filtered });
        self.dirty.groups.insert((id, group));

        let queue = self.queues.get_mut(&id).expect("it has the group");
        let (seqs, groups) = queue.reopen_held_back(group);
        self.dirty.held_back.extend((!seqs.is_empty()).then_some(id));
        self.dirty.groups.extend(groups.iter().map(|group| (id, *group)));
        Applied::FilterSet(id, group, Reopened { seqs, groups })
    }

    /// Settles messages that do not match a group's filter. Unlike an ack, this does not
    /// acknowledge the gaps that retention has left.
    pub(super) fn filtered_out(&mut self, settle: Settle) -> Applied {
        let Some(runs) = self.settle_by_filter(&settle) else { return Applied::Nothing };
        let queue = &self.queues[&settle.queue];
        // Filters run in the order of their groups. So the next group usually still needs the
        // messages, and the others need no check.
        let next = queue.groups.range((Bound::Excluded(settle.group), Bound::Unbounded)).next();
        let mut settled = Vec::new();
        for mut run in runs {
            while !run.is_empty() {
                let needed =
                    next.map_or(run.end..run.end, |(_, it)| it.next_unsettled_run(run.start));
                settled.extend(run.start..needed.start.min(run.end));
                run.start = needed.end;
            }
        }
        self.remove_settled(settle.queue, settled.iter().copied());

        // Deleted messages would otherwise remain as gaps between the handled ones.
        let messages = &self.queues[&settle.queue].messages;
        settled.retain(|seq| !messages.has(*seq));
        self.note_handled(settle.queue, &settled);
        Applied::FilteredOut(settle)
    }

    /// Settles messages for one group, and reopens them for others. They are kept even if all
    /// groups have then settled them. A message that an earlier entry removed is not restored.
    ///
    /// With no other group to go to, they are held back, unless they are dead letters already.
    pub(super) fn rerouted(&mut self, Rerouted { from, mut to }: Rerouted) -> Applied {
        let seqs: Vec<Seq> = self.settle_by_filter(&from).into_iter().flatten().flatten().collect();
        let Some(queue) = self.queues.get_mut(&from.queue) else { return Applied::Nothing };
        if to.is_empty() && !queue.is_dlq() && self.format >= Format::HELD_BACK {
            queue.hold_back(&seqs);
            self.dirty.held_back.insert(from.queue);
        }
        to.retain(|id| queue.groups.contains_key(id));
        for id in &to {
            let group = queue.groups.get_mut(id).expect("just found");
            let reopened = seqs.iter().filter(|seq| group.unsettle(**seq)).count() as u64;
            if let Some(filter) = &mut group.filter {
                filter.filtered = filter.filtered.saturating_sub(reopened);
            }
            self.dirty.groups.insert((from.queue, *id));
        }
        queue.recount_settled_events();
        self.dirty.replayed_events.extend(queue.is_replayed().then_some(from.queue));
        Applied::Rerouted(Rerouted { from: Settle { seqs, ..from }, to })
    }

    /// Settles messages that a filter has rejected. Returns the runs of newly settled messages, or
    /// `None` if the group was deleted.
    fn settle_by_filter(&mut self, settle: &Settle) -> Option<Vec<Range<Seq>>> {
        let group = self.queues.get_mut(&settle.queue)?.groups.get_mut(&settle.group)?;
        let mut settled = Vec::new();
        for mut run in runs_of(&settle.seqs) {
            while !run.is_empty() {
                let unsettled = group.next_unsettled_run(run.start);
                let part = unsettled.start..unsettled.end.min(run.end);
                if !part.is_empty() {
                    group.settle_run(part.clone());
                    settled.push(part);
                }
                run.start = unsettled.end;
            }
        }
        if let Some(filter) = &mut group.filter {
            filter.filtered += settled.iter().map(|run| run.end - run.start).sum::<u64>();
        }
        self.dirty.groups.insert((settle.queue, settle.group));
        Some(settled)
    }
}
