//! [`Copies`]: lets a group lease only one message of a unique key at a time.
//!
//! A publish during a lease stores another copy, because the handler may have started. That copy is
//! parked until the lease ends, so further publishes are its duplicates. A key with a single
//! message is not tracked here. `unique_keys.rs` decides what is a duplicate.

use std::collections::{BTreeMap, BTreeSet};

use crate::dispatch::context::Context;
use crate::dispatch::select::group_dispatch::GroupDispatch;
use crate::ids::Seq;
use crate::messages::unique_keys::UniqueKey;

/// The unsettled messages of a group that share a unique key with another message.
#[derive(Debug, Default)]
pub(crate) struct Copies {
    keys: BTreeMap<Seq, UniqueKey>,
    sets: BTreeMap<UniqueKey, CopySet>,
}

/// The copies of one key.
#[derive(Debug, Default)]
struct CopySet {
    count: u64,
    leased: Option<Seq>,
    parked: BTreeSet<Seq>,
}

impl Copies {
    /// Returns the copies of a message's unique key, if it has any.
    #[inline]
    fn set_of(&mut self, seq: Seq) -> Option<&mut CopySet> {
        self.sets.get_mut(self.keys.get(&seq)?)
    }

    /// Returns the leased copy that a message must wait for.
    #[inline]
    pub(crate) fn blocker(&self, seq: Seq) -> Option<Seq> {
        self.sets[self.keys.get(&seq)?].leased
    }

    /// Returns all parked messages.
    pub(crate) fn parked(&self) -> impl Iterator<Item = &Seq> {
        self.sets.values().flat_map(|set| &set.parked)
    }

    /// Parks a blocked message that was taken out of its lane.
    pub(crate) fn park(&mut self, seq: Seq) {
        self.set_of(seq).expect("a blocked message is a copy").parked.insert(seq);
    }

    /// Records that a message is leased.
    #[inline]
    pub(crate) fn lease(&mut self, seq: Seq) {
        if let Some(set) = self.set_of(seq) {
            set.leased = Some(seq);
            set.parked.remove(&seq);
        }
    }
}

impl GroupDispatch {
    /// Records an unsettled message whose unique key another stored message has too.
    pub(crate) fn add_copy(&mut self, key: UniqueKey, seq: Seq) {
        let set = self.copies.sets.entry(key).or_default();
        set.count += u64::from(self.copies.keys.insert(seq, key).is_none());
        if self.leased.contains_key(&seq) {
            set.leased = Some(seq);
        }
    }

    /// Finds the copies among a group's stored messages. Its leases must be restored first.
    pub(crate) fn restore_copies(&mut self, Context { queue, group, .. }: Context<'_>) {
        let keys = queue.messages().unique_keys();
        for key in keys.shared_keys() {
            for seq in keys.numbers(key).filter(|seq| !group.is_settled(*seq)) {
                self.add_copy(key, seq);
            }
        }
    }

    /// Unparks the next copy after a message's lease has ended, unless another copy is leased.
    #[inline]
    pub(crate) fn unpark_next_copy(&mut self, seq: Seq) {
        let Some(set) = self.copies.set_of(seq) else { return };
        set.leased.take_if(|leased| *leased == seq);
        // An operator's retry may have requeued a parked message already.
        if set.leased.is_none()
            && let Some(next) = set.parked.pop_first()
            && !self.was_delivered(next)
        {
            self.requeue(next);
        }
    }

    /// Forgets a settled message.
    #[inline]
    pub(crate) fn forget_copy(&mut self, seq: Seq) {
        let Some(set) = self.copies.set_of(seq) else { return };
        set.parked.remove(&seq);
        set.count -= 1;
        let is_last = set.count == 0;
        self.unpark_next_copy(seq);

        let key = self.copies.keys.remove(&seq).expect("it has a set");
        if is_last {
            self.copies.sets.remove(&key);
        }
    }

    /// Forgets all messages below `to`.
    pub(crate) fn forget_copies_below(&mut self, to: Seq) {
        while let Some((&seq, _)) = self.copies.keys.range(..to).next() {
            self.forget_copy(seq);
        }
    }
}
