//! The shard: one state, dispatch, journal and store, and the thread that owns them.
//!
//! The thread works in turns. It takes the commands that have arrived, admits them into a batch,
//! commits the batch with one sync, applies it, replies and delivers. While it waits for the disk,
//! the commands of the next batch accumulate, which results in group commit. If a batch is large or
//! the disk is slow, the turn does not wait for the commit (`commit/pipeline/mod.rs`). Nothing
//! leaves the shard before the entries that it depends on are committed. The shard never waits for
//! a socket: it appends frames to outboxes.
//!
//! See `turn` below. A message then passes through `publish/`, `commit/` and `delivery/`. A command
//! that cannot run yet waits in `waiting.rs`, and a long request becomes a job (`jobs/`).
//! docs/contributing/architecture.md lists all folders.

mod admin;
mod audit;
mod broker_id;
mod change;
mod clients;
mod command;
mod commit;
mod connections;
mod context;
mod dead_letters;
mod delivery;
mod fault;
mod filters;
mod find_field;
mod format;
mod history;
mod inspect;
mod jobs;
mod leader;
mod lookup;
mod memory;
mod monitoring;
mod operations;
mod publish;
mod queries;
mod records;
mod replication;
mod schedules;
mod screen;
mod start;
mod storage;
mod survey;
mod task_thread;
#[cfg(test)]
mod tests;
mod timers;
mod views;
mod waiting;

use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use qwerq_core::{MessageIds, State};
use qwerq_proto::wire;
use qwerq_storage::store::Store;

use crate::clock::Clock;
use crate::limits::BATCH_BYTES_SOFT_MAX;
use crate::runtime;
use crate::token_mark::TokenMark;
use commit::log::Log;
use connections::reply::Reply;
use connections::sessions::Sessions;
use context::RequestContext;
use history::Recorder;
use jobs::pages;
use leader::Leader;
use memory::Memory;
use monitoring::activity::Activities;
use monitoring::latencies::Latencies;
use monitoring::traces::Traces;
use replication::InCluster;
use storage::checkpoint::{Checkpoints, Syncs};
use storage::free_space::FreeSpace;
use storage::payloads::Payloads;
use timers::{Stage, Timeout};
use waiting::Reason;

pub(crate) use crate::dead_letter::{ATTEMPTS, FIRST_FAILED_AT, SOURCE_QUEUE};
pub(crate) use audit::denials::denied_to;
pub use change::{ChangeRequest, Review};
pub use command::{
    Command, ConsumerInfo, FieldLanes, PublishCommand, RulesChecked, Traced, WithReceipts,
};
pub(crate) use connections::reply::for_each_item;
pub(crate) use delivery::receipts::REDEEMED;
pub use fault::Fault;
pub(crate) use filters::matcher::{contract_owner, version_for};
pub(crate) use history::Unsaved;
pub(crate) use lookup::queue_not_found;
pub use queries::Query;
#[cfg(test)]
pub(crate) use replication::simulated::Member;
pub use start::StartError;
pub(crate) use start::protection::check_markers;
pub(crate) use start::{ShardDeps, Started};
pub use survey::Survey;

/// The maximum number of commands per turn, so that replies and deliveries are not delayed for
/// long.
const COMMANDS_PER_TURN: usize = 4_096;

/// The maximum time that a turn spends on commands before it replies.
const TURN_TIME: Duration = Duration::from_millis(20);

/// The owner of all queue state. See the module documentation.
pub struct Shard {
    /// The components shared with the rest of the broker. A shard that replaces this one takes them
    /// over.
    deps: ShardDeps,
    store: Arc<Store>,
    commands: Receiver<Command>,
    clock: Clock,
    ids: MessageIds,
    state: State,
    /// The state that is discarded when leadership ends.
    leader: Leader,
    log: Log,
    payloads: Payloads,
    checkpoints: Checkpoints,
    syncs: Syncs,
    space: FreeSpace,
    memory: Memory,
    sessions: Sessions,
    scratch: Vec<u8>,
    latencies: Latencies,
    activities: Activities,
    history: Recorder,
    traces: Traces,
    token_mark: TokenMark,
    stopping: bool,
    /// The replication state, or `None` on a single broker.
    in_cluster: Option<Box<InCluster>>,
    /// Whether a new shard follows this one, once a snapshot has replaced the data files.
    replaced: bool,
}

/// How a shard ended.
pub(crate) enum Ended {
    /// It was asked to stop. Its history has yet to be saved.
    Stopped(Option<Unsaved>),
    /// It must restart from a snapshot.
    Replaced(ShardDeps, Receiver<Command>),
}

impl Shard {
    /// Runs turns until the shard is asked to stop.
    ///
    /// # Errors
    /// A [`Fault`], after which the process must exit. Nothing uncommitted has been acknowledged.
    pub(crate) fn run(self) -> Result<Ended, Fault> {
        self.run_watched(|_| {})
    }

