//! The relay's main loop. Each round sends one batch per non-empty queue, in name order, so that no
//! queue starves another.
//!
//! It decides what is sent when. `rows.rs` speaks to the database, and `batch.rs` to the broker.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use qwerq::ErrorCode;
use qwerq_cli_support::broker::valid_name;
use qwerq_proto::excerpt;
use tokio::time::Instant;

use super::batch::{self, Destination, Stop};
use super::contracts::Contracts;
use super::keys::Keys;
use super::monitor::Metrics;
use super::rows::{self, BATCH_BYTES_MAX, BATCH_ROWS_MAX, Head, Refused, Scope, Seen};
use super::{Lost, REMINDER};
use crate::database::{Database, Problem};

/// How long a statement waits for a lock. It is long enough for PostgreSQL's internal locks.
const LOCK_TIMEOUT_MS: u32 = 50;

/// The same for a queue that is already on hold, whose retries must not slow down the others.
const HELD_LOCK_TIMEOUT_MS: u32 = 1;

/// The relay reads no larger row. A message has at most half as much, and its JSON may be longer.
const ROW_BYTES_MAX: u64 = 32 << 20;

/// The first and the longest wait of a queue that takes no messages.
const HOLD: RangeInclusive<Duration> = Duration::from_millis(20)..=Duration::from_secs(1);

/// The longest wait that slow polls cause.
const SLOW_POLL_WAIT_MAX: Duration = Duration::from_secs(1);

/// After this time without rows the relay forgets a queue.
const QUEUE_KEPT: Duration = Duration::from_secs(600);

/// The most held queues that the lease names.
const HELD_QUEUES_NAMED_MAX: usize = 100;

pub(super) struct Rounds {
    poll: Duration,
    metrics: Arc<Metrics>,
    queues: BTreeMap<String, Queue>,
    /// `None`: the next step begins one.
    round: Option<Round>,
}

/// A round in progress.
struct Round {
    began: Instant,
    /// The last queue that had its turn.
    after: Option<String>,
    /// Some queue has more rows than its batch took.
    has_more: bool,
    slowest_look: Duration,
    oldest_ms: u64,
}

/// The relay's per-queue state.
struct Queue {
    keys: Keys,
    contracts: Contracts,
    /// Rows that the broker has stored, but that are not deleted yet.
    sent: Vec<(i64, String)>,
    /// It is small after a hold, so that the attempts on a full queue read and write little.
    rows_max: usize,
    hold: Option<Hold>,
    warned_at: Option<Instant>,
    /// When it last had rows.
    seen_at: Instant,
}

/// A queue takes no messages.
struct Hold {
    reason: String,
    wait: Duration,
    until: Instant,
}

impl Rounds {
    pub(super) fn new(poll: Duration, metrics: Arc<Metrics>) -> Rounds {
        Rounds { poll, metrics, queues: BTreeMap::new(), round: None }
    }

    /// Gives the next queue its turn, or ends the round. Returns how long to wait before the next
    /// step.
    pub(super) async fn step(
        &mut self,
        database: &Database,
        target: Destination<'_>,
    ) -> Result<Duration, Lost> {
        let now = Instant::now();
        let new = || Round {
            began: now,
            after: None,
            has_more: false,
            slowest_look: Duration::ZERO,
            oldest_ms: 0,
        };
        let mut round = self.round.take().unwrap_or_else(new);
        let after = round.after.as_deref();
        let mut later = self.queues.range::<str, _>((after.map_or(Unbounded, Excluded), Unbounded));
        let held = later.find(|(_, queue)| queue.waits(now)).map(|(name, _)| name.as_str());
        let head = rows::look(database, after, held).await?;
        round.slowest_look = round.slowest_look.max(now.elapsed());
        let Some(head) = head else { return Ok(self.end(&round)) };
        let turn = self.turn(database, target, &head).await;
        round.has_more |= turn.as_ref().is_ok_and(|has_more| *has_more);
        round.oldest_ms = round.oldest_ms.max(head.age_ms);

        // The round goes on after a failure. So a queue whose statements always fail starves no
        // other.
        self.round = Some(Round { after: Some(head.queue), ..round });
        turn.map(|_| Duration::ZERO)
    }

