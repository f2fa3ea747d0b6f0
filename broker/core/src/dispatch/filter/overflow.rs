//! Holds unmatched messages back in their own queue while they have no room as dead letters, and
//! moves them on when they have.
//!
//! A dead letter queue never refuses a message. Without this, unmatched messages would pass every
//! limit and fill the disk. Held back, they fill their own queue, so only its publishers stop.
//! `queue/held_back.rs` stores which messages they are.

use std::collections::{BTreeMap, BTreeSet};

use crate::dispatch::context::Context;
use crate::dispatch::proposal::{DeadLetter, Proposal, Reason};
use crate::dispatch::{Dispatch, Held};
use crate::encoding::format::Format;
use crate::entry::{Applied, MESSAGES_PER_ENTRY_MAX};
use crate::ids::{Millis, QueueId, Seq};
use crate::options::{OnFull, QueueOptions};
use crate::queue::Queue;
use crate::state::State;

/// Held-back messages of a queue move on only while fewer of its bytes are on their way.
const MOVING_BYTES_MAX: u64 = 4 << 20;

/// The same limit, in messages.
const MOVING_MESSAGES_MAX: u64 = 4 * MESSAGES_PER_ENTRY_MAX as u64;

/// Why the unmatched messages of a queue cannot become dead letters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoRoom {
    /// The dead letter queue is over a limit, and does not drop its oldest messages.
    DeadLetterQueue,
    /// The disk is nearly full.
    Disk,
}

/// The unmatched messages that are held back, or are on their way to a dead letter queue.
#[derive(Debug, Default)]
pub(crate) struct Overflow {
    is_disk_nearly_full: bool,
    /// The queues that may have held-back messages.
    holding: BTreeSet<QueueId>,
    /// Whether one of them may have got room since the last tick.
    is_due: bool,
    moving: BTreeMap<QueueId, Moving>,
}

/// The unmatched messages of a queue whose dead letters are proposed, and not durable yet. They
/// count toward the limits of the dead letter queue.
#[derive(Debug, Default)]
struct Moving {
    messages: BTreeMap<Seq, MovingMessage>,
    bytes: u64,
}

#[derive(Debug, Clone, Copy)]
struct MovingMessage {
    size: u32,
    was_held_back: bool,
}

impl Moving {
    /// Records a stored message, and returns the proposal of its dead letter.
    fn add(&mut self, queue: &Queue, seq: Seq, now: Millis) -> Proposal {
        let size = queue.messages().get(seq).map_or(0, |meta| meta.size);
        let message = MovingMessage { size, was_held_back: queue.is_held_back(seq) };
        let former = self.messages.insert(seq, message);
        self.bytes += u64::from(size) - former.map_or(0, |former| u64::from(former.size));
        Proposal::DeadLetter(Box::new(dead_letter(queue.id, seq, now)))
    }

    /// Drops the oldest messages that have left the queue. They leave roughly in order.
    fn forget_gone(&mut self, queue: &Queue) {
        while let Some(first) = self.messages.first_entry()
            && !queue.messages().has(*first.key())
        {
            self.bytes -= u64::from(first.remove().size);
        }
    }

    /// Drops the messages that were held back, and that a group waits for again.
    fn forget_reopened(&mut self, queue: &Queue) {
        self.messages.retain(|seq, message| !message.was_held_back || queue.is_held_back(*seq));
        self.bytes = self.messages.values().map(|message| u64::from(message.size)).sum();
    }

    fn usage(&self) -> Held {
        Held { messages: self.messages.len() as u64, bytes: self.bytes }
    }
}

impl Overflow {
    /// Finds the held-back messages at startup.
    pub(crate) fn beginning_with(state: &State) -> Overflow {
        let holding = state.queues().filter(|queue| queue.held_back().messages > 0);
        let holding: BTreeSet<_> = holding.map(|queue| queue.id).collect();
        Overflow { is_due: !holding.is_empty(), holding, ..Overflow::default() }
    }

    /// Follows an entry that was applied.
    #[inline]
    pub(crate) fn applied(&mut self, state: &State, applied: &Applied) {
        match applied {
            // It makes no room.
            Applied::Published { .. } => return,
            Applied::Rerouted(rerouted) if rerouted.to.is_empty() => {
                self.holding.insert(rerouted.from.queue);
            }
            Applied::FilterSet(id, ..) | Applied::Group(id, _) | Applied::Sought(id, _) => {
                if let Some((moving, queue)) = self.moving.get_mut(id).zip(state.queue(*id)) {
                    moving.forget_reopened(queue);
                }
            }
            _ => {}
        }
        self.is_due |= !self.holding.is_empty();
    }

