//! Subscriptions: CONSUME, CREDIT and UNSUBSCRIBE. The core's dispatch decides who gets which
//! message. Settlements are in `settle.rs`, pulls in `fetch.rs`, and subscriptions without a group
//! in `read.rs`.

use qwerq_core::dispatch::{Batching, Bounds, GroupKey, SharedLimit, Subscribe};
use qwerq_core::options::{Groups, Mode};
use qwerq_core::{Group, Queue, QueueId, SessionId, SubscriptionKey};
use qwerq_proto::name::{DEFAULT_GROUP, is_dlq};
use qwerq_proto::wire::{self, Role};
use qwerq_proto::{ErrorCode, Opcode, encode_frame};

use super::misreads::TypedConsumer;
use crate::limits::{PREFETCH_BYTES_DEFAULT, PREFETCH_MAX, VISIBILITY_TIMEOUT_MS_MAX};
use crate::session::{Requester, wire_number};
use crate::shard::clients::seen::DeclaredContract;
use crate::shard::connections::reply;
use crate::shard::context::RequestContext;
use crate::shard::lookup::{check_name, group_of, queue_of};
use crate::shard::{Fault, Shard};
use crate::token::Right;

const PREFETCH_DEFAULT: u32 = 32;

/// The maximum number of groups to list in an error.
const GROUPS_NAMED_MAX: usize = 20;

impl Shard {
    /// Handles CONSUME: opens the subscription, and queues or defers its CONSUME_ACK.
    pub(in crate::shard) fn consume(
        &mut self,
        context: RequestContext,
        requester: Requester,
        consume: &wire::Consume,
    ) -> Result<(), Fault> {
        if self.hold_consume(requester, consume) {
            return Ok(());
        }
        if consume.role() == Role::Serve {
            return self.serve_calls(requester, consume);
        }
        match self.open_subscription(context, requester, consume)? {
            Ok(ack) => {
                // A dead letter handler receives no messages from the queue that it names.
                let queue = self
                    .state
                    .queue_named(&consume.queue)
                    .filter(|_| consume.role() != Role::DeadLetters);
                self.leader.frames.subscribed.extend(queue.map(|queue| queue.id));
                let key = SubscriptionKey {
                    session: requester.session,
                    number: consume.subscription.into(),
                };
                let declared =
                    DeclaredContract { contract: &consume.contract, reads: consume.reads.as_ref() };
                self.leader.misreads.opened(key, TypedConsumer::new(declared));
                let end = queue.map_or(0, Queue::next_seq);
                if requester.request_id.is_some() && self.is_preparing(self.clock.now(), key, end) {
                    self.leader
                        .frames
                        .unanswered
                        .insert(key, (requester, self.with_contract_status(consume, ack), end));
                } else {
                    self.ack_consume(requester, consume, ack);
                }
            }
            Err(error) => {
                let error = wire::Error { subscription: Some(consume.subscription), ..error };
                self.leader.replies.push(reply::error(requester, &error));
            }
        }
        Ok(())
    }

    /// Queues the CONSUME_ACK for a CONSUME of any role.
    pub(super) fn ack_consume(
        &mut self,
        requester: Requester,
        consume: &wire::Consume,
        ack: wire::ConsumeAck,
    ) {
        self.leader.replies.push(reply::frame(
            requester,
            Opcode::ConsumeAck,
            &self.with_contract_status(consume, ack),
        ));
    }

    /// Sets whether the consumer's contract fingerprint is unknown in its CONSUME_ACK.
    fn with_contract_status(
        &self,
        consume: &wire::Consume,
        ack: wire::ConsumeAck,
    ) -> wire::ConsumeAck {
        if consume.contract.is_empty() {
            return ack;
        }

        let queue = &consume.queue;
        let contract_unknown = match self.deps.registry.get(queue) {
            Some(contract) if contract.active().is_some() => contract.is_unknown(&consume.contract),
            // A dead letter queue needs no contract, because its sources have them.
            _ => !is_dlq(queue) && self.state.dead_letter_sources(queue).next().is_none(),
        };
        wire::ConsumeAck { contract_unknown, ..ack }
    }

    /// Sends a CONSUME_ACK that was deferred while the group was sorting. It must precede all other
    /// frames of the subscription.
    pub(super) fn send_deferred_ack(&mut self, key: SubscriptionKey) {
        if let Some((requester, ack, _)) = self.leader.frames.unanswered.remove(&key) {
            self.send(key.session, |out| {
                encode_frame(out, Opcode::ConsumeAck, requester.request_id, &ack)
            });
        }
    }

