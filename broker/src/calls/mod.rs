//! Routes calls and replies between connections. The core's state machine makes the decisions. This
//! module validates payloads, runs the timers and writes frames to outboxes.
//!
//! Calls need no commit, so they do not pass through the shard: connection tasks run the state
//! machine themselves, one at a time behind a lock that is never held during I/O. Only subscription
//! changes go through the shard, which owns their numbers. This module does not use sockets,
//! journal or store. See `check.rs`, `misreads.rs`, `answer.rs` and `handover.rs`.

mod answer;
mod check;
mod handover;
mod misreads;
mod uses;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use check::Checker;
use handover::Handover;
use misreads::Misreads;
use prost::Message;
use qwerq_contracts::registry::Registry;
use qwerq_core::calls::{End, Event, NewCall, Origin, Serve, Serving, Timing};
use qwerq_core::dispatch::Bounds;
use qwerq_core::{CallId, Caller, Calls as Machine, Millis, SessionId, SubscriptionKey};
use qwerq_proto::{ErrorCode, HANDLER_DETAIL, Opcode, encode_frame, encode_header, wire};
use rustc_hash::FxHashMap;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use uses::Uses;

use crate::dead_letter::is_redrive_mark;
use crate::metrics::{CallOutcome, EndedCall, Metrics, MisreadStats, Sender, now_ms};
use crate::policies::Policies;
use crate::session::{Outbox, wire_number};

pub(crate) use handover::HandoverGuard;
pub(crate) use uses::CallUse;

/// The timeout of a call that sets none.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);

/// The maximum timeout. Longer timeouts are capped.
const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// The clock rounds down, so the caller's deadline is extended by this millisecond. The responder's
/// is not.
const BEGUN_MS: u64 = 1;

/// The calls in flight and their responders, shared by connections and the shard.
#[derive(Debug)]
pub struct Calls {
    state: Mutex<State>,
    check: Checker,
    metrics: Arc<Metrics>,
    started: Instant,
    /// Wakes the timer task for an earlier deadline.
    earlier: Notify,
}

/// The state behind the lock.
#[derive(Debug)]
struct State {
    machine: Machine,
    /// The time of the current operation.
    now: Millis,
    outboxes: FxHashMap<SessionId, Arc<Outbox>>,
    /// The time at which the timer task wakes next, if there is a deadline.
    alarm: Option<Millis>,
    handover: Handover,
    /// Outboxes with new frames. They are woken after the lock is released.
    filled: Vec<Arc<Outbox>>,
    uses: Uses,
    misreads: Misreads,
}

impl Calls {
    /// Creates an empty router.
    #[must_use]
    pub fn new(registry: Arc<Registry>, policies: Arc<Policies>, metrics: Arc<Metrics>) -> Calls {
        Calls {
            state: Mutex::new(State {
                machine: Machine::new(rand::random()),
                outboxes: FxHashMap::default(),
                now: 0,
                alarm: None,
                handover: Handover::default(),
                filled: Vec::new(),
                uses: Uses::default(),
                misreads: Misreads::default(),
            }),
            check: Checker { registry, policies, metrics: Arc::clone(&metrics) },
            metrics,
            started: Instant::now(),
            earlier: Notify::new(),
        }
    }

    /// Registers a connection after its HELLO. The returned token is cancelled when a handover
    /// dismisses the connection, which must then close its own outbox.
    pub fn opened(&self, session: SessionId, outbox: Arc<Outbox>) -> CancellationToken {
        let mut state = self.lock();
        state.outboxes.insert(session, outbox);
        state.handover.opened(session)
    }

    /// Like [`Calls::opened`], for the session of a front end.
    pub(crate) fn opened_by_front_end(&self, session: SessionId, outbox: Arc<Outbox>) {
        let mut state = self.lock();
        state.outboxes.insert(session, outbox);
        state.misreads.front_ends.insert(session);
    }

    /// Removes a connection, whose outbox must still be open. If the broker closed it (`graceful`),
    /// its pending calls receive an error.
    pub fn closed(&self, session: SessionId, graceful: bool) {
        self.with_state(|state, now| {
            state.machine.disconnect(now, session);
            self.send_events(state, graceful.then_some(session));
            state.outboxes.remove(&session);
            state.handover.closed(session);
            state.misreads.closed(session);
        });
    }

