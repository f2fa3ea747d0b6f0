//! Chooses the pinned segments to copy into the store when the disk is short of space.
//!
//! With enough space, a segment stays until less than a quarter of it is in use, because most
//! messages leave before that. So a few long-lived messages can take four times their size.

use std::collections::BTreeMap;

/// A segment is worth a copy if at least `1 / UNUSED_MIN` of it is no longer in use.
const UNUSED_MIN: u64 = 16;

/// Asks a checkpoint to free disk space.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reclaim {
    /// The bytes to free.
    pub wanted_bytes: u64,
    /// The bytes that it may copy for that. The copies need space before any is freed.
    pub copied_bytes_max: u64,
}

/// The closed segments that are pinned and partly unused.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SparseSegments {
    /// The bytes in use and the number of each segment, emptiest first.
    segments: Vec<(u64, u32)>,
    segment_bytes: u64,
}

impl SparseSegments {
    /// Selects them among `pinned`, which has the bytes in use by segment.
    pub(in crate::store) fn among(
        pinned: &BTreeMap<u32, u64>,
        open: u32,
        segment_bytes: u32,
    ) -> SparseSegments {
        let segment_bytes = u64::from(segment_bytes);
        let mut segments: Vec<_> = pinned
            .range(..open)
            .map(|(segment, used)| (*used, *segment))
            .filter(|(used, _)| used + segment_bytes / UNUSED_MIN <= segment_bytes)
            .collect();
        segments.sort_unstable();
        SparseSegments { segments, segment_bytes }
    }

    /// Returns the bytes in use of the emptiest segment, which is the least that is worth copying.
    #[must_use]
    pub fn smallest_copy(&self) -> Option<u64> {
        self.segments.first().map(|(used, _)| *used)
    }

    /// Returns how many bytes are freed by copying at most `copied_bytes_max`.
    #[must_use]
    pub fn freeable_bytes(&self, copied_bytes_max: u64) -> u64 {
        let reclaim = Reclaim { wanted_bytes: u64::MAX, copied_bytes_max };
        self.choose(reclaim).map(|(_, freed)| freed).sum()
    }

    /// Returns the emptiest segments that fulfil a request, each with the bytes that it frees.
    pub(in crate::store) fn choose(&self, mut left: Reclaim) -> impl Iterator<Item = (u32, u64)> {
        self.segments.iter().map_while(move |&(used, segment)| {
            if left.wanted_bytes == 0 {
                return None;
            }
            let freed = self.segment_bytes - used;
            left.copied_bytes_max = left.copied_bytes_max.checked_sub(used)?;
            left.wanted_bytes = left.wanted_bytes.saturating_sub(freed);
            Some((segment, freed))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_emptiest_closed_segments_are_chosen_until_enough_is_freed_or_copied() {
        let pinned = BTreeMap::from([(1, 900), (2, 500), (3, 1_550), (4, 700), (5, 100)]);
        let sparse = SparseSegments::among(&pinned, 5, 1_600);
        for (wanted_bytes, copied_bytes_max, expected) in [
            (0, 9_000, &[][..]),
            (1_100, 9_000, &[2]),
            (1_101, 9_000, &[2, 4]),
            (9_000, 9_000, &[2, 4, 1]),
            (9_000, 1_200, &[2, 4]),
            (9_000, 499, &[]),
        ] {
            let chosen = sparse.choose(Reclaim { wanted_bytes, copied_bytes_max });
            assert_eq!(Vec::from_iter(chosen.map(|(segment, _)| segment)), expected);
        }
        assert_eq!(sparse.freeable_bytes(1_200), 2_000);
    }
}
