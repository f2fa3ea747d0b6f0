//! Subscriptions and leases: CONSUME, CREDIT, UNSUBSCRIBE and settlements. The core's dispatch decides who gets which message. Pulls are in
//! `fetch.rs`, subscriptions without a group in `read.rs`.

use bytes::Bytes;
use qwerq_core::dispatch::{Bounds, GroupKey, Subscribe};
use qwerq_core::options::Mode;
use qwerq_core::{LeaseId, Millis, QueueId, SessionId, SubscriptionKey};
use qwerq_proto::wire::{self, Role};
use qwerq_proto::{ErrorCode, Opcode, encode_frame};

use crate::limits::{PREFETCH_BYTES_DEFAULT, PREFETCH_MAX, VISIBILITY_TIMEOUT_MS_MAX};
use crate::session::{Asker, wire_number};

use crate::shard::admin::clients::MadeFor;
use crate::shard::connections::reply;
use crate::shard::lookup::{check_name, start_of};
use crate::shard::{Fault, Shard};

/// The group that consumes a queue when none is named.
const DEFAULT_GROUP: &str = "default";

pub(super) const PREFETCH_DEFAULT: u32 = 32;

impl Shard {
    pub(in crate::shard) fn consume(&mut self, asker: Asker, consume: &wire::Consume) -> Result<(), Fault> {
        if consume.role() == Role::Serve {
            return self.serve_calls(asker, consume);
        }
        match self.open_subscription(asker, consume)? {
            Ok(ack) => {
                self.frames.subscribed.extend(self.state.queue_named(&consume.queue).map(|queue| queue.id));
                self.agree(asker, consume, ack);
            }
            Err(error) => {
                let error = wire::Error { subscription: Some(consume.subscription), ..error };
                self.replies.push(reply::error(asker, &error));
            }
        }
        Ok(())
    }

    /// Answers a CONSUME of any role.
    pub(super) fn agree(&mut self, asker: Asker, consume: &wire::Consume, ack: wire::ConsumeAck) {
        let contract_unknown = self.parts.registry.get(&consume.queue).is_some_and(|contract| contract.is_unknown(&consume.contract));
        self.replies.push(reply::frame(asker, Opcode::ConsumeAck, &wire::ConsumeAck { contract_unknown, ..ack }));
    }

    fn open_subscription(&mut self, asker: Asker, consume: &wire::Consume) -> Result<Result<wire::ConsumeAck, wire::Error>, Fault> {
        if let Err(error) = check_consume(consume) {
            return Ok(Err(error));
        }
        let key = SubscriptionKey { session: asker.session, number: consume.subscription.into() };
        if self.has_subscription(key) {
            return Ok(Err(reply::refusal(&qwerq_core::Rejection::SubscriptionExists { number: key.number })));
        }
        if consume.role() == Role::Tail {
            return self.open_tail(key, consume);
        }
        let queue = match self.queue_to_consume(&consume.queue)? {
            Ok(queue) => queue,
            Err(error) => return Ok(Err(error)),
        };
        if consume.group.is_empty() && self.is_stream(queue) {
            return self.open_reader(key, queue, consume);
        }
        let (group, group_existed) = match self.consumer_group(queue, &consume.group, consume.start_at.as_ref())? {
            Ok(found) => found,
            Err(error) => return Ok(Err(error)),
        };
        let queue = self.state.queue(group.queue).expect("just found or created");
        let visibility_timeout_ms = or_default(consume.visibility_timeout_ms, queue.options.visibility_timeout_ms);
        let subscribe =
            Subscribe { group, bounds: bounds(consume), concurrency: or_default(consume.concurrency, 1), visibility_timeout_ms };
        let group = queue.groups()[&group.group].name.clone();
        let made_for = MadeFor { contract: &consume.contract, reads: consume.reads.as_ref() };
        self.admin.clients.consumed(asker.session, queue.id, &group, made_for, self.clock.now());
        let ack =
            wire::ConsumeAck { subscription: consume.subscription, group, group_existed, visibility_timeout_ms, contract_unknown: false };
        Ok(self.dispatch.subscribe(key, &subscribe).map(|()| ack).map_err(|rejection| reply::refusal(&rejection)))
    }

