//! Which of the messages that can go goes next: the highest priority; then the lane with the fewest messages in flight; then the lane that
//! has waited longest; then the oldest message, where retries and new messages alternate. While the group's rate is the
//! [bottleneck](super::limits::Bottleneck), messages in flight do not count, so lanes take turns by deliveries.
//!
//! `eligibility.rs` has put those messages into their lanes. A suspect skips these turns (`isolation.rs`).

use super::IsReady;
use super::eligibility::is_spent;
use super::group_run::{Context, GroupRun};
use super::lanes::{Lane, Slot};
use super::line::Place;
use super::steps::Interrupted;
use crate::ids::{Millis, Seq};
use crate::messages::Facts;
use crate::properties::Priority;

/// The turn of a lane. The lowest goes first.
pub(super) type Rank = u128;

/// What lanes share.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Share {
    /// The time of the consumers.
    Consumers,
    /// The deliveries that the group's rate allows.
    Deliveries,
}

/// A moment in the order of a queue's arrivals and a group's deliveries. A clock is too coarse: a millisecond has hundreds of them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Moment {
    arrived: Seq,
    /// Deliveries since the last arrival.
    delivered: u32,
}

impl Moment {
    fn arrival(seq: Seq) -> Moment {
        Moment { arrived: seq + 1, delivered: 0 }
    }

    /// The moment of the delivery after this one.
    #[inline]
    pub(super) fn next(self, next_seq: Seq) -> Moment {
        Moment { arrived: next_seq, delivered: if next_seq == self.arrived { self.delivered.saturating_add(1) } else { 1 } }
    }
}

/// What a lane delivers next.
#[derive(Debug, Clone, Copy)]
pub(super) struct Next {
    pub(super) place: Place,
    is_again: bool,
    /// The oldest message of that priority. The lane has had work since it came.
    oldest: Place,
    rank: Rank,
}

impl Next {
    #[inline]
    pub(super) fn rank(&self, share: Share) -> Rank {
        const IN_FLIGHT: Rank = ((1 << 28) - 1) << 96;
        match share {
            Share::Consumers => self.rank,
            Share::Deliveries => self.rank & !IN_FLIGHT,
        }
    }
}

/// The next message of a lane, of whose new messages only those below `horizon` can go.
#[inline]
pub(super) fn next_of(lane: &Lane, horizon: Seq) -> Option<Next> {
    let (new, again) = (lane.new.first_below(horizon), lane.again.first().copied());
    let (place, oldest) = match (new, again) {
        (Some(new), Some(again)) if new.level() == again.level() => (if lane.redelivered_last { new } else { again }, new.min(again)),
        (Some(new), Some(again)) => (new.min(again), new.min(again)),
        _ => new.or(again).map(|only| (only, only))?,
    };
    let since = lane.last_delivery.max(Moment::arrival(oldest.seq()));
    let in_flight = lane.in_flight.min((1 << 28) - 1);
    let rank =
        Rank::from(place.level()) << 124 | Rank::from(in_flight) << 96 | Rank::from(since.arrived) << 32 | Rank::from(since.delivered);
    Some(Next { place, is_again: again == Some(place), oldest, rank })
}

/// A message that is to be leased, and what its lease needs to know.
#[derive(Debug, Clone, Copy)]
pub(super) struct Picked {
    pub(super) seq: Seq,
    /// Payload and headers.
    pub(super) bytes: u32,
    /// 1 for the first delivery.
    pub(super) attempt: u32,
    /// When it was published, or fell due.
    pub(super) at: Millis,
    pub(super) lane: Slot,
    pub(super) priority: Priority,
    from: Source,
}

/// Where a picked message is.
#[derive(Debug, Clone, Copy)]
enum Source {
    /// At the cursor, with this ordering key.
    Cursor(u64),
    New(Place),
    Again(Place),
    Suspects,
    /// It waits for this ordering key.
    Run(u64),
}

impl Picked {
    #[inline]
    fn new(context: Context<'_>, seq: Seq, facts: Facts, lane: Slot, from: Source) -> Picked {
        let ended = match from {
            Source::Cursor(_) | Source::New(_) => 0,
            Source::Again(_) | Source::Suspects | Source::Run(_) => context.group.attempts().get(&seq).map_or(0, |attempt| attempt.ended),
        };
        Picked { seq, bytes: facts.size, attempt: ended + 1, at: facts.at, lane, priority: facts.properties.priority, from }
    }

    /// A message that waits for its retry in this lane, and is not spent.
    pub(super) fn for_retry(context: Context<'_>, place: Place, lane: Slot) -> Picked {
        let facts = context.queue.messages().get(place.seq()).expect("what a group has not settled is stored");
        Picked::new(context, place.seq(), facts, lane, Source::Again(place))
    }

