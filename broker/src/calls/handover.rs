//! Carries calls through a shutdown or a leadership transfer.
//!
//! The old broker serves as usual while slow calls finish, and then pauses new calls until the
//! running ones have replied. Their callers resend the paused calls to the next broker, where they
//! wait for their responders to reconnect. See docs/adr/broker/0010-request-reply.md.

use std::sync::Arc;
use std::time::Duration;

use qwerq_core::calls::{Pause, PauseLimits};
use qwerq_core::{Calls as Machine, Millis, SessionId};
use qwerq_proto::{ANSWERS_CALLS_DETAIL, wire};
use rustc_hash::FxHashMap;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::limits::{CALL_GRACE, FINISH_CALLS};

use super::{Calls, State};

/// How long after a start or an election calls wait for a known responder to reconnect, and for room
/// in their line.
const RECONNECT_MS: u64 = 10_000;

/// Like [`RECONNECT_MS`], for a queue without a contract. The broker may have no record of its
/// responders, so the wait also delays the refusal of a call that nobody serves.
const UNKNOWN_RECONNECT_MS: u64 = 3_000;

/// The maximum number of such queues.
const UNKNOWN_QUEUES_MAX: usize = 1_000;

/// How often a broker that is about to leave checks its open calls.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The state of a handover, on the broker that leaves or on the next one.
#[derive(Debug, Default)]
pub(super) struct Handover {
    /// The number of live [`HandoverGuard`]s: two if a shutdown begins during a leadership transfer.
    guards: usize,
    /// Whether the broker has sent GOAWAY.
    is_draining: bool,
    /// For each connection, the token that is cancelled when it is dismissed.
    dismissals: FxHashMap<SessionId, CancellationToken>,
    /// Until this time, calls to a queue without a contract wait for its first responder.
    awaits_unknown_until: Millis,
    /// The number of queues that are awaited for that reason.
    unknown_queues: usize,
}

impl Handover {
    pub(super) fn opened(&mut self, session: SessionId) -> CancellationToken {
        self.dismissals.entry(session).or_default().clone()
    }

    pub(super) fn closed(&mut self, session: SessionId) {
        self.dismissals.remove(&session);
    }

    pub(super) fn is_dismissed(&self, session: SessionId) -> bool {
        self.dismissals.get(&session).is_some_and(CancellationToken::is_cancelled)
    }

    /// Whether every call of this connection is turned away.
    pub(super) fn refuses(&self, session: SessionId) -> bool {
        self.is_draining || self.is_dismissed(session)
    }
}

/// Marks a planned handover. Dropping the last guard ends the pause of new calls.
#[derive(Debug)]
#[must_use = "calls resume when this is dropped"]
pub(crate) struct HandoverGuard<'a>(&'a Calls);

impl HandoverGuard<'_> {
    /// Pauses new calls, and waits until every running call has ended or has had [`CALL_GRACE`].
    /// Each step of the [`Pause`] may take that long, since it admits calls that need their own time.
    /// A fast method is served only while a whole grace remains until `leave_at`, because any of its
    /// calls may turn out to be slow.
    pub(crate) async fn pause_and_wait(&self, leave_at: Instant) {
        self.pause_in_steps(CALL_GRACE, leave_at).await;
    }

    /// Like [`HandoverGuard::pause_and_wait`], but only the last step waits.
    pub(crate) async fn pause_briefly(&self, leave_at: Instant) {
        self.pause_in_steps(Duration::ZERO, leave_at).await;
    }

    async fn pause_in_steps(&self, early_step_max: Duration, leave_at: Instant) {
        let calls = self.0;
        for step in [Pause::ExceptShort, Pause::Lenient, Pause::Strict] {
            let remaining = leave_at.saturating_duration_since(Instant::now());
            let spare = remaining.saturating_sub(CALL_GRACE).min(CALL_GRACE);
            calls.with_state(|state, now| {
                let until = now + whole_ms(spare);
                let limits = PauseLimits { grace_ms: whole_ms(CALL_GRACE), until };
                state.machine.pause(now, step, limits);
                calls.send_events(state, None);
            });

            let available = match step {
                Pause::Strict => remaining.min(spare + CALL_GRACE),
                _ => spare.min(early_step_max),
            };
            calls.wait_up_to(available, |machine, now| !machine.continue_pause(now)).await;
        }
    }
}

impl Drop for HandoverGuard<'_> {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        state.handover.guards -= 1;
        if state.handover.guards == 0 {
            state.machine.resume();
        }
    }
}

impl Calls {
    /// Waits up to [`FINISH_CALLS`] for the calls that are open now. Later calls are served as
    /// usual, and do not extend the wait.
    pub(crate) async fn finish_open(&self) {
        let accepted = self.lock().machine.accepted();
        if self.lock().machine.have_ended(accepted) {
            return;
        }

        tracing::info!("waiting for open calls");
        self.wait_up_to(FINISH_CALLS, |machine, _| machine.have_ended(accepted)).await;
    }

    /// Begins a planned handover. Calls are served until [`HandoverGuard::pause_and_wait`].
    pub(crate) fn begin_handover(&self) -> HandoverGuard<'_> {
        self.lock().handover.guards += 1;
        HandoverGuard(self)
    }

    /// Serves calls again, although a [`HandoverGuard`] still exists.
    pub(crate) fn resume(&self) {
        self.lock().machine.resume();
    }

    /// Turns all new calls away for good. Calls in flight continue.
    pub fn drain(&self) {
        self.lock().handover.is_draining = true;
    }

    /// Sends `not_leader` to a connection during a planned handover, and fails its open calls. Its
    /// outbox stays open, so that calls that cross this frame are answered too. Returns `false`, and
    /// does nothing, if no handover is planned or the session belongs to a front end.
    pub(crate) fn dismiss(&self, session: SessionId, not_leader: &wire::Error) -> bool {
        self.with_state(|state, now| {
            let dismissal = state.handover.dismissals.get(&session);
            let Some(dismissal) = dismissal.filter(|_| state.handover.guards > 0) else {
                return false;
            };
            dismissal.cancel();
            state.put_error(session, None, &not_leader.clone().detail(ANSWERS_CALLS_DETAIL, true));
            state.machine.disconnect(now, session);
            self.send_events(state, Some(session));
            true
        })
    }

    /// Lets calls wait for the responders of an earlier run or leader, which are about to
    /// reconnect. `queues` are known to have had one.
    pub(crate) fn await_responders(&self, queues: Vec<Arc<str>>) {
        self.with_state(|state, now| {
            state.machine.await_responders(queues, now + RECONNECT_MS);
            state.handover.awaits_unknown_until = now + UNKNOWN_RECONNECT_MS;
            state.handover.unknown_queues = 0;
        });
    }

    /// Lets a call wait for the first responder of a queue without a contract, shortly after a
    /// restart or failover.
    pub(super) fn await_unknown_responder(&self, state: &mut State, queue: &str) {
        let until = state.handover.awaits_unknown_until;
        if state.now < until
            && state.handover.unknown_queues < UNKNOWN_QUEUES_MAX
            && self.check.registry.get(queue).is_none()
            && state.machine.await_responder(queue, until)
        {
            state.handover.unknown_queues += 1;
        }
    }

    async fn wait_up_to(&self, limit: Duration, is_done: impl Fn(&mut Machine, Millis) -> bool) {
        let check = |state: &mut State, now: Millis| {
            let is_done = is_done(&mut state.machine, now);
            self.send_events(state, None);
            is_done
        };
        let until = Instant::now() + limit;
        while Instant::now() < until && !self.with_state(check) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

fn whole_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
