//! Runs the filters of groups: reads the messages that dispatch asks about, and returns a verdict
//! for each.
//!
//! This module settles nothing. The core's `dispatch/filter/mod.rs` decides which message is
//! next and acts on the verdicts, and `qwerq_definition` decides which filters a group may
//! have.

use qwerq_contracts::Fingerprint;
use qwerq_core::dispatch::{GroupKey, Verdict};
use qwerq_core::{Applied, Group, Millis, Queue, State};
use qwerq_proto::wire;
use rustc_hash::FxHashMap;

use super::field_values::{FieldValues, Lookup};
use super::matcher::{Matcher, contract_owner, version_for};
use super::trials::Trials;
use super::worker::Cost;
use crate::shard::{Fault, Shard, ShardDeps};

/// The filter of a group under one version of the contract.
struct Compiled {
    /// `None` if the queue has no contract.
    fingerprint: Option<Fingerprint>,
    /// An error if the filter does not compile, in which case the group's messages wait.
    matcher: Result<Matcher, wire::Error>,
    unevaluated: u64,
    has_matched: bool,
    cost: Cost,
}

/// The filters of groups. Each is compiled on first use.
#[derive(Default)]
pub(in crate::shard) struct GroupFilters {
    compiled: FxHashMap<GroupKey, Compiled>,
    /// It is empty while no filter has work.
    values: FieldValues,
    pub(in crate::shard) trials: Trials,
}

impl GroupFilters {
    /// Forgets the filters that a durable change has replaced or removed.
    #[inline]
    pub(in crate::shard) fn applied(&mut self, state: &State, applied: &Applied, now: Millis) {
        let end_of = |queue| state.queue(queue).map_or(0, Queue::next_seq);
        match *applied {
            Applied::FilterSet(queue, group, _) => {
                let key = GroupKey { queue, group };
                let has_matched = self.compiled.remove(&key).map(|old| old.has_matched);
                self.trials.filter_changed(key, end_of(queue), has_matched, now);
            }
            Applied::Group(queue, group) => {
                self.compiled.remove(&GroupKey { queue, group });
                self.trials.group_changed(GroupKey { queue, group }, end_of(queue));
            }
            Applied::Queue(queue) if state.queue(queue).is_none() => {
                self.compiled.retain(|key, _| key.queue != queue);
                self.values.clear();
            }
            Applied::Schema(_) => self.values.clear(),
            _ => {}
        }
    }

    /// Returns the number of messages that a filter could not evaluate, and its compile error, if
    /// any.
    pub(in crate::shard) fn problem(&self, key: GroupKey) -> (u64, Option<&wire::Error>) {
        self.compiled
            .get(&key)
            .map_or((0, None), |compiled| (compiled.unevaluated, compiled.matcher.as_ref().err()))
    }

    /// Whether a group with a filter would receive a payload that the active version accepts.
    /// Returns `true` if the filter does not compile yet.
    pub(in crate::shard) fn takes(
        &mut self,
        deps: &ShardDeps,
        state: &State,
        queue: &Queue,
        group: &Group,
        payload: &[u8],
    ) -> bool {
        let matcher = self
            .current(deps, state, queue, group)
            .and_then(|compiled| compiled.matcher.as_ref().ok());
        matcher.is_none_or(|matcher| matcher.accepts(payload))
    }

    /// Like [`GroupFilters::takes`], for a stored message of any version.
    pub(in crate::shard) fn takes_stored(
        &mut self,
        deps: &ShardDeps,
        state: &State,
        queue: &Queue,
        group: &Group,
        stored: &[u8],
    ) -> bool {
        let matcher = self
            .current(deps, state, queue, group)
            .and_then(|compiled| compiled.matcher.as_ref().ok());
        matcher.is_none_or(|matcher| matcher.lets_pass(stored))
    }

    /// Returns a group's filter, compiled against the active version. Returns `None` if the
    /// registry does not have that version until later in this turn.
    fn current(
        &mut self,
        deps: &ShardDeps,
        state: &State,
        queue: &Queue,
        group: &Group,
    ) -> Option<&mut Compiled> {
        let key = GroupKey { queue: queue.id, group: group.id };
        let active = state
            .queue_named(contract_owner(&queue.name))
            .and_then(|owner| owner.schemas().active());
        let fingerprint = active.map(|record| record.fingerprint);
        if self.compiled.get(&key).is_none_or(|compiled| compiled.fingerprint != fingerprint) {
            if version_for(&deps.registry, &queue.name)
                .map(|version| *version.contract.fingerprint())
                != fingerprint
            {
                return None;
            }

            let matcher = Matcher::new(&deps.registry, &queue.name, &group.filter()?.expression);
            if let Err(error) = &matcher {
                tracing::warn!(
                    queue = &*queue.name,
                    group = group.name,
                    error = error.message,
                    "the filter of a group does not compile, so the group gets no messages; \
                     correct it with `qwer-q group update --where`"
                );
            }

            let (unevaluated, _) = self.problem(key);
            let has_matched = self.compiled.get(&key).is_some_and(|old| old.has_matched);
            self.compiled.insert(
                key,
                Compiled { fingerprint, matcher, unevaluated, has_matched, cost: Cost::default() },
            );
        }
        self.compiled.get_mut(&key)
    }
}

