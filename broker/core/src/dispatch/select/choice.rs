//! Chooses the next delivery: the highest priority; then the lane with the fewest messages in
//! flight; then the lane that has waited longest; then the oldest message, where retries and new
//! messages alternate. While the group's rate limit is the [bottleneck](super::limits::Bottleneck),
//! messages in flight do not count, so the lanes are served round-robin.
//!
//! `eligibility.rs` sorts the deliverable messages into their lanes first. A suspect bypasses this
//! order (`deliver/isolation.rs`). An interrupted message does not alternate (`returns.rs`).

use crate::dispatch::IsReady;
use crate::dispatch::context::Context;
use crate::dispatch::select::budget::Interrupted;
use crate::dispatch::select::eligibility::is_settled_or_expired;
use crate::dispatch::select::group_dispatch::GroupDispatch;
use crate::dispatch::select::lanes::Slot;
use crate::dispatch::select::line::PlaceInLine;
use crate::dispatch::select::rank::{Next, Rank, Share};
use crate::ids::{Millis, Seq};
use crate::messages::MessageMeta;
use crate::messages::properties::Priority;

/// A message that was chosen for delivery, with the data that its lease needs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Picked {
    pub(crate) seq: Seq,
    /// The size of the payload and headers.
    pub(crate) bytes: u32,
    /// 1 for the first delivery.
    pub(crate) attempt: u32,
    /// When it was published, or fell due.
    pub(crate) at: Millis,
    pub(crate) lane: Slot,
    pub(crate) priority: Priority,
    from: Source,
}

/// Where a picked message is.
#[derive(Debug, Clone, Copy)]
enum Source {
    /// At the cursor, with this ordering key.
    Cursor(u64),
    New(PlaceInLine),
    Redelivery(PlaceInLine),
    Suspects,
    /// It waits for this ordering key.
    Batch(u64),
}

impl Picked {
    /// Describes a message that was picked from `from`, and computes its attempt number.
    #[inline]
    fn new(context: Context<'_>, seq: Seq, meta: MessageMeta, lane: Slot, from: Source) -> Picked {
        let ended = match from {
            Source::Cursor(_) | Source::New(_) => 0,
            Source::Redelivery(_) | Source::Suspects | Source::Batch(_) => {
                context.group.attempts().get(&seq).map_or(0, |attempt| attempt.ended)
            }
        };
        Picked {
            seq,
            bytes: meta.size,
            attempt: ended + 1,
            at: meta.at,
            lane,
            priority: meta.properties.priority,
            from,
        }
    }

    /// Picks a retry from this lane. The message must be neither settled nor expired.
    pub(crate) fn for_retry(context: Context<'_>, place: PlaceInLine, lane: Slot) -> Picked {
        let meta = context
            .queue
            .messages()
            .get(place.seq())
            .expect("what a group has not settled is stored");
        Picked::new(context, place.seq(), meta, lane, Source::Redelivery(place))
    }

    /// Returns its place among the retries of its lane, if it is a retry.
    pub(crate) fn retry(&self) -> Option<PlaceInLine> {
        if let Source::Redelivery(place) = self.from { Some(place) } else { None }
    }

    /// Picks a message that joins the batch of its ordering key.
    pub(crate) fn for_batch(
        context: Context<'_>,
        seq: Seq,
        meta: MessageMeta,
        lane: Slot,
    ) -> Picked {
        Picked::new(context, seq, meta, lane, Source::Batch(meta.properties.key))
    }
}

impl GroupDispatch {
    /// Returns the next message to deliver, once the group is [sorted](GroupDispatch::sort). It
    /// remains the next message until it is [taken](GroupDispatch::take).
    #[inline]
    pub(crate) fn pick(
        &mut self,
        context: Context<'_>,
        is_ready: IsReady<'_>,
    ) -> Result<Option<Picked>, Interrupted> {
        while !self.lanes.are_idle() {
            self.sort_next_plain(context)?;
            let share = self.lanes.share(context);
            let Some((slot, rank)) = self.lanes.first(share) else { return Ok(None) };
            let Some((next, meta)) = self.confirm(context, slot, rank, share) else {
                self.step.charge_one()?;
                continue;
            };

            // Only lanes of the same priority go ahead of one that waits for the disk.
            if self.lanes.first_awaited.is_some_and(|awaited| awaited.level() < next.place.level())
            {
                return Ok(None);
            }

            if is_ready(context.queue.id, next.place.seq()) {
                let from = if next.is_redelivery {
                    Source::Redelivery(next.place)
                } else {
                    Source::New(next.place)
                };
                return Ok(Some(Picked::new(context, next.place.seq(), meta, slot, from)));
            }

            if !self.lanes.wait_for_disk(slot, next.place) {
                return Ok(None);
            }
        }

        // Nothing competes with the message at the cursor.
        let found = self.next_plain(context)?;
        if found.is_some_and(|(seq, _)| seq < context.queue.messages().plain_from()) {
            // The lookahead limit had stopped the sorting, and settled or expired messages have
            // freed memory since.
            return Err(Interrupted);
        }

        let found = found.filter(|(seq, _)| is_ready(context.queue.id, *seq));
        Ok(found.map(|(seq, meta)| {
            Picked::new(context, seq, meta, Slot::UNNAMED, Source::Cursor(meta.properties.key))
        }))
    }

