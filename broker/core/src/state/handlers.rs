//! Dead letter handlers (docs/adr/delivery/0082).
//!
//! A handler consumes *reports*, which are copies of dead letters. They are the messages of a hidden
//! [`Queue`] with one group, so leases, retries and storage treat them like any others. Requests
//! cannot find that queue by name, and it is never listed.
//!
//! The state has no payloads, so it only records which dead letters are unread. The leader copies
//! them with [`Origin::Reported`], and deletes the queue of a handler whose group is gone.

use std::collections::BTreeSet;
use std::ops::Range;

use qwerq_proto::name::HANDLER_SUFFIX;

use super::State;
use crate::entry::{Applied, Body, Origin};
use crate::group::Group;
use crate::ids::{GroupId, Millis, QueueId, Seq};
use crate::options::QueueOptions;
use crate::queue::Queue;
use crate::queue::handler::{Handler, Letters};

/// The indexes of all handlers. They are derived from the queues.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Handlers {
    /// Pairs of a source queue and a queue of reports.
    by_source: BTreeSet<(QueueId, QueueId)>,
    /// See [`State::handlers_with_work`].
    with_work: BTreeSet<QueueId>,
}

impl State {
    /// Returns the entry that registers the dead letter handler of a group.
    #[must_use]
    pub fn add_handler(&self, queue: QueueId, group: GroupId) -> Body {
        Body::HandlerAdded { queue, group, reports: QueueId(self.next_queue) }
    }

    /// Returns the handlers of a queue's groups, each with its queue of reports.
    pub fn handlers_of(&self, source: QueueId) -> impl Iterator<Item = (&Handler, &Queue)> {
        let listed = (source, QueueId(0))..=(source, QueueId(u32::MAX));
        self.handlers.by_source.range(listed).map(|(_, id)| self.handler_with_id(*id))
    }

    /// Returns the queue of reports of a group, if the group has a handler.
    #[must_use]
    pub fn reports(&self, source: QueueId, group: GroupId) -> Option<&Queue> {
        let found = self.handlers_of(source).find(|(handler, _)| handler.group == group);
        found.map(|(_, reports)| reports)
    }

    /// Returns the queue and group of a handler, or `None` if either was deleted.
    #[must_use]
    pub fn source_of(&self, handler: &Handler) -> Option<(&Queue, &Group)> {
        let queue = self.queue(handler.source)?;
        Some((queue, queue.groups.get(&handler.group)?))
    }

    /// Returns the handlers that have unread dead letters or have lost their group, each with its
    /// queue of reports.
    pub fn handlers_with_work(&self) -> impl Iterator<Item = (&Handler, &Queue)> {
        self.handlers.with_work.iter().map(|id| self.handler_with_id(*id))
    }

    /// Returns the queues of reports of all handlers.
    pub(super) fn all_reports(&self) -> impl Iterator<Item = &Queue> {
        self.handlers.by_source.iter().map(|(_, id)| &self.queues[id])
    }

    fn handler_with_id(&self, id: QueueId) -> (&Handler, &Queue) {
        let reports = &self.queues[&id];
        (reports.handler().expect("only queues of reports are listed"), reports)
    }

    fn has_work(&self, handler: &Handler) -> bool {
        handler.next_unread().is_some() || self.source_of(handler).is_none()
    }

    /// Registers the handler of a group, unless it has one. All stored dead letters are unread.
    pub(super) fn handler_added(
        &mut self,
        now: Millis,
        source: QueueId,
        group: GroupId,
        id: QueueId,
    ) -> Applied {
        let mut handler = Handler::new(source, group);
        let is_new = self.reports(source, group).is_none();
        let Some((queue, group)) = self.source_of(&handler).filter(|_| is_new) else {
            return Applied::Nothing;
        };

        let holders = [self.queue_named(&queue.dlq_name()), self.named_dead_letter_queue(queue)];
        for holder in holders.into_iter().flatten() {
            let letters = Letters { are_old: true, queue: holder.id };
            handler.add_unread(letters, holder.first_seq()..holder.next_seq);
        }

        // This name appears only in logs, traces and damage reports.
        let name = format!("{} (dead letter handler of {})", queue.name, group.name);
        let options =
            QueueOptions { max_messages: 0, max_bytes: 0, ..QueueOptions::for_dead_letters() };
        let id = QueueId(id.0.max(self.next_queue));
        self.next_queue = id.0 + 1;

        let mut reports = Queue::new(id, name.into(), options, now);
        reports.handler = Some(Box::new(handler));
        self.insert_queue(reports);
        self.handlers.by_source.insert((source, id));
        self.handler_changed(id);
        self.add_group_of_reports(id)
    }

