//! Dispatches incoming frames to pending requests and subscriptions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use qwerq_proto::{ANSWERS_CALLS_DETAIL, ErrorCode, Frame, Opcode, wire};
use tokio::time::Instant;
use tracing::debug;

use super::{
    Deferred, InFlight, OVERLOADED_PAUSE, OVERLOADED_RETRIES_MAX, Phase, Session, decode, expect,
    is_not_leader, is_overloaded,
};
use crate::error::Error;
use crate::lease::settlement::{LeaseAction, Note};
use crate::pending::publish_frame;
use crate::session::reconnect::fail_note;
use crate::shared::publishes::resolve_all;
use crate::shared::request::Reply;
use crate::shared::shutdown::answer;

/// The time allowed for in-flight work after GOAWAY.
const DRAIN_LIMIT: Duration = Duration::from_secs(5);

/// How long a former leader may take to answer the calls that were sent to it.
const LAST_CALLS_LIMIT: Duration = Duration::from_secs(1);

impl Session {
    /// Processes an incoming frame.
    ///
    /// # Errors
    /// Fails on a protocol violation. The connection must then be closed.
    pub(crate) fn receive(&mut self, frame: Frame, now: Instant) -> Result<(), Error> {
        (self.heard_at, self.unanswered) = (now, false);
        let Some(opcode) = Opcode::from_u8(frame.opcode) else {
            debug!(opcode = frame.opcode, "ignoring a frame with an unknown opcode");
            return Ok(());
        };
        match (opcode, frame.request_id) {
            (Opcode::Message, _) => self.on_message(frame, now),
            (Opcode::Call, _) => self.on_call(frame, now),
            (Opcode::Recall, _) => {
                self.on_recall(&decode::<wire::Recall>(frame)?);
                Ok(())
            }
            (Opcode::Heartbeat | Opcode::SchemaChanged, _) => Ok(()),
            (Opcode::GoAway, _) => self.on_go_away(frame, now),
            (Opcode::Error, Some(id)) => self.on_error(id, decode(frame)?, now),
            (Opcode::Error, None) => self.on_statement(decode(frame)?),
            (Opcode::SubscriptionEnded, None) => {
                let ended: wire::SubscriptionEnded = decode(frame)?;
                self.end_subscription(ended.subscription, ended.reason);
                Ok(())
            }
            (_, Some(id)) => self.on_reply(id, frame, now),
            (_, None) => {
                Err(Error::protocol(format_args!("{} without a request id", opcode.name())))
            }
        }
    }

    fn on_reply(&mut self, id: u32, frame: Frame, now: Instant) -> Result<(), Error> {
        if self.question == Some(id) {
            return self.on_who_is_there(frame);
        }
        // A reply to a cancelled request has crossed its cancellation; a late FETCHED gives its
        // leases back.
        let Some(sent) = self.forget(id) else {
            return self.on_orphan(frame, now);
        };
        match sent.what {
            InFlight::Publish(publish_queue, batch) => {
                let ack = publish_frame::Ack::decode(
                    &expect(frame, Opcode::PublishAck)?,
                    batch.entries.len(),
                )?;
                self.on_publish_ack(publish_queue, batch, ack, now)
            }
            InFlight::Request(request) => {
                let reply = Reply {
                    opcode: frame.opcode,
                    payload: frame.payload,
                    leases: Arc::clone(&self.leases),
                };
                if let Err(Ok(unwanted)) = request.reply.send(Ok(reply)) {
                    let frame = Frame {
                        opcode: unwanted.opcode,
                        request_id: Some(id),
                        payload: unwanted.payload,
                    };
                    return self.on_orphan(frame, now);
                }
                Ok(())
            }
            InFlight::Consume(number) => {
                self.on_consume_ack(number, decode(expect(frame, Opcode::ConsumeAck)?)?);
                Ok(())
            }
            InFlight::Unsubscribe(number, reply) => {
                expect(frame, Opcode::SubscriptionEnded)?;
                self.forget_subscription(number);
                answer(reply, Ok(()));
                Ok(())
            }
            InFlight::Note(note) => {
                let settled: wire::Settled = decode(frame)?;
                let mut refused: BTreeMap<u32, Error> = BTreeMap::new();
                for lease in settled.refused {
                    refused.insert(
                        lease.index,
                        lease.error.map_or_else(Error::stale_lease, Error::from),
                    );
                }

                if let Some(error) = refused.get(&0) {
                    self.log_refused_result(&note, error);
                }
                let count = u32::try_from(note.leases.len())
                    .expect("a frame holds far fewer than 4 G leases");
                if let Some(outcome) = note.outcome {
                    outcome.resolve(
                        (0..count).map(|index| (index, refused.remove(&index).map_or(Ok(()), Err))),
                    );
                }
                Ok(())
            }
        }
    }

