//! Chooses the offset at which a stream continues after a restore, a repair or `cluster recover`.
//!
//! Nobody knows which offsets were assigned after a backup, by its broker or by earlier restores.
//! So the offset follows the clock, at a rate that no stream sustains. It then lies beyond them all,
//! and does not grow with the number of restores.

use qwerq_core::{Millis, Seq};

/// The offsets that each millisecond reserves, which is about four million events per second.
const OFFSETS_PER_MS: u64 = 4_096;

/// The time of offset 0: the start of 2026.
const EPOCH_MS: Millis = 1_767_225_600_000;

/// The largest offset that a clock can cause, which it reaches in 2093. The rest of the integers
/// that are exact in JavaScript remains for events.
const OFFSET_MAX: Seq = (1 << 53) - (1 << 48);

/// Returns an offset that no stream has reached at `wall`.
pub(crate) fn by_clock(wall: Millis) -> Seq {
    reserved(EPOCH_MS, wall).min(OFFSET_MAX)
}

/// Returns the next offset of a stream that is restored at `wall`, from a backup that was made at
/// `backup_at` and has the next offset `next_seq`.
pub(crate) fn after_restore(next_seq: Seq, backup_at: Millis, wall: Millis) -> Seq {
    // This machine's clock may be behind, and that of an earlier restore may have been ahead.
    let wall = wall.max(backup_at.saturating_add(1));
    let by_backup = next_seq.saturating_add(reserved(backup_at, wall)).min(OFFSET_MAX);
    by_clock(wall).max(by_backup).max(next_seq)
}

/// Returns the number of offsets between two times.
fn reserved(from: Millis, to: Millis) -> u64 {
    to.saturating_sub(from).saturating_mul(OFFSETS_PER_MS)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: Millis = 24 * 3_600_000;
    const EVENTS_PER_DAY: u64 = 1_000_000 * 24 * 3_600;

    #[test]
    fn daily_restores_of_old_and_new_backups_reuse_no_offset_and_stay_exact() {
        let oldest = (500, EPOCH_MS + DAY_MS);
        let mut newest = oldest;
        let mut used = oldest.0 + EVENTS_PER_DAY;
        for day in 2..60 * 365 {
            let wall = EPOCH_MS + day * DAY_MS;
            let (next_seq, backup_at) = if day % 3 == 0 { oldest } else { newest };
            let offset = after_restore(next_seq, backup_at, wall);
            assert!(offset >= used, "day {day}");

            newest = (offset + 7, wall + 1_000);
            used = offset + EVENTS_PER_DAY;
        }
        assert!(used < 1 << 53);
    }

    #[test]
    fn a_wrong_clock_neither_reuses_offsets_nor_makes_them_inexact() {
        let backup_at = EPOCH_MS + 400 * DAY_MS;
        assert!(after_restore(500, backup_at, 0) > 400 * EVENTS_PER_DAY);
        assert!(after_restore(500, backup_at, Millis::MAX) < 1 << 53);

        let ahead = after_restore(500, backup_at, backup_at + 3_000 * DAY_MS);
        assert!(after_restore(ahead, backup_at, backup_at + DAY_MS) > ahead + EVENTS_PER_DAY);
    }
}
