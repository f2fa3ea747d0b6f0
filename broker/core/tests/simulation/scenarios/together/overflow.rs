//! Limits the dead letter queues and fills the disk, and checks the messages that are held back.
//! The ledger checks that none of them is lost.

use qwerq_core::dispatch::{DeadLetter, Reason};
use qwerq_core::entry::Origin;
use qwerq_core::options::OnFull;
use qwerq_core::{Applied, Body, Format, QueueOptions, Seq};

use super::ledger::stored;
use super::{WORK, World};
use crate::harness::Scenario;

impl World {
    /// Changes how much room unmatched messages have, or passes the gate of a cluster.
    pub(super) fn change_room(&mut self) {
        self.commit();
        match self.dice.below(4) {
            0 => self.commit_alone(Body::FormatRaised { format: Format::NEWEST }),
            1 => self.is_nearly_full = !self.is_nearly_full,
            _ => {
                let max_messages = self.any(&[0, 1, 1, 3]);
                self.limit_dead_letters(max_messages);
            }
        }
    }

    /// Sets the limit of the queue that gets the dead letters of `work`, if it exists.
    pub(super) fn limit_dead_letters(&mut self, max_messages: u64) {
        if let Some(target) = self.state.dead_letter_queue(self.queue(WORK)) {
            let options = QueueOptions { max_messages, ..target.options.clone() };
            self.commit_alone(Body::QueueUpdated { queue: target.id, options });
        }
    }

    fn has_room_for_unmatched(&self) -> bool {
        let target = self.state.dead_letter_queue(self.queue(WORK));
        let is_over = target.is_some_and(|target| {
            target.options.on_full != OnFull::DropOldest && target.is_over_limits()
        });
        self.has_room && !self.is_nearly_full && !is_over
    }

    pub(super) fn held_back(&self) -> Vec<Seq> {
        let Some(work) = self.state.queue(WORK) else { return Vec::new() };
        stored(work).map(|(seq, _)| seq).filter(|seq| work.is_held_back(*seq)).collect()
    }

    /// Checks a dead letter that dispatch has proposed.
    pub(super) fn check_room_for(&self, dead_letter: &DeadLetter) {
        let may_wait = dead_letter.reason == Reason::Unmatched
            && dead_letter.group.is_none()
            && self.state.format() == Format::NEWEST;
        assert!(!may_wait || self.has_room_for_unmatched(), "{dead_letter:?} has no room");
    }

    /// Checks an applied entry. `before` are the messages that were held back until then.
    pub(super) fn check_held_back(&mut self, before: &[Seq], applied: &Applied) {
        let after = self.held_back();
        assert!(
            after.is_empty() || self.state.format() == Format::NEWEST,
            "the last release cannot read which messages are held back"
        );
        self.ledger.note("an unmatched message is held back", after.len() > before.len());

        let has_left = before.iter().any(|seq| !after.contains(seq));
        match applied {
            Applied::Moved { origin: Origin::Failed { group: None, .. }, .. } => {
                self.ledger.note("a held-back message becomes a dead letter", has_left)
            }
            Applied::FilterSet(..) => self.ledger.note("a held-back message is reopened", has_left),
            Applied::Removed { .. } | Applied::Floored { .. } => {}
            _ => assert!(!has_left, "{applied:?} ends the wait of one of {before:?}"),
        }
    }

    /// Checks that no message is held back without a reason, when the shard has no work left.
    pub(super) fn check_nothing_waits_with_room(&self) {
        let held_back = self.held_back();
        assert!(held_back.is_empty() || !self.has_room_for_unmatched(), "{held_back:?} have room");
    }
}
