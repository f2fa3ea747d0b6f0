//! Chooses the next message. Each choice scans all messages of the group, and remembers only when
//! each lane was last served.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use qwerq_core::dispatch::GroupKey;
use qwerq_core::{Millis, Seq};

use super::suspect::is_suspect;
use super::{Class, Group, Model, Stored};

/// A message that is deliverable unless a limit or a pause stops it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Head {
    pub(super) seq: Seq,
    pub(super) stored: Stored,
    pub(super) is_suspect: bool,
    /// False if an expired message precedes it in its ordering key. That message may hold the key
    /// until its end is durable.
    pub(super) is_sure: bool,
}

impl Group {
    pub(super) fn class(&self, seq: Seq) -> Class {
        if self.delivered.contains(&seq) || self.attempts.contains_key(&seq) {
            Class::Again
        } else {
            Class::Fresh
        }
    }
}

impl Model {
    /// Returns, in order, the messages that are due, unexpired, unleased, not backing off, and
    /// first in their ordering key.
    pub(super) fn heads(&self, key: GroupKey, now: Millis) -> Vec<Head> {
        let queue = &self.queues[&key.queue];
        let group = self.group(key).unwrap();
        let leased: BTreeSet<_> =
            self.leases.iter().filter(|lease| lease.group == key).map(|lease| lease.seq).collect();
        let paused = queue.is_paused(group);
        let last_settled = group.settled.last().copied();
        let mut taken = BTreeSet::new();
        let mut expired = BTreeSet::new();
        let mut found = Vec::new();
        for (seq, stored) in queue.unsettled(group) {
            if stored.is_expired(now) && !leased.contains(&seq) {
                expired.insert(stored.key);
                continue;
            }
            let is_first = stored.key == 0 || taken.insert(stored.key);
            let is_beyond = paused
                && group.class(seq) == Class::Fresh
                && last_settled.is_none_or(|last| last < seq);
            if is_first && !is_beyond && !group.waiting.contains(&seq) && !leased.contains(&seq) {
                let is_sure = stored.key == 0
                    || !expired.contains(&stored.key)
                    || group.class(seq) == Class::Again;
                found.push(Head {
                    seq,
                    stored,
                    is_suspect: is_suspect(queue, group, seq),
                    is_sure,
                });
            }
        }
        found
    }

    /// Returns the heads that no limit and no pause stops.
    pub(super) fn deliverable(&self, key: GroupKey, now: Millis) -> Vec<Head> {
        let mut heads = self.heads(key, now);
        let lanes: BTreeSet<_> = heads.iter().map(|head| head.stored.lane).collect();
        let open: Vec<_> =
            lanes.into_iter().filter(|lane| self.opens_at(key, *lane) <= now).collect();
        heads.retain(|head| open.contains(&head.stored.lane));
        heads
    }

    /// Checks that an empty pull has missed no deliverable message.
    pub(crate) fn check_nothing_is_deliverable(&self, key: GroupKey, now: Millis) {
        let missed =
            self.deliverable(key, now).into_iter().find(|head| head.is_sure && !head.is_suspect);
        assert!(missed.is_none(), "a pull of {key:?} got nothing, and {missed:?} can go");
    }

    /// Checks that the rules choose this message, for some combination of the expired messages that
    /// still hold their keys.
    pub(super) fn check_choice(&self, key: GroupKey, seq: Seq, now: Millis) {
        let heads: Vec<_> =
            self.deliverable(key, now).into_iter().filter(|head| !head.is_suspect).collect();
        let unsure: Vec<_> =
            heads.iter().filter(|head| !head.is_sure).map(|head| head.seq).collect();
        let choices = (0..1_u32 << unsure.len()).map(|blocked| {
            let is_free = |head: &&Head| {
                unsure
                    .iter()
                    .position(|seq| *seq == head.seq)
                    .is_none_or(|at| blocked >> at & 1 == 0)
            };
            self.choice(key, &heads.iter().filter(is_free).collect::<Vec<_>>(), now)
        });
        let choices: Vec<_> = choices.collect();
        assert!(
            choices.contains(&Some(seq)),
            "{key:?} delivered {seq}, and the rules choose {choices:?} of {heads:?}"
        );
    }

    fn choice(&self, key: GroupKey, heads: &[&Head], now: Millis) -> Option<Seq> {
        let group = self.group(key).unwrap();
        let priority = heads.iter().map(|head| head.stored.priority).max()?;
        let lanes: BTreeSet<_> = heads.iter().map(|head| head.stored.lane).collect();
        let is_rate_scarce = self.is_rate_scarce(key, now);
        let turns = lanes.into_iter().filter_map(|lane| {
            let mine = || {
                heads.iter().filter(move |head| {
                    head.stored.lane == lane && head.stored.priority == priority
                })
            };
            let since =
                mine().next()?.stored.copy.max(group.served.get(&lane).copied().unwrap_or(0));
            let last = group.last.get(&lane).copied().unwrap_or(Class::Fresh);
            let next = if mine().any(|head| group.keeps_place(head.seq)) {
                mine().find(|head| {
                    group.keeps_place(head.seq) || group.class(head.seq) == Class::Fresh
                })?
            } else {
                mine().min_by_key(|head| (Reverse(group.class(head.seq) != last), head.seq))?
            };
            Some((
                if is_rate_scarce { 0 } else { self.in_flight(key, Some(lane)) },
                since,
                next.seq,
            ))
        });

        // A lane whose message is on the disk lets the others of its priority go ahead.
        turns
            .filter(|(.., seq)| self.is_on_disk.is_none_or(|is_on_disk| !is_on_disk(*seq, now)))
            .min()
            .map(|(.., seq)| seq)
    }
}
