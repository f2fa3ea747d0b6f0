//! Ends a session on close, GOAWAY or disconnect. `shutdown` holds the closing deadlines, and
//! `reconnect` the state for the next session.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use qwerq_proto::{ErrorCode, Opcode};
use tokio::time::Instant;

use super::{Deferred, InFlight, Phase, Sent, Session};
use crate::error::Error;
use crate::lease::carry::Carried;
use crate::lease::settlement::{LeaseAction, Note, Settlement};
use crate::pending::batch::{Batch, PublishQueue};
use crate::session::reconnect::{Resumable, fail_note, put_back, resendable};
use crate::shared::shutdown::{Close, Shutdown, answer};
use crate::shared::{AnyBuffer, Command};
use crate::sync::outcome::Outcome;

/// The reason for a graceful end of a session.
#[derive(Debug)]
pub(crate) enum Exit {
    /// Closed by this side, everything confirmed.
    Closed,
    /// Closed by this side, and the broker did not confirm everything in time.
    Unconfirmed,
    /// The broker asked the client to disconnect, and may have named the new leader.
    GoAway { leader: Option<String> },
}

impl Session {
    /// Whether the session has come to its end, and how.
    pub(crate) fn exit(&mut self, now: Instant) -> Option<Exit> {
        if let Phase::Deposed { until, leader } = &self.phase
            && (now >= *until || !self.awaits_call())
        {
            return Some(Exit::GoAway { leader: leader.clone() });
        }
        if self.confirmed && self.out.is_empty() {
            return Some(Exit::Closed);
        }
        if self.resumable.shutdown.as_ref().is_some_and(|shutdown| shutdown.is_over(now)) {
            return Some(Exit::Unconfirmed);
        }

        match &mut self.phase {
            Phase::Running | Phase::Deposed { .. } => None,
            Phase::Draining { until, leader, given_back } => {
                let quiet = self.sent.is_empty()
                    && self.out.is_empty()
                    && !self.leases.has_settlements()
                    && self.shared.calls_held.load(Ordering::Relaxed) == 0;
                (quiet || (*given_back && now >= *until))
                    .then(|| Exit::GoAway { leader: leader.take() })
            }
        }
    }

    /// Whether a call has been sent and not answered.
    fn awaits_call(&self) -> bool {
        self.sent.values().any(
            |sent| matches!(&sent.what, InFlight::Request(request) if request.opcode == Opcode::Call),
        )
    }

    /// Handles a disconnect. Fails work that cannot be retried and returns the rest for the next
    /// session.
    pub(crate) fn lost(mut self, now: Instant) -> Resumable {
        self.shared.disconnects.fetch_add(1, Ordering::AcqRel);

        let mut sent: Vec<Sent> = self.sent.into_values().collect();
        sent.sort_by_key(|sent| sent.end);
        // Either a caller receives an error below, or an acknowledged message may be redelivered.
        let has_unconfirmed_notes =
            self.unconfirmed_ack || sent.iter().any(|sent| matches!(sent.what, InFlight::Note(_)));
        let unconfirmed = sent.iter().any(|sent| matches!(sent.what, InFlight::Publish(..)));
        let mut extensions = Vec::new();
        let mut batches: Vec<(Arc<PublishQueue>, Batch)> = Vec::new();
        for Sent { end, what } in sent {
            let maybe_stored = end <= self.written;
            match what {
                InFlight::Publish(publish_queue, batch) => batches.extend(
                    resendable(&self.shared, batch, maybe_stored, now).map(|b| (publish_queue, b)),
                ),
                InFlight::Request(request) if !maybe_stored || request.may_repeat => {
                    self.resumable.requests.insert(request.id, request);
                }
                // The caller may have stopped waiting, so send errors are ignored.
                InFlight::Request(request)
                    if self.agreed.cluster && request.opcode == Opcode::Call =>
                {
                    let text = "the leader changed, or the connection to it was lost, while the \
                        call was under way; whether it ran is not known";
                    drop(request.reply.send(Err(Error::local(ErrorCode::ResponderLost, text))));
                }
                InFlight::Request(request) => {
                    drop(request.reply.send(Err(Error::Disconnected { maybe_stored })))
                }
                InFlight::Consume(_) => {}
                InFlight::Unsubscribe(_, reply) => answer(reply, Ok(())),
                InFlight::Note(note) if note.action.settlement().is_none() => extensions.push(note),
                InFlight::Note(note) => fail_note(note, &Error::Disconnected { maybe_stored }),
            }
        }

        let mut repeats = self.recent.into_repeats(now);
        repeats.extend(self.leases.suspend(extensions));
        let awaits_confirmation = has_unconfirmed_notes && self.resumable.shutdown.is_some();
        self.resumable.carried =
            Some(Carried { leases: self.leases, repeats, awaits_confirmation });

        for (_, later) in self.later {
            match later {
                Deferred::Publish(publish_queue, batch) => batches.push((publish_queue, batch)),
                Deferred::Request(request) => {
                    self.resumable.requests.insert(request.id, request);
                }
                Deferred::Consume(_) => {}
            }
        }

        put_back(batches, &mut self.resumable.publish_queues);
        // These commands refer to state that ended with the connection.
        self.resumable.commands.retain(|command| !matches!(command, Command::Post { .. }));
        if let Some(shutdown) = self.resumable.shutdown.as_mut().filter(|_| unconfirmed) {
            shutdown.lose();
        }

        for (_, ended) in self.resumable.open.extract_if(.., |_, opened| opened.ending) {
            ended.open.buffer.end(None);
        }
        for opened in self.resumable.open.values() {
            opened.open.buffer.disconnected();
        }
        self.resumable
    }

