//! A naive model of calls. It searches plain lists, so its rules are easy to read.

use std::collections::BTreeMap;

use qwerq_core::calls::{
    End, FRAME_BYTES, KEPT_BYTES_MAX, LINE_BYTES_MAX, LINE_CALLS_MAX, NotTaken, Serve, Timing,
};
use qwerq_core::dispatch::Bounds;
use qwerq_core::{Caller, SessionId, SubscriptionKey};

/// An event of the model. Calls are numbered in the order of their acceptance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Expected {
    Handed { to: SubscriptionKey, call: u64, remaining_ms: u64 },
    Ended { caller: Caller, end: End },
}

#[derive(Debug, Clone)]
struct Call {
    number: u64,
    caller: Caller,
    queue: &'static str,
    arrived_at: u64,
    handed_at: u64,
    deadline: u64,
    bytes: u64,
    /// The index of the responder that holds it.
    with: Option<usize>,
    /// Whether its request is still stored.
    kept: bool,
    /// Whether its caller has gone while a responder holds it.
    is_abandoned: bool,
}

#[derive(Debug, Clone)]
struct Responder {
    key: SubscriptionKey,
    queue: &'static str,
    bounds: Bounds,
    limits_handlers: bool,
    open: bool,
    late: u64,
    late_bytes: u64,
    last_call: u64,
}

/// How fast a queue's responders are, and whether its calls are timing out.
#[derive(Debug, Default, Clone, Copy)]
struct Pace {
    handling_ms: u64,
    is_timing_out: bool,
}

/// All open calls, and all responders that ever existed.
#[derive(Debug, Default)]
pub(crate) struct Model {
    taken: u64,
    paces: BTreeMap<&'static str, Pace>,
    calls: Vec<Call>,
    responders: Vec<Responder>,
    pub(crate) expected: Vec<Expected>,
}

impl Model {
    fn open(&self, key: SubscriptionKey) -> Option<usize> {
        self.responders.iter().position(|responder| responder.open && responder.key == key)
    }

    fn served(&self, queue: &str) -> bool {
        self.responders.iter().any(|responder| responder.open && responder.queue == queue)
    }

    fn has(&self, responder: usize) -> impl Iterator<Item = &Call> {
        self.calls.iter().filter(move |call| call.with == Some(responder))
    }

    /// Returns the calls that a caller waits for.
    fn wanted(&self) -> impl Iterator<Item = &Call> {
        self.calls.iter().filter(|call| !call.is_abandoned)
    }

    fn waiting(&self, queue: &str) -> impl Iterator<Item = &Call> {
        self.calls.iter().filter(move |call| call.with.is_none() && call.queue == queue)
    }

    fn first_waiting(&self, queue: &str) -> Option<Call> {
        self.waiting(queue).next().cloned()
    }

    fn next_waiting(&self, now: u64, queue: &str) -> Option<Call> {
        let pace = self.paces[queue];
        let oldest = self.first_waiting(queue)?;
        if !pace.is_timing_out {
            return Some(oldest);
        }

        let needed_ms = pace.handling_ms * 5 / 4 + 10;
        let timeout_ms = oldest.deadline - oldest.arrived_at;
        let may_start =
            |call: &&Call| needed_ms <= timeout_ms / 2 || call.deadline <= now + timeout_ms;
        let latest = self.waiting(queue).filter(may_start).map(|call| call.deadline).max()?;
        let needed = latest.min(now + needed_ms);
        self.waiting(queue).filter(may_start).find(|call| call.deadline >= needed).cloned()
    }

    fn note_end(&mut self, now: u64, call: &Call, is_reply: bool) {
        if call.is_abandoned {
            return;
        }
        let pace = self.paces.entry(call.queue).or_default();
        let took = call.with.map_or(0, |_| now - call.handed_at);
        let timing = Timing { arrived_at: call.arrived_at, deadline: call.deadline };
        if timing.is_out_of_time(now) {
            pace.is_timing_out = true;
            pace.handling_ms = took.min(2 * pace.handling_ms + 10).max(pace.handling_ms);
        } else if is_reply {
            pace.handling_ms = took.max(pace.handling_ms * 63 / 64);
        }
    }

    fn restore_order_if_empty(&mut self, queue: &'static str) {
        if self.first_waiting(queue).is_none() {
            self.paces.entry(queue).or_default().is_timing_out = false;
        }
    }

