//! A set of sequence numbers stored as intervals, such as a group's settled messages above its
//! floor.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::encoding::codec::{DecodeError, Decoder, put_varint};
use crate::ids::Seq;

/// Returns the runs of consecutive numbers in a list, in its order.
pub(crate) fn runs_of(seqs: &[Seq]) -> impl Iterator<Item = Range<Seq>> + '_ {
    seqs.chunk_by(|seq, next| seq + 1 == *next).map(|run| run[0]..run[0] + run.len() as u64)
}

/// Disjoint, non-adjacent half-open intervals in ascending order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct IntervalSet {
    /// Maps the start of each interval to its end.
    intervals: BTreeMap<Seq, Seq>,
    /// The total length of the intervals.
    count: u64,
}

impl IntervalSet {
    /// Returns the number of intervals, which determines the memory use.
    #[must_use]
    pub fn len(&self) -> usize {
        self.intervals.len()
    }

    /// Whether no number is in the set.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.intervals.is_empty()
    }

    /// Returns the interval that contains `seq`.
    #[must_use]
    pub fn find(&self, seq: Seq) -> Option<Range<Seq>> {
        // Most lookups are in or beyond the last interval.
        let (&start, &end) = self.intervals.last_key_value()?;
        if seq >= start {
            return (seq < end).then_some(start..end);
        }
        let (&start, &end) = self.intervals.range(..=seq).next_back()?;
        (seq < end).then_some(start..end)
    }

    /// Returns the start of the first interval above `seq`.
    #[must_use]
    pub fn next_start(&self, seq: Seq) -> Option<Seq> {
        // Most lookups are beyond the last interval.
        self.intervals.last_key_value().filter(|(last, _)| **last > seq)?;
        self.intervals.range(seq + 1..).next().map(|(start, _)| *start)
    }

    /// Returns the first number at or above `seq` that is in the set.
    #[must_use]
    pub fn next_at(&self, seq: Seq) -> Option<Seq> {
        if self.contains(seq) { Some(seq) } else { self.next_start(seq) }
    }

    /// Returns the first run of numbers at or above `seq` that are not in the set. The last run
    /// ends at `Seq::MAX`.
    #[must_use]
    pub fn next_gap(&self, seq: Seq) -> Range<Seq> {
        let start = self.find(seq).map_or(seq, |interval| interval.end);
        start..self.next_start(start).unwrap_or(Seq::MAX)
    }

    /// Whether `seq` is in the set.
    #[must_use]
    pub fn contains(&self, seq: Seq) -> bool {
        self.find(seq).is_some()
    }

    /// Adds a range, and merges it with overlapping and adjacent intervals.
    pub fn insert(&mut self, range: Range<Seq>) {
        if range.is_empty() {
            return;
        }
        self.count += range.end - range.start;
        // Most ranges follow the last interval.
        if let Some(mut last) =
            self.intervals.last_entry().filter(|last| *last.get() == range.start)
        {
            *last.get_mut() = range.end;
            return;
        }

        let mut end = range.end;
        // Going from right to left, absorb the intervals that start inside the range or at its end.
        // Usually the first lookup finds the interval to extend.
        while let Some((&start, found_end)) = self.intervals.range_mut(..=range.end).next_back()
            && *found_end >= range.start
        {
            self.count -= range.end.min(*found_end) - range.start.max(start);
            end = end.max(*found_end);
            if start <= range.start {
                *found_end = end;
                return;
            }
            self.intervals.remove(&start);
        }
        self.intervals.insert(range.start, end);
    }

    /// Removes one number. Returns whether it was in the set.
    pub fn remove(&mut self, seq: Seq) -> bool {
        let Some(found) = self.find(seq) else { return false };
        self.intervals.remove(&found.start);
        let rest = [found.start..seq, seq + 1..found.end];
        self.intervals.extend(
            rest.into_iter().filter(|part| !part.is_empty()).map(|part| (part.start, part.end)),
        );
        self.count -= 1;
        true
    }

    /// Removes the numbers in a range.
    pub fn remove_range(&mut self, range: Range<Seq>) {
        while !range.is_empty()
            && let Some((&start, end)) = self.intervals.range_mut(..range.end).next_back()
            && *end > range.start
        {
            let old_end = std::mem::replace(end, range.start);
            self.count -= old_end.min(range.end) - start.max(range.start);
            if start >= range.start {
                self.intervals.remove(&start);
            }
            if old_end > range.end {
                self.intervals.insert(range.end, old_end);
            }
            if start <= range.start {
                return;
            }
        }
    }

    /// Adds numbers. A run of consecutive numbers costs one insertion.
    pub fn insert_all(&mut self, seqs: &[Seq]) {
        for run in runs_of(seqs) {
            self.insert(run);
        }
    }

    /// Removes the interval that starts at `seq`, and returns where it ends.
    pub fn take_starting_at(&mut self, seq: Seq) -> Option<Seq> {
        self.intervals.remove(&seq).inspect(|end| self.count -= end - seq)
    }

    /// Drops everything below `seq`.
    pub fn remove_below(&mut self, seq: Seq) {
        while let Some((&start, &end)) = self.intervals.first_key_value() {
            if start >= seq {
                return;
            }
            self.intervals.remove(&start);
            self.count -= end.min(seq) - start;
            if end > seq {
                self.intervals.insert(seq, end);
                return;
            }
        }
    }

    /// Returns the intervals in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = Range<Seq>> + '_ {
        self.intervals.iter().map(|(&start, &end)| start..end)
    }

    /// Returns the parts of the intervals that lie in `range`, in ascending order.
    pub fn within(&self, range: Range<Seq>) -> impl Iterator<Item = Range<Seq>> + '_ {
        let Range { start: from, end: to } = range;
        let first = self.find(from).map_or(from, |found| found.start);
        let parts =
            self.intervals.range(first..).map(move |(start, end)| from.max(*start)..to.min(*end));
        parts.take_while(|part| !part.is_empty())
    }

    /// Returns the largest number plus one.
    #[must_use]
    pub fn end(&self) -> Option<Seq> {
        self.intervals.last_key_value().map(|(_, &end)| end)
    }

    /// Returns how many numbers are in the set.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Appends the number of intervals, and the distance and length of each.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.len() as u64);
        let mut last = 0;
        for interval in self.iter() {
            put_varint(out, interval.start - last);
            put_varint(out, interval.end - interval.start);
            last = interval.end;
        }
    }

    /// Adds encoded intervals. `what` names them in an error.
    pub(crate) fn decode(
        &mut self,
        from: &mut Decoder<'_>,
        what: &'static str,
    ) -> Result<(), DecodeError> {
        let mut last: Seq = 0;
        for _ in 0..from.count(what)? {
            let start = last.saturating_add(from.varint()?);
            last = start.saturating_add(from.varint()?);
            self.insert(start..last);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    proptest::proptest! {
        #[test]
        fn agrees_with_a_plain_set(steps in proptest::collection::vec((0u64..60, 0u64..8, 0u8..6), 0..60)) {
            let mut set = IntervalSet::default();
            let mut plain = BTreeSet::new();
            for (start, len, what) in steps {
                match what {
                    0 => { set.remove_below(start); plain = plain.split_off(&start); }
                    1 => if let Some(end) = set.take_starting_at(start) {
                        for n in start..end { assert!(plain.remove(&n)); }
                    },
                    2 => assert_eq!(set.remove(start), plain.remove(&start)),
                    3 => { set.remove_range(start..start + len); plain.retain(|n| !(start..start + len).contains(n)); }
                    _ => { set.insert(start..start + len); plain.extend(start..start + len); }
                }
                assert_eq!(set.count(), plain.len() as u64);
                assert_eq!(set.end(), plain.last().map(|last| last + 1));
                for n in 0..70 { assert_eq!(set.contains(n), plain.contains(&n), "{n} in {set:?}"); }
                for n in (0..70).filter(|n| !plain.contains(n)) { assert_eq!(set.next_start(n), plain.range(n..).next().copied()); }
                assert_eq!(set.next_at(start), plain.range(start..).next().copied());
                let gap_start = (start..).find(|n| !plain.contains(n)).unwrap();
                assert_eq!(set.next_gap(start), gap_start..plain.range(gap_start..).next().copied().unwrap_or(Seq::MAX));
                assert!(set.within(start..start + 20).flatten().eq(plain.range(start..start + 20).copied()));
                let all: Vec<_> = set.iter().collect();
                for pair in all.windows(2) { assert!(pair[0].end < pair[1].start); }
            }
        }
    }
}
