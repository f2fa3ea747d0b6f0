//! Subscriptions of a session: opens and ends them, and puts their messages and calls into their
//! buffers. `lease` keeps their leases.

use std::sync::Arc;
use std::time::Duration;

use qwerq_proto::{Frame, Opcode, wire};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{Deferred, InFlight, Session, decode};
use crate::codec::delivery_decoder;
use crate::error::Error;
use crate::lease::{Keep, RanOut};
use crate::shared::AnyBuffer;
use crate::shared::call::{self, Call};
use crate::shared::shutdown::{Shutdown, answer};

/// The delay before resubscribing after a temporary error.
const RESUBSCRIBE_PAUSE: Duration = Duration::from_secs(1);

impl Session {
    pub(super) fn send_consume(&mut self, number: u32) {
        let Some(opened) = self.resumable.open.get(&number) else {
            return;
        };
        let mut consume = opened.open.to_wire();
        consume.claims = consume.follows_controls;
        consume.resumes = consume.claims && opened.reply.is_none();

        let credit = match &opened.open.buffer {
            AnyBuffer::Deliveries(buffer) => buffer.credit(),
            AnyBuffer::Calls(_) => None,
        };
        let id = self.shared.next_request();
        self.put(Opcode::Consume, Some(id), &consume);
        if let Some((prefetch, prefetch_bytes)) = credit {
            self.put(
                Opcode::Credit,
                None,
                &wire::Credit { subscription: number, prefetch, prefetch_bytes },
            );
        }
        self.remember(id, InFlight::Consume(number));
    }

    pub(super) fn on_consume_ack(&mut self, number: u32, ack: wire::ConsumeAck) {
        let Some(opened) = self.resumable.open.get_mut(&number) else { return };
        if ack.contract_unknown {
            self.shared.log.contract_unknown(opened.open.buffer.queue());
        }
        self.shared.log.broker_warning(opened.open.buffer.queue(), &ack.warning);
        opened.open.note_position(&ack, &self.shared.log);
        if let Some(reply) = opened.reply.take() {
            if !matches!(ack.on_failure.as_str(), "" | "dlq") {
                self.shared.log.warn(format_args!(
                    "failed jobs of queue {} do not reach its dead letter handler, because its \
                     on_failure is {}",
                    opened.open.buffer.queue(),
                    ack.on_failure
                ));
            }
            let _ = reply.send(Ok(ack));
        }
    }

    /// Handles a refused CONSUME. An initial subscribe returns the error. A resubscribe retries
    /// temporary errors and ends on others.
    pub(super) fn on_consume_refused(&mut self, number: u32, error: Error, now: Instant) {
        let Some(opened) = self.resumable.open.get_mut(&number) else {
            return;
        };
        match opened.reply.take() {
            Some(reply) => {
                self.resumable.open.remove(&number);
                let _ = reply.send(Err(error));
            }
            None if error.is_retryable() => {
                let pause = error.retry_after().unwrap_or(RESUBSCRIBE_PAUSE);
                self.later.push((now + pause, Deferred::Consume(number)));
            }
            None => {
                opened.open.buffer.end(Some(error));
                self.resumable.open.remove(&number);
            }
        }
    }

    pub(super) fn unsubscribe(
        &mut self,
        number: u32,
        keep_leases: bool,
        reply: Option<oneshot::Sender<Result<(), Error>>>,
    ) {
        let Some(opened) = self.resumable.open.get_mut(&number).filter(|opened| !opened.ending)
        else {
            answer(reply, Ok(()));
            return;
        };

        opened.ending = true;
        if let AnyBuffer::Deliveries(buffer) = &opened.open.buffer {
            // Call buffers stay open until the broker confirms, so that calls in transit are
            // answered.
            buffer.end(None);
        }

        // Return leases individually, because only some of them use up an attempt.
        self.leases.leave_subscription(number, keep_leases);
        let id = self.shared.next_request();
        self.put(
            Opcode::Unsubscribe,
            Some(id),
            &wire::Unsubscribe { subscription: number, keep_leases: true },
        );
        self.remember(id, InFlight::Unsubscribe(number, reply));
    }

    /// Removes the subscription and closes its buffer.
    pub(super) fn forget_subscription(&mut self, number: u32) {
        if let Some(opened) = self.resumable.open.remove(&number) {
            opened.open.buffer.end(None);
        }
    }