    /// Like [`Shard::run`], but calls `watch` after each turn.
    fn run_watched(mut self, mut watch: impl FnMut(&Shard)) -> Result<Ended, Fault> {
        while !self.stopping {
            match self.turn(true) {
                Err(Fault::Deposed) => self.depose(),
                turned => turned?,
            }
            watch(&self);
        }

        // Everything before the stop is committed. Publishes that wait for a checkpoint get no
        // reply, so they were never acknowledged.
        if let Some(journal) = self.log.journal() {
            journal.close()?;
        }

        self.sessions.flush();
        for (_, session) in self.sessions.take_all() {
            session.outbox.close();
        }
        self.close_observers();
        let history = self.end_history();
        if self.replaced {
            if let Some(history) = history {
                history.save();
            }
            let Shard { deps, commands, .. } = self;
            return Ok(Ended::Replaced(deps, commands));
        }
        Ok(Ended::Stopped(history))
    }

    /// Runs one turn. If `may_wait` is set, it waits for a command until the next timer is due.
    fn turn(&mut self, may_wait: bool) -> Result<(), Fault> {
        if self.is_follower() {
            return self.follow(may_wait);
        }
        // Do not wait for a command if a job has added entries, or replies are ready.
        let has_work = self.begin_turn()? || !self.leader.jobs.is_empty();
        self.run_timers(Stage::Start)?;
        let first = self.receive(may_wait && !has_work && self.leader.replies.is_empty());
        self.take_synced()?;
        if let Some(first) = first {
            self.follow_wall_clock();
            self.handle(first)?;
            self.leader.pipeline.was_cut_short = self.collect_batch()?;
        }

        self.run_timers(Stage::Batch(self.clock.now()))?;
        self.end_batch()?;
        self.serve_new_queues()?;
        self.deliver()?;
        self.store_leases()?;
        self.payloads.begin_prefetch(self.clock.now());
        self.latencies.pour_into(&self.deps.metrics);
        self.confirm_leadership()?;
        self.sessions.flush();
        self.traces.delivered();
        self.prepare_spare_segment()?;
        self.run_timers(Stage::End)
    }

    /// Returns the next command. If `may_wait` is set, it waits for one until the next timer is
    /// due.
    fn receive(&mut self, may_wait: bool) -> Option<Command> {
        let arrived = self.commands.try_recv().ok();
        let has_waited = arrived.is_none();
        let command = arrived.or_else(|| match may_wait.then(|| self.next_timeout()) {
            Some(Timeout::Idle(timeout)) => runtime::receive(&self.commands, timeout),
            Some(Timeout::Busy) | None => None,
        })?;
        if command.session().is_some() {
            self.leader.pipeline.note_request(has_waited);
        }
        Some(command)
    }

    /// Handles further commands until the batch should end. Returns whether commands may be left
    /// for the next turn.
    fn collect_batch(&mut self) -> Result<bool, Fault> {
        let batch_interval = self.deps.config.batch_interval;
        let mut began = runtime::now();
        let until = (!batch_interval.is_zero()).then(|| began + batch_interval);
        let mut worked = Duration::ZERO;
        for _ in 1..COMMANDS_PER_TURN {
            let messages = self.leader.pending.messages;
            let ends_batch = self.leader.pipeline.ends_batch(worked, messages, batch_interval);
            if self.stopping
                || self.log.bytes() >= BATCH_BYTES_SOFT_MAX
                || worked >= TURN_TIME
                || ends_batch
            {
                return Ok(true);
            }

            let next = self.commands.try_recv().ok().or_else(|| {
                let left =
                    until.map_or(Duration::ZERO, |until| until.saturating_duration_since(began));
                let next = self.wait_for_more(left);
                // Waiting does not count as work.
                began = runtime::now();
                next
            });
            let Some(command) = next else { return Ok(false) };
            if matches!(command, Command::Committed) {
                self.take_synced()?;
            }

            self.handle(command)?;
            let ended = runtime::now();
            worked += ended - began;
            began = ended;
        }
        Ok(true)
    }

    /// Waits for another command to join a non-empty batch, for `interval_left` or until the
    /// pipeline wants the next batch, whichever is later.
    fn wait_for_more(&self, interval_left: Duration) -> Option<Command> {
        let timeout = interval_left.max(self.leader.pipeline.until_next());
        if timeout.is_zero() || self.log.is_empty() {
            return None;
        }
        runtime::receive(&self.commands, Some(timeout))
    }

    /// Handles a newly received command.
    fn handle(&mut self, command: Command) -> Result<(), Fault> {
        self.handle_with(RequestContext::of(&command), command)
    }

