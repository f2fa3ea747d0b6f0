//! The copies that a redrive for one group appends to a stream: their headers, the warning that
//! others read them, and the search for them when a stream gets `redrive_scope = group`.
//!
//! The core's `queue/redrive_copies.rs` hides them.

use std::ops::Range;

use qwerq_core::entry::{MESSAGES_PER_ENTRY_MAX, Settle};
use qwerq_core::options::Mode;
use qwerq_core::stored::Fields;
use qwerq_core::{Body, GroupId, Queue, QueueId, Seq, SessionId};
use qwerq_proto::{Opcode, wire};

use super::redrive::header;
use crate::dead_letter::{GROUP, REDRIVE_GROUP, REDRIVE_OFFSET, SOURCE_SEQ};
use crate::session::Requester;
use crate::shard::connections::reply::{self, Handled, deferred};
use crate::shard::jobs::budget::Meter;
use crate::shard::jobs::{Job, Remainder};
use crate::shard::{Fault, Shard};

/// An upper bound for the size of an entry that lists positions.
const ENTRY_BYTES_MAX: usize = 64 + 10 * MESSAGES_PER_ENTRY_MAX;

/// Returns the headers that mark the copy of a dead letter. There are none unless it goes to one
/// group of a stream.
pub(super) fn marks<'a>(
    queue: &Queue,
    only: Option<GroupId>,
    dead_letter: &'a wire::Delivered,
) -> Vec<(&'a str, &'a str)> {
    let mut marks = Vec::new();
    if queue.options.mode != Mode::Stream || only.is_none() {
        return marks;
    }
    if let Some(group) = header(dead_letter, GROUP) {
        marks.push((REDRIVE_GROUP, group));
    }
    // The copy of a copy names the first original.
    if let Some(offset) = header(dead_letter, REDRIVE_OFFSET).or(header(dead_letter, SOURCE_SEQ)) {
        marks.push((REDRIVE_OFFSET, offset));
    }
    marks
}

/// Returns the warning for a redrive to one group of `queue`, if others will read the copies too.
pub(super) fn warning(queue: &Queue) -> Option<String> {
    if queue.options.mode != Mode::Stream || queue.hides_copies() {
        return None;
    }
    Some(format!(
        "the redrive appended copies to the stream {0}, so readers without a group, new groups and \
         replays see those messages twice; to hide the copies from them, set `redrive_scope = \
         \"group\"` in qwerq.toml, or run `qwer-q queue update {0} --redrive-scope group`",
        queue.name
    ))
}

impl Shard {
    /// Completes a QUEUE_UPDATE whose reply is `info`. If it has set `redrive_scope = group`, the
    /// reply waits until the copies of earlier redrives are hidden.
    pub(in crate::shard) fn hide_earlier_copies(
        &mut self,
        requester: Requester,
        update: &wire::QueueUpdate,
        info: wire::QueueInfo,
    ) -> Handled<wire::QueueInfo> {
        let sets_scope = update.options.as_ref().is_some_and(|it| it.redrive_scope.is_some());
        let queue = self.state.queue_named(&update.name);
        let Some(queue) = queue.filter(|queue| sets_scope && queue.hides_copies()) else {
            return Ok(info);
        };

        let search = CopySearch { requester, info, queue: queue.id, unread: 0..queue.next_seq() };
        // The job belongs to no session, so that it finishes even if its client stops waiting.
        deferred(self.start_job(SessionId(0), Box::new(search)))
    }

    /// Hides copies, each given with the name of its group, and settles them for the other groups.
    fn hide_copies(&mut self, queue: QueueId, copies: &[(Seq, String)]) -> Result<(), Fault> {
        let Some(stream) = self.state.queue(queue).filter(|_| !copies.is_empty()) else {
            return Ok(());
        };
        let mut bodies = Vec::new();
        for group in stream.groups().values() {
            let foreign =
                copies.iter().filter(|(seq, name)| *name != group.name && !group.is_settled(*seq));
            let seqs: Vec<_> = foreign.map(|(seq, _)| *seq).collect();
            if !seqs.is_empty() {
                bodies.push(Body::FilteredOut(Settle { queue, group: group.id, seqs }));
            }
        }
        bodies
            .push(Body::CopiesHidden { queue, seqs: copies.iter().map(|(seq, _)| *seq).collect() });

        for body in bodies {
            self.make_room(ENTRY_BYTES_MAX)?;
            self.log.push(self.clock.now(), body);
        }
        Ok(())
    }
}

/// Reads a stream to find the copies that only their headers mark.
struct CopySearch {
    requester: Requester,
    info: wire::QueueInfo,
    queue: QueueId,
    unread: Range<Seq>,
}

impl CopySearch {
    /// Takes the next position to read. There is none once the stream or its option is gone.
    fn next_seq(&mut self, shard: &Shard) -> Option<Seq> {
        let stream = shard.state.queue(self.queue).filter(|queue| queue.hides_copies())?;
        let seq = stream.next_in_history(self.unread.start).filter(|seq| *seq < self.unread.end)?;
        self.unread.start = seq + 1;
        Some(seq)
    }
}

impl Job for CopySearch {
    fn step(mut self: Box<Self>, shard: &mut Shard, meter: &mut Meter) -> Result<Remainder, Fault> {
        let mut copies = Vec::new();
        while let Some(seq) = self.next_seq(shard) {
            shard.payloads.with(self.queue, seq, |stored| {
                meter.count(stored.len());
                if let Some(group) = Fields::of(stored).header(REDRIVE_GROUP) {
                    copies.push((seq, group.to_owned()));
                }
            })?;
            if meter.should_yield() || copies.len() == MESSAGES_PER_ENTRY_MAX {
                shard.hide_copies(self.queue, &copies)?;
                return Ok(Some(self));
            }
        }

        shard.hide_copies(self.queue, &copies)?;
        let reply = reply::frame(self.requester, Opcode::QueueInfoResponse, &self.info);
        shard.leader.replies.push(reply);
        Ok(None)
    }
}
