//! Consumers: they subscribe, receive, change their credit, fall silent and disconnect.

use qwerq_core::dispatch::{Bounds, GroupKey, IsReady, Obstacle, Subscribe};
use qwerq_core::{Delivery, Millis, Seq, SessionId, SubscriptionKey};

use super::model::Pull;
use super::{World, count};
use crate::harness::Scenario;

impl World {
    pub(super) fn any_session(&mut self) -> SessionId {
        if self.sessions.is_empty() || self.sessions.len() < 4 && self.dice.one_in(3) {
            self.sessions.push(SessionId(self.next_session));
            self.next_session += 1;
        }
        *self.dice.pick(&self.sessions).expect("just filled")
    }

    fn any_bounds(&mut self) -> Bounds {
        let scale = if self.large { 200 } else { 1 };
        let bytes = if self.dice.one_in(2) {
            u64::MAX
        } else {
            self.dice.within(0, 150) * u64::from(scale)
        };
        Bounds { messages: self.dice.within_u32(0, 6) * scale, bytes }
    }

    fn any_subscription(&mut self) -> SubscriptionKey {
        let subscriptions = self
            .model
            .subscriptions
            .iter()
            .filter(|other| other.open && other.pull.is_none())
            .map(|other| other.key);
        let open: Vec<_> =
            subscriptions.chain(self.model.readers.iter().map(|reader| reader.key)).collect();
        let none = SubscriptionKey { session: SessionId(0), number: 1 };
        if self.dice.one_in(20) { none } else { self.dice.pick(&open).copied().unwrap_or(none) }
    }

    pub(super) fn subscribe(&mut self) {
        if let Some(group) = self.any_group() {
            self.subscribe_to(group);
        }
    }

    fn subscribe_to(&mut self, group: GroupKey) {
        let key = SubscriptionKey { session: self.any_session(), number: self.dice.within(1, 3) };
        let concurrency = self.dice.within_u32(1, 3);
        let visibility_timeout_ms = self.dice.within(1, 3_000);
        let subscribe =
            Subscribe { group, bounds: self.any_bounds(), concurrency, visibility_timeout_ms };
        let given = self.dispatch.subscribe(key, &subscribe);
        trace!(self, "{key:?}: {subscribe:?}: {given:?}");
        assert_eq!(given, self.model.subscribe(key, &subscribe));
        if given.is_ok() && self.dice.one_in(3) {
            trace!(self, "its prefetch is adaptive");
            self.dispatch.adapt(key);
            self.model.adapt(key);
        }
    }

    pub(super) fn unsubscribe(&mut self) {
        let key = self.any_subscription();
        let keep_leases = self.dice.one_in(2);
        trace!(self, "unsubscribe {key:?}, keep leases: {keep_leases}");
        assert_eq!(
            self.dispatch.unsubscribe(key, keep_leases),
            self.model.unsubscribe(key, keep_leases)
        );
    }

    pub(super) fn credit(&mut self) {
        let key = self.any_subscription();
        let bounds = self.any_bounds();
        trace!(self, "credit {key:?} {bounds:?}");
        assert_eq!(self.dispatch.credit(key, bounds), self.model.credit(key, bounds));
    }

    pub(super) fn hear(&mut self) {
        let session = self.any_session();
        trace!(self, "heard {session:?}");
        self.dispatch.unthrottle(session);
        self.model.heard(session);
        self.covered.heard += 1;
    }

    pub(super) fn disconnect(&mut self) {
        if let Some(session) = self.dice.pick(&self.sessions).copied() {
            let graceful = self.dice.one_in(3);
            self.end_session(session, graceful);
        }
    }

    /// Crashes all consumers several times in a row, as a poison message does.
    pub(super) fn crash_consumers_repeatedly(&mut self) {
        self.commit();
        let Some(group) = self.any_group() else { return };
        for _ in 0..self.dice.within(4, 9) {
            for session in self.sessions.clone() {
                self.end_session(session, false);
            }
            self.commit();
            if self.dice.one_in(2) {
                self.pass_time();
                self.commit();
            }
            // An idle group may have expired.
            if !self.model.group_keys().contains(&group) {
                return;
            }
            self.subscribe_to(group);
            self.deliver();
        }
    }

    pub(super) fn end_session(&mut self, session: SessionId, graceful: bool) {
        trace!(self, "disconnect {session:?}, graceful: {graceful}");
        self.sessions.retain(|other| *other != session);
        let given = self.dispatch.disconnect(&self.state, self.now, session, graceful);
        let expected = self.model.disconnect(self.now, session, graceful);
        self.covered.counted_disconnects += count(given.len());
        self.propose_all(given, &expected);
    }

    /// Makes all possible deliveries. Some payloads must be read from disk first, which holds up
    /// only their lanes and the lower priorities.
    pub(super) fn deliver(&mut self) {
        let now = self.now;
        let mut awaited = Vec::new();
        self.model.is_on_disk = Some(is_on_disk);
        self.deliver_ready(&mut |queue, seq| {
            let is_ready = !is_on_disk(seq, now);
            awaited.extend((!is_ready).then_some(queue));
            is_ready
        });
        self.model.is_on_disk = None;
        for queue in awaited {
            self.dispatch.payloads_ready(queue);
        }
        self.deliver_ready(&mut |_, _| true);
        self.model.check_nothing_is_withheld(self.now, self.dispatch.next_deadline());
        self.model.check_nothing_is_unread();
    }

