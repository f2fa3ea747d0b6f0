//! Extra tries: deliveries of a failed message before its backoff has ended, which use no attempt.
//! A schedule asks for one whenever a run falls due behind its failed message.
//!
//! Nothing is written for them in advance. If one fails, the message goes back to the backoff that it
//! had, so its attempts keep their times, and it is given up no sooner and no later than any other.

use crate::dispatch::context::Context;
use crate::dispatch::select::group_dispatch::GroupDispatch;
use crate::dispatch::verdict::LOST_ATTEMPTS_MAX;
use crate::dispatch::{Dispatch, GroupKey};
use crate::ids::{Millis, Seq};

impl Dispatch {
    /// Makes a message in backoff available for an extra try, unless it keeps crashing its consumers.
    /// It needs [`Format::EXTRA_TRIES`](crate::Format::EXTRA_TRIES).
    pub fn try_early(&mut self, key: GroupKey, seq: Seq) {
        let Some(live) = self.groups.get_mut(&key) else { return };
        if u32::from(live.histories.get(seq).lost_attempts) > LOST_ATTEMPTS_MAX {
            return;
        }
        let Some(at) = live.backing_off.remove(&seq) else { return };

        self.retries.remove(&(at, key, seq));
        live.histories.update(seq, |history| history.is_tried_early = true);
        live.requeue(seq);
        self.make_runnable(key);
    }
}

impl GroupDispatch {
    /// Returns the end of a message's backoff, if its delivery at `granted_at` is an extra try.
    pub(crate) fn backoff_of_extra_try(
        &self,
        context: Context<'_>,
        seq: Seq,
        granted_at: Millis,
    ) -> Option<Millis> {
        if !self.histories.get(seq).is_tried_early {
            return None;
        }
        let attempt = context.group.attempts().get(&seq)?;
        Some(attempt.not_before).filter(|not_before| granted_at < *not_before)
    }
}
