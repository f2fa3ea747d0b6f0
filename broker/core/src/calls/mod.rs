//! Request and reply: calls that wait for one answer. The state is volatile and local to one node.
//! Time and secrets are arguments.
//!
//! A call goes to one responder of its queue, or waits in a bounded line while all are busy. It
//! ends exactly once: by its reply, its deadline, a cancellation, or the loss of either side.
//! Messages for clients leave as [`Event`]s, in order. This module never reads a contract or a
//! payload, and knows queues only by name. See `line.rs`, `responder.rs`, `nested.rs`, `pause.rs` and
//! `recovery.rs`.

mod call_id;
mod invariants;
mod line;
mod nested;
mod outcome;
mod pace;
mod pause;
mod recovery;
mod responder;
mod timing;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use rustc_hash::FxHashMap;

use crate::admit::rejection::Rejection;
use crate::dispatch::Bounds;
use crate::ids::{Millis, SessionId, SubscriptionKey};

pub use call_id::CallId;
pub use line::{LINE_BYTES_MAX, LINE_CALLS_MAX};
use line::{Line, Waiting};
use nested::Parent;
pub use outcome::{End, Event, NotTaken};
use pace::Elapsed;
use pause::Pausing;
pub use pause::{Origin, Pause, PauseLimits};
pub use recovery::RESEND_AFTER_MS;
pub use responder::{CallerContract, FRAME_BYTES, Serve, Serving};
use responder::{Responder, ResponderNumber};
pub use timing::Timing;

/// The maximum bytes of requests that are retained while responders handle them. Calls beyond this
/// limit cannot be requeued.
pub const KEPT_BYTES_MAX: u64 = 16 << 20;

/// The origin of a call: a connection, and the request id that the reply repeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Caller {
    /// The connection.
    pub session: SessionId,
    /// The client's id of the request.
    pub request_id: u32,
}

/// A request that needs a responder.
#[derive(Debug)]
pub struct NewCall<'a> {
    /// The caller.
    pub caller: Caller,
    /// The queue that it calls.
    pub queue: &'a str,
    /// The time after which the caller no longer waits for the reply.
    pub deadline: Millis,
    /// The request. It is opaque here.
    pub request: Vec<u8>,
    /// The caller's contract, which [`Serving`] reports.
    pub contract: CallerContract,
    /// What the caller has declared about the call.
    pub origin: Origin,
}

/// The current counts, for operators.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CallStats {
    /// Calls that responders are handling.
    pub handed: u64,
    /// Calls that wait for a responder.
    pub waiting: u64,
    /// Open responders.
    pub responders: u64,
}

#[derive(Debug)]
struct Call {
    caller: Caller,
    contract: CallerContract,
    origin: Origin,
    queue: Arc<str>,
    timing: Timing,
    /// When it expires: at its deadline, or earlier while its queue has no responder.
    expires_at: Millis,
    /// The size of the request.
    bytes: u64,
    stage: Stage,
    /// Its parent, if that was running when this call arrived and has not replied since.
    parent: Option<Parent>,
    /// The queue of its latest nested call that had to wait, and the end of that wait.
    nested_wait: Option<(Arc<str>, Millis)>,
}

impl Call {
    /// Returns the call's entry for its queue's line.
    fn waiting(&self) -> Waiting {
        Waiting { timing: self.timing, parent: self.parent.clone() }
    }

    /// Returns the event that reports the call's end to its caller.
    fn ended(&self, end: End) -> Event {
        let queue = Arc::clone(&self.queue);
        Event::Ended { caller: self.caller, queue, end, timing: self.timing }
    }
}

#[derive(Debug)]
enum Stage {
    Waiting {
        request: Arc<Vec<u8>>,
    },
    Handed {
        by: ResponderNumber,
        at: Millis,
        /// The request, in case the responder gives the call back.
        kept: Option<Arc<Vec<u8>>>,
    },
    /// The call has ended for its caller, but its handler still runs. It keeps its slot until the
    /// reply or the deadline. Otherwise the responder would receive calls that it cannot start yet,
    /// and would start them after their callers have gone too.
    Abandoned {
        by: ResponderNumber,
    },
}

