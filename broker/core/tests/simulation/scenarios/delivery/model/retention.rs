//! What a queue lets go by itself: the oldest beyond its limits, and what is older than a stream
//! keeps.
//!
//! The newest ones stay, as many as fit, whoever works on them, and the newest one in any case. An
//! older one stays while it is leased, up to twice the limits and twice the age.

use std::collections::BTreeSet;

use qwerq_core::options::{Mode, OnFull};
use qwerq_core::{Millis, Proposal, QueueId, Seq};

use super::{Model, Queue, Stored};

/// One look lets go of so many at most; the next one follows when those are gone.
const PER_LOOK_MAX: usize = 10_000;

impl Model {
    /// Holds what dispatch proposes to let go at `now` against the rules.
    pub(crate) fn retain(&mut self, now: Millis, given: &[&Proposal]) {
        for id in self.queues.keys().copied().collect::<Vec<_>>() {
            let gone = self.let_go_by(id, given);
            let surplus = self.surplus(id, now);
            let queue = self.queues.get_mut(&id).unwrap();
            let more: Vec<_> = gone.difference(&surplus).collect();
            assert!(
                more.is_empty(),
                "{} lets go of {more:?}, which it has room and time for; proposed: {given:?}",
                queue.name
            );

            let less: Vec<_> = surplus.difference(&gone).collect();
            // While some are going, the next ones are looked at once those are gone.
            let is_all = less.is_empty() || queue.lets_go() || gone.len() >= PER_LOOK_MAX;
            assert!(
                is_all,
                "{} keeps {less:?} beyond its limits or age; proposed: {given:?}",
                queue.name
            );
            queue.going.extend(gone);
        }
    }

    fn let_go_by(&self, id: QueueId, given: &[&Proposal]) -> BTreeSet<Seq> {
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

    /// What the queue must let go at `now`.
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
        queue.stored.keys().filter(|seq| !left.contains_key(seq)).copied().collect()
    }

    /// When a queue must let something go because of its age.
    pub(super) fn next_age(&self, id: QueueId) -> Option<Millis> {
        let queue = &self.queues[&id];
        let age = queue.max_age_ms().filter(|_| !queue.lets_go())?;
        let leased = self.leased(id);
        queue
            .stored
            .iter()
            .map(|(seq, stored)| stored.at + if leased.contains(seq) { 2 * age } else { age })
            .min()
    }

    /// What any group works on.
    fn leased(&self, id: QueueId) -> BTreeSet<Seq> {
        self.leases.iter().filter(|lease| lease.group.queue == id).map(|lease| lease.seq).collect()
    }
}

impl Queue {
    /// What these and the delayed messages come to, as limits count them.
    fn held<'a>(&self, stored: impl Iterator<Item = &'a Stored>) -> (u64, u64) {
        let sizes = stored
            .map(|stored| stored.size)
            .chain(self.delayed.values().map(|delayed| delayed.size));
        sizes.fold((0, 0), |(messages, bytes), size| (messages + 1, bytes + u64::from(size)))
    }

    /// Whether so much is within so many times the limits of a queue that makes room.
    fn has_room(&self, messages: u64, bytes: u64, times: u64) -> bool {
        let within = |held: u64, max: u64| max == 0 || held <= times * max;
        let options = &self.options;
        options.on_full != OnFull::DropOldest
            || (within(messages, options.max_messages) && within(bytes, options.max_bytes))
    }

    /// The newest one, and those before it for which there is room.
    fn newest_that_fit(&self) -> BTreeSet<Seq> {
        let (mut messages, mut bytes) = self.held(std::iter::empty());
        let mut fit = BTreeSet::new();
        for (seq, stored) in self.stored.iter().rev() {
            (messages, bytes) = (messages + 1, bytes + u64::from(stored.size));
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

    /// Whether something is proposed to go, and is not gone yet.
    fn lets_go(&self) -> bool {
        self.going.iter().any(|seq| self.stored.contains_key(seq))
    }
}
