//! A shard: one state, one dispatch, one journal, one store, and the thread that owns them.
//!
//! The thread works in turns: take what has arrived, admit it into a batch, commit the batch with one sync, apply it, answer, deliver.
//! While it waits for the disk, connections collect the next batch; that is the whole of group commit. Where a commit takes long the turn does
//! not wait for it (`pipeline.rs`). Nothing leaves the shard before the commit of what it depends on. It never waits for a socket: frames go
//! into outboxes. Read on in `turn` below, then `publish.rs`.

use crate::cluster::runtime;
use crate::limits::{BATCH_BYTES_SOFT_MAX, LEADER_HEARTBEAT};

mod activity;
mod audit;
mod checkpoint;
mod clients;
mod clock;
mod command;
mod consume;
mod consumers;
mod damage;
mod dead_letters;
mod deliver;
mod due;
mod ending;
mod explain;
mod explanation;
mod fault;
mod fetch;
mod free_space;
mod gone;
mod known_clients;
mod latencies;
mod leadership;
mod log;
mod looks;
mod new_queues;
mod observers;
mod payloads;
mod pipeline;
mod prefetch;
mod publish;
mod queues;
mod read;
mod readers;
mod redrive;
mod reply;
mod schema_check;
mod schema_versions;
mod schemas;
mod serve;
mod sessions;
#[cfg(test)]
mod simulated;
mod start;
mod stats;
mod tail;
#[cfg(test)]
mod tests;
mod tokens;
mod traces;
mod waiting;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use qwerq_core::dispatch::{Ending, Reason};
use qwerq_core::entry::{Item, Origin};
use qwerq_core::{Applied, Body, Dispatch, MessageIds, Pending, Proposal, SessionId, Space, State};
use qwerq_proto::wire;

use crate::config::Durability;
use crate::store::{Location, Store};

use activity::Activities;
use audit::Auditing;
pub(crate) use audit::denied_to;
pub(crate) use checkpoint::messages_of;
use checkpoint::{Checkpoints, Syncs};
use clients::Clients;
use clock::Clock;
pub use command::{ActivateCommand, Check, Command, Compare, ConsumerInfo, Protected, PublishCommand, RegisterCommand};
pub(crate) use damage::{Damage, Step, dead_letter_steps};
use deliver::DeliverFrames;
use explain::Explaining;
pub use fault::Fault;
use fetch::Fetches;
use free_space::FreeSpace;
use latencies::Latencies;
use leadership::InCluster;
use log::{Committed, Log};
use looks::Looks;
use new_queues::NewQueues;
pub(crate) use payloads::Locations;
use payloads::Payloads;
use pipeline::Pipeline;
use reply::{ItemReply, PublishReply, Reply};
pub use schema_check::compare;
use sessions::Sessions;
#[cfg(test)]
pub(crate) use simulated::Member;
pub use start::StartError;
pub(crate) use start::{Parts, Started};
pub use traces::Traced;
use traces::Traces;

/// Commands taken in one turn at most, so that replies and deliveries are not put off for long.
const COMMANDS_PER_TURN: usize = 4_096;

/// How long a turn works on what has arrived before it answers.
const TURN_TIME: Duration = Duration::from_millis(20);

/// One shard.
pub struct Shard {
    /// What it shares with the rest of the broker, and starts anew with.
    parts: Parts,
    store: Arc<Store>,
    commands: Receiver<Command>,
    clock: Clock,
    ids: MessageIds,
    state: State,
    dispatch: Dispatch,
    pending: Pending,
    log: Log,
    pipeline: Pipeline,
    payloads: Payloads,
    checkpoints: Checkpoints,
    sessions: Sessions,
    clients: Clients,
    replies: Vec<Reply>,
    auditing: Auditing,
    frames: DeliverFrames,
    fetches: Fetches,
    looks: Looks,
    /// First sequences of the Publish entries that are applied and not answered yet, by position among all entries since the last answers.
    firsts: Vec<u64>,
    scratch: Vec<u8>,
    latencies: Latencies,
    activities: Activities,
    traces: Traces,
    space: FreeSpace,
    /// Publishes that wait for a checkpoint, and what their connections sent after them.
    held: VecDeque<Command>,
    new_queues: NewQueues,
    /// EXPLAINs whose messages are being looked for.
    searches: VecDeque<Explaining>,
    /// More is due than one turn moves.
    more_due: bool,
    syncs: Syncs,
    stopping: bool,
    /// In a cluster: whether and how this shard serves.
    in_cluster: Option<Box<InCluster>>,
    /// The files are to be replaced by what the cluster has sent.
    replaced: bool,
}

