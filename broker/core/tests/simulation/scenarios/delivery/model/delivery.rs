//! The rules for deliveries: which messages a group may receive, and which it must. `choice.rs`
//! decides their order.

use qwerq_core::dispatch::{Dispatch, GroupKey};
use qwerq_core::options::OnFailure;
use qwerq_core::{Delivery, Millis, Seq, State};

use super::suspect::is_suspect;
use super::{Class, Lease, Model, Subscription};

/// The bytes that a delivery may take in a pull's reply, besides payload and headers.
const FRAME_BYTES: u64 = 2_048;

impl Model {
    /// Returns the reason why the group must not receive `seq` at `now`, if there is one.
    fn objection(&self, key: GroupKey, seq: Seq, now: Millis) -> Option<&'static str> {
        let queue = &self.queues[&key.queue];
        let group = &queue.groups[&key.group];
        let Some(stored) = queue.stored.get(&seq) else { return Some("is not stored") };
        if group.settled.contains(&seq) {
            return Some("is settled");
        }
        if group.acked.contains(&stored.copy) {
            return Some("is a message that the group has acknowledged");
        }
        if self.is_leased(key, seq) {
            return Some("is leased");
        }
        if stored.is_expired(now) {
            return Some("has expired");
        }
        if group.attempts.get(&seq).is_some_and(|attempt| attempt.not_before > now) {
            return Some("is backing off");
        }

        let mut earlier = queue.unsettled(group).take_while(|(earlier, _)| *earlier < seq);
        // An expired message that is not leased is skipped.
        let blocks = |earlier: Seq, is_expired: bool| !is_expired || self.is_leased(key, earlier);
        if stored.key != 0
            && earlier.any(|(earlier, other)| {
                other.key == stored.key && blocks(earlier, other.is_expired(now))
            })
        {
            return Some("waits for an earlier one of its key");
        }

