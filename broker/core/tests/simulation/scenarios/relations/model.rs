//! The rules of `max_delay` and sets of parts, as a list that each request changes at once.

use std::collections::BTreeMap;

use qwerq_core::{Millis, PartTally, Queue};

/// One of the rare cases of [`Model::end`].
pub(super) const OF_ANOTHER_GROUP: &str = "another group ends a part";

/// A message that holds a delay key. Its `name` serves as the hash of its ordering key, which
/// identifies it in the state.
#[derive(Debug, Clone)]
pub(super) struct Waiting {
    pub(super) name: u64,
    pub(super) delay_key: &'static str,
    pub(super) due: Millis,
    /// The end of the first `max_delay` among it and those that it has replaced.
    pub(super) latest: Option<Millis>,
    /// How many parts it waits for, and which group ends them.
    pub(super) parts: Option<(u32, &'static str)>,
    /// Each ending of a part by that group: the index, and whether it was an ack. Publishing a part
    /// again erases its failures if the set has a roster.
    pub(super) endings: Vec<(u32, bool)>,
    /// The content of each index that was published, if the set has a roster.
    pub(super) roster: Option<BTreeMap<u32, u64>>,
    pub(super) requires_success: bool,
}

impl Waiting {
    pub(super) fn tally(&self) -> Option<PartTally> {
        let (count, _) = self.parts?;
        let has = |index, is_ack| self.endings.contains(&(index, is_ack));
        let acknowledged = (0..count).map(|index| u32::from(has(index, true))).sum();
        let failed =
            (0..count).map(|index| u32::from(has(index, false) && !has(index, true))).sum();
        Some(PartTally { count, acknowledged, failed })
    }

    pub(super) fn has_ended(&self, index: u32) -> bool {
        self.endings.iter().any(|(ended, _)| *ended == index)
    }

    pub(super) fn is_unmet(&self) -> bool {
        self.requires_success
            && self.tally().is_some_and(|tally| tally.failed + tally.missing() > 0)
    }

    pub(super) fn is_due(&self, now: Millis) -> bool {
        self.due <= now || self.tally().is_some_and(|tally| tally.missing() == 0)
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Model {
    pub(super) waiting: Vec<Waiting>,
    /// By the name of a part: the name of its waiting message, and its index.
    pub(super) parts: BTreeMap<u64, (u64, u32)>,
}

impl Model {
    pub(super) fn holder(&self, delay_key: &str, now: Millis) -> Option<Waiting> {
        self.waiting
            .iter()
            .find(|message| message.delay_key == delay_key && message.due > now)
            .cloned()
    }

    pub(super) fn remove(&mut self, name: u64) {
        self.waiting.retain(|message| message.name != name);
    }

    /// Ends a message for a group. Returns the rare case that this is, if any.
    pub(super) fn end(&mut self, name: u64, group: &str, is_ack: bool) -> Option<&'static str> {
        let (waiting, index) = *self.parts.get(&name)?;
        let Some(message) = self.waiting.iter_mut().find(|message| message.name == waiting) else {
            return Some("a part outlives its message");
        };
        if message.parts.is_none_or(|(_, named)| named != group) {
            return Some(OF_ANOTHER_GROUP);
        }
        let before = [true, false].map(|was_ack| message.endings.contains(&(index, was_ack)));
        message.endings.push((index, is_ack));
        match (before, is_ack) {
            ([true, _], true) => Some("a part is acknowledged twice"),
            ([true, _], false) => Some("a part fails after its ack"),
            ([false, true], true) => Some("a failed part is acknowledged"),
            _ => None,
        }
    }

    pub(super) fn check(&self, queue: &Queue) {
        let mut stored: Vec<_> = queue
            .delayed()
            .iter()
            .map(|(key, message)| (message.properties.key, key, queue.relations().get(key)))
            .collect();
        stored.sort_by_key(|(name, ..)| *name);
        let names: Vec<_> = stored.iter().map(|(name, ..)| *name).collect();
        assert_eq!(
            names,
            self.waiting.iter().map(|message| message.name).collect::<Vec<_>>(),
            "the waiting messages"
        );
        for (expected, (_, key, relation)) in self.waiting.iter().zip(stored) {
            assert!(
                expected.latest.is_none_or(|latest| key.due <= latest),
                "no replacement is due after the first max_delay"
            );
            assert_eq!(key.due, expected.due, "when {} is due", expected.name);
            let tally = relation.and_then(|relation| relation.set).map(|set| set.tally());
            assert_eq!(
                tally,
                expected.tally(),
                "each part counts once, for its own message and the named group"
            );
        }
    }
}
