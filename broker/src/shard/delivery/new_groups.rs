//! Creates the groups that CONSUME, FETCH and GROUP_CREATE name. Consecutive requests share one
//! commit, so a thousand new groups cost other clients one sync, not a thousand.
//!
//! This module sends no replies. `publish/new_queues.rs` makes the requests wait until the turn's
//! batch is committed, and then runs them.

use qwerq_core::options::Groups;
use qwerq_core::{Body, Queue};
use qwerq_proto::name::DEFAULT_GROUP;
use qwerq_proto::wire::{self, Role};
use rustc_hash::FxHashSet;

use super::consume::check_consume;
use crate::session::Operation;
use crate::shard::lookup::{check_name, start_of};
use crate::shard::waiting::Queued;
use crate::shard::{Command, Fault, Shard};

/// The queue and group that a request names.
struct Named<'a> {
    queue: &'a str,
    /// An empty name means the default group.
    group: &'a str,
    start_at: Option<&'a wire::StartAt>,
    /// The fingerprint of a typed consumer, or else empty.
    contract: &'a [u8],
}

/// A queue or group that must be created before a valid request can run.
pub(in crate::shard) enum Missing<'a> {
    /// The queue of this name.
    Queue(&'a str),
    /// A group of this queue, with its name and its start.
    Group(&'a Queue, &'a str, Option<&'a wire::StartAt>),
}

/// Returns the queue and group of a command that may create a group.
fn named(command: &Command) -> Option<Named<'_>> {
    match command {
        Command::Consume(_, consume)
            if matches!(consume.role(), Role::Consume | Role::DeadLetters) =>
        {
            Some(Named {
                queue: &consume.queue,
                group: &consume.group,
                start_at: consume.start_at.as_ref(),
                contract: &consume.contract,
            })
        }
        Command::Fetch(_, fetch) | Command::Receive(_, fetch, _) => Some(Named {
            queue: &fetch.queue,
            group: &fetch.group,
            start_at: fetch.start_at.as_ref(),
            contract: &fetch.contract,
        }),
        Command::Operation(_, operation) => match &**operation {
            Operation::GroupCreate(create) => Some(Named {
                queue: &create.queue,
                group: &create.group,
                start_at: create.start_at.as_ref(),
                contract: &[],
            }),
            _ => None,
        },
        _ => None,
    }
}

/// Whether a consumer may create the group `name`. A queue with declared groups allows only the
/// default group, as its first one.
fn may_create_group(queue: &Queue, name: &str) -> bool {
    let is_default = name.is_empty() || name == DEFAULT_GROUP;
    queue.options.groups == Groups::Auto || is_default && queue.groups().is_empty()
}

impl Shard {
    /// Returns the queue or group that the broker must create for a command. Returns `None` if
    /// nothing is missing, or if the command will be refused anyway.
    pub(in crate::shard) fn missing_target<'a>(
        &'a self,
        command: &'a Command,
    ) -> Option<Missing<'a>> {
        let Named { queue, group, start_at, contract } = named(command)?;
        let is_consumer = !matches!(command, Command::Operation(..));
        if is_consumer && self.delay_for(queue, contract).is_some() {
            return None;
        }

        let missing = match self.state.queue_named(queue) {
            None if is_consumer
                && !matches!(command, Command::Receive(..))
                && !command.session().is_some_and(|session| self.uses_grpc(session))
                && self.may_create(queue).is_ok() =>
            {
                Missing::Queue(queue)
            }
            Some(queue) if is_consumer && !may_create_group(queue, group) => return None,
            Some(queue)
                if group.is_empty() && queue.groups().is_empty() && !self.is_stream(queue.id) =>
            {
                Missing::Group(queue, DEFAULT_GROUP, start_at)
            }
            Some(queue) if !group.is_empty() && queue.group(group).is_none() => {
                Missing::Group(queue, group, start_at)
            }
            _ => return None,
        };
        let is_valid = match command {
            Command::Consume(requester, consume) => {
                let key = qwerq_core::SubscriptionKey {
                    session: requester.session,
                    number: consume.subscription.into(),
                };
                check_consume(consume).is_ok()
                    && self.check_result_type(consume).is_ok()
                    && !self.has_subscription(key)
            }
            Command::Fetch(requester, fetch) | Command::Receive(requester, fetch, _) => {
                self.check_fetch(*requester, fetch).is_ok()
            }
            _ => check_name("group", group).is_ok(),
        };
        // The audit record needs the caller, so a connection that has ended creates nothing.
        (is_valid && self.sessions.get(command.session()?).is_some()).then_some(missing)
    }

    /// Creates the groups for the longest prefix of `commands` that cannot affect each other.
    /// Returns the number of commands that can run now, or 0 if the first one needs no new group.
    pub(in crate::shard) fn create_groups(
        &mut self,
        commands: &mut [Queued],
    ) -> Result<usize, Fault> {
        let is_next = |command| self.leader.waiting.ahead_of(command).is_none();
        if !commands.first().is_some_and(|first| {
            is_next(&first.command)
                && matches!(self.missing_target(&first.command), Some(Missing::Group(..)))
        }) {
            return Ok(0);
        }

        // A group that starts at the end must start after all earlier publishes.
        self.commit()?;
        let mut prepared = 0;
        let mut made = 0;
        let mut queues = FxHashSet::default();
        let mut groups = FxHashSet::default();
        let mut subscriptions = FxHashSet::default();
        for Queued { command, context, .. } in commands {
            let command = &*command;
            let Some(session) = command.session() else { break };
            let is_repeated = matches!(command, Command::Consume(_, consume) if !subscriptions.insert((session, consume.subscription)));
            if is_repeated || self.leader.waiting.ahead_of(command).is_some() {
                break;
            }

            let Some(Named { queue: queue_name, group: given, .. }) = named(command) else {
                if !matches!(
                    command,
                    Command::Credit(..) | Command::Heartbeat(_) | Command::Mark(..)
                ) {
                    break;
                }
                prepared += 1;
                continue;
            };

            let Some(Missing::Group(queue, name, start_at)) = self.missing_target(command) else {
                let name = if given.is_empty() { DEFAULT_GROUP } else { given };
                if self
                    .state
                    .queue_named(queue_name)
                    .is_none_or(|queue| queue.group(name).is_none())
                {
                    break;
                }
                prepared += 1;
                continue;
            };

            // Only the first group of a queue can be created without a name.
            if !queues.insert(queue.id) && given.is_empty()
                || !groups.insert((queue.id, name.to_owned()))
            {
                break;
            }

            let mut body =
                self.state.create_group(queue.id, name, start_of(queue, &self.clock, start_at));
            // The state does not include the batch's earlier groups yet, so skip their ids.
            if let Body::GroupCreated { group, .. } = &mut body {
                group.0 += made;
            }

            made += 1;
            self.audit_log(*context).push_change(body);
            context.created_group = true;
            prepared += 1;
        }
        self.commit()?;
        Ok(prepared)
    }
}
