//! [`Presence`]: a bitmap of the positions in a chunk that have a message.

use std::ops::Range;

use crate::encoding::codec::{DecodeError, Decoder};
use crate::ids::Seq;
use crate::messages::CHUNK;

#[expect(clippy::cast_possible_truncation, reason = "a chunk is small")]
const WORDS: usize = CHUNK as usize / 64;

/// A set of positions below [`CHUNK`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Presence([u64; WORDS]);

impl Presence {
    pub(crate) fn has(&self, at: usize) -> bool {
        self.0[at / 64] >> (at % 64) & 1 == 1
    }

    #[inline]
    pub(crate) fn insert(&mut self, at: usize) {
        self.0[at / 64] |= 1 << (at % 64);
    }

    /// Removes a position. Returns whether it was there.
    pub(crate) fn remove(&mut self, at: usize) -> bool {
        let was_there = self.has(at);
        self.0[at / 64] &= !(1 << (at % 64));
        was_there
    }

    pub(crate) fn is_full(&self) -> bool {
        self.0 == [u64::MAX; WORDS]
    }

    pub(crate) fn count(&self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }

    /// Returns the number of positions below `at`.
    pub(crate) fn rank(&self, at: usize) -> usize {
        let partial = self.0[at / 64] & !(u64::MAX << (at % 64));
        self.0[..at / 64].iter().chain([&partial]).map(|word| word.count_ones() as usize).sum()
    }

    pub(crate) fn without(self, other: Presence) -> Presence {
        Presence(std::array::from_fn(|word| self.0[word] & !other.0[word]))
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        self.0.map(u64::to_le_bytes).concat()
    }

    pub(crate) fn decode(from: &mut Decoder<'_>) -> Result<Presence, DecodeError> {
        let mut words = [0; WORDS];
        for word in &mut words {
            *word = u64::from_le_bytes(from.array()?);
        }
        Ok(Presence(words))
    }

    /// Returns the first position at or after `at`.
    pub(crate) fn next(&self, at: usize) -> Option<usize> {
        first_bit(at, |word| self.0[word])
    }

    /// Returns the runs of consecutive positions, in order.
    pub(crate) fn ranges(&self) -> impl Iterator<Item = Range<usize>> {
        let mut at = 0;
        std::iter::from_fn(move || {
            let start = self.next(at)?;
            at = first_bit(start, |word| !self.0[word]).unwrap_or(WORDS * 64);
            Some(start..at)
        })
    }

    /// Returns those runs as sequence numbers of the given chunk.
    pub(crate) fn seqs(&self, chunk: u64) -> impl Iterator<Item = Range<Seq>> {
        self.ranges()
            .map(move |range| chunk * CHUNK + range.start as u64..chunk * CHUNK + range.end as u64)
    }
}

impl FromIterator<usize> for Presence {
    fn from_iter<I: IntoIterator<Item = usize>>(positions: I) -> Presence {
        let mut set = Presence::default();
        for at in positions {
            set.insert(at);
        }
        set
    }
}

/// Returns the first set bit at or after `at`.
fn first_bit(at: usize, word: impl Fn(usize) -> u64) -> Option<usize> {
    let first = at / 64;
    let masked = |index: usize| {
        if index == first { word(index) & (u64::MAX << (at % 64)) } else { word(index) }
    };
    let found = (first..WORDS).find(|index| masked(*index) != 0)?;
    Some(found * 64 + masked(found).trailing_zeros() as usize)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    proptest::proptest! {
        #[test]
        fn agrees_with_a_plain_set(steps in proptest::collection::vec((0_usize..WORDS * 64, 0_usize..200, proptest::bool::ANY), 0..20)) {
            let mut presence = Presence::default();
            let mut plain = BTreeSet::new();
            for (start, length, comes) in steps {
                for at in start..(start + length).min(WORDS * 64) {
                    if comes {
                        presence.insert(at);
                        plain.insert(at);
                    } else {
                        assert_eq!(presence.remove(at), plain.remove(&at));
                    }
                }
                assert_eq!(presence.next(start), plain.range(start..).next().copied());
                let ranges: Vec<_> = presence.ranges().collect();
                assert!(ranges.windows(2).all(|pair| pair[0].end < pair[1].start), "{ranges:?}");
                assert!(ranges.into_iter().flatten().eq(plain.iter().copied()));
            }
        }
    }
}
