//! [`ClusterTime`] carries the logical time from one leader to the next, so that a wrong wall clock
//! on the new leader ends no delay, time to live or deduplication window early.
//!
//! The leader sends its time with each heartbeat, and followers advance it with their monotonic
//! clocks. Monotonic clocks do not survive a reboot, so each node also saves the offset of its wall
//! clock from the cluster's time. A new leader combines its own estimate with those of its peers.
//!
//! None of this is in the log, so it needs no data format. See
//! docs/adr/cluster/0088-cluster-time.md.

mod agreement;

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use openraft::AsyncRuntime;
use qwerq_core::{Millis, State};
use serde::{Deserialize, Serialize};

use self::agreement::Logged;
use super::raft::lease::Lease;
use super::raft::log::Log;
use super::raft::moment::Moment;
use super::raft::types::Runtime;
use crate::clock::{SKEW_MS, STEP_MS, StartTime, difference, millis, wall_clock};
use crate::files::Files;
use crate::limits::LEADER_HEARTBEAT;

/// How often a node checks whether its saved offset is still right.
const SAVE_INTERVAL: Duration = Duration::from_millis(500);

/// How often a new node checks whether it has an offset to save. It saves one soon, because after a
/// restart of all nodes it needs the offset to compute the cluster's time from its wall clock.
const FIRST_SAVE_INTERVAL: Duration = Duration::from_millis(20);

/// A leader whose last heartbeat is older than this may be gone.
const HEARD_WITHIN: Duration = LEADER_HEARTBEAT.saturating_mul(2);

/// A peer's report is ignored after this long. It outlasts an election on slow disks.
const REPORT_LIFETIME: Duration = Duration::from_secs(60);

/// Two monotonic clocks drift apart by at most one part in this many. The leader lease assumes the
/// same.
const DRIFT_PARTS: u64 = 5;

/// A node's clocks at one moment. Nodes exchange it, so the field names must not change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClockReport {
    wall_ms: Millis,
    /// `None` if the node has never learned the cluster's time.
    estimate: Option<Estimate>,
}

/// A node's estimate of the cluster's time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Estimate {
    /// The term of the leader from which the node learned the time.
    term: u64,
    time_ms: Millis,
    /// Whether a monotonic clock has measured the time since then. After a restart, the estimate
    /// depends on the wall clock instead.
    is_measured: bool,
}

/// The offset of a node's wall clock from the cluster's time. It is part of the hard state, so the
/// field names must not change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WallOffset {
    pub(crate) term: u64,
    pub(crate) ahead_ms: i64,
}

/// A leader's time, and when this node received it.
#[derive(Debug, Clone, Copy)]
struct Reading {
    term: u64,
    time_ms: Millis,
    at: Moment,
    /// Whether this node was that leader.
    is_own: bool,
}

/// One node's knowledge of the cluster's time, and of its peers' clocks.
#[derive(Debug, Default)]
pub(crate) struct ClusterTime {
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    reading: Option<Reading>,
    /// The offset that an earlier run saved. It is used until there is a reading.
    saved: Option<WallOffset>,
    /// The last report of each peer, and when it arrived.
    peers: BTreeMap<u64, (ClockReport, Moment)>,
}

impl ClusterTime {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Loads the offset from the hard state, at startup.
    pub(crate) fn restore(&self, saved: Option<WallOffset>) {
        self.lock().saved = saved;
    }

    /// Returns this node's clocks.
    pub(crate) fn report(&self) -> ClockReport {
        self.lock().report(Moment::now(), wall_clock())
    }

    /// Records a peer's report, or forgets its last one.
    pub(crate) fn note(&self, peer: u64, report: Option<ClockReport>) {
        let mut inner = self.lock();
        match report {
            Some(report) => inner.peers.insert(peer, (report, Moment::now())),
            None => inner.peers.remove(&peer),
        };
    }

    /// Adopts the time that came with a leader's heartbeat.
    pub(crate) fn follow(&self, leader: ClockReport) {
        if let Some(estimate) = leader.estimate.filter(|estimate| estimate.is_measured) {
            self.lock().follow(estimate, Moment::now());
        }
    }

