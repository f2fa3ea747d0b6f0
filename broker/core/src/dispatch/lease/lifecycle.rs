//! A lease: the temporary hold of one consumer on one message. How it is granted, settled and ended.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};

use super::begun::Progress;
use super::choice::Picked;
use super::group_run::{Context, GroupRun};
use super::lanes::Slot;
use super::leases::Leases;
use super::subscription::Subscription;
use super::{Delivery, Dispatch, Ending, GroupKey, Proposal};
use crate::ids::{Millis, QueueId, Seq, SessionId, SubscriptionKey};
use crate::properties::Priority;
use crate::rejection::Rejection;

/// What an ack presents. Unguessable, and void once the epoch has changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct LeaseId {
    /// The epoch that granted it.
    pub epoch: u64,
    /// Its number within the epoch.
    pub counter: u64,
    /// Proof that the broker granted it.
    pub secret: u64,
}

/// Makes the ids of an epoch.
#[derive(Debug)]
pub(super) struct LeaseIds {
    pub(super) epoch: u64,
    /// Has read the broker's secret and the epoch.
    hasher: DefaultHasher,
}

impl LeaseIds {
    pub(super) fn new(epoch: u64, secret: u64) -> LeaseIds {
        let mut hasher = DefaultHasher::new();
        hasher.write_u64(secret);
        hasher.write_u64(epoch);
        LeaseIds { epoch, hasher }
    }

    fn id(&self, counter: u64) -> LeaseId {
        let mut hasher = self.hasher.clone();
        hasher.write_u64(counter);
        LeaseId { epoch: self.epoch, counter, secret: hasher.finish() }
    }
}

impl LeaseId {
    /// The 24 bytes on the wire: each part big-endian.
    #[must_use]
    pub fn to_bytes(self) -> [u8; 24] {
        let mut bytes = [0; 24];
        bytes[..8].copy_from_slice(&self.epoch.to_be_bytes());
        bytes[8..16].copy_from_slice(&self.counter.to_be_bytes());
        bytes[16..].copy_from_slice(&self.secret.to_be_bytes());
        bytes
    }

    /// Reads what [`LeaseId::to_bytes`] wrote; `None` when the length is wrong.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<LeaseId> {
        let bytes: &[u8; 24] = bytes.try_into().ok()?;
        let part = |at: usize| u64::from_be_bytes(bytes[at..at + 8].try_into().expect("eight bytes"));
        Some(LeaseId { epoch: part(0), counter: part(8), secret: part(16) })
    }
}

/// Who may settle a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Holder {
    /// The connection that got it.
    Connection,
    /// Whoever is authorised and has its id.
    Anybody,
    /// Whoever is authorised and has its [receipt](super::Receipt).
    Receipt,
}

/// A granted lease.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Lease {
    /// The proof in its id.
    pub(crate) secret: u64,
    pub(crate) group: GroupKey,
    pub(crate) seq: Seq,
    pub(crate) lane: Slot,
    /// Who got it.
    pub(crate) subscription: SubscriptionKey,
    /// Which of those that had this key one after the other.
    pub(crate) serial: u64,
    pub(crate) holder: Holder,
    /// Its length when it was granted.
    pub(crate) visibility_timeout_ms: u64,
    pub(crate) granted_at: Millis,
    pub(crate) deadline: Millis,
    pub(crate) attempt: u32,
    pub(crate) bytes: u32,
    /// Its end is proposed and not durable yet.
    pub(crate) settling: bool,
    /// That end is an ack.
    pub(crate) is_acked: bool,
    /// Its subscription got the credit back with the ack.
    pub(crate) has_returned_credit: bool,
    pub(super) priority: Priority,
    pub(super) progress: Progress,
    /// Its client gets notices.
    pub(super) follows_controls: bool,
    /// A notice has asked for it.
    pub(super) is_wanted: bool,
}

impl Lease {
    /// The connection that may settle it; `None`: any.
    pub(crate) fn owner(&self) -> Option<SessionId> {
        (!self.is_detached()).then_some(self.subscription.session)
    }

    /// Whether it belongs to no connection.
    pub(crate) fn is_detached(&self) -> bool {
        self.holder != Holder::Connection
    }
}

