//! Decides what becomes of delayed messages that have lost their due time or their set of parts.
//!
//! The final step of a fan-in must not run as if its parts had succeeded. So a message that may
//! have lost its set always becomes a dead letter. For lost due times the operator chooses.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use qwerq_core::dispatch::Reason;
use qwerq_core::entry::ItemHead;
use qwerq_core::{DelayedKey, QueueId, Space};
use qwerq_storage::journal::Position;
use qwerq_storage::store::Piece;

use super::examination::Examination;
use super::report::Finding;
use super::stored::{Index, numbering};
use crate::dead_letter::{Cause, PAYLOAD_IS_INTACT};
use crate::replay::MovedMessage;

/// What a repair does with delayed messages whose due times are lost.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum LostDelays {
    /// They are due immediately.
    #[default]
    Deliver,
    /// They become dead letters with their payloads, which an operator can redrive.
    DeadLetter,
}

/// What a delayed message has lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum DelayLoss {
    /// The time at which the message should be delivered.
    DueTime,
    /// The set of parts that the message waits for, if it is the final step of a fan-in.
    Set,
}

/// Delayed messages by queue and number, and what each of them has lost.
pub(super) type DelayLosses = BTreeMap<(QueueId, u64), DelayLoss>;

impl Examination {
    /// Reports the losses, and keeps only those whose messages are to become dead letters.
    pub(super) fn plan_lost_delays(&mut self, choice: LostDelays) {
        let index = Index::of(&self.state);
        let mut counts = BTreeMap::<_, usize>::new();
        for ((id, number), suspected) in std::mem::take(&mut self.delay_losses) {
            let Some((queue, key)) = self.state.queue(id).zip(index.delayed(id, number)) else {
                continue;
            };
            let is_damaged = self.damages.contains_key(&(id, Space::Delayed, number));
            if is_damaged || queue.relations().get(key).is_some() {
                continue;
            }

            let has_due_time = !self.lost_due_times.contains(&(id, number));
            let has_delay_key = !has_due_time || !queue.delayed().delay_key(key).is_empty();
            let loss = match suspected {
                DelayLoss::Set if has_delay_key => DelayLoss::Set,
                _ if has_due_time => continue,
                _ => DelayLoss::DueTime,
            };
            *counts.entry((id, loss)).or_default() += 1;
            if loss == DelayLoss::Set || choice == LostDelays::DeadLetter {
                self.delay_losses.insert((id, number), loss);
            }
        }

        for ((id, loss), count) in counts {
            let what = match loss {
                DelayLoss::DueTime => "the due times of delayed messages are lost",
                DelayLoss::Set => "delayed messages may have been waiting for fan-in parts",
            };
            let lost = match (loss, choice) {
                (DelayLoss::DueTime, LostDelays::Deliver) => {
                    "their delays; the messages are delivered at once, unless you repair with \
                     --lost-delays dead-letter"
                }
                (DelayLoss::DueTime, LostDelays::DeadLetter) => {
                    "their delays; the messages become dead letters that you can redrive"
                }
                (DelayLoss::Set, _) => {
                    "which parts have succeeded; the messages become dead letters that you can \
                     redrive"
                }
            };
            self.find(Finding {
                queue: Some(self.name_of(id)),
                what: format!("{what} ({count} in all)"),
                lost: Some(lost.to_owned()),
                ..Finding::default()
            });
        }
    }

    /// Returns the planned dead letters, each with the queue and the key of its delayed message.
    pub(super) fn dead_letters_of_delays(
        &self,
    ) -> io::Result<Vec<(QueueId, DelayedKey, MovedMessage)>> {
        let index = Index::of(&self.state);
        let wall = self.wall(self.state.clock());
        let mut dead_letters = Vec::new();
        for ((id, number), mut stored) in self.read_delayed()? {
            let queue = self.state.queue(id).expect("the plan has found the queue");
            let key = index.delayed(id, number).expect("the plan has found the message");
            let message = queue.delayed().get(key).expect("the index lists it");

            let lost = match self.delay_losses[&(id, number)] {
                DelayLoss::DueTime => "the due time of this message was lost",
                DelayLoss::Set => "it is unknown whether this message still waits for fan-in parts",
            };
            let cause = Cause {
                reason: Reason::Damaged.word(),
                error: &format!("{lost}{PAYLOAD_IS_INTACT}"),
                stack: "",
                queue: &queue.name,
                seq: None,
                group: None,
                attempts: 0,
                first_at: wall,
                now: wall,
            };
            let added = u32::try_from(cause.append(&mut stored)).expect("headers are short");
            let head = ItemHead {
                size: message.size.saturating_add(added),
                properties: message.properties.of_dead_letter(),
                due: 0,
                dedup: None,
            };
            dead_letters.push((id, key, MovedMessage { head, stored, uniqueness: None }));
        }
        Ok(dead_letters)
    }

    /// Reads the stored forms of the planned messages from the store and the journal.
    fn read_delayed(&self) -> io::Result<BTreeMap<(QueueId, u64), Vec<u8>>> {
        let mut messages = BTreeMap::new();
        if self.delay_losses.is_empty() {
            return Ok(messages);
        }
        let is_planned = |(queue, space), number| {
            space == Space::Delayed && self.delay_losses.contains_key(&(queue, number))
        };

        self.store.read(&mut |piece| {
            if let Piece::Message(key, bytes) = piece
                && is_planned(numbering(key), key.number)
            {
                messages.insert((QueueId(key.queue), key.number), bytes.to_vec());
            }
        })?;
        for (at @ (queue, _), number, location) in self.locations.all() {
            if let Some(journal) = self.journal.as_ref().filter(|_| is_planned(at, number)) {
                let mut bytes = vec![0; location.len as usize];
                let position = Position { segment: location.segment, offset: location.offset };
                journal.read_into(position, &mut bytes).map_err(io::Error::other)?;
                messages.insert((queue, number), bytes);
            }
        }
        Ok(messages)
    }

    /// Records delayed messages that may have lost their sets.
    pub(super) fn suspect_sets(&mut self, messages: BTreeSet<(QueueId, u64)>) {
        self.delay_losses.extend(messages.into_iter().map(|message| (message, DelayLoss::Set)));
    }
}
