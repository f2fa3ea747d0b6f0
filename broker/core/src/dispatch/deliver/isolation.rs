//! Isolation of poison messages. A message whose delivery ended by a timeout or a disconnect may
//! crash its consumers. So its last attempt is delivered alone, and costs no other message an
//! attempt. So is each attempt after four lost ones in a row (`verdict.rs`), until the message is
//! cleared.
//!
//! An idle consumer receives the suspect at once. Otherwise the least loaded consumer is reserved,
//! and receives no new messages. It gets the suspect when it is idle, or after one visibility
//! timeout at the latest. While a suspect is leased, its consumer receives nothing else. A group
//! isolates one suspect at a time. `select/suspects.rs` decides which messages are suspects.
//!
//! A message may be isolated many times, and its backoff may be short. Two rules keep it from
//! starving the others. Suspects take turns, and one that has crashed again first lets the other
//! messages go ahead, for up to one visibility timeout.
//!
//! A part of a crashed batch (`select/failed_batches.rs`) is isolated like one suspect: once its
//! first message is leased to a batcher, the others follow.
//!
//! A suspect bypasses the order of lanes and priorities, but obeys limits and pauses. No consumer
//! is reserved for a suspect that cannot be delivered. A pull with receipts takes suspects first,
//! but not alone (`receipts.rs`).

use crate::dispatch::context::Context;
use crate::dispatch::select::choice::Picked;
use crate::dispatch::select::suspects::Isolation;
use crate::dispatch::{Delivery, Dispatch, GroupKey};
use crate::ids::{Millis, Seq, SubscriptionKey};
use crate::state::State;

impl Dispatch {
    /// Delivers a suspect, if one waits and a consumer is free for it.
    pub(crate) fn deliver_isolated(
        &mut self,
        context: Context<'_>,
        key: GroupKey,
    ) -> Option<Delivery> {
        let suspect = self.next_suspect(context, key)?;
        if self.groups[&key]
            .least_loaded()
            .is_some_and(|next| self.subscriptions[&next].has_receipts())
        {
            return None;
        }
        let to = self.consumer_for_suspect(context.now, key, suspect.seq)?;
        let live = &self.groups[&key];
        // The oldest message of a crashed batch returns only after a commit.
        if live.failed.part_ends.contains_key(&suspect.seq)
            && live.awaits_returns(&self.subscriptions[&to])
        {
            return None;
        }
        Some(self.isolate(context, key, to, &suspect))
    }

    /// Delivers the next message of the isolated part, unless its batch has ended.
    pub(crate) fn continue_part(
        &mut self,
        context: Context<'_>,
        key: GroupKey,
    ) -> Option<Delivery> {
        let live = &self.groups[&key];
        let Some(Isolation::Running { counter }) = live.isolation else { return None };
        let end = live.failed.current_end?;
        let newest = self.leases.get(counter).filter(|lease| !lease.is_settling())?;
        let to = newest.subscription;
        let batcher = self.subscriptions.get(&to).filter(|open| open.serial == newest.serial)?;
        if !batcher.is_batcher || !batcher.can_receive() {
            return None;
        }

        let next = live.pick_suspect(context)?;
        let belongs = live.failed.part_ends.get(&next.seq) == Some(&end)
            && !live.is_suspect(context, next.seq);
        belongs.then(|| self.isolate(context, key, to, &next))
    }

    /// Delivers a suspect to a consumer without leases, whether or not another one is reserved.
    pub(crate) fn isolate_to(
        &mut self,
        context: Context<'_>,
        key: GroupKey,
        to: SubscriptionKey,
    ) -> Option<Delivery> {
        self.next_suspect(context, key).map(|suspect| self.isolate(context, key, to, &suspect))
    }

    /// Returns the next deliverable suspect, and cancels a reservation for any other.
    fn next_suspect(&mut self, context: Context<'_>, key: GroupKey) -> Option<Picked> {
        let live = self.groups.get(&key).filter(|live| live.may_isolate())?;
        let next = live.pick_suspect(context);
        if matches!(live.isolation, Some(Isolation::Reserved { suspect, .. }) if next.is_none_or(|next| next.seq != suspect))
        {
            self.unreserve(key);
        }
        next.filter(|next| !self.yields(context, key, next.seq))
    }

    /// Whether a suspect lets the group's next ordinary message go first. Its time for that starts
    /// when a consumer has credit, because the one that it has crashed may be slow to return.
    fn yields(&mut self, context: Context<'_>, key: GroupKey, seq: Seq) -> bool {
        let live = &mut self.groups[&key];
        let may_yield = live.has_crashed_again(seq) && live.suspects[&seq].reserved_since.is_none();
        let Some(consumer) = live.least_loaded().filter(|_| may_yield) else { return false };

        let suspect = live.suspects.get_mut(&seq).expect("the caller has picked it");
        let since = *suspect.yields_since.get_or_insert(context.now);
        let until = since.saturating_add(self.subscriptions[&consumer].visibility_timeout_ms);
        // If the search is interrupted, that for the ordinary message is too, and resumes later.
        if until <= context.now || matches!(live.pick(context, &mut |_, _| true), Ok(None)) {
            return false;
        }
        self.steps.wake(key, live, until);
        true
    }

