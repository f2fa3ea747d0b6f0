//! FETCH and CANCEL. A fetch is a pull in the core that is answered once. If a message is ready,
//! the reply keeps its place among the others. Otherwise the fetch waits until a message arrives,
//! it times out, or the client cancels it.
//!
//! The core decides which message a pull gets. `mod.rs` encodes the delivery.

use std::collections::{BTreeMap, BTreeSet};

use qwerq_core::dispatch::{Bounds, GroupKey, Subscribe};
use qwerq_core::{Delivery, Format, Millis, Seq, SessionId, SubscriptionKey};
use qwerq_proto::name::DEFAULT_GROUP;
use qwerq_proto::{ErrorCode, MAX_FRAME_BYTES, Opcode, encode_frame, encode_payload_frame, wire};

use super::consume::{check_group_and_timeout, or_default};
use super::early::Delay;
use super::misreads::{Surroundings, TypedConsumer, WARNINGS_BYTES};
use super::receipts::LeasedReplies;
use super::{Deliveries, put_delivered};
use crate::limits::ALLOWANCE_BYTES;
use crate::session::Requester;
use crate::shard::clients::seen::DeclaredContract;
use crate::shard::connections::reply::{self, Reply};
use crate::shard::{Command, Fault, Shard, WithReceipts};

/// The maximum number of messages that one FETCH may request.
const FETCH_MAX: u32 = 65_536;

/// The maximum number of waiting fetches per connection.
const WAITING_MAX: usize = 1_024;

/// How long a fetch without a wait time still waits if its client has not read earlier replies.
const BEHIND_WAIT_MS: Millis = 5_000;

/// The retry delay for a fetch that is refused because it cannot wait.
const BEHIND_RETRY_MS: u64 = 100;

/// How long a fetch without a wait time still waits if all its messages were dead-lettered as
/// incompatible. Others may be behind them.
const WITHHELD_WAIT_MS: Millis = 1_000;

/// The field number of `Fetched.messages`.
pub(super) const FETCHED_MESSAGES: u8 = 1;

/// A validated FETCH whose queue and group exist.
#[derive(Debug)]
pub(in crate::shard) struct Fetch {
    requester: Requester,
    subscribe: Subscribe,
    detached: bool,
    /// Whether the leases of long jobs are stored.
    is_durable: bool,
    receipts: Option<WithReceipts>,
    typed: Option<Box<TypedConsumer>>,
    /// The deadline, or `None` if the fetch does not wait.
    until: Option<Millis>,
    /// The end of the queue at the first try. The fetch waits for its group's filter only up to
    /// this position.
    end: Option<Seq>,
}

impl Fetch {
    /// Whether its reply may be sent out of order, which needs a request id.
    fn can_wait(&self) -> bool {
        self.requester.request_id.is_some()
    }

    /// Returns the session that sent the fetch.
    pub(in crate::shard) fn session(&self) -> SessionId {
        self.requester.session
    }
}

/// A fetch that waits for a message.
struct LongPoll {
    requester: Requester,
    until: Millis,
    /// The FETCHED payload with this turn's deliveries.
    fetched: Deliveries,
    /// For a fetch with receipts, its group and this turn's deliveries, which are encoded later.
    for_receipts: Option<(GroupKey, Vec<Delivery>)>,
}

/// The fetches that wait.
#[derive(Default)]
pub(in crate::shard) struct Fetches {
    /// The number of fetches so far, which is used to number their subscriptions.
    begun: u64,
    waiting: BTreeMap<SubscriptionKey, LongPoll>,
    deadlines: BTreeSet<(Millis, SubscriptionKey)>,
    /// The fetches that received a message in this turn.
    filled: Vec<SubscriptionKey>,
    /// The fetches left for the next turn, because this turn has reached its reply limit or their
    /// group is sorting or filtering.
    postponed: Vec<Fetch>,
    pub(super) leased: LeasedReplies,
}