/// How a shard ended.
pub(crate) enum Ended {
    /// It was told to.
    Stopped,
    /// A snapshot is there for it to start anew from.
    Replaced(Parts, Receiver<Command>),
}

impl Shard {
    /// Works until told to stop.
    ///
    /// # Errors
    /// A [`Fault`]: the process must end, and nothing unacknowledged has been acknowledged.
    pub(crate) fn run(self) -> Result<Ended, Fault> {
        self.run_watched(|_| {})
    }

    /// The same; `watch` sees the shard between its turns.
    fn run_watched(mut self, mut watch: impl FnMut(&Shard)) -> Result<Ended, Fault> {
        let mut busy = false;
        while !self.stopping {
            busy = match self.turn(busy) {
                Err(Fault::Deposed) => {
                    self.depose();
                    false
                }
                turned => turned?,
            };
            watch(&self);
        }
        // What came before the stop has been committed; whatever waits for a checkpoint is refused by silence and was never acknowledged.
        if let Some(journal) = self.log.journal() {
            journal.close()?;
        }
        self.sessions.flush();
        self.sessions.take_all().for_each(|session| session.outbox.close());
        self.close_observers();
        if self.replaced {
            let Shard { parts, commands, .. } = self;
            return Ok(Ended::Replaced(parts, commands));
        }
        Ok(Ended::Stopped)
    }

    /// One turn; says whether there is more to do at once.
    fn turn(&mut self, busy: bool) -> Result<bool, Fault> {
        if self.follows() {
            return self.follow(busy);
        }
        let has_arrived = self.begin_turn()?;
        self.look_further()?;
        self.replies.extend(self.fetches.take_postponed());
        // What is answered by now does not wait for the next command.
        let first = self.wait(busy || has_arrived || !self.replies.is_empty());
        self.take_synced()?;
        if let Some(first) = first {
            self.follow_wall_clock();
            self.handle(first)?;
            self.pipeline.has_left_some = self.collect()?;
        }
        self.tick()?;
        self.search_further()?;
        self.end_batch()?;
        self.serve_new_queues()?;
        let more = self.deliver()?;
        self.latencies.pour_into(&self.parts.metrics);
        self.hold_lease()?;
        self.sessions.flush();
        self.traces.delivered();
        self.maintain()?;
        Ok(more || self.more_due || self.looks.has_next() || self.fetches.are_postponed() || !self.searches.is_empty())
    }

    /// Waits for a command, or until time itself asks for something.
    fn wait(&mut self, busy: bool) -> Option<Command> {
        if busy {
            return self.commands.try_recv().ok();
        }
        let deadlines = [self.dispatch.next_deadline(), self.fetches.next_deadline(), self.state.next_due()];
        let until_deadline = deadlines.into_iter().flatten().min().map(|at| self.clock.until(at));
        let timeout = until_deadline.into_iter().chain(self.until_upkeep()).chain(self.looks.until_next_try()).min();
        runtime::receive(&self.commands, timeout)
    }

