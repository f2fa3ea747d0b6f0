//! Creates queues on first use. All new queues of a turn go into one batch, and the commands that need them wait for its commit. So a
//! client that publishes to a thousand new queues costs one more sync, not a thousand.
//!
//! Later commands of the same connection wait, too, so that they keep their order.

use qwerq_core::options::SchemaMode;
use qwerq_core::{Body, SessionId};
use qwerq_proto::{ErrorCode, name, wire};
use rustc_hash::FxHashSet;

use crate::policies::contract_required;
use crate::session::Operation;
use crate::shard::admin::audit::RECORD_BYTES_MAX;
use crate::shard::admin::queues::check_format;
use crate::shard::lookup::check_name;
use crate::shard::{Command, Fault, Shard};

/// Bytes that the entry of a new queue takes at most in the batch, its name and its options, with the record of who makes it.
const ENTRY_BYTES: usize = (1 << 10) + RECORD_BYTES_MAX;

/// Commands that wait for queues of this turn's batch.
#[derive(Default)]
pub(in crate::shard) struct NewQueues {
    waiting: Vec<Command>,
    /// Whose commands wait.
    sessions: FxHashSet<SessionId>,
    /// Names of queues that are in the batch.
    made: FxHashSet<String>,
}

impl NewQueues {
    /// Whether nobody waits for a queue.
    pub(in crate::shard) fn are_none(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Whether commands of a connection wait.
    pub(in crate::shard) fn has(&self, session: SessionId) -> bool {
        self.sessions.contains(&session)
    }
}

impl Shard {
    /// Whether a first publish or consume may create this queue.
    pub(in crate::shard) fn may_create(&self, queue: &str) -> Result<(), wire::Error> {
        check_name("queue", queue)?;
        if name::is_dlq(queue) {
            return Err(ErrorCode::QueueNotFound
                .with(format!("there is no queue `{queue}`; it appears with the first dead letter"))
                .detail("queue", queue));
        }
        if !self.parts.config.auto_create {
            return Err(ErrorCode::QueueNotFound
                .with(format!(
                    "there is no queue `{queue}`, and the broker does not create queues by itself (--auto-create false); create it first"
                ))
                .detail("queue", queue));
        }
        check_format(&self.parts, &self.parts.config.queue_defaults)?;
        // Strict mode wants a contract first, and registering it makes the queue.
        match self.parts.policies.mode(queue) {
            SchemaMode::Strict => Err(contract_required(queue)),
            SchemaMode::Permissive => Ok(()),
        }
    }

    /// Puts a queue into the batch, and the command that wants it on the list.
    pub(in crate::shard) fn wait_for_queue(&mut self, command: Command, name: &str, mut body: Body) -> Result<(), Fault> {
        let before = u32::try_from(self.new_queues.made.len()).expect("a batch is small");
        if self.new_queues.made.insert(name.to_owned()) {
            // Each entry names its queue's id, so that a journal that has lost one entry still gives the others the right ids.
            if let Body::QueueCreated { queue, .. } = &mut body {
                queue.0 += before;
            }
            self.make_room(ENTRY_BYTES)?;
            self.admin().push_change(body);
        }
        self.new_queues.sessions.extend(command.session());
        self.new_queues.waiting.push(command);
        Ok(())
    }

    /// Takes a command whose connection has others that wait for their queues. Gives back any other command.
    pub(in crate::shard) fn wait_behind(&mut self, command: Command) -> Result<Option<Command>, Fault> {
        if self.new_queues.waiting.is_empty() || command.session().is_none_or(|session| !self.new_queues.sessions.contains(&session)) {
            return Ok(Some(command));
        }
        let wanted = match &command {
            Command::Publish(publish) if matches!(self.publish_target(publish), Ok(None)) => {
                let name = publish.publish.queue.clone();
                Some((self.state.create_queue(&name, self.parts.config.queue_defaults.clone()), name))
            }
            Command::Operation(_, operation) => match &**operation {
                Operation::QueueCreate(create) => self.admin().plan_create(create).ok().flatten().map(|body| (body, create.name.clone())),
                _ => None,
            },
            _ => None,
        };
        match wanted {
            Some((body, name)) => self.wait_for_queue(command, &name, body)?,
            None => self.new_queues.waiting.push(command),
        }
        Ok(None)
    }

    /// Goes on with what waited, now that the batch with the queues is committed.
    pub(in crate::shard) fn serve_new_queues(&mut self) -> Result<(), Fault> {
        // A command that deletes a queue may stand before one that wants it again.
        while !self.new_queues.waiting.is_empty() {
            for command in std::mem::take(&mut self.new_queues).waiting {
                self.handle(command)?;
            }
            self.commit()?;
        }
        Ok(())
    }
}