    /// Its place among the retries of its lane, if it is one.
    pub(super) fn retry(&self) -> Option<Place> {
        if let Source::Again(place) = self.from { Some(place) } else { None }
    }

    /// A message that joins the run of its ordering key.
    pub(super) fn for_run(context: Context<'_>, seq: Seq, facts: Facts, lane: Slot) -> Picked {
        Picked::new(context, seq, facts, lane, Source::Run(facts.properties.key))
    }
}

impl GroupRun {
    /// The next message to deliver, once the group is [sorted](GroupRun::sort). It stays the next one until it is [taken](GroupRun::take).
    #[inline]
    pub(super) fn pick(&mut self, context: Context<'_>, is_ready: IsReady<'_>) -> Result<Option<Picked>, Interrupted> {
        while !self.lanes.are_idle() {
            self.sort_next_plain(context)?;
            let share = self.lanes.share(context);
            let Some((slot, rank)) = self.lanes.first(share) else { return Ok(None) };
            let Some((next, facts)) = self.confirm(context, slot, rank, share) else {
                self.step.look()?;
                continue;
            };
            // Only lanes of the same priority go ahead of one that waits for the disk.
            if self.lanes.first_awaited.is_some_and(|awaited| awaited.level() < next.place.level()) {
                return Ok(None);
            }
            if is_ready(context.queue.id, next.place.seq()) {
                let from = if next.is_again { Source::Again(next.place) } else { Source::New(next.place) };
                return Ok(Some(Picked::new(context, next.place.seq(), facts, slot, from)));
            }
            if !self.lanes.wait_for_disk(slot, next.place) {
                return Ok(None);
            }
        }
        // Nothing competes with the message at the cursor.
        let found = self.next_plain(context)?.filter(|(seq, _)| is_ready(context.queue.id, *seq));
        Ok(found.map(|(seq, facts)| Picked::new(context, seq, facts, Slot::UNNAMED, Source::Cursor(facts.properties.key))))
    }

    /// The next message of the first lane, if the lane deserves its rank. Otherwise the lane gets another rank.
    fn confirm(&mut self, context: Context<'_>, slot: Slot, rank: Rank, share: Share) -> Option<(Next, Facts)> {
        if let Some(next) = self.lanes.next_of(slot).filter(|next| next.rank(share) == rank) {
            let may_be_settled = self.lanes.may_hold_settled;
            let alive = |place: Place| {
                let facts = context.queue.messages().get(place.seq()).filter(|facts| !facts.is_expired(context.now));
                facts.filter(|_| !may_be_settled || !context.group.is_settled(place.seq()))
            };
            let (spent, is_again) = match alive(next.place) {
                Some(facts) if next.oldest == next.place || alive(next.oldest).is_some() => return Some((next, facts)),
                Some(_) => (next.oldest, !next.is_again),
                None => (next.place, next.is_again),
            };
            self.lanes.take(slot, spent, is_again);
        }
        self.lanes.arrange(slot);
        None
    }

    /// The oldest suspect that can go.
    pub(super) fn pick_suspect(&self, context: Context<'_>) -> Option<Picked> {
        let (seq, suspect) =
            self.suspects.iter().find(|(seq, suspect)| self.lanes.get(suspect.lane).is_open() && !is_spent(context, **seq))?;
        Some(Picked::new(context, *seq, context.queue.messages().get(*seq)?, suspect.lane, Source::Suspects))
    }

    /// The picked message goes out, and counts against the limits.
    #[inline]
    pub(super) fn take(&mut self, context: Context<'_>, picked: &Picked) {
        let is_again = match picked.from {
            Source::Cursor(key) => {
                self.cursor = picked.seq + 1;
                self.keys.lock(key, picked.seq);
                Some(false)
            }
            Source::New(place) => {
                self.lanes.take(picked.lane, place, false);
                Some(false)
            }
            Source::Again(place) => {
                self.lanes.take(picked.lane, place, true);
                self.ready.remove(&picked.seq);
                Some(true)
            }
            Source::Suspects => {
                self.suspects.remove(&picked.seq);
                None
            }
            Source::Run(key) => {
                self.runs.join(key, picked.seq);
                None
            }
        };
        let in_flight = self.lanes.get(picked.lane).in_flight;
        self.lanes.delivered(picked.lane, is_again, context);
        if let Some(rate) = context.rules().limits().rate {
            self.meter.count(rate, &self.lanes.start, context.now);
            let allows_at = self.meter.allows_at(rate, &self.lanes.start);
            self.lanes.bottleneck.count(rate, allows_at, picked.at, in_flight, context.now);
        }
    }
}