    /// Returns the next message of the first lane, if the lane's rank is still correct. Otherwise
    /// it corrects the rank and returns `None`.
    fn confirm(
        &mut self,
        context: Context<'_>,
        slot: Slot,
        rank: Rank,
        share: Share,
    ) -> Option<(Next, MessageMeta)> {
        if let Some(next) = self.lanes.next_of(slot).filter(|next| next.rank(share) == rank) {
            let may_be_settled = self.lanes.may_hold_settled;
            let alive = |place: PlaceInLine| {
                let meta = context
                    .queue
                    .messages()
                    .get(place.seq())
                    .filter(|meta| !meta.is_expired(context.now));
                meta.filter(|_| !may_be_settled || !context.group.is_settled(place.seq()))
            };
            let lane = self.lanes.get(slot);
            let (spent, is_redelivery) = match alive(next.place) {
                Some(meta) if next.oldest == next.place || alive(next.oldest).is_some() => {
                    match lane.interrupted.first() {
                        Some(&first) if alive(first).is_none() => (first, true),
                        _ => return Some((next, meta)),
                    }
                }
                Some(_) => (next.oldest, lane.redeliveries.contains(&next.oldest)),
                None => (next.place, next.is_redelivery),
            };
            self.lanes.take(slot, spent, is_redelivery);
        }
        self.lanes.arrange(slot);
        None
    }

    /// Returns the deliverable suspect whose turn it is.
    pub(crate) fn pick_suspect(&self, context: Context<'_>) -> Option<Picked> {
        let from = self.suspects_from;
        let mut in_turn = self.suspects.range(from..).chain(self.suspects.range(..from));
        let (seq, suspect) = in_turn.find(|(seq, suspect)| {
            self.lanes.get(suspect.lane).is_open()
                && !is_settled_or_expired(context, **seq)
                && self.copies.blocker(**seq).is_none()
        })?;
        Some(Picked::new(
            context,
            *seq,
            context.queue.messages().get(*seq)?,
            suspect.lane,
            Source::Suspects,
        ))
    }

    /// Removes the picked message from its lane, and counts it against the limits. `room` is the
    /// number of further messages that its fetch can take.
    #[inline]
    pub(crate) fn take(&mut self, context: Context<'_>, picked: &Picked, room: u32) {
        if room > 0 {
            self.lanes.start.note_batch(context.now);
        }
        let is_redelivery = self.remove_picked(picked);
        self.copies.lease(picked.seq);
        let in_flight = self.lanes.get(picked.lane).in_flight;
        self.lanes.delivered(picked.lane, is_redelivery, room, context);
        let limits = context.rules().limits();
        if let Some(rate) = limits.rate {
            self.meter.count(limits, &self.lanes.start, context.now, room);
            let allows_at = self.meter.allows_at(limits, &self.lanes.start);
            self.lanes.bottleneck.count(rate, allows_at, picked.at, in_flight, context.now);
        }
    }

    /// Sets a picked message aside until the leased copy of its unique key is done.
    pub(crate) fn park_copy(&mut self, picked: &Picked) {
        self.pin_lane(picked.seq, picked.lane);
        self.remove_picked(picked);
        self.lanes.arrange(picked.lane);
        self.copies.park(picked.seq);
    }

    /// Removes a message from where it was picked. Returns whether it is a redelivery, or `None` if
    /// it takes no part in its lane's alternation.
    #[inline]
    fn remove_picked(&mut self, picked: &Picked) -> Option<bool> {
        match picked.from {
            Source::Cursor(key) => {
                self.cursor = picked.seq + 1;
                self.keys.lock(key, picked.seq);
                Some(false)
            }
            Source::New(place) => {
                self.lanes.take(picked.lane, place, false);
                Some(false)
            }
            Source::Redelivery(place) => {
                let is_retry = !self.lanes.get(picked.lane).interrupted.contains(&place);
                self.lanes.take(picked.lane, place, true);
                self.ready.remove(&picked.seq);
                self.forget_return(picked.seq);
                is_retry.then_some(true)
            }
            Source::Suspects => {
                self.suspects.remove(&picked.seq);
                self.forget_return(picked.seq);
                None
            }
            Source::Batch(key) => {
                self.batches.join(key, picked.seq);
                self.forget_return(picked.seq);
                None
            }
        }
    }
}
