//! Carries calls through the first seconds after a restart or a failover.
//!
//! Callers may reconnect before responders, so calls wait for a queue's first responder. Callers
//! also send all the calls that they have held meanwhile, which may be more than a line takes. While
//! the line keeps moving, the others are told to send their calls again.

use std::sync::Arc;

use super::line::Line;
use super::{Calls, LINE_BYTES_MAX, LINE_CALLS_MAX, NotTaken, Origin, Timing};
use crate::ids::Millis;

/// How long a caller waits before it resends a call for which the line had no room.
pub const RESEND_AFTER_MS: u64 = 250;

/// A line keeps moving if it turns over within this time. A slower one is overloaded.
const TURNOVER_MS: u64 = 10_000;

/// How long a line may stand still before it has started its first calls.
const STANDSTILL_MS: u64 = 1_000;

/// How far a line has moved.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// Since when calls have been waiting for a busy responder.
    since: Millis,
    /// The share of [`TURNOVER_MS`] that all started calls have made up.
    started_ms: u64,
}

impl Progress {
    /// Records that calls begin to wait for a responder that is connected.
    pub(super) fn begin(&mut self, now: Millis) {
        self.since = now;
    }

    /// Records that a responder has received a request of this size.
    pub(super) fn note_start(&mut self, bytes: u64) {
        let by_count = TURNOVER_MS / LINE_CALLS_MAX as u64;
        let by_size = TURNOVER_MS * bytes / LINE_BYTES_MAX;
        self.started_ms += by_count.max(by_size);
    }

    fn keeps_moving(&self, now: Millis) -> bool {
        now < self.since + STANDSTILL_MS + self.started_ms
    }
}

impl Calls {
    /// Begins a recovery that ends at `until`. The calls of `queues` wait for a first responder until
    /// then, instead of being refused.
    pub fn await_responders(&mut self, queues: Vec<Arc<str>>, until: Millis) {
        self.recovers_until = until;
        self.lines.retain(|_, line| line.responders > 0 || !line.waiting.is_empty());
        for queue in queues {
            self.lines.entry(queue).or_default().awaited_until = until;
        }
    }

    /// Like [`Calls::await_responders`], for one more queue. Returns whether the queue was neither
    /// served nor awaited.
    pub fn await_responder(&mut self, queue: &str, until: Millis) -> bool {
        if self.lines.contains_key(queue) {
            return false;
        }
        self.lines.entry(queue.into()).or_default().awaited_until = until;
        true
    }

    /// Returns the refusal for a new call that finds its line full.
    pub(super) fn refusal_of_full(&self, line: &Line, origin: Origin, timing: Timing) -> NotTaken {
        let now = timing.arrived_at;
        let can_come_back = origin.can_resend && now + RESEND_AFTER_MS < timing.last_refusal();
        let expects_room = line.responders == 0 || line.progress.keeps_moving(now);
        if now < self.recovers_until && can_come_back && expects_room {
            NotTaken::CatchingUp
        } else if line.responders == 0 {
            NotTaken::NoResponders
        } else {
            NotTaken::LineFull { calls: line.waiting.len(), bytes: line.waiting_bytes }
        }
    }
}