    fn deliver_ready(&mut self, is_ready: IsReady<'_>) {
        loop {
            while let Some(delivery) = self.dispatch.next_delivery(&self.state, self.now, is_ready)
            {
                self.delivered(&delivery, false);
            }
            if !self.dispatch.is_interrupted() {
                break;
            }
            assert_eq!(self.dispatch.next_deadline(), Some(0), "the next step follows at once");
            self.covered.interrupted += 1;
            self.dispatch.next_step();
        }
        while let Some(reading) = self.dispatch.next_reading(&self.state, is_ready) {
            trace!(
                self,
                "read {} of {:?} by {:?}, skipped {}",
                reading.seq,
                reading.queue,
                reading.subscription,
                reading.skipped
            );
            self.model.reads(&reading);
            self.covered.read += 1;
            self.covered.missed += reading.skipped;
        }
    }

    fn delivered(&mut self, delivery: &Delivery, asked: bool) {
        trace!(
            self,
            "deliver {} #{} of {:?} to {:?}",
            delivery.seq,
            delivery.attempt,
            delivery.queue,
            delivery.subscription
        );
        self.model.delivered(
            self.now,
            delivery,
            !self.large || self.covered.delivered.is_multiple_of(32),
            asked,
        );
        self.granted.push((delivery.subscription.session, delivery.lease_id));
        self.covered.delivered += 1;
        self.covered.redelivered += u64::from(delivery.attempt > 1);
        self.covered.skipped += delivery.skipped;
        self.covered.isolated += u64::from(self.model.last_is_isolated());
        self.covered.crashed_alone += u64::from(self.model.lost_before_last() > 4);
    }

    /// Explains a random message, and checks the explanation.
    pub(super) fn explain(&mut self) {
        let Some(key) = self.any_group() else { return };
        let seq = self.dice.within(0, self.model.queues[&key.queue].next_seq);
        match self.model.check_explanation(&self.dispatch, &self.state, self.now, key, seq) {
            Obstacle::PausedByOperator { .. } => self.covered.paused_by_operator += 1,
            Obstacle::AtLimit { .. } => self.covered.at_limit += 1,
            Obstacle::OverRate { .. } => self.covered.over_rate += 1,
            Obstacle::LowerPriority { .. } => self.covered.lower_priority += 1,
            Obstacle::OtherLanes { .. } => self.covered.other_lanes += 1,
            _ => {}
        }
        self.model.check_oldest(&self.dispatch, &self.state, key, self.now);
        self.covered.explained += 1;
    }

    /// Pulls the available messages. A pull that finds none may wait like a consumer.
    pub(super) fn pull(&mut self) {
        let Some(group) = self.any_group() else { return };
        let key = SubscriptionKey::pull(self.any_session(), self.next_pull);
        self.next_pull += 1;
        let bytes = if self.dice.one_in(6) { self.dice.within(1, 7_000) } else { u64::MAX };
        let bounds = Bounds { messages: self.dice.within_u32(1, 5), bytes };
        let visibility_timeout_ms = self.dice.within(1, 3_000);
        let subscribe = Subscribe {
            group,
            bounds,
            concurrency: self.dice.within_u32(1, 3),
            visibility_timeout_ms,
        };
        let detached = self.dice.one_in(2);
        trace!(self, "{key:?} pulls, detached: {detached}: {subscribe:?}");
        self.dispatch.open_pull(key, &subscribe, detached);
        self.model.open_as(key, &subscribe, Some(Pull { detached }));
        while self.dispatch.is_sorting(&self.state, self.now, key) {
            self.dispatch.next_step();
        }

        let mut taken = 0;
        while let Some(delivery) = self.dispatch.pull(&self.state, self.now, key) {
            assert_eq!(delivery.subscription, key, "a pull is answered with its own deliveries");
            self.delivered(&delivery, true);
            taken += 1;
        }

        if taken == 0 {
            self.model.check_nothing_is_deliverable(group, self.now);
        }
        self.covered.pulled += taken;
        if taken > 0 || self.dice.one_in(2) {
            self.close_pull(key);
        }
    }

    /// Answers a waiting pull.
    pub(super) fn answer_pull(&mut self) {
        let waiting: Vec<_> = self
            .model
            .subscriptions
            .iter()
            .filter(|other| other.open && other.pull.is_some())
            .map(|s| s.key)
            .collect();
        if let Some(key) = self.dice.pick(&waiting).copied() {
            self.close_pull(key);
        }
    }

    fn close_pull(&mut self, key: SubscriptionKey) {
        trace!(self, "{key:?} is answered");
        assert!(self.dispatch.close_pull(key), "the pull was open");
        assert!(self.model.unsubscribe(key, true), "the pull was open");
    }

    pub(super) fn read(&mut self) {
        let Some(queue) = self.any_queue() else { return };
        let key = SubscriptionKey { session: self.any_session(), number: self.dice.within(1, 3) };
        let from = self.dice.within(0, self.model.queues[&queue].next_seq);
        let credit = self.any_bounds();
        let given = self.dispatch.read(key, queue, from, credit);
        trace!(self, "{key:?} reads {queue:?} from {from} with {credit:?}: {given:?}");
        assert_eq!(given, self.model.read(key, queue, from, credit));
    }
}

/// Whether a payload must come from the disk first.
fn is_on_disk(seq: Seq, now: Millis) -> bool {
    (seq + now).is_multiple_of(7)
}
