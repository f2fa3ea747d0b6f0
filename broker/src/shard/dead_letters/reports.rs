//! Copies dead letters into the queues of their handlers (docs/adr/delivery/0082).
//!
//! A new dead letter is copied by the commit that creates it, before a client can see or remove it.
//! A timer copies the letters that are older than their handler, one step per turn. The core's
//! `state/handlers.rs` tracks the progress, and `delivery/handlers.rs` registers handlers.

use qwerq_core::entry::{ItemHead, MESSAGES_PER_ENTRY_MAX, Origin};
use qwerq_core::stored::Fields;
use qwerq_core::{Body, Group, Handler, Properties, Queue, QueueId};
use qwerq_storage::store::Write;

use crate::dead_letter::{GROUP, SOURCE_QUEUE};
use crate::limits::MOVED_BYTES;
use crate::replay::MovedMessage;
use crate::shard::{Fault, Shard};

/// Old dead letters are not copied while a handler has this many reports, or bytes of them. So a
/// new handler does not double the size of a large dead letter queue.
const BACKLOG_MAX: u64 = 100_000;
const BACKLOG_BYTES_MAX: u64 = 64 << 20;

/// The work that a handler needs next.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Work {
    /// Its group was deleted.
    Delete,
    CopyNew,
    CopyOld,
}

impl Shard {
    /// Whether [`Shard::serve_handlers`] has anything to do.
    pub(in crate::shard) fn has_handler_work(&self) -> bool {
        self.handler_work().next().is_some()
    }

    /// Deletes the handlers whose group is gone, and copies one step of old dead letters. Also
    /// copies the new ones that a crash or a full disk has left unread.
    pub(in crate::shard) fn serve_handlers(&mut self) -> Result<(), Fault> {
        if !self.has_handler_work() {
            return Ok(());
        }
        self.commit()?;

        if let Some(id) = self.first_handler_to(Work::CopyOld) {
            self.copy_letters(id)?;
        }
        let orphans: Vec<QueueId> = self
            .handler_work()
            .filter(|(_, work)| *work == Work::Delete)
            .map(|(id, _)| id)
            .collect();
        for queue in orphans {
            self.log.push(self.clock.now(), Body::QueueDeleted { queue });
            self.activities.forget(queue);
        }

        self.commit()?;
        self.end_subscriptions();
        // The turn must deliver the reports instead of waiting for a command.
        self.leader.frames.has_more = true;
        Ok(())
    }

    /// Copies all new dead letters, and applies the copies. The batch must be empty.
    pub(in crate::shard) fn report_new_dead_letters(&mut self) -> Result<(), Fault> {
        // A damaged letter must be dealt with first, which the next commit does.
        while self.first_handler_to(Work::CopyNew).is_some()
            && self.payloads.damages.is_empty()
            && !self.is_follower()
        {
            let new = self.handler_work().filter(|(_, work)| *work == Work::CopyNew);
            for id in new.map(|(id, _)| id).collect::<Vec<_>>() {
                if self.has_room_for(Write::Move) {
                    self.copy_letters(id)?;
                }
            }
            self.write()?;
        }
        Ok(())
    }

    fn first_handler_to(&self, wanted: Work) -> Option<QueueId> {
        self.handler_work().find(|(_, work)| *work == wanted).map(|(id, _)| id)
    }

    /// Returns the work that can be done now, by queue of reports.
    fn handler_work(&self) -> impl Iterator<Item = (QueueId, Work)> {
        let handlers = self.state.handlers_with_work();
        handlers
            .filter_map(|(handler, reports)| Some((reports.id, self.work_of(handler, reports)?)))
    }

    fn work_of(&self, handler: &Handler, reports: &Queue) -> Option<Work> {
        if self.state.source_of(handler).is_none() {
            return Some(Work::Delete);
        }
        let (letters, _) = handler.next_unread()?;
        if !letters.are_old {
            // Moves stop later than dead letters, so a letter that was written can be copied too.
            return self.has_room_for(Write::Move).then_some(Work::CopyNew);
        }

        let backlog = reports.messages();
        let is_small = backlog.count() < BACKLOG_MAX && backlog.bytes() < BACKLOG_BYTES_MAX;
        (is_small && self.has_room_for(Write::Publish)).then_some(Work::CopyOld)
    }

    /// Adds one entry to the batch, with the reports of a handler's next unread dead letters.
    fn copy_letters(&mut self, id: QueueId) -> Result<(), Fault> {
        let state = &self.state;
        let Some(handler) = state.queue(id).and_then(Queue::handler) else { return Ok(()) };
        let (Some((source, group)), Some((letters, unread))) =
            (state.source_of(handler), handler.next_unread())
        else {
            return Ok(());
        };
        let holder = state.queue(letters.queue).map(Queue::messages);
        let next_at = |from| {
            let messages = holder?;
            let seq = messages.next_at(from).filter(|seq| *seq < unread.end)?;
            Some((seq, messages.get(seq)?.size))
        };

        let mut below = unread.start;
        let mut read_bytes = 0;
        let mut seqs = Vec::new();
        let mut reports = Vec::new();
        for _ in 0..MESSAGES_PER_ENTRY_MAX {
            let Some((seq, size)) = next_at(below) else {
                below = unread.end;
                break;
            };
            // A damaged letter stays unread, because another node may have an intact copy.
            let Some(stored) = self.payloads.with(letters.queue, seq, <[u8]>::to_vec)? else {
                break;
            };
            below = seq + 1;
            read_bytes += stored.len();

            let matches_filter = |payload: &[u8]| {
                self.leader.filters.groups.takes(&self.deps, state, source, group, payload)
            };
            if is_letter_of(Fields::of(&stored), source, group, matches_filter) {
                // Without a key or a lane, a report that keeps failing blocks no other.
                let head = ItemHead { size, properties: Properties::PLAIN, due: 0, dedup: None };
                seqs.push(seq);
                reports.push(MovedMessage { head, stored, uniqueness: None });
            }
            if read_bytes >= MOVED_BYTES {
                break;
            }
        }

        self.make_room(read_bytes)?;
        let origin = Origin::Reported { to: id, letters, below, seqs };
        self.log.push_moved(self.clock.now(), origin, reports);
        Ok(())
    }
}

/// Whether a dead letter concerns a group. One that names no group concerns every group that would
/// have received its message.
fn is_letter_of(
    letter: Fields<'_>,
    source: &Queue,
    group: &Group,
    matches_filter: impl FnOnce(&[u8]) -> bool,
) -> bool {
    if letter.header(SOURCE_QUEUE) != Some(&*source.name) {
        return false;
    }
    if let Some(name) = letter.header(GROUP) {
        return name == group.name;
    }
    let (payload, is_accepted) = letter.payload();
    group.filter().is_none() || !is_accepted || matches_filter(payload)
}