    /// Returns the statistics of a queue that has a responder or has been called.
    pub(crate) fn stats_of(&self, queue: &str) -> Option<wire::CallStats> {
        let responders = self.lock().machine.responder_count(queue) as u64;
        let totals = self.metrics.queue_calls.of(queue);
        if totals.is_none() && responders == 0 {
            return None;
        }
        Some(wire::CallStats { responders, ..totals.unwrap_or_default() })
    }

    /// Returns the requests and replies of a queue that were misread recently.
    pub(crate) fn misreads_of(&self, queue: &Arc<str>) -> Vec<MisreadStats> {
        self.lock().misreads.recent.get(queue, now_ms())
    }

    /// Forgets the misreads of a deleted queue.
    pub(crate) fn forget_misreads(&self, queue: &str) {
        self.lock().misreads.recent.forget(&queue.into());
    }

    /// Lists every open responder with its subscription, queue, credit bounds and number of calls
    /// in progress.
    #[must_use]
    pub fn responders(&self) -> Vec<(SubscriptionKey, String, Bounds, usize)> {
        let state = self.lock();
        state
            .machine
            .responders()
            .map(|(key, queue, bounds, calls)| (key, queue.to_owned(), bounds, calls))
            .collect()
    }

    /// Handles a CALL from a client. The reply or the error goes to its outbox.
    pub fn call(
        &self,
        session: SessionId,
        request_id: u32,
        sender: Sender<'_>,
        mut call: wire::Call,
    ) {
        // A handler that forwards all headers of its message must also work on a redriven copy.
        call.headers.retain(|header| !is_redrive_mark(&header.name));
        let caller = Caller { session, request_id };
        let checked = self
            .check
            .request(sender, &call)
            .inspect_err(|error| self.metrics.checked(&call.queue, error));
        let parent = CallId::from_bytes(&call.parent_call_id);
        let origin = Origin { can_resend: call.can_resend, parent };
        let wire::Call { queue, payload, headers, timeout_ms, contract, .. } = call;
        let taken = checked.and_then(|schema_version| {
            let request = wire::Call {
                queue: queue.clone(),
                payload: payload.clone(),
                headers,
                schema_version,
                ..wire::Call::default()
            };
            self.start_call(caller, origin, &contract, timeout_ms, &request)
        });
        let Err(error) = taken else { return };
        // A call that its caller sends again has not failed.
        if !(origin.can_resend && error.call_not_started) {
            let outcome = answer::outcome_of_refusal(&error);
            self.metrics.called(outcome);
            self.count_by_queue(EndedCall {
                queue: &queue,
                outcome,
                duration_ms: None,
                error: Some(&error),
            });
            self.check.note_refusal(sender, &queue, &error, &payload);
            self.metrics.refused(&error);
        }
        self.with_state(|state, _| state.put_error(session, Some(request_id), &error));
    }

    /// Passes a validated call to the state machine, and schedules its deadline.
    fn start_call(
        &self,
        caller: Caller,
        origin: Origin,
        declared: &[u8],
        timeout_ms: u64,
        request: &wire::Call,
    ) -> Result<(), wire::Error> {
        let queue = request.queue.as_str();
        let contract = misreads::caller_contract(
            &self.check.registry,
            queue,
            declared,
            request.schema_version,
        );
        let request = request.encode_to_vec();
        let timeout = if timeout_ms == 0 {
            TIMEOUT_DEFAULT
        } else {
            Duration::from_millis(timeout_ms).min(TIMEOUT_MAX)
        };
        let wait_ms = u64::try_from(timeout.as_millis()).expect("a day at most");
        self.with_state(|state, now| {
            if state.handover.refuses(caller.session) {
                return Err(answer::turned_away(queue, wait_ms));
            }
            self.await_unknown_responder(state, queue);
            state.uses.used(caller.session, queue, false, declared);
            let deadline = now + wait_ms + BEGUN_MS;
            state
                .machine
                .call(now, NewCall { caller, queue, deadline, request, contract, origin })
                .map_err(|not_taken| answer::not_taken(queue, not_taken, wait_ms))?;
            self.metrics.calls_in_flight.inc();
            self.send_events(state, None);
            if let Some(next) = state.machine.next_deadline()
                && state.alarm.is_none_or(|alarm| next < alarm)
            {
                self.earlier.notify_one();
            }
            Ok(())
        })
    }