    /// Opens a tail, a stream reader or a group consumer. The inner error is the client's refusal.
    fn open_subscription(
        &mut self,
        context: RequestContext,
        requester: Requester,
        consume: &wire::Consume,
    ) -> Result<Result<wire::ConsumeAck, wire::Error>, Fault> {
        if let Err(error) = check_consume(consume) {
            return Ok(Err(error));
        }
        let key =
            SubscriptionKey { session: requester.session, number: consume.subscription.into() };
        if self.has_subscription(key) {
            return Ok(Err(reply::refusal(&qwerq_core::Rejection::SubscriptionExists {
                number: key.number,
            })));
        }

        if consume.role() == Role::Tail {
            return self.open_tail(key, consume);
        }
        let queue = match self.queue_to_consume(&consume.queue) {
            Ok(queue) => queue,
            Err(error) => return Ok(Err(error)),
        };
        if consume.role() == Role::DeadLetters {
            return self.open_handler(context, key, queue, consume);
        }
        if consume.group.is_empty() && self.is_stream(queue) {
            return match self.check_reader(requester.session, &consume.queue) {
                Ok(()) => self.open_reader(key, queue, consume),
                Err(error) => Ok(Err(error)),
            };
        }

        Ok(self.join_group(context, key, queue, consume))
    }

    /// Subscribes a consumer to its group.
    fn join_group(
        &mut self,
        context: RequestContext,
        key: SubscriptionKey,
        queue: QueueId,
        consume: &wire::Consume,
    ) -> Result<wire::ConsumeAck, wire::Error> {
        self.check_result_type(consume)?;
        let group = self.consumer_group(key.session, queue, &consume.group)?;
        let queue = self.state.queue(group.queue).expect("just found or created");
        let ack = ack_for(context, queue, &queue.groups()[&group.group], consume);

        let declared =
            DeclaredContract { contract: &consume.contract, reads: consume.reads.as_ref() };
        self.leader.clients.subscribes(key.session);
        self.leader.clients.consumed(key.session, queue.id, &ack.group, declared, self.clock.now());

        self.subscribe(key, group, ack.visibility_timeout_ms, consume)?;
        Ok(ack)
    }

    /// Opens a subscription with leases in dispatch.
    pub(super) fn subscribe(
        &mut self,
        key: SubscriptionKey,
        group: GroupKey,
        visibility_timeout_ms: u64,
        consume: &wire::Consume,
    ) -> Result<(), wire::Error> {
        let subscribe = Subscribe {
            group,
            bounds: self.join_worker(key, consume),
            concurrency: or_default(consume.concurrency, 1),
            visibility_timeout_ms,
        };
        self.leader
            .dispatch
            .subscribe(key, &subscribe)
            .map_err(|rejection| reply::refusal(&rejection))?;
        self.enable_consumer_features(key, consume);
        Ok(())
    }

    /// Enables the optional features that the client of a new subscription supports.
    fn enable_consumer_features(&mut self, key: SubscriptionKey, consume: &wire::Consume) {
        if consume.adaptive {
            self.leader.dispatch.adapt(key);
        }

        if consume.batch_size > 0 {
            let size = consume.batch_size.min(PREFETCH_MAX);
            let batching = Batching { size, key_runs: consume.key_runs };
            self.leader.dispatch.collect_batches(key, batching);
        }

        if consume.follows_controls {
            self.leader.dispatch.follow_controls(&self.state, self.clock.now(), key);
            let shared = SharedLimit {
                id: consume.shared_limit_id,
                slots: consume.shared_limit,
                weight: consume.weight,
            };
            self.leader.dispatch.count_slots(key, (shared.id != 0).then_some(shared));
            if consume.claims {
                self.leader.dispatch.allow_claims(self.clock.now(), key);
                self.leader.dispatch.detect_survivor(key, consume.resumes);
            }
        }
    }

    /// Looks up the queue that a consumer names. If the queue is new, the request has already
    /// waited for its creation (`publish/new_queues.rs`).
    pub(super) fn queue_to_consume(&self, name: &str) -> Result<QueueId, wire::Error> {
        queue_of(&self.state, name)
            .map(|queue| queue.id)
            .map_err(|missing| self.may_create(name).err().unwrap_or(missing))
    }

    /// Whether the queue exists and is a stream.
    pub(in crate::shard) fn is_stream(&self, queue: QueueId) -> bool {
        self.state.queue(queue).is_some_and(|queue| queue.options.mode == Mode::Stream)
    }

