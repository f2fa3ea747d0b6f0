//! Pauses calls before a shutdown or a leadership transfer, so that running handlers can finish.
//!
//! A pause turns calls away before a handler sees them, and their callers send them again. It must
//! admit the calls that running handlers make, or those could not finish. It also admits calls that
//! their callers cannot resend: turning these away would fail more of them than the handover does.
//! For the same reason it admits a call once it has lasted for half of that call's timeout.
//!
//! A slow method must not pause the fast ones, whose callers may give up long before their timeout.
//! So a pause also admits a call that, even if it is as slow as any of its method lately, ends
//! before a running call does.

use std::collections::BTreeSet;

use super::{CallId, Calls, End, ResponderNumber, Stage, Timing};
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

/// How long a step of a pause waits for running calls.
#[derive(Debug, Clone, Copy)]
pub struct PauseLimits {
    /// The time that each call gets, from the moment at which its responder received it.
    pub grace_ms: u64,
    /// The time by which the calls that the step admits should have ended.
    pub until: Millis,
}

/// A pause in progress.
#[derive(Debug)]
pub(super) struct Pausing {
    step: Pause,
    limits: PauseLimits,
    /// The calls that it waits for: those that were open when a step began, and those that it has
    /// admitted because they end in time. It does not wait for calls that cannot be resent, or cannot
    /// outlast the pause, because it does not stop their arrival.
    awaited: BTreeSet<u64>,
    /// When the last of the awaited calls is expected to end.
    busy_until: Millis,
    /// When it began for calls with long timeouts.
    since: Millis,
    /// When it began for short calls.
    short_since: Millis,
}

impl Pausing {
    /// Whether a call arrives after the pause has lasted for half of its timeout. Such calls would
    /// expire one after another while they are paused, whereas a handover cuts only the running ones.
    fn is_too_long_for(&self, timing: Timing) -> bool {
        let since = if is_short(timing) { self.short_since } else { self.since };
        timing.arrived_at >= since + timing.timeout_ms() / 2
    }
}

impl Calls {
    /// Begins a step of a pause, and turns away the waiting calls that it does not admit.
    pub fn pause(&mut self, now: Millis, step: Pause, limits: PauseLimits) {
        let pause = self.pause.get_or_insert(Pausing {
            step,
            limits,
            awaited: BTreeSet::new(),
            busy_until: now,
            since: now,
            short_since: now,
        });
        if pause.step == Pause::ExceptShort {
            pause.short_since = now;
        }
        pause.step = step;
        pause.limits = limits;

        for counter in self.callers.values() {
            let call = &self.calls[counter];
            if call.origin.can_resend && !pause.is_too_long_for(call.timing) {
                pause.awaited.insert(*counter);
            }
        }
        self.continue_pause(now);
    }

    /// Updates the pause for the calls that have ended, and turns away the waiting calls that it no
    /// longer admits. Returns whether its current step still waits for a running call.
    pub fn continue_pause(&mut self, now: Millis) -> bool {
        let Some(mut pause) = self.pause.take() else { return false };
        pause.awaited.retain(|counter| self.calls.contains_key(counter));
        pause.busy_until = now;
        let grace_ms = pause.limits.grace_ms;
        let mut is_waiting = false;
        // The oldest calls come first, so a method is listed before its recent calls are examined.
        let mut overdue_methods = BTreeSet::new();
        for counter in &pause.awaited {
            let call = &self.calls[counter];
            let Stage::Handed { at, .. } = call.stage else { continue };
            if at + grace_ms < now {
                overdue_methods.insert(&call.queue);
            } else if self.running_parent(call.origin).is_none() {
                // A nested call counts as a part of its running parent.
                is_waiting |= pause.step.waits_for(call.timing);
                let has_overdue_call = overdue_methods.contains(&call.queue);
                let needs_ms = self.expected_ms(&call.queue, now - at, has_overdue_call);
                let end = at + needs_ms.map_or(grace_ms, |needs_ms| needs_ms.min(grace_ms));
                pause.busy_until = pause.busy_until.max(end.min(call.timing.deadline));
            }
        }
        self.pause = Some(pause);

        let waiting: Vec<u64> =
            self.lines.values().flat_map(|line| line.waiting.keys().copied()).collect();
        for counter in waiting {
            let call = &self.calls[&counter];
            if !self.admits(call.caller.session, call.origin, call.timing)
                && !self.ends_within_pause(now, &call.queue)
            {
                self.end_without_reply(counter, |_| End::TurnedAway);
            }
        }
        is_waiting
    }

    /// Returns how long a call to `queue` takes that has run for `elapsed_ms`, or `None` if it will
    /// probably use up its grace.
    ///
    /// A call that is slower than its method's pace is usually about to end. Admitting others because
    /// of it would start more such calls, and prolong the pause. That changes if an older call of the
    /// method has outlasted its grace.
    fn expected_ms(&self, queue: &str, elapsed_ms: u64, has_overdue_call: bool) -> Option<u64> {
        let measured_ms = self.lines.get(queue)?.pace.measured_ms();
        measured_ms.filter(|measured_ms| elapsed_ms < *measured_ms || !has_overdue_call)
    }

    /// Whether there is a pause, and a call to `queue` that starts now would not prolong it.
    pub(super) fn ends_within_pause(&self, now: Millis, queue: &str) -> bool {
        let Some(pause) = &self.pause else { return false };
        let latest = pause.busy_until.min(pause.limits.until);
        let needs_ms = self.lines.get(queue).and_then(|line| line.pace.worst_case_ms());
        needs_ms.is_some_and(|needs_ms| now + needs_ms < latest)
    }

    /// Makes the pause wait for a call that [ends within it](Calls::ends_within_pause).
    pub(super) fn await_in_pause(&mut self, counter: u64) {
        if let Some(pause) = &mut self.pause {
            pause.awaited.insert(counter);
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

    /// Whether a call from `session` may go to a responder, however long it takes.
    pub(super) fn admits(&self, session: SessionId, origin: Origin, timing: Timing) -> bool {
        let Some(pause) = &self.pause else { return true };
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