impl Fetches {
    /// The earliest deadline of a waiting fetch.
    pub(in crate::shard) fn next_deadline(&self) -> Option<Millis> {
        self.deadlines.first().map(|(until, _)| *until)
    }

    /// Whether the next turn has something to answer at once.
    pub(in crate::shard) fn are_postponed(&self) -> bool {
        !self.postponed.is_empty() || !self.leased.is_empty()
    }

    /// Takes the fetches that the last turn postponed.
    pub(in crate::shard) fn take_postponed(&mut self) -> impl Iterator<Item = Reply> + use<> {
        std::mem::take(&mut self.postponed).into_iter().map(Reply::Fetch)
    }

    /// Returns the waiting fetches of a session.
    fn of(&self, session: SessionId) -> impl Iterator<Item = (SubscriptionKey, &LongPoll)> {
        self.waiting
            .range(SubscriptionKey::pull(session, 0)..)
            .take_while(move |(key, _)| key.session == session)
            .map(|(key, w)| (*key, w))
    }

    /// Returns the subscription key for a new pull.
    fn begin(&mut self, session: SessionId) -> SubscriptionKey {
        self.begun += 1;
        SubscriptionKey::pull(session, self.begun)
    }

    /// Makes a fetch wait for a message until the time `until`.
    fn wait(&mut self, key: SubscriptionKey, fetch: &Fetch, until: Millis) {
        let for_receipts = fetch.receipts.map(|_| (fetch.subscribe.group, Vec::new()));
        self.put_back(
            key,
            LongPoll {
                requester: fetch.requester,
                until,
                fetched: Deliveries::default(),
                for_receipts,
            },
        );
    }

    /// Inserts a waiting fetch and its deadline.
    fn put_back(&mut self, key: SubscriptionKey, waiting: LongPoll) {
        self.deadlines.insert((waiting.until, key));
        self.waiting.insert(key, waiting);
    }

    /// Removes a waiting fetch and its deadline.
    fn take(&mut self, key: SubscriptionKey) -> Option<LongPoll> {
        let waiting = self.waiting.remove(&key)?;
        self.deadlines.remove(&(waiting.until, key));
        Some(waiting)
    }

    /// Keeps a delivery for a waiting fetch with receipts until that fetch is answered. Returns
    /// `false` if the fetch has no receipts.
    pub(super) fn keep_for_receipt(&mut self, delivery: &Delivery) -> bool {
        let Some((_, kept)) = self
            .waiting
            .get_mut(&delivery.subscription)
            .and_then(|waiting| waiting.for_receipts.as_mut())
        else {
            return false;
        };
        if kept.is_empty() {
            self.filled.push(delivery.subscription);
        }
        kept.push(*delivery);
        true
    }

    /// Adds a delivery to the reply of a waiting fetch.
    pub(super) fn put(&mut self, delivery: &Delivery, stored: &[u8]) {
        let waiting = self
            .waiting
            .get_mut(&delivery.subscription)
            .expect("an open pull is a fetch that waits");
        if waiting.fetched.leases.is_empty() {
            self.filled.push(delivery.subscription);
        }
        put_fetched(&mut waiting.fetched, delivery, stored);
    }
}

/// Appends a delivery to a FETCHED payload.
fn put_fetched(fetched: &mut Deliveries, delivery: &Delivery, stored: &[u8]) {
    put_delivered(&mut fetched.bytes, FETCHED_MESSAGES, delivery, stored);
    fetched.leases.push(delivery.lease_id.counter);
}

impl Shard {
    /// Whether `command` is a FETCH without a request id whose group needs further steps to sort.
    /// Its reply must keep its place among the others and cannot be postponed, so the command
    /// itself waits.
    #[inline]
    pub(in crate::shard) fn must_sort_for(&mut self, command: &Command) -> bool {
        let Command::Fetch(Requester { request_id: None, .. }, fetch) = command else {
            return false;
        };
        let Some(queue) = self.state.queue_named(&fetch.queue) else { return false };
        let Some(group) =
            queue.group(if fetch.group.is_empty() { DEFAULT_GROUP } else { &fetch.group })
        else {
            return false;
        };
        self.leader.dispatch.sort_group(
            &self.state,
            self.clock.now(),
            GroupKey { queue: queue.id, group: group.id },
        )
    }

