//! Pauses calls before a shutdown or a leadership transfer, so that running handlers can finish.
//!
//! A pause turns calls away before a handler sees them, and their callers send them again. It must
//! admit the calls that running handlers make, or those could not finish. It also admits calls that
//! their callers cannot resend: turning these away would fail more of them than the handover does.
//! For the same reason it admits a call once it has lasted for half of that call's timeout.

use super::{Call, CallId, Calls, End, ResponderNumber, Stage, Timing};
use crate::ids::{Millis, SessionId};

/// The longest timeout of a short call: one that might expire while a pause waits for a slow call.
const SHORT_TIMEOUT_MS: u64 = 1_250;

/// What a caller declares about its call.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Origin {
    /// Whether the caller sends the call again if it is turned away.
    pub can_resend: bool,
    /// The call whose handler makes this one, if the client knows it.
    pub parent: Option<CallId>,
}

/// The steps of a pause, in order. Each admits fewer calls than the one before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pause {
    /// Waits for calls with long timeouts. It is like [`Pause::Lenient`], but admits short calls too.
    ExceptShort,
    /// Waits for short calls. It admits any call from a connection that is serving one, because a
    /// client does not know the parent if the handler has passed its work to another task.
    Lenient,
    /// Waits for all calls, and admits a nested call only if it names its parent. This also ends the
    /// calls of a process that serves some calls and steadily makes others.
    Strict,
}

impl Pause {
    fn waits_for(self, timing: Timing) -> bool {
        match self {
            Pause::ExceptShort => !is_short(timing),
            Pause::Lenient => is_short(timing),
            Pause::Strict => true,
        }
    }
}

fn is_short(timing: Timing) -> bool {
    timing.timeout_ms() <= SHORT_TIMEOUT_MS
}

/// A pause in progress.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pausing {
    step: Pause,
    /// When it began for calls with long timeouts.
    since: Millis,
    /// When it began for short calls.
    short_since: Millis,
}

impl Pausing {
    /// Whether a call arrives after the pause has lasted for half of its timeout. Such calls would
    /// expire one after another while they are paused, whereas a handover cuts only the running ones.
    fn is_too_long_for(self, timing: Timing) -> bool {
        let since = if is_short(timing) { self.short_since } else { self.since };
        timing.arrived_at >= since + timing.timeout_ms() / 2
    }
}

impl Calls {
    /// Begins or changes a pause, and turns away the waiting calls that it does not admit.
    pub fn pause(&mut self, now: Millis, step: Pause) {
        let pause = self.pause.get_or_insert(Pausing { step, since: now, short_since: now });
        if pause.step == Pause::ExceptShort {
            pause.short_since = now;
        }
        pause.step = step;

        let waiting: Vec<u64> =
            self.lines.values().flat_map(|line| line.waiting.keys().copied()).collect();
        for counter in waiting {
            let call = &self.calls[&counter];
            if !self.admits(call.caller.session, call.origin, call.timing) {
                self.end_without_reply(counter, |_| End::TurnedAway);
            }
        }
    }

    /// Ends the pause.
    pub fn resume(&mut self) {
        self.pause = None;
    }

    /// Returns the number of calls that were accepted so far.
    #[must_use]
    pub fn accepted(&self) -> u64 {
        self.next_call - 1
    }

    /// Whether the first `accepted` calls have all ended.
    #[must_use]
    pub fn have_ended(&self, accepted: u64) -> bool {
        self.callers.values().all(|counter| *counter > accepted)
    }

    /// Whether the pause should wait for one of the first `accepted` calls, because its responder
    /// received it at `since` or later. A nested call counts as a part of its running parent. Calls
    /// that cannot be resent, or cannot outlast the pause, do not count, because it does not stop
    /// their arrival.
    #[must_use]
    pub fn has_recent_call(&self, accepted: u64, since: Millis) -> bool {
        let Some(pause) = self.pause else { return false };
        let is_recent = |call: &Call| {
            call.origin.can_resend
                && pause.step.waits_for(call.timing)
                && !pause.is_too_long_for(call.timing)
                && matches!(call.stage, Stage::Handed { at, .. } if at >= since)
                && self.running_parent(call.origin).is_none()
        };
        self.callers.values().any(|counter| *counter <= accepted && is_recent(&self.calls[counter]))
    }

    /// Whether a call from `session` may go to a responder.
    pub(super) fn admits(&self, session: SessionId, origin: Origin, timing: Timing) -> bool {
        let Some(pause) = self.pause else { return true };
        let is_nested = self.running_parent(origin).is_some();
        if !origin.can_resend || is_nested || pause.is_too_long_for(timing) {
            return true;
        }
        match pause.step {
            Pause::ExceptShort => is_short(timing) || self.is_serving(session),
            Pause::Lenient => self.is_serving(session),
            Pause::Strict => false,
        }
    }

    fn is_serving(&self, session: SessionId) -> bool {
        self.by_session
            .range((session, 0)..=(session, ResponderNumber::MAX))
            .any(|(_, number)| !self.responders[number].calls.is_empty())
    }
}
