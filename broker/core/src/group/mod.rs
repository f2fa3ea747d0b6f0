//! A consumer group's durable progress: the floor below which all messages are settled, the settled
//! messages above it, and attempt counts.

pub(crate) mod effect;
pub(crate) mod stored_leases;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use crate::collections::interval::IntervalSet;
use crate::controls::Controls;
use crate::encoding::codec::{DecodeError, Decoder, put_bytes, put_varint};
use crate::encoding::format::{self, Format};
use crate::group::stored_leases::StoredLeases;
use crate::ids::{GroupId, Millis, Seq};

/// The retry state of a message whose delivery ended without a settlement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Attempt {
    /// The number of failed attempts.
    pub ended: u32,
    /// The earliest time of the next delivery.
    pub not_before: Millis,
    /// When the first attempt ended, or began if it had a receipt.
    pub first_at: Millis,
    /// An attempt ended by a timeout or a disconnect, so the message may be crashing its consumers.
    pub suspect: bool,
    /// Its consumer snoozed it until `not_before`, which counted no attempt.
    pub snoozed: bool,
}

impl Attempt {
    /// Whether it still waits because of a snooze.
    #[must_use]
    pub fn is_snoozed(&self, now: Millis) -> bool {
        self.snoozed && now < self.not_before
    }
}

/// The filter of a group. The expression is opaque here; the shard evaluates it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupFilter {
    /// The expression, as its user wrote it.
    pub expression: Arc<str>,
    /// The number of messages that this filter and its predecessors have settled, since the group
    /// was last moved back.
    pub filtered: u64,
}

/// A consumer group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Group {
    /// Its number.
    pub id: GroupId,
    /// Its name.
    pub name: String,
    /// All positions below are settled.
    pub(crate) floor: Seq,
    /// The settled positions above the floor. It never contains the floor itself.
    pub(crate) settled: IntervalSet,
    /// The retry state of unsettled messages.
    pub(crate) attempts: BTreeMap<Seq, Attempt>,
    /// The leases that survive a restart.
    pub(crate) leases: StoredLeases,
    /// For a stream, the number of unsettled messages that retention removed, keyed by the last
    /// position of each gap. A gap is kept until a consumer has acknowledged it. Two gaps are
    /// separated by a message that the group may still settle.
    skipped: BTreeMap<Seq, u64>,
    /// Its pause and option overrides, which are stored in a separate row.
    pub(crate) controls: Controls,
    /// It is stored in the group's own row, so that damage to the store cannot leave the group
    /// without its filter.
    pub(crate) filter: Option<GroupFilter>,
}

impl Group {
    pub(crate) fn new(id: GroupId, name: String, floor: Seq) -> Group {
        Group {
            id,
            name,
            floor,
            settled: IntervalSet::default(),
            attempts: BTreeMap::new(),
            leases: StoredLeases::default(),
            skipped: BTreeMap::new(),
            controls: Controls::default(),
            filter: None,
        }
    }

    /// Returns its filter, or `None` if it receives all messages.
    #[must_use]
    pub fn filter(&self) -> Option<&GroupFilter> {
        self.filter.as_ref()
    }

    /// Returns the first position that the group has not settled.
    #[must_use]
    pub fn ack_floor(&self) -> Seq {
        self.floor
    }

    /// Whether the group has settled `seq`.
    #[must_use]
    pub fn is_settled(&self, seq: Seq) -> bool {
        seq < self.floor || (!self.settled.is_empty() && self.settled.contains(seq))
    }

    /// Returns the first position at or above `seq` that the group has not settled.
    #[must_use]
    pub fn next_unsettled(&self, seq: Seq) -> Seq {
        let seq = seq.max(self.floor);
        self.settled.find(seq).map_or(seq, |interval| interval.end)
    }

    /// Returns the number of settled intervals above the floor.
    #[must_use]
    pub fn settled_intervals(&self) -> usize {
        self.settled.len()
    }

    /// Returns the position after the last settled message.
    #[must_use]
    pub fn settled_end(&self) -> Seq {
        self.settled.end().unwrap_or(self.floor)
    }

    /// Counts the unsettled messages below `next_seq`.
    #[must_use]
    pub(crate) fn lag(&self, next_seq: Seq) -> u64 {
        next_seq - self.floor - self.settled.count()
    }

    /// Returns the retry state of unsettled messages, by position.
    #[must_use]
    pub fn attempts(&self) -> &BTreeMap<Seq, Attempt> {
        &self.attempts
    }