    fn best(&self, queue: &str) -> Option<usize> {
        let load = |at: usize| self.has(at).count() as u64 + self.responders[at].late;
        let free = |at: usize| {
            let responder = &self.responders[at];
            let room = (self.has(at).count() as u64) < u64::from(responder.bounds.messages);
            let bytes: u64 = self.has(at).map(|call| call.bytes).sum();
            responder.open
                && responder.queue == queue
                && room
                && bytes + responder.late_bytes < responder.bounds.bytes
        };
        (0..self.responders.len())
            .filter(|at| free(*at))
            .min_by_key(|at| (load(*at), self.responders[*at].last_call, *at))
    }

    fn heard(&mut self, at: usize) {
        self.responders[at].late = 0;
        self.responders[at].late_bytes = 0;
    }

    fn fill(&mut self, now: u64, queue: &'static str) {
        while let Some(to) = self.best(queue)
            && let Some(call) = self.next_waiting(now, queue)
        {
            if call.deadline <= now {
                self.note_end(now, &call, false);
                self.end(call.number, End::TimedOut { handed: false });
                continue;
            }
            let kept: u64 = self.calls.iter().filter(|call| call.kept).map(|call| call.bytes).sum();
            let handed =
                self.calls.iter_mut().find(|other| other.number == call.number).expect("there");
            handed.handed_at = now;
            (handed.with, handed.kept) = (Some(to), kept + call.bytes <= KEPT_BYTES_MAX);
            self.responders[to].last_call = call.number;
            self.expected.push(Expected::Handed {
                to: self.responders[to].key,
                call: call.number,
                remaining_ms: call.deadline - now,
            });
        }
    }

    fn end(&mut self, number: u64, end: End) {
        let at = self.calls.iter().position(|call| call.number == number).expect("in flight");
        let call = self.calls.remove(at);
        if let Some(with) = call.with {
            self.responders[with].late += 1;
            self.responders[with].late_bytes += call.bytes + FRAME_BYTES;
        }
        if !call.is_abandoned {
            self.expected.push(Expected::Ended { caller: call.caller, end });
        }
    }

    fn end_deserted(&mut self, queue: &'static str) {
        while !self.served(queue)
            && let Some(call) = self.first_waiting(queue)
        {
            self.end(call.number, End::NoResponders);
        }
    }

    pub(crate) fn serve(&mut self, now: u64, key: SubscriptionKey, serve: &Serve<'static>) -> bool {
        let Serve { queue, bounds, limits_handlers, .. } = *serve;
        if self.open(key).is_some() {
            return false;
        }
        if !self.served(queue) {
            self.paces.insert(queue, Pace::default());
        }
        self.responders.push(Responder {
            key,
            queue,
            bounds,
            limits_handlers,
            open: true,
            late: 0,
            late_bytes: 0,
            last_call: 0,
        });
        self.fill(now, queue);
        true
    }

    pub(crate) fn credit(&mut self, now: u64, key: SubscriptionKey, bounds: Bounds) -> bool {
        let Some(at) = self.open(key) else { return false };
        self.responders[at].bounds = bounds;
        self.heard(at);
        self.fill(now, self.responders[at].queue);
        true
    }

    pub(crate) fn unsubscribe(&mut self, key: SubscriptionKey, keep_calls: bool) -> bool {
        let Some(at) = self.open(key) else { return false };
        self.responders[at].open = false;
        if !keep_calls {
            self.lose(at);
        }
        self.end_deserted(self.responders[at].queue);
        true
    }

    fn lose(&mut self, responder: usize) {
        let theirs: Vec<_> = self.has(responder).map(|call| call.number).collect();
        for number in theirs {
            self.end(number, End::ResponderLost);
        }
    }

    pub(crate) fn call(
        &mut self,
        now: u64,
        caller: Caller,
        queue: &'static str,
        deadline: u64,
        bytes: u64,
    ) -> Result<u64, NotTaken> {
        if self.wanted().any(|call| call.caller == caller) {
            return Err(NotTaken::RequestIdInUse);
        }
        if !self.served(queue) {
            return Err(NotTaken::NoResponders);
        }

        let line = self.waiting(queue).count();
        let line_bytes = self.waiting(queue).map(|call| call.bytes).sum::<u64>();
        let room = line < LINE_CALLS_MAX && (line == 0 || line_bytes + bytes <= LINE_BYTES_MAX);
        if self.best(queue).is_none() && !room {
            return Err(NotTaken::LineFull { calls: line, bytes: line_bytes });
        }

        self.restore_order_if_empty(queue);
        self.taken += 1;
        self.calls.push(Call {
            number: self.taken,
            caller,
            queue,
            arrived_at: now,
            handed_at: 0,
            deadline,
            bytes,
            with: None,
            kept: false,
            is_abandoned: false,
        });
        self.fill(now, queue);
        Ok(self.taken)
    }