        if group.class(seq) == Class::Fresh && queue.pauses(group, seq) {
            return Some("is beyond max_unsettled");
        }
        None
    }

    /// Checks a delivery against every rule, and records it. Only with `thorough` is it compared
    /// with the other possible deliveries. With `asked`, it answers a pull, which ignores other
    /// waiting consumers.
    pub(crate) fn delivered(
        &mut self,
        now: Millis,
        delivery: &Delivery,
        thorough: bool,
        asked: bool,
    ) {
        let Delivery {
            subscription: to, lease_id, queue, seq, attempt, skipped, lease_ms, at, ..
        } = *delivery;
        let subscription = self.open(to).expect("a delivery goes to an open subscription");
        let key = subscription.group;
        assert_eq!(key.queue, queue, "a delivery comes from the subscription's queue");
        if let Some(objection) = self.objection(key, seq, now) {
            panic!("{seq} of {key:?} was delivered and {objection}");
        }

        let suspect = is_suspect(&self.queues[&queue], self.group(key).unwrap(), seq);
        self.check_consumer(now, delivery, suspect, thorough, asked);
        assert_eq!(
            Some(at),
            self.queues[&queue].stored.get(&seq).map(|stored| stored.at),
            "a delivery says since when {seq} is there"
        );
        assert_eq!(lease_id.epoch, self.epoch, "a lease is of the current epoch");
        assert!(self.leases.iter().all(|lease| lease.id != lease_id), "a lease id is given once");

        let group = self.group(key).unwrap();
        let ended = group.attempts.get(&seq).map_or(0, |attempt| attempt.ended);
        assert_eq!(attempt, ended + 1, "the attempt of {seq} is one more than have ended");
        let source = &self.queues[&queue];
        let is_last = attempt >= source.max_deliveries(group)
            && source.on_failure() != OnFailure::RetryForever;
        assert_eq!(delivery.is_last_attempt, is_last, "attempt {attempt} of {seq}");
        assert_eq!(
            skipped, group.skipped,
            "{key:?} is told how many messages went before it saw them"
        );

        let class = group.class(seq);
        let lane = self.queues[&queue].stored[&seq].lane;
        if thorough && !suspect {
            self.check_choice(key, seq, now);
        }

        assert_eq!(
            lease_ms, subscription.visibility_timeout_ms,
            "a lease lasts as long as the subscription asked for"
        );
        let held = self.leases.iter().filter(|lease| lease.serial == subscription.serial).count();
        let room = subscription.pull.map_or(0, |_| {
            subscription.bounds.messages.saturating_sub(u32::try_from(held).unwrap() + 1)
        });
        self.leases.push(Lease {
            id: lease_id,
            group: key,
            seq,
            lane,
            owner: (!subscription.is_detached()).then_some(to.session),
            session: to.session,
            serial: subscription.serial,
            is_pulled: subscription.pull.is_some(),
            visibility_timeout_ms: lease_ms,
            granted_at: now,
            deadline: now + lease_ms,
            attempt,
            size: self.queues[&queue].stored[&seq].size,
            settling: false,
            alone: suspect,
            acked: false,
        });
        self.open_mut(to).unwrap().last_lease = lease_id.counter;
        self.count_delivery(key, lane, self.queues[&queue].stored[&seq].at, now, room);
        self.next_copy += 1;
        let group = self.queues.get_mut(&queue).unwrap().groups.get_mut(&key.group).unwrap();
        group.delivered.insert(seq);
        group.served.insert(lane, self.next_copy);
        if !suspect && !group.keeps_place(seq) {
            group.last.insert(lane, class);
        }
        if group.keeps_crashing(seq) {
            group.suspects_from = seq + 1;
        }
        group.interrupted.remove(&seq);
        group.released.remove(&seq);
        group.displaced.remove(&seq);
        group.cut_off.remove(&seq);
        *group.reported_gaps.entry(seq).or_default() += skipped;
        group.skipped = 0;
    }

    /// Checks that a delivery goes to the consumer with credit that holds the fewest messages. One
    /// consumer may be reserved for a suspect. Equals take turns, and a retry skips the connection
    /// that failed. A job that was cut off goes to the newest free consumer instead, or to the
    /// oldest if none is newer than the one that stopped.
    fn check_consumer(
        &self,
        now: Millis,
        delivery: &Delivery,
        suspect: bool,
        thorough: bool,
        asked: bool,
    ) {
        let to = self.open(delivery.subscription).unwrap();
        let (mine, bytes) = self.held(to);
        assert!(
            self.may_take(to),
            "{:?} holds {mine}, and is beyond its bounds, silent or alone with a suspect",
            to.key
        );

        let size = self.queues[&delivery.queue].stored[&delivery.seq].size;
        let frame = bytes + u64::from(size) + u64::from(mine + 1) * FRAME_BYTES;
        assert!(
            to.pull.is_none() || mine == 0 || frame <= to.bounds.bytes,
            "the answer to {:?} takes {frame} bytes",
            to.key
        );
        if suspect {
            self.check_isolation(to.group, delivery.seq, to, now);
        } else if !asked {
            assert!(!self.awaits_returns(to), "{:?} waits for an interrupted message", to.key);
            assert!(
                !self.has_enough(to, now),
                "{:?} holds {mine}, which is enough for its adaptive prefetch",
                to.key
            );

            let kept = usize::from(!thorough || self.may_keep_one(to.group, now));
            if to.pull.is_none()
                && let Some(&stopped) = self.group(to.group).unwrap().cut_off.get(&delivery.seq)
            {
                let is_better = |other: &Subscription| {
                    if other.serial > stopped {
                        other.serial > to.serial
                    } else {
                        other.serial < to.serial && to.serial < stopped
                    }
                };
                let better = self
                    .willing(to.group, now)
                    .filter(|other| other.pull.is_none() && is_better(other))
                    .filter(|other| !other.stalled && self.held(other).0 < other.concurrency)
                    .count();
                assert!(better <= kept, "{:?} is not the free consumer that stops last", to.key);
                return;
            }

            let failed_on = self.group(to.group).unwrap().failed_on.get(&delivery.seq);
            let may_be_passed = |other: &Subscription| {
                failed_on.is_some_and(|session| {
                    other.key.session == *session
                        || other.stalled
                        || self.held(other).0 >= other.concurrency
                })
            };
            let fewer = self
                .willing(to.group, now)
                .filter(|other| (self.held(other).0, other.last_lease) < (mine, to.last_lease))
                .filter(|other| !may_be_passed(other))
                .count();
            assert!(fewer <= kept, "{:?} holds {mine}, others fewer", to.key);
        }
    }

    /// Checks the statistics of each group.
    pub(crate) fn check_stats(&self, dispatch: &Dispatch) {
        for key in self.group_keys() {
            let stats = dispatch.group_stats(key);
            let group = self.group(key).unwrap();
            let in_flight = self.leases.iter().filter(|lease| lease.group == key).count();
            let expected = (
                u64::try_from(in_flight).unwrap(),
                u64::try_from(group.waiting.len()).unwrap(),
                u32::try_from(self.consumers(key)).unwrap(),
            );
            assert_eq!(
                (stats.in_flight, stats.backing_off, stats.consumers),
                expected,
                "in flight, backing off, consumers of {key:?}"
            );
        }
    }

    /// Checks the arrival time of a group's oldest message that is neither leased nor backing off.
    pub(crate) fn check_oldest(
        &self,
        dispatch: &Dispatch,
        state: &State,
        key: GroupKey,
        now: Millis,
    ) {
        let queue = &self.queues[&key.queue];
        let group = self.group(key).unwrap();
        let waiting: Vec<_> = queue
            .unsettled(group)
            .filter(|(seq, _)| !group.waiting.contains(seq) && !self.is_leased(key, *seq))
            .collect();
        let found = state.queue(key.queue).unwrap();
        let given = dispatch.waiting_since(found, &found.groups()[&key.group]);

        // Expired messages may or may not count.
        let alive =
            waiting.iter().find(|(_, stored)| !stored.is_expired(now)).map(|(_, stored)| stored.at);
        let is_expired = waiting.iter().any(|(_, stored)| {
            Some(stored.at) == given && alive.is_none_or(|alive| stored.at < alive)
        });
        assert!(
            given == alive || is_expired,
            "the oldest message of {key:?} waits since {alive:?}, not {given:?}"
        );
    }

    /// Checks that no deliverable message waits while a consumer has credit, and that dispatch's
    /// `deadline` is no later than the end of each rate limit or pause.
    pub(crate) fn check_nothing_is_withheld(&self, now: Millis, deadline: Option<Millis>) {
        for key in self.group_keys() {
            let willing: Vec<_> =
                self.willing(key, now).map(|subscription| self.held(subscription).0).collect();
            if willing.is_empty() {
                continue;
            }

            let suspects = self.waiting_suspects(key, now);
            assert!(
                suspects == 0 || !willing.contains(&0),
                "{key:?} has an idle consumer, and a suspect waits"
            );
            if willing.len() > usize::from(self.may_keep_one(key, now)) {
                for head in
                    self.heads(key, now).iter().filter(|head| head.is_sure && !head.is_suspect)
                {
                    let at = self.opens_at(key, head.stored.lane);
                    assert!(at > now, "{key:?} has a consumer with credit, and {head:?} waits");
                    assert!(
                        deadline.unwrap_or(Millis::MAX) <= at,
                        "{head:?} can go at {at}, and dispatch looks at {deadline:?}"
                    );
                }
            }
        }
    }
}
