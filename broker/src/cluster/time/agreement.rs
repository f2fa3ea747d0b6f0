//! Combines the clock reports of several nodes into one time.
//!
//! Where the reports allow several explanations, the earliest time wins: a late deadline loses
//! nothing, whereas an early one expires messages and idempotency keys.

use qwerq_core::Millis;

use super::ClockReport;
use crate::clock::{SKEW_MS, StartTime};

/// How far a sound estimate may lie before the last entry, because of network delays and drift.
const LAG_MAX_MS: u64 = 5_000;

/// What the log records about the time.
#[derive(Debug, Clone, Copy)]
pub(super) struct Logged {
    /// The logical time of the last entry.
    pub(super) time_ms: Millis,
    /// How far the wall clock of the last leader was ahead of logical time.
    pub(super) ahead_ms: i64,
}

impl Logged {
    /// Returns whether `time_ms` can be the current logical time.
    fn allows(self, time_ms: Millis) -> bool {
        time_ms.saturating_add(LAG_MAX_MS) >= self.time_ms
    }

    /// Returns the earliest possible logical time if `wall_ms` is correct. Logical time began at
    /// the first leader's wall clock, and either that clock or the last leader's may have been right.
    fn time_at(self, wall_ms: Millis) -> Option<Millis> {
        let candidates = [wall_ms, wall_ms.saturating_sub_signed(self.ahead_ms)];
        candidates.into_iter().filter(|time| self.allows(*time)).min()
    }
}

/// Chooses the best available source of a new leader's time. `reports` must not be empty.
pub(super) fn start_time(reports: &[ClockReport], logged: Logged) -> StartTime {
    let estimates = || reports.iter().filter_map(|report| report.estimate);
    let Some(last_term) = estimates().map(|estimate| estimate.term).max() else {
        let walls = reports.iter().map(|report| report.wall_ms).collect();
        return StartTime::Wall(lower_median(walls).expect("there is a report"));
    };

    // Network delays make a measured time too early, so the latest one is the best.
    let measured = estimates()
        .filter(|estimate| estimate.is_measured && estimate.term == last_term)
        .map(|estimate| estimate.time_ms)
        .max();
    StartTime::Logical(measured.unwrap_or_else(|| time_after_restart(reports, logged)))
}

/// Estimates the time from wall clocks, which may have been set since their offsets were saved.
fn time_after_restart(reports: &[ClockReport], logged: Logged) -> Millis {
    let mut estimates = Vec::new();
    let mut corrected_walls = Vec::new();
    for report in reports {
        match report.estimate {
            Some(estimate) if logged.allows(estimate.time_ms) => estimates.push(estimate.time_ms),
            // This clock was set back, so its saved offset no longer applies.
            Some(_) => corrected_walls.push(report.wall_ms),
            // This node has no offset, as after a lost disk. If it abstained, one clock that was set
            // forward could decide alone.
            None => estimates.push(logged.time_ms),
        }
    }

    // Clocks that agree may have just been synchronized. But if different clocks yield the same
    // estimate, all of them have kept their offsets.
    let walls: Vec<Millis> = reports.iter().map(|report| report.wall_ms).collect();
    let are_unchanged =
        estimates.len() == walls.len() && all_agree(&estimates) && !all_agree(&walls);
    let agreed_wall = majority_time(walls, reports.len()).filter(|_| !are_unchanged);

    let estimate = lower_median(estimates);
    if estimate.is_none() && agreed_wall.is_none() {
        return logged.time_ms;
    }
    corrected_walls.extend(agreed_wall);
    let limits = corrected_walls.into_iter().filter_map(|wall| logged.time_at(wall));
    limits.chain(estimate).min().unwrap_or(logged.time_ms)
}

/// Returns the earliest time on which more than half of `nodes` clocks agree, if there is one.
pub(super) fn majority_time(mut times: Vec<Millis>, nodes: usize) -> Option<Millis> {
    times.sort_unstable();
    let majority = times.windows(nodes / 2 + 1).find(|window| all_agree(window))?;
    Some(majority[0])
}

fn all_agree(times: &[Millis]) -> bool {
    let earliest = times.iter().min().unwrap_or(&0);
    times.iter().all(|time| time - earliest < SKEW_MS)
}

