//! Creates queues on first use. All new queues of a turn go into one batch, and the commands that
//! need them wait for its commit. So a client that publishes to a thousand new queues costs one
//! more sync, not a thousand.
//!
//! Commands that need a new group wait in the same way. See `delivery/new_groups.rs`.

use qwerq_core::Body;
use qwerq_core::options::SchemaMode;
use qwerq_proto::{ErrorCode, name, wire};

use crate::policies::contract_required;
use crate::session::Operation;
use crate::shard::context::RequestContext;
use crate::shard::delivery::new_groups::Missing;
use crate::shard::lookup::check_name;
use crate::shard::waiting::Reason;
use crate::shard::{Command, Fault, Shard};

impl Shard {
    /// Checks whether a first publish or consume may create this queue.
    pub(in crate::shard) fn may_create(&self, queue: &str) -> Result<(), wire::Error> {
        check_name("queue", queue)?;
        if name::is_dlq(queue) {
            return Err(ErrorCode::QueueNotFound
                .with(format!("there is no queue `{queue}`; it appears with the first dead letter"))
                .detail("queue", queue));
        }

        if !self.deps.config.auto_create {
            return Err(ErrorCode::QueueNotFound
                .with(format!(
                    "there is no queue `{queue}`, and the broker does not create queues by itself \
                     (--auto-create false); create it first, for example with `qwer-q apply`"
                ))
                .detail("queue", queue));
        }

        // Strict mode requires a contract first, and registering it creates the queue.
        match self.deps.policies.mode(queue) {
            SchemaMode::Strict => Err(contract_required(queue)),
            SchemaMode::Permissive => Ok(()),
        }
    }

    /// Like [`Shard::may_create`], for a request that is typed if it names a contract. Such a
    /// request creates no queue, because the queue would lack the contract, mode and groups that
    /// the program expects.
    pub(in crate::shard) fn may_create_for(
        &self,
        queue: &str,
        is_typed: bool,
    ) -> Result<(), wire::Error> {
        if !is_typed {
            return self.may_create(queue);
        }
        let needs_contract = |error: wire::Error| error.detail("needs_contract", "true");
        self.may_create(queue).map_err(needs_contract)?;
        let text = format!(
            "there is no queue `{queue}`, and a typed client does not create one; declare it in \
             qwerq.toml, and run `qwer-q apply`"
        );
        Err(needs_contract(ErrorCode::QueueNotFound.with(text).detail("queue", queue)))
    }

    /// Adds a new queue to the batch, and makes the command that needs it wait for the commit.
    pub(in crate::shard) fn wait_for_queue(
        &mut self,
        command: Command,
        name: &str,
        body: Body,
    ) -> Result<(), Fault> {
        let context = RequestContext::of(&command);
        self.push_queue(&command, name.to_owned(), body);
        self.leader.waiting.push(Reason::Creation, context, command);
        Ok(())
    }

    /// Adds the entry that creates a queue, unless the batch already has one for that name.
    fn push_queue(&mut self, command: &Command, name: String, mut body: Body) {
        let before = u32::try_from(self.leader.waiting.new_queues.len()).expect("a batch is small");
        if self.leader.waiting.new_queues.insert(name) {
            // Each entry names its queue's id, so that the other queues keep their ids if the
            // journal loses one entry.
            if let Body::QueueCreated { queue, .. } = &mut body {
                queue.0 += before;
            }
            self.audit_log(RequestContext::of(command)).push_change(body);
            if let Command::Operation(requester, operation) = command
                && let Operation::QueueCreate(create) = &**operation
            {
                self.note_setup(requester.session, create);
            }
        }
    }

    /// Adds the queue that a waiting command will create to the batch, if there is one.
    pub(in crate::shard) fn create_queue_for(&mut self, command: &Command) {
        let with_defaults = |name: &str| {
            (name.to_owned(), self.state.create_queue(name, self.view().queue_defaults()))
        };
        let wanted = match command {
            Command::Publish(publish) if matches!(self.publish_target(publish), Ok(None)) => {
                Some(with_defaults(&publish.publish.queue))
            }
            _ if let Some(Missing::Queue(name)) = self.missing_target(command) => {
                Some(with_defaults(name))
            }
            Command::Operation(_, operation)
                if let Operation::QueueCreate(create) = &**operation =>
            {
                self.planner()
                    .plan_create(create)
                    .ok()
                    .flatten()
                    .map(|body| (create.name.clone(), body))
            }
            _ => None,
        };
        if let Some((name, body)) = wanted {
            self.push_queue(command, name, body);
        }
    }

    /// Runs the commands that waited for a new queue or group, once the batch is committed.
    pub(in crate::shard) fn serve_new_queues(&mut self) -> Result<(), Fault> {
        // Repeat, because a command that deletes a queue may precede one that needs it again.
        while self.leader.waiting.has(Reason::Creation) {
            self.leader.waiting.new_queues.clear();
            let mut waiting = self.leader.waiting.take(Reason::Creation).into_iter();
            while !waiting.as_slice().is_empty() {
                let prepared = self.create_groups(waiting.as_mut_slice())?;
                waiting
                    .by_ref()
                    .take(prepared.max(1))
                    .try_for_each(|queued| self.handle_again(queued))?;
            }
            self.commit()?;
        }
        Ok(())
    }
}

/// Returns the error for a typed publish to a placeholder. Clients treat it like a missing queue.
#[cold]
pub(super) fn not_declared(queue: &str) -> wire::Error {
    let text = format!(
        "queue `{queue}` has only the groups of its consumers, and is not declared yet; run \
         `qwer-q apply` in the repository that has its contract"
    );
    ErrorCode::QueueNotFound.with(text).detail("queue", queue).detail("needs_contract", "true")
}
