//! The unmatched messages that wait in their own queue until they can become dead letters.
//!
//! Every group has settled them, so they are in no backlog and block no key. They still count
//! toward the limits of their queue. `dispatch/filter/overflow.rs` decides which messages are held
//! back, and when they move on.

use crate::collections::interval::IntervalSet;
use crate::dispatch::Held;
use crate::encoding::codec::{DecodeError, Decoder};
use crate::encoding::format::{self, Format};
use crate::ids::{GroupId, Seq};
use crate::queue::Queue;
use crate::queue::settled_events::Events;

impl Queue {
    /// Returns the number and the size of the messages that are held back.
    #[must_use]
    pub fn held_back(&self) -> Held {
        Held { messages: self.held_back.seqs.count(), bytes: self.held_back.bytes }
    }

    /// Whether a message is held back.
    #[must_use]
    #[inline]
    pub fn is_held_back(&self, seq: Seq) -> bool {
        !self.held_back.seqs.is_empty() && self.held_back.seqs.contains(seq)
    }

    /// Returns the positions of the messages that are held back.
    pub(crate) fn held_back_seqs(&self) -> &IntervalSet {
        &self.held_back.seqs
    }

    /// Holds back those of `seqs` that are stored, and that no group waits for.
    pub(crate) fn hold_back(&mut self, seqs: &[Seq]) {
        for &seq in seqs {
            if self.groups.values().all(|group| group.is_settled(seq)) {
                self.held_back.add(&self.messages, seq);
            }
        }
    }

    /// Subtracts a message that is about to be removed. Returns whether it was held back.
    #[inline]
    pub(crate) fn forget_held_back(&mut self, seq: Seq) -> bool {
        let was_held_back = self.is_held_back(seq);
        if was_held_back {
            self.held_back.remove(&self.messages, seq);
        }
        was_held_back
    }

    /// Subtracts the messages below `to`, which are about to be removed. Returns whether any of
    /// them was held back.
    pub(crate) fn forget_held_back_below(&mut self, to: Seq) -> bool {
        let before = self.held_back.seqs.count();
        self.held_back.remove_below(&self.messages, to);
        self.held_back.seqs.count() < before
    }

    /// Drops the messages that are gone or that a group waits for again, after loading or after a
    /// group was added or moved. Returns whether any message was held back before.
    pub(crate) fn recount_held_back(&mut self) -> bool {
        let before = std::mem::take(&mut self.held_back);
        for mut run in before.seqs.iter() {
            while !run.is_empty() {
                let (is_settled, alike) = self.is_settled_by_all(run.start);
                let end = alike.end.min(run.end);
                if is_settled {
                    self.held_back.add_all(&self.messages, run.start..end);
                }
                run.start = end;
            }
        }
        !before.seqs.is_empty()
    }

    /// Stops holding messages back, because the filter of `changed` may match them now. They are
    /// reopened for every group with a filter, since one change may replace several filters. Returns
    /// the messages, and those groups.
    pub(crate) fn reopen_held_back(&mut self, changed: GroupId) -> (Vec<Seq>, Vec<GroupId>) {
        let Events { seqs, .. } = std::mem::take(&mut self.held_back);
        let seqs: Vec<Seq> = seqs.iter().flatten().collect();
        let mut groups = Vec::new();
        for group in self.groups.values_mut().filter(|_| !seqs.is_empty()) {
            if group.id != changed && group.filter.is_none() {
                continue;
            }
            let reopened = seqs.iter().filter(|seq| group.unsettle(**seq)).count() as u64;
            if let Some(filter) = &mut group.filter {
                filter.filtered = filter.filtered.saturating_sub(reopened);
            }
            groups.push(group.id);
        }
        (seqs, groups)
    }

    pub(crate) fn encode_held_back(&self, out: &mut Vec<u8>) {
        out.push(Format::HELD_BACK.0);
        self.held_back.seqs.encode(out);
    }

    /// Decodes that row. [`Queue::recount_held_back`] must follow, which counts the bytes.
    pub(crate) fn decode_held_back(&mut self, from: &mut Decoder<'_>) -> Result<(), DecodeError> {
        format::format(from, "held-back messages version")?;
        self.held_back.seqs.decode(from, "held-back messages")
    }

    /// Whether each held-back message is stored and counted, and no group waits for it.
    pub(super) fn is_held_back_exact(&self) -> bool {
        let Events { seqs, bytes } = &self.held_back;
        let is_settled = |run: &std::ops::Range<Seq>| {
            self.groups.values().all(|group| group.next_unsettled(run.start) >= run.end)
        };
        seqs.iter().all(|run| is_settled(&run))
            && seqs.iter().map(|run| self.messages.count_in(run)).sum::<u64>() == seqs.count()
            && seqs.iter().map(|run| self.messages.bytes_in(run)).sum::<u64>() == *bytes
    }
}
