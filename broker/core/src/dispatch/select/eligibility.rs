//! Finds the deliverable messages of a group, and sorts them into their lanes.
//!
//! The cursor passes each message once, unless `rewind.rs` sets it back. It runs to the last
//! message with a lane or a priority, and beyond it only as far as the next delivery needs. So a
//! plain queue sorts nothing. `choice.rs` chooses among what is found here, and `steps.rs` bounds
//! the work.

use crate::dispatch::context::Context;
use crate::dispatch::select::budget::Interrupted;
use crate::dispatch::select::group_dispatch::GroupDispatch;
use crate::dispatch::select::lanes::Slot;
use crate::dispatch::select::limits::{self, NEVER};
use crate::dispatch::select::line::PlaceInLine;
use crate::dispatch::select::suspects::Suspect;
use crate::group::Group;
use crate::ids::{Millis, Seq};
use crate::messages::MessageMeta;
use crate::messages::properties::Priority;
use crate::queue::Queue;

impl GroupDispatch {
    /// Returns the earliest time at which the group-wide limits and pause allow a delivery, or
    /// [`NEVER`] if a lease must end first.
    #[inline]
    pub(crate) fn opens_at(&self, context: Context<'_>) -> Millis {
        let rules = context.rules();
        let in_flight = self.leased.len() as u64;
        let limits = rules.limits();
        if limits::has_room(limits.max_in_flight, in_flight) {
            self.meter.opens_at(limits, rules.pause(), &self.lanes.start)
        } else {
            NEVER
        }
    }

    /// Sorts returned, reopened and new messages into their lanes, within the step's budget.
    #[inline]
    pub(crate) fn sort(&mut self, context: Context<'_>) -> Result<(), Interrupted> {
        let messages = context.queue.messages();
        while self.keys.has_stale() {
            self.step.charge_one()?;
            self.step.work = self.release_stale_keys(context.group, self.step.work + 1);
        }

        self.lanes.follow(horizon(context), messages.count());
        while self.lanes.need_review(context.now) {
            self.step.charge_one()?;
            self.step.charge(self.lanes.review_next(context));
        }

        while let Some(&seq) = self.returned.last() {
            self.step.charge_one()?;
            self.returned.pop();
            self.sort_returned(context, seq);
        }

        while let Some(&seq) = self.reopened.first() {
            self.step.charge_one()?;
            self.reopened.pop_first();
            self.sort_reopened(context, seq);
        }

        while self.cursor < messages.plain_from()
            && let Some((seq, meta)) = self.next_free(context, messages.plain_from())?
        {
            self.step.charge_one()?;
            self.sort_new(context, seq, meta);
        }
        if self.lanes.are_idle() { Ok(()) } else { self.sort_next_plain(context) }
    }

    /// Puts a message that was delivered before into its lane, or among the suspects.
    fn sort_returned(&mut self, context: Context<'_>, seq: Seq) {
        let Some(meta) =
            context.queue.messages().get(seq).filter(|_| !is_settled_or_expired(context, seq))
        else {
            return;
        };
        let slot = self.lanes.find_or_add(meta.properties.lane, context);
        let place = PlaceInLine::new(meta.properties.priority, seq);
        if !self.batches.is_empty() && self.park(meta.properties.key, seq) {
            self.pin_lane(seq, slot);
            self.lanes.take(slot, place, true);
            self.lanes.arrange(slot);
        } else if self.needs_isolation(context, seq) {
            self.ready.remove(&seq);
            self.pin_lane(seq, slot);
            self.suspects.insert(seq, Suspect::new(slot));
            self.lanes.take(slot, place, true);
            self.lanes.arrange(slot);
        } else {
            self.lanes.add_redelivery(slot, place, self.keeps_place(context.group, seq));
        }
    }

    /// Puts the message at the cursor into its lane.
    fn sort_new(&mut self, context: Context<'_>, seq: Seq, meta: MessageMeta) {
        self.cursor = seq + 1;
        self.keys.lock(meta.properties.key, seq);
        let slot = self.lanes.find_or_add(meta.properties.lane, context);
        self.lanes.add_new(slot, PlaceInLine::new(meta.properties.priority, seq));
    }

    /// Sorts up to `count` messages from the cursor on, within the step's budget.
    pub(crate) fn sort_ahead(&mut self, context: Context<'_>, count: u64) {
        let end = context.queue.next_seq().min(context.group.next_unsettled(self.cursor) + count);
        while let Ok(Some((seq, meta))) = self.next_free(context, end) {
            self.sort_new(context, seq, meta);
        }
    }

