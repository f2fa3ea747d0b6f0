//! Detects problems in a group: no consumers, a hung handler, a blocked key, a repeatedly failing
//! or poison message, or late messages.
//!
//! Each of these states is normal for a moment, so each has a minimum duration. A symptom ends with
//! its cause. Only the time at which a group fell behind is remembered from one check to the next.
//! The work for a healthy group is a few comparisons. The broker's module `problems` ranks the
//! symptoms.

use rustc_hash::FxHashMap;

use crate::dispatch::context::Context;
use crate::dispatch::select::eligibility::unsettled;
use crate::dispatch::select::group_dispatch::GroupDispatch;
use crate::dispatch::throughput::Settlements;
use crate::dispatch::{Dispatch, GroupKey};
use crate::group::Group;
use crate::ids::{Millis, Seq, SessionId};
use crate::queue::Queue;

/// How long a group may have no consumers, as during a restart, or a key may be blocked, as during
/// a few retries, before that is a symptom.
pub const GRACE_MS: Millis = 30_000;

/// A group is late when a message has waited this long. It is also the minimum time after which a
/// handler counts as hung.
pub const LATE_MS: Millis = 60_000;

/// A message counts as repeatedly failing if its first attempt failed this long ago.
const FAILING_MS: Millis = 10 * 60_000;

/// A message counts as poison after this many timeouts or crashes while it was delivered alone.
const LOST_ALONE_MIN: u32 = 2;

/// The maximum number of failed messages, and of new messages, that one check of a group examines.
const EXAMINED_MAX: usize = 1_000;

/// A problem that was detected in a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Symptom {
    /// The kind of problem.
    pub kind: SymptomKind,
    /// When it began.
    pub since: Millis,
    /// Its duration. For a late group, this is how long the oldest message has waited.
    pub age_ms: u64,
}

/// The kinds of problems that a group can have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SymptomKind {
    /// Messages are waiting, and the group has no consumer.
    NoConsumer {
        /// The number of waiting messages.
        waiting: u64,
    },
    /// A consumer has held a message without reporting progress for longer than its initial lease,
    /// and far longer than the group needs for other messages.
    Hanging {
        /// The message that has gone longest without progress.
        seq: Seq,
    },
    /// Messages wait behind a failed message of their ordering key.
    BlockedKeys {
        /// The first such message that has failed.
        seq: Seq,
        /// A lower bound for the number of messages that wait behind it.
        behind: u64,
        /// A lower bound for the number of blocked keys.
        keys: u64,
    },
    /// A message fails repeatedly.
    Failing {
        /// The first such message.
        seq: Seq,
    },
    /// A message crashes or hangs its consumers, also when it is delivered alone.
    Poison {
        /// The first such message.
        seq: Seq,
        /// How many attempts it has lost alone.
        attempts: u32,
    },
    /// The consumers do not keep up.
    Late,
    /// Messages are late because of a limit, or the pause of a lane.
    AtLimit,
}

impl SymptomKind {
    /// Whether it is about a message that has failed.
    #[must_use]
    pub fn is_failure(self) -> bool {
        matches!(
            self,
            SymptomKind::BlockedKeys { .. }
                | SymptomKind::Failing { .. }
                | SymptomKind::Poison { .. }
        )
    }
}

impl Dispatch {
    /// Returns the symptoms of a group at `now`.
    #[must_use]
    pub fn symptoms(&self, queue: &Queue, group: &Group, now: Millis) -> Vec<Symptom> {
        let Some(live) = self.groups.get(&GroupKey { queue: queue.id, group: group.id }) else {
            return Vec::new();
        };
        let behind_since = live.behind_since.take();
        if queue.lag(group) == 0 {
            return Vec::new();
        }

        let context = Context { queue, group, now };
        let hanging = self.hanging(live, now);
        let mut found = Vec::from_iter(hanging);
        if !context.rules().pause().holds(now) {
            let unattended = live.unattended(context);
            let blocked = live.blocked(context);
            let poison = live.poison(group);
            found.extend(unattended.into_iter().chain(blocked).chain(poison));
            if blocked.is_none() && poison.is_none() {
                found.extend(failing(context));
            }
            // Lateness that is caused by another symptom is not reported separately.
            let stands_still =
                hanging.is_some() && live.settled.throughput.last_at + LATE_MS <= now;
            if unattended.is_none() && !stands_still {
                let waiting = live.late_since(context, !found.is_empty());
                let since = waiting.into_iter().chain(late_behind_snooze(context)).min();
                let kind = || {
                    if self.is_at_limit(queue, group, now) {
                        SymptomKind::AtLimit
                    } else {
                        SymptomKind::Late
                    }
                };
                live.behind_since
                    .set(since.map(|since| behind_since.map_or(since, |first| first.min(since))));
                found.extend(since.map(|since| (kind(), since)));
            }
        }

        let symptom = |(kind, since): (SymptomKind, Millis)| {
            let began = live
                .behind_since
                .get()
                .filter(|_| matches!(kind, SymptomKind::Late | SymptomKind::AtLimit));
            Symptom { kind, since: began.unwrap_or(since), age_ms: now.saturating_sub(since) }
        };
        found.into_iter().map(symptom).collect()
    }