    /// Returns the consumer that receives the suspect now. If none is idle, it reserves one.
    fn consumer_for_suspect(
        &mut self,
        now: Millis,
        key: GroupKey,
        suspect: Seq,
    ) -> Option<SubscriptionKey> {
        let live = &self.groups[&key];
        if let Some(idle) = live.idle() {
            let Some(stopped) = live.histories.get(suspect).cut_off_by else { return Some(idle) };
            let is_idle = |consumer: &SubscriptionKey| {
                let subscription = &self.subscriptions[consumer];
                subscription.in_flight == 0 && self.leases.pools.has_free_slot(subscription.serial)
            };
            return self.successors(key, stopped).into_iter().find(is_idle).or(Some(idle));
        }
        match live.isolation {
            Some(Isolation::Running { .. }) => None,
            Some(Isolation::Reserved { consumer, until, .. }) => {
                let reserved = &self.subscriptions[&consumer];
                if reserved.in_flight == 0 || (until <= now && reserved.can_receive()) {
                    return Some(consumer);
                }
                live.least_loaded().filter(|_| until <= now)
            }
            None => {
                let consumer = live.least_loaded()?;
                (self.reserve(now, key, consumer, suspect) <= now).then_some(consumer)
            }
        }
    }

    /// Leases a suspect to a consumer, and reserves that consumer until the lease ends.
    fn isolate(
        &mut self,
        context: Context<'_>,
        key: GroupKey,
        to: SubscriptionKey,
        suspect: &Picked,
    ) -> Delivery {
        self.unreserve(key);
        let live = &mut self.groups[&key];
        let subscription = self.subscriptions.get_mut(&to).expect("offered subscriptions are open");
        let delivery = self.leases.grant(context, live, to, subscription, suspect);
        live.withdraw(to, subscription);
        subscription.reserved = true;
        live.isolation = Some(Isolation::Running { counter: delivery.lease_id.counter });

        let end = live.failed.part_ends.remove(&suspect.seq);
        live.failed.current_end = end.filter(|_| !live.is_suspect(context, suspect.seq));
        if live.keeps_crashing(suspect.seq) {
            live.suspects_from = suspect.seq + 1;
        }
        delivery
    }

    /// Checks that suspects, reservations and their timers agree.
    pub(crate) fn check_isolations(&self, state: &State) {
        for &key in self.groups.keys() {
            let live = &self.groups[&key];
            let group =
                &state.queue(key.queue).expect("a group's queue exists").groups()[&key.group];
            for seq in live.suspects.keys() {
                let is_elsewhere = live.ready.contains(seq) || live.leased.contains_key(seq);
                assert!(!is_elsewhere, "{seq} waits to be isolated and is leased or ready at once");
                let has_failed =
                    group.attempts().contains_key(seq) || live.failed.part_ends.contains_key(seq);
                assert!(
                    group.is_settled(*seq) || has_failed,
                    "the suspect {seq} has attempts, or is in a part"
                );
            }

            match live.isolation {
                Some(Isolation::Reserved { consumer, .. }) => {
                    let reserved = self
                        .subscriptions
                        .get(&consumer)
                        .is_some_and(|subscription| subscription.can_receive_when_idle());
                    assert!(reserved, "{consumer:?} of {key:?} is reserved, open and not paused");
                }
                Some(Isolation::Running { counter }) => {
                    assert!(
                        self.leases.get(counter).is_some_and(|lease| lease.group == key),
                        "an isolated suspect of {key:?} is leased"
                    );
                }
                None => {}
            }
        }

        for (key, subscription) in
            self.subscriptions.iter().filter(|(_, subscription)| subscription.reserved)
        {
            let is_isolated = match self.groups[&subscription.group].isolation {
                Some(Isolation::Reserved { consumer, .. }) => consumer == *key,
                Some(Isolation::Running { counter }) => self
                    .leases
                    .get(counter)
                    .is_some_and(|lease| lease.serial == subscription.serial),
                None => false,
            };
            assert!(is_isolated, "{key:?} is kept for a suspect");
        }

        for (until, key) in &self.isolations {
            let isolation = self.groups.get(key).and_then(|live| live.isolation);
            let waits =
                matches!(isolation, Some(Isolation::Reserved { until: of, .. }) if of == *until);
            assert!(waits, "{key:?} waits until {until} for a consumer to become idle");
        }
    }
}
