//! Serves batch handlers: tells them when to stop waiting, and settles key runs in order. The rules
//! are in the core's `dispatch/consumers/batchers.rs` and `dispatch/lease/run_order.rs`.

use qwerq_core::dispatch::{HeldSettlement, Outcome, RunTurn};
use qwerq_core::{LeaseId, Millis, Rejection};
use qwerq_proto::{Opcode, encode_frame, wire};

use super::settle::Settlement;
use crate::session::wire_number;
use crate::shard::Shard;
use crate::shard::connections::reply;

/// The maximum length of a held settlement's reason, in bytes. Each lease keeps its own copy.
const HELD_REASON_BYTES_MAX: usize = 512;

impl Shard {
    /// Sends an empty MESSAGE to each blocked batch handler. It must follow this turn's deliveries.
    pub(super) fn notify_blocked_batchers(&mut self) {
        for key in self.leader.dispatch.take_blocked() {
            self.send_deferred_ack(key);
            let empty = wire::Deliver { subscription: wire_number(key), ..Default::default() };
            self.send(key.session, |out| encode_frame(out, Opcode::Message, None, &empty));
        }
    }

    /// Returns whether a settlement takes effect now. Otherwise its run has held it, or has
    /// released its lease.
    pub(super) fn is_turn_in_run(
        &mut self,
        settlement: &Settlement<'_>,
        lease_id: LeaseId,
    ) -> Result<bool, wire::Error> {
        let Settlement { session, opcode, request, reason, .. } = *settlement;
        let outcome = match opcode {
            Opcode::Ack => Outcome::Ack,
            Opcode::Nack if request.snooze => Outcome::Snooze,
            Opcode::Nack => Outcome::Nack,
            Opcode::Reject => Outcome::Reject,
            _ => return Ok(true),
        };

        // The client takes this confirmation as proof that the message will not come again.
        let effect = self.leader.dispatch.effect_of(&self.state, lease_id, outcome);
        let must_be_durable = request.confirm && matches!(effect, Outcome::Ack | Outcome::Reject);
        match self.leader.dispatch.turn_in_run(&self.state, session, lease_id, outcome) {
            RunTurn::Now => Ok(true),
            RunTurn::Early if must_be_durable => Ok(true),
            RunTurn::Early => {
                let reason = reason[..reason.floor_char_boundary(HELD_REASON_BYTES_MAX)].to_owned();
                let delay_ms = request.delay_ms;
                let held = HeldSettlement { session, lease_id, outcome, delay_ms, reason };
                self.leader.dispatch.hold_settlement(held);
                Ok(false)
            }
            RunTurn::Released if must_be_durable => Err(reply::refusal(&Rejection::StaleLease {
                why: "follows a failed message of its ordering key; the message is delivered again",
            })),
            RunTurn::Released => Ok(false),
        }
    }

    /// Applies the held settlements whose earlier messages now have an outcome.
    pub(in crate::shard) fn settle_held(&mut self, now: Millis) {
        while let Some(held) = self.leader.dispatch.next_due_settlement() {
            let opcode = match held.outcome {
                Outcome::Ack => Opcode::Ack,
                Outcome::Nack | Outcome::Snooze => Opcode::Nack,
                Outcome::Reject => Opcode::Reject,
            };
            let request = wire::Settle {
                delay_ms: held.delay_ms,
                reason: held.reason,
                snooze: held.outcome == Outcome::Snooze,
                ..wire::Settle::default()
            };

            // Its permission was checked when it arrived.
            let settlement = Settlement::new(now, held.session, opcode, &request, false);
            match self.apply_settlement(&settlement, held.lease_id) {
                Ok(is_applied) => self.count_settled(&settlement, is_applied.into()),
                Err(error) => self.deps.metrics.refused(&error),
            }
        }
    }
}
