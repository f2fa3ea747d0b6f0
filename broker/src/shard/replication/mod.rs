//! The shard in a cluster: it serves clients while its node leads, and applies committed entries
//! while another node does.
//!
//! A leadership begins when the shard applies the Epoch that it proposed in its node's term. All
//! earlier entries are applied by then, and dispatch is built from the state. It ends when the node
//! no longer leads, or cannot be sure that it does. Every connection then gets `not-leader` and is
//! closed, and all leases end. Open proposals may still be committed later; they are applied like
//! the entries of another leader.

pub(super) mod bootstrap;
mod observers;
#[cfg(test)]
pub(super) mod simulated;

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use qwerq_core::{Body, Dispatch, Entry, Format, SessionId};
use qwerq_storage::journal::{Appended, Position};
use qwerq_storage::store::Location;

use super::Shard;
use super::command::Command;
use super::commit::log::{BatchEntry, Committed};
use super::context::RequestContext;
use super::fault::Fault;
use super::leader::Leader;
use super::timers::Stage;
use crate::clock::Clock;
use crate::cluster::turn::Turn;
use crate::cluster::{CommittedEntry, Interruption, Leadership, LeadershipChange, Link};
use crate::limits::LEADER_HEARTBEAT;
use crate::replay::apply::apply_entry;
use crate::runtime;
use bootstrap::not_leader;
use observers::{Observers, redirect};

/// The maximum number of commands, and of committed entries, that a follower handles in one turn.
const AT_ONCE: usize = 1_024;

/// The journal overhead of an entry.
const ENTRY_BYTES: usize = 64;

/// The shard's replication state.
pub(super) struct InCluster {
    pub(super) link: Link,
    /// Whether the shard serves clients, and in which term.
    leadership: Leadership,
    observers: Observers,
    /// Whether the last turn as a follower reached its limit of committed entries.
    has_entries_left: bool,
    /// Whether the bootstrap is known to have ended, so that a majority of the peers votes.
    is_formed: bool,
}

impl InCluster {
    pub(super) fn new(link: Link) -> InCluster {
        InCluster {
            link,
            leadership: Leadership::new(runtime::random()),
            observers: Observers::default(),
            has_entries_left: false,
            is_formed: false,
        }
    }
}

/// The journal position of a committed proposal of this shard.
pub(super) struct CommittedAt {
    index: u64,
    position: Position,
}

impl CommittedAt {
    /// Pairs the proposal's bytes with this position.
    pub(super) fn of(&self, buffer: Bytes) -> Appended {
        let CommittedAt { index, position } = *self;
        Appended {
            first_index: index,
            last_index: index,
            segment: position.segment,
            base: position.offset,
            buffer,
            synced: true,
        }
    }
}

/// Some of these are `#[inline(never)]`, to keep them out of the hot path of a single broker.
impl Shard {
    /// Whether this node is a follower, which serves no clients.
    pub(super) fn is_follower(&self) -> bool {
        self.in_cluster.as_ref().is_some_and(|in_cluster| in_cluster.leadership.serving().is_none())
    }

    /// Checks that this node may serve at this moment, or fails with [`Fault::Deposed`].
    pub(super) fn confirm_leadership(&self) -> Result<(), Fault> {
        let Some(in_cluster) = &self.in_cluster else { return Ok(()) };
        let Some(term) = in_cluster.leadership.serving() else { return Err(Fault::Deposed) };
        match in_cluster.link.may_serve(term) || in_cluster.link.await_lease(term) {
            true => Ok(()),
            false => Err(Fault::Deposed),
        }
    }

    /// Begins a leader's turn: checks the lease and applies the committed entries. Returns whether
    /// they included batches of its own.
    pub(super) fn begin_turn(&mut self) -> Result<bool, Fault> {
        if self.in_cluster.is_none() {
            return Ok(false);
        }
        let has_arrived = self.take_replicated()?;
        self.interruption()?;
        if let Some((_, since)) = self.leader.pipeline.oldest_proposal() {
            self.check_proposal_timeout(since)?;
        }
        Ok(has_arrived)
    }

    /// Applies the entries that were committed since a leader's turn began, so that their clients
    /// can prepare their next messages while the turn continues.
    pub(super) fn take_replicated_in_turn(&mut self) -> Result<(), Fault> {
        if self.in_cluster.is_some() && !self.is_follower() && self.take_replicated()? {
            self.sessions.flush();
        }
        Ok(())
    }

