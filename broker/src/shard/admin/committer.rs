//! [`Committer`] runs the admin handlers that commit before they reply.
//!
//! A commit applies entries to every part of the shard, so no field can stay borrowed across it.
//! These handlers therefore borrow a narrower view between commits. This is the only file in
//! `admin/` that can reach the shard itself.

use qwerq_contracts::Contract;
use qwerq_core::dispatch::{GroupKey, Inapplicable, Intervention};
use qwerq_core::schedule::{Key, Run};
use qwerq_core::{
    Body, DelayedKey, DelayedMessage, GroupEffect, Proposal, QueueId, Seq, SessionId, State,
};
use qwerq_definition::Change;
use qwerq_proto::{COMMAND_LINE, ErrorCode, wire};
use qwerq_storage::store::Write;

use super::{Admin, Planner};
use crate::clock::Clock;
use crate::metrics::Outcome;
use crate::shard::connections::reply::Handled;
use crate::shard::context::RequestContext;
use crate::shard::inspect::{Reader, View};
use crate::shard::records::SettleDetails;
use crate::shard::schedules::encodings::Writer;
use crate::shard::{Command, Fault, Shard, ShardDeps};

/// Commits on behalf of one request, and lends out views between commits.
pub(in crate::shard) struct Committer<'a> {
    shard: &'a mut Shard,
    context: RequestContext,
}

impl Shard {
    pub(in crate::shard) fn committer(&mut self, context: RequestContext) -> Committer<'_> {
        Committer { shard: self, context }
    }
}