    /// Handles FETCH. It takes its place among the replies, and gets its messages after the commit.
    pub(in crate::shard) fn fetch(
        &mut self,
        requester: Requester,
        fetch: &wire::Fetch,
        receipts: Option<WithReceipts>,
    ) {
        if receipts.is_none() && self.hold_fetch(requester, fetch) {
            return;
        }
        if fetch.detached {
            self.note_detached(requester.session);
        }
        let reply = match self.plan_fetch(requester, fetch, receipts) {
            Ok(fetch) => Reply::Fetch(fetch),
            Err(error) => reply::error(requester, &error),
        };
        self.leader.replies.push(reply);
    }

    /// Validates a FETCH, and resolves its group, visibility timeout and deadline.
    fn plan_fetch(
        &mut self,
        requester: Requester,
        fetch: &wire::Fetch,
        receipts: Option<WithReceipts>,
    ) -> Result<Fetch, wire::Error> {
        self.check_fetch(requester, fetch)?;
        if self.delay_for(&fetch.queue, &fetch.contract) == Some(Delay::Missing) {
            self.may_create_for(&fetch.queue, true)?;
        }
        let queue = self.queue_to_consume(&fetch.queue)?;
        if fetch.group.is_empty() && self.is_stream(queue) {
            let text = format!(
                "`{}` is a stream; choose the group for which you fetch, or consume it without a \
                 group, or use peek",
                fetch.queue
            );
            return Err(ErrorCode::GroupRequired.with(text).detail("queue", &fetch.queue));
        }

        let group = self.consumer_group(requester.session, queue, &fetch.group)?;
        let found = self.state.queue(queue).expect("just found or created");
        let declared = DeclaredContract { contract: &fetch.contract, reads: fetch.reads.as_ref() };
        self.leader.clients.consumed(
            requester.session,
            queue,
            &found.groups()[&group.group].name,
            declared,
            self.clock.now(),
        );
        let rules = found.rules(&found.groups()[&group.group]);
        let typed = TypedConsumer::new(declared).map(Box::new);
        let reserved = if typed.is_some() { WARNINGS_BYTES as u64 } else { 0 };
        let bounds =
            Bounds { messages: fetch.max.max(1), bytes: u64::from(MAX_FRAME_BYTES) - reserved };
        let visibility_timeout_ms = match receipts {
            Some(WithReceipts { hides_nothing: true, .. }) => 0,
            _ => or_default(fetch.visibility_timeout_ms, rules.visibility_timeout_ms()),
        };
        let subscribe = Subscribe { group, bounds, concurrency: 1, visibility_timeout_ms };
        let until = (fetch.wait_ms > 0).then(|| self.clock.now().saturating_add(fetch.wait_ms));
        Ok(Fetch {
            requester,
            subscribe,
            detached: fetch.detached,
            is_durable: match fetch.detached {
                true => receipts.is_none() && self.state.format() >= Format::DETACHED_LEASES,
                false => fetch.claims,
            },
            receipts,
            typed,
            until,
            end: None,
        })
    }

    /// Validates the fields of a FETCH, and the limit on its connection's waiting fetches.
    pub(super) fn check_fetch(
        &self,
        requester: Requester,
        fetch: &wire::Fetch,
    ) -> Result<(), wire::Error> {
        check_group_and_timeout(&fetch.group, fetch.visibility_timeout_ms)?;
        if fetch.max > FETCH_MAX {
            return Err(ErrorCode::InvalidArgument
                .with(format!("max is {}, at most {FETCH_MAX} is possible", fetch.max)));
        }
        if fetch.wait_ms > 0 && self.leader.fetches.of(requester.session).count() >= WAITING_MAX {
            let text = format!(
                "{WAITING_MAX} fetches are already waiting on this connection; wait for one of \
                 them, or send CANCEL"
            );
            return Err(ErrorCode::Overloaded.with(text).retry_after_ms(1_000));
        }
        Ok(())
    }