    pub(super) fn end_subscription(&mut self, number: u32, reason: Option<wire::Error>) {
        self.leases.lose_subscription(number);
        if let Some(opened) = self.resumable.open.remove(&number) {
            let error = reason.map(Error::from);
            if let Some(error) = &error {
                let queue = opened.open.buffer.queue();
                self.shared.log.warn(format_args!(
                    "the broker ended the subscription to queue {queue}, and its leases: {error}"
                ));
            }
            opened.open.buffer.end(error);
        }
    }

    pub(super) fn on_message(&mut self, frame: Frame, now: Instant) -> Result<(), Error> {
        let (number, arrivals, searched) = delivery_decoder::decode_deliver(&frame.payload)?;
        self.shared.turns.had_one(now);
        let next_position = arrivals.last().map(|arrival| arrival.seq + 1);
        let opened = self.resumable.open.get(&number);
        let buffer = match opened.map(|opened| &opened.open.buffer) {
            Some(AnyBuffer::Deliveries(buffer)) => Some(buffer),
            _ => None,
        };
        if let (Some(buffer), Some(searched)) = (buffer, searched) {
            buffer.add_unevaluated(searched);
        }

        let queue = buffer.map_or_else(|| Arc::from(""), |buffer| Arc::clone(&buffer.queue));
        self.shared.log.deliveries(&queue, &arrivals);
        let deliveries = self.leases.deliveries(&queue, arrivals, Some(number), Keep::Renewed, now);
        match buffer.filter(|_| opened.is_some_and(|opened| !opened.ending)) {
            Some(buffer) => {
                if deliveries.is_empty() {
                    buffer.note_blocked();
                }
                buffer.note_priorities(
                    deliveries
                        .iter()
                        .filter(|delivery| delivery.lease_id().is_some())
                        .map(|delivery| delivery.priority),
                );
                buffer.push(deliveries.into_iter(), next_position);
            }
            // These messages were sent before the broker saw UNSUBSCRIBE.
            None => {
                for delivery in deliveries {
                    let _ = delivery.release();
                }
            }
        }
        Ok(())
    }

    pub(super) fn on_recall(&mut self, recall: &wire::Recall) {
        if recall.ended.is_empty() {
            self.leases.recall(&recall.lease_ids);
        } else {
            self.leases.ended(&recall.lease_ids, recall.cancel.then_some(recall.ended.as_str()));
        }
        self.resumable.open.values().for_each(|opened| opened.open.buffer.drop_stale());
        if recall.cancel {
            self.shared.wake_workers();
        }
    }

    pub(super) fn on_call(&mut self, frame: Frame, now: Instant) -> Result<(), Error> {
        let call: wire::Call = decode(frame)?;
        self.shared.log.broker_warning(&call.queue, &call.warning);
        self.shared.turns.had_one(now);
        let opened = self.resumable.open.get(&call.subscription);
        let buffer = opened.map(|opened| &opened.open.buffer);
        if self.resumable.shutdown.as_ref().is_some_and(Shutdown::has_ended_work) {
            // The inbox is closed, so decline the call directly.
            self.put(Opcode::CallResponse, None, &call::not_started(call.call_id));
            return Ok(());
        }

        let call = Call::new(call, Arc::downgrade(&self.shared), now);
        let unwanted = match buffer {
            Some(AnyBuffer::Calls(buffer)) => {
                // Drop expired calls. The broker has already reused their slots.
                buffer.retain(|call| !call.remaining().is_zero());
                buffer.offer(call)
            }
            _ => Some(call),
        };
        if let Some(call) = unwanted {
            call.turn_away();
        }
        Ok(())
    }

    /// Renews due leases and logs expired ones.
    pub(super) fn sweep_leases(&mut self, now: Instant) {
        for (subscription, ran_out) in self.leases.sweep(now) {
            let buffer = subscription
                .and_then(|number| self.resumable.open.get(&number))
                .map(|opened| &opened.open.buffer);
            buffer.inspect(|buffer| buffer.drop_stale());
            let of_queue =
                buffer.map(|buffer| format!(" of queue {}", buffer.queue())).unwrap_or_default();
            let why = match ran_out {
                RanOut::AfterMaxLease => "after max_lease",
                RanOut::BeforeRenewal => {
                    "before the client could renew it, because the runtime was blocked or the \
                     process was suspended"
                }
            };
            self.shared.log.warn(format_args!(
                "a message{of_queue} is delivered again: the lease ran out {why}"
            ));
        }
    }
}