    /// The queue that somebody consumes, created if it is new.
    pub(super) fn queue_to_consume(&mut self, name: &str) -> Result<Result<QueueId, wire::Error>, Fault> {
        if let Some(queue) = self.state.queue_named(name) {
            return Ok(Ok(queue.id));
        }
        match self.may_create(name) {
            Ok(()) => Ok(Ok(self.admin().create_queue(name)?)),
            Err(error) => Ok(Err(error)),
        }
    }

    pub(super) fn is_stream(&self, queue: QueueId) -> bool {
        self.state.queue(queue).is_some_and(|queue| queue.options.mode == Mode::Stream)
    }

    /// The group that a consumer joins, created if it is new; and whether it existed. On a queue, no name is the default group.
    pub(super) fn consumer_group(
        &mut self,
        id: QueueId,
        given: &str,
        start_at: Option<&wire::StartAt>,
    ) -> Result<Result<(GroupKey, bool), wire::Error>, Fault> {
        let queue = self.state.queue(id).expect("just found or created");
        let name = if given.is_empty() { DEFAULT_GROUP } else { given };
        if let Some(group) = queue.group(name) {
            return Ok(Ok((GroupKey { queue: id, group: group.id }, true)));
        }
        if given.is_empty() && !queue.groups().is_empty() {
            let names: Vec<_> = queue.groups().values().map(|group| format!("`{}`", group.name)).collect();
            return Ok(Err(ErrorCode::GroupRequired
                .with(format!(
                    "queue `{}` is consumed by {}; choose the group for which you consume, or use peek",
                    queue.name,
                    names.join(", ")
                ))
                .detail("queue", &queue.name)));
        }
        let name = name.to_owned();
        // A group that starts at the end starts behind what was published before it.
        self.commit()?;
        let queue = self.state.queue(id).expect("just found or created");
        let body = self.state.create_group(id, &name, start_of(queue, &self.clock, start_at));
        self.admin().commit_alone(body)?;
        let group = self.state.queue(id).and_then(|queue| queue.group(&name)).expect("just created");
        Ok(Ok((GroupKey { queue: id, group: group.id }, false)))
    }

    pub(in crate::shard) fn credit(&mut self, session: SessionId, credit: &wire::Credit) {
        let key = SubscriptionKey { session, number: credit.subscription.into() };
        let bounds =
            Bounds { messages: credit.prefetch.min(PREFETCH_MAX), bytes: or_default(credit.prefetch_bytes, PREFETCH_BYTES_DEFAULT) };
        // Credit may arrive for a subscription that has just ended. That is no error.
        let _ = self.dispatch.credit(key, bounds) || self.parts.calls.credit(key, bounds);
    }

    pub(in crate::shard) fn unsubscribe(&mut self, asker: Asker, unsubscribe: &wire::Unsubscribe) {
        let key = SubscriptionKey { session: asker.session, number: unsubscribe.subscription.into() };
        let keep = unsubscribe.keep_leases;
        self.replies.push(if self.dispatch.unsubscribe(key, keep) || self.parts.calls.unsubscribe(key, keep) {
            let ended = wire::SubscriptionEnded { subscription: unsubscribe.subscription, reason: None };
            reply::frame(asker, Opcode::SubscriptionEnded, &ended)
        } else {
            reply::error(asker, &ErrorCode::UnknownSubscription.with(format!("no subscription {} is open", key.number)))
        });
    }