    /// Counts the unsettled messages that retention removed, in gaps that no consumer has
    /// acknowledged.
    #[must_use]
    pub fn skipped(&self) -> u64 {
        self.skipped.values().sum()
    }

    /// Records that retention removed `count` unsettled messages, the last of them at `last`. They
    /// must already be marked as settled.
    pub(crate) fn skip(&mut self, mut count: u64, last: Seq) {
        while let Some((&before, &more)) = self.skipped.range(..=last).next_back()
            && self.next_unsettled(before) > last
        {
            self.skipped.remove(&before);
            count += more;
        }
        self.skipped.insert(last, count);
    }

    /// Clears the gaps before `seq`, which a consumer has acknowledged by settling `seq`.
    pub(crate) fn acknowledge_gaps(&mut self, seq: Seq) {
        if !self.skipped.is_empty() {
            self.skipped = self.skipped.split_off(&seq);
        }
    }

    /// Settles one message. Returns whether it was unsettled.
    pub(crate) fn settle(&mut self, seq: Seq) -> bool {
        if seq < self.floor {
            return false;
        }
        // A settled message has no attempts.
        if !self.attempts.is_empty() {
            self.attempts.remove(&seq);
        }

        self.leases.end(seq);
        if seq == self.floor {
            self.floor += 1;
            self.absorb();
            return true;
        }

        let before = self.settled.count();
        self.settled.insert(seq..seq + 1);
        self.settled.count() > before
    }

    /// Returns the first run of unsettled positions at or above `seq`. The last run ends at
    /// `Seq::MAX`.
    pub(crate) fn next_unsettled_run(&self, seq: Seq) -> Range<Seq> {
        self.settled.next_gap(seq.max(self.floor))
    }

    /// Settles a run of messages, none of which is settled yet.
    pub(crate) fn settle_run(&mut self, seqs: Range<Seq>) {
        self.attempts.extract_if(seqs.clone(), |_, _| true).for_each(drop);
        self.leases.running.extract_if(seqs.clone(), |_, _| true).for_each(drop);
        if seqs.start == self.floor {
            self.floor = seqs.end;
            self.absorb();
        } else {
            self.settled.insert(seqs);
        }
    }

    /// Reverts the settlement of a stored message. Returns whether it was settled.
    pub(crate) fn unsettle(&mut self, seq: Seq) -> bool {
        if seq >= self.floor {
            return self.settled.remove(seq);
        }
        self.settled.insert(seq + 1..self.floor);
        self.floor = seq;
        true
    }

    /// Settles everything below `to`.
    pub(crate) fn raise_floor(&mut self, to: Seq) {
        if to <= self.floor {
            return;
        }
        self.floor = to;
        self.settled.remove_below(to);
        self.attempts = self.attempts.split_off(&to);
        self.leases.running = self.leases.running.split_off(&to);
        self.absorb();
    }

    /// Resets the group to `to`, and forgets all settlements from there on and all attempts.
    pub(crate) fn restart(&mut self, to: Seq) {
        self.floor = to;
        self.settled = IntervalSet::default();
        self.attempts.clear();
        self.leases = StoredLeases::default();
        self.skipped.clear();
    }

    fn absorb(&mut self) {
        if !self.settled.is_empty()
            && let Some(end) = self.settled.take_starting_at(self.floor)
        {
            self.floor = end;
        }
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.extend([Format::PREVIOUS.0, u8::from(self.filter.is_some())]);
        self.leases.encode(out);

        if let Some(filter) = &self.filter {
            put_bytes(out, filter.expression.as_bytes());
            put_varint(out, filter.filtered);
        }
        put_bytes(out, self.name.as_bytes());
        put_varint(out, self.floor);
        put_varint(out, (self.settled.len() + 2 * self.skipped.len()) as u64);
        let mut last = self.floor;
        for interval in self.settled.iter() {
            put_varint(out, interval.start - last);
            put_varint(out, interval.end - interval.start);
            last = interval.end;
        }

        // The skipped gaps follow as zero-length intervals.
        for value in self.skipped.iter().flat_map(|(last, count)| [*last, *count]) {
            put_varint(out, value);
            put_varint(out, 0);
        }

        // A snoozed message is written twice.
        let attempts = || {
            self.attempts.iter().chain(self.attempts.iter().filter(|(_, attempt)| attempt.snoozed))
        };
        put_varint(out, attempts().count() as u64);
        for (seq, attempt) in attempts() {
            put_varint(out, *seq);
            put_varint(out, u64::from(attempt.ended));
            put_varint(out, attempt.not_before);
            put_varint(out, attempt.first_at);
            out.push(u8::from(attempt.suspect));
        }
    }

