//! Pauses calls before a shutdown or a leadership transfer, so that running handlers can finish.
//!
//! A pause turns calls away before a handler sees them, and their callers send them again. It must
//! admit the calls that running handlers make, or those could not finish. It also admits calls that
//! their callers cannot resend: turning these away would fail more of them than the handover does.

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

impl Calls {
    /// Begins or changes a pause, and turns away the waiting calls that it does not admit.
    pub fn pause(&mut self, pause: Pause) {
        self.pause = Some(pause);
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
    /// that cannot be resent do not count, because a pause does not stop their arrival.
    #[must_use]
    pub fn has_recent_call(&self, accepted: u64, since: Millis) -> bool {
        let is_recent = |call: &Call| {
            call.origin.can_resend
                && self.pause.is_some_and(|pause| pause.waits_for(call.timing))
                && matches!(call.stage, Stage::Handed { at, .. } if at >= since)
                && !self.has_running_parent(call.origin)
        };
        self.callers.values().any(|counter| *counter <= accepted && is_recent(&self.calls[counter]))
    }

    /// Whether a call from `session` may go to a responder.
    pub(super) fn admits(&self, session: SessionId, origin: Origin, timing: Timing) -> bool {
        let Some(pause) = self.pause else { return true };
        if !origin.can_resend || self.has_running_parent(origin) {
            return true;
        }
        match pause {
            Pause::ExceptShort => is_short(timing) || self.is_serving(session),
            Pause::Lenient => self.is_serving(session),
            Pause::Strict => false,
        }
    }

    fn has_running_parent(&self, origin: Origin) -> bool {
        origin.parent.is_some_and(|parent| {
            parent == CallId::new(parent.counter, self.secret)
                && self.calls.contains_key(&parent.counter)
        })
    }

    fn is_serving(&self, session: SessionId) -> bool {
        self.by_session
            .range((session, 0)..=(session, ResponderNumber::MAX))
            .any(|(_, number)| !self.responders[number].calls.is_empty())
    }
}