    /// Returns the recent settlements of a group.
    #[must_use]
    pub fn recent_settlements(&self, key: GroupKey, now: Millis) -> Settlements {
        self.groups.get(&key).map(|live| live.settled.recent(now)).unwrap_or_default()
    }

    /// Returns the connection whose subscription or pull on a group closed most recently.
    #[must_use]
    pub fn last_consumer(&self, key: GroupKey) -> Option<SessionId> {
        self.groups.get(&key)?.last_consumer
    }

    /// Whether a group has an idle consumer while its messages wait for their ordering keys.
    #[must_use]
    pub fn is_held_up_by_keys(&self, key: GroupKey) -> bool {
        self.groups.get(&key).is_some_and(|live| live.keys.waiting() > 0 && live.idle().is_some())
    }

    /// Returns when the broker started, or became the leader.
    #[must_use]
    pub fn began_at(&self) -> Millis {
        self.began_at
    }

    /// Detects a handler that has made no progress for too long.
    fn hanging(&self, live: &GroupDispatch, now: Millis) -> Option<(SymptomKind, Millis)> {
        let running = live
            .leased
            .values()
            .filter_map(|counter| self.leases.get(*counter))
            .filter(|lease| !lease.is_settling());
        let (since, lease) = running
            .filter_map(|lease| Some((lease.progress.since()?, lease)))
            .min_by_key(|(since, lease)| (lease.progress.alive_at.max(*since), lease.seq))?;

        // A consumer whose attempts fail slowly still settles messages.
        let throughput = &live.settled.throughput;
        let usual_ms = throughput
            .recent()
            .mean_held_ms()
            .filter(|_| now < throughput.last_at + LATE_MS)
            .unwrap_or(0);
        let allowed_ms = LATE_MS
            .max(lease.visibility_timeout_ms)
            .max(3 * live.settled.longest_ms().max(usual_ms));
        let kind = SymptomKind::Hanging { seq: lease.seq };
        let silent_ms = now.saturating_sub(lease.progress.alive_at.max(since));
        (silent_ms > allowed_ms).then_some((kind, since))
    }
}

impl GroupDispatch {
    /// Detects a backlog that has had no consumer for too long.
    fn unattended(
        &self,
        Context { queue, group, now }: Context<'_>,
    ) -> Option<(SymptomKind, Millis)> {
        // A client that fetches has no subscription between two fetches. Its leases and settlements
        // show that it is active.
        if self.consumers > 0 || !self.leased.is_empty() {
            return None;
        }
        let kind = SymptomKind::NoConsumer { waiting: queue.lag(group) };
        let oldest = queue.messages().get(queue.messages().next_at(group.ack_floor())?)?.at;
        if self.is_new {
            return Some((kind, oldest));
        }
        let since = self.idle_since?.max(self.settled.throughput.last_at);
        (since.max(oldest) + GRACE_MS <= now).then_some((kind, since))
    }

    /// Detects a message that keeps losing its attempts alone, unless it has been cleared since.
    fn poison(&self, group: &Group) -> Option<(SymptomKind, Millis)> {
        let mut lost_alone = self.histories.lost_alone.iter().take(EXAMINED_MAX);
        let (&seq, lost) = lost_alone
            .find(|(seq, lost)| lost.attempts >= LOST_ALONE_MIN && self.keeps_crashing(**seq))?;
        let kind = SymptomKind::Poison { seq, attempts: lost.attempts };
        Some((kind, group.attempts().get(&seq)?.first_at))
    }