impl Stage {
    /// Returns the responder that has the call.
    fn responder(&self) -> Option<ResponderNumber> {
        match *self {
            Stage::Waiting { .. } => None,
            Stage::Handed { by, .. } | Stage::Abandoned { by } => Some(by),
        }
    }
}

/// The calls in flight and their responders.
#[derive(Debug)]
pub struct Calls {
    secret: u64,
    /// The number of the next call. Numbers are never reused, so a late reply matches no call.
    next_call: u64,
    next_responder: ResponderNumber,
    calls: FxHashMap<u64, Call>,
    /// The calls that a caller waits for.
    callers: BTreeMap<Caller, u64>,
    /// The numbers of the calls that have a parent, each after that of its parent.
    nested: BTreeSet<(u64, u64)>,
    deadlines: BTreeSet<(Millis, u64)>,
    /// The queues that have responders, or whose first responder was awaited.
    lines: BTreeMap<Arc<str>, Line>,
    responders: FxHashMap<ResponderNumber, Responder>,
    /// The responders that receive new calls. A client may reuse a subscription number while the
    /// previous responder still has calls.
    open: BTreeMap<SubscriptionKey, ResponderNumber>,
    by_session: BTreeSet<(SessionId, ResponderNumber)>,
    events: VecDeque<Event>,
    /// The bytes of the requests that are retained while responders handle them.
    kept_bytes: u64,
    pause: Option<Pausing>,
    /// The end of the recovery from a restart or failover.
    recovers_until: Millis,
}

impl Calls {
    /// Creates a state without calls and responders. `secret` makes call ids unguessable.
    #[must_use]
    pub fn new(secret: u64) -> Calls {
        Calls {
            secret,
            next_call: 1,
            next_responder: 1,
            calls: FxHashMap::default(),
            callers: BTreeMap::new(),
            nested: BTreeSet::new(),
            deadlines: BTreeSet::new(),
            lines: BTreeMap::new(),
            responders: FxHashMap::default(),
            open: BTreeMap::new(),
            by_session: BTreeSet::new(),
            events: VecDeque::new(),
            kept_bytes: 0,
            pause: None,
            recovers_until: 0,
        }
    }

    /// Removes and returns the oldest event.
    pub fn next_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// Returns the earliest deadline, at which [`Calls::expire`] must be called.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Millis> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// Returns the current counts.
    #[must_use]
    pub fn stats(&self) -> CallStats {
        let waiting: usize = self.lines.values().map(|line| line.waiting.len()).sum();
        let handed = self.calls.len() - waiting;
        CallStats {
            handed: handed as u64,
            waiting: waiting as u64,
            responders: self.open.len() as u64,
        }
    }

    /// Returns the subscription, queue, bounds and call count of each open responder, sorted by
    /// connection.
    pub fn responders(&self) -> impl Iterator<Item = (SubscriptionKey, &str, Bounds, usize)> {
        self.open.iter().map(|(key, number)| {
            let responder = &self.responders[number];
            (*key, &*responder.queue, responder.bounds, responder.calls.len())
        })
    }

    /// Whether this subscription is an open responder.
    #[must_use]
    pub fn has_responder(&self, key: SubscriptionKey) -> bool {
        self.open.contains_key(&key)
    }

    /// Returns the number of a queue's open responders.
    #[must_use]
    pub fn responder_count(&self, queue: &str) -> usize {
        self.lines.get(queue).map_or(0, |line| line.responders)
    }

    /// Returns the arrival and deadline of a call in flight.
    #[must_use]
    pub fn timing(&self, id: CallId) -> Option<Timing> {
        self.calls.get(&id.counter).map(|call| call.timing)
    }

