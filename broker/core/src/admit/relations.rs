//! Admission of debounced and fan-in messages: determines the latest due time that a replacement
//! inherits, and the set that a publish opens, repeats or joins.
//!
//! It changes no state. `state/parts.rs` applies the entries, and must come to the same result.

use super::Pending;
use crate::delayed::{DelayedKey, DelayedMessage};
use crate::fan_in::relation::{PartTally, Set};
use crate::ids::{MessageId, Millis};
use crate::queue::Queue;

/// The relation of the message that holds a delay key, as far as a publish needs it.
#[derive(Debug, Clone, Default)]
pub struct Holder {
    /// Its latest allowed due time, or 0 if it has none.
    pub latest: Millis,
    /// The parts that it waits for.
    pub set: Option<Set>,
}

impl Holder {
    /// Returns the due time of a replacement that asks for `due`, and the latest due time that the
    /// replacement inherits.
    #[must_use]
    pub fn limit(&self, now: Millis, due: Millis, max_delay_ms: Option<u64>) -> (Millis, Millis) {
        let latest = if self.latest == 0 {
            max_delay_ms.map_or(0, |ms| now.saturating_add(ms))
        } else {
            self.latest
        };
        (if latest == 0 { due } else { due.min(latest) }, latest)
    }

    /// Returns the holder's id if it already waits for the same set, with `count` parts and
    /// `group`.
    #[must_use]
    pub fn repeated_by(&self, count: u32, group: &str) -> Option<MessageId> {
        self.set
            .as_ref()
            .filter(|set| set.tally().count == count && *set.group == *group)
            .map(|set| set.id)
    }
}

impl Queue {
    /// Returns the relation of the message that [`Queue::holder_of`] finds, or the default if there
    /// is no such message or it has no relation.
    #[must_use]
    pub fn holder_relation(&self, pending: &Pending, now: Millis, delay_key: &str) -> Holder {
        let holder = match pending.of(self.id).rfind(|pending| pending.delay_keys.has(delay_key)) {
            Some(pending) => pending.delay_keys.holder_relation(delay_key, now),
            None if self.relations.is_empty() => None,
            None => {
                let relation =
                    self.delayed.holder(delay_key, now).and_then(|key| self.relations.get(key));
                relation.map(|relation| Holder { latest: relation.latest, set: relation.set })
            }
        };
        holder.unwrap_or_default()
    }

    /// Returns the delayed messages to enqueue at `now`: those that are due, and those whose parts
    /// have all ended.
    pub fn falling_due(&self, now: Millis) -> impl Iterator<Item = (DelayedKey, DelayedMessage)> {
        let early = self.relations.complete().iter().filter(move |key| key.due > now);
        self.delayed.due(now).chain(early.filter_map(|key| Some((*key, self.delayed.get(*key)?))))
    }

    /// Prepares a delayed message for its move, which may be early. Returns the message as it will
    /// be enqueued, and the outcomes of its parts if it waited for a set.
    pub fn fall_due(
        &self,
        pending: &mut Pending,
        now: Millis,
        key: DelayedKey,
        mut message: DelayedMessage,
    ) -> (DelayedMessage, Option<PartTally>) {
        // The time to live starts when the message becomes due.
        let expires_at = &mut message.properties.expires_at;
        if key.due > now && *expires_at != 0 {
            *expires_at = expires_at.saturating_sub(key.due - now).max(1);
        }

        let Some(tally) =
            self.relations.get(key).and_then(|relation| relation.set).map(|set| set.tally())
        else {
            return (message, None);
        };
        message.size = message.size.saturating_sub(tally.bytes());
        if key.due > now {
            // The message leaves before its due time, so it must release its key explicitly. If a
            // pending entry has taken the key, the message does not move.
            let delay_key = self.delayed.delay_key(key);
            if !pending.of(self.id).any(|pending| pending.delay_keys.has(delay_key)) {
                pending.pass_delay_key(self.id, delay_key, None, None);
            }
        }
        (message, Some(tally))
    }
}
