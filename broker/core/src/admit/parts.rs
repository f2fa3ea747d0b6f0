//! Decides whether a part repeats one that its set already has, counting the parts of batches that
//! are not applied yet.

use std::collections::BTreeSet;

use rustc_hash::FxHashMap;

use super::Pending;
use crate::fan_in::relation::{Part, Set};
use crate::fan_in::roster::PartIdentity;
use crate::ids::{MessageId, Millis, QueueId, Seq};
use crate::queue::Queue;
use crate::state::State;
use crate::state::rosters::PartStatus;

/// The part that a set already has at an index.
#[derive(Debug, Clone, Copy)]
pub struct KnownPart {
    /// Its id and content.
    pub identity: PartIdentity,
    /// Its position, unless it is delayed or not applied yet.
    pub seq: Option<Seq>,
    queue: QueueId,
    status: PartStatus,
    /// Whether its set requires success. Such a set skips an unchanged repeat of a failed part.
    requires_success: bool,
}

/// What to do with a part whose index was published before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PartVerdict {
    /// Store it, replacing the earlier part.
    Store,
    /// Reply that it is a duplicate.
    Skip,
    /// Its content differs. It is a duplicate if its idempotency key is known, and is stored
    /// otherwise, unless [`SetRetries`](super::SetRetries) refuses it.
    Changed,
}

/// The parts that one batch publishes for one set.
#[derive(Debug, Clone, Default)]
pub(super) struct PendingParts {
    /// The queue and the identity of each index.
    by_index: FxHashMap<u32, (QueueId, PartIdentity)>,
    /// The digest and index of each part, including parts that the batch has replaced since.
    contents: BTreeSet<(u64, u32)>,
}

impl KnownPart {
    /// Whether the part was removed or skipped without an outcome.
    #[must_use]
    pub fn is_lost(&self) -> bool {
        self.status == PartStatus::Lost
    }

    /// Whether the part has failed or is lost, so that another publish may replace it.
    #[must_use]
    pub fn is_replaceable(&self) -> bool {
        matches!(self.status, PartStatus::Failed | PartStatus::Lost)
    }

    /// Returns the digest that the roster records when this index is stored again. The arguments
    /// are those of [`KnownPart::verdict`].
    ///
    /// Content that has run or will run stays on record, so that the set still recognizes it under
    /// another index.
    #[must_use]
    pub fn next_digest(&self, queue: QueueId, id: Option<MessageId>, digest: u64) -> u64 {
        let is_changed = self.verdict(queue, id, digest) == PartVerdict::Changed;
        if is_changed && !self.is_replaceable() { self.identity.digest } else { digest }
    }

    /// Decides what to do with another publish of this index to `queue`. `id` is the message id
    /// that the publisher chose, if any.
    #[must_use]
    pub fn verdict(&self, queue: QueueId, id: Option<MessageId>, digest: u64) -> PartVerdict {
        // A loaded dump has the ids of the originals. It moves a part or redrives it, so skipping
        // it would lose the part.
        let is_copy = id == Some(self.identity.id);
        match self.status {
            PartStatus::Failed | PartStatus::Lost if is_copy => PartVerdict::Store,
            PartStatus::Queued if is_copy && queue != self.queue => PartVerdict::Store,
            _ if digest != self.identity.digest => PartVerdict::Changed,
            PartStatus::Failed if self.requires_success => PartVerdict::Skip,
            PartStatus::Failed | PartStatus::Lost => PartVerdict::Store,
            PartStatus::Queued | PartStatus::Acknowledged => PartVerdict::Skip,
        }
    }
}

impl Pending {
    /// Records a part that was admitted to `queue`.
    pub fn add_part(&mut self, queue: QueueId, part: &Part<Box<str>>) {
        let Some(identity) = part.identity else { return };
        let sets = &mut self.queues.entry(part.queue).or_default().delay_keys.parts;
        let parts = sets.entry(part.waiting.clone()).or_default();
        parts.by_index.insert(part.index, (queue, identity));
        parts.contents.insert((identity.digest, part.index));
    }
}

impl Queue {
    /// Looks up a part of `set`, which [holds](Queue::holder_relation) `delay_key` in this queue.
    #[must_use]
    pub fn known_part(
        &self,
        state: &State,
        pending: &Pending,
        now: Millis,
        delay_key: &str,
        set: &Set,
        index: u32,
    ) -> Option<KnownPart> {
        let requires_success = set.requires_success;
        for batch in pending.of(self.id).rev() {
            if let Some(&(queue, identity)) =
                batch.delay_keys.parts.get(delay_key).and_then(|parts| parts.by_index.get(&index))
            {
                return Some(KnownPart {
                    identity,
                    seq: None,
                    queue,
                    status: PartStatus::Queued,
                    requires_success,
                });
            }
            if batch.delay_keys.has(delay_key) {
                // This batch opens the set, so older parts belong to another one.
                return None;
            }
        }

        let (member, status) =
            state.member(self, self.delayed.holder(delay_key, now)?, set, index)?;
        let seq = (member.place.due == 0).then_some(member.place.number);
        Some(KnownPart {
            identity: member.identity,
            seq,
            queue: member.queue,
            status,
            requires_success,
        })
    }

    /// Returns an index under which `set` has the content with this digest.
    #[must_use]
    pub fn index_of_content(
        &self,
        state: &State,
        pending: &Pending,
        now: Millis,
        delay_key: &str,
        set: &Set,
        digest: u64,
    ) -> Option<u32> {
        let batches = pending.of(self.id).filter_map(|batch| batch.delay_keys.parts.get(delay_key));
        let unapplied = batches
            .flat_map(|parts| parts.contents.range((digest, 0)..=(digest, u32::MAX)))
            .map(|(_, index)| *index);
        let waiting = self.delayed.holder(delay_key, now);
        let applied =
            waiting.into_iter().flat_map(|key| self.rosters.candidates(key.number, digest));

        // A pending batch may have replaced a candidate, or the whole set.
        unapplied.chain(applied).find(|index| {
            let known = self.known_part(state, pending, now, delay_key, set, *index);
            known.is_some_and(|known| known.identity.digest == digest)
        })
    }

    /// Whether any part was published for the set that holds `delay_key`.
    #[must_use]
    pub fn has_known_parts(&self, pending: &Pending, now: Millis, delay_key: &str) -> bool {
        for batch in pending.of(self.id).rev() {
            let has_parts = batch.delay_keys.parts.contains_key(delay_key);
            if has_parts || batch.delay_keys.has(delay_key) {
                return has_parts;
            }
        }
        self.delayed.holder(delay_key, now).is_some_and(|waiting| self.rosters.has(waiting.number))
    }
}
