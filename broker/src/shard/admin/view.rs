//! [`Admin`]: all that administration may do with the shard. It may read the state, commit entries, and reply.
//!
//! This is the only file of `admin/` that sees the fields of the shard, and
//! `broker/tests/layers.rs` checks that. It decides nothing.

use qwerq_core::dispatch::{GroupKey, Inapplicable, Intervention};
use qwerq_core::entry::Origin;
use qwerq_core::schedule::{Agenda, Run};
use qwerq_core::{
    Body, DelayedKey, DelayedMessage, Dispatch, MessageId, NewMessage, Queue, QueueId, Seq,
    SessionId, Space, State, StuckSets,
};
use qwerq_proto::{ErrorCode, wire};

use crate::metrics::{Outcome, QueueStats};
use crate::shard::clock::Clock;
use crate::shard::commit::log::MovedMessage;
use crate::shard::connections::reply::{Handled, Reply};
use crate::shard::connections::sessions::Sessions;
use crate::shard::filters::search::Search;
use crate::shard::jobs::budget::Meter;
use crate::shard::jobs::{Job, Rest};
use crate::shard::records::Remarks;
use crate::shard::{Command, Fault, Parts, Shard};
use crate::store::Write;

use super::AdminState;
use super::diagnosis::explain::ExplainJob;
use super::find::scan::FindJob;
use super::queues::lanes::LaneListJob;

/// The shard as administration sees it.
pub(in crate::shard) struct Admin<'a> {
    shard: &'a mut Shard,
}

impl Shard {
    /// The view that carries out administrative commands.
    pub(in crate::shard) fn admin(&mut self) -> Admin<'_> {
        Admin { shard: self }
    }
}

impl Job for ExplainJob {
    fn step(self: Box<Self>, shard: &mut Shard, meter: &mut Meter) -> Result<Rest, Fault> {
        shard.admin().explain_step(self, meter)
    }
}

impl Job for FindJob {
    fn step(self: Box<Self>, shard: &mut Shard, meter: &mut Meter) -> Result<Rest, Fault> {
        shard.admin().find_step(self, meter)
    }
}

impl Job for LaneListJob {
    fn step(self: Box<Self>, shard: &mut Shard, meter: &mut Meter) -> Result<Rest, Fault> {
        shard.admin().lane_list_step(self, meter)
    }
}

/// Administration's own state.
impl Admin<'_> {
    pub(super) fn own(&self) -> &AdminState {
        &self.shard.leader.admin
    }

    pub(super) fn own_mut(&mut self) -> &mut AdminState {
        &mut self.shard.leader.admin
    }
}

/// Reading.
impl Admin<'_> {
    pub(super) fn state(&self) -> &State {
        &self.shard.state
    }

    pub(super) fn dispatch(&self) -> &Dispatch {
        &self.shard.leader.dispatch
    }

    pub(super) fn agenda(&self) -> &Agenda {
        &self.shard.leader.agenda
    }

    pub(super) fn stuck_sets(&self) -> &StuckSets {
        &self.shard.leader.stuck_sets
    }

    pub(super) fn clock(&self) -> &Clock {
        &self.shard.clock
    }

    pub(super) fn sessions(&self) -> &Sessions {
        &self.shard.sessions
    }

    /// The settings, and the tables that the shard shares with connections.
    pub(super) fn parts(&self) -> &Parts {
        &self.shard.parts
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.shard.stopping
    }

    /// Whether the broker is no node of a cluster.
    pub(super) fn runs_alone(&self) -> bool {
        self.shard.in_cluster.is_none()
    }

    /// The figures of a queue and of its groups.
    pub(super) fn figures(&self, queue: &Queue) -> QueueStats {
        self.shard.figures(queue, true)
    }

    /// How many records a queue has. `None`: it keeps none.
    pub(super) fn records_info(&self, queue: &Queue) -> Option<wire::RecordsInfo> {
        self.shard.records_info(queue)
    }

    /// How long the oldest message of a queue has waited for a consumer. `None`: none waits.
    pub(super) fn oldest_wait_ms(&self, queue: &Queue) -> Option<u64> {
        self.shard.oldest_wait_ms(queue, self.shard.clock.now())
    }

    /// How many messages the filter of a group could not evaluate, and why it does not compile, if
    /// it does not.
    pub(super) fn filter_trouble(
        &self,
        group: qwerq_core::dispatch::GroupKey,
    ) -> (u64, Option<&wire::Error>) {
        self.shard.leader.filters.groups.trouble(group)
    }

    /// Begins one step of a request with a filter.
    pub(super) fn begin_search(
        &self,
        queue: &str,
        expression: &str,
    ) -> Result<Search, wire::Error> {
        self.shard.begin_search(queue, expression)
    }

    /// Ends that step, which has left at most `left` messages.
    pub(super) fn end_search(&mut self, search: Search, left: u64) -> wire::Searched {
        self.shard.end_search(search, left)
    }

    /// Passes a stored message to `read`. `None`: the message is damaged.
    pub(super) fn read_message<T>(
        &mut self,
        at: (QueueId, Space),
        number: u64,
        read: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>, Fault> {
        self.shard.payloads.with_in(at, number, read)
    }
}