    /// Opens a responder.
    ///
    /// # Errors
    /// Returns [`Rejection::SubscriptionExists`] if `key` is in use.
    pub fn serve(
        &mut self,
        now: Millis,
        key: SubscriptionKey,
        serve: &Serve<'_>,
    ) -> Result<(), Rejection> {
        if self.open.contains_key(&key) {
            return Err(Rejection::SubscriptionExists { number: key.number });
        }
        let number = self.next_responder;
        self.next_responder += 1;
        let queue = match self.lines.get_key_value(serve.queue) {
            Some((queue, _)) => Arc::clone(queue),
            None => Arc::from(serve.queue),
        };
        let line = self.lines.entry(Arc::clone(&queue)).or_default();
        if line.responders == 0 {
            line.progress.begin(now);
            // The calls that awaited this responder get their full time back.
            for (&counter, waiting) in &line.waiting {
                let deadline = waiting.timing.deadline;
                let call = self.calls.get_mut(&counter).expect("a waiting call is in flight");
                self.deadlines.remove(&(call.expires_at, counter));
                self.deadlines.insert((deadline, counter));
                call.expires_at = deadline;
            }
        }
        line.responders += 1;

        self.responders.insert(number, Responder::new(number, key, Arc::clone(&queue), serve));
        self.open.insert(key, number);
        self.by_session.insert((key.session, number));
        self.change(number, |_| ());
        self.fill(now, &queue);
        Ok(())
    }

    /// Changes a responder's bounds. Returns `false` if there is no such responder.
    pub fn credit(&mut self, now: Millis, key: SubscriptionKey, bounds: Bounds) -> bool {
        let Some(&number) = self.open.get(&key) else { return false };
        let queue = self.change(number, |responder| {
            responder.bounds = bounds;
            responder.clear_late_calls();
        });
        self.fill(now, &queue);
        true
    }

    /// Closes a responder, and returns whether it was open. With `keep_calls` it may still reply to
    /// its current calls; otherwise they fail.
    pub fn unsubscribe(&mut self, key: SubscriptionKey, keep_calls: bool) -> bool {
        let Some(&number) = self.open.get(&key) else { return false };
        let queue = self.close(number);
        if !keep_calls {
            self.lose_calls(number);
        }
        self.forget_if_done(number);
        self.end_deserted_line(&queue);
        true
    }

    /// Accepts a call: assigns it to a responder, or queues it.
    ///
    /// # Errors
    /// Returns [`NotTaken`] with the reason for the refusal.
    pub fn call(&mut self, now: Millis, call: NewCall<'_>) -> Result<(), NotTaken> {
        if self.callers.contains_key(&call.caller) {
            return Err(NotTaken::RequestIdInUse);
        }
        let timing = Timing { arrived_at: now, deadline: call.deadline };
        let ends_within_pause = call.origin.can_resend && self.ends_within_pause(now, call.queue);
        if !ends_within_pause && !self.admits(call.caller.session, call.origin, timing) {
            return Err(NotTaken::Paused);
        }
        let (queue, line) = match self.lines.get_key_value(call.queue) {
            Some((queue, line)) => (Arc::clone(queue), line),
            None => return Err(NotTaken::NoResponders),
        };

        let bytes = call.request.len() as u64;
        let mut expires_at = call.deadline;
        if line.responders == 0 {
            expires_at = line.awaited_until.min(timing.last_refusal());
            if expires_at <= now {
                return Err(NotTaken::NoResponders);
            }
        }
        if line.free.is_empty() && !line.has_room(bytes) {
            return Err(self.refusal_of_full(&queue, call.origin, timing));
        }

        let counter = self.next_call;
        self.next_call += 1;
        self.callers.insert(call.caller, counter);
        self.deadlines.insert((expires_at, counter));
        if ends_within_pause {
            self.await_in_pause(counter);
        }

        let stage = Stage::Waiting { request: Arc::new(call.request) };
        let parent = self.link_to_parent(counter, call.origin);
        self.calls.insert(
            counter,
            Call {
                caller: call.caller,
                contract: call.contract,
                origin: call.origin,
                queue: Arc::clone(&queue),
                timing,
                expires_at,
                bytes,
                stage,
                parent,
                nested_wait: None,
            },
        );
        let waiting = self.calls[&counter].waiting();
        self.lines.get_mut(&queue).expect("found above").wait(now, counter, waiting, bytes);
        self.fill(now, &queue);
        Ok(())
    }

    /// Ends a caller's call. Returns whether it was in flight.
    pub fn cancel(&mut self, now: Millis, caller: Caller) -> bool {
        let Some(&counter) = self.callers.get(&caller) else { return false };
        self.abandon(now, counter, End::Cancelled);
        true
    }