    /// When checkpoints, interval syncs or tokens that end want a turn, if nothing else happens.
    fn until_upkeep(&self) -> Option<Duration> {
        let sync = self.syncs.until_due(self.parts.config.durability);
        // Publishes wait for a checkpoint, which may itself wait for room on the disk. The other nodes of a cluster wait for that room, too.
        let room = (!self.held.is_empty() || self.space.is_low && self.in_cluster.is_some()).then(|| self.space.until_look());
        // Whether a quorum still follows is looked at while proposals are under way.
        let quorum = self.pipeline.oldest_proposal().map(|_| LEADER_HEARTBEAT);
        sync.into_iter()
            .chain(self.checkpoints.until_due())
            .chain(room)
            .chain(quorum)
            .chain(self.clients.noted.until_due())
            .chain(self.parts.tokens.until_next_end())
            .chain(self.until_denials_due())
            .min()
    }

    /// Takes what else has arrived. Says whether it may have left some for the next turn.
    fn collect(&mut self) -> Result<bool, Fault> {
        let patience = self.parts.config.batch_interval;
        let mut began = runtime::now();
        let until = (!patience.is_zero()).then(|| began + patience);
        let mut worked = Duration::ZERO;
        for _ in 1..COMMANDS_PER_TURN {
            let is_time =
                worked >= TURN_TIME || self.in_cluster.is_none() && self.pipeline.is_time(worked, self.pending.messages, patience);
            if self.stopping || self.log.bytes() >= BATCH_BYTES_SOFT_MAX || is_time {
                return Ok(true);
            }
            let next = match self.commands.try_recv() {
                Ok(command) => Some(command),
                Err(_) => {
                    let left = until.map_or(Duration::ZERO, |until| until.saturating_duration_since(began));
                    let left = left.max(self.pipeline.until_next());
                    let next = if left.is_zero() || self.log.is_empty() { None } else { runtime::receive(&self.commands, Some(left)) };
                    // To wait is no work.
                    began = runtime::now();
                    next
                }
            };
            let Some(command) = next else { return Ok(false) };
            if matches!(command, Command::Committed) && self.in_cluster.is_none() {
                // Whoever waits for that batch does not wait for this one.
                self.take_synced()?;
                self.sessions.flush();
            }
            self.handle(command)?;
            let ended = runtime::now();
            worked += ended - began;
            began = ended;
        }
        Ok(true)
    }

    fn handle(&mut self, command: Command) -> Result<(), Fault> {
        self.auditing.asking = command.session();
        if let Some(session) = self.auditing.asking {
            if self.in_cluster.is_some() && !self.is_served(session, &command) {
                return Ok(());
            }
            self.heard(session);
        }
        if self.must_hold(&command) {
            self.held.push_back(command);
            return Ok(());
        }
        let Some(command) = self.wait_behind(command)? else { return Ok(()) };
        let (deed, replies) = (audit::deed(&command), self.replies_made());
        self.carry_out(command)?;
        if let Some(deed) = deed {
            self.note_refusal(deed, replies);
        }
        Ok(())
    }

