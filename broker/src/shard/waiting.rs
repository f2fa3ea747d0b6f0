//! Commands that cannot run yet. Each session has its own queue of them, so its commands keep their
//! order while other sessions continue.
//!
//! [`Reason`] lists why a command waits. The code that removes a reason calls [`Shard::resume`],
//! which handles the commands again from the start.

use std::collections::BTreeMap;

use qwerq_core::{QueueId, SessionId};
use rustc_hash::{FxHashMap, FxHashSet};

use super::context::RequestContext;
use super::jobs::pages;
use super::{Command, Fault, Shard};

/// What a command waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reason {
    /// The end of a checkpoint (`storage/checkpoint.rs`). Only commands that are [in
    /// order](Command::is_in_order) wait for it, so acks pass. It sorts first: a session that has
    /// this reason and another one queues such commands for this one.
    Checkpoint,
    /// The commit of a new queue or group (`publish/new_queues.rs`).
    Creation,
    /// Messages of this queue that are being read from the disk (`storage/cold_reads.rs`).
    Disk(QueueId),
    /// The next step of dispatch, which is sorting the group of a FETCH without a request id
    /// (`delivery/fetch.rs`).
    Sorting,
    /// This session's turn in the queue of jobs (`jobs/pages.rs`).
    Job(SessionId),
}

/// A command that waits.
pub(super) struct Queued {
    pub(super) command: Command,
    pub(super) context: RequestContext,
    reason: Reason,
    /// Its position among the commands of all sessions.
    arrival: u64,
}

#[derive(Default)]
struct SessionQueue {
    /// At most two reasons: [`Reason::Checkpoint`], and that of a command which bypassed it.
    reasons: Vec<Reason>,
    commands: Vec<Queued>,
}

/// The queues of all sessions that wait.
#[derive(Default)]
pub(super) struct Waiting {
    sessions: FxHashMap<SessionId, SessionQueue>,
    by_reason: BTreeMap<Reason, Vec<SessionId>>,
    arrivals: u64,
    /// The names of the queues that the batch creates.
    pub(super) new_queues: FxHashSet<String>,
}

impl Waiting {
    /// Whether any command waits for this reason.
    pub(super) fn has(&self, reason: Reason) -> bool {
        self.by_reason.contains_key(&reason)
    }

    /// Whether any command of this session waits.
    pub(super) fn has_commands_of(&self, session: SessionId) -> bool {
        self.sessions.contains_key(&session)
    }

    /// Returns the reason for which earlier commands of the same session wait, if `command` must
    /// not overtake them.
    #[inline]
    pub(super) fn ahead_of(&self, command: &Command) -> Option<Reason> {
        if self.sessions.is_empty() {
            return None;
        }
        let reasons = self.sessions.get(&command.session()?)?.reasons.iter().copied();
        reasons.filter(|reason| *reason != Reason::Checkpoint || command.is_in_order()).min()
    }

    /// Adds a command to the queue of its session.
    pub(super) fn push(&mut self, reason: Reason, context: RequestContext, command: Command) {
        let session = command.session().expect("only commands of sessions wait");
        let queue = self.sessions.entry(session).or_default();
        if !queue.reasons.contains(&reason) {
            queue.reasons.push(reason);
            self.by_reason.entry(reason).or_default().push(session);
        }
        if matches!(command, Command::Closed { .. }) && reason == Reason::Job(session) {
            queue
                .commands
                .iter_mut()
                .filter(|queued| queued.reason == reason)
                .for_each(|queued| pages::cancel(&mut queued.command));
        }
        self.arrivals += 1;
        queue.commands.push(Queued { command, context, reason, arrival: self.arrivals });
    }

    /// Removes the commands that wait for this reason, and returns them in the order of their
    /// arrival.
    pub(super) fn take(&mut self, reason: Reason) -> Vec<Queued> {
        let mut taken = Vec::new();
        for session in self.by_reason.remove(&reason).unwrap_or_default() {
            let queue =
                self.sessions.get_mut(&session).expect("a session with a reason has a queue");
            taken.extend(queue.commands.extract_if(.., |queued| queued.reason == reason));
            queue.reasons.retain(|other| *other != reason);
            if queue.reasons.is_empty() {
                self.sessions.remove(&session);
            }
        }
        taken.sort_by_key(|queued| queued.arrival);
        taken
    }
}

impl Shard {
    /// Returns why a command must wait, or `None` if it can run now.
    #[inline]
    pub(super) fn reason_to_wait(&mut self, command: &Command) -> Option<Reason> {
        let reason = (self.leader.waiting.ahead_of(command))
            .or_else(|| self.needs_checkpoint(command).then_some(Reason::Checkpoint))
            .or_else(|| self.missing_target(command).map(|_| Reason::Creation))
            .or_else(|| self.must_sort_for(command).then_some(Reason::Sorting))
            .or_else(|| self.prefetch_for(command).map(Reason::Disk))
            .or_else(|| self.defer_page(command).map(Reason::Job))?;
        if reason == Reason::Creation {
            self.create_queue_for(command);
        }
        Some(reason)
    }

    /// Handles the commands that have waited for this reason. Some may wait again.
    pub(super) fn resume(&mut self, reason: Reason) -> Result<(), Fault> {
        for queued in self.leader.waiting.take(reason) {
            self.handle_again(queued)?;
        }
        Ok(())
    }

    pub(super) fn handle_again(&mut self, queued: Queued) -> Result<(), Fault> {
        self.handle_with(queued.context, queued.command)
    }
}
