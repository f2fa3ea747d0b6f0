//! Watches each changed filter until it matches a message. A mistyped one never does, and its group
//! then looks idle.

use qwerq_core::dispatch::GroupKey;
use qwerq_core::{Millis, Seq};
use rustc_hash::FxHashMap;

/// How long a changed filter is watched.
const TRIAL_MS: Millis = 60 * 60_000;

/// A filter is suspect once it has rejected this many messages, and matched none.
const REJECTED_MIN: u64 = 100;

/// The changed filters that have matched nothing yet.
#[derive(Debug, Default)]
pub(in crate::shard) struct Trials {
    open: FxHashMap<GroupKey, Trial>,
    /// The group that was created last, and the end of its queue at that time.
    newest: Option<(GroupKey, Seq)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::shard) struct Trial {
    pub(in crate::shard) began: Millis,
    pub(in crate::shard) rejected: u64,
}

impl Trials {
    /// Notes that a group was created or deleted. `end` is the end of its queue.
    pub(super) fn group_changed(&mut self, key: GroupKey, end: Seq) {
        self.open.remove(&key);
        self.newest = Some((key, end));
    }

    /// Begins a trial if the group has received messages. `has_matched` says whether its old filter
    /// has matched one, and is `None` if it had no filter at work.
    pub(super) fn filter_changed(
        &mut self,
        key: GroupKey,
        end: Seq,
        has_matched: Option<bool>,
        now: Millis,
    ) {
        let was_on_trial = self.open.remove(&key).is_some();
        let has_had_messages = end > 0 && self.newest != Some((key, end));
        self.open.retain(|_, trial| now < trial.began + TRIAL_MS);
        if was_on_trial || has_matched.unwrap_or(has_had_messages) {
            self.open.insert(key, Trial { began: now, rejected: 0 });
        }
    }

    /// Counts the verdicts of a group's filter.
    #[inline]
    pub(super) fn count(&mut self, key: GroupKey, has_matched: bool, rejected: u64) {
        if self.open.is_empty() {
            return;
        }
        if has_matched {
            self.open.remove(&key);
        } else if let Some(trial) = self.open.get_mut(&key) {
            trial.rejected += rejected;
        }
    }

    /// Returns the trial of a group's filter, if it has rejected too many messages.
    pub(in crate::shard) fn failed(&self, key: GroupKey, now: Millis) -> Option<Trial> {
        let trial = self.open.get(&key)?;
        (trial.rejected >= REJECTED_MIN && now < trial.began + TRIAL_MS).then_some(*trial)
    }
}

#[cfg(test)]
mod tests {
    use qwerq_core::{GroupId, QueueId};

    use super::*;

    #[test]
    fn a_filter_is_suspect_for_an_hour_unless_it_matches_or_its_group_never_had_messages() {
        let key = GroupKey { queue: QueueId(0), group: GroupId(0) };
        let mut trials = Trials::default();
        trials.group_changed(key, 7);
        for (end, has_matched, is_watched) in
            [(7, None, false), (9, Some(false), false), (9, None, true)]
        {
            trials.filter_changed(key, end, has_matched, 0);
            trials.count(key, false, REJECTED_MIN);
            assert_eq!(trials.failed(key, TRIAL_MS - 1).is_some(), is_watched);
        }
        assert_eq!(trials.failed(key, TRIAL_MS), None);
        trials.count(key, true, 0);
        assert_eq!(trials.failed(key, 0), None);
    }
}
