//! Admission of debounced and fan-in messages: determines the latest due time that a replacement
//! inherits, and the set that a publish opens, repeats or joins.
//!
//! It changes no state. `state/parts.rs` applies the entries, and must come to the same result.

use super::Pending;
use crate::delayed::{DelayedKey, DelayedMessage};
use crate::fan_in::relation::{PartTally, Set};
use crate::ids::{MessageId, Millis};
use crate::queue::Queue;

/// What a publish needs to know of the message that holds a delay key.
#[derive(Debug, Clone, Default)]
pub struct Holder {
    /// Its latest due time; 0: none.
    pub latest: Millis,
    /// The parts that it waits for.
    pub set: Option<Set>,
}

impl Holder {
    /// When a message falls due that replaces it and asks for `due`, and the latest time that this
    /// message passes on.
    #[must_use]
    pub fn limit(&self, now: Millis, due: Millis, max_delay_ms: Option<u64>) -> (Millis, Millis) {
        let latest = if self.latest == 0 {
            max_delay_ms.map_or(0, |ms| now.saturating_add(ms))
        } else {
            self.latest
        };
        (if latest == 0 { due } else { due.min(latest) }, latest)
    }

    /// Its id, if a message that waits for these parts only repeats it.
    #[must_use]
    pub fn repeated_by(&self, count: u32, group: &str) -> Option<MessageId> {
        self.set
            .as_ref()
            .filter(|set| set.tally().count == count && *set.group == *group)
            .map(|set| set.id)
    }
}

impl Queue {
    /// The same as [`Queue::holder_of`] for the relation of that message. Without a holder or a relation it
    /// is the default.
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

    /// The messages to move at `now`: those whose time has come, and those whose parts have all
    /// ended.
    pub fn falling_due(&self, now: Millis) -> impl Iterator<Item = (DelayedKey, DelayedMessage)> {
        let early = self.relations.complete().iter().filter(move |key| key.due > now);
        self.delayed.due(now).chain(early.filter_map(|key| Some((*key, self.delayed.get(*key)?))))
    }

    /// Notes that one of them moves. Gives it as it arrives, and how its parts have ended if it has
    /// waited for some.
    pub fn fall_due(
        &self,
        pending: &mut Pending,
        now: Millis,
        key: DelayedKey,
        mut message: DelayedMessage,
    ) -> (DelayedMessage, Option<PartTally>) {
        let Some(tally) =
            self.relations.get(key).and_then(|relation| relation.set).map(|set| set.tally())
        else {
            return (message, None);
        };
        message.size = message.size.saturating_sub(tally.bytes());
        if key.due > now {
            // A time to live counts from being due.
            let expires_at = &mut message.properties.expires_at;
            *expires_at =
                if *expires_at == 0 { 0 } else { expires_at.saturating_sub(key.due - now).max(1) };
            // Its time does not say that it has given up its key. If a pending entry has taken the
            // key, the message does not move.
            let delay_key = self.delayed.delay_key(key);
            if !pending.of(self.id).any(|pending| pending.delay_keys.has(delay_key)) {
                pending.pass_delay_key(self.id, delay_key, None, None);
            }
        }
        (message, Some(tally))
    }
}