    /// Handles a CALL_RESPONSE from a responder.
    pub fn respond(
        &self,
        session: SessionId,
        request_id: Option<u32>,
        sender: Sender<'_>,
        mut response: wire::CallResponse,
    ) {
        let Some(id) = CallId::from_bytes(&response.call_id) else {
            let error = ErrorCode::InvalidArgument
                .with(format!(
                    "call_id must have 16 bytes, got {}; use the call_id from the CALL frame",
                    response.call_id.len()
                ))
                .detail("call", answer::shown_id(&response.call_id));
            return self.with_state(|state, _| self.refuse(state, session, request_id, &error));
        };

        // Only the broker may state that a call has reached no handler.
        if let Some(error) = &mut response.error {
            error.call_not_started = false;
        }

        let was_started = !response.not_started;
        if !was_started {
            let taken = self.with_state(|state, now| {
                let taken = state.machine.give_back(now, session, id);
                self.send_events(state, None);
                taken
            });
            if taken {
                return;
            }

            let error = ErrorCode::ResponderLost
                .with("the responder left before it started handling the call; call again");
            response = wire::CallResponse {
                call_id: response.call_id,
                error: Some(error),
                ..wire::CallResponse::default()
            };
        }

        let served_queue;
        let serving = match self.lock().machine.serving(session, id) {
            Some(serving) => {
                served_queue = Arc::clone(serving.queue);
                let Serving { subscription, contract, caller, caller_contract, .. } = serving;
                Some(Serving {
                    queue: &served_queue,
                    subscription,
                    contract,
                    caller,
                    caller_contract,
                })
            }
            None => None,
        };

        // Checked without the lock. If the call ends meanwhile, the reply is dropped as late.
        let verdict = serving.map(|serving| {
            (self.check.reply(sender, serving.queue, serving.contract, &response), serving.queue)
        });
        let misread = match (serving, &verdict) {
            (Some(serving), Some((Ok(version), _))) => {
                misreads::in_reply(&self.check.registry, serving, *version, &response.payload)
            }
            _ => None,
        };
        if let Some((Err(error), queue)) = &verdict {
            self.check.note_refusal(sender, queue, error, &response.payload);
        }

        if was_started && let (Some(error), Some((_, queue))) = (&mut response.error, &verdict) {
            error.details.insert(HANDLER_DETAIL.to_owned(), queue.to_string());
        }

        self.with_state(|state, now| {
            let timing = state.machine.timing(id);
            let caller = state.machine.reply(now, session, id);
            if let (Some(caller), Some(timing), Some((verdict, queue))) = (caller, timing, verdict)
            {
                match verdict {
                    Ok(schema_version) => {
                        let error = response.error.as_ref();
                        let outcome = error.map_or(CallOutcome::Replied, |_| CallOutcome::Failed);
                        self.count_end(now, queue, timing, outcome, error);
                        response.warning = misread
                            .map(|misread| state.misreads.note(caller.session, queue, misread))
                            .unwrap_or_default();
                        state.forward_reply(caller, response, schema_version);
                    }
                    Err(error) => {
                        self.count_end(now, queue, timing, CallOutcome::InvalidReply, Some(&error));
                        self.metrics.checked(queue, &error);
                        let to_caller = answer::invalid_reply(queue, error.clone());
                        self.refuse(state, caller.session, Some(caller.request_id), &to_caller);
                        let to_responder = error
                            .detail("call", answer::shown_id(&response.call_id))
                            .detail("queue", queue);
                        self.refuse(state, session, request_id, &to_responder);
                    }
                }
            }
            self.send_events(state, None);
        });
    }

    fn refuse(
        &self,
        state: &mut State,
        session: SessionId,
        request_id: Option<u32>,
        error: &wire::Error,
    ) {
        self.metrics.refused(error);
        state.put_error(session, request_id, error);
    }

    /// Counts the end of an accepted call. The broker-wide count takes `outcome` as it is. The
    /// queue's count also recognises application errors, and timeouts that a client noticed first.
    fn count_end(
        &self,
        now: Millis,
        queue: &str,
        timing: Timing,
        outcome: CallOutcome,
        error: Option<&wire::Error>,
    ) {
        self.metrics.calls_in_flight.dec();
        self.metrics.called(outcome);

        let outcome = match outcome {
            CallOutcome::Failed if error.is_some_and(answer::is_application_error) => {
                CallOutcome::ApplicationError
            }
            CallOutcome::Failed | CallOutcome::Cancelled | CallOutcome::CallerLost
                if timing.is_out_of_time(now) =>
            {
                CallOutcome::TimedOut
            }
            other => other,
        };
        // The request is gone, so nothing tells which of its secrets the handler's error quotes.
        let masked = error
            .filter(|_| outcome == CallOutcome::Failed)
            .filter(|_| self.check.registry.with_masks(queue).is_some())
            .map(|_| ErrorCode::Internal.with(qwerq_proto::mask::MASK));
        let error = masked.as_ref().or(error);
        let duration_ms = Some(now - timing.arrived_at);
        self.count_by_queue(EndedCall { queue, outcome, duration_ms, error });
    }

