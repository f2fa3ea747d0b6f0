//! The relay's main loop. Each round sends one batch per non-empty queue, in name order, so that no
//! queue starves another.
//!
//! A round searches the index for queues with rows, but steps over those that are known to have a
//! backlog: `listing.rs` reads them.
//!
//! This module only schedules the work. `rows.rs` accesses the database, and `batch.rs` the broker.

use std::collections::{BTreeMap, VecDeque};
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
use super::listing::Listing;
use super::monitor::Metrics;
use super::rows::{
    self, BATCH_BYTES_MAX, BATCH_ROWS_MAX, Head, Position, Refused, RowSummary, Scope,
};
use super::{Lost, WARNING_INTERVAL};
use crate::database::{Database, Problem};

/// How long a statement waits for a lock. It is long enough for PostgreSQL's internal locks.
const LOCK_TIMEOUT_MS: u32 = 50;

/// The lock timeout for a queue that is already on hold, whose retries must not slow down the
/// others.
const HELD_LOCK_TIMEOUT_MS: u32 = 1;

/// Larger rows are refused without being read. This is twice the maximum message size, because JSON
/// can be longer than the payload.
const ROW_BYTES_MAX: u64 = 32 << 20;

/// The initial and maximum backoff for a queue that does not accept messages.
const HOLD: RangeInclusive<Duration> = Duration::from_millis(20)..=Duration::from_secs(1);

/// The maximum delay that slow polls add between rounds.
const SLOW_POLL_WAIT_MAX: Duration = Duration::from_secs(1);

/// After a search that takes this long, the backlogs get rounds of their own.
const SLOW_SEARCH: Duration = Duration::from_millis(10);

/// After this time without rows the relay forgets a queue.
const QUEUE_IDLE_TIMEOUT: Duration = Duration::from_secs(600);

/// Maximum number of held queues listed in the lease row.
const HELD_QUEUES_NAMED_MAX: usize = 100;

pub(super) struct Rounds {
    poll: Duration,
    metrics: Arc<Metrics>,
    queues: BTreeMap<String, Queue>,
    /// The queues whose last turn has left rows.
    backlogs: BTreeMap<String, Listing>,
    /// The current round, or `None` if the next step starts one.
    round: Option<Round>,
    /// Until this time, rounds visit only the backlogs, if there are any.
    search_at: Instant,
    /// When a round last set the metric for the age of the oldest row.
    measured_at: Option<Instant>,
}

/// A round in progress.
struct Round {
    began: Instant,
    /// The last queue that had its turn.
    after: Option<String>,
    /// The queues with a backlog whose turn is still to come, in name order.
    backlogs: VecDeque<String>,
    /// Whether it also looks for rows in the other queues.
    searches: bool,
    slowest_poll: Duration,
    /// The slowest of the polls for the other queues.
    slowest_search: Duration,
    oldest_ms: u64,
}

/// The relay's per-queue state.
struct Queue {
    keys: Keys,
    contracts: Contracts,
    /// Rows that the broker has stored, but that are not deleted yet.
    sent: Vec<(i64, String)>,
    /// The batch size limit. It is small after a hold, so that attempts on a full queue read and
    /// write little.
    rows_max: usize,
    hold: Option<Hold>,
    warned_at: Option<Instant>,
    /// When the queue last had rows.
    seen_at: Instant,
}

/// The backoff of a queue that does not accept messages.
struct Hold {
    reason: String,
    wait: Duration,
    until: Instant,
}

impl Rounds {
    pub(super) fn new(poll: Duration, metrics: Arc<Metrics>) -> Rounds {
        Rounds {
            poll,
            metrics,
            queues: BTreeMap::new(),
            backlogs: BTreeMap::new(),
            round: None,
            search_at: Instant::now(),
            measured_at: None,
        }
    }

    /// Gives the next queue its turn, or ends the round. Returns how long to wait before the next
    /// step.
    pub(super) async fn step(
        &mut self,
        database: &Database,
        target: Destination<'_>,
    ) -> Result<Duration, Lost> {
        let mut round = self.round.take().unwrap_or_else(|| self.begin());
        let began = Instant::now();
        let mut head = None;
        if round.searches {
            head = self.search(database, &round).await?;
            round.slowest_search = round.slowest_search.max(began.elapsed());
        }

        let mut listing = Listing::default();
        if head.is_none() {
            let Some(queue) = round.backlogs.pop_front() else {
                round.slowest_poll = round.slowest_poll.max(began.elapsed());
                return Ok(self.end(&round));
            };
            let listings = self.backlogs.len();
            listing = self.backlogs.remove(&queue).unwrap_or_default();
            head = listing.next_head(database, &queue, listings).await?;
            round.after = Some(queue);
        }
        round.slowest_poll = round.slowest_poll.max(began.elapsed());

        let mut turn = Ok(false);
        if let Some(head) = head {
            turn = self.turn(database, target, &head).await;
            if matches!(turn, Ok(true)) {
                self.backlogs.insert(head.queue.clone(), listing);
            }
            round.oldest_ms = round.oldest_ms.max(head.age_ms);
            round.after = Some(head.queue);
        }

        // Continue the round after a failure, so that a queue whose statements always fail cannot
        // starve the others.
        self.round = Some(round);
        turn.map(|_| Duration::ZERO)
    }