    fn carry_out(&mut self, command: Command) -> Result<(), Fault> {
        match command {
            Command::Opened { session, outbox, caller, client, client_version, schema_events, any_node: _ } => {
                self.clients.opened(session, &client, &client_version);
                self.sessions.open(session, outbox, caller, client, schema_events);
            }
            Command::Closed { session, graceful } => self.closed(session, graceful),
            Command::Heartbeat(_) | Command::Mark(_) => {}
            Command::Unheard(session) => self.dispatch.stop_listening(session),
            Command::Listening(session) => self.dispatch.listen(self.clock.now(), session),
            Command::Look(command, taken) => self.look(*command, taken)?,
            Command::Reply { session, frames } => self.replies.push(Reply::Frames { session, bytes: frames }),
            Command::Publish(command) => self.publish(*command)?,
            Command::Consume(asker, consume) => self.consume(asker, &consume)?,
            Command::Fetch(asker, fetch) => self.fetch(asker, &fetch)?,
            Command::Cancel(session, cancel) => self.cancel(session, cancel),
            Command::Credit(session, credit) => self.credit(session, &credit),
            Command::Unsubscribe(asker, unsubscribe) => self.unsubscribe(asker, &unsubscribe),
            Command::Settle(asker, opcode, settle) => self.settle(asker, opcode, &settle),
            Command::QueueCreate(asker, create) => self.queue_create(asker, create)?,
            Command::QueueUpdate(asker, update) => self.queue_update(asker, &update)?,
            Command::QueueDelete(asker, name) => self.queue_delete(asker, &name)?,
            Command::QueueInfo(asker, name) => self.queue_info(asker, &name),
            Command::QueuePurge(asker, name) => self.queue_purge(asker, &name)?,
            Command::QueueList(asker, list) => self.queue_list(asker, &list),
            Command::Audit(asker, audit) => self.audit(asker, &audit),
            Command::Audited(caller, deed) => self.deed_done(&caller, *deed),
            Command::GroupCreate(asker, request) => self.group_create(asker, &request)?,
            Command::GroupDelete(asker, request) => self.group_delete(asker, &request)?,
            Command::Register(command) => self.register(*command)?,
            Command::SchemaGet(asker, get) => self.schema_get(asker, &get),
            Command::SchemaList(asker, list) => self.schema_list(asker, &list),
            Command::SchemaActivate(command) => self.schema_activate(*command)?,
            Command::SchemaRetire(asker, select) => self.schema_retire(asker, &select)?,
            Command::SchemaClients(asker, name) => self.schema_clients(asker, &name),
            Command::SchemaDelete(asker, name) => self.schema_delete(asker, &name)?,
            Command::Peek(asker, peek) => self.peek(asker, &peek)?,
            Command::Explain(asker, request) => self.explain(asker, request)?,
            Command::Seek(asker, request) => self.seek(asker, &request)?,
            Command::CommitOffset(asker, commit) => self.commit_offset(asker, &commit)?,
            Command::DeadLetters(asker, dead_letters) => self.dead_letters(asker, &dead_letters)?,
            Command::Redrive(asker, redrive) => self.redrive(asker, &redrive)?,
            Command::DeadLettersPurge(asker, dead_letters) => self.dead_letters_purge(asker, &dead_letters)?,
            Command::TokenCreate(asker, create) => self.token_create(asker, &create)?,
            Command::TokenRotate(asker, rotate) => self.token_rotate(asker, &rotate)?,
            Command::TokenRevoke(asker, revoke) => self.token_revoke(asker, &revoke)?,
            Command::TokenList(asker) => self.token_list(asker),
            Command::Consumers(queue, reply) => {
                let _ = reply.send(self.consumers(queue.as_deref()));
            }
            Command::Stats(groups_of, after, reply) => {
                // Whoever asked may have gone; then nobody misses the answer.
                let _ = reply.send(self.stats(groups_of, &after));
            }
            Command::StatsOf(queue, reply) => {
                let _ = reply.send(self.state.queue_named(&queue).map(|queue| self.figures(queue, false)));
            }
            Command::LeasedFrom(leases, reply) => {
                let queue = |id| self.dispatch.queue_of(id).and_then(|id| self.state.queue(id)).map(|queue| queue.name.clone());
                let _ = reply.send(leases.iter().map(|bytes| reply::lease_id(bytes).ok().and_then(queue)).collect());
            }
            Command::Spare(outcome) => {
                if let Some(journal) = self.log.journal()
                    && let Err(error) = journal.add_spare(outcome)
                {
                    tracing::warn!(%error, "no spare journal segment; the next one is written when it is needed");
                }
            }
            Command::Synced(outcome, checkpoint) => self.synced(outcome?, checkpoint),
            Command::Checkpointed(outcome) => self.checkpointed(outcome?)?,
            Command::Prefetched(queue, seqs) => {
                self.payloads.prefetched(queue, seqs);
                self.dispatch.payloads_ready(queue);
            }
            // The turn looks for it by itself.
            Command::Committed => {}
            Command::Stop => self.stopping = true,
        }
        Ok(())
    }

