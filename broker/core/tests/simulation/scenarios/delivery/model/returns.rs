//! The rules for messages whose subscription has ended: they keep their place among the new
//! messages, and a sole consumer that handles one message at a time waits for them.

use qwerq_core::dispatch::GroupKey;
use qwerq_core::options::OnFailure;
use qwerq_core::{Seq, SessionId};

use super::{Group, Lease, Model, Subscription};

impl Group {
    /// Whether a message does not alternate with new ones. That ends with its fourth failure.
    pub(super) fn keeps_place(&self, seq: Seq) -> bool {
        self.interrupted.contains(&seq)
            && !self.displaced.contains(&seq)
            && self.attempts.get(&seq).is_none_or(|attempt| attempt.ended < 4)
    }

    /// Returned messages alternate with new ones once the oldest has been released four times.
    fn interrupt_if_in_order(&mut self, seq: Seq) {
        if self.oldest_released.is_none_or(|(_, count)| count < 4) {
            self.interrupt(seq);
        }
    }

    /// The next delivery repeats the gap that an interrupted one has reported.
    fn interrupt(&mut self, seq: Seq) {
        if !self.settled.contains(&seq) {
            self.interrupted.insert(seq);
            self.skipped += self.reported_gaps.remove(&seq).unwrap_or(0);
        }
    }
}

impl Model {
    fn group_mut(&mut self, key: GroupKey) -> &mut Group {
        self.queues.get_mut(&key.queue).unwrap().groups.get_mut(&key.group).unwrap()
    }

    /// Returns the subscription that holds a lease, unless it is a pull.
    pub(super) fn subscriber(&self, lease: &Lease) -> Option<&Subscription> {
        self.subscriptions.iter().find(|it| it.serial == lease.serial && it.pull.is_none())
    }

    /// Ends a lease whose consumer is gone, without counting an attempt.
    pub(super) fn interrupt_lease(&mut self, lease: &Lease) {
        self.group_mut(lease.group).interrupt_if_in_order(lease.seq);
        self.leases.retain(|other| other.id != lease.id);
    }

    /// Notes that an attempt ends because its consumer is gone. The last attempt does not return.
    pub(super) fn interrupt_attempt(&mut self, lease: &Lease) {
        let queue = &self.queues[&lease.group.queue];
        if lease.attempt < queue.max_deliveries(&queue.groups[&lease.group.group])
            || queue.on_failure() == OnFailure::RetryForever
        {
            let group = self.group_mut(lease.group);
            group.interrupt(lease.seq);
            if !group.displaced.contains(&lease.seq) {
                group.cut_off.insert(lease.seq, lease.serial);
            }
        }
    }

    /// After a crash, the messages of a concurrent consumer lose their place. Only its oldest lease
    /// counts as cut off.
    pub(super) fn displace_messages_of(&mut self, session: SessionId) {
        let mut displaced = Vec::new();
        let mut oldest = Vec::new();
        for holder in self.subscriptions.iter().filter(|it| it.key.session == session) {
            let is_concurrent = holder.open && holder.pull.is_none() && holder.concurrency != 1;
            if is_concurrent {
                let released = &self.group(holder.group).unwrap().released;
                displaced.extend(released.iter().map(|seq| (holder.group, *seq)));
                let held =
                    self.leases.iter().filter(|it| it.serial == holder.serial && !it.settling);
                let held: Vec<_> = held.map(|lease| (lease.group, lease.seq)).collect();
                oldest.extend(held.first().map(|(key, seq)| (*key, *seq, holder.serial)));
                displaced.extend(held);
            }
        }
        for (key, seq) in displaced {
            self.group_mut(key).displaced.insert(seq);
        }
        for (key, seq, serial) in oldest {
            self.group_mut(key).cut_off.insert(seq, serial);
        }
    }

    pub(super) fn note_release(&mut self, lease: &Lease) {
        let Some(is_open) = self.subscriber(lease).map(|it| it.open) else { return };
        let group = self.group_mut(lease.group);
        group.oldest_released.take_if(|(oldest, _)| *oldest > lease.seq);
        let (oldest, count) = group.oldest_released.get_or_insert((lease.seq, 0));
        *count += u32::from(*oldest == lease.seq);

        if is_open {
            group.released.insert(lease.seq);
        } else {
            group.interrupt_if_in_order(lease.seq);
        }
    }

    /// The released messages become interrupted when a group's last consumer leaves.
    pub(super) fn subscriber_left(&mut self, key: GroupKey) {
        if self.consumers(key) == 0 {
            let group = self.group_mut(key);
            for seq in std::mem::take(&mut group.released) {
                group.interrupt_if_in_order(seq);
            }
        }
    }

    /// Whether a consumer gets nothing until the end of an interrupted attempt is durable.
    pub(super) fn awaits_returns(&self, consumer: &Subscription) -> bool {
        let key = consumer.group;
        consumer.concurrency == 1
            && consumer.pull.is_none()
            && self.consumers(key) == 1
            && self.group(key).unwrap().interrupted.iter().any(|seq| self.is_leased(key, *seq))
    }
}