    /// Sorts the next plain message into the unnamed lane, so that it competes with other lanes.
    /// Does nothing if that lane already has a message that precedes it.
    #[inline]
    pub(crate) fn sort_next_plain(&mut self, context: Context<'_>) -> Result<(), Interrupted> {
        let first = self.lanes.get(Slot::UNNAMED).new.first_below(self.lanes.horizon());
        if self.cursor < context.queue.next_seq()
            && first.is_none_or(|first| first > PlaceInLine::new(Priority::DEFAULT, self.cursor))
            && let Some((seq, meta)) = self.next_plain(context)?
        {
            self.sort_new(context, seq, meta);
        }
        Ok(())
    }

    /// Moves the cursor of a sorted group to the next deliverable message. That message is *plain*,
    /// with no lane and the default priority, unless the lookahead limit has stopped the sorting.
    #[inline]
    pub(crate) fn next_plain(
        &mut self,
        context: Context<'_>,
    ) -> Result<Option<(Seq, MessageMeta)>, Interrupted> {
        if !self.lanes.get(Slot::UNNAMED).is_open() {
            return Ok(None);
        }
        self.next_free(context, context.queue.next_seq().min(self.lanes.horizon()))
    }

    /// Moves the cursor to the next new message below `end` that has passed the group's filter, has
    /// not expired, and whose ordering key is free.
    #[inline]
    fn next_free(
        &mut self,
        context: Context<'_>,
        end: Seq,
    ) -> Result<Option<(Seq, MessageMeta)>, Interrupted> {
        let Context { queue, group, now } = context;
        let end = self.filter.as_ref().map_or(end, |filter| end.min(filter.next));
        loop {
            let seq = group.next_unsettled(self.cursor);
            self.cursor = seq;
            if seq >= end || self.is_at_lookahead() {
                return Ok(None);
            }

            if let Some(rejected) = self.filter.as_ref().and_then(|it| it.rejected_run(seq)) {
                self.step.charge_one()?;
                self.cursor = rejected.end.min(end);
                continue;
            }

            let meta = queue.messages().get(seq).expect("what a group has not settled is stored");
            // After a rebuild the cursor passes messages that wait for their retry. Their timers
            // requeue them.
            let is_new = (group.attempts().is_empty() || !group.attempts().contains_key(&seq))
                && !group.leases.has(seq)
                && (self.restored.is_empty() || !self.restored.contains(&seq))
                && !self.batches.has(seq);
            let is_wanted = is_new && !meta.is_expired(now);
            if is_wanted && self.keys.holder(meta.properties.key).is_none() {
                return Ok(Some((seq, meta)));
            }

            self.step.charge_one()?;
            self.cursor = seq + 1;
            if is_wanted {
                let slot = self.lanes.find_or_add(meta.properties.lane, context);
                self.lanes.pin(slot);
                self.keys.wait(
                    meta.properties.key,
                    PlaceInLine::new(meta.properties.priority, seq),
                    slot,
                );
                if !self.runs.is_empty() {
                    self.runs.note_waiter(meta.properties.key);
                }
            }
        }
    }
}

/// Returns the first position that `max_unsettled` holds back: the one after the last settled
/// message. Earlier messages must still be delivered, or a group with many gaps would never close
/// them. `filtering.rs` bounds the gaps of a filter instead.
#[inline]
pub(crate) fn horizon(Context { queue, group, .. }: Context<'_>) -> Seq {
    let is_paused =
        group.settled_intervals() as u64 >= queue.options.max_unsettled && group.filter().is_none();
    if is_paused { group.settled_end() } else { Seq::MAX }
}

/// Whether a message is settled or expired. The expiry sweep removes an expired one.
pub(crate) fn is_settled_or_expired(Context { queue, group, now }: Context<'_>, seq: Seq) -> bool {
    group.is_settled(seq) || queue.messages().get(seq).is_some_and(|meta| meta.is_expired(now))
}

/// Returns the messages from position `from` on that a group has not settled, in order.
pub(crate) fn unsettled<'a>(
    queue: &Queue,
    group: &'a Group,
    from: Seq,
) -> impl Iterator<Item = Seq> + use<'a> {
    let end = queue.next_seq();
    std::iter::successors(Some(group.next_unsettled(from)), |seq| {
        Some(group.next_unsettled(seq + 1))
    })
    .take_while(move |seq| *seq < end)
}