    fn closed(&mut self, session: SessionId, graceful: bool) {
        let now = self.clock.now();
        self.client_gone(session, now);
        self.forget_fetches(session);
        for proposal in self.dispatch.disconnect(&self.state, now, session, graceful) {
            self.propose(now, proposal);
        }
        // The outbox is closed behind the replies that still wait for the commit.
        self.replies.push(Reply::End(session));
    }

    fn tick(&mut self) -> Result<(), Fault> {
        // From here on the broker acts by itself.
        self.auditing.asking = None;
        let now = self.clock.now();
        for proposal in self.dispatch.tick(&self.state, now) {
            self.propose(now, proposal);
        }
        self.expire_fetches(now);
        self.note_clients(now);
        self.write_denials();
        self.fall_due(now)
    }

    /// Takes up what dispatch proposes, and counts how messages end.
    fn propose(&mut self, now: qwerq_core::Millis, proposal: Proposal) {
        match &proposal {
            Proposal::Settle { group, ending: Ending::Acked, .. } => self.activities.of(group.queue).acked += 1,
            Proposal::Settle { ending: Ending::Dropped, .. } => self.parts.metrics.dropped.add(1),
            Proposal::Settle { ending: Ending::Expired, .. } => self.parts.metrics.expired.add(1),
            Proposal::Remove { ending: Ending::Expired, seqs, .. } => self.parts.metrics.expired.add(seqs.len() as u64),
            Proposal::DeadLetter(dead_letter) if dead_letter.reason == Reason::Expired => self.parts.metrics.expired.add(1),
            _ => {}
        }
        self.log.propose(now, proposal);
    }

    /// Makes the batch durable, applies it, and answers what waited for it.
    fn commit(&mut self) -> Result<(), Fault> {
        self.dead_letter_damaged()?;
        self.write_dead_letters()?;
        self.write()?;
        self.pending.clear();
        self.answer()?;
        self.firsts.clear();
        Ok(())
    }

    /// Makes room for another `bytes` in the batch, if there is not enough. What was in it is applied, and answered with the rest.
    fn make_room(&mut self, bytes: usize) -> Result<(), Fault> {
        if !self.log.has_room(bytes) {
            self.write()?;
            self.pending.clear();
        }
        Ok(())
    }

    /// Makes what is in the batch durable and applies it; nobody is answered yet.
    fn write(&mut self) -> Result<(), Fault> {
        if self.in_cluster.is_some() {
            return self.replicate();
        }
        self.await_all()?;
        let now = self.clock.now();
        let started = runtime::now();
        if let Some(committed) = self.log.commit(now)? {
            self.pipeline.took(runtime::since(started));
            self.traces.committed(started);
            self.wrote(started, committed, self.pending.messages);
        }
        Ok(())
    }

    /// Applies a batch that is durable now, with so many new messages.
    fn wrote(&mut self, started: Instant, committed: Committed, messages: u64) {
        self.parts.metrics.journal_sync_us.observe_duration(runtime::since(started));
        self.parts.metrics.journal_batch_entries.observe(messages.max(committed.entries.len() as u64));
        self.parts.metrics.journal_batch_bytes.observe(committed.appended.buffer.len() as u64);
        self.checkpoints.grew(committed.appended.buffer.len());
        self.apply(committed);
    }

    fn apply(&mut self, committed: Committed) {
        let Committed { appended, entries } = committed;
        let now = self.clock.now();
        for logged in entries {
            if let Body::Publish(publish) = &logged.body {
                let count = publish.items.len() as u64;
                self.parts.metrics.published.add(count);
                self.checkpoints.published(count);
                self.activities.of(publish.queue).published += count;
            }
            let (start, record) = (appended.position(logged.payload_at), &appended.buffer[logged.payload_at..]);
            let locate = |range: &_| Location::within(start, record, range);
            let applied = apply_entry(&mut self.state, &mut self.payloads.locations, logged.now, logged.body, locate);
            let first = match &applied {
                Applied::Published { first, .. } => *first,
                Applied::Moved { origin, moved, .. } => {
                    self.count_moved(origin, moved.len() as u64);
                    0
                }
                _ => 0,
            };
            self.firsts.push(first);
            self.dispatch.applied(&self.state, now, &applied);
        }
        if let Some(buffer) = self.payloads.keep(appended) {
            self.log.reuse(buffer);
        }
    }