    /// Detects ordering keys that are blocked by a failed message.
    fn blocked(&self, Context { queue, group, now }: Context<'_>) -> Option<(SymptomKind, Millis)> {
        if self.keys.is_empty() {
            return None;
        }
        let key_of = |seq: Seq| queue.messages().get(seq).map_or(0, |meta| meta.properties.key);
        // A long backoff counts from its beginning, because its end is known.
        let failed = group
            .attempts()
            .iter()
            .take(EXAMINED_MAX)
            .filter(|(_, tried)| tried.not_before.max(now) >= tried.first_at + GRACE_MS);
        let failed = failed.filter(|(_, tried)| tried.ended > 0 && !tried.snoozed);
        let failed: Vec<_> = failed
            .map(|(seq, tried)| (*seq, key_of(*seq), tried.first_at))
            .filter(|(_, key, _)| *key != 0)
            .collect();
        if failed.is_empty() {
            return None;
        }

        let mut behind: FxHashMap<u64, u64> =
            failed.iter().map(|(_, key, _)| (*key, self.keys.waiting_for(*key))).collect();
        for seq in
            self.fresh(queue, group).take(EXAMINED_MAX).filter(|seq| !self.was_delivered(*seq))
        {
            behind.entry(key_of(seq)).and_modify(|count| *count += 1);
        }

        let mut blocked = failed.iter().filter(|(_, key, _)| behind[key] > 0);
        let (seq, key, since) = *blocked.next()?;
        Some((
            SymptomKind::BlockedKeys {
                seq,
                behind: behind[&key],
                keys: 1 + blocked.count() as u64,
            },
            since,
        ))
    }

    /// Returns when the oldest message began to wait for a consumer, if it is late. A retry starts
    /// waiting when its backoff ends.
    fn late_since(&self, context: Context<'_>, without_blocked: bool) -> Option<Millis> {
        let Context { queue, group, now } = context;
        let is_late = |since: &Millis| since.saturating_add(LATE_MS) <= now;
        Some(self.oldest_waiting(queue, group)?.at).filter(is_late)?;
        let new = if without_blocked {
            let free = || {
                self.fresh(queue, group)
                    .take(EXAMINED_MAX)
                    .find(|seq| !self.waits_for_key(queue, *seq))
            };
            self.next_in_lanes(context).or_else(free).filter(|seq| !self.was_delivered(*seq))
        } else {
            Some(self.delivered_below.get())
        };
        let since = |seq: &Seq| match group.attempts().get(seq) {
            Some(tried) => Some(tried.not_before),
            None => queue.messages().get(*seq).map(|meta| meta.at),
        };
        new.iter()
            .chain(self.ready.first())
            .chain(self.suspects.keys().next())
            .filter_map(since)
            .min()
            .filter(is_late)
    }
}

/// Returns the arrival of the oldest late message that follows a snoozed one of its ordering key.
///
/// A key run delivers such messages with each attempt and takes them back, so they never seem to wait
/// for a consumer. The snoozed message itself is not late, because its handler has postponed it.
fn late_behind_snooze(Context { queue, group, now }: Context<'_>) -> Option<Millis> {
    let mut first_snoozed: FxHashMap<u64, Seq> = FxHashMap::default();
    for (seq, _) in group.attempts().iter().take(EXAMINED_MAX).filter(|(_, tried)| tried.snoozed) {
        if let Some(meta) = queue.messages().get(*seq).filter(|meta| meta.properties.key != 0) {
            first_snoozed.entry(meta.properties.key).or_insert(*seq);
        }
    }

    let from = *first_snoozed.values().min()?;
    for seq in unsettled(queue, group, from).take(EXAMINED_MAX) {
        let Some(meta) = queue.messages().get(seq) else { continue };
        if first_snoozed.get(&meta.properties.key).is_some_and(|first| *first < seq) {
            return (meta.at.saturating_add(LATE_MS) <= now).then_some(meta.at);
        }
    }
    None
}

/// Detects a message that has been failing for too long.
fn failing(Context { group, now, .. }: Context<'_>) -> Option<(SymptomKind, Millis)> {
    let (seq, tried) = group
        .attempts()
        .iter()
        .take(EXAMINED_MAX)
        .find(|(_, tried)| tried.ended > 0 && !tried.snoozed)?;
    (tried.ended > 1 && tried.first_at + FAILING_MS <= now)
        .then_some((SymptomKind::Failing { seq: *seq }, tried.first_at))
}