    /// Checks the lease and applies the committed entries. Returns whether they included batches of
    /// this leader.
    fn take_replicated(&mut self) -> Result<bool, Fault> {
        self.confirm_leadership()?;
        let mut has_arrived = false;
        while let Some(entry) = self.link().take() {
            match self
                .leader
                .pipeline
                .oldest_proposal()
                .and_then(|(serial, _)| self.own_proposal_position(&entry, serial))
            {
                Some(place) => {
                    self.checkpoints.grew(ENTRY_BYTES);
                    self.complete_replicated_batch(place)?;
                    has_arrived = true;
                }
                None => self.apply_foreign(&entry)?,
            }
        }
        Ok(has_arrived)
    }

    /// Runs one turn as a follower.
    #[inline(never)]
    pub(super) fn follow(&mut self, may_wait: bool) -> Result<(), Fault> {
        // A leader picks up committed entries without being woken, so a former leader must check
        // whether it may sleep.
        let may_wait = may_wait
            && !self.has_entries_left()
            && (self.link().may_leave() || self.awaits_checkpoint_for_memory());
        if let Some(first) = self.receive(may_wait) {
            self.handle(first)?;
        }

        for _ in 1..AT_ONCE {
            let Ok(command) = self.commands.try_recv() else { break };
            self.handle(command)?;
        }
        let mut taken = 0;
        while taken < AT_ONCE
            && !self.awaits_checkpoint_for_memory()
            && let Some(entry) = self.link().take()
        {
            self.apply_foreign(&entry)?;
            taken += 1;
            if self.has_filled_generation_memory() {
                // End the turn, so that a checkpoint can begin.
                taken = AT_ONCE;
            }
        }

        self.interruption()?;
        // These replies are for connections that were closed when the leadership ended.
        self.leader.replies.clear();
        self.seek_leadership();
        self.in_cluster.as_mut().expect("only a shard of a cluster comes here").has_entries_left =
            taken == AT_ONCE;
        self.run_timers(Stage::End)
    }

    /// Whether a follower's last turn has left committed entries.
    pub(super) fn has_entries_left(&self) -> bool {
        self.is_follower()
            && self.in_cluster.as_ref().is_some_and(|in_cluster| in_cluster.has_entries_left)
    }

    /// Whether Raft has made this node the leader, and the shard does not serve yet.
    pub(super) fn is_elected_but_follows(&self) -> bool {
        self.is_follower()
            && self.in_cluster.as_ref().is_some_and(|in_cluster| in_cluster.link.leads().is_some())
    }

    fn link(&mut self) -> &mut Link {
        &mut self.in_cluster.as_mut().expect("only a shard of a cluster comes here").link
    }

    fn interruption(&mut self) -> Result<(), Fault> {
        match self.link().interruption() {
            None => Ok(()),
            Some(Interruption::Failed) => Err(Fault::Cluster),
            Some(Interruption::Replaced) => {
                // A shard that was asked to stop has no successor. The next start replaces the files.
                self.replaced |= !self.stopping;
                self.stopping = true;
                Ok(())
            }
        }
    }

    /// Whether the shard should run a connection's command: the node leads, and the connection is
    /// not an observer. Other commands are answered here.
    #[inline(never)]
    pub(super) fn is_served(&mut self, session: SessionId, command: &Command) -> bool {
        let follows = self.is_follower();
        let cluster = self.deps.cluster.as_ref();
        let InCluster { link, leadership, observers, is_formed, .. } =
            self.in_cluster.as_deref_mut().expect("only a shard of a cluster comes here");
        if let Command::Opened { outbox, any_node, .. } = command {
            if *any_node {
                observers.add(session, outbox);
                return false;
            }

            *is_formed = *is_formed
                || !follows && cluster.is_none_or(|cluster| cluster.status().waits.is_none());
            let Some(term) = leadership.serving().filter(|_| *is_formed) else {
                redirect(&self.deps.calls, session, outbox, &not_leader(cluster));
                return false;
            };
            outbox.set_fence(link.fence(term));
            return true;
        }

        // A connection that got `not-leader` is not served, even if this node leads a moment later.
        !observers.answer(session, command, || not_leader(cluster))
            && !follows
            && self.sessions.get(session).is_some()
    }

    /// Closes the connections of observers.
    pub(super) fn close_observers(&mut self) {
        if let Some(in_cluster) = &mut self.in_cluster {
            in_cluster.observers.close();
        }
    }

