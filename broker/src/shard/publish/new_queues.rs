//! Creates queues on first use. All new queues of a turn go into one batch, and the commands that need them wait for its commit. So a
//! client that publishes to a thousand new queues costs one more sync, not a thousand.
//!
//! Later commands of the same connection wait, too, so that they keep their order. Commands that need a new group wait in the same
//! way; read on in `delivery/new_groups.rs`.

use qwerq_core::options::SchemaMode;
use qwerq_core::{Body, SessionId};
use qwerq_proto::{ErrorCode, name, wire};
use rustc_hash::FxHashSet;

use crate::policies::contract_required;
use crate::session::Operation;
use crate::shard::delivery::new_groups::Missing;
use crate::shard::format::check_options;
use crate::shard::lookup::check_name;
use crate::shard::{Command, Fault, Shard};

/// Commands that wait for queues of this turn's batch, or for new groups.
#[derive(Default)]
pub(in crate::shard) struct NewQueues {
    waiting: Vec<Command>,
    /// Whose commands wait.
    sessions: FxHashSet<SessionId>,
    /// Names of queues that are in the batch.
    made: FxHashSet<String>,
    /// The command that the shard carries out has just created its group.
    pub(in crate::shard) has_made_group: bool,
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
        check_options(&self.parts, &self.state, &self.parts.config.queue_defaults)?;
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
            self.admin().push_change(body);
        }
        self.new_queues.sessions.extend(command.session());
        self.new_queues.waiting.push(command);
        Ok(())
    }

    /// Takes a consumer's command that needs a new queue or group, and any command whose connection has others that wait. Gives back any other command.
    pub(in crate::shard) fn wait_behind(&mut self, command: Command) -> Result<Option<Command>, Fault> {
        let missing = self.missing(&command);
        if missing.is_none() && (self.new_queues.are_none() || command.session().is_none_or(|session| !self.new_queues.has(session))) {
            return Ok(Some(command));
        }
        let with_defaults = |name: &str| (self.state.create_queue(name, self.parts.config.queue_defaults.clone()), name.to_owned());
        let wanted = match &command {
            Command::Publish(publish) if matches!(self.publish_target(publish), Ok(None)) => Some(with_defaults(&publish.publish.queue)),
            _ if let Some(Missing::Queue(name)) = missing => Some(with_defaults(name)),
            Command::Operation(_, operation) => match &**operation {
                Operation::QueueCreate(create) => self.admin().plan_create(create).ok().flatten().map(|body| (body, create.name.clone())),
                _ => None,
            },
            _ => None,
        };
        match wanted {
            Some((body, name)) => self.wait_for_queue(command, &name, body)?,
            None => {
                self.new_queues.sessions.extend(command.session());
                self.new_queues.waiting.push(command);
            }
        }
        Ok(None)
    }

    /// Goes on with what waited, now that the batch with the queues is committed.
    pub(in crate::shard) fn serve_new_queues(&mut self) -> Result<(), Fault> {
        // A command that deletes a queue may stand before one that wants it again.
        while !self.new_queues.waiting.is_empty() {
            let mut waiting = std::mem::take(&mut self.new_queues).waiting.into_iter();
            while !waiting.as_slice().is_empty() {
                let creators = self.create_groups(waiting.as_slice())?;
                for (at, command) in waiting.by_ref().take(creators.len().max(1)).enumerate() {
                    self.new_queues.has_made_group = creators.get(at) == Some(&true);
                    self.handle(command)?;
                }
                self.new_queues.has_made_group = false;
            }
            self.commit()?;
        }
        Ok(())
    }
}
