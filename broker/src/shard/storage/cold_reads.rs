//! FETCH, PEEK and CONSUME answer with the messages that there are. If these are not in the system's file cache, the request waits until
//! the prefetch has read them, so the shard does not wait for the disk.
//!
//! Later commands of the same connection wait, too, so that they keep their order. Which messages a request gets is only estimated here:
//! the shard reads the others by itself. Read on in `prefetch.rs`.

use std::collections::BTreeMap;

use qwerq_core::{Queue, QueueId, Seq, SessionId};
use qwerq_proto::name::DEFAULT_GROUP;
use qwerq_proto::wire::Role;

use crate::limits::LISTED_MAX;
use crate::session::Operation;
use crate::shard::delivery::consume::bounds;
use crate::shard::lookup::start_of;
use crate::shard::{Command, Fault, Shard};

/// Messages that a request waits for at most.
const MESSAGES_MAX: usize = 4_096;

/// The connections that wait.
#[derive(Default)]
pub(in crate::shard) struct ColdReads(BTreeMap<SessionId, Waiting>);

struct Waiting {
    /// Whose messages are being read.
    queue: QueueId,
    /// The request has created its group.
    has_made_group: bool,
    /// The request, and what followed it.
    commands: Vec<Command>,
}

impl ColdReads {
    pub(in crate::shard) fn has(&self, session: SessionId) -> bool {
        self.0.contains_key(&session)
    }

    /// Takes a command whose connection waits. Gives back any other command.
    pub(in crate::shard) fn wait_behind(&mut self, command: Command) -> Option<Command> {
        let Some(waiting) = command.session().and_then(|session| self.0.get_mut(&session)) else { return Some(command) };
        waiting.commands.push(command);
        None
    }

    /// Forgets all commands, whose connections have ended.
    pub(in crate::shard) fn clear(&mut self) {
        self.0.clear();
    }
}

impl Shard {
    /// Takes a request whose messages must be read from the disk first. Gives back any other command.
    pub(in crate::shard) fn wait_for_disk(&mut self, command: Command) -> Option<Command> {
        let Some((queue, session)) = self.prefetch_for(&command).zip(command.session()) else { return Some(command) };
        self.cold_reads.0.insert(session, Waiting { queue, has_made_group: self.new_queues.has_made_group, commands: vec![command] });
        None
    }

    /// Goes on with the connections that waited for messages of a queue. Those whose messages are still being read wait again.
    pub(in crate::shard) fn resume_cold_reads(&mut self, queue: QueueId) -> Result<(), Fault> {
        for (_, waiting) in self.cold_reads.0.extract_if(.., |_, waiting| waiting.queue == queue).collect::<Vec<_>>() {
            self.new_queues.has_made_group = waiting.has_made_group;
            for command in waiting.commands {
                self.handle(command)?;
                self.new_queues.has_made_group = false;
            }
        }
        Ok(())
    }

    /// Asks for the messages that a command is about to read, and returns their queue. `None`: it need not wait.
    fn prefetch_for(&mut self, command: &Command) -> Option<QueueId> {
        let (name, group, start_at, count) = match command {
            Command::Fetch(_, fetch) | Command::Receive(_, fetch, _) => (&fetch.queue, &fetch.group, None, fetch.max),
            Command::Consume(_, consume) if consume.role() == Role::Consume => {
                (&consume.queue, &consume.group, consume.start_at.as_ref(), bounds(consume).messages)
            }
            Command::LargeReply(_, operation, _) => {
                let Operation::Peek(peek) = &**operation else { return None };
                let queue = self.state.queue_named(&peek.queue)?;
                let from = peek.start_at.as_ref().map_or(peek.from_seq, |start| start_of(queue, &self.clock, Some(start)));
                let seqs = stored_from(queue, from).take((peek.max as usize).clamp(1, LISTED_MAX));
                return (!self.payloads.are_ready(queue, seqs)).then_some(queue.id);
            }
            _ => return None,
        };
        let (queue, count) = (self.state.queue_named(name)?, (count as usize).clamp(1, MESSAGES_MAX));
        let are_ready = if group.is_empty() && self.is_stream(queue.id) {
            // A reader without a start begins at the end.
            let from = start_of(queue, &self.clock, Some(start_at?));
            self.payloads.are_ready(queue, stored_from(queue, from).take(count))
        } else {
            let group = queue.group(if group.is_empty() { DEFAULT_GROUP } else { group })?;
            self.payloads.are_ready(queue, self.dispatch.upcoming(queue, group).take(count))
        };
        (!are_ready).then_some(queue.id)
    }
}

fn stored_from(queue: &Queue, from: Seq) -> impl Iterator<Item = Seq> {
    std::iter::successors(queue.messages().next_at(from), |seq| queue.messages().next_at(seq + 1))
}