impl Leases {
    /// Leases a message that its group has picked.
    pub(super) fn grant(
        &mut self,
        context: Context<'_>,
        run: &mut GroupRun,
        to: SubscriptionKey,
        subscription: &mut Subscription,
        picked: &Picked,
    ) -> Delivery {
        let (Picked { seq, bytes, attempt, at, lane, .. }, now) = (*picked, context.now);
        run.take(context, picked);
        let counter = self.next_number();
        let lease_id = self.ids.id(counter);
        let lease = Lease {
            secret: lease_id.secret,
            group: subscription.group,
            seq,
            lane,
            subscription: to,
            serial: subscription.serial,
            holder: subscription.pull.map_or(Holder::Connection, |pull| pull.holder),
            visibility_timeout_ms: subscription.visibility_timeout_ms,
            granted_at: now,
            deadline: now.saturating_add(subscription.visibility_timeout_ms),
            attempt,
            bytes,
            settling: false,
            is_acked: false,
            has_returned_credit: false,
            priority: picked.priority,
            progress: subscription.begin(counter, now),
            follows_controls: subscription.follows_controls,
            is_wanted: false,
        };
        if subscription.follows_controls {
            run.lowest_leased = Some(run.lowest_leased.map_or(picked.priority, |lowest| lowest.min(picked.priority)));
        }
        run.withdraw(to, subscription);
        subscription.lease(bytes);
        self.insert(counter, lease, &mut subscription.leases);
        run.offer(to, subscription);
        run.leased.insert(seq, counter);
        Delivery {
            subscription: to,
            lease_id,
            queue: subscription.group.queue,
            seq,
            attempt,
            skipped: std::mem::take(&mut run.skipped),
            lease_ms: subscription.visibility_timeout_ms,
            at,
        }
    }

    /// Ends a lease and gives its credit back. The caller makes its group runnable: something may have waited for that.
    pub(super) fn end(
        &mut self,
        run: &mut GroupRun,
        open: &mut BTreeMap<SubscriptionKey, Subscription>,
        closed: &mut BTreeMap<(SubscriptionKey, u64), Subscription>,
        counter: u64,
    ) -> Lease {
        let (lease, link) = self.remove(counter).expect("a group names leases in force");
        run.lanes.lease_ended(lease.lane);
        if lease.settling {
            run.settled.note(lease.granted_at, self.applied_at, lease.is_acked);
        }
        let was_alone = run.end_isolation(counter);
        let (key, serial) = (lease.subscription, lease.serial);
        if let Some(subscription) = open.get_mut(&key).filter(|open| open.serial == serial) {
            run.withdraw(key, subscription);
            subscription.reserved &= !was_alone;
            subscription.is_stalled &= !lease.settling;
            if lease.settling {
                subscription.pace.note(lease.granted_at, self.applied_at, subscription.in_flight.min(subscription.concurrency));
            }
            if let Some(window) = &mut subscription.window {
                window.open(lease.settling.then_some(self.applied_at));
            }
            subscription.free(&lease);
            self.leave(&mut subscription.leases, link);
            self.move_up(&mut subscription.beginnings, counter, &lease, link);
            run.offer(key, subscription);
        } else if let Some(subscription) = closed.get_mut(&(key, serial)) {
            subscription.free(&lease);
            self.leave(&mut subscription.leases, link);
            self.move_up(&mut subscription.beginnings, counter, &lease, link);
            if subscription.leases.is_empty() {
                closed.remove(&(key, serial));
            }
        }
        lease
    }
}

impl Dispatch {
    /// Checks a lease and holds it as settling; the group is done with its message once the proposal is durable. The consumer has its
    /// credit back at once, so it need not wait for the disk. Ordering keys and limits do wait.
    ///
    /// # Errors
    /// [`Rejection::StaleLease`]; it never settles somebody else's delivery.
    pub fn ack(&mut self, session: SessionId, id: LeaseId) -> Result<Proposal, Rejection> {
        let counter = self.check(session, id)?;
        let lease = self.leases.hold(counter).expect("just checked");
        lease.is_acked = true;
        let Lease { group, seq, subscription: key, serial, bytes, .. } = *lease;
        if let Some(subscription) = self.subscriptions.get_mut(&key).filter(|open| open.serial == serial && open.pull.is_none()) {
            let had_credit = subscription.has_credit();
            lease.has_returned_credit = true;
            subscription.acknowledge(bytes);
            if !had_credit {
                self.groups.get_mut(&group).expect("a subscription's group exists").offer(key, subscription);
                self.make_runnable(group);
            }
        }
        Ok(Proposal::Settle { group, seq, ending: Ending::Acked })
    }