    /// Looks up the group that a consumer joins. On a queue, an empty name means the default group.
    /// If the group is new, `new_groups.rs` has already created it.
    pub(super) fn consumer_group(
        &self,
        session: SessionId,
        id: QueueId,
        given: &str,
    ) -> Result<GroupKey, wire::Error> {
        let queue = self.state.queue(id).expect("just found");
        let name = if given.is_empty() { DEFAULT_GROUP } else { given };
        if let Some(group) = queue.group(name) {
            return Ok(GroupKey { queue: id, group: group.id });
        }

        if given.is_empty() && !queue.groups().is_empty() {
            let groups =
                self.format_groups(session, queue).unwrap_or_else(|| "other groups".to_owned());
            let text = format!(
                "queue `{}` is consumed by {groups}; choose the group for which you consume, or \
                 use peek",
                queue.name
            );
            return Err(ErrorCode::GroupRequired.with(text).detail("queue", &queue.name));
        }

        if queue.options.groups == Groups::Declared {
            return Err(not_declared(&queue.name, name, self.format_groups(session, queue)));
        }
        group_of(&self.state, &queue.name, name).map(|(_, group)| GroupKey { queue: id, group })
    }

    /// Formats the first groups of a queue for an error, or returns `None` if there are none to
    /// list. A token that is limited to groups sees only its own.
    fn format_groups(&self, session: SessionId, queue: &Queue) -> Option<String> {
        let all = queue.groups();
        let limited = self
            .group_scoped_principal(session)
            .filter(|principal| !principal.may(Right::Consume, &queue.name));
        let first = all.values().take(GROUPS_NAMED_MAX);
        let seen = first.filter(|group| {
            limited.is_none_or(|principal| principal.may_consume(&queue.name, Some(&group.name)))
        });
        let mut names: Vec<_> = seen.map(|group| format!("`{}`", group.name)).collect();
        if all.len() > GROUPS_NAMED_MAX && limited.is_none() {
            names.push(format!("{} more", all.len() - GROUPS_NAMED_MAX));
        }
        (!names.is_empty()).then(|| names.join(", "))
    }

    /// Handles CREDIT for a consumer, a reader or a responder.
    pub(in crate::shard) fn credit(&mut self, session: SessionId, credit: &wire::Credit) {
        let key = SubscriptionKey { session, number: credit.subscription.into() };
        let bounds = Bounds {
            messages: credit.prefetch.min(PREFETCH_MAX),
            bytes: or_default(credit.prefetch_bytes, PREFETCH_BYTES_DEFAULT),
        };
        let bounds = self.leader.workers.credit(key, bounds);
        // Credit may arrive for a subscription that has just ended. That is no error.
        let _ = self.leader.dispatch.credit(key, bounds)
            || self.deps.calls.credit(key, bounds)
            || self.leader.early.credit(session, credit);
    }

    /// Handles UNSUBSCRIBE for a subscription of any role.
    pub(in crate::shard) fn unsubscribe(
        &mut self,
        requester: Requester,
        unsubscribe: &wire::Unsubscribe,
    ) {
        let key =
            SubscriptionKey { session: requester.session, number: unsubscribe.subscription.into() };
        let keep = unsubscribe.keep_leases;
        self.send_deferred_ack(key);
        let subscription = unsubscribe.subscription;
        let held = self.leader.early.unsubscribe(requester.session, subscription);
        if let Some(consumer) = held {
            // An error would make the client report a failure, although it has only stopped.
            let ack = wire::ConsumeAck { subscription, ..wire::ConsumeAck::default() };
            self.leader.replies.push(reply::frame(consumer, Opcode::ConsumeAck, &ack));
            self.follow_waiting_workers(requester.session);
        }

        self.mark_leaving_consumer(key);
        self.leader.workers.ended(key);
        self.leader.filters.tails.ended(key);
        self.leader.misreads.ended(key);
        self.leader.replies.push(
            if held.is_some()
                || self.leader.dispatch.unsubscribe(key, keep)
                || self.deps.calls.unsubscribe(key, keep)
            {
                let ended = wire::SubscriptionEnded { subscription, reason: None };
                reply::frame(requester, Opcode::SubscriptionEnded, &ended)
            } else {
                reply::error(
                    requester,
                    &ErrorCode::UnknownSubscription
                        .with(format!("no subscription {} is open", key.number)),
                )
            },
        );
    }

