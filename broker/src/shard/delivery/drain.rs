//! Drains the shard before a shutdown or a leadership transfer.
//!
//! Deliveries stop, while publishes and settlements are served as usual. The drain is complete when
//! every running job has finished or has a stored lease.

use qwerq_core::Millis;
use tokio::sync::oneshot;

use crate::limits::{FINISH_JOBS_IN_CLUSTER, PAUSE_FOR_JOBS};
use crate::shard::{Fault, Shard};

/// A drain in progress.
pub(in crate::shard) struct Drain {
    /// When a transfer stops waiting for jobs. A shutdown has its own timeout.
    transfer_at: Millis,
    /// When a transfer ends its pause of calls, if it still waits for handlers, which may make calls.
    resume_calls_at: Option<Millis>,
    is_for_shutdown: bool,
    /// Dropped when the drain is complete.
    waiter: Option<oneshot::Sender<()>>,
}

impl Shard {
    /// Begins a drain for a graceful shutdown. A follower has nothing to drain, and drops `waiter`
    /// at once.
    pub(in crate::shard) fn drain_for_shutdown(&mut self, waiter: oneshot::Sender<()>) {
        if !self.is_follower() {
            let drain = self.begin_drain();
            drain.is_for_shutdown = true;
            drain.waiter = Some(waiter);
        }
    }

    /// Returns the drain, which begins now unless one is in progress.
    fn begin_drain(&mut self) -> &mut Drain {
        self.leader.drain.get_or_insert_with(|| {
            let now = self.clock.now();
            self.leader.dispatch.begin_drain(now);
            // The next turn sends the recalls.
            self.leader.frames.has_more = true;
            let transfer_at = now + FINISH_JOBS_IN_CLUSTER.as_secs() * 1_000;
            let pause_ms = u64::try_from(PAUSE_FOR_JOBS.as_millis()).expect("less than a second");
            let resume_calls_at = Some(now + pause_ms);
            Drain { transfer_at, resume_calls_at, is_for_shutdown: false, waiter: None }
        })
    }

    /// Whether this node leads and is transferring its leadership.
    fn is_handing_over(&self) -> bool {
        self.in_cluster.as_ref().is_some_and(|in_cluster| in_cluster.link.is_handing_over())
            && !self.is_follower()
    }

    /// When a leadership transfer needs the next turn.
    pub(in crate::shard) fn drain_due(&self) -> Option<Millis> {
        let due = |drain: &Drain| drain.resume_calls_at.unwrap_or(drain.transfer_at);
        self.is_handing_over().then(|| self.leader.drain.as_ref().map_or(0, due))
    }

    /// Begins, cancels or completes a drain.
    ///
    /// # Errors
    /// [`Fault::Deposed`] when the node is ready to hand over.
    pub(in crate::shard) fn continue_drain(&mut self) -> Result<(), Fault> {
        if self.is_handing_over() {
            let now = self.clock.now();
            let drain = self.begin_drain();
            // A shutdown has already waited for jobs.
            let is_overdue = drain.is_for_shutdown || drain.transfer_at <= now;
            let is_pause_over = drain.resume_calls_at.take_if(|at| *at <= now).is_some();
            if is_overdue || self.leader.dispatch.is_drained() {
                self.commit_and_flush()?;
                return Err(Fault::Deposed);
            }
            if is_pause_over && self.leader.dispatch.waits_for_handlers() {
                self.deps.calls.resume();
            }
            return Ok(());
        }

        let Some(drain) = &mut self.leader.drain else { return Ok(()) };
        if !drain.is_for_shutdown {
            self.leader.drain = None;
            self.leader.dispatch.cancel_drain();
            self.leader.frames.has_more = true;
        } else if let Some(waiter) = drain.waiter.take_if(|_| self.leader.dispatch.is_drained()) {
            self.commit_and_flush()?;
            drop(waiter);
        }
        Ok(())
    }

    /// Commits the batch, and sends all frames now instead of at the end of the turn.
    pub(super) fn commit_and_flush(&mut self) -> Result<(), Fault> {
        self.commit()?;
        self.confirm_leadership()?;
        self.sessions.flush();
        Ok(())
    }
}
