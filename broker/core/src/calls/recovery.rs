//! Carries calls through the first seconds after a restart or a failover.
//!
//! Callers may reconnect before responders, so calls wait for a queue's first responder. Callers
//! also send all the calls that they have held meanwhile, which may be more than a line takes. The
//! others are told to send their calls again, for as long as the line is catching up. If it hardly
//! moves, or the number of such refusals does not fall, it is overloaded and refuses as usual.

use std::sync::Arc;

use super::{Calls, LINE_BYTES_MAX, LINE_CALLS_MAX, NotTaken, Origin, Timing};
use crate::ids::Millis;

/// How long a caller waits before it resends a call for which the line had no room.
pub const RESEND_AFTER_MS: u64 = 250;

/// A line keeps moving if it turns over within this time. A slower one is overloaded.
const TURNOVER_MS: u64 = 10_000;

/// How long a line may stand still before it has started its first calls.
const STANDSTILL_MS: u64 = 1_000;

/// Refusals are counted in rounds of this length.
const ROUND_MS: u64 = 1_000;

/// The rounds in which callers reconnect, so that the refusals may still grow.
const RECONNECT_ROUNDS: u64 = 2;

/// The rounds in which a line must catch up. By then, a held call with the default timeout has expired.
const ROUNDS_MAX: u64 = 30;

/// Whether a line catches up with the calls that found no room.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// Since when calls have been waiting for a busy responder.
    since: Millis,
    /// The share of [`TURNOVER_MS`] that the calls started since then have made up.
    started_ms: u64,
    overflow: Option<Overflow>,
    is_overloaded: bool,
}

/// The refusals since a line became full. Each call without room is refused a few times in a round.
#[derive(Debug)]
struct Overflow {
    began: Millis,
    /// The time of the last refusal.
    last: Millis,
    /// The refusals in the current round.
    refusals: u64,
    /// The most refusals in one of the first [`RECONNECT_ROUNDS`].
    peak: u64,
}

impl Overflow {
    /// Counts a refusal. Returns whether refusals fall fast enough to end within [`ROUNDS_MAX`].
    fn count(&mut self, now: Millis) -> bool {
        let round = (now - self.began) / ROUND_MS;
        if round > (self.last - self.began) / ROUND_MS {
            self.refusals = 0;
        }
        self.last = now;
        self.refusals += 1;
        if round < RECONNECT_ROUNDS {
            self.peak = self.peak.max(self.refusals);
            return true;
        }

        // A round may have one more wave of resends than another.
        let with_margin = self.peak + self.peak / 4;
        self.refusals <= with_margin * ROUNDS_MAX.saturating_sub(round) / ROUNDS_MAX
    }
}

impl Progress {
    /// Records that calls begin to wait for a responder that is connected.
    pub(super) fn begin(&mut self, now: Millis) {
        self.since = now;
        self.started_ms = 0;
    }

    /// Records that a responder has received a request of this size.
    pub(super) fn note_start(&mut self, bytes: u64) {
        let by_count = TURNOVER_MS / LINE_CALLS_MAX as u64;
        let by_size = TURNOVER_MS * bytes / LINE_BYTES_MAX;
        self.started_ms += by_count.max(by_size);
    }

    /// Whether the line, at its rate so far, turns over within `time_left_ms`. A call that would
    /// expire in it is better refused now, while its caller has time for a fallback. So the call
    /// spends at most a tenth of that time waiting for the rate to show.
    fn turns_over_within(&self, now: Millis, time_left_ms: u64) -> bool {
        let elapsed_ms = now.saturating_sub(self.since);
        elapsed_ms < time_left_ms / 10
            || TURNOVER_MS * elapsed_ms <= self.started_ms.saturating_mul(time_left_ms)
    }

    /// Records that a call has found no room, and returns whether the line is catching up. It can
    /// begin to do so only during a recovery.
    fn note_overflow(&mut self, now: Millis, is_recovering: bool) -> bool {
        self.overflow.take_if(|overflow| overflow.last + ROUND_MS < now);
        if self.is_overloaded || (self.overflow.is_none() && !is_recovering) {
            return false;
        }

        let first = Overflow { began: now, last: now, refusals: 0, peak: 0 };
        let is_shrinking = self.overflow.get_or_insert(first).count(now);
        let keeps_moving = now < self.since + STANDSTILL_MS + self.started_ms;
        self.is_overloaded = !is_shrinking || !keeps_moving;
        !self.is_overloaded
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
    pub(super) fn refusal_of_full(
        &mut self,
        queue: &str,
        origin: Origin,
        timing: Timing,
    ) -> NotTaken {
        let now = timing.arrived_at;
        let line = self.lines.get_mut(queue).expect("the line is full");
        let can_come_back = origin.can_resend && now + RESEND_AFTER_MS < timing.last_refusal();
        if line.responders == 0 {
            return if can_come_back { NotTaken::CatchingUp } else { NotTaken::NoResponders };
        }

        if can_come_back
            && line.progress.note_overflow(now, now < self.recovers_until)
            && line.progress.turns_over_within(now, timing.deadline - now)
        {
            NotTaken::CatchingUp
        } else {
            NotTaken::LineFull { calls: line.waiting.len(), bytes: line.waiting_bytes }
        }
    }
}