    fn count_moved(&mut self, origin: &Origin, count: u64) {
        match origin {
            Origin::Failed { queue, .. } | Origin::Invalid { queue, .. } => {
                self.parts.metrics.dead_lettered.add(count);
                self.activities.of(*queue).dead_lettered += count;
            }
            Origin::Redriven { .. } => self.parts.metrics.redriven.add(count),
            Origin::Due { .. } => {}
        }
    }

    /// Commits one entry by itself: for changes of queues, groups and contracts, which later commands must see.
    fn commit_alone(&mut self, body: Body) -> Result<(), Fault> {
        self.commit()?;
        self.push_change(body);
        self.commit()
    }

    /// Sends the replies that waited for the commit.
    fn answer(&mut self) -> Result<(), Fault> {
        let mut replies = std::mem::take(&mut self.replies);
        self.auditing.answered += replies.len();
        let now = runtime::now();
        for reply in replies.drain(..) {
            match reply {
                Reply::Frames { session, bytes } => {
                    self.count_refusal(&bytes);
                    self.send(session, |out| out.extend_from_slice(&bytes));
                }
                Reply::Publish(reply) => {
                    self.latencies.published(reply.received, now);
                    if let Some((queue, traced)) = &reply.traced {
                        self.traces.published(queue, traced, &reply.items, reply.received, now);
                    }
                    self.answer_publish(reply);
                }
                Reply::Fetch(fetch) => self.begin_fetch(fetch)?,
                Reply::End(session) => {
                    // It gets nothing later in this turn.
                    self.hold_lease()?;
                    self.sessions.end(session);
                }
            }
        }
        self.replies = replies;
        Ok(())
    }

    /// Whatever way an ERROR came about, it goes out here.
    fn count_refusal(&self, frames: &[u8]) {
        if let Some(error) = audit::refusal_in(frames) {
            self.parts.metrics.refused(&error);
        }
    }

    fn answer_publish(&mut self, reply: PublishReply) {
        let mut results = std::mem::take(&mut self.scratch);
        results.clear();
        let mut duplicates = 0;
        for item in reply.items {
            match item {
                ItemReply::Stored { id, entry, at } => {
                    let seq = self.firsts[entry] + u64::from(at);
                    reply::put_stored_result(&mut results, id, Some(seq), reply.schema_version, false);
                }
                ItemReply::Delayed { id } => reply::put_stored_result(&mut results, id, None, reply.schema_version, false),
                ItemReply::Duplicate { id, seq } => {
                    duplicates += 1;
                    reply::put_stored_result(&mut results, id, seq, reply.schema_version, true);
                }
                ItemReply::DuplicateOfPending { id, queue, key } => {
                    duplicates += 1;
                    let seq = self.state.queue(queue).and_then(|queue| queue.remembered(&key));
                    reply::put_stored_result(&mut results, id, seq, reply.schema_version, true);
                }
                ItemReply::Refused(error) => {
                    self.parts.metrics.refused(&error);
                    reply::put_refused_result(&mut results, *error);
                }
                ItemReply::DeadLettered { id, error } => reply::put_dead_lettered_result(&mut results, id, *error),
            }
        }
        if duplicates > 0 {
            self.parts.metrics.duplicates.add(duplicates);
        }
        let durability = match self.parts.config.durability {
            _ if self.in_cluster.is_some() => wire::Durability::Quorum,
            Durability::Fsync => wire::Durability::Fsync,
            Durability::Interval(_) => wire::Durability::Interval,
            Durability::None => wire::Durability::None,
        };
        // Before the client hears of it: it may publish again at once.
        drop(reply.place);
        self.send(reply.asker.session, |out| {
            reply::put_publish_ack(out, reply.asker, &mut results, durability, reply.contract_unknown);
        });
        self.scratch = results;
    }

