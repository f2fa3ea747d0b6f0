//! Parks a FETCH, PEEK or CONSUME until its messages are prefetched into the page cache, so that
//! the shard does not block on the disk.
//!
//! The set of messages is an estimate; the shard reads any others synchronously. See `prefetch/`.

use qwerq_core::QueueId;
use qwerq_proto::name::DEFAULT_GROUP;
use qwerq_proto::wire::Role;

use crate::session::Operation;
use crate::shard::delivery::consume::bounds;
use crate::shard::lookup::{peeked, start_of, stored_from};
use crate::shard::{Command, Shard};

/// The maximum number of messages that a request waits for.
const MESSAGES_MAX: usize = 4_096;

impl Shard {
    /// Prefetches the messages that a command is about to read, and returns their queue. Returns
    /// `None` if the command need not wait.
    pub(in crate::shard) fn prefetch_for(&mut self, command: &Command) -> Option<QueueId> {
        let (name, group, start_at, count) = match command {
            Command::Fetch(_, fetch) | Command::Receive(_, fetch, _) => {
                (&fetch.queue, &fetch.group, None, fetch.max)
            }
            Command::Consume(_, consume) if consume.role() == Role::Consume => (
                &consume.queue,
                &consume.group,
                consume.start_at.as_ref(),
                bounds(consume).messages,
            ),
            Command::LargeReply(_, operation, _) => {
                let Operation::Peek(peek) = &**operation else { return None };
                let queue = self.state.queue_named(&peek.queue)?;
                let seqs = peeked(queue, &self.clock, peek).map(|(seq, _)| seq);
                return (!self.payloads.are_ready(queue, seqs)).then_some(queue.id);
            }
            _ => return None,
        };
        let queue = self.state.queue_named(name)?;
        let count = (count as usize).clamp(1, MESSAGES_MAX);
        let are_ready = if group.is_empty() && self.is_stream(queue.id) {
            // A reader without a start begins at the end.
            let from = start_of(queue, &self.clock, Some(start_at?));
            self.payloads.are_ready(queue, stored_from(queue, from, false).take(count))
        } else {
            let group = queue.group(if group.is_empty() { DEFAULT_GROUP } else { group })?;
            self.payloads.are_ready(queue, self.leader.dispatch.upcoming(queue, group).take(count))
        };
        (!are_ready).then_some(queue.id)
    }
}