    /// Runs a command, or makes it wait. Also charges the job budget and counts audited refusals.
    fn handle_with(&mut self, context: RequestContext, command: Command) -> Result<(), Fault> {
        if let Some(session) = context.session {
            if self.in_cluster.is_some() && !self.is_served(session, &command) {
                return Ok(());
            }
            self.resume_if_throttled(session);
        }

        if let Some(reason) = self.reason_to_wait(&command) {
            self.leader.waiting.push(reason, context, command);
            return Ok(());
        }
        let meter = pages::is_page(&command).then(|| self.leader.jobs.budget.meter());
        let audit_action = audit::denials::audit_action(&command);
        let replies = self.replies_made();
        match self.refusal_for_room(&command) {
            Some(refusal) => self.leader.replies.push(refusal),
            None => self.execute(context, command)?,
        }

        if let Some(meter) = meter {
            self.leader.jobs.budget.charge(&meter);
        }
        if let Some(audit_action) = audit_action {
            self.note_refusal(audit_action, replies);
        }
        Ok(())
    }

    /// Passes a command to its handler.
    fn execute(&mut self, context: RequestContext, command: Command) -> Result<(), Fault> {
        match command {
            Command::Opened {
                session,
                outbox,
                caller,
                client,
                client_version,
                application,
                schema_events,
                any_node: _,
            } => {
                // Redact secrets, because the audit trail and the list of known clients store the
                // name.
                let client = qwerq_proto::excerpt(&qwerq_proto::secret::hidden(&client));
                let token = clients::tokens::token_name(&caller.principal);
                let application = qwerq_proto::excerpt(&qwerq_proto::secret::hidden(&application));
                let who = clients::seen::ClientName {
                    name: (*client).into(),
                    application: (*application).into(),
                    version: (*client_version).into(),
                };
                self.leader.clients.opened(session, who, token);
                self.sessions.open(session, outbox, caller, client, schema_events);
            }
            Command::Closed { session, graceful } => self.close_session(session, graceful),
            Command::Heartbeat(_) | Command::Mark(..) => {}
            Command::ReadsPaused(session) => self.leader.dispatch.suspend_lease_expiry(session),
            Command::ReadsResumed(session) => {
                self.leader.dispatch.resume_lease_expiry(self.clock.now(), session)
            }
            Command::LargeReply(requester, operation, taken) => {
                self.reply_when_room(requester, operation, taken)?
            }
            Command::Reply { session, frames } => {
                self.leader.replies.push(Reply::Frames { session, bytes: frames })
            }
            Command::Publish(command) => self.publish(*command)?,
            Command::Consume(requester, consume) => self.consume(context, requester, &consume)?,
            Command::Fetch(requester, fetch) => self.fetch(requester, &fetch, None),
            Command::Receive(requester, fetch, with) => {
                self.receive_with_receipts(requester, &fetch, with)?
            }
            Command::Local(requester, request) => self.execute_local(requester, &request)?,
            Command::Cancel(session, cancel) => self.cancel(session, cancel),
            Command::Credit(session, credit) => self.credit(session, &credit),
            Command::Unsubscribe(requester, unsubscribe) => {
                self.unsubscribe(requester, &unsubscribe)
            }
            Command::Settle(
                requester,
                opcode,
                settle @ wire::Settle { claim: Some(number), .. },
            ) => self.claim(requester, opcode, number, settle),
            Command::Settle(requester, opcode, settle) => {
                self.settle(requester, opcode, &settle, None)
            }
            Command::Progress(requester, progress) => self.progress(requester, &progress),
            Command::Operation(requester, operation) => {
                self.operate(context, requester, &operation)?
            }
            Command::Audited(caller, record) => {
                self.audit_log(context).record_outside_change(&caller, *record)
            }
            Command::Change(requester, request, review) => {
                self.change(requester, &request, *review)?
            }
            Command::Survey(survey) => self.start_job(survey.requester.session, survey)?,
            Command::Query(query) => query.answer(self)?,
            Command::Spare(outcome) => {
                if let Some(journal) = self.log.journal()
                    && let Err(error) = journal.add_spare(outcome)
                {
                    tracing::warn!(%error, "no spare journal segment; the next one is written \
                        when it is needed");
                }
            }
            Command::Synced(outcome, checkpoint) => self.synced(outcome?, checkpoint),
            Command::FilterEvaluated(queue) => self.leader.dispatch.payloads_ready(queue),
            Command::Checkpointed => self.checkpointed()?,
            Command::Prefetched(queue, done) => {
                self.payloads.prefetched(queue, done);
                self.leader.dispatch.payloads_ready(queue);
                self.resume(Reason::Disk(queue))?;
            }
            Command::Committed => self.take_replicated_in_turn()?,
            Command::Drain(waiter) => self.drain_for_shutdown(waiter),
            Command::Stop => {
                self.stopping = true;
                self.replaced = false;
            }
        }
        Ok(())
    }
}
