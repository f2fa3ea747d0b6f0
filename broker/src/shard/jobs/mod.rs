//! Jobs: requests that are too long for one turn. They run in steps, and all steps of a turn share
//! one [`Budget`].
//!
//! Sessions are served round-robin, so one with many jobs does not delay the others. A job ends
//! with its session. To add a job, implement [`Job`] and call [`Shard::start_job`]. `pages.rs` has
//! the requests whose client asks for each step.

pub(super) mod budget;
pub(super) mod delayed_search;
pub(super) mod pages;
pub(super) mod reads;
mod retries;
mod seeks;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use qwerq_core::SessionId;

use super::{Fault, Shard};
use budget::{Budget, Meter};

/// The remainder of a job after a step, or `None` if it has finished and replied.
pub(super) type Remainder = Option<Box<dyn Job>>;

/// A long request that runs in bounded steps, so that it does not block the shard.
pub(super) trait Job: Send {
    /// Makes progress until `meter` indicates that the step should end. Other commands may have
    /// changed the state since the last step.
    fn step(self: Box<Self>, shard: &mut Shard, meter: &mut Meter) -> Result<Remainder, Fault>;
}

/// The unfinished jobs.
#[derive(Default)]
pub(super) struct Jobs {
    /// The jobs of each session that has some. The first session runs next.
    queue: VecDeque<(SessionId, VecDeque<Box<dyn Job>>)>,
    pub(super) budget: Budget,
}

impl Jobs {
    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Queues a job for a later turn.
    pub(super) fn push(&mut self, session: SessionId, job: Box<dyn Job>) {
        match self.queue.iter_mut().rfind(|(owner, _)| *owner == session) {
            Some((_, jobs)) => jobs.push_back(job),
            None => self.queue.push_back((session, VecDeque::from([job]))),
        }
    }

    /// Queues a single-step job ahead of the other jobs of its session. Use it for a request that
    /// blocks the session's acks and heartbeats.
    pub(super) fn push_first(&mut self, session: SessionId, job: Box<dyn Job>) {
        match self.queue.iter_mut().rfind(|(owner, _)| *owner == session) {
            Some((_, jobs)) => jobs.push_front(job),
            None => self.push(session, job),
        }
    }

    /// Takes the first job of the first session, and moves that session to the back.
    fn pop(&mut self) -> Option<(SessionId, Box<dyn Job>)> {
        let (session, mut jobs) = self.queue.pop_front()?;
        let job = jobs.pop_front()?;
        if !jobs.is_empty() {
            self.queue.push_back((session, jobs));
        }
        Some((session, job))
    }

    /// Drops the jobs of a session that has closed.
    pub(super) fn end(&mut self, session: SessionId) {
        self.queue.retain(|(owner, _)| *owner != session);
    }
}

impl Shard {
    /// Starts a job. Its first step runs at once if the turn has budget left, so a short request
    /// needs no further turn.
    pub(super) fn start_job(&mut self, session: SessionId, job: Box<dyn Job>) -> Result<(), Fault> {
        if self.leader.jobs.budget.is_spent() {
            self.leader.jobs.push(session, job);
            return Ok(());
        }
        self.step_job(session, job)
    }

    /// Runs one step for each session at the start of a turn, while the budget lasts.
    pub(super) fn run_jobs(&mut self) -> Result<(), Fault> {
        self.leader.jobs.budget = Budget::default();
        for _ in 0..self.leader.jobs.queue.len() {
            if self.leader.jobs.budget.is_spent()
                || self.leader.large_replies.is_turn_limit_reached()
            {
                break;
            }
            let Some((session, job)) = self.leader.jobs.pop() else { break };
            self.step_job(session, job)?;
        }
        // The requests of this turn get a budget of their own, so that old and new jobs cannot
        // starve each other.
        self.leader.jobs.budget = Budget::default();
        Ok(())
    }

    fn step_job(&mut self, session: SessionId, job: Box<dyn Job>) -> Result<(), Fault> {
        self.deps.metrics.job_steps.add(1);
        let mut meter = self.leader.jobs.budget.meter();
        if let Some(rest) = job.step(self, &mut meter)? {
            self.leader.jobs.push(session, rest);
        }
        self.leader.jobs.budget.charge(&meter);
        self.audit_reveals()
    }
}