    /// Makes `now` the cluster's time, because this node starts to serve in `term`.
    pub(crate) fn lead(&self, term: u64, now: Millis) {
        self.lock().reading = Some(Reading { term, time_ms: now, at: Moment::now(), is_own: true });
    }

    /// Returns the time at which this node would continue as the leader.
    pub(crate) fn start_time(&self, state: &State) -> StartTime {
        let now = Moment::now();
        let inner = self.lock();
        let mut reports = vec![inner.report(now, wall_clock())];
        reports.extend(inner.peer_reports(now).map(|(_, report)| report));

        let ahead_ms = state.wall_clock().last().map_or(0, |(_, ahead_ms)| *ahead_ms);
        agreement::start_time(&reports, Logged { time_ms: state.clock(), ahead_ms })
    }

    /// Returns the wall-clock time of a majority of the members, if it contradicts `own_wall`.
    pub(crate) fn outvoting_wall(&self, own_wall: Millis, lease: &Lease) -> Option<Millis> {
        let mut dissenters = BTreeMap::new();
        for (peer, report) in self.lock().peer_reports(Moment::now()) {
            if report.wall_ms.abs_diff(own_wall) >= SKEW_MS {
                dissenters.insert(peer, report.wall_ms);
            }
        }
        if dissenters.is_empty() {
            return None;
        }

        let members = lease.members();
        dissenters.retain(|peer, _| members.contains_key(peer));
        agreement::majority_time(dissenters.into_values().collect(), members.len())
    }

    /// Returns how many milliseconds each member's wall clock is ahead of the median one. `own_id`
    /// is this node, which should be the leader.
    pub(crate) fn skews(&self, own_id: u64, is_member: impl Fn(u64) -> bool) -> BTreeMap<u64, i64> {
        let now = Moment::now();
        let inner = self.lock();
        let Some(term) = inner.reading.map(|reading| reading.term) else { return BTreeMap::new() };

        // Each node compares its own two clocks, so a slow answer does not look like skew.
        let offsets = inner
            .peer_reports(now)
            .filter(|(peer, _)| is_member(*peer))
            .chain([(own_id, inner.report(now, wall_clock()))])
            .filter_map(|(node, report)| Some((node, report.measured_offset()?)))
            .filter(|(_, offset)| offset.term == term)
            .map(|(node, offset)| (node, offset.ahead_ms));
        relative_to_median(offsets.collect())
    }

    /// Saves the offset of the wall clock whenever it changes, for as long as it is polled.
    pub(crate) async fn keep_saved<F: Files>(&self, log: &Log<F>, lease: &Lease) {
        // A node that has lost its log knows no members until a snapshot arrives.
        let has_peers = || log.is_healing() || lease.has_others();
        loop {
            let needs_first_save = log.hard_state().wall_offset.is_none() && has_peers();
            let interval = if needs_first_save { FIRST_SAVE_INTERVAL } else { SAVE_INTERVAL };
            Runtime::sleep(interval).await;
            let Some(offset) = self.report().measured_offset() else { continue };

            // On a slow disk, a save would delay an election, or the new leader's first commit.
            let voted_in = log.hard_state().vote.map_or(0, |vote| vote.leader_id().term);
            if offset.term < voted_in || !self.lock().has_leader(Moment::now()) {
                continue;
            }

            // A lone voter has no peer to correct it, so it restarts like a single broker.
            let wanted = has_peers().then_some(offset);
            let is_stale = match (log.hard_state().wall_offset, wanted) {
                (Some(saved), Some(wanted)) => saved.ahead_ms.abs_diff(wanted.ahead_ms) >= STEP_MS,
                (saved, wanted) => saved != wanted,
            };
            if is_stale {
                // A log that fails stops the node, and reports the cause itself.
                let _ = log.change_hard_state(move |state| state.wall_offset = wanted).await;
            }
        }
    }
}

impl Inner {
    /// Whether this node has led last, or has just received a heartbeat.
    fn has_leader(&self, now: Moment) -> bool {
        self.reading.is_some_and(|reading| reading.is_own || now.since(reading.at) < HEARD_WITHIN)
    }