    /// ACK, NACK, REJECT, RELEASE and EXTEND_VISIBILITY.
    pub(in crate::shard) fn settle(&mut self, asker: Asker, opcode: Opcode, settle: &wire::Settle) {
        let now = self.clock.now();
        self.leases_named(now, asker.session, &settle.lease_ids);
        let mut refused = Vec::new();
        let mut settled = 0;
        for (index, bytes) in settle.lease_ids.iter().enumerate() {
            let outcome = reply::lease_id(bytes).and_then(|id| {
                let outcome = match opcode {
                    Opcode::Ack => self.dispatch.ack(asker.session, id).map(Some).inspect(|_| self.traces.acking(id)),
                    Opcode::Nack => self.dispatch.nack(&self.state, now, asker.session, id, settle.delay_ms, &settle.reason).map(Some),
                    Opcode::Reject => self.dispatch.reject(&self.state, now, asker.session, id, &settle.reason).map(Some),
                    Opcode::Release => self.dispatch.release(asker.session, id).map(|()| None),
                    _ => {
                        let length = settle.visibility_timeout_ms.min(VISIBILITY_TIMEOUT_MS_MAX);
                        self.dispatch.extend(now, asker.session, id, length).map(|()| None)
                    }
                };
                outcome.map_err(|rejection| reply::refusal(&rejection))
            });
            match outcome {
                Ok(proposal) => {
                    settled += 1;
                    if let Some(proposal) = proposal {
                        self.propose(now, proposal);
                    }
                }
                Err(error) => {
                    self.parts.metrics.refused(&error);
                    let index = u32::try_from(index).expect("a frame holds fewer leases");
                    refused.push(wire::RefusedLease { index, error: Some(error) });
                }
            }
        }
        match opcode {
            Opcode::Ack => self.parts.metrics.acked.add(u64::from(settled)),
            Opcode::Nack => self.parts.metrics.nacked.add(u64::from(settled)),
            Opcode::ExtendVisibility if settle.waiting => self.recall(now, asker.session, &settle.lease_ids),
            _ => {}
        }
        if settle.confirm {
            let opcode = if opcode == Opcode::ExtendVisibility { Opcode::ExtendVisibilityAck } else { Opcode::Settled };
            self.replies.push(reply::frame(asker, opcode, &wire::Settled { settled, refused }));
        }
    }

    /// Asks a client for messages that wait in it, if another consumer is idle.
    fn recall(&mut self, now: Millis, session: SessionId, waiting: &[Bytes]) {
        let waiting: Vec<_> = waiting.iter().filter_map(|bytes| LeaseId::from_bytes(bytes)).collect();
        let recalled = self.dispatch.recall(now, session, &waiting);
        if !recalled.is_empty() {
            let recall = wire::Recall { lease_ids: recalled.iter().map(|id| Bytes::copy_from_slice(&id.to_bytes())).collect() };
            self.send(session, |out| encode_frame(out, Opcode::Recall, None, &recall));
        }
    }

    /// Tells consumers, waiting fetches and readers whose group or queue is gone.
    pub(in crate::shard) fn end_subscriptions(&mut self) {
        for key in self.dispatch.take_ended() {
            let reason = ErrorCode::GroupNotFound.with("the group or its queue was deleted");
            if key.is_pull() { self.fail_fetch(key, &reason) } else { self.end_subscription(key, reason) }
        }
        for key in self.dispatch.take_ended_readers() {
            self.end_subscription(key, ErrorCode::QueueNotFound.with("the queue was deleted"));
        }
    }

    fn end_subscription(&mut self, key: SubscriptionKey, reason: wire::Error) {
        let ended = wire::SubscriptionEnded { subscription: wire_number(key), reason: Some(reason) };
        self.send(key.session, |out| encode_frame(out, Opcode::SubscriptionEnded, None, &ended));
    }
}

/// The prefetch limits of a consumer, or the first credit of a reader.
pub(super) fn bounds(consume: &wire::Consume) -> Bounds {
    Bounds { messages: or_default(consume.prefetch, PREFETCH_DEFAULT), bytes: or_default(consume.prefetch_bytes, PREFETCH_BYTES_DEFAULT) }
}

pub(super) fn or_default<T: Default + PartialEq>(given: T, default: T) -> T {
    if given == T::default() { default } else { given }
}

fn check_consume(consume: &wire::Consume) -> Result<(), wire::Error> {
    if consume.role() == Role::Serve {
        return Err(ErrorCode::Unsupported.with("this broker has no CALL yet; subscribe with the role CONSUME or TAIL"));
    }
    check_wishes(&consume.group, consume.visibility_timeout_ms)?;
    if consume.prefetch > PREFETCH_MAX {
        return Err(ErrorCode::InvalidArgument.with(format!("prefetch is {}, at most {PREFETCH_MAX} is possible", consume.prefetch)));
    }
    Ok(())
}

/// Checks what CONSUME and FETCH have in common: the group's name and the visibility timeout.
pub(super) fn check_wishes(group: &str, visibility_timeout_ms: u64) -> Result<(), wire::Error> {
    if !group.is_empty() {
        check_name("group", group)?;
    }
    if visibility_timeout_ms > VISIBILITY_TIMEOUT_MS_MAX {
        return Err(ErrorCode::InvalidArgument.with(format!(
            "visibility_timeout is {visibility_timeout_ms} ms, at most 12 hours are possible; a consumer that works longer extends its leases"
        )));
    }
    Ok(())
}