    pub(crate) fn decode(id: GroupId, from: &mut Decoder<'_>) -> Result<Group, DecodeError> {
        let (has_filter, leases) = match format::format(from, "group version")? {
            format if format >= Format::RECORDS => {
                (from.byte()? != 0, StoredLeases::decode(format, from)?)
            }
            format => (format >= Format::VALUES, StoredLeases::default()),
        };
        let filter = if has_filter {
            Some(GroupFilter { expression: from.text()?.into(), filtered: from.varint()? })
        } else {
            None
        };
        let mut group =
            Group { filter, leases, ..Group::new(id, from.text()?.to_owned(), from.varint()?) };
        let mut last = group.floor;
        let mut skipped = Vec::new();
        for _ in 0..from.count("settled intervals")? {
            let gap = from.varint()?;
            let length = from.varint()?;
            if length == 0 {
                skipped.push(gap);
                continue;
            }
            let start = last.saturating_add(gap);
            last = start.saturating_add(length);
            group.settled.insert(start..last);
        }

        group.skipped = skipped.as_chunks().0.iter().map(|&[key, value]| (key, value)).collect();
        for _ in 0..from.count("attempts")? {
            let seq = from.varint()?;
            let snoozed = group.attempts.contains_key(&seq);
            let attempt = Attempt {
                ended: from.u32("attempts")?,
                not_before: from.varint()?,
                first_at: from.varint()?,
                suspect: from.byte()? != 0,
                snoozed,
            };
            group.attempts.insert(seq, attempt);
        }
        Ok(group)
    }

    pub(crate) fn check_invariants(&self, next_seq: Seq) {
        assert!(
            self.floor <= next_seq,
            "group `{}`: floor {} is beyond {next_seq}",
            self.name,
            self.floor
        );
        if let Some(first) = self.settled.iter().next() {
            assert!(
                first.start > self.floor,
                "group `{}`: the floor {} itself is settled",
                self.name,
                self.floor
            );
        }
        for seq in self.attempts.keys().chain(self.leases.running.keys()) {
            assert!(
                !self.is_settled(*seq),
                "group `{}`: {seq} is settled and has attempts or a lease",
                self.name
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn floor_advances_over_contiguous_settlements() {
        let mut group = Group::new(GroupId(1), "g".to_owned(), 10);
        for (seq, floor) in
            [(12, 10), (10, 11), (11, 13), (15, 13), (14, 13), (13, 16), (13, 16), (3, 16)]
        {
            group.settle(seq);
            assert_eq!(group.ack_floor(), floor, "after {seq}");
        }

        group.settle(20);
        group.raise_floor(18);
        assert_eq!((group.ack_floor(), group.next_unsettled(20)), (18, 21));
        group.raise_floor(20);
        assert_eq!(group.ack_floor(), 21);

        let mut bytes = Vec::new();
        group.settle(30);
        group.attempts.insert(
            25,
            Attempt { ended: 2, not_before: 9, first_at: 4, suspect: true, snoozed: false },
        );
        group.attempts.insert(
            23,
            Attempt { ended: 1, not_before: 9, first_at: 4, suspect: false, snoozed: true },
        );
        group.skip(3, 18);
        group.encode(&mut bytes);
        assert_eq!(Group::decode(GroupId(1), &mut Decoder::new(&bytes)).unwrap(), group);
    }
    #[test]
    fn skipped_messages_count_until_a_later_message_is_settled() {
        let mut group = Group::new(GroupId(1), "g".to_owned(), 0);
        group.raise_floor(10);
        group.skip(10, 9);
        group.raise_floor(12);
        group.skip(2, 11);
        assert_eq!(
            (group.skipped(), group.skipped.len()),
            (12, 1),
            "one number for what nothing lies between"
        );

        // 12 is leased, so retention removes the message after it.
        group.settle(13);
        group.skip(1, 13);
        assert_eq!((group.skipped(), group.skipped.len()), (13, 2));
        group.settle(12);
        group.acknowledge_gaps(12);
        assert_eq!(group.skipped(), 1, "13 went after 12 was delivered");
    }
}
