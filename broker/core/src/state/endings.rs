//! Applies [`Finished`], the only entry that carries the outcome of a message in a group.
//!
//! It returns the same [`Applied`] as the plain entry for that outcome, so other code need not know
//! about it. `records.rs` stores the records.

use super::State;
use crate::collections::interval::IntervalSet;
use crate::entry::{Applied, Endings, Finished, Moved, Origin, Settle};
use crate::ids::{Millis, QueueId, Seq};
use crate::record::Outcome;

impl State {
    /// Whether finishing a message must be written as [`Finished`], because a record or a fan-in
    /// set needs its outcome.
    #[must_use]
    #[inline]
    pub fn needs_outcome(&self, queue: QueueId, seq: Seq) -> bool {
        self.queue(queue).is_some_and(|queue| queue.keeps_records() || queue.part_at(seq).is_some())
    }

    /// Returns the indexes of the messages that the entry would finish if it were applied now. An
    /// earlier entry may have settled or removed the others.
    #[must_use]
    pub fn ending_now(&self, endings: &Endings) -> Vec<usize> {
        let Some(queue) = self.queue(endings.queue) else { return Vec::new() };
        let group = match endings.group.map(|group| queue.groups.get(&group)) {
            Some(None) => return Vec::new(),
            group => group.flatten(),
        };

        // Positions are usually ascending, and then cannot contain duplicates.
        let mut seen =
            (!endings.seqs.is_sorted_by(|seq, next| seq < next)).then(IntervalSet::default);
        let mut is_first = |seq: Seq| {
            seen.as_mut().is_none_or(|seen| {
                let is_new = !seen.contains(seq);
                seen.insert(seq..seq + 1);
                is_new
            })
        };
        let is_open =
            |seq: Seq| queue.messages.has(seq) && group.is_none_or(|group| !group.is_settled(seq));
        endings
            .seqs
            .iter()
            .enumerate()
            .filter(|(_, seq)| is_open(**seq) && is_first(**seq))
            .map(|(at, _)| at)
            .collect()
    }

    /// Stores the records and the outcomes of parts, then settles, moves or removes the messages.
    pub(super) fn finished(&mut self, now: Millis, finished: Finished) -> Applied {
        let ending = self.ending_now(&finished.endings);
        self.ended(now, &finished, &ending);
        let Finished { endings: Endings { queue, group, outcome, seqs }, dead_letters, records: _ } =
            finished;
        match (outcome, group) {
            (Outcome::DeadLettered, _) => self.moved(
                now,
                Moved { origin: Origin::Failed { queue, group, seqs }, items: dead_letters },
            ),
            (_, Some(group)) => self.settle(now, Settle { queue, group, seqs }),
            (_, None) => self.removed(queue, seqs),
        }
    }

    /// Counts the finished parts and stores the records, once per message. `ending` has the indexes
    /// of the entry's messages that finish now. They are still stored, and their group has not
    /// settled them yet.
    fn ended(&mut self, now: Millis, finished: &Finished, ending: &[usize]) {
        self.end_parts(&finished.endings, ending);
        self.store_records(
            now,
            finished.endings.queue,
            ending.iter().filter_map(|at| finished.record(*at)),
        );
    }
}