    /// Answers a fetch in its place among the replies, or makes it wait.
    pub(in crate::shard) fn begin_fetch(&mut self, mut fetch: Fetch) -> Result<(), Fault> {
        let requester = fetch.requester;
        let group = fetch.subscribe.group;
        if self.leader.large_replies.is_turn_limit_reached() && fetch.can_wait() {
            self.leader.fetches.postponed.push(fetch);
            return Ok(());
        }

        let session = self.sessions.get(requester.session);
        let is_behind = session.is_some_and(|session| session.outbox.falls_behind());
        if let Some(session) = session {
            let bytes_max = match session.outbox.is_memory_short() {
                true => ALLOWANCE_BYTES,
                false => session.outbox.page_bytes(session.caller.interface.converts_replies()),
            };
            let bytes_max = bytes_max.min(session.caller.interface.fetch_bytes_max());
            fetch.subscribe.bounds.bytes = fetch.subscribe.bounds.bytes.min(bytes_max);
        }
        if is_behind && !fetch.can_wait() {
            let error = ErrorCode::Overloaded
                .with("read the answers to earlier requests first")
                .retry_after_ms(BEHIND_RETRY_MS);
            self.send_fetch_error(requester, &error);
            return Ok(());
        }

        let queue = self.state.queue(group.queue);
        let end = *fetch.end.get_or_insert_with(|| queue.map_or(0, qwerq_core::Queue::next_seq));
        let key = self.leader.fetches.begin(requester.session);
        if queue.is_none_or(|queue| !queue.groups().contains_key(&group.group)) {
            let error = ErrorCode::GroupNotFound.with("the group or its queue was deleted");
            self.send_fetch_error(requester, &error);
            return Ok(());
        }

        self.leader.misreads.opened(key, fetch.typed.as_deref().cloned());
        let dispatch = &mut self.leader.dispatch;
        match fetch.receipts {
            None => dispatch.open_pull(key, &fetch.subscribe, fetch.detached),
            Some(with) => dispatch.open_pull_with_receipts(key, &fetch.subscribe, with.runs),
        }
        let now = self.clock.now();
        if fetch.is_durable {
            dispatch.allow_claims(now, key);
        }
        if is_behind {
            // The fetch receives messages once its client has caught up.
            dispatch.throttle(requester.session);
            self.leader.fetches.wait(key, &fetch, fetch.until.unwrap_or(now + BEHIND_WAIT_MS));
            return Ok(());
        }
        self.fill_fetch(now, key, fetch, end)
    }

    /// Answers a fetch whose pull is open with the messages that are ready. Postpones it while its
    /// group is sorting, or filtering the messages below `end`.
    fn fill_fetch(
        &mut self,
        now: Millis,
        key: SubscriptionKey,
        fetch: Fetch,
        end: Seq,
    ) -> Result<(), Fault> {
        self.run_group_filters()?;
        while self.leader.dispatch.is_sorting(&self.state, now, key) {
            if fetch.can_wait() {
                self.close_pull(key);
                self.leader.fetches.postponed.push(fetch);
                return Ok(());
            }
            // The command has waited until the group was sorted, so only the work of its own batch
            // is left.
            self.leader.dispatch.next_step();
        }

        let (fetched, messages) = self.pull_ready(now, key, &fetch)?;
        let has_withheld = self.handle_misreads(now) > 0;
        if messages == 0 && self.is_filtering(now, key, end) {
            self.close_pull(key);
            if fetch.can_wait() {
                self.leader.fetches.postponed.push(fetch);
            } else {
                let text = "the filter of the group is still reading its messages; try again, or \
                    give the fetch a request id";
                let error = ErrorCode::Overloaded.with(text).retry_after_ms(BEHIND_RETRY_MS);
                self.send_fetch_error(fetch.requester, &error);
            }
            return Ok(());
        }

        self.deps.metrics.consumed.add(messages);
        self.leader.large_replies.count_built(fetched.bytes.len());
        let brief_wait = (has_withheld && fetch.can_wait()).then_some(now + WITHHELD_WAIT_MS);
        match fetch.until.or(brief_wait) {
            Some(until) if messages == 0 => self.leader.fetches.wait(key, &fetch, until),
            _ => self.end_fetch(now, key, fetch.requester, &fetched),
        }
        Ok(())
    }

