//! [`SetRetries`]: the leader's state for a fan-in set that a publisher is resending, possibly
//! across many requests.
//!
//! Comparing each part with its own index is not enough. Changed content is normal if the parts
//! carry a timestamp, but it is a mistake if the rows come in another order or belong to another
//! run. Also, a set may complete before its retry has ended, which deletes the roster.

use std::collections::{BTreeMap, BTreeSet};

use crate::delayed::DelayedKey;
use crate::fan_in::roster::PartIdentity;
use crate::ids::{MessageId, Millis, QueueId, SessionId};
use crate::queue::Queue;
use crate::state::State;
use crate::state::rosters::PartStatus;

/// How long a retry is remembered after its opening or its last changed part.
const KEPT_MS: u64 = 10 * 60_000;

/// The interval at which expired retries are deleted.
const TIDY_INTERVAL_MS: u64 = 60_000;

/// The maximum number of sessions that one set blocks. The oldest session is dropped first.
const BLOCKED_MAX: usize = 64;

/// The retries of all sets, by the queue and the delay key of the waiting message.
#[derive(Debug, Default)]
pub struct SetRetries {
    retries: BTreeMap<(QueueId, Box<str>), Retry>,
    next_tidy: Millis,
}

/// Why the new and changed parts of a retry are refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PartConflict {
    /// The rows are in another order.
    Moved {
        /// The index under which the set has the content.
        from: u32,
        /// The index under which the retry has it.
        to: u32,
    },
    /// Both the waiting message and a part have changed, so this is another run with the same name.
    OtherRun {
        /// The index of the changed part.
        index: u32,
    },
}

#[derive(Debug, Default)]
struct Retry {
    until: Millis,
    /// The last repeat of the waiting message differed from the stored one.
    has_other_opening: bool,
    /// The digest and index of each stored part whose last repeat had different content.
    displaced: BTreeSet<(u64, u32)>,
    /// The sessions whose current attempt has caused a conflict.
    blocked: BTreeMap<SessionId, PartConflict>,
    /// The id of the waiting message and its parts, once it has fallen due.
    closed: Option<(MessageId, BTreeMap<u32, PartIdentity>)>,
}

impl SetRetries {
    /// Returns the retry state of a set, creating it if needed, and extends its lifetime.
    fn renew(&mut self, now: Millis, queue: QueueId, delay_key: &str) -> &mut Retry {
        let retry = self.retries.entry((queue, delay_key.into())).or_default();
        retry.until = now + KEPT_MS;
        retry
    }

    /// Records that a session has published the waiting message of an open set again, which begins
    /// a new attempt. `is_changed` is true if the message differs from the stored one.
    pub fn reopened(
        &mut self,
        now: Millis,
        queue: QueueId,
        delay_key: &str,
        session: SessionId,
        is_changed: bool,
    ) {
        let retry = self.renew(now, queue, delay_key);
        retry.has_other_opening = is_changed;
        retry.blocked.remove(&session);
    }

    /// Records that a new set takes the delay key, and clears the conflicts of earlier sets.
    pub fn opened(&mut self, queue: QueueId, delay_key: &str) {
        if let Some(retry) = self.retries.get_mut(&(queue, delay_key.into())) {
            retry.has_other_opening = false;
            retry.displaced.clear();
            retry.blocked.clear();
        }
    }

    /// Whether the last repeat of the set's waiting message differed from the stored one.
    #[must_use]
    pub fn has_other_opening(&self, queue: QueueId, delay_key: &str) -> bool {
        self.retries.get(&(queue, delay_key.into())).is_some_and(|retry| retry.has_other_opening)
    }

    /// Records that the part at `index`, whose stored content has `digest`, was repeated with
    /// different content.
    pub fn displace(
        &mut self,
        now: Millis,
        queue: QueueId,
        delay_key: &str,
        index: u32,
        digest: u64,
    ) {
        self.renew(now, queue, delay_key).displaced.insert((digest, index));
    }

    /// Records that the part at `index` was repeated with its stored content. Once that is true of
    /// all displaced parts, the publisher has returned to the original rows and is unblocked.
    pub fn confirm(&mut self, queue: QueueId, delay_key: &str, index: u32, digest: u64) {
        if let Some(retry) = self.retries.get_mut(&(queue, delay_key.into()))
            && retry.displaced.remove(&(digest, index))
            && retry.displaced.is_empty()
        {
            retry.blocked.clear();
        }
    }

    /// Returns the index of a displaced part with the content of a new part. Equal content alone
    /// proves nothing, because a set may contain the same row twice.
    pub fn displaced_index(
        &self,
        queue: QueueId,
        delay_key: &str,
        digest: impl FnOnce() -> u64,
    ) -> Option<u32> {
        let displaced = &self.retries.get(&(queue, delay_key.into()))?.displaced;
        displaced.first()?;

        let digest = digest();
        displaced.range((digest, 0)..=(digest, u32::MAX)).next().map(|(_, index)| *index)
    }

    /// Refuses the new and changed parts of a session until it begins a new attempt. The first
    /// conflict of an attempt is kept as the reason.
    pub fn block(
        &mut self,
        now: Millis,
        queue: QueueId,
        delay_key: &str,
        session: SessionId,
        conflict: PartConflict,
    ) {
        let blocked = &mut self.renew(now, queue, delay_key).blocked;
        if blocked.len() == BLOCKED_MAX && !blocked.contains_key(&session) {
            blocked.pop_first();
        }
        blocked.entry(session).or_insert(conflict);
    }

    /// Returns the conflict that blocks a session.
    #[must_use]
    pub fn conflict(
        &self,
        queue: QueueId,
        delay_key: &str,
        session: SessionId,
    ) -> Option<PartConflict> {
        self.retries.get(&(queue, delay_key.into()))?.blocked.get(&session).copied()
    }

    /// Keeps the roster of a message that is about to fall due, if its set is being retried.
    pub fn close(&mut self, state: &State, queue: &Queue, waiting: DelayedKey) {
        let Some(set) = queue.relations.set(waiting) else { return };
        let Some(retry) =
            self.retries.get_mut(&(queue.id, queue.delayed.delay_key(waiting).into()))
        else {
            return;
        };

        let parts = (0..set.tally().count).filter_map(|index| {
            let (member, status) = state.member(queue, waiting, &set, index)?;
            let is_skipped = match status {
                PartStatus::Queued | PartStatus::Acknowledged => true,
                PartStatus::Failed => set.requires_success,
                PartStatus::Lost => false,
            };
            is_skipped.then_some((index, member.identity))
        });
        retry.closed = Some((set.id, parts.collect()));
    }

    /// Looks up a part that a retry skips in the set `id`, whose message fell due during that
    /// retry.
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

    /// Deletes expired retries. Call it after each batch.
    #[inline]
    pub fn tidy(&mut self, now: Millis) {
        if now >= self.next_tidy {
            self.next_tidy = now + TIDY_INTERVAL_MS;
            self.retries.retain(|_, retry| retry.until > now);
        }
    }
}