    /// Logs a refused result, since no caller awaits a handler's ack.
    fn log_refused_result(&self, note: &Note, error: &Error) {
        if matches!(note.action, LeaseAction::Result(_)) {
            self.shared.log.warn(format_args!("the broker refused a result: {error}"));
        }
    }

    /// Releases the messages of a cancelled fetch.
    fn on_orphan(&mut self, frame: Frame, now: Instant) -> Result<(), Error> {
        if frame.opcode == Opcode::Fetched as u8 {
            self.leases.release_fetched(&frame.payload, now)?;
        }
        Ok(())
    }

    fn on_error(&mut self, id: u32, error: wire::Error, now: Instant) -> Result<(), Error> {
        let is_turned_away = error.call_not_started;
        let error = Error::from(error);
        if is_not_leader(&error) && !self.shared.settings.any_node {
            // The request stays among those that wait for an answer, as on a lost connection.
            self.depose(&error);
            return Ok(());
        }

        let Some(sent) = self.forget(id) else {
            return Ok(());
        };
        let pause = error.retry_after().unwrap_or(OVERLOADED_PAUSE);
        match sent.what {
            InFlight::Publish(publish_queue, mut batch) => {
                if is_overloaded(&error) && batch.refused < OVERLOADED_RETRIES_MAX {
                    batch.refused += 1;
                    self.later.push((now + pause, Deferred::Publish(publish_queue, batch)));
                } else {
                    resolve_all(&self.shared, &batch, &error);
                }
            }
            InFlight::Request(request) if is_turned_away && !self.has_ended_work() => {
                self.later.push((now + pause, Deferred::Request(request)));
            }
            InFlight::Request(mut request) => {
                if is_overloaded(&error)
                    && !request.may_wait()
                    && request.refused < OVERLOADED_RETRIES_MAX
                {
                    request.refused += 1;
                    self.later.push((now + pause, Deferred::Request(request)));
                } else {
                    let _ = request.reply.send(Err(error));
                }
            }
            InFlight::Consume(number) => self.on_consume_refused(number, error, now),
            InFlight::Unsubscribe(number, reply) => {
                self.forget_subscription(number);
                let gone = error.code() == Some(ErrorCode::UnknownSubscription);
                answer(reply, if gone { Ok(()) } else { Err(error) });
            }
            InFlight::Note(note) => {
                self.log_refused_result(&note, &error);
                fail_note(note, &error);
            }
        }
        Ok(())
    }

    /// An ERROR that answers no request: about a subscription, about the connection, which the
    /// broker then closes, or about a frame that has no answer.
    fn on_statement(&mut self, error: wire::Error) -> Result<(), Error> {
        match error.subscription {
            Some(number) => {
                self.end_subscription(number, Some(error));
                Ok(())
            }
            None => match Error::from(error) {
                error @ Error::Protocol(_) => Err(error),
                error if is_not_leader(&error) => {
                    self.depose(&error);
                    Ok(())
                }
                Error::Refused(notice) if notice.detail("waiting").is_some() => {
                    self.shared.log.warn_once(format_args!("{}", notice.message));
                    Ok(())
                }
                error => {
                    self.shared.log.warn(format_args!(
                        "the broker refused a fire-and-forget request: {error}"
                    ));
                    Ok(())
                }
            },
        }
    }

    fn on_go_away(&mut self, frame: Frame, now: Instant) -> Result<(), Error> {
        let go_away: wire::GoAway = decode(frame)?;
        debug!(reason = go_away.reason, leader = go_away.leader, "received GOAWAY from the broker");
        if self.is_running() {
            let leader = (!go_away.leader.is_empty()).then_some(go_away.leader);
            self.phase = Phase::Draining { until: now + DRAIN_LIMIT, leader, given_back: false };
        }
        Ok(())
    }

    /// Ends the session because the node lost leadership. Pending requests may or may not have been
    /// applied. In a planned handover the node still answers calls, so the session waits for that.
    pub(super) fn depose(&mut self, said: &Error) {
        debug!(%said, "the broker is no longer the leader");
        let detail = |name| said.refusal().and_then(|refusal| refusal.detail(name));
        let mut until = self.heard_at;
        if detail(ANSWERS_CALLS_DETAIL).is_some() {
            until += LAST_CALLS_LIMIT;
        }
        self.phase = Phase::Deposed { until, leader: detail("leader").map(str::to_owned) };
    }
}