    /// This relay does not work for now.
    pub(super) fn rest(&self) {
        self.metrics.held_queues.store(0, Relaxed);
    }

    /// A line for each queue that takes no messages: its name, a space and the reason.
    pub(super) fn held_queues(&self) -> String {
        let held = self.queues.iter().filter_map(|(name, queue)| {
            Some(rows::storable(&format!("{name} {}", queue.hold.as_ref()?.reason)) + "\n")
        });
        held.take(HELD_QUEUES_NAMED_MAX).collect()
    }

    /// Returns how long to wait before the next round.
    fn end(&mut self, round: &Round) -> Duration {
        self.queues.retain(|_, queue| queue.seen_at.elapsed() < QUEUE_KEPT);
        // Somebody else has removed their rows.
        for queue in self.queues.values_mut().filter(|queue| queue.seen_at < round.began) {
            queue.hold = None;
            queue.contracts.stop_waiting();
        }

        self.metrics.held_queues.store(
            self.queues.values().filter(|queue| queue.hold.is_some()).count() as u64,
            Relaxed,
        );
        self.metrics.oldest_ms.set(round.oldest_ms);
        self.metrics
            .poll_us
            .store(u64::try_from(round.slowest_look.as_micros()).unwrap_or(u64::MAX), Relaxed);
        if round.has_more {
            return Duration::ZERO;
        }

        // Dead rows that an old snapshot keeps make each look slow. Then the relay looks less
        // often.
        self.poll
            .saturating_sub(round.began.elapsed())
            .max((2 * round.slowest_look).min(SLOW_POLL_WAIT_MAX))
    }

    /// Gives a queue its turn, unless it is on hold. Returns whether more rows can follow at once.
    async fn turn(
        &mut self,
        database: &Database,
        target: Destination<'_>,
        head: &Head,
    ) -> Result<bool, Lost> {
        let queue = self.queues.entry(head.queue.clone()).or_insert_with(Queue::new);
        queue.seen_at = Instant::now();
        if head.rows.is_empty() || queue.waits(queue.seen_at) {
            return Ok(false);
        }

        let lock_timeout_ms =
            if queue.hold.is_some() { HELD_LOCK_TIMEOUT_MS } else { LOCK_TIMEOUT_MS };
        let scope = Scope { database, queue: &head.queue, lock_timeout_ms };
        match queue.relay(scope, target, head, &self.metrics).await {
            Err(Lost::Database(problem)) if problem.is_row_level => {
                queue.hold(&head.queue, rows::storable(&problem.failure.sentence()), 0);
                Ok(false)
            }
            outcome => outcome,
        }
    }
}

impl Queue {
    fn new() -> Queue {
        Queue {
            keys: Keys::new(),
            contracts: Contracts::default(),
            sent: Vec::new(),
            rows_max: BATCH_ROWS_MAX,
            hold: None,
            warned_at: None,
            seen_at: Instant::now(),
        }
    }

