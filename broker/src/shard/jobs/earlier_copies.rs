//! Hides the marked copies of earlier redrives when a stream gets `redrive_scope = group` again.
//! Removing the option, as a rollback requires, discards their index.

use std::ops::Range;

use qwerq_core::entry::{MESSAGES_PER_ENTRY_MAX, Settle};
use qwerq_core::stored::Fields;
use qwerq_core::{Body, QueueId, Seq, SessionId};
use qwerq_proto::{Opcode, wire};

use super::budget::Meter;
use super::{Job, Remainder};
use crate::dead_letter::REDRIVE_GROUP;
use crate::session::Requester;
use crate::shard::connections::reply::{self, Handled, deferred};
use crate::shard::{Fault, Shard};

/// An upper bound for the size of an entry that lists positions.
const ENTRY_BYTES_MAX: usize = 64 + 10 * MESSAGES_PER_ENTRY_MAX;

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