    fn count_by_queue(&self, call: EndedCall<'_>) {
        let has_contract = || self.check.registry.get(call.queue).is_some();
        self.metrics.queue_calls.add(self.metrics.uptime(), call, has_contract);
    }

    /// Handles CANCEL. Returns whether the request was a call in flight.
    pub fn cancel(&self, session: SessionId, cancel: wire::Cancel) -> bool {
        self.with_state(|state, now| {
            let cancelled =
                state.machine.cancel(now, Caller { session, request_id: cancel.request_id });
            self.send_events(state, None);
            cancelled
        })
    }

    /// Checks a CONSUME with the role SERVE, without changing anything.
    ///
    /// # Errors
    /// Returns the reason for refusing it.
    pub fn check_serve(&self, consume: &wire::Consume) -> Result<(), wire::Error> {
        self.check.responder(consume)
    }

    /// Whether the connection serves calls under that number.
    #[must_use]
    pub fn has_responder(&self, key: SubscriptionKey) -> bool {
        self.lock().machine.has_responder(key)
    }

    /// Opens a responder. The shard has checked that its number is free.
    pub fn serve(&self, key: SubscriptionKey, bounds: Bounds, consume: &wire::Consume) {
        let contract = <[u8; 32]>::try_from(consume.contract.as_ref()).ok();
        self.with_state(|state, now| {
            // A connection that closed in the meantime serves nobody.
            if state.outboxes.contains_key(&key.session) {
                state.uses.used(key.session, &consume.queue, true, &consume.contract);
                let limits_handlers = consume.limits_handlers;
                let serve = Serve { queue: &consume.queue, bounds, contract, limits_handlers };
                state
                    .machine
                    .serve(now, key, &serve)
                    .expect("the shard checked that the number is free");
                self.send_events(state, None);
            }
        });
    }

    /// Records that a responder reads only these fields of its requests.
    pub(crate) fn reads_subset(&self, key: SubscriptionKey, fields: Arc<[String]>) {
        let mut state = self.lock();
        if state.machine.has_responder(key) {
            state.misreads.subsets.insert(key, fields);
        }
    }

    /// Lists the callers and responders of a queue.
    pub(crate) fn uses_of(&self, queue: &str) -> Vec<(SessionId, CallUse)> {
        self.lock().uses.of_queue(queue)
    }

    /// Returns the uses of all queues for which `select` returns a key, each with that key.
    pub(crate) fn uses_by<K: Copy>(
        &self,
        select: impl Fn(&str) -> Option<K>,
    ) -> Vec<(SessionId, K, CallUse)> {
        self.lock().uses.by(select)
    }

    /// Removes and returns the uses of a closed connection, by queue.
    pub(crate) fn take_uses(&self, session: SessionId) -> Vec<(String, CallUse)> {
        self.lock().uses.take(session)
    }

    /// Handles CREDIT. Returns whether the responder exists.
    pub fn credit(&self, key: SubscriptionKey, bounds: Bounds) -> bool {
        self.with_state(|state, now| {
            let known = state.machine.credit(now, key, bounds);
            self.send_events(state, None);
            known
        })
    }

    /// Handles UNSUBSCRIBE. Returns whether the responder existed.
    pub fn unsubscribe(&self, key: SubscriptionKey, keep_calls: bool) -> bool {
        self.with_state(|state, _| {
            let known = state.machine.unsubscribe(key, keep_calls);
            state.misreads.subsets.remove(&key);
            self.send_events(state, None);
            known
        })
    }

    /// Ends calls at their deadlines, for as long as it is polled.
    pub async fn run_timers(&self) {
        loop {
            let next = self.with_state(|state, now| {
                state.machine.expire(now);
                self.send_events(state, None);
                state.alarm = state.machine.next_deadline();
                state.alarm
            });
            let earlier = self.earlier.notified();
            match next {
                Some(deadline) => {
                    let at = self.started + Duration::from_millis(deadline);
                    // Either event may have made a deadline due.
                    let _ = tokio::time::timeout_at(at, earlier).await;
                }
                None => earlier.await,
            }
        }
    }

