//! Ends the leases of a consumer that leaves. This file finds out what the consumer was doing with
//! each message, and `verdict.rs` decides what happens to it.

use std::collections::{BTreeMap, BTreeSet};

use crate::dispatch::Dispatch;
use crate::dispatch::consumers::subscription::Subscription;
use crate::dispatch::context::Context;
use crate::dispatch::proposal::Proposal;
use crate::dispatch::select::failed_batches::has_free_tries;
use crate::dispatch::table::record::Lease;
use crate::dispatch::verdict::{Activity, Disconnect, End, Hangup, Job};
use crate::ids::{Millis, SessionId, SubscriptionKey};
use crate::state::State;

impl Dispatch {
    /// Closes a subscription, and returns whether it was open. Its leases are released without
    /// counting an attempt, or with `keep_leases` pass to the connection.
    pub fn unsubscribe(&mut self, key: SubscriptionKey, keep_leases: bool) -> bool {
        let Some(subscription) = self.close(key) else {
            return self.readers.close(key);
        };
        if keep_leases {
            self.keep_leases(key, subscription);
        } else {
            for counter in self.running_leases(&subscription) {
                self.revoke_lease(counter, End::Abandoned);
            }
        }
        true
    }

    /// Ends all subscriptions of a connection and their leases, except detached ones. Returns the
    /// failed attempts to write.
    pub fn disconnect(
        &mut self,
        state: &State,
        now: Millis,
        session: SessionId,
        graceful: bool,
    ) -> Vec<Proposal> {
        self.readers.close_session(session);
        self.unread_sessions.remove(&session);
        let hangup = Hangup {
            is_graceful: graceful,
            follows_pause: self.grace.follows_long_pause(now),
            is_draining: self.is_draining,
        };
        let lost = self.close_all(session, hangup);
        let waiting = if graceful { BTreeSet::new() } else { self.waiting_for_slots(&lost) };

        let mut proposals = Vec::new();
        for (subscription, disconnect) in lost.iter().filter(|(it, _)| !it.is_detached()) {
            let leases = self.running_leases(subscription);
            let running = subscription.concurrency as usize;
            if disconnect.is_crash() && subscription.is_batcher && running > 0 {
                self.note_crashed_batch(state, subscription, &leases);
            }

            for (position, &counter) in leases.iter().enumerate() {
                let activity = if disconnect.is_crash() && self.is_behind_in_run(counter) {
                    Activity::BehindInRun
                } else if position >= running {
                    Activity::Prefetched
                } else if waiting.contains(&counter) {
                    Activity::WaitingForSlot
                } else {
                    Activity::Running
                };
                let is_in_sequence = self.is_in_sequence(state, subscription, counter);
                let parts = &self.groups[&subscription.group].failed.part_ends;
                let is_in_split_batch =
                    leases.len() > 1 && parts.contains_key(&self.leases[counter].seq);
                let is_oldest = position == 0;
                let job = Job { activity, is_oldest, is_in_sequence, is_in_split_batch };
                let end = End::Disconnect(*disconnect, job);
                proposals.extend(self.end_lease(state, now, counter, end, ""));
            }
        }
        proposals
    }

    /// Removes the open and the closed subscriptions of a connection, and classifies their ends.
    fn close_all(&mut self, session: SessionId, hangup: Hangup) -> Vec<(Subscription, Disconnect)> {
        let keys = SubscriptionKey::all_of(session);
        let open: Vec<_> = self.subscriptions.range(keys.clone()).map(|(key, _)| *key).collect();

        let mut lost = Vec::new();
        for key in open {
            let Subscription { group, claims, .. } = self.subscriptions[&key];
            let disconnect = hangup.classify(claims, self.is_concurrent(key));
            if disconnect == Disconnect::ConcurrentCrash {
                self.groups[&group].forfeit_provisional_places();
            }
            lost.push((self.close(key).expect("just listed"), disconnect));
        }

        let closed = (*keys.start(), 0)..=(*keys.end(), u64::MAX);
        for (_, subscription) in self.closed.extract_if(closed, |_, _| true) {
            let disconnect = hangup.classify(subscription.claims, false);
            lost.push((subscription, disconnect));
        }
        lost
    }

    /// Returns the leases of a subscription that are not settling, oldest first.
    fn running_leases(&self, subscription: &Subscription) -> Vec<u64> {
        self.leases.of(subscription.leases).filter(|counter| self.is_running(*counter)).collect()
    }

    /// Returns the leases of a lost connection that count as [`Activity::WaitingForSlot`], and
    /// records that in the history of their messages.
    fn waiting_for_slots(&mut self, lost: &[(Subscription, Disconnect)]) -> BTreeSet<u64> {
        #[derive(Default)]
        struct Usage {
            slots: usize,
            demand: usize,
            leases: Vec<u64>,
        }

        let mut limits = BTreeMap::<u32, Usage>::new();
        for (subscription, _) in lost {
            let Some(limit) = subscription.shared_limit else { continue };
            let mut oldest = self.running_leases(subscription);
            oldest.truncate(subscription.concurrency as usize);
            let usage = limits.entry(limit.id).or_default();
            usage.slots = usage.slots.max(limit.slots.max(1) as usize);
            usage.demand += if limit.slots == 0 { oldest.len().min(1) } else { oldest.len() };
            usage.leases.extend(oldest);
        }

        let mut waiting = BTreeSet::new();
        for usage in limits.into_values() {
            for counter in usage.leases {
                let Lease { group, seq, progress, .. } = self.leases[counter];
                let may_wait = usage.demand > usage.slots || progress.is_reported_waiting();
                if !may_wait || progress.is_certain() {
                    continue;
                }
                let before =
                    self.groups[&group].histories.update(seq, |it| it.was_lost_waiting = true);
                if !before.was_lost_waiting {
                    waiting.insert(counter);
                }
            }
        }
        waiting
    }

    /// Records the crash of a batcher, if its group has tries to spare for finding the cause.
    fn note_crashed_batch(&mut self, state: &State, batcher: &Subscription, leases: &[u64]) {
        if Context::of(state, batcher.group, 0).is_some_and(has_free_tries) {
            let live = &mut self.groups[&batcher.group];
            let seqs = leases.iter().map(|counter| self.leases[*counter].seq);
            live.split_crashed_batch(seqs, batcher.reserved);
        }
    }

    /// See [`Job::is_in_sequence`]. The subscription has just been closed.
    fn is_in_sequence(&self, state: &State, holder: &Subscription, counter: u64) -> bool {
        let Lease { group, seq, .. } = self.leases[counter];
        let message = state.queue(group.queue).and_then(|queue| queue.messages().get(seq));
        (holder.is_sequential() || holder.is_placeholder)
            && self.groups[&group].consumers == 0
            && message.is_some_and(|message| message.properties.key == 0)
    }
}