    fn report(&self, now: Moment, wall_ms: Millis) -> ClockReport {
        let measured = self.reading.map(|reading| Estimate {
            term: reading.term,
            time_ms: reading.time_ms.saturating_add(millis(now.since(reading.at))),
            is_measured: true,
        });
        let from_wall = self.saved.map(|saved| Estimate {
            term: saved.term,
            time_ms: wall_ms.saturating_sub_signed(saved.ahead_ms),
            is_measured: false,
        });
        ClockReport { wall_ms, estimate: measured.or(from_wall) }
    }

    /// Returns the recent reports of the peers, advanced to `now`.
    fn peer_reports(&self, now: Moment) -> impl Iterator<Item = (u64, ClockReport)> {
        self.peers.iter().filter_map(move |(peer, (report, at))| {
            let age = now.since(*at);
            (age < REPORT_LIFETIME).then(|| (*peer, report.advanced(millis(age))))
        })
    }

    fn follow(&mut self, leader: Estimate, now: Moment) {
        let mut time_ms = leader.time_ms;
        match self.reading {
            Some(known) if known.term > leader.term => return,
            // A heartbeat may have waited in a buffer, for example while this node was paused.
            Some(known) if known.term == leader.term => {
                let elapsed_ms = millis(now.since(known.at));
                let at_least = known.time_ms.saturating_add(elapsed_ms - elapsed_ms / DRIFT_PARTS);
                time_ms = time_ms.max(at_least);
            }
            _ => {}
        }
        self.reading = Some(Reading { term: leader.term, time_ms, at: now, is_own: false });
    }
}

impl ClockReport {
    fn advanced(self, ms: u64) -> ClockReport {
        let advance = |estimate: Estimate| Estimate {
            time_ms: estimate.time_ms.saturating_add(ms),
            ..estimate
        };
        ClockReport {
            wall_ms: self.wall_ms.saturating_add(ms),
            estimate: self.estimate.map(advance),
        }
    }

    fn measured_offset(self) -> Option<WallOffset> {
        let estimate = self.estimate.filter(|estimate| estimate.is_measured)?;
        let ahead_ms = difference(self.wall_ms, estimate.time_ms);
        Some(WallOffset { term: estimate.term, ahead_ms })
    }
}

/// Subtracts the median from each offset. Of two middle values, the smaller offset is the median.
fn relative_to_median(mut offsets: BTreeMap<u64, i64>) -> BTreeMap<u64, i64> {
    let mut sorted: Vec<i64> = offsets.values().copied().collect();
    sorted.sort_unstable();
    let middle = [sorted.len().saturating_sub(1) / 2, sorted.len() / 2];
    let candidates = middle.into_iter().filter_map(|index| sorted.get(index).copied());
    let median = candidates.min_by_key(|offset| offset.unsigned_abs()).unwrap_or(0);

    for offset in offsets.values_mut() {
        *offset = offset.saturating_sub(median);
    }
    offsets
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Millis = 3_600_000;

    #[test]
    fn stale_heartbeats_do_not_set_the_time_back() {
        let start = Moment::now();
        let later = start + Duration::from_secs(10);
        let heartbeat = |term, time_ms| Estimate { term, time_ms, is_measured: true };
        let mut inner = Inner::default();
        inner.follow(heartbeat(2, HOUR), start);

        inner.follow(heartbeat(1, 2 * HOUR), later);
        assert_eq!(inner.report(later, 0).estimate, Some(heartbeat(2, HOUR + 10_000)));

        inner.follow(heartbeat(2, HOUR + 150), later);
        assert_eq!(inner.report(later, 0).estimate, Some(heartbeat(2, HOUR + 8_000)));
    }

    #[test]
    fn skew_is_attributed_to_the_minority() {
        let skews = |offsets: &[i64]| -> Vec<i64> {
            relative_to_median((1..).zip(offsets.iter().copied()).collect()).into_values().collect()
        };
        assert_eq!(skews(&[0, 0, 600]), [0, 0, 600]);
        assert_eq!(skews(&[0, -600, -600]), [600, 0, 0]);
        assert_eq!(skews(&[0, -600]), [0, -600]);
    }
}