    /// Sends the frames for the state machine's pending events. Calls made by the session `drained`
    /// receive an error, although their caller counts as lost.
    fn send_events(&self, state: &mut State, drained: Option<SessionId>) {
        while let Some(event) = state.machine.next_event() {
            match event {
                Event::Handed { to, call, request, remaining_ms } => {
                    let mut warning = String::new();
                    let fields = state.misreads.subsets.get(&to);
                    if let Some(serving) = state.machine.serving(to.session, call)
                        && let Some(misread) =
                            misreads::in_request(&self.check.registry, serving, fields, &request)
                    {
                        if misread.is_unknown_member() {
                            let queue = Arc::clone(serving.queue);
                            let error = answer::unknown_member(&queue, &misread);
                            self.fail_unsent(state, to.session, call, &queue, &error);
                            continue;
                        }
                        warning = state.misreads.note(to.session, serving.queue, misread);
                    }
                    state.put(to.session, |out| {
                        put_call(out, to, call, &request, remaining_ms, warning)
                    })
                }
                Event::Ended { caller, queue, end, timing } => {
                    let Some(outcome) = answer::outcome(end) else {
                        self.metrics.calls_in_flight.dec();
                        let error = answer::ended(&queue, end, timing.timeout_ms());
                        state.put_error(caller.session, Some(caller.request_id), &error);
                        continue;
                    };
                    self.count_end(state.now, &queue, timing, outcome, None);
                    let error = match end {
                        End::CallerLost if drained != Some(caller.session) => continue,
                        End::CallerLost if state.handover.is_dismissed(caller.session) => {
                            answer::cut_by_handover(&queue)
                        }
                        _ => answer::ended(&queue, end, timing.timeout_ms()),
                    };
                    self.refuse(state, caller.session, Some(caller.request_id), &error);
                }
            }
        }
    }

    /// Fails a call that was assigned to `responder`, instead of sending it.
    fn fail_unsent(
        &self,
        state: &mut State,
        responder: SessionId,
        call: CallId,
        queue: &str,
        error: &wire::Error,
    ) {
        let timing = state.machine.timing(call);
        let caller = state.machine.reply(state.now, responder, call);
        if let (Some(caller), Some(timing)) = (caller, timing) {
            self.count_end(state.now, queue, timing, CallOutcome::Failed, Some(error));
            self.refuse(state, caller.session, Some(caller.request_id), error);
        }
    }

    /// Runs `work` with the locked state and the current time, then wakes the writers after
    /// releasing the lock.
    fn with_state<T>(&self, work: impl FnOnce(&mut State, Millis) -> T) -> T {
        let mut state = self.lock();
        // Read under the lock, so that the machine's time does not go back.
        let now = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(Millis::MAX);
        state.now = now;
        let outcome = work(&mut state, now);
        let filled = std::mem::take(&mut state.filled);
        drop(state);
        for outbox in filled {
            outbox.wake();
        }
        outcome
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // A panic under the lock only breaks volatile data, and the affected calls time out.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn forward_reply(&mut self, caller: Caller, response: wire::CallResponse, schema_version: u32) {
        let response = wire::CallResponse { call_id: Bytes::new(), schema_version, ..response };
        self.put(caller.session, |out| {
            encode_frame(out, Opcode::CallResponse, Some(caller.request_id), &response)
        });
    }

    fn put_error(&mut self, session: SessionId, request_id: Option<u32>, error: &wire::Error) {
        self.put(session, |out| encode_frame(out, Opcode::Error, request_id, error));
    }

    /// Appends frames to a connection's outbox, if it is still there.
    fn put(&mut self, session: SessionId, write: impl FnOnce(&mut Vec<u8>)) {
        if let Some(outbox) = self.outboxes.get(&session) {
            outbox.append(write);
            self.filled.push(Arc::clone(outbox));
        }
    }
}

/// Encodes the CALL for a responder: the encoded request, followed by the fields that the broker
/// adds.
fn put_call(
    out: &mut Vec<u8>,
    to: SubscriptionKey,
    call: CallId,
    request: &[u8],
    remaining_ms: u64,
    warning: String,
) {
    let own = wire::Call {
        timeout_ms: remaining_ms.saturating_sub(BEGUN_MS).max(1),
        call_id: Bytes::copy_from_slice(&call.to_bytes()),
        subscription: wire_number(to),
        warning,
        ..wire::Call::default()
    };
    encode_header(out, Opcode::Call, None, request.len() + own.encoded_len());
    out.extend_from_slice(request);
    own.encode_raw(out);
}

#[cfg(test)]
mod tests;
