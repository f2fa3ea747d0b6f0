//! A naive model of the broker's rules. It uses plain lists and sets, states each rule once, and
//! ignores speed.
//!
//! It knows nothing of floors, cursors, chunks or locks. The durable half changes only in
//! [`Model::apply`], and [`Model::crash`] drops the volatile half (leases, subscriptions, timers).
//! Read on in `durable.rs`, `moves.rs`, `timers.rs`, `delivery.rs` and `choice.rs`.

mod admission;
mod check;
mod choice;
mod controls;
mod delivery;
mod durable;
mod expected;
mod explanation;
mod group;
mod intervention;
mod lease;
mod ledger;
mod limits;
mod moves;
mod queue;
mod reader;
mod recall;
mod retention;
mod returns;
mod subscription;
mod suspect;
mod timers;

use std::collections::BTreeMap;

use qwerq_core::dispatch::GroupKey;
use qwerq_core::{Millis, QueueId, Seq, Space, SubscriptionKey};

pub(crate) use admission::PendingItem;
pub(crate) use durable::id_of;
pub(crate) use expected::Expected;
use group::{Class, Group};
pub(crate) use lease::Lease;
use ledger::Ledger;
use queue::{Delayed, Queue, Remembered, Stored};
pub(crate) use reader::Reader;
pub(crate) use subscription::{Pull, Subscription};

/// Everything that the broker has promised.
#[derive(Default)]
pub(crate) struct Model {
    pub(crate) clock: Millis,
    pub(crate) epoch: u64,
    pub(crate) wall_clock: Vec<(Millis, i64)>,
    pub(crate) queues: BTreeMap<QueueId, Queue>,
    next_queue: u32,
    next_group: u32,
    next_serial: u64,
    next_copy: u64,
    /// The messages that applied entries have removed, for checking checkpoints.
    pub(crate) removed: Vec<(QueueId, Space, u64)>,
    pub(crate) dropped: Vec<QueueId>,
    /// In order of opening, closed ones included while their connection lasts.
    pub(crate) subscriptions: Vec<Subscription>,
    /// In order of granting.
    pub(crate) leases: Vec<Lease>,
    ended: Vec<SubscriptionKey>,
    pub(crate) readers: Vec<Reader>,
    ended_readers: Vec<SubscriptionKey>,
    ledger: Ledger,
    /// When dispatch was notified of the last entry.
    now: Millis,
    /// When dispatch last started.
    started_at: Millis,
    /// The total by which restarts have set the clock back.
    set_back: Millis,
    /// Messages whose payloads are not ready in this pass.
    pub(crate) is_on_disk: Option<fn(Seq, Millis) -> bool>,
}

impl Model {
    pub(crate) fn group(&self, key: GroupKey) -> Option<&Group> {
        self.queues.get(&key.queue)?.groups.get(&key.group)
    }

    pub(crate) fn group_keys(&self) -> Vec<GroupKey> {
        self.queues
            .iter()
            .flat_map(|(queue, q)| {
                q.groups.keys().map(|group| GroupKey { queue: *queue, group: *group })
            })
            .collect()
    }

    /// Messages that a group has not settled.
    pub(crate) fn lag(&self, key: GroupKey) -> usize {
        self.group(key).map_or(0, |group| self.queues[&key.queue].unsettled(group).count())
    }

    /// Looks up a queue by name.
    pub(crate) fn named(&self, name: &str) -> Option<QueueId> {
        self.queues.iter().find(|(_, queue)| queue.name == name).map(|(id, _)| *id)
    }

    /// Subscriptions that ended with their group since the last call, sorted.
    pub(crate) fn take_ended(&mut self) -> Vec<SubscriptionKey> {
        self.ended.sort_unstable();
        std::mem::take(&mut self.ended)
    }

    /// Drops all leases and connections, without counting attempts. The durable state stays.
    pub(crate) fn crash(&mut self, now: Millis) {
        self.subscriptions.clear();
        self.leases.clear();
        self.ended.clear();
        self.readers.clear();
        self.ended_readers.clear();
        for queue in self.queues.values_mut() {
            queue.crash(now);
        }
    }
}