    /// Relays one batch. Returns whether more rows can follow at once.
    async fn relay(
        &mut self,
        scope: Scope<'_>,
        target: Destination<'_>,
        head: &Head,
        metrics: &Metrics,
    ) -> Result<bool, Lost> {
        // A lock can outlast the broker's deduplication, so these rows must not be sent again.
        if !self.sent.is_empty() {
            self.delete_sent(scope, metrics).await?;
            return Ok(true);
        }

        let unread = refused_unread(head);
        if !unread.is_empty() {
            refuse(scope, &unread, metrics).await?;
            return Ok(true);
        }

        let batch = batch_of(&head.rows, self.rows_max);
        let claimed = rows::claim(scope, batch, &mut self.keys).await?;
        let outcome = batch::send(target, scope.queue, claimed, &mut self.contracts).await;
        let rows_sent = outcome.sent.len();
        self.sent = outcome.sent;
        refuse(scope, &outcome.refused, metrics).await?;
        self.delete_sent(scope, metrics).await?;

        let reason = match outcome.stop {
            None => {
                (self.hold, self.rows_max) = (None, (4 * self.rows_max).min(BATCH_ROWS_MAX));
                let is_full = batch.len() == BATCH_ROWS_MAX || batch[0].bytes > BATCH_BYTES_MAX;
                return Ok(is_full || batch.len() < head.rows.len());
            }
            Some(Stop::Held(reason)) => reason,
            Some(Stop::Late) => "a batch took longer than the lease; raise --lease".to_owned(),
            Some(Stop::Lost(error)) => return Err(error.into()),
        };
        self.hold(scope.queue, reason, rows_sent);
        Ok(false)
    }

    async fn delete_sent(&mut self, scope: Scope<'_>, metrics: &Metrics) -> Result<(), Problem> {
        rows::delete(scope, &self.sent).await?;
        let deleted = std::mem::take(&mut self.sent);
        metrics.relayed.fetch_add(deleted.len() as u64, Relaxed);
        Ok(())
    }

    fn waits(&self, now: Instant) -> bool {
        self.hold.as_ref().is_some_and(|hold| now < hold.until)
    }

    /// Backs off from a queue that accepted only `rows_sent` rows of a batch. The delay grows while
    /// it accepts none.
    fn hold(&mut self, name: &str, reason: String, rows_sent: usize) {
        if self.warned_at.is_none_or(|at| at.elapsed() >= REMINDER) {
            tracing::warn!(queue = %excerpt(name), "the rows of this queue are on hold: {reason}");
            self.warned_at = Some(Instant::now());
        }
        let wait = self
            .hold
            .as_ref()
            .filter(|_| rows_sent == 0)
            .map_or(*HOLD.start(), |hold| (2 * hold.wait).min(*HOLD.end()));
        self.hold = Some(Hold { reason, wait, until: Instant::now() + wait });
        self.rows_max = rows_sent.max(1);
    }
}

/// The first rows, as many as one batch takes.
fn batch_of(rows: &[Seen], rows_max: usize) -> &[Seen] {
    let mut bytes = 0;
    let fitting = rows.iter().take(rows_max).take_while(|row| {
        bytes += row.bytes;
        bytes <= BATCH_BYTES_MAX
    });
    &rows[..fitting.count().max(1).min(rows.len())]
}

/// The rows that are refused whatever they hold.
fn refused_unread(head: &Head) -> Vec<Refused> {
    let refused = |row: &Seen, code: ErrorCode, error: String| Refused {
        id: row.id,
        code: code.name().to_owned(),
        error,
    };
    if let Err(why) = valid_name(&head.queue) {
        return head
            .rows
            .iter()
            .map(|row| refused(row, ErrorCode::InvalidName, format!("`queue` is wrong: {why}")))
            .collect();
    }

    let too_large = |row: &Seen| {
        refused(
            row,
            ErrorCode::MessageTooLarge,
            format!("the row has {} bytes; no queue takes that", row.bytes),
        )
    };
    head.rows.iter().filter(|row| row.bytes > ROW_BYTES_MAX).map(too_large).collect()
}

async fn refuse(scope: Scope<'_>, refused: &[Refused], metrics: &Metrics) -> Result<(), Problem> {
    let Some(first) = refused.first() else { return Ok(()) };
    rows::refuse(scope, refused).await?;
    metrics.refused.fetch_add(refused.len() as u64, Relaxed);
    let table = &scope.database.tables.refused;
    let error = rows::storable(&first.error);
    tracing::warn!(
        queue = %excerpt(scope.queue), rows = refused.len(), id = first.id,
        "moved to {table}: {}: {error}", first.code
    );
    Ok(())
}