impl Shard {
    /// Evaluates the groups' filters on their unseen messages, within this turn's budget.
    #[inline]
    pub(in crate::shard) fn run_group_filters(&mut self) -> Result<(), Fault> {
        if self.leader.dispatch.has_to_filter() { self.evaluate_group_filters() } else { Ok(()) }
    }

    fn evaluate_group_filters(&mut self) -> Result<(), Fault> {
        let now = self.clock.now();
        let mut meter = self.leader.filters.of_groups.meter();
        let mut values = std::mem::take(&mut self.leader.filters.groups.values);
        while !meter.is_spent()
            && let Some(key) = self.leader.dispatch.next_to_filter(&self.state)
        {
            let queue = self.state.queue(key.queue).expect("dispatch has just found it");
            let Some(compiled) = self.leader.filters.groups.current(
                &self.deps,
                &self.state,
                queue,
                &queue.groups()[&key.group],
            ) else {
                break;
            };

            let payloads = &mut self.payloads;
            let mut fault = None;
            let mut unevaluated = 0;
            let mut has_matched = false;
            let mut rejected = 0;
            let mut is_first = true;
            self.leader.dispatch.filter(&self.state, now, key, &mut |seqs| {
                let seq = seqs.start;
                if !std::mem::take(&mut is_first) && meter.is_spent() {
                    return Verdict::Later;
                }
                let Ok(matcher) = &compiled.matcher else {
                    meter.count(0);
                    // It is asked about the same message again and again.
                    unevaluated += u64::from(compiled.unevaluated == 0);
                    return Verdict::Broken;
                };

                let mut lookup = None;
                if queue.groups().len() > 1 {
                    lookup = values.lookup(matcher, key.queue, seqs);
                }
                if let Some(count @ 1..) = lookup.as_ref().map(Lookup::rejected) {
                    meter.count_unread(count);
                    rejected += count;
                    return Verdict::Settle(count);
                }

                if !payloads.is_ready(key.queue, seq) {
                    return Verdict::NotReady;
                }
                let evaluate = |stored: &[u8]| {
                    if lookup.is_some_and(|mut lookup| lookup.read_first(stored)) {
                        return (stored.len(), Some(Ok(false)));
                    }
                    let worker = &mut self.leader.filters.worker;
                    let cost = &mut compiled.cost;
                    (
                        stored.len(),
                        worker.matches(&self.deps.to_shard, matcher, cost, key.queue, seq, stored),
                    )
                };
                match payloads.with(key.queue, seq, evaluate) {
                    Ok(Some((_, None))) => Verdict::NotReady,
                    Ok(Some((bytes, Some(matches)))) => {
                        meter.count(bytes);
                        unevaluated += u64::from(matches.is_err());
                        has_matched |= matches!(matches, Ok(true));
                        rejected += u64::from(matches!(matches, Ok(false)));
                        match matches {
                            Ok(true) => Verdict::Deliver,
                            Ok(false) => Verdict::Settle(1),
                            Err(_) => Verdict::Unevaluated,
                        }
                    }
                    // It is damaged, and becomes a dead letter with the next commit.
                    Ok(None) => Verdict::Deliver,
                    Err(error) => {
                        fault = Some(error);
                        Verdict::NotReady
                    }
                }
            });
            fault.map_or(Ok(()), Err)?;
            compiled.has_matched |= has_matched;
            if unevaluated > 0 {
                compiled.unevaluated += unevaluated;
                self.deps.metrics.unevaluated.add(unevaluated);
                self.activities.of(key.queue).unevaluated.add(unevaluated, now);
            }
            self.leader.filters.groups.trials.count(key, has_matched, rejected);
        }
        if self.leader.dispatch.has_to_filter() {
            self.leader.filters.groups.values = values;
        }
        self.leader.filters.of_groups.charge(&meter);
        Ok(())
    }
}
