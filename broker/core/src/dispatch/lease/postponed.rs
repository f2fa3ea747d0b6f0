//! Tracks messages whose dead-lettering is postponed because the disk or the batch is full. They
//! are not delivered in the meantime.
//!
//! The shard keeps the dead letters. After a restart it has none, and their messages are delivered
//! or expire again.

use crate::dispatch::proposal::{DeadLetter, Reason};
use crate::dispatch::{Dispatch, GroupKey};

impl Dispatch {
    /// Records that a proposed dead letter will be written later. With `ends_lease`, its consumer
    /// gets the credit back now.
    pub fn postpone(&mut self, dead_letter: &DeadLetter, ends_lease: bool) {
        self.sweeps.suspend();
        let Some(key) =
            dead_letter.settling_group().map(|group| GroupKey { queue: dead_letter.queue, group })
        else {
            return;
        };
        let Some(live) = self.groups.get_mut(&key) else { return };
        live.leaving.insert(dead_letter.seq);
        if let Some((_, run)) = live.runs.containing(dead_letter.seq) {
            run.postponed.push(dead_letter.seq);
        }
        if let Some(counter) = live.leased.get(&dead_letter.seq).copied().filter(|_| ends_lease) {
            self.free(counter);
            self.make_runnable(key);
        }
    }

    /// Whether a postponed dead letter must still be written. A purge, a seek or an operator may
    /// have made it obsolete.
    #[must_use]
    pub fn is_postponed(&self, dead_letter: &DeadLetter) -> bool {
        if dead_letter.reason == Reason::Unmatched && dead_letter.group.is_none() {
            return self.overflow.is_moving(dead_letter.queue, dead_letter.seq);
        }
        let live = |group| self.groups.get(&GroupKey { queue: dead_letter.queue, group });
        dead_letter.settling_group().is_none_or(|group| {
            live(group).is_some_and(|live| live.leaving.contains(&dead_letter.seq))
        })
    }

    /// Resumes the expiry sweeps that produce dead letters. Call it when no dead letter is
    /// postponed any more.
    pub fn resume_expiry(&mut self) {
        self.sweeps.resume();
    }
}