    /// Claims the leases of the previous connection, and repeats its last settlements.
    pub(super) fn claim_leases(&mut self, now: Instant) {
        let Some(carried) = self.resumable.carried.take() else { return };
        self.leases = carried.leases;
        for note in carried.repeats {
            self.send_note_claiming(note, Some(0));
        }

        for (note, claim) in self.leases.resume(now) {
            self.send_note_claiming(note, claim);
        }

        // The client may have begun to close while it was disconnected.
        match &self.resumable.shutdown {
            Some(shutdown) if shutdown.has_ended_work() => self.leases.leave(),
            Some(_) => self.leases.begin_leaving(),
            None => {}
        }
    }

    /// Ends a session that came to [`Exit::Closed`].
    pub(crate) fn closed(self) {
        let leftover = self.leases.close();
        for note in leftover {
            fail_note(note, &Error::stale_lease());
        }
        for opened in self.resumable.open.into_values() {
            opened.open.buffer.end(None);
        }
        if let Some(shutdown) = self.resumable.shutdown {
            self.shared.closed_with(shutdown.finish(false));
        }
    }

    /// Whether a publish or a settlement of the program would be lost if the connection ended now.
    pub(crate) fn has_work_at_risk(&mut self) -> bool {
        let (commands, publish_queues) = self.shared.take();
        self.resumable.commands.extend(commands);
        self.resumable.publish_queues.extend(publish_queues);
        let is_wanted = |batch: &Batch| {
            batch.entries.iter().any(|entry| !batch.outcome.is_given_up(entry.index))
        };
        self.resumable.has_unsent_work()
            || self.leases.has_settlements()
            || self.settled > self.written
            || self
                .sent
                .values()
                .any(|sent| matches!(&sent.what, InFlight::Publish(_, batch) if is_wanted(batch)))
            || self.later.iter().any(|(_, later)| matches!(later, Deferred::Publish(..)))
    }

    /// Whether settlements were written that the broker has not confirmed.
    pub(crate) fn has_unconfirmed(&self) -> bool {
        self.unconfirmed
    }

    /// The client closes without waiting for the program.
    pub(crate) fn close_now(&mut self) {
        self.start_closing(Close { grace: Duration::ZERO, reply: None });
    }

    pub(super) fn is_closing(&self) -> bool {
        self.resumable.shutdown.is_some()
    }

    /// Whether a closing client has stopped waiting for the program.
    pub(super) fn has_ended_work(&self) -> bool {
        self.resumable.shutdown.as_ref().is_some_and(Shutdown::has_ended_work)
    }

    /// Stops receiving messages while the program finishes its current work.
    pub(super) fn start_closing(&mut self, close: Close) {
        if !self.resumable.begin_closing(close, Instant::now()) {
            return;
        }
        self.leases.begin_leaving();
        self.cancel_waiting(&[Opcode::Fetch]);
        let numbers: Vec<u32> = self.resumable.open.keys().copied().collect();
        for number in numbers {
            self.unsubscribe(number, true, None);
        }
    }

    /// Returns remaining messages and closes the inbox once the program is idle or the grace period
    /// ends.
    pub(super) fn finish_work(&mut self) {
        let Some(shutdown) = &mut self.resumable.shutdown else { return };
        let expecting = self
            .resumable
            .open
            .values()
            .any(|opened| matches!(opened.open.buffer, AnyBuffer::Calls(_)));
        if !shutdown.ends_work(Instant::now(), self.shared.is_busy(), expecting) {
            return;
        }

        self.shared.close();
        let (commands, publish_queues) = self.shared.take();
        self.resumable.commands.extend(commands);
        self.resumable.publish_queues.extend(publish_queues);
        self.leases.leave();
        self.obey_commands();
        self.cancel_waiting(&[Opcode::Call]);
    }

    /// Asks the broker to confirm a closing client's settlements.
    pub(super) fn confirm_all(&mut self) {
        if self.confirmed || !self.has_ended_work() {
            return;
        }
        let answered = self.sent.is_empty() && self.later.is_empty();
        if !(answered
            && self.resumable.publish_queues.is_empty()
            && self.resumable.requests.is_empty())
        {
            return;
        }

        if self.unconfirmed {
            // An empty confirmed ack acts as a barrier for all earlier settlements.
            self.send_note(Note {
                action: LeaseAction::Settle(Settlement::Ack),
                leases: Vec::new(),
                outcome: Some(Arc::new(Outcome::new())),
            });
            return;
        }
        self.confirmed = true;
    }

    /// Cancels pending requests with these opcodes.
    fn cancel_waiting(&mut self, opcodes: &[Opcode]) {
        let waiting = |sent: &Sent| matches!(&sent.what, InFlight::Request(request) if opcodes.contains(&request.opcode));
        let ids: Vec<u32> =
            self.sent.iter().filter(|(_, sent)| waiting(sent)).map(|(id, _)| *id).collect();
        for id in ids {
            self.cancel(id);
        }
    }
}