    /// Puts a message back without counting the delivery.
    ///
    /// # Errors
    /// [`Rejection::StaleLease`].
    pub fn release(&mut self, session: SessionId, id: LeaseId) -> Result<(), Rejection> {
        let counter = self.check(session, id)?;
        self.give_back(counter);
        Ok(())
    }

    /// The queue whose message is leased; `None`: the lease is stale.
    #[must_use]
    pub fn queue_of(&self, id: LeaseId) -> Option<QueueId> {
        self.lease(id).map(|lease| lease.group.queue)
    }

    /// The group of a lease that any connection can settle; `None`: the lease is stale, or belongs to a connection.
    #[must_use]
    pub fn group_of_detached(&self, id: LeaseId) -> Option<GroupKey> {
        self.lease(id).filter(|lease| lease.is_detached()).map(|lease| lease.group)
    }

    fn lease(&self, id: LeaseId) -> Option<&Lease> {
        self.leases.get(id.counter).filter(|lease| id.epoch == self.leases.ids.epoch && lease.secret == id.secret)
    }

    /// Lets a lease last `visibility_timeout_ms` from now; 0: as long as at its delivery.
    ///
    /// # Errors
    /// [`Rejection::StaleLease`].
    pub fn extend(&mut self, now: Millis, session: SessionId, id: LeaseId, visibility_timeout_ms: u64) -> Result<(), Rejection> {
        let counter = self.check(session, id)?;
        let at_delivery = self.leases.get(counter).expect("just checked").visibility_timeout_ms;
        self.leases.restart(now, counter, if visibility_timeout_ms == 0 { at_delivery } else { visibility_timeout_ms });
        Ok(())
    }

    pub(super) fn check(&self, session: SessionId, id: LeaseId) -> Result<u64, Rejection> {
        let stale = |why| Err(Rejection::StaleLease { why });
        if id.epoch != self.leases.ids.epoch {
            return stale("belongs to an earlier run of the broker; the message is delivered again");
        }
        let Some(lease) = self.leases.get(id.counter).filter(|lease| lease.secret == id.secret) else {
            return stale("has expired or was settled before");
        };
        if lease.settling {
            return stale("is being settled already, or has expired");
        }
        if lease.owner().is_some_and(|owner| owner != session) {
            return stale("belongs to another connection");
        }
        Ok(id.counter)
    }

    /// Holds a lease until its proposal is durable.
    pub(super) fn hold(&mut self, counter: u64) -> &Lease {
        self.leases.hold(counter).expect("only known leases are held")
    }

    /// Ends a lease at once and makes its message ready.
    pub(super) fn give_back(&mut self, counter: u64) {
        if self.leases.get(counter).is_none_or(|lease| lease.settling) {
            return;
        }
        let lease = self.free(counter);
        if let Some(run) = self.groups.get_mut(&lease.group) {
            run.bring_back(lease.seq);
            self.sweeps.returned(lease.group, lease.seq);
            self.make_runnable(lease.group);
        }
    }

    /// Ends a lease that is in force.
    pub(super) fn free(&mut self, counter: u64) -> Lease {
        let Lease { group, seq, lane, .. } = *self.leases.get(counter).expect("the caller has found it");
        let run = self.groups.get_mut(&group).expect("the leases of a group end with it");
        run.keep_lane(seq, lane);
        let lease = self.leases.end(run, &mut self.subscriptions, &mut self.closed, counter);
        run.leased.remove(&lease.seq);
        if let Some(filter) = &mut run.filter {
            filter.lease_ended(seq);
        }
        self.retention.lease_ended(group, run);
        lease
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_round_trip_and_depend_on_every_part() {
        let id = LeaseIds::new(3, 77).id(9);
        assert_eq!(LeaseId::from_bytes(&id.to_bytes()), Some(id));
        assert_eq!(LeaseId::from_bytes(&id.to_bytes()[1..]), None);
        for other in [LeaseIds::new(4, 77).id(9), LeaseIds::new(3, 77).id(8), LeaseIds::new(3, 78).id(9)] {
            assert_ne!(id.secret, other.secret);
        }
    }
}
