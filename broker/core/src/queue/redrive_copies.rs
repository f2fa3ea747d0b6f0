//! The copies that redrives have appended to a stream for one group. They are no part of the
//! stream's history, so readers, new groups and replays pass over them.
//!
//! Only their positions are stored. Every other group settles a copy when it arrives, so a group
//! that has not settled one is its recipient.

use std::ops::Range;

use crate::collections::interval::IntervalSet;
use crate::encoding::codec::{DecodeError, Decoder};
use crate::encoding::format::{self, Format};
use crate::group::Group;
use crate::ids::Seq;
use crate::options::{Mode, RedriveScope};
use crate::queue::Queue;

/// Deleted copies are remembered while there are at most this many runs of copies, so that a reader
/// which resumes before them does not count them as a gap.
const RUNS_KEPT: usize = 1_024;

impl Queue {
    /// Whether it is a stream that is [ready](RedriveScope) to hide redriven copies.
    #[must_use]
    pub fn hides_copies(&self) -> bool {
        self.options.mode == Mode::Stream && self.options.redrive_scope == RedriveScope::Group
    }

    /// Whether the message at `seq` is a copy that only one group reads.
    #[must_use]
    pub fn is_hidden_copy(&self, seq: Seq) -> bool {
        self.hidden_copies.contains(seq)
    }

    /// Returns the first stored message at or after `from` that is not a hidden copy.
    #[must_use]
    #[inline]
    pub fn next_in_history(&self, from: Seq) -> Option<Seq> {
        let mut seq = self.messages.next_at(from)?;
        while let Some(copies) = self.hidden_copies.find(seq) {
            seq = self.messages.next_at(copies.end)?;
        }
        Some(seq)
    }

    /// Counts the positions in `seqs`, stored or not, that are neither hidden copies nor left out
    /// by a restore or a recovery.
    #[inline]
    #[must_use]
    pub fn count_in_history(&self, seqs: Range<Seq>) -> u64 {
        if seqs.is_empty() {
            return 0;
        }
        let mut count = seqs.end - seqs.start;
        let unused = self.unused_offsets.within(seqs.clone());
        for outside in self.hidden_copies.within(seqs).chain(unused) {
            count -= outside.end - outside.start;
        }
        count
    }

    /// Counts the events of the history in `seqs` that are no longer stored.
    #[must_use]
    pub fn count_deleted(&self, seqs: Range<Seq>) -> u64 {
        let gaps = self.messages.gaps(seqs.start, seqs.end);
        gaps.into_iter().map(|gap| self.count_in_history(gap)).sum()
    }

    /// Returns the hidden copies that a group passes over if it restarts at `from`: all except
    /// those that it has yet to handle.
    pub(crate) fn copies_to_pass(&self, group: &Group, from: Seq) -> IntervalSet {
        let mut passed = IntervalSet::default();
        for copies in self.hidden_copies.within(from..Seq::MAX) {
            passed.insert(copies.start..copies.end.min(group.floor));
            for settled in group.settled.within(copies) {
                passed.insert(settled);
            }
        }
        passed
    }

    /// Adds hidden copies, and forgets the oldest deleted ones.
    pub(crate) fn hide_copies(&mut self, seqs: &[Seq]) {
        self.hidden_copies.insert_all(seqs);
        let surplus = self.hidden_copies.len().saturating_sub(RUNS_KEPT);
        let first_seq = self.first_seq();
        let deleted = self.hidden_copies.within(0..first_seq).take(surplus).last();
        if let Some(deleted) = deleted {
            self.hidden_copies.remove_below(deleted.end);
        }
    }

    pub(crate) fn encode_hidden_copies(&self, out: &mut Vec<u8>) {
        out.push(Format::MISREADS.0);
        self.hidden_copies.encode(out);
    }

    pub(crate) fn decode_hidden_copies(
        &mut self,
        from: &mut Decoder<'_>,
    ) -> Result<(), DecodeError> {
        format::format(from, "hidden copies version")?;
        self.hidden_copies.decode(from, "hidden copies")
    }
}
