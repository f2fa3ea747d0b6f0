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

use qwerq::{Client, ErrorCode};
use qwerq_cli_support::broker::valid_name;
use qwerq_proto::excerpt;
use tokio::time::Instant;

use super::batch::{self, Stop};
use super::keys::Keys;
use super::message::Active;
use super::monitor::Figures;
use super::rows::{self, BATCH_ROWS_MAX, Head, Refused, Seen};
use super::{Lost, REMINDER};
use crate::database::{Database, Problem};

/// The most bytes of a batch, unless it is one row.
const BATCH_BYTES_MAX: u64 = 4 << 20;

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
    figures: Arc<Figures>,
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
    contract: Option<Active>,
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
    pub(super) fn new(poll: Duration, figures: Arc<Figures>) -> Rounds {
        Rounds { poll, figures, queues: BTreeMap::new(), round: None }
    }

    /// Gives the next queue its turn, or ends the round. Returns how long to wait before the next
    /// step. The lease lasts `until`.
    pub(super) async fn step(
        &mut self,
        database: &Database,
        broker: &Client,
        until: Instant,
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
        let turn = self.turn(database, broker, &head, until).await;
        round.has_more |= turn.as_ref().is_ok_and(|has_more| *has_more);
        round.oldest_ms = round.oldest_ms.max(head.age_ms);
        // The round goes on after a failure. So a queue whose statements always fail, such as for a
        // locked row, starves no other.
        self.round = Some(Round { after: Some(head.queue), ..round });
        turn.map(|_| Duration::ZERO)
    }

    /// This relay does not work for now.
    pub(super) fn rest(&self) {
        self.figures.held_queues.store(0, Relaxed);
        self.figures.oldest_ms.store(0, Relaxed);
    }

    /// A line for each queue that takes no messages: its name, a space and the reason.
    pub(super) fn held_queues(&self) -> String {
        let held = self.queues.iter().filter_map(|(name, queue)| {
            Some(format!("{name} {}\n", rows::storable(&queue.hold.as_ref()?.reason)))
        });
        held.take(HELD_QUEUES_NAMED_MAX).collect()
    }

    /// Returns how long to wait before the next round.
    fn end(&mut self, round: &Round) -> Duration {
        self.queues.retain(|_, queue| queue.seen_at.elapsed() < QUEUE_KEPT);
        // Somebody else has removed their rows.
        self.queues
            .values_mut()
            .filter(|queue| queue.seen_at < round.began)
            .for_each(|queue| queue.hold = None);
        self.figures.held_queues.store(
            self.queues.values().filter(|queue| queue.hold.is_some()).count() as u64,
            Relaxed,
        );
        self.figures.oldest_ms.store(round.oldest_ms, Relaxed);
        self.figures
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

    /// Relays one batch. Returns whether more rows can follow at once.
    async fn turn(
        &mut self,
        database: &Database,
        broker: &Client,
        head: &Head,
        until: Instant,
    ) -> Result<bool, Lost> {
        let name = head.queue.as_str();
        let unread = refused_unread(head);
        if !unread.is_empty() {
            refuse(database, name, &unread, &self.figures).await?;
            return Ok(true);
        }
        let queue = self.queues.entry(name.to_owned()).or_insert_with(Queue::new);
        queue.seen_at = Instant::now();
        let batch = batch_of(&head.rows, queue.rows_max);
        if batch.is_empty() || queue.waits(queue.seen_at) {
            return Ok(false);
        }
        let claimed = rows::claim(database, name, batch, &mut queue.keys).await?;
        let outcome = batch::send(broker, name, claimed, &mut queue.contract, until).await;
        refuse(database, name, &outcome.refused, &self.figures).await?;
        rows::delete(database, name, &outcome.sent).await?;
        self.figures.relayed.fetch_add(outcome.sent.len() as u64, Relaxed);
        match outcome.stop {
            None => {
                (queue.hold, queue.rows_max) = (None, (4 * queue.rows_max).min(BATCH_ROWS_MAX));
                return Ok(batch.len() < head.rows.len() || batch.len() == BATCH_ROWS_MAX);
            }
            Some(Stop::Held(reason)) => queue.hold(name, reason, outcome.sent.len()),
            Some(Stop::Late) => queue.hold(
                name,
                "a batch took longer than the lease; raise --lease".to_owned(),
                outcome.sent.len(),
            ),
            Some(Stop::Lost(error)) => return Err(error.into()),
        }
        Ok(false)
    }
}

impl Queue {
    fn new() -> Queue {
        Queue {
            keys: Keys::new(),
            contract: None,
            rows_max: BATCH_ROWS_MAX,
            hold: None,
            warned_at: None,
            seen_at: Instant::now(),
        }
    }

    fn waits(&self, now: Instant) -> bool {
        self.hold.as_ref().is_some_and(|hold| now < hold.until)
    }

    /// Backs off from a queue that accepted only `rows_sent` rows of a batch. The delay grows while
    /// it accepts none.
    fn hold(&mut self, name: &str, reason: String, rows_sent: usize) {
        if self.warned_at.is_none_or(|at| at.elapsed() >= REMINDER) {
            tracing::warn!(queue = %name, "the rows of this queue are on hold: {reason}");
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

async fn refuse(
    database: &Database,
    queue: &str,
    refused: &[Refused],
    figures: &Figures,
) -> Result<(), Problem> {
    let Some(first) = refused.first() else { return Ok(()) };
    rows::refuse(database, queue, refused).await?;
    figures.refused.fetch_add(refused.len() as u64, Relaxed);
    let (table, error) = (&database.tables.refused, rows::storable(&first.error));
    tracing::warn!(queue = %excerpt(queue), rows = refused.len(), id = first.id, "moved to {table}: {}: {error}", first.code);
    Ok(())
}
