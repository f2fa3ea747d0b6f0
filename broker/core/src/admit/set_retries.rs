//! [`SetRetries`]: the leader's state for a fan-in set that a publisher is resending, possibly
//! across many requests.
//!
//! Comparing each part with its own index is not enough in two cases. A retry with the rows in
//! another order must not fill the free indexes with rows that have already run. And a set may
//! complete before its retry has ended, which deletes the roster.

use std::collections::{BTreeMap, BTreeSet};

use crate::delayed::DelayedKey;
use crate::ids::{MessageId, Millis, QueueId, SessionId};
use crate::queue::Queue;
use crate::roster::PartIdentity;
use crate::state::State;
use crate::state::rosters::PartStatus;

/// How long a retry is remembered after its opening or its last conflict.
const KEPT_MS: u64 = 10 * 60_000;

/// The time between two searches for retries to forget.
const TIDY_INTERVAL_MS: u64 = 60_000;

/// The most sessions that one set blocks. The oldest session is forgotten first.
const BLOCKED_MAX: usize = 64;

/// The retries of all sets, by the queue and the delay key of the waiting message.
#[derive(Debug, Default)]
pub struct SetRetries {
    retries: BTreeMap<(QueueId, Box<str>), Retry>,
    next_tidy: Millis,
}

#[derive(Debug, Default)]
struct Retry {
    until: Millis,
    /// The digest and index of each stored part whose last repeat had different content.
    disputed: BTreeSet<(u64, u32)>,
    /// The sessions that have sent such a repeat.
    blocked: BTreeSet<SessionId>,
    /// The id of the waiting message and its parts, once it has fallen due.
    closed: Option<(MessageId, BTreeMap<u32, PartIdentity>)>,
}

impl SetRetries {
    fn renew(&mut self, now: Millis, queue: QueueId, delay_key: &str) -> &mut Retry {
        let retry = self.retries.entry((queue, delay_key.into())).or_default();
        retry.until = now + KEPT_MS;
        retry
    }

    /// Notes that a session has published the waiting message of an open set again, which begins a
    /// new attempt.
    pub fn reopened(&mut self, now: Millis, queue: QueueId, delay_key: &str, session: SessionId) {
        self.renew(now, queue, delay_key).blocked.remove(&session);
    }

    /// Notes that a new set takes the delay key. The conflicts of earlier sets do not concern it.
    pub fn opened(&mut self, queue: QueueId, delay_key: &str) {
        if let Some(retry) = self.retries.get_mut(&(queue, delay_key.into())) {
            retry.disputed.clear();
            retry.blocked.clear();
        }
    }

    /// Notes that a session has sent different content for the part at `index`, whose stored
    /// content has `digest`.
    pub fn dispute(
        &mut self,
        now: Millis,
        queue: QueueId,
        delay_key: &str,
        session: SessionId,
        index: u32,
        digest: u64,
    ) {
        let retry = self.renew(now, queue, delay_key);
        retry.disputed.insert((digest, index));
        if retry.blocked.len() == BLOCKED_MAX && !retry.blocked.contains(&session) {
            retry.blocked.pop_first();
        }
        retry.blocked.insert(session);
    }

    /// Notes that the part at `index` was repeated with its stored content.
    pub fn confirm(&mut self, queue: QueueId, delay_key: &str, index: u32, digest: u64) {
        if let Some(retry) = self.retries.get_mut(&(queue, delay_key.into())) {
            retry.disputed.remove(&(digest, index));
        }
    }

    /// Returns the index of a disputed part that forbids storing a new part: the session has caused
    /// a conflict in this attempt, or the new part has the content of the disputed one.
    pub fn obstacle(
        &self,
        queue: QueueId,
        delay_key: &str,
        session: SessionId,
        digest: impl FnOnce() -> u64,
    ) -> Option<u32> {
        let retry = self.retries.get(&(queue, delay_key.into()))?;
        let (_, any_index) = retry.disputed.first()?;
        if retry.blocked.contains(&session) {
            return Some(*any_index);
        }
        let digest = digest();
        retry.disputed.range((digest, 0)..=(digest, u32::MAX)).next().map(|(_, index)| *index)
    }

    /// Keeps the roster of a message that is about to fall due, if its set is being retried.
    pub fn close(&mut self, state: &State, queue: &Queue, waiting: DelayedKey) {
        let Some(set) = queue.ties.set(waiting) else { return };
        let Some(retry) =
            self.retries.get_mut(&(queue.id, queue.delayed.delay_key(waiting).into()))
        else {
            return;
        };
        let parts = (0..set.tally().count).filter_map(|index| {
            let (member, status) = state.member(queue, waiting, &set, index)?;
            (status != PartStatus::Lost).then_some((index, member.identity))
        });
        retry.closed = Some((set.id, parts.collect()));
    }

    /// Looks up a part of the set `id`, whose message fell due during a retry.
    #[must_use]
    pub fn closed_part(
        &self,
        queue: QueueId,
        delay_key: &str,
        id: MessageId,
        index: u32,
    ) -> Option<PartIdentity> {
        let (closed, parts) = self.retries.get(&(queue, delay_key.into()))?.closed.as_ref()?;
        parts.get(&index).copied().filter(|_| *closed == id)
    }

    /// Forgets old retries. Call it after each batch.
    #[inline]
    pub fn tidy(&mut self, now: Millis) {
        if now >= self.next_tidy {
            self.next_tidy = now + TIDY_INTERVAL_MS;
            self.retries.retain(|_, retry| retry.until > now);
        }
    }
}