    /// Describes the responder that is handling a call, if it belongs to `session` and the caller
    /// still waits.
    #[must_use]
    pub fn serving(&self, session: SessionId, id: CallId) -> Option<Serving<'_>> {
        let responder = self.responder_of(session, id)?;
        let call = self.calls.get(&id.counter)?;
        matches!(call.stage, Stage::Handed { .. })
            .then(|| responder.serving(call.caller.session, call.contract))
    }

    /// Completes a call and returns its caller. Returns `None` if the call has ended, is unknown,
    /// or belongs to another connection.
    pub fn reply(&mut self, now: Millis, session: SessionId, id: CallId) -> Option<Caller> {
        if self.responder_of(session, id).is_none() {
            self.late_reply_arrived(now, session);
            return None;
        }
        let is_late = self.calls[&id.counter].timing.is_out_of_time(now);
        self.note_pace(now, id.counter, if is_late { Elapsed::TimedOut } else { Elapsed::Replied });
        if !is_late {
            self.unlink_nested_calls(id.counter);
        }
        let call = self.end(id.counter, |responder, _| responder.clear_late_calls());
        self.fill(now, &call.queue);
        matches!(call.stage, Stage::Handed { .. }).then_some(call.caller)
    }

    /// Requeues a call that its responder has not begun. That responder gets no further calls until
    /// it sends CREDIT. Returns whether the connection had the call and its request was kept.
    pub fn give_back(&mut self, now: Millis, session: SessionId, id: CallId) -> bool {
        let Some(number) = self.responder_of(session, id).map(|responder| responder.number) else {
            return false;
        };
        let call = self.calls.get_mut(&id.counter).expect("its responder was found by it");
        let Stage::Handed { kept: Some(request), .. } = &call.stage else { return false };
        let queue = Arc::clone(&call.queue);
        let bytes = call.bytes;
        let request = Arc::clone(request);
        let Some(line) = self.lines.get_mut(&queue).filter(|line| line.responders > 0) else {
            self.end_without_reply(id.counter, |_| End::NoResponders);
            return true;
        };

        call.stage = Stage::Waiting { request };
        line.wait(now, id.counter, call.waiting(), bytes);
        self.kept_bytes -= bytes;
        self.change(number, |responder| {
            responder.release(id.counter, bytes);
            responder.bounds.messages = 0;
            responder.clear_late_calls();
        });
        self.forget_if_done(number);
        self.fill(now, &queue);
        true
    }

    /// Ends the calls whose deadline has passed.
    pub fn expire(&mut self, now: Millis) {
        while let Some(&(deadline, counter)) = self.deadlines.first()
            && deadline <= now
        {
            if deadline < self.calls[&counter].timing.deadline {
                self.end_without_reply(counter, |_| End::NotReconnected);
            } else {
                self.time_out(now, counter, |handed| End::TimedOut { handed });
            }
        }
    }

    /// Handles a disconnect: the calls that the connection serves fail, and the replies to its own
    /// calls are discarded.
    pub fn disconnect(&mut self, now: Millis, session: SessionId) {
        let gone: Vec<_> = self
            .by_session
            .range((session, 0)..=(session, ResponderNumber::MAX))
            .map(|(_, number)| *number)
            .collect();

        // Close the responders first, so that no call is assigned to the lost connection.
        let open =
            gone.iter().filter(|number| self.responders[*number].open).copied().collect::<Vec<_>>();
        let queues: Vec<_> = open.into_iter().map(|number| self.close(number)).collect();
        let first = Caller { session, request_id: 0 };
        let last = Caller { session, request_id: u32::MAX };
        let mut made: Vec<_> =
            self.callers.range(first..=last).map(|(_, counter)| *counter).collect();
        // The waiting calls end first, so that none of them takes the slot of another.
        made.sort_by_key(|counter| self.calls[counter].stage.responder().is_some());
        for counter in made {
            self.abandon(now, counter, End::CallerLost);
        }

        for number in gone {
            self.lose_calls(number);
            self.forget_if_done(number);
        }
        for queue in queues {
            self.end_deserted_line(&queue);
        }
    }

    /// Assigns waiting calls to free responders: the next call to the least loaded responder.
    fn fill(&mut self, now: Millis, queue: &Arc<str>) {
        while let Some(line) = self.lines.get_mut(queue)
            && let Some(&(_, _, number)) = line.free.first()
            && let Some(counter) = line.next(now)
        {
            let call = self.calls.get_mut(&counter).expect("a waiting call is in flight");
            if call.timing.deadline <= now {
                line.note_call(Elapsed::TimedOut(0));
                self.end_without_reply(counter, |handed| End::TimedOut { handed });
                continue;
            }

            line.leave(counter, call.bytes);
            line.progress.note_start(call.bytes);
            let Stage::Waiting { request } = &call.stage else {
                unreachable!("a call in the line waits")
            };
            let request = Arc::clone(request);
            let bytes = call.bytes;
            let remaining_ms = call.timing.deadline - now;
            let kept = (self.kept_bytes + bytes <= KEPT_BYTES_MAX).then(|| Arc::clone(&request));
            self.kept_bytes += if kept.is_some() { bytes } else { 0 };
            call.stage = Stage::Handed { by: number, at: now, kept };
            if now > call.timing.arrived_at
                && let Some(parent) = call.parent.as_ref().map(|parent| parent.counter)
                && let Some(parent) = self.calls.get_mut(&parent)
            {
                parent.nested_wait = Some((Arc::clone(queue), now));
            }

            let to = self.responders[&number].key;
            self.change(number, |responder| responder.take(counter, bytes));
            self.events.push_back(Event::Handed {
                to,
                call: CallId::new(counter, self.secret),
                request,
                remaining_ms,
            });
        }
    }

    /// Ends a call whose caller no longer waits. A running call keeps its slot if its responder limits
    /// its handlers. Any other responder may hold the call for long, as with a long poll.
    fn abandon(&mut self, now: Millis, counter: u64, end: End) {
        let call = self.calls.get_mut(&counter).expect("the call is in flight");
        if call.timing.is_out_of_time(now) {
            return self.time_out(now, counter, |_| end);
        }
        let Stage::Handed { by, at, ref kept } = call.stage else {
            self.end_without_reply(counter, |_| end);
            return;
        };
        // The call takes at least this long, although no reply will show it.
        if let Some(line) = self.lines.get_mut(&call.queue) {
            line.pace.note_duration(now, now.saturating_sub(at));
        }
        if !self.responders[&by].limits_handlers {
            let queue = self.end_without_reply(counter, |_| end);
            return self.fill(now, &queue);
        }

        self.kept_bytes -= if kept.is_some() { call.bytes } else { 0 };
        call.stage = Stage::Abandoned { by };
        self.callers.remove(&call.caller);
        self.events.push_back(call.ended(end));
    }

    /// Ends a call that has used up its time, and assigns the next waiting call.
    fn time_out(&mut self, now: Millis, counter: u64, why: impl FnOnce(bool) -> End) {
        self.note_pace(now, counter, Elapsed::TimedOut);
        let queue = self.end_without_reply(counter, why);
        self.fill(now, &queue);
    }

    /// Reports the end of a call to its own line, and to the line in which its nested call waited.
    fn note_pace(&mut self, now: Millis, counter: u64, elapsed: fn(u64) -> Elapsed) {
        let call = &self.calls[&counter];
        let handling_ms = match call.stage {
            Stage::Waiting { .. } => 0,
            Stage::Handed { at, .. } => now.saturating_sub(at),
            // No caller has waited for this call, so its deadline is no sign of an overload.
            Stage::Abandoned { .. } => return,
        };
        if let Some(line) = self.lines.get_mut(&call.queue) {
            line.note_call(elapsed(handling_ms));
            line.pace.note_duration(now, handling_ms);
        }
        if let Some((queue, handed_at)) = &call.nested_wait
            && let Some(line) = self.lines.get_mut(queue)
        {
            line.note_parent(&call.queue, elapsed(now.saturating_sub(*handed_at)));
        }
    }

    /// Ends a call, with an event for its caller unless that has gone. Returns its queue.
    fn end_without_reply(&mut self, counter: u64, why: impl FnOnce(bool) -> End) -> Arc<str> {
        // The responder may still be working on the call, so it ranks behind others until it
        // replies.
        let call = self.end(counter, Responder::miss);
        match call.stage {
            Stage::Waiting { .. } => self.events.push_back(call.ended(why(false))),
            Stage::Handed { .. } => self.events.push_back(call.ended(why(true))),
            Stage::Abandoned { .. } => {}
        }
        call.queue
    }

    /// Removes a call from all indexes. If a responder had the call, `note` is called with that
    /// responder and the size of the request.
    fn end(&mut self, counter: u64, note: impl FnOnce(&mut Responder, u64)) -> Call {
        let call = self.calls.remove(&counter).expect("the call is in flight");
        // The caller of an abandoned call may already have reused its request id.
        if !matches!(call.stage, Stage::Abandoned { .. }) {
            self.callers.remove(&call.caller);
        }
        self.deadlines.remove(&(call.expires_at, counter));
        if let Some(parent) = &call.parent {
            self.nested.remove(&(parent.counter, counter));
        }
        if let Stage::Handed { kept: Some(_), .. } = call.stage {
            self.kept_bytes -= call.bytes;
        }

        if let Some(number) = call.stage.responder() {
            self.change(number, |responder| {
                responder.release(counter, call.bytes);
                note(responder, call.bytes);
            });
            self.forget_if_done(number);
        } else {
            let line = self.lines.get_mut(&call.queue).expect("a call waits in a line");
            line.leave(counter, call.bytes);
        }
        call
    }

    /// Stops assigning calls to a responder. It keeps its current calls.
    fn close(&mut self, number: ResponderNumber) -> Arc<str> {
        let queue = self.change(number, |responder| responder.open = false);
        self.open.remove(&self.responders[&number].key);
        self.lines.get_mut(&queue).expect("a served queue has a line").responders -= 1;
        queue
    }

    /// Fails the remaining calls of a closed responder.
    fn lose_calls(&mut self, number: ResponderNumber) {
        let Some(responder) = self.responders.get(&number) else { return };
        for counter in responder.calls.clone() {
            self.end_without_reply(counter, |_| End::ResponderLost);
        }
    }

    fn forget_if_done(&mut self, number: ResponderNumber) {
        if let Some(responder) = self.responders.get(&number)
            && !responder.open
            && responder.calls.is_empty()
        {
            self.by_session.remove(&(responder.key.session, number));
            self.responders.remove(&number);
        }
    }

    /// Fails the waiting calls of a queue whose last responder has left.
    fn end_deserted_line(&mut self, queue: &Arc<str>) {
        if self.lines.get(queue).is_none_or(|line| line.responders > 0) {
            return;
        }
        while let Some(&counter) = self.lines[queue].waiting.keys().next() {
            self.end_without_reply(counter, |_| End::NoResponders);
        }
        self.lines.remove(queue);
    }

    fn responder_of(&self, session: SessionId, id: CallId) -> Option<&Responder> {
        let number = self.calls.get(&id.counter)?.stage.responder()?;
        let responder = &self.responders[&number];
        (id == CallId::new(id.counter, self.secret) && responder.key.session == session)
            .then_some(responder)
    }

    /// Clears the late calls of a connection's responders, because a late reply shows that it is
    /// alive.
    fn late_reply_arrived(&mut self, now: Millis, session: SessionId) {
        let theirs = self.by_session.range((session, 0)..=(session, ResponderNumber::MAX));
        let late: Vec<_> = theirs
            .map(|(_, number)| *number)
            .filter(|number| self.responders[number].is_late())
            .collect();
        let queues: Vec<_> = late
            .into_iter()
            .map(|number| self.change(number, Responder::clear_late_calls))
            .collect();
        for queue in queues {
            self.fill(now, &queue);
        }
    }

    /// Changes a responder and updates its rank. Returns its queue.
    fn change(&mut self, number: ResponderNumber, change: impl FnOnce(&mut Responder)) -> Arc<str> {
        let responder = self.responders.get_mut(&number).expect("the responder is known");
        if let Some(line) = self.lines.get_mut(&responder.queue) {
            line.free.remove(&responder.rank());
            change(responder);
            if responder.is_free() {
                line.free.insert(responder.rank());
            }
        } else {
            // The queue has no open responders left. This one only finishes its remaining calls.
            change(responder);
        }
        Arc::clone(&responder.queue)
    }
}
