//! Retention: a queue removes its oldest messages beyond its limits, and a stream those beyond its
//! maximum age.
//!
//! As many of the newest messages stay as fit, whether leased or not, and the newest one always
//! stays. An older message stays while it is leased, up to twice the limits and twice the age.
//! With `on_full = drop-settled`, a stream's limits remove only the events that no group waits for.

use std::collections::BTreeSet;

use qwerq_core::options::{Mode, OnFull};
use qwerq_core::{Millis, Proposal, QueueId, Seq};

use super::{Model, Queue, Stored};

/// The most messages that one pass removes. The next pass follows when they are gone.
const PER_LOOK_MAX: usize = 10_000;

impl Model {
    /// Checks the removals that dispatch proposes at `now` against the rules.
    pub(crate) fn retain(&mut self, now: Millis, given: &[&Proposal]) {
        for id in self.queues.keys().copied().collect::<Vec<_>>() {
            let gone = self.proposed_removals(id, given);
            let surplus = self.surplus(id, now);
            let queue = self.queues.get_mut(&id).unwrap();
            let more: Vec<_> = gone.difference(&surplus).collect();
            assert!(
                more.is_empty(),
                "{} lets go of {more:?}, which it has room and time for; proposed: {given:?}",
                queue.name
            );

            let less: Vec<_> = surplus.difference(&gone).collect();
            // While a removal is pending, the next messages are checked only after it.
            let is_all =
                less.is_empty() || queue.has_pending_removal() || gone.len() >= PER_LOOK_MAX;
            assert!(
                is_all,
                "{} keeps {less:?} beyond its limits or age; proposed: {given:?}",
                queue.name
            );
            queue.going.extend(gone);
        }
    }

    fn proposed_removals(&self, id: QueueId, given: &[&Proposal]) -> BTreeSet<Seq> {
        let stored = &self.queues[&id].stored;
        let mut gone = BTreeSet::new();
        for proposal in given {
            match proposal {
                Proposal::Floor { queue, to } if *queue == id => {
                    gone.extend(stored.range(..to).map(|(seq, _)| *seq))
                }
                Proposal::Remove { queue, seqs, .. } if *queue == id => {
                    gone.extend(seqs.iter().filter(|seq| stored.contains_key(seq)))
                }
                _ => {}
            }
        }
        gone
    }

    /// Returns the messages that the queue must remove at `now`.
    fn surplus(&self, id: QueueId, now: Millis) -> BTreeSet<Seq> {
        let queue = &self.queues[&id];
        let leased = self.leased(id);
        let is_old = |stored: &Stored, times: u64| {
            queue.max_age_ms().is_some_and(|age| stored.at + times * age <= now)
        };
        let newest = queue.newest_that_fit();
        let mut left = queue.stored.clone();
        let mut only_leased = Vec::new();
        for (seq, stored) in
            queue.stored.iter().filter(|(seq, stored)| !newest.contains(seq) || is_old(stored, 1))
        {
            if leased.contains(seq) && !is_old(stored, 2) {
                only_leased.push(*seq);
            } else {
                left.remove(seq);
            }
        }

        for seq in only_leased {
            let (messages, bytes) = queue.held(left.values());
            if !queue.has_room(messages, bytes, 2) {
                left.remove(&seq);
            }
        }

        let (mut messages, mut bytes) = queue.held(left.values());
        left.retain(|seq, stored| {
            let stays = queue.fits(messages, bytes, 1) || !queue.is_dispensable(*seq);
            if !stays {
                messages -= 1;
                bytes -= u64::from(stored.size);
            }
            stays
        });
        queue.stored.keys().filter(|seq| !left.contains_key(seq)).copied().collect()
    }

    /// Returns when a queue must next remove a message because of its age.
    pub(super) fn next_age(&self, id: QueueId) -> Option<Millis> {
        let queue = &self.queues[&id];
        let age = queue.max_age_ms().filter(|_| !queue.has_pending_removal())?;
        let leased = self.leased(id);
        queue
            .stored
            .iter()
            .map(|(seq, stored)| stored.at + if leased.contains(seq) { 2 * age } else { age })
            .min()
    }

    /// Returns the messages that any group has leased.
    fn leased(&self, id: QueueId) -> BTreeSet<Seq> {
        self.leases.iter().filter(|lease| lease.group.queue == id).map(|lease| lease.seq).collect()
    }
}

impl Queue {
    /// Returns the count and the bytes of these messages plus the delayed ones.
    pub(super) fn held<'a>(&self, stored: impl Iterator<Item = &'a Stored>) -> (u64, u64) {
        let sizes = stored
            .map(|stored| stored.size)
            .chain(self.delayed.values().map(|delayed| delayed.size));
        sizes.fold((0, 0), |(messages, bytes), size| (messages + 1, bytes + u64::from(size)))
    }

    /// Whether these amounts are within `times` the limits. It is always true unless the queue
    /// drops its oldest messages.
    fn has_room(&self, messages: u64, bytes: u64, times: u64) -> bool {
        self.options.on_full != OnFull::DropOldest || self.fits(messages, bytes, times)
    }

    fn fits(&self, messages: u64, bytes: u64, times: u64) -> bool {
        let within = |held: u64, max: u64| max == 0 || held <= times * max;
        within(messages, self.options.max_messages) && within(bytes, self.options.max_bytes)
    }

    /// Whether a message is an event that the limits may remove although they drop nothing.
    fn is_dispensable(&self, seq: Seq) -> bool {
        self.spares_unsettled() && self.is_needed_by_no_group(seq)
    }

    /// Whether a message counts toward a refusal.
    pub(super) fn counts(&self, seq: Seq) -> bool {
        let was_settled = self.is_needed_by_no_group(seq) || self.once_settled.contains(&seq);
        !(self.spares_unsettled() && was_settled)
    }

    /// Remembers the settled events, before a group may reopen them.
    pub(super) fn note_settled_events(&mut self) {
        let settled = self.stored.keys().copied().filter(|seq| self.is_needed_by_no_group(*seq));
        self.once_settled.extend(Vec::from_iter(settled));
    }

    pub(super) fn spares_unsettled(&self) -> bool {
        self.options.mode == Mode::Stream && self.options.on_full == OnFull::DropSettled
    }

    fn is_needed_by_no_group(&self, seq: Seq) -> bool {
        self.groups.values().all(|group| group.settled.contains(&seq))
    }

    /// Returns the newest message, and as many before it as fit.
    fn newest_that_fit(&self) -> BTreeSet<Seq> {
        let (mut messages, mut bytes) = self.held(std::iter::empty());
        let mut fit = BTreeSet::new();
        for (seq, stored) in self.stored.iter().rev() {
            messages += 1;
            bytes += u64::from(stored.size);
            if !fit.is_empty() && !self.has_room(messages, bytes, 1) {
                break;
            }
            fit.insert(*seq);
        }
        fit
    }

    /// How old a message may be.
    fn max_age_ms(&self) -> Option<u64> {
        Some(self.options.max_age_ms).filter(|age| *age != 0 && self.options.mode == Mode::Stream)
    }

    /// Whether a proposed removal is still pending.
    fn has_pending_removal(&self) -> bool {
        self.going.iter().any(|seq| self.stored.contains_key(seq))
    }
}