    fn abandon(&mut self, now: u64, number: u64, end: End) {
        let call = self.calls.iter_mut().find(|call| call.number == number).expect("in flight");
        let timing = Timing { arrived_at: call.arrived_at, deadline: call.deadline };
        let keeps_slot = call.with.is_some_and(|index| self.responders[index].limits_handlers);
        if keeps_slot && !timing.is_out_of_time(now) {
            (call.is_abandoned, call.kept) = (true, false);
            self.expected.push(Expected::Ended { caller: call.caller, end });
            return;
        }

        let call = call.clone();
        self.note_end(now, &call, false);
        self.end(number, end);
        self.fill(now, call.queue);
    }

    pub(crate) fn cancel(&mut self, now: u64, caller: Caller) -> bool {
        let Some(number) = self.wanted().find(|call| call.caller == caller).map(|call| call.number)
        else {
            return false;
        };
        self.abandon(now, number, End::Cancelled);
        true
    }

    pub(crate) fn reply(&mut self, now: u64, session: SessionId, number: u64) -> Option<Caller> {
        let theirs = |call: &&Call| {
            call.number == number
                && call.with.is_some_and(|with| self.responders[with].key.session == session)
        };
        let Some(call) = self.calls.iter().find(theirs).cloned() else {
            let theirs: Vec<_> = (0..self.responders.len())
                .filter(|at| self.responders[*at].key.session == session)
                .collect();
            for at in &theirs {
                self.heard(*at);
            }
            for at in &theirs {
                self.fill(now, self.responders[*at].queue);
            }
            return None;
        };

        self.note_end(now, &call, true);
        self.calls.retain(|other| other.number != number);
        self.heard(call.with.expect("found so"));
        self.fill(now, call.queue);
        (!call.is_abandoned).then_some(call.caller)
    }

    pub(crate) fn give_back(&mut self, now: u64, number: u64) -> bool {
        let call = self.calls.iter().find(|call| call.number == number).expect("in flight").clone();
        if !call.kept {
            return false;
        }
        if !self.served(call.queue) {
            self.end(number, End::NoResponders);
            return true;
        }

        self.restore_order_if_empty(call.queue);
        let with = call.with.expect("somebody has it");
        let given_back =
            self.calls.iter_mut().find(|call| call.number == number).expect("in flight");
        (given_back.with, given_back.kept) = (None, false);
        self.responders[with].bounds.messages = 0;
        self.heard(with);
        self.fill(now, call.queue);
        true
    }

    pub(crate) fn expire(&mut self, now: u64) {
        let due = |model: &Model| {
            model
                .calls
                .iter()
                .filter(|call| call.deadline <= now)
                .min_by_key(|call| (call.deadline, call.number))
                .cloned()
        };
        while let Some(call) = due(self) {
            let handed = call.with.is_some();
            self.abandon(now, call.number, End::TimedOut { handed });
        }
    }

    pub(crate) fn disconnect(&mut self, now: u64, session: SessionId) {
        let theirs: Vec<_> = (0..self.responders.len())
            .filter(|at| self.responders[*at].key.session == session)
            .collect();
        let open: Vec<_> = theirs.iter().copied().filter(|at| self.responders[*at].open).collect();
        for at in &open {
            self.responders[*at].open = false;
        }
        let mut made: Vec<_> =
            self.wanted().filter(|call| call.caller.session == session).cloned().collect();
        made.sort_by_key(|call| (call.with.is_some(), call.caller));
        for call in made {
            self.abandon(now, call.number, End::CallerLost);
        }
        for at in theirs {
            self.lose(at);
        }
        for at in open {
            self.end_deserted(self.responders[at].queue);
        }
    }

    /// Returns the session and the number of each call that a responder holds.
    pub(crate) fn held(&self) -> Vec<(SessionId, u64)> {
        self.calls
            .iter()
            .filter_map(|call| Some((self.responders[call.with?].key.session, call.number)))
            .collect()
    }
}
