//! Counts the keys whose window has ended, so that limits can ignore them and the leader can bound
//! their memory. `lifetime.rs` decides how long they stay.
//!
//! The counts are derived, and replicas update them at different times.

use std::collections::BTreeSet;

use super::{Address, DELAYED_BYTES, Dedup, SLOT_BYTES};
use crate::encoding::packed_rows::BLOCK_SLOTS;
use crate::ids::Millis;

/// One eviction gives up at most about this many keys of a queue, which bounds its time.
pub(crate) const EVICTED_MAX: usize = 8 * BLOCK_SLOTS;

/// The totals of a queue's old keys.
#[derive(Debug, Clone, Default)]
pub(super) struct OldKeys {
    /// The keys whose window had ended by this time are counted.
    pub(super) through: Millis,
    pub(super) keys: u64,
    pub(super) bytes: u64,
    /// The blocks with other keys, by the first end of a window among those.
    pub(super) next: BTreeSet<(Millis, usize)>,
}

impl Dedup {
    /// Whether the keys within their window and `more` others reach the limit `max`.
    pub(crate) fn is_full(&self, now: Millis, more: u64, max: u64) -> bool {
        let known = self.index.len() as u64 - self.old.keys + more;
        if known < max {
            return false;
        }

        let blocks = self.old.next.range(..=(now, usize::MAX));
        let uncounted =
            blocks.flat_map(|(_, block)| self.blocks[*block].expired_since(self.old.through, now));
        // It is enough to find one more old key than the excess.
        let enough = usize::try_from(known - max).unwrap_or(usize::MAX).saturating_add(1);
        uncounted.take(enough).count() < enough
    }

    /// Counts the keys that have become old by `now`, and returns how many blocks it has scanned.
    pub(crate) fn count_old(&mut self, now: Millis) -> usize {
        let before = self.old.through;
        self.old.through = before.max(now);

        let mut scanned = 0;
        while let Some(&(_, at)) = self.old.next.first().filter(|(until, _)| *until <= now) {
            let slots: Vec<_> = self.blocks[at].expired_since(before, now).collect();
            let delayed: u64 =
                slots.iter().map(|slot| self.delayed_bytes(Address::new(at, *slot))).sum();
            self.old.keys += slots.len() as u64;
            self.old.bytes += delayed;

            self.old.bytes -= self.old_slot_bytes(at);
            self.blocks[at].old += slots.len();
            self.old.bytes += self.old_slot_bytes(at);

            self.set_next_old(at, self.blocks[at].expiry_after(now));
            scanned += 1;
        }
        scanned
    }

    /// Returns the time through which to evict old keys, the oldest first, to free about `bytes`.
    pub(crate) fn oldest_through(&self, bytes: u64) -> Option<Millis> {
        let wanted = bytes.div_ceil(self.old.bytes.checked_div(self.old.keys)?.max(1));
        let wanted = usize::try_from(wanted).unwrap_or(usize::MAX).clamp(1, EVICTED_MAX);

        // Any later block has only newer keys than its first expiry.
        let mut untils = Vec::new();
        let mut through = self.old.through;
        for &(first_expiry, at) in self.expiries.range(..=(through, usize::MAX)) {
            if untils.len() >= wanted {
                through = first_expiry;
                break;
            }
            let block = &self.blocks[at];
            untils.extend(block.expired(through).filter_map(|slot| Some(block.get(slot)?.until)));
        }

        let last = wanted.min(untils.len()).checked_sub(1)?;
        Some(through.min(*untils.select_nth_unstable(last).1))
    }

    /// Returns the memory of a block's slots that its old keys account for. Those of removed keys
    /// count once only old keys keep the block.
    #[inline]
    pub(super) fn old_slot_bytes(&self, at: usize) -> u64 {
        let block = &self.blocks[at];
        let slots = if block.old > 0 && block.old == block.live { block.len() } else { block.old };
        slots as u64 * SLOT_BYTES
    }

    /// Returns the additional memory of a key whose message is delayed.
    pub(super) fn delayed_bytes(&self, address: Address) -> u64 {
        let delayed = self.at(address).filter(|remembered| remembered.seq.is_none());
        let key = delayed.and_then(|remembered| self.delayed.get(&(remembered.id, address)));
        key.map_or(0, |key| DELAYED_BYTES + key.len() as u64)
    }

    pub(super) fn set_next_old(&mut self, block: usize, at: Option<Millis>) {
        if let Some(former) = std::mem::replace(&mut self.blocks[block].next_old, at) {
            self.old.next.remove(&(former, block));
        }
        self.old.next.extend(at.map(|at| (at, block)));
    }

    /// Whether the counts agree with the keys.
    pub(crate) fn are_old_keys_counted(&self) -> bool {
        let mut keys = 0;
        let mut bytes = 0;
        for (at, block) in self.blocks.iter().enumerate() {
            keys += block.expired(self.old.through).count() as u64;
            bytes += self.old_slot_bytes(at);
        }
        for (_, address) in self.delayed.keys() {
            if self.at(*address).is_some_and(|remembered| remembered.until <= self.old.through) {
                bytes += self.delayed_bytes(*address);
            }
        }
        (keys, bytes) == (self.old.keys, self.old.bytes)
    }
}