/// Committing.
impl Admin<'_> {
    /// Whether another `bytes` fit into the batch.
    pub(super) fn has_room(&self, bytes: usize) -> bool {
        self.shard.log.has_room(bytes)
    }

    pub(super) fn entries_in_batch(&self) -> usize {
        self.shard.log.len()
    }

    /// Adds an entry to the batch, without an audit record. [`Admin::push_change`] adds both.
    pub(super) fn push(&mut self, body: Body) {
        self.shard.log.push(self.shard.clock.now(), body);
    }

    /// Checks a message against the limits of a queue that exists, and counts it there until the
    /// commit.
    pub(super) fn admit(
        &mut self,
        to: QueueId,
        message: &NewMessage<'_>,
        id: MessageId,
    ) -> Result<(), wire::Error> {
        let (queue, now) =
            (self.shard.state.queue(to).expect("the caller has just found it"), self.clock().now());
        queue
            .admit(&self.shard.leader.pending, now, message)
            .map_err(|rejection| self.shard.refused(queue, now, &rejection))?;
        self.shard.leader.pending.add(queue, message, id);
        Ok(())
    }

    /// Adds an entry that moves admitted messages.
    pub(super) fn push_moved(&mut self, origin: Origin, messages: Vec<MovedMessage>) {
        self.shard.log.push_moved(self.shard.clock.now(), origin, messages);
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
        let outcome = proposed.map(|proposal| {
            self.shard.propose_with(now, proposal, Remarks::error("dropped by an operator"))
        });
        // The entry must stand before its audit record, or a full batch could part them.
        self.shard.write_endings()?;
        self.shard.write_dead_letters()?;
        Ok(outcome)
    }

    /// Adds the run of a schedule to an empty batch, unless its queue refuses the message.
    pub(super) fn push_run(&mut self, run: Run) -> Result<(), wire::Error> {
        let key = run.key.clone();
        self.shard
            .publish_run(run)
            .inspect_err(|error| self.shard.note_run(&key, Outcome::Refused, error))
    }

    /// Adds the entry that lets a delayed message fall due now.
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
    pub(super) fn may_create_queue(&self, name: &str) -> Result<(), wire::Error> {
        self.shard.may_create(name)
    }

    /// Adds a new queue to the batch. The shard carries out `command` again after the commit.
    pub(super) fn wait_for_queue(
        &mut self,
        command: Command,
        name: &str,
        body: Body,
    ) -> Result<(), Fault> {
        self.shard.wait_for_queue(command, name, body)
    }

    /// Makes the batch durable, applies it, and sends the replies that waited for it.
    pub(super) fn commit(&mut self) -> Result<(), Fault> {
        self.shard.commit()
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
}

/// Replying.
impl Admin<'_> {
    /// Queues a reply. It leaves in order, after the next commit.
    pub(super) fn reply(&mut self, reply: Reply) {
        self.shard.leader.replies.push(reply);
    }

    /// Starts a job, which replies when it is done.
    pub(super) fn start_job(
        &mut self,
        session: SessionId,
        job: impl Job + 'static,
    ) -> Result<(), Fault> {
        self.shard.start_job(session, Box::new(job))
    }

    pub(super) fn waiting_replies(&self) -> &[Reply] {
        &self.shard.leader.replies
    }

    /// Sends a connection an event about a change that is committed.
    pub(super) fn notify(&mut self, session: SessionId, write: impl FnOnce(&mut Vec<u8>)) {
        self.shard.send(session, write);
    }

    /// Tells consumers that their group or queue was deleted.
    pub(super) fn end_subscriptions(&mut self) {
        self.shard.end_subscriptions();
    }
}
