//! The ledger of a run: the fate of each message, and its consequences for records, sets of parts
//! and snoozes.
//!
//! It follows the durable entries. It does not know which message is delivered next;
//! `delivery/model/` has those rules.

use std::collections::{BTreeMap, BTreeSet};

use qwerq_core::entry::Origin;
use qwerq_core::options::OnUnmatched;
use qwerq_core::record::Outcome;
use qwerq_core::{
    Applied, Delivery, Group, GroupId, Millis, PartTally, Queue, QueueId, Seq, State,
};

use super::{RENDER, WORK};

/// The size of a message is its name, because it stays the same through every move.
pub(super) type Name = u32;

/// A message of a queue in one group, or with `None` in all groups.
type Place = (QueueId, Seq, Option<GroupId>);

/// The shard's intent for an entry.
#[derive(Debug, Clone)]
pub(super) enum Meaning {
    Published(Published),
    /// `record` is the number that the record of this ending has, if it must have one.
    Ended {
        place: Place,
        outcome: Outcome,
        record: Option<u64>,
    },
    /// A filter settles messages, of which `unmatched` are counted as unmatched and dropped.
    Filtered {
        unmatched: u64,
    },
    /// An unmatched message becomes a dead letter of this group, or of all groups.
    Unmatched {
        group: Option<GroupId>,
    },
    /// An attempt ends. A snooze has its end time and the next attempt.
    Returned {
        place: Place,
        snooze: Option<(Millis, u32)>,
    },
    /// A purge, a cancel or `drop-oldest` takes messages.
    Taken,
    /// Any other entry. Only the messages that it moves may leave their queue.
    Other,
}

/// A new message.
#[derive(Debug, Clone, Default)]
pub(super) struct Published {
    pub(super) name: Name,
    /// The due time, or 0 without a delay.
    pub(super) due: Millis,
    pub(super) max_due: Option<Millis>,
    pub(super) replaces: Option<Name>,
    pub(super) parts: Option<u32>,
    /// Its waiting message, and its index.
    pub(super) part: Option<(Name, u32)>,
    pub(super) unique_key: Option<u64>,
}

/// A message that is not due yet.
#[derive(Debug)]
struct Delayed {
    due: Millis,
    max_due: Option<Millis>,
    /// For each part, whether it was acknowledged, or `None` if it has not ended.
    parts: Option<Vec<Option<bool>>>,
}

impl Delayed {
    fn tally(&self) -> Option<PartTally> {
        let parts = self.parts.as_ref()?;
        let those = |is_acked| parts.iter().map(|part| u32::from(*part == Some(is_acked))).sum();
        Some(PartTally {
            count: u32::try_from(parts.len()).expect("there are few"),
            acknowledged: those(true),
            failed: those(false),
        })
    }

    fn is_due(&self, now: Millis) -> bool {
        self.due <= now || self.tally().is_some_and(|tally| tally.missing() == 0)
    }
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// The messages of `work` that have a position.
    stored: BTreeMap<Seq, Name>,
    delayed: BTreeMap<Name, Delayed>,
    parts: BTreeMap<Name, (Name, u32)>,
    ended: BTreeSet<Place>,
    records: Vec<u64>,
    snoozed: BTreeMap<Place, (Millis, u32)>,
    /// The dead letters of the groups that end no parts.
    pub(super) of_other_groups: BTreeSet<(QueueId, Seq)>,
    pub(super) happened: BTreeSet<&'static str>,
}

/// The messages of a queue that have a position.
pub(super) fn stored(queue: &Queue) -> impl Iterator<Item = (Seq, Name)> {
    let messages = queue.messages();
    let seqs = std::iter::successors(messages.next_at(0), |seq| messages.next_at(seq + 1));
    seqs.map(|seq| (seq, messages.get(seq).expect("it is listed").size))
}

