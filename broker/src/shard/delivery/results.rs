//! ACKs with a result. A valid result is kept in the message's record. An invalid one dead-letters
//! the message at once, because a retry would repeat the work.
//!
//! Only the shard knows the queue of a lease, so it validates the result. `records/` writes the
//! record.

use std::sync::Arc;

use bytes::Bytes;
use qwerq_contracts::Unknown;
use qwerq_contracts::registry::{ContractVersion, QueueContract, Side};
use qwerq_core::dispatch::GroupKey;
use qwerq_core::{LeaseId, Millis, Queue, Seq};
use qwerq_proto::{ErrorCode, Excerpt, Opcode, RESULT_BYTES_MAX, wire};

use crate::metrics::{Sender, Sent};
use crate::session::Requester;
use crate::shard::Shard;
use crate::shard::connections::reply;
use crate::shard::dead_letters::postponed::not_written_yet;
use crate::shard::records::SettleDetails;
use crate::shard::screen::INVALID_RESULT;

/// The reply to a request about one lease.
pub(super) fn settled_one(outcome: Result<(), wire::Error>) -> wire::Settled {
    match outcome {
        Ok(()) => wire::Settled { settled: 1, refused: Vec::new() },
        Err(error) => wire::Settled {
            settled: 0,
            refused: vec![wire::RefusedLease { index: 0, error: Some(error) }],
        },
    }
}

/// The version that validates the results of a consumer: the one that it declares, or else the
/// active one.
fn result_version<'a>(
    contract: &'a QueueContract,
    declared: &[u8],
) -> Option<&'a Arc<ContractVersion>> {
    let mut versions = contract.by_fingerprint(declared).into_iter().chain(contract.active());
    versions.find(|version| version.contract.result_type().is_some())
}

/// Returns the error for a strict queue without a result type.
fn no_result_type(queue: &str) -> wire::Error {
    let text = format!(
        "queue `{queue}` is strict and has no result type; register one: qwer-q contract register \
         -q {queue} -p FILE -m TYPE --result TYPE"
    );
    ErrorCode::ContractRequired.with(text).detail("queue", queue)
}

impl Shard {
    /// Refuses a consumer that returns results if its strict queue has no result type. Each message
    /// would be dead-lettered after its work.
    pub(super) fn check_result_type(&self, consume: &wire::Consume) -> Result<(), wire::Error> {
        let name = &*consume.queue;
        if !consume.returns_results
            || consume.role() == wire::Role::DeadLetters
            || qwerq_proto::name::is_dlq(name)
            || self.deps.policies.unknown(name) != Unknown::Refuse
        {
            return Ok(());
        }

        let has_result_type = self
            .deps
            .registry
            .get(name)
            .is_some_and(|contract| result_version(&contract, &consume.contract).is_some());
        if has_result_type { Ok(()) } else { Err(no_result_type(name)) }
    }

    /// Handles an ACK with a result, which must name exactly one lease.
    pub(super) fn ack_with_result(
        &mut self,
        now: Millis,
        requester: Requester,
        settle: &wire::Settle,
        result: &Bytes,
        queue: Option<&str>,
    ) {
        let [lease_id] = &settle.lease_ids[..] else {
            let text = format!(
                "a result belongs to one lease, and this ACK has {}; send one ACK for each result",
                settle.lease_ids.len()
            );
            let error = ErrorCode::InvalidArgument.with(text);
            self.deps.metrics.refused(&error);
            self.leader.replies.extend(settle.confirm.then(|| reply::error(requester, &error)));
            return;
        };

        let outcome = self
            .check_lease_queue(queue, lease_id)
            .and_then(|()| self.end_with_result(now, requester, lease_id, settle, result));
        match &outcome {
            Ok(()) => self.deps.metrics.acked.add(1),
            Err(error) => self.deps.metrics.refused(error),
        }

        if settle.confirm {
            self.leader.replies.push(reply::frame(
                requester,
                Opcode::Settled,
                &settled_one(outcome),
            ));
        }
    }

    /// Parses a lease id, and returns it with its message if the requester may settle it.
    pub(super) fn message_leased_to(
        &self,
        requester: Requester,
        opcode: Opcode,
        lease_id: &Bytes,
    ) -> Result<(LeaseId, (GroupKey, Seq)), wire::Error> {
        let id = reply::lease_id(lease_id)?;
        self.check_lease(requester.session, opcode, id)?;
        Ok((
            id,
            self.leader
                .dispatch
                .leased_message(requester.session, id)
                .map_err(|rejection| reply::refusal(&rejection))?,
        ))
    }

