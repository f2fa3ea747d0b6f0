//! The rules of suspects. If a message's lease has expired or its consumer has disconnected, its
//! last attempt is delivered alone, one per group at a time. So is each attempt after four such ends
//! in a row, unless a message with as many was acknowledged after the last fourth or later end.

use qwerq_core::dispatch::GroupKey;
use qwerq_core::options::OnFailure;
use qwerq_core::{Millis, Seq};

use super::{Group, Model, Queue, Stored, Subscription};

/// Whether the last four attempts ended by an expiry or a disconnect, or any did and the next one
/// is the last before failure handling.
pub(super) fn is_suspect(queue: &Queue, group: &Group, seq: Seq) -> bool {
    let is_last = queue.on_failure() != OnFailure::RetryForever
        && group.attempts.get(&seq).is_some_and(|attempt| {
            attempt.suspect && attempt.ended + 1 >= queue.max_deliveries(group)
        });
    is_last || group.keeps_crashing(seq)
}

impl Model {
    /// Whether the last delivery was a suspect's.
    pub(crate) fn last_is_isolated(&self) -> bool {
        self.leases.last().expect("a delivery has just been noted").alone
    }

    /// How many attempts in a row the message of the last delivery had lost.
    pub(crate) fn lost_before_last(&self) -> u32 {
        let lease = self.leases.last().expect("a delivery has just been noted");
        self.group(lease.group).unwrap().lost_attempts(lease.seq)
    }

    fn isolates(&self, key: GroupKey) -> bool {
        self.leases.iter().any(|lease| lease.group == key && lease.alone)
    }

    /// Suspects that can go, and wait to be delivered alone.
    pub(super) fn waiting_suspects(&self, key: GroupKey, now: Millis) -> usize {
        if self.isolates(key) {
            0
        } else {
            self.deliverable(key, now).iter().filter(|head| head.is_suspect).count()
        }
    }

    /// Whether a consumer may be reserved for a suspect: one that waits, or one that has expired
    /// without dispatch noticing yet.
    pub(super) fn may_keep_one(&self, key: GroupKey, now: Millis) -> bool {
        let queue = &self.queues[&key.queue];
        let group = self.group(key).unwrap();
        let is_unnoticed = |(seq, stored): (Seq, Stored)| {
            stored.is_expired(now) && !group.leaving.contains(&seq) && is_suspect(queue, group, seq)
        };
        self.waiting_suspects(key, now) > 0
            || (!self.isolates(key) && queue.unsettled(group).any(is_unnoticed))
    }

    /// A suspect goes to an idle consumer, or after one visibility timeout to one that is not.
    pub(super) fn check_isolation(&self, key: GroupKey, seq: Seq, to: &Subscription, now: Millis) {
        assert!(
            !self.isolates(key),
            "{key:?} isolates one suspect at a time, and {seq} is the second"
        );
        let turn = |seq| (seq < self.group(key).unwrap().suspects_from, seq);
        let mut heads = self.deliverable(key, now).into_iter();
        let earlier = heads.find(|head| head.is_suspect && turn(head.seq) < turn(seq));
        assert!(earlier.is_none(), "the suspect {seq} went before {earlier:?}");

        let not_before = self.group(key).unwrap().attempts[&seq].not_before;
        let timeouts = self
            .subscriptions
            .iter()
            .filter(|other| other.open && other.group == key)
            .map(|other| other.visibility_timeout_ms);
        let is_idle = self.held(to).0 == 0;
        assert!(
            is_idle || now >= not_before + timeouts.min().unwrap(),
            "the suspect {seq} went to {:?}, which is not idle, too early",
            to.key
        );
    }
}