/// A filter lists the remainders of the names that it takes.
pub(super) fn takes(group: &Group, name: Name) -> bool {
    group.filter().is_none_or(|filter| filter.expression.contains(&(name % 4).to_string()))
}

fn is_open(state: &State, (queue, seq, group): Place) -> bool {
    state.queue(queue).is_some_and(|queue| {
        queue.messages().has(seq)
            && group.is_none_or(|group| !queue.groups()[&group].is_settled(seq))
    })
}

impl Ledger {
    pub(super) fn note(&mut self, what: &'static str, has_happened: bool) {
        self.happened.extend(has_happened.then_some(what));
    }

    /// Notes an entry that is about to be applied.
    pub(super) fn before(&mut self, state: &State, meaning: &Meaning) {
        match *meaning {
            Meaning::Published(Published { name, due, max_due, replaces, parts, part, .. }) => {
                let replaced = replaces
                    .map(|name| self.delayed.remove(&name).expect("what is replaced was delayed"));
                let max_due = replaced.and_then(|replaced| replaced.max_due).or(max_due);
                let parts = parts.map(|count| vec![None; count as usize]);
                self.delayed.extend((due != 0).then(|| {
                    (name, Delayed { due: due.min(max_due.unwrap_or(due)), max_due, parts })
                }));
                self.parts.extend(part.map(|part| (name, part)));
            }
            Meaning::Ended { place, outcome, record } if is_open(state, place) => {
                assert!(self.ended.insert(place), "{place:?} ends twice");
                self.records.extend(record);
                self.note(
                    "a snoozed message expires",
                    outcome == Outcome::Expired && self.snoozed.contains_key(&place),
                );
                if let (WORK, seq, Some(RENDER)) = place {
                    self.end_part(self.stored[&seq], outcome == Outcome::Acked);
                }
            }
            Meaning::Returned { place, snooze: Some(snooze) } => {
                _ = self.snoozed.insert(place, snooze)
            }
            Meaning::Returned { place, snooze: None } => _ = self.snoozed.remove(&place),
            _ => {}
        }
    }

    fn end_part(&mut self, name: Name, is_acked: bool) {
        let Some((waiting, index)) = self.parts.get(&name) else { return };
        let Some(parts) = self.delayed.get_mut(waiting).and_then(|waiting| waiting.parts.as_mut())
        else {
            return;
        };
        let before = parts[*index as usize];
        parts[*index as usize] = Some(is_acked || before == Some(true));
        self.note("a failed part is acknowledged", is_acked && before == Some(false));
    }

    /// Checks the state after that entry.
    pub(super) fn after(&mut self, state: &State, meaning: &Meaning, applied: &Applied) {
        let Some(work) = state.queue(WORK) else { return };
        let mut dead = BTreeSet::new();
        if let Applied::Moved { origin, to, first, .. } = applied {
            let arrived = stored(state.queue(*to).expect("it has got messages"))
                .filter(|(seq, _)| seq >= first)
                .map(|(_, name)| name);
            match origin {
                Origin::Due { .. } => arrived.for_each(|name| self.came(name, state.clock())),
                _ => dead.extend(arrived),
            }
            self.of_other_groups.extend(
                matches!(origin, Origin::Failed { group: Some(group), .. } if *group != RENDER)
                    .then_some((*to, *first)),
            );
        }

        if let Meaning::Ended { place: (WORK, seq, _), outcome: Outcome::DeadLettered, .. } =
            *meaning
        {
            assert!(
                matches!(applied, Applied::Nothing) || dead.contains(&self.stored[&seq]),
                "the dead letter of {seq} arrives"
            );
        }

        let before = std::mem::replace(&mut self.stored, stored(work).collect());
        if matches!(meaning, Meaning::Taken) {
            self.delayed
                .retain(|name, _| work.delayed().iter().any(|(_, message)| message.size == *name));
        } else {
            let gone = before
                .into_iter()
                .filter(|(seq, name)| !work.messages().has(*seq) && !dead.contains(name));
            let is_ended = |seq: Seq| {
                work.groups().keys().any(|group| self.ended.contains(&(WORK, seq, Some(*group))))
            };
            let lost: Vec<Name> =
                gone.filter(|(seq, _)| !is_ended(*seq)).map(|(_, name)| name).collect();
            self.check_dropped(work, &lost, meaning);
        }

        self.note("a handover", matches!(applied, Applied::Rerouted(it) if !it.to.is_empty()));
        let is_unmatched =
            matches!(applied, Applied::Moved { origin: Origin::Failed { group: None, .. }, .. });
        self.note(
            "an unmatched part is a dead letter",
            is_unmatched && dead.iter().any(|name| self.parts.contains_key(name)),
        );
        self.snoozed.retain(|place, _| is_open(state, *place));
        self.check(state);
    }

