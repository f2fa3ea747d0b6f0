//! The adaptive prefetch. Messages that wait in a consumer take no turns, so where turns matter a consumer holds only what it needs: as many
//! as it handles at once, or as many as it settled in the last 100 ms.
//!
//! A window only shrinks as time passes. So it opens when a lease ends, and it is narrowed when its consumer is about to get a message.

use std::collections::VecDeque;

use super::group_run::{Context, GroupRun};
use super::limits::all_limits;
use super::subscription::Subscription;
use super::{Dispatch, GroupKey};
use crate::controls::Limits;
use crate::group::Group;
use crate::ids::{Millis, SubscriptionKey};
use crate::queue::Queue;

/// For how long a settled message counts.
const RECENT_MS: Millis = 100;

/// What an adaptive consumer has settled lately, or what a consumer under a rate has begun.
#[derive(Debug, Default)]
pub(super) struct Window {
    /// How many in which millisecond.
    settled: VecDeque<(Millis, u32)>,
    sum: u32,
    /// It holds as many as it may.
    pub(super) is_full: bool,
}

impl Window {
    /// A lease has ended: by a settlement at that time, or otherwise.
    #[inline]
    pub(super) fn open(&mut self, settled_at: Option<Millis>) {
        self.is_full = false;
        let Some(now) = settled_at else { return };
        match self.settled.back_mut() {
            Some((at, count)) if *at == now => *count += 1,
            _ => {
                self.forget_old(now);
                self.settled.push_back((now, 1));
            }
        }
        self.sum += 1;
    }

    /// How many were counted lately.
    pub(super) fn recent(&mut self, now: Millis) -> u32 {
        self.forget_old(now);
        self.sum
    }

    fn forget_old(&mut self, now: Millis) {
        while let Some(&(_, count)) = self.settled.front().filter(|(at, _)| at + RECENT_MS <= now) {
            self.settled.pop_front();
            self.sum -= count;
        }
    }
}

/// Whether a queue's options or a group's controls ask for lanes or limits.
pub(super) fn is_controlled(queue: &Queue, group: &Group) -> bool {
    !queue.options.lane_by.is_empty() || all_limits(queue, group).any(|limits| limits != Limits::default())
}

impl GroupRun {
    /// Takes a consumer out of the offers if its window is full; says whether it is.
    #[inline]
    pub(super) fn narrow(&mut self, context: Context<'_>, key: SubscriptionKey, subscription: &mut Subscription) -> bool {
        if subscription.awaits_reports(context.now) {
            self.withdraw(key, subscription);
            return true;
        }
        // One message with a lane or a priority is enough. The next one must not wait behind a full prefetch.
        let takes_turns = self.is_controlled || context.queue.messages().plain_from() > 0;
        let Some(window) = subscription.window.as_mut().filter(|_| takes_turns) else { return false };
        window.forget_old(context.now);
        window.is_full = subscription.in_flight >= window.sum.max(subscription.concurrency).max(1);
        let is_full = window.is_full;
        if is_full {
            self.withdraw(key, subscription);
        }
        is_full
    }
}

impl Dispatch {
    /// Makes the prefetch of an open subscription adaptive. Its bounds stay the most that it holds.
    pub fn adapt(&mut self, key: SubscriptionKey) {
        if let Some(subscription) = self.subscriptions.get_mut(&key) {
            subscription.window.get_or_insert_default();
        }
    }

    /// A group has lost its limits, so its consumers may get their whole prefetch.
    pub(super) fn open_windows(&mut self, group: GroupKey) {
        let run = self.groups.get_mut(&group).expect("the caller has found it");
        for (key, subscription) in self.subscriptions.iter_mut().filter(|(_, subscription)| subscription.group == group) {
            subscription.window.iter_mut().for_each(|window| window.open(None));
            run.offer(*key, subscription);
        }
    }
}