    /// Leases and encodes the messages that are ready for a fetch. Also returns their number, which
    /// excludes damaged and withheld ones.
    fn pull_ready(
        &mut self,
        now: Millis,
        key: SubscriptionKey,
        fetch: &Fetch,
    ) -> Result<(Deliveries, u64), Fault> {
        let mut fetched = Deliveries::default();
        let mut messages = 0;
        while let Some(delivery) = self.leader.dispatch.pull(&self.state, now, key) {
            let is_read = if fetch.receipts.is_some() {
                self.put_with_receipt(now, fetch.subscribe.group, &delivery, &mut fetched.bytes)?
            } else {
                let put = |stored: &[u8]| put_fetched(&mut fetched, &delivery, stored);
                let around = Surroundings {
                    state: &self.state,
                    registry: &self.deps.registry,
                    clients: &self.leader.clients,
                };
                self.leader.misreads.read(around, &mut self.payloads, (&delivery).into(), put)?
            };
            messages += u64::from(is_read);
        }
        Ok((fetched, messages))
    }

    fn close_pull(&mut self, key: SubscriptionKey) {
        self.leader.dispatch.close_pull(key);
        self.leader.misreads.ended(key);
    }

    /// Sends an ERROR as the reply to a fetch, without waiting for a commit.
    fn send_fetch_error(&mut self, requester: Requester, error: &wire::Error) {
        self.send(requester.session, |out| {
            encode_frame(out, Opcode::Error, requester.request_id, error)
        });
    }

    /// Closes a fetch's pull and sends its FETCHED. A reply with receipts is held until its leases
    /// are written.
    fn end_fetch(
        &mut self,
        now: Millis,
        key: SubscriptionKey,
        requester: Requester,
        fetched: &Deliveries,
    ) {
        self.close_pull(key);
        if self.leader.fetches.leased.hold(requester, &fetched.bytes) {
            return;
        }
        self.send(requester.session, |out| {
            encode_payload_frame(out, Opcode::Fetched, requester.request_id, &fetched.bytes)
        });
        self.track_transit(now, requester.session, fetched);
    }

    /// Answers the waiting fetches that received messages in this turn.
    pub(super) fn answer_fetches(&mut self, now: Millis) -> Result<(), Fault> {
        for key in std::mem::take(&mut self.leader.fetches.filled) {
            let Some(mut waiting) = self.leader.fetches.take(key) else { continue };
            if let Some((group, mut deliveries)) = waiting.for_receipts {
                // If other fetches were waiting too, dispatch has not delivered the rest of this
                // one's run yet.
                let given = deliveries.len();
                deliveries.extend(std::iter::from_fn(|| {
                    self.leader.dispatch.pull(&self.state, now, key)
                }));
                self.deps.metrics.consumed.add((deliveries.len() - given) as u64);
                for delivery in &deliveries {
                    self.put_with_receipt(now, group, delivery, &mut waiting.fetched.bytes)?;
                }
            }
            self.end_fetch(now, key, waiting.requester, &waiting.fetched);
        }
        Ok(())
    }

    /// Answers the fetches that have timed out.
    pub(in crate::shard) fn expire_fetches(&mut self, now: Millis) {
        while let Some(&(_, key)) =
            self.leader.fetches.deadlines.first().filter(|(until, _)| *until <= now)
        {
            let waiting = self.leader.fetches.take(key).expect("a deadline is a waiting fetch's");
            if self.leader.dispatch.is_sorting(&self.state, now, key) {
                // It is not yet known whether a message is ready.
                self.leader.fetches.put_back(key, LongPoll { until: now + 1, ..waiting });
            } else {
                self.end_fetch(now, key, waiting.requester, &Deliveries::default());
            }
        }
    }