    /// Notifies the consumers, waiting fetches and readers whose group or queue was deleted.
    pub(in crate::shard) fn end_subscriptions(&mut self) {
        for key in self.leader.dispatch.take_ended() {
            let reason = ErrorCode::GroupNotFound.with("the group or its queue was deleted");
            if key.is_pull() {
                self.fail_fetch(key, &reason)
            } else {
                self.end_subscription(key, reason)
            }
        }
        for key in self.leader.dispatch.take_ended_readers() {
            self.end_subscription(key, ErrorCode::QueueNotFound.with("the queue was deleted"));
        }
    }

    /// Notifies a client that the broker has ended its subscription.
    fn end_subscription(&mut self, key: SubscriptionKey, reason: wire::Error) {
        self.send_deferred_ack(key);
        self.leader.workers.ended(key);
        self.leader.filters.tails.ended(key);
        self.leader.misreads.ended(key);
        let ended =
            wire::SubscriptionEnded { subscription: wire_number(key), reason: Some(reason) };
        self.send(key.session, |out| encode_frame(out, Opcode::SubscriptionEnded, None, &ended));
    }
}

/// Builds the CONSUME_ACK of a subscription for a group.
pub(super) fn ack_for(
    context: RequestContext,
    queue: &Queue,
    group: &Group,
    consume: &wire::Consume,
) -> wire::ConsumeAck {
    let default_ms = queue.rules(group).visibility_timeout_ms();
    wire::ConsumeAck {
        subscription: consume.subscription,
        group: group.name.clone(),
        group_existed: !context.created_group,
        visibility_timeout_ms: or_default(consume.visibility_timeout_ms, default_ms),
        ..wire::ConsumeAck::default()
    }
}

/// The error for a consumer whose group does not exist and may not be created. `others` names the
/// groups that it could use.
fn not_declared(queue: &str, group: &str, others: Option<String>) -> wire::Error {
    let entry = format!("{{ name = \"{group}\" }}");
    let remedy = match others {
        Some(others) => {
            format!("use one of its groups ({others}), or add `{entry}` to its `group`")
        }
        None => format!("add the line `group = [{entry}]` to its table"),
    };
    let text = format!(
        "queue `{queue}` has no group `{group}`, and its groups must be declared; {remedy} in \
         qwerq.toml, and run `qwer-q apply` (`qwer-q dev` does that by itself); without the file, \
         run `qwer-q group create {group} -q {queue}`"
    );
    ErrorCode::GroupNotDeclared.with(text).detail("queue", queue).detail("group", group)
}

/// The prefetch limits of a consumer, or the first credit of a reader.
pub(in crate::shard) fn bounds(consume: &wire::Consume) -> Bounds {
    Bounds {
        messages: or_default(consume.prefetch, PREFETCH_DEFAULT),
        bytes: or_default(consume.prefetch_bytes, PREFETCH_BYTES_DEFAULT),
    }
}

/// Returns `default` if a request left a field at zero.
pub(super) fn or_default<T: Default + PartialEq>(given: T, default: T) -> T {
    if given == T::default() { default } else { given }
}

/// Validates the fields of a CONSUME that do not depend on the state.
pub(super) fn check_consume(consume: &wire::Consume) -> Result<(), wire::Error> {
    if consume.role() == Role::Serve {
        return Err(ErrorCode::Unsupported
            .with("this broker has no CALL yet; subscribe with the role CONSUME or TAIL"));
    }
    check_filter_role(consume)?;
    check_group_and_timeout(&consume.group, consume.visibility_timeout_ms)?;
    if consume.prefetch > PREFETCH_MAX {
        return Err(ErrorCode::InvalidArgument.with(format!(
            "prefetch is {}, at most {PREFETCH_MAX} is possible",
            consume.prefetch
        )));
    }
    Ok(())
}

/// The consumers of a group share its messages, so one of them cannot have a filter of its own.
pub(super) fn check_filter_role(consume: &wire::Consume) -> Result<(), wire::Error> {
    if consume.filter.is_empty() || consume.role() == Role::Tail {
        return Ok(());
    }
    Err(ErrorCode::InvalidArgument.with(
        "only a tail has a filter of its own; give a group one with `qwer-q group create --where`",
    ))
}

/// Checks what CONSUME and FETCH have in common: the group's name and the visibility timeout.
pub(super) fn check_group_and_timeout(
    group: &str,
    visibility_timeout_ms: u64,
) -> Result<(), wire::Error> {
    if !group.is_empty() {
        check_name("group", group)?;
    }
    if visibility_timeout_ms > VISIBILITY_TIMEOUT_MS_MAX {
        return Err(ErrorCode::InvalidArgument.with(format!(
            "visibility_timeout is {visibility_timeout_ms} ms, at most 12 hours are possible; a \
             consumer that works longer extends its leases"
        )));
    }
    Ok(())
}
