//! Decides which message holds a unique key, so that a publish with that key is a duplicate.
//!
//! | `unique_until` | a stored message that has not expired holds its key |
//! |---|---|
//! | `started` | until any group receives or settles it |
//! | `finished` | until all groups have settled it. While it is leased, it does not expire |
//!
//! Nothing releases a key. The state indexes the keys of its stored messages
//! (`messages/unique_keys.rs`), and each lookup examines the message that it finds.

use std::ops::Range;

use crate::delayed::DelayedKey;
use crate::dispatch::{Dispatch, GroupKey};
use crate::ids::{MessageId, Millis, Seq};
use crate::messages::unique_keys::UniqueKey;
use crate::options::UniqueUntil;
use crate::queue::Queue;

/// The message that holds a unique key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyHolder {
    /// A message with a position.
    Queued(MessageId, Seq),
    /// A delayed message.
    Delayed(MessageId, DelayedKey),
}

impl KeyHolder {
    /// Returns the message's id.
    #[must_use]
    pub fn id(self) -> MessageId {
        let (KeyHolder::Queued(id, _) | KeyHolder::Delayed(id, _)) = self;
        id
    }

    /// Returns the message's position, unless it is delayed.
    #[must_use]
    pub fn seq(self) -> Option<Seq> {
        match self {
            KeyHolder::Queued(_, seq) => Some(seq),
            KeyHolder::Delayed(..) => None,
        }
    }
}

impl Dispatch {
    /// Returns the stored message that makes a publish with this key a duplicate.
    #[must_use]
    pub fn key_holder(&self, queue: &Queue, now: Millis, key: UniqueKey) -> Option<KeyHolder> {
        let keys = queue.messages().unique_keys();
        let mut seqs = keys.numbers(key);
        let seq = match queue.options.unique_until {
            // The older copies had started when the newest was admitted.
            UniqueUntil::Started => seqs.next().filter(|seq| self.is_waiting(queue, now, *seq)),
            UniqueUntil::Finished => seqs.find(|seq| self.is_unfinished(queue, now, *seq)),
        };
        match seq {
            Some(seq) => Some(KeyHolder::Queued(keys.get(seq)?.id, seq)),
            None => delayed_holder(queue, now, key),
        }
    }

    /// Whether a message is stored and has not expired, and no group has started it.
    #[must_use]
    pub fn is_waiting(&self, queue: &Queue, now: Millis, seq: Seq) -> bool {
        let is_alive = queue.messages().get(seq).is_some_and(|meta| !meta.is_expired(now));
        is_alive && !self.has_begun(queue, seq) && !self.is_leaving(queue, seq)
    }

    /// Whether the end of a message's lease is proposed, and not durable yet.
    #[must_use]
    pub fn is_settling(&self, queue: &Queue, seq: Seq) -> bool {
        let counters = self.groups.of(queue).filter_map(|live| live.leased.get(&seq));
        counters.filter_map(|counter| self.leases.get(*counter)).any(|lease| lease.is_settling())
    }

    /// Whether a group has a filter that has not accepted a message, and has no lease for it.
    #[must_use]
    pub fn may_filter_out(&self, key: GroupKey, seq: Seq) -> bool {
        self.groups.get(&key).is_some_and(|live| {
            let is_undecided = live.filter.as_ref().is_some_and(|filter| !filter.has_passed(seq));
            is_undecided && !live.leased.contains_key(&seq)
        })
    }

    /// Records the new messages among `seqs` whose unique key an older message has too, so that no
    /// group leases both at once.
    #[inline]
    pub(super) fn add_copies(&mut self, queue: &Queue, seqs: Range<Seq>) {
        let keys = queue.messages().unique_keys();
        if !keys.has_copies() {
            return;
        }
        for (seq, uniqueness) in keys.within(seqs) {
            // If the key had several messages before, they are all recorded already.
            let Some(previous) = keys.older_than(uniqueness.key, seq).next() else { continue };
            for group in queue.groups().values() {
                let key = GroupKey { queue: queue.id, group: group.id };
                let Some(live) = self.groups.get_mut(&key) else { continue };
                for copy in [previous, seq].into_iter().filter(|copy| !group.is_settled(*copy)) {
                    live.add_copy(uniqueness.key, copy);
                }
            }
        }
    }

    /// Whether a message is stored, and a group is running it or may still receive it.
    fn is_unfinished(&self, queue: &Queue, now: Millis, seq: Seq) -> bool {
        let is_leased = || self.groups.of(queue).any(|live| live.leased.contains_key(&seq));
        queue.messages().get(seq).is_some_and(|meta| !meta.is_expired(now) || is_leased())
            && !queue.is_held_back(seq)
    }

    /// Whether a group is settling a message, and that is not durable yet. A dead letter may wait
    /// long for disk space, and has no lease meanwhile.
    fn is_leaving(&self, queue: &Queue, seq: Seq) -> bool {
        self.groups.of(queue).any(|live| {
            live.leaving.contains(&seq)
                || live.filter.as_ref().is_some_and(|filter| filter.has_rejected(seq))
        })
    }

    /// Whether any group has received or settled a message.
    fn has_begun(&self, queue: &Queue, seq: Seq) -> bool {
        queue.groups().values().any(|group| {
            let live = self.groups.get(&GroupKey { queue: queue.id, group: group.id });
            let is_leased = live.is_some_and(|live| live.leased.contains_key(&seq));
            is_leased || group.is_settled(seq) || group.attempts().contains_key(&seq)
        })
    }
}

/// Returns the delayed message with a key. One that is overdue may have expired.
fn delayed_holder(queue: &Queue, now: Millis, key: UniqueKey) -> Option<KeyHolder> {
    let delayed = queue.delayed();
    let number = delayed.unique_keys().numbers(key).next()?;
    let place = delayed.key_of(number)?;
    let expires_at = delayed.get(place)?.properties.expires_at;
    let id = delayed.unique_keys().get(number)?.id;
    (expires_at == 0 || expires_at > now).then_some(KeyHolder::Delayed(id, place))
}