    /// Returns an immediate deadline if held-back messages may have got room.
    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        self.is_due.then_some(0)
    }

    /// Proposes the dead letter of an unmatched message. Returns `None` if it must be held back.
    pub(super) fn admit(
        &mut self,
        state: &State,
        Context { queue, now, .. }: Context<'_>,
        seq: Seq,
    ) -> Option<Proposal> {
        let moving = self.moving.entry(queue.id).or_default();
        // It must not overtake those that are held back already.
        let must_wait = queue.held_back().messages > 0
            || lack_of_room(state, queue, moving.usage(), self.is_disk_nearly_full).is_some();
        let is_held_back = must_wait && state.format() >= Format::HELD_BACK;
        (!is_held_back).then(|| moving.add(queue, seq, now))
    }

    /// Proposes the dead letters of the oldest held-back messages, as far as they have room.
    pub(crate) fn release(&mut self, state: &State, now: Millis, proposals: &mut Vec<Proposal>) {
        self.moving.retain(|id, moving| {
            let Some(queue) = state.queue(*id) else { return false };
            moving.forget_gone(queue);
            !moving.messages.is_empty()
        });
        if !std::mem::take(&mut self.is_due) {
            return;
        }

        self.holding.retain(|id| state.queue(*id).is_some_and(|it| it.held_back().messages > 0));
        for queue in self.holding.iter().filter_map(|id| state.queue(*id)) {
            let moving = self.moving.entry(queue.id).or_default();
            for seq in queue.held_back_seqs().iter().flatten() {
                let usage = moving.usage();
                if usage.bytes >= MOVING_BYTES_MAX
                    || usage.messages >= MOVING_MESSAGES_MAX
                    || lack_of_room(state, queue, usage, self.is_disk_nearly_full).is_some()
                {
                    break;
                }
                if !moving.messages.contains_key(&seq) {
                    proposals.push(moving.add(queue, seq, now));
                }
            }
        }
    }

    /// Whether the proposed dead letter of an unmatched message is still wanted.
    pub(crate) fn is_moving(&self, queue: QueueId, seq: Seq) -> bool {
        self.moving.get(&queue).is_some_and(|moving| moving.messages.contains_key(&seq))
    }
}

impl Dispatch {
    /// Records whether the disk is nearly full. Unmatched messages are held back while it is.
    pub fn set_disk_nearly_full(&mut self, is_nearly_full: bool) {
        let overflow = &mut self.overflow;
        let was_nearly_full = std::mem::replace(&mut overflow.is_disk_nearly_full, is_nearly_full);
        overflow.is_due |= was_nearly_full && !is_nearly_full && !overflow.holding.is_empty();
    }

    /// Returns why the unmatched messages of a queue cannot become dead letters now, if they cannot.
    #[must_use]
    pub fn lack_of_room(&self, state: &State, queue: &Queue) -> Option<NoRoom> {
        lack_of_room(state, queue, Held::default(), self.overflow.is_disk_nearly_full)
    }
}

/// Returns why a queue's next unmatched message has no room, once `moving` have arrived.
fn lack_of_room(
    state: &State,
    source: &Queue,
    moving: Held,
    is_disk_nearly_full: bool,
) -> Option<NoRoom> {
    let is_over = |stored: Held, options: &QueueOptions| {
        let messages = stored.messages + moving.messages;
        let usage = Held { messages, bytes: stored.bytes + moving.bytes };
        options.on_full != OnFull::DropOldest && usage.is_over(options, 1)
    };
    let is_full = match state.dead_letter_queue(source) {
        Some(target) => is_over(Held::by(target), &target.options),
        None => is_over(Held::default(), &QueueOptions::for_dead_letters()),
    };
    is_full.then_some(NoRoom::DeadLetterQueue).or(is_disk_nearly_full.then_some(NoRoom::Disk))
}

/// Builds the dead letter for a message that no group has accepted.
pub(super) fn dead_letter(queue: QueueId, seq: Seq, now: Millis) -> DeadLetter {
    DeadLetter {
        queue,
        group: None,
        seq,
        reason: Reason::Unmatched,
        error: "it matches the filter of no group".to_owned(),
        stack: String::new(),
        attempts: 0,
        first_at: now,
    }
}