/// Returns the middle value, or the earlier of two.
fn lower_median(mut times: Vec<Millis>) -> Option<Millis> {
    times.sort_unstable();
    times.get(times.len().saturating_sub(1) / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::time::Estimate;

    const MINUTE_MS: i64 = 60_000;
    const NOW: Millis = 1_800_000_000_000;

    /// Returns the time that many minutes from now.
    fn at(minutes: i64) -> Millis {
        NOW.saturating_add_signed(minutes * MINUTE_MS)
    }

    /// Checks the error of the time after a downtime of 30 minutes. `clocks` has each node's offset
    /// from logical time before and after it, and `leader` that of the last leader, all in minutes.
    #[track_caller]
    fn check(leader: i64, clocks: &[(i64, i64)], error: i64) {
        let mut reports = Vec::new();
        for (before, after) in clocks {
            let estimate = Estimate { term: 3, time_ms: at(after - before), is_measured: false };
            reports.push(ClockReport { wall_ms: at(*after), estimate: Some(estimate) });
        }
        let logged = Logged { time_ms: at(-30), ahead_ms: leader * MINUTE_MS };
        assert_eq!(start_time(&reports, logged), StartTime::Logical(at(error)));
    }

    #[test]
    fn a_measured_time_of_the_last_term_beats_wall_clocks() {
        let report = |term, time_ms, is_measured| ClockReport {
            wall_ms: at(-10),
            estimate: Some(Estimate { term, time_ms, is_measured }),
        };
        let reports = [report(3, at(5), false), report(3, NOW, true), report(2, at(7), true)];
        let logged = Logged { time_ms: at(-30), ahead_ms: 0 };
        assert_eq!(start_time(&reports, logged), StartTime::Logical(NOW));
    }

    #[test]
    fn one_fast_clock_does_not_decide_after_a_restart_of_all_nodes() {
        check(0, &[(0, 120), (0, 0)], 0);
        check(0, &[(0, 120), (0, -10), (0, 0)], 0);
        check(0, &[(0, 120), (120, 0)], 0);

        let walls = [at(120), NOW].map(|wall_ms| ClockReport { wall_ms, estimate: None });
        assert_eq!(start_time(&walls, Logged { time_ms: 0, ahead_ms: 0 }), StartTime::Wall(NOW));
    }

    #[test]
    fn a_node_without_an_offset_does_not_let_one_clock_decide() {
        let saved = |minutes| ClockReport {
            wall_ms: at(minutes),
            estimate: Some(Estimate { term: 3, time_ms: at(minutes), is_measured: false }),
        };
        let empty = ClockReport { wall_ms: at(300), estimate: None };
        let logged = Logged { time_ms: at(-30), ahead_ms: 0 };

        assert_eq!(start_time(&[saved(120), empty], logged), StartTime::Logical(at(-30)));
        assert_eq!(start_time(&[saved(120), saved(0), empty], logged), StartTime::Logical(NOW));
        assert_eq!(start_time(&[saved(0), saved(0), empty], logged), StartTime::Logical(NOW));
    }

    #[test]
    fn corrected_clocks_do_not_move_the_time() {
        check(0, &[(120, 0), (0, 0)], 0);
        check(0, &[(120, 0), (120, 0)], 0);
        check(0, &[(-120, 0), (-120, 0)], 0);
        check(0, &[(-120, 0), (-5, 0), (300, 300)], 0);
        check(120, &[(-120, 0), (120, 0)], 0);
        check(-120, &[(-120, 0), (-120, 0), (-120, 0)], 0);
    }

    #[test]
    fn corrected_clocks_do_not_move_a_time_that_began_at_a_wrong_clock() {
        check(120, &[(0, 120), (0, 120)], 0);
        check(-120, &[(-240, -120), (-240, -120)], 0);
    }

    #[test]
    fn clocks_that_stay_equally_wrong_never_advance_the_time() {
        check(0, &[(120, 120), (120, 120)], 0);
        check(0, &[(-120, -120), (-120, -120)], 0);
        check(0, &[(-10, -10), (-10, -10), (0, 0)], 0);
        // This looks the same as a correction during a downtime of 20 minutes.
        check(0, &[(-10, -10), (-10, -10)], -10);
    }

    #[test]
    fn time_continues_from_the_log_if_no_clock_is_credible() {
        check(0, &[(0, -600), (0, -600)], -30);
        check(0, &[(600, 120), (600, 300)], -30);
    }
}
