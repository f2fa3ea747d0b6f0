//! Previews how many messages a group deletion or a seek would affect.
//!
//! It changes nothing. `state/mod.rs` and `state/moves.rs` carry the changes out, and the
//! simulation compares them with these counts.

use crate::group::Group;
use crate::ids::Seq;
use crate::options::Mode;
use crate::queue::Queue;

/// The effect of a group deletion or a seek on messages.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct GroupEffect {
    /// Unsettled messages that the group will no longer receive.
    pub dropped: u64,
    /// Messages that are deleted, because no group needs them any more.
    pub removed: u64,
    /// Messages that the group has settled or skipped, and will now receive. The core cannot
    /// evaluate a filter, so it includes those that the group's filter rejects.
    pub repeated: u64,
}

impl Queue {
    /// Returns the effect of deleting one of its groups.
    #[must_use]
    pub fn effect_of_deletion(&self, group: &Group) -> GroupEffect {
        // A queue without groups keeps its messages.
        let end = if self.groups.len() == 1 { 0 } else { self.next_seq };
        GroupEffect {
            dropped: self.lag(group),
            removed: self.removable_without(group, end),
            repeated: 0,
        }
    }

    /// Returns the effect of moving one of its groups to a position.
    #[must_use]
    pub fn effect_of_seek(&self, group: &Group, to: Seq) -> GroupEffect {
        let to = to.min(self.next_seq);
        let settled_below: u64 = group
            .settled
            .iter()
            .map(|settled| settled.end.min(to).saturating_sub(settled.start))
            .sum();
        let dropped = to.saturating_sub(group.floor) - settled_below;
        let passed: u64 =
            self.copies_to_pass(group, to).iter().map(|seqs| self.messages.count_in(seqs)).sum();
        let replayed = self.messages.count_in(to..self.next_seq) - passed;
        let repeated = replayed.saturating_sub(self.lag(group) - dropped);
        GroupEffect { dropped, removed: self.removable_without(group, to), repeated }
    }

    /// Returns the messages that a seek to `to` repeats, in ascending order.
    pub fn repeated_by_seek<'a>(
        &'a self,
        group: &'a Group,
        to: Seq,
    ) -> impl Iterator<Item = Seq> + use<'a> {
        let passed = self.copies_to_pass(group, to);
        let settled = std::iter::once(to..group.floor).chain(group.settled.within(to..Seq::MAX));
        let stored = settled.flat_map(move |seqs| {
            let first = self.messages.next_at(seqs.start);
            std::iter::successors(first, |seq| self.messages.next_at(seq + 1))
                .take_while(move |seq| *seq < seqs.end)
        });
        stored.filter(move |seq| !passed.contains(*seq))
    }

    /// Counts the stored messages below `end` that all other groups have settled. A stream removes
    /// none of them, and a queue keeps those that are held back.
    fn removable_without(&self, group: &Group, end: Seq) -> u64 {
        if self.options.mode == Mode::Stream {
            return 0;
        }
        let others = || self.groups.values().filter(|other| other.id != group.id);
        let below_all_floors = others().map(Group::ack_floor).fold(end, Seq::min);
        let end = others().map(Group::settled_end).fold(end, Seq::min);
        let above = std::iter::successors(self.messages.next_at(below_all_floors), |seq| {
            self.messages.next_at(seq + 1)
        });
        let scattered = above
            .take_while(|seq| *seq < end)
            .filter(|seq| others().all(|other| other.is_settled(*seq)));
        let held_back: u64 = self.held_back_seqs().within(0..end).map(|it| it.end - it.start).sum();
        self.messages.count_in(0..below_all_floors) + scattered.count() as u64 - held_back
    }
}
