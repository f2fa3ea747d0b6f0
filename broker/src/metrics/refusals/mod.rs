//! Keeps the recent refusals of each queue: the sender, the error, and a prefix of one payload.
//!
//! The caller has checked the sender's permission for the queue. The memory is bounded, whatever
//! clients send. See `queue.rs`, which folds the refusals of one queue.

mod field;
mod queue;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use qwerq_proto::{name, wire};

pub(crate) use field::field_of;
use queue::{Batch, OfQueue};

/// The limits for queues that are known to exist.
const EXISTING: Limits = Limits { queues: 1_000, rows: 4_000 };

/// The limits for all other names. They are separate, so that such names cannot evict an existing
/// queue.
const OTHER_NAMES: Limits = Limits { queues: 100, rows: 400 };

/// The client that has sent messages.
#[derive(Debug, Clone, Copy, Default)]
pub struct Sender<'a> {
    /// The name that the client reported.
    pub client: &'a str,
    /// Its address, or empty for the broker itself.
    pub from: &'a str,
}

/// Messages that one client has sent together to one queue.
#[derive(Debug, Clone, Copy)]
pub struct Sent<'a> {
    /// The queue that the client has named.
    pub queue: &'a str,
    /// The queue is known to exist.
    pub exists: bool,
    /// The client.
    pub sender: Sender<'a>,
}

/// What the broker did with a message that broke a rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// It has not stored the message.
    Refused,
    /// It has stored the message as a dead letter.
    DeadLettered,
    /// It has stored the message, and only warns.
    Accepted,
}

impl Outcome {
    /// The `outcome` of a [`wire::Refusal`].
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Outcome::Refused => "refused",
            Outcome::DeadLettered => "dead-lettered",
            Outcome::Accepted => "accepted",
        }
    }
}

/// Messages with the same error.
#[derive(Debug, Clone, Copy)]
pub struct Refusal<'a> {
    /// What happened to the messages.
    pub outcome: Outcome,
    /// The error. Its details `path` and `rule` name the field and the value rule.
    pub error: &'a wire::Error,
    /// The payload of one of them. Only its beginning is copied.
    pub payload: &'a [u8],
    /// The number of messages.
    pub messages: u64,
}

impl<'a> Refusal<'a> {
    /// One message.
    #[must_use]
    pub fn of(outcome: Outcome, error: &'a wire::Error, payload: &'a [u8]) -> Refusal<'a> {
        Refusal { outcome, error, payload, messages: 1 }
    }
}

/// The refusals of all queues. Only a request with a refusal takes the lock, and it takes it once.
#[derive(Debug, Default)]
pub(super) struct Refusals(Mutex<Tables>);

#[derive(Debug, Default)]
struct Tables {
    existing: Table,
    other_names: Table,
}

#[derive(Debug, Clone, Copy)]
struct Limits {
    queues: usize,
    rows: usize,
}

#[derive(Debug, Default)]
struct Table {
    queues: HashMap<String, OfQueue>,
    /// The rows of all its queues.
    rows: usize,
}

impl Refusals {
    fn lock(&self) -> MutexGuard<'_, Tables> {
        // After a panic a count may be wrong, and nothing else depends on it.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn note<'a>(
        &self,
        now_ms: u64,
        sent: Sent<'_>,
        refusals: impl IntoIterator<Item = Refusal<'a>>,
    ) {
        let batch = Batch::of(now_ms, refusals);
        if batch.is_empty() || !name::is_valid(sent.queue) {
            return;
        }
        let Tables { existing, other_names } = &mut *self.lock();
        if !sent.exists && !existing.queues.contains_key(sent.queue) {
            return other_names.add(sent, &batch, OTHER_NAMES);
        }
        if let Some(earlier) = other_names.remove(sent.queue) {
            existing.rows += earlier.len();
            existing.queues.insert(sent.queue.to_owned(), earlier);
        }
        existing.add(sent, &batch, EXISTING);
    }

    pub(super) fn of(&self, queue: &str) -> Vec<wire::Refusal> {
        let tables = self.lock();
        let found =
            tables.existing.queues.get(queue).or_else(|| tables.other_names.queues.get(queue));
        found.map_or_else(Vec::new, |refusals| refusals.since(0))
    }

    /// Applies `read` to each queue, omitting queues for which it returns `None`.
    fn each<T>(&self, read: impl Fn(&OfQueue) -> Option<T>) -> HashMap<String, T> {
        let tables = self.lock();
        let queues = tables.existing.queues.iter().chain(&tables.other_names.queues);
        queues
            .filter_map(|(queue, refusals)| read(refusals).map(|found| (queue.clone(), found)))
            .collect()
    }

    pub(super) fn since(&self, since_ms: u64) -> HashMap<String, Vec<wire::Refusal>> {
        self.each(|refusals| Some(refusals.since(since_ms)).filter(|rows| !rows.is_empty()))
    }

    pub(super) fn refused_lately(&self, now_ms: u64) -> HashMap<String, u64> {
        self.each(|refusals| Some(refusals.refused_lately(now_ms)).filter(|count| *count > 0))
    }

    pub(super) fn forget(&self, queue: &str) {
        let mut tables = self.lock();
        tables.existing.remove(queue);
        tables.other_names.remove(queue);
    }

    /// Forgets the queues that were deleted since their last refusal. `created_at` returns a
    /// queue's creation time, if it exists.
    pub(super) fn forget_deleted(&self, created_at: impl Fn(&str) -> Option<u64>) {
        let table = &mut self.lock().existing;
        table.queues.retain(|queue, refusals| {
            created_at(queue).is_some_and(|at_ms| at_ms <= refusals.last_ms())
        });
        table.rows = table.queues.values().map(OfQueue::len).sum();
    }
}

impl Table {
    fn add(&mut self, sent: Sent<'_>, batch: &Batch<'_>, limits: Limits) {
        if !self.queues.contains_key(sent.queue) {
            self.queues.insert(sent.queue.to_owned(), OfQueue::default());
        }
        let refusals = self.queues.get_mut(sent.queue).expect("just inserted");
        self.rows -= refusals.len();
        refusals.add(sent.sender, batch);
        self.rows += refusals.len();
        if self.queues.len() > limits.queues {
            let others = self.queues.iter().filter(|(queue, _)| *queue != sent.queue);
            let oldest = others
                .min_by_key(|(_, refusals)| refusals.last_ms())
                .map(|(queue, _)| queue.clone());
            self.remove(&oldest.expect("there are many queues"));
        }

        while self.rows > limits.rows {
            self.queues
                .values_mut()
                .max_by_key(|refusals| refusals.len())
                .expect("there are many rows")
                .forget_oldest();
            self.rows -= 1;
        }
    }

    fn remove(&mut self, queue: &str) -> Option<OfQueue> {
        self.queues.remove(queue).inspect(|refusals| self.rows -= refusals.len())
    }
}
