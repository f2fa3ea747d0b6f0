//! [`Readiness`]: whether a follower has caught up, for `/readyz`.
//!
//! Under load a follower always lacks the newest entries, and a count of entries ignores their
//! size. So the measure is time: how long ago the leader announced the last position that this node
//! has reached.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::runtime::now;

/// A follower that is further behind its leader is not ready.
const BEHIND_MAX: Duration = Duration::from_secs(2);

/// How far a follower is behind its leader.
#[derive(Debug, Default)]
pub(crate) struct Readiness(Mutex<Progress>);

#[derive(Debug, Default)]
struct Progress {
    /// An announced index that the node has not applied yet, and when it was announced.
    goal: Option<(u64, Instant)>,
    /// The node has applied all that was committed at this time.
    reached: Option<Instant>,
}

impl Readiness {
    /// Records a leader's announcement that the entries below `committed` are committed. This node
    /// has applied those below `applied`.
    pub(crate) fn note_commit_index(&self, committed: u64, applied: u64) {
        let mut progress = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, at)) = progress.goal.take_if(|(goal, _)| *goal <= applied) {
            progress.reached = Some(at);
        }
        if committed <= applied {
            *progress = Progress { goal: None, reached: Some(now()) };
        } else if progress.goal.is_none() {
            progress.goal = Some((committed, now()));
        }
    }

    /// Whether the node has applied all entries that were committed a moment ago. This is false
    /// while it copies a snapshot.
    pub(crate) fn is_current(&self) -> bool {
        let reached = self.0.lock().unwrap_or_else(PoisonError::into_inner).reached;
        reached.is_some_and(|at| now().saturating_duration_since(at) <= BEHIND_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn follower_is_current_once_it_reaches_a_recently_announced_index() {
        let readiness = Readiness::default();
        assert!(!readiness.is_current());
        for (committed, applied, is_current) in [(30, 2, false), (35, 29, false), (40, 30, true)] {
            readiness.note_commit_index(committed, applied);
            assert_eq!(readiness.is_current(), is_current, "{applied} of {committed}");
        }
    }
}