impl Committer<'_> {
    pub(super) fn state(&self) -> &State {
        &self.shard.state
    }

    pub(super) fn clock(&self) -> &Clock {
        &self.shard.clock
    }

    pub(super) fn deps(&self) -> &ShardDeps {
        &self.shard.deps
    }

    pub(super) fn view(&self) -> View<'_> {
        self.shard.view()
    }

    pub(super) fn reader(&mut self) -> Reader<'_> {
        self.shard.reader()
    }

    pub(super) fn planner(&self) -> Planner<'_> {
        self.shard.planner()
    }

    pub(super) fn admin(&mut self) -> Admin<'_> {
        self.shard.admin(self.context)
    }

    /// Adds a change and its audit record to the batch.
    pub(super) fn push_change(&mut self, body: Body) {
        self.shard.audit_log(self.context).push_change(body);
    }

    /// Adds a group's seek or deletion to the batch, with an audit record of its effect.
    pub(super) fn push_group_change(&mut self, body: Body, effect: GroupEffect) {
        self.shard.audit_log(self.context).push_group_change(body, effect);
    }

    /// Adds the entries of a change of a definition to the batch, with their audit records.
    pub(super) fn push_definition(&mut self, change: &Change, bodies: Vec<Body>) {
        self.shard.audit_log(self.context).push_definition(change, bodies);
    }

    pub(super) fn push_record(&mut self, record: wire::AuditRecord) {
        self.shard.audit_log(self.context).push_record(record);
    }

    pub(super) fn note_interruption(&mut self, key: GroupKey, seq: Seq) {
        self.shard.note_interruption(key, seq);
    }

    /// Makes the batch durable, applies it, and sends the replies that waited for it.
    pub(super) fn commit(&mut self) -> Result<(), Fault> {
        self.shard.commit()
    }

    /// Adds an entry to the batch, without an audit record. [`Self::push_change`] adds both.
    pub(super) fn push(&mut self, body: Body) {
        self.shard.log.push(self.shard.clock.now(), body);
    }

    /// Whether the batch can take an entry of that size.
    pub(super) fn has_room(&self, bytes: usize) -> bool {
        self.shard.log.has_room(bytes)
    }

    /// Adds an operator's intervention to an empty batch. The caller commits it at once.
    pub(super) fn propose_intervention(
        &mut self,
        key: GroupKey,
        seq: Seq,
        intervention: Intervention<'_>,
    ) -> Result<Result<(), Inapplicable>, Fault> {
        let now = self.clock().now();
        let proposed =
            self.shard.leader.dispatch.intervene(&self.shard.state, now, key, seq, intervention);
        let outcome = proposed.map(|mut proposal| {
            if let Proposal::DeadLetter(dead_letter) = &mut proposal {
                let stack = self.shard.leader.failed_attempts.stack_of(key, seq);
                stack.unwrap_or_default().clone_into(&mut dead_letter.stack);
            }
            self.shard.propose_with(now, proposal, SettleDetails::error("dropped by an operator"))
        });
        // The entry must directly precede its audit record, or a full batch could separate them.
        self.shard.write_endings()?;
        self.shard.write_dead_letters()?;
        Ok(outcome)
    }

    /// Adds the entry that ends the backoff of a message, and returns whether it did. The batch
    /// must hold only such entries, and the caller commits it at once.
    pub(super) fn end_backoff(&mut self, key: GroupKey, seq: Seq) -> bool {
        let Shard { leader, state, log, clock, .. } = &mut *self.shard;
        let now = clock.now();
        let proposed = leader.dispatch.intervene(state, now, key, seq, Intervention::Retry);

        // Bypass `Shard::propose`, which would count it as a failure.
        proposed.map(|proposal| log.propose(now, proposal)).is_ok()
    }

    /// Adds the run of a schedule to an empty batch, unless its queue refuses the message.
    pub(super) fn push_run(&mut self, run: Run) -> Result<(), wire::Error> {
        let key = run.key.clone();
        self.shard
            .publish_run(run)
            .inspect_err(|error| self.shard.note_run(&key, Outcome::Refused, error))
    }

    /// Records which contract version has encoded the body of a schedule.
    pub(super) fn note_encoding(&mut self, key: Key, writer: Option<Writer>) {
        self.shard.leader.encodings.set(&self.shard.state, key, writer);
    }

    /// Returns the request's connection, if its client is the command line.
    pub(super) fn command_line(&self) -> Option<SessionId> {
        let session = self.context.session?;
        (&*self.shard.leader.clients.who(session)?.name == COMMAND_LINE).then_some(session)
    }

    /// Returns the connection of the request, if a client has made it.
    pub(super) fn session(&self) -> Option<SessionId> {
        self.context.session
    }

    /// Records that `contract` has encoded the bodies that `apply` has updated ahead of it.
    pub(super) fn attribute_bodies(&mut self, queue: &str, contract: &Contract) {
        if let Some(command) = self.command_line()
            && let Some(queue) = self.shard.state.queue_named(queue)
        {
            self.shard.leader.encodings.attribute(queue.id, command, contract);
        }
    }

    /// Adds the entry that makes a delayed message due now.
    pub(super) fn push_due(
        &mut self,
        queue: QueueId,
        key: DelayedKey,
        message: DelayedMessage,
    ) -> Handled<()> {
        if !self.shard.has_room_for(Write::Move) {
            return Err(ErrorCode::StorageFull
                .with("the disk is full; free some space, then try again")
                .into());
        }
        Ok(self.shard.move_due(self.shard.clock.now(), queue, &[(key, message)])?)
    }

    /// Whether the first use of a queue may create it.
    pub(super) fn may_create_queue(&self, name: &str, is_typed: bool) -> Result<(), wire::Error> {
        self.shard.may_create_for(name, is_typed)
    }

    /// Adds a new queue to the batch. The shard runs `command` again after the commit.
    pub(super) fn wait_for_queue(
        &mut self,
        command: Command,
        name: &str,
        body: Body,
    ) -> Result<(), Fault> {
        self.shard.wait_for_queue(command, name, body)
    }

    /// Drops the counters and the history of a queue whose deletion is committed.
    pub(super) fn forget_activity(&mut self, queue: QueueId) {
        self.shard.activities.forget(queue);
        self.shard.history.forget(queue);
    }

    /// Marks in the history that a version of a contract has become active.
    pub(super) fn mark_contract(&mut self, queue: QueueId, version: u32) {
        self.shard.mark_contract(queue, version);
    }

    /// Sends a connection an event about a change that is committed.
    pub(super) fn notify(&mut self, session: SessionId, write: impl FnOnce(&mut Vec<u8>)) {
        self.shard.send(session, write);
    }

    /// Notifies the consumers whose group or queue was deleted.
    pub(super) fn end_subscriptions(&mut self) {
        self.shard.end_subscriptions();
    }

    /// Commits a change and its audit record together with what is already in the batch.
    pub(super) fn commit_change(&mut self, body: Body) -> Result<(), Fault> {
        self.push_change(body);
        self.commit()
    }

    /// Commits a change in a batch of its own. Later commands must see a change of a queue, a group
    /// or a contract.
    pub(super) fn commit_alone(&mut self, body: Body) -> Result<(), Fault> {
        self.commit()?;
        self.commit_change(body)
    }
}