    /// Appends frames to a connection's outbox, if it is still there. Says how many bytes its client has not read by then.
    fn send(&mut self, id: SessionId, write: impl FnOnce(&mut Vec<u8>)) -> u64 {
        self.sessions.send(id, write)
    }
}

/// Applies one entry to the state and to what is known of payloads; for live batches and for replay.
pub(crate) fn apply_entry(
    state: &mut State,
    locations: &mut Locations,
    now: qwerq_core::Millis,
    body: Body,
    locate: impl Fn(&std::ops::Range<u32>) -> Location,
) -> Applied {
    let mut arriving = Vec::new();
    let stored = |state: &State, queue| state.queue(queue).map_or(0, |queue| queue.messages().count());
    let mut before = 0;
    match &body {
        Body::Publish(publish) => {
            let queue = state.queue(publish.queue).expect("admission checked that the queue exists");
            let located = |delayed: bool| {
                let items = publish.items.iter().filter(move |item: &&Item| (item.due != 0) == delayed);
                items.map(|item| locate(&item.stored))
            };
            locations.add((queue.id, Space::Live), queue.next_seq(), located(false));
            locations.add((queue.id, Space::Delayed), queue.next_delayed(), located(true));
        }
        Body::Moved(moved) => arriving = moved.items.iter().map(|item| locate(&item.stored)).collect(),
        Body::GroupDeleted { queue, .. } | Body::Sought { queue, .. } | Body::SettledThrough { queue, .. } => {
            before = stored(state, *queue)
        }
        _ => {}
    }
    let applied = state.apply(qwerq_core::Entry { now, body });
    match &applied {
        Applied::Settled(settle) => forget_removed(state, locations, settle.queue, &settle.seqs),
        Applied::Moved { origin, to, first, moved, .. } => {
            match origin {
                Origin::Due { queue, keys } => {
                    keys.iter().for_each(|key| locations.remove((*queue, Space::Delayed), key.number..key.number + 1));
                }
                Origin::Failed { queue, seqs, .. } | Origin::Redriven { from: queue, seqs, .. } => {
                    forget_removed(state, locations, *queue, seqs);
                }
                Origin::Invalid { .. } => {}
            }
            locations.add((*to, Space::Live), *first, moved.iter().map(|at| arriving[*at]));
        }
        Applied::Removed { queue, seqs, .. } => forget_removed(state, locations, *queue, seqs),
        Applied::Floored { queue, to, delayed_to, .. } => {
            locations.remove((*queue, Space::Live), 0..*to);
            locations.remove((*queue, Space::Delayed), 0..*delayed_to);
        }
        Applied::Queue(queue) if state.queue(*queue).is_none() => {
            locations.drop_queue(*queue);
            gone::give_back(state.take_gone());
        }
        // All locations are looked at, so only when something went.
        Applied::Group(queue, _) | Applied::Sought(queue, _) | Applied::SettledThrough(queue, _) => {
            if let Some(queue) = state.queue(*queue).filter(|queue| queue.messages().count() < before) {
                locations.retain((queue.id, Space::Live), |seq| queue.messages().get(seq).is_some());
            }
        }
        _ => {}
    }
    applied
}

/// Forgets where those of `seqs` are that are not stored any more.
fn forget_removed(state: &State, locations: &mut Locations, queue: qwerq_core::QueueId, seqs: &[qwerq_core::Seq]) {
    let Some(messages) = state.queue(queue).map(qwerq_core::Queue::messages) else { return };
    for seq in seqs.iter().filter(|seq| messages.get(**seq).is_none()) {
        locations.remove((queue, Space::Live), *seq..*seq + 1);
    }
}