    /// Ends a waiting fetch with an error, and closes its pull if that is still open.
    pub(super) fn fail_fetch(&mut self, key: SubscriptionKey, error: &wire::Error) {
        if let Some(LongPoll { requester, .. }) = self.leader.fetches.take(key) {
            self.close_pull(key);
            self.send_fetch_error(requester, error);
        }
    }

    /// Handles a CANCEL that refers to a fetch.
    pub(in crate::shard) fn cancel(&mut self, session: SessionId, cancel: wire::Cancel) {
        let is_match = |requester: &Requester| {
            requester.session == session && requester.request_id == Some(cancel.request_id)
        };
        let cancelled = ErrorCode::Cancelled.with("the client sent CANCEL");
        if let Some(requester) = self.leader.early.cancel(session, cancel.request_id) {
            self.leader.replies.push(reply::error(requester, &cancelled));
            return;
        }

        for reply in self.leader.pipeline.replies().chain([&mut self.leader.replies]).flatten() {
            if let Reply::Fetch(fetch) = reply
                && is_match(&fetch.requester)
            {
                *reply = reply::error(fetch.requester, &cancelled);
                return;
            }
        }

        if let Some(at) =
            self.leader.fetches.postponed.iter().position(|fetch| is_match(&fetch.requester))
        {
            let fetch = self.leader.fetches.postponed.remove(at);
            self.leader.replies.push(reply::error(fetch.requester, &cancelled));
            return;
        }

        let meant = self
            .leader
            .fetches
            .of(session)
            .find(|(_, waiting)| is_match(&waiting.requester))
            .map(|(key, _)| key);
        if let Some(key) = meant {
            self.fail_fetch(key, &cancelled);
        }
    }

    /// Drops the fetches of a closed connection. Dispatch ends their pulls.
    pub(in crate::shard) fn forget_fetches(&mut self, session: SessionId) {
        for replies in self.leader.pipeline.replies().chain([&mut self.leader.replies]) {
            replies.retain(
                |reply| !matches!(reply, Reply::Fetch(fetch) if fetch.requester.session == session),
            );
        }
        self.leader.fetches.postponed.retain(|fetch| fetch.requester.session != session);
        let keys: Vec<_> = self.leader.fetches.of(session).map(|(key, _)| key).collect();
        for key in keys {
            self.leader.fetches.take(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;
    use crate::session::Operation;
    use crate::shard::tests::{CLIENT, Stepped};

    #[tokio::test]
    async fn a_fetch_without_a_request_id_is_sorted_in_many_turns_and_keeps_its_place() {
        let data = tempfile::tempdir().expect("a folder");
        let mut stepped = Stepped::start(data.path());
        let item = wire::PublishItem { lane: "a".to_owned(), ..wire::PublishItem::default() };
        (0..100).for_each(|number| stepped.publish(number, "q", item.clone()));
        for _ in 0..200 {
            stepped.turn();
        }
        stepped.frames().await;

        stepped.shard.leader.dispatch.set_step(5);
        stepped.send(Command::Fetch(
            CLIENT,
            Box::new(wire::Fetch { queue: "q".to_owned(), max: 3, ..wire::Fetch::default() }),
        ));
        stepped.send(Command::operation(
            CLIENT,
            Operation::QueueInfo(wire::QueueName { name: "q".to_owned() }),
        ));
        for _ in 0..5 {
            stepped.turn();
        }

        assert!(stepped.is_silent(), "the group is not sorted yet");
        for _ in 0..200 {
            stepped.turn();
        }
        let frames = stepped.frames().await;
        assert_eq!(
            frames[1].opcode,
            Opcode::QueueInfoResponse as u8,
            "the replies keep their order"
        );
        let fetched = wire::Fetched::decode(frames[0].payload.clone()).expect("a FETCHED");
        assert!(fetched.messages.iter().map(|message| message.seq).eq(0..3));
    }
}