    /// Proposes the Epoch that begins a leadership, once this node leads.
    fn seek_leadership(&mut self) {
        let epoch = self.state.epoch() + 1;
        let Some(in_cluster) = self.in_cluster.as_mut() else { return };
        let term = in_cluster.link.leads().filter(|term| in_cluster.link.may_begin(*term));
        let Some((term, serial)) = in_cluster.leadership.seeks(term, runtime::now()) else {
            return;
        };

        // A quorum has answered in this term, so its clock reports have arrived.
        let clock = Clock::continuing(&self.state, in_cluster.link.time.start_time(&self.state));
        self.log.push(clock.now(), Body::Epoch { epoch });
        self.log.push(clock.now(), Body::ClientsWatched);
        if self.state.format() < Format::NEWEST {
            // The cluster may not have passed the last release's gate. This leader writes that
            // format at least, and has refused every peer that cannot read it.
            self.log.push(clock.now(), Body::FormatRaised { format: Format::PREVIOUS });
        }
        self.propose_broker_id(clock.now());
        let proposal = self.log.proposal(clock.now(), term, serial).expect("there is an entry");
        self.link().propose(proposal.0);
    }

    /// Applies a committed entry that this turn has not proposed.
    #[inline(never)]
    fn apply_foreign(&mut self, entry: &CommittedEntry) -> Result<(), Fault> {
        let Some((bytes, position)) = &entry.turn else {
            self.checkpoints.grew(ENTRY_BYTES);
            return Ok(());
        };
        self.checkpoints.grew(ENTRY_BYTES + bytes.len());
        let unreadable = || Fault::Unreadable { index: entry.index };
        let mut turn = Turn::read(bytes).ok_or_else(unreadable)?;
        if !Leadership::counts(turn.term, entry.term) {
            tracing::debug!(
                index = entry.index,
                "a batch was proposed after its leadership ended; no node applies it"
            );
            return Ok(());
        }

        let appended = CommittedAt { index: entry.index, position: *position }.of(bytes.clone());
        let mut tokens = Vec::new();
        while let Some(next) = turn.next_entry() {
            let (kind, at, payload) = next.ok_or_else(unreadable)?;
            let Entry { now, mut body } =
                Entry::decode(kind, &payload).map_err(|_| unreadable())?;
            if let Body::Epoch { epoch } = &mut body {
                // The proposer may not have known the latest epoch.
                *epoch = self.state.epoch() + 1;
            }

            if let Body::Token { name, .. } = &body {
                tokens.push(name.clone());
            }
            // A former leader still has the metrics that it counted.
            if let Body::QueueDeleted { queue } = &body
                && let Some(queue) = self.state.queue(*queue)
            {
                self.deps.metrics.forget_queue(&queue.name);
                let is_copy = !queue.options.origin.is_empty();
                self.deps.metrics.deleted_copies.note(&queue.name, is_copy);
                self.activities.forget(queue.id);
            }

            let base = appended.position(at);
            let locate = |range: &_| Location::within(base, &payload, range);
            apply_entry(&mut self.state, &mut self.payloads.locations, now, body, locate);
        }

        if !tokens.is_empty() {
            self.admin(RequestContext::BROKER).follow_tokens(&tokens);
        }
        let in_cluster = self.in_cluster.as_ref().expect("only a shard of a cluster comes here");
        match in_cluster.leadership.applied(turn.serial, in_cluster.link.leads()) {
            LeadershipChange::None => Ok(()),
            LeadershipChange::Begins(term) => self.begin_leadership(term),
            LeadershipChange::Ends => Err(Fault::Deposed),
        }
    }

    fn begin_leadership(&mut self, term: u64) -> Result<(), Fault> {
        let time = Arc::clone(&self.link().time);
        self.clock = Clock::continuing(&self.state, time.start_time(&self.state));
        time.lead(term, self.clock.now());

        self.deps.registry.clear();
        self.deps.policies.clear();
        self.announce_broker_id();
        self.planner().restore_contracts()?;
        self.leader.begin(
            &self.state,
            Dispatch::beginning_at(&self.state, runtime::random(), self.clock.now()),
        );
        let created_at = |name: &str| {
            self.state.queue_named(name).map(|queue| self.clock.wall_at(queue.created_at))
        };
        self.deps.metrics.forget_refusals_of_deleted(created_at);
        self.view().await_responders();
        self.begin_history("this node began to lead");
        self.record_opening();
        let in_cluster = self.in_cluster.as_mut().expect("only a shard of a cluster comes here");
        in_cluster.leadership.begin(term);
        in_cluster.link.set_serving(Some(term));
        tracing::info!(term, epoch = self.state.epoch(), "this node leads and serves clients");
        Ok(())
    }