    /// Resets the held queues metric while this relay is not active. It also forgets the listed
    /// ids, because the next connection may reach a restored database that reuses them.
    pub(super) fn suspend(&mut self) {
        self.metrics.held_queues.store(0, Relaxed);
        self.backlogs.clear();
    }

    /// Returns when a round last set the metric for the age of the oldest row.
    pub(super) fn measured_at(&self) -> Option<Instant> {
        self.measured_at
    }

    /// Returns one line per held queue: its name, a space and the reason.
    pub(super) fn held_queues(&self) -> String {
        let held = self.queues.iter().filter_map(|(name, queue)| {
            Some(rows::storable(&format!("{name} {}", queue.hold.as_ref()?.reason)) + "\n")
        });
        held.take(HELD_QUEUES_NAMED_MAX).collect()
    }

    fn begin(&self) -> Round {
        let began = Instant::now();
        Round {
            began,
            after: None,
            backlogs: self.backlogs.keys().cloned().collect(),
            searches: self.backlogs.is_empty() || self.search_at <= began,
            slowest_poll: Duration::ZERO,
            slowest_search: Duration::ZERO,
            oldest_ms: 0,
        }
    }

    /// Finds the round's next queue with rows, unless a known backlog comes first.
    async fn search(&self, database: &Database, round: &Round) -> Result<Option<Head>, Problem> {
        let now = Instant::now();
        let after = round.after.as_deref();
        let before = round.backlogs.front().map(String::as_str);
        let mut later = self.queues.range::<str, _>((after.map_or(Unbounded, Excluded), Unbounded));
        let held = later.find(|(_, queue)| queue.waits(now)).map(|(name, _)| name.as_str());
        rows::find_head(database, Position::Between { after, before, held }).await
    }

    /// Ends the round, and returns how long to wait before the next one.
    fn end(&mut self, round: &Round) -> Duration {
        if !round.searches {
            return Duration::ZERO;
        }
        self.queues.retain(|_, queue| queue.seen_at.elapsed() < QUEUE_IDLE_TIMEOUT);
        // These queues had no rows in this round, so something else has removed the rows that were
        // on hold.
        for queue in self.queues.values_mut().filter(|queue| queue.seen_at < round.began) {
            queue.hold = None;
            queue.contracts.stop_waiting();
        }

        self.metrics.held_queues.store(
            self.queues.values().filter(|queue| queue.hold.is_some()).count() as u64,
            Relaxed,
        );
        self.metrics.oldest_ms.set(round.oldest_ms);
        self.measured_at = Some(Instant::now());
        self.metrics
            .poll_us
            .store(u64::try_from(round.slowest_poll.as_micros()).unwrap_or(u64::MAX), Relaxed);

        // Dead rows that an old snapshot retains make each search slow. In that case, search less
        // often.
        let pause = (2 * round.slowest_search).min(SLOW_POLL_WAIT_MAX);
        if self.backlogs.is_empty() {
            return self.poll.saturating_sub(round.began.elapsed()).max(pause);
        }
        if round.slowest_search >= SLOW_SEARCH {
            self.search_at = Instant::now() + pause;
        }
        Duration::ZERO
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
                self.hold = None;
                self.rows_max = (4 * self.rows_max).min(BATCH_ROWS_MAX);
                let is_full = batch.len() == BATCH_ROWS_MAX || batch[0].bytes > BATCH_BYTES_MAX;
                return Ok(is_full || head.is_cut || batch.len() < head.rows.len());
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
        if self.warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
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

/// Returns the leading rows that fit in one batch.
fn batch_of(rows: &[RowSummary], rows_max: usize) -> &[RowSummary] {
    let mut bytes = 0;
    let fitting = rows.iter().take(rows_max).take_while(|row| {
        bytes += row.bytes;
        bytes <= BATCH_BYTES_MAX
    });
    &rows[..fitting.count().max(1).min(rows.len())]
}

/// Returns the rows to refuse without reading their content: those with an invalid queue name, and
/// those that are too large.
fn refused_unread(head: &Head) -> Vec<Refused> {
    let refused = |row: &RowSummary, code: ErrorCode, error: String| Refused {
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

    let too_large = |row: &RowSummary| {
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