    fn came(&mut self, name: Name, now: Millis) {
        let message = self.delayed.remove(&name).expect("a delayed message comes once");
        assert!(message.is_due(now), "{name} comes too early: {message:?}");
        self.note("a set is complete", message.due > now);
        self.note("a latest time comes", message.max_due == Some(message.due));
    }

    /// These messages have left the queue, although no group has ended them and nobody has taken
    /// them.
    fn check_dropped(&mut self, work: &Queue, names: &[Name], meaning: &Meaning) {
        let counted = if let Meaning::Filtered { unmatched } = meaning { *unmatched } else { 0 };
        assert!(names.len() as u64 <= counted, "{names:?} are lost unsaid by {meaning:?}");
        for name in names {
            assert!(
                work.options.on_unmatched == OnUnmatched::Drop,
                "{name} is dropped against the option"
            );
            assert!(
                work.groups().values().all(|group| !takes(group, *name)),
                "{name} is dropped although a group takes it"
            );
            self.note("an unmatched message is dropped", true);
        }
    }

    /// Checks what must hold after each entry and after each start.
    pub(super) fn check(&self, state: &State) {
        let work = state.queue(WORK).expect("it was created first");
        assert!(
            stored(work).eq(self.stored.iter().map(|(seq, name)| (*seq, *name))),
            "the stored messages"
        );

        let tally = |key| {
            work.relations().get(key).and_then(|relation| relation.set).map(|set| set.tally())
        };
        let delayed: BTreeMap<_, _> = work
            .delayed()
            .iter()
            .map(|(key, message)| (message.size, (key.due, tally(key))))
            .collect();
        let expected = self
            .delayed
            .iter()
            .map(|(name, message)| (*name, (message.due, message.tally())))
            .collect();
        assert_eq!(
            delayed, expected,
            "the delayed messages, their times, and the parts that the group of their set has \
             ended"
        );

        let number = |stream: &Queue, seq| {
            stream.messages().get(seq).expect("no record goes").properties.key
        };
        let records = state
            .records(work)
            .into_iter()
            .flat_map(|stream| (0..stream.next_seq()).map(move |seq| number(stream, seq)));
        assert_eq!(
            Vec::from_iter(records),
            self.records,
            "each ending has one record while the disk has room"
        );
    }

    pub(super) fn check_delivery(&mut self, now: Millis, group: GroupId, delivery: &Delivery) {
        let place = (delivery.queue, delivery.seq, Some(group));
        assert!(!self.ended.contains(&place), "{place:?} is delivered after its end");
        if let Some(&(until, attempt)) = self.snoozed.get(&place) {
            assert!(
                now >= until && delivery.attempt == attempt,
                "{place:?} is snoozed until {until}, and keeps attempt {attempt}"
            );
            self.note("a snoozed message comes again", true);
        }
    }

    /// Checks that nothing is overdue when the shard has no work left at `now`.
    pub(super) fn check_nothing_is_overdue(&self, now: Millis) {
        let overdue = self.delayed.iter().find(|(_, message)| message.is_due(now));
        assert!(overdue.is_none(), "a message does not come: {overdue:?}");
    }
}