    /// Acknowledges a message with its result, or dead-letters it if the result is invalid.
    fn end_with_result(
        &mut self,
        now: Millis,
        requester: Requester,
        lease_id: &Bytes,
        settle: &wire::Settle,
        result: &Bytes,
    ) -> Result<(), wire::Error> {
        let (id, (key, _)) = self.message_leased_to(requester, Opcode::Ack, lease_id)?;
        let queue = self.state.queue(key.queue).expect("a leased message's queue exists");
        // A dead letter cannot be dead-lettered again, and its queue keeps no records.
        let checked = match settle.reason.as_str() {
            _ if queue.is_dlq() || queue.handler().is_some() => Ok(0),
            "" => self.check_result(requester, queue, &settle.contract, result),
            reason => {
                Err(ErrorCode::SchemaViolation.with(Excerpt::<1_024>::from(reason).to_string()))
            }
        };
        let version = match checked {
            Ok(version) => version,
            Err(error) => {
                self.deps.metrics.checked(&queue.name, &error);
                return Err(self.reject_result(now, requester, id, error));
            }
        };
        if !queue.keeps_records()
            && !queue.is_dlq()
            && self.leader.warned_of_dropped_results.insert(queue.id)
        {
            let advice = format!("qwer-q queue update {} --keep-finished 7d", queue.name);
            tracing::warn!(
                queue = &*queue.name,
                "an ack has a result, but the queue keeps no records and so drops it; run \
                 `{advice}`"
            );
        }

        let proposal = self
            .leader
            .dispatch
            .ack(requester.session, id)
            .map_err(|rejection| reply::refusal(&rejection))?;
        self.traces.acking(id);
        self.propose_with(
            now,
            proposal,
            SettleDetails { error: "", result: Some((result.clone(), version)) },
        );
        Ok(())
    }

    /// Dead-letters a message whose result is invalid, and returns the error for the consumer.
    fn reject_result(
        &mut self,
        now: Millis,
        requester: Requester,
        id: LeaseId,
        error: wire::Error,
    ) -> wire::Error {
        let text = format!("{INVALID_RESULT}{}", error.message);
        let proposal = match self.leader.dispatch.reject_result(
            &self.state,
            now,
            requester.session,
            id,
            &text,
        ) {
            Ok(proposal) => proposal,
            Err(rejection) => return reply::refusal(&rejection),
        };
        let waiting = self.leader.postponed.len();
        self.propose(now, proposal);
        if self.leader.postponed.len() > waiting {
            return not_written_yet();
        }
        wire::Error { message: format!("{text}; the message is a dead letter now"), ..error }
            .detail("side", "result")
    }

    /// Validates a result, and returns the contract version that accepted it. Returns 0 if no
    /// version has a result type, which only a strict queue refuses.
    fn check_result(
        &self,
        requester: Requester,
        queue: &Queue,
        declared: &[u8],
        result: &[u8],
    ) -> Result<u32, wire::Error> {
        let name = &*queue.name;
        if result.len() > RESULT_BYTES_MAX {
            let text = format!(
                "it has {} bytes, at most {RESULT_BYTES_MAX} are allowed; store it elsewhere, and \
                 return where",
                result.len()
            );
            return Err(ErrorCode::MessageTooLarge
                .with(text)
                .detail("bytes", result.len())
                .detail("limit", RESULT_BYTES_MAX));
        }

        let contract = self.deps.registry.get(name);
        let unknown = self.deps.policies.unknown(name);
        let chosen = contract
            .as_deref()
            .and_then(|contract| Some((contract, result_version(contract, declared)?)));
        let Some((contract, version)) = chosen else {
            return if unknown == Unknown::Refuse { Err(no_result_type(name)) } else { Ok(0) };
        };

        // A worker may be deployed before its contract. Its work is done by now, so a field that it
        // added must not cause a dead letter.
        let unknown = if contract.is_unknown(declared) { Unknown::Accept } else { unknown };
        // `now` is rounded up, as for a publish.
        if let Some(warning) =
            contract.check(version, Side::Reply, result, unknown, self.clock.wall() + 1)?
        {
            let session = self.sessions.get(requester.session);
            let sender = session.map_or_else(Sender::default, |session| Sender {
                client: &session.client,
                from: &session.caller.peer,
            });
            self.deps.metrics.note_broken_rules(
                Sent { queue: name, exists: true, sender },
                &[(&warning, result)],
            );
        }
        Ok(version.version)
    }
}