    /// Ends the leadership and closes all connections.
    #[inline(never)]
    pub(super) fn depose(&mut self) {
        let in_cluster = self.in_cluster.as_mut().expect("only a shard of a cluster comes here");
        in_cluster.leadership.end();
        let connections = self.sessions.count();
        let sessions: Vec<_> = self.sessions.take_all().collect();
        in_cluster.link.set_closing(sessions.iter().map(|(_, session)| &session.outbox));
        if in_cluster.link.is_handing_over() {
            tracing::info!(connections, "this node hands over its leadership and its clients");
        } else {
            tracing::warn!(
                connections,
                "this node does not lead any more, and has closed its connections; if this \
                 repeats, check the network and the disks with `qwer-q cluster status`"
            );
        }
        in_cluster.link.set_serving(None);
        let error = not_leader(self.deps.cluster.as_ref());
        for (id, session) in sessions {
            // The frames of this turn may reflect a state that another leader has changed since.
            session.outbox.forget_held();
            redirect(&self.deps.calls, id, &session.outbox, &error);
        }

        self.leader = Leader::empty(self.deps.config.commits);
        // These three outlive the leadership, but hold state that belongs to it.
        self.log.discard();
        self.history.pause(self.clock.now());
        self.deps.policies.views.clear();
    }

    /// Proposes the batch, waits for its commit and applies it, without sending replies.
    #[inline(never)]
    pub(super) fn replicate(&mut self) -> Result<(), Fault> {
        self.await_all()?;
        let started = runtime::now();
        let Some((serial, proposal, entries)) = self.propose_batch()? else { return Ok(()) };
        let place = self.await_proposal(serial, started)?;
        self.leader.pipeline.record_commit_time(runtime::since(started));
        self.traces.committed(started);
        self.apply_committed(
            started,
            Committed { appended: place.of(proposal), entries },
            self.leader.pending.messages,
        );
        Ok(())
    }

    /// Proposes the batch, and returns its serial number, bytes and entries. Returns `None` if the
    /// batch is empty.
    pub(super) fn propose_batch(&mut self) -> Result<Option<(u64, Bytes, Vec<BatchEntry>)>, Fault> {
        let now = self.clock.now();
        let in_cluster = self.in_cluster.as_mut().expect("only a shard of a cluster comes here");
        let Some(term) = in_cluster.leadership.serving() else { return Err(Fault::Deposed) };
        let serial = in_cluster.leadership.number();
        let Some((proposal, entries)) = self.log.proposal(now, term, serial) else {
            return Ok(None);
        };
        in_cluster.link.propose(proposal.clone());
        Ok(Some((serial, proposal, entries)))
    }

    /// Waits until a proposal of this leadership is committed.
    pub(super) fn await_proposal(
        &mut self,
        serial: u64,
        since: Instant,
    ) -> Result<CommittedAt, Fault> {
        loop {
            let Some(entry) = self.link().wait(runtime::now() + LEADER_HEARTBEAT) else {
                self.interruption()?;
                self.check_proposal_timeout(since)?;
                continue;
            };
            if let Some(place) = self.own_proposal_position(&entry, serial) {
                self.checkpoints.grew(ENTRY_BYTES);
                return Ok(place);
            }
            self.apply_foreign(&entry)?;
        }
    }

    /// Fails with [`Fault::Deposed`] if the leader should stop waiting for the proposal that it
    /// made at `since`.
    fn check_proposal_timeout(&self, since: Instant) -> Result<(), Fault> {
        let in_cluster = self.in_cluster.as_ref().expect("only a shard of a cluster comes here");
        let is_followed =
            in_cluster.leadership.serving().is_some_and(|term| in_cluster.link.is_followed(term));
        match in_cluster.leadership.waits(
            since,
            runtime::now(),
            in_cluster.link.raft_term(),
            is_followed,
        ) {
            true => Ok(()),
            false => Err(Fault::Deposed),
        }
    }

    /// Returns the position of a committed entry if it is this leadership's proposal number
    /// `serial`.
    fn own_proposal_position(&self, entry: &CommittedEntry, serial: u64) -> Option<CommittedAt> {
        let in_cluster = self.in_cluster.as_ref().expect("only a shard of a cluster comes here");
        let (bytes, position) = entry.turn.as_ref()?;
        let is_own = Some(entry.term) == in_cluster.leadership.serving()
            && Turn::read(bytes).is_some_and(|turn| turn.serial == serial);
        is_own.then_some(CommittedAt { index: entry.index, position: *position })
    }
}