    /// Creates the only group of a queue of reports, unless it exists.
    pub(super) fn add_group_of_reports(&mut self, id: QueueId) -> Applied {
        self.group_created(id, GroupId(self.next_group), HANDLER_SUFFIX.to_owned(), 0)
    }

    /// Marks the messages that have just arrived in `to` as unread, if they are dead letters.
    pub(super) fn note_unread(&mut self, origin: &Origin, to: QueueId, seqs: Range<Seq>) {
        let (source, group) = match *origin {
            Origin::Failed { queue, group, .. } => (queue, group),
            Origin::Invalid { queue, .. } | Origin::PartsFailed { queue, .. } => (queue, None),
            Origin::Due { .. }
            | Origin::Redriven { .. }
            | Origin::Scheduled(_)
            | Origin::Reported { .. } => return,
        };
        let concerned: Vec<QueueId> = self
            .handlers_of(source)
            .filter(|(handler, _)| group.is_none_or(|group| group == handler.group))
            .map(|(_, reports)| reports.id)
            .collect();

        for id in concerned {
            if let Some(handler) = self.handler_mut(id) {
                handler.add_unread(Letters { are_old: false, queue: to }, seqs.clone());
            }
            self.handler_changed(id);
        }
    }

    /// Marks the dead letters below `below` as read. Returns the indexes of those among `seqs` that
    /// were unread, so a repeated entry adds no report.
    pub(super) fn take_unread(
        &mut self,
        id: QueueId,
        letters: Letters,
        below: Seq,
        seqs: &[Seq],
    ) -> Vec<usize> {
        let Some(handler) = self.handler_mut(id) else { return Vec::new() };
        let read = handler.read_below(letters, below);
        self.handler_changed(id);
        (0..seqs.len()).filter(|at| read.contains(&seqs[*at])).collect()
    }

    fn handler_mut(&mut self, id: QueueId) -> Option<&mut Handler> {
        self.queues.get_mut(&id)?.handler.as_deref_mut()
    }

    /// Marks a handler's row as changed, and updates the index of handlers with work.
    fn handler_changed(&mut self, id: QueueId) {
        self.dirty.queues.insert(id);
        if self.has_work(self.handler_with_id(id).0) {
            self.handlers.with_work.insert(id);
        } else {
            self.handlers.with_work.remove(&id);
        }
    }

    /// Updates the handlers of a queue after it or one of its groups was deleted.
    pub(super) fn review_handlers_of(&mut self, source: QueueId) {
        let ids: Vec<QueueId> = self.handlers_of(source).map(|(_, reports)| reports.id).collect();
        for id in ids {
            self.handler_changed(id);
        }
    }

    /// Updates the indexes after a queue of any kind was deleted.
    pub(super) fn unlist_handlers(&mut self, deleted: &Queue) {
        if let Some(handler) = deleted.handler() {
            self.handlers.by_source.remove(&(handler.source, deleted.id));
            self.handlers.with_work.remove(&deleted.id);
        }
        self.review_handlers_of(deleted.id);
    }

    /// Rebuilds the indexes after loading.
    pub(crate) fn list_handlers(&mut self) {
        self.handlers = self.all_handlers();
    }

    /// Computes the indexes from all queues.
    pub(super) fn all_handlers(&self) -> Handlers {
        let all = || self.queues.values().filter_map(|queue| Some((queue.handler()?, queue.id)));
        let with_work = all().filter(|(handler, _)| self.has_work(handler));
        Handlers {
            by_source: all().map(|(handler, id)| (handler.source, id)).collect(),
            with_work: with_work.map(|(_, id)| id).collect(),
        }
    }
}
