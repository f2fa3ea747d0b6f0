//! Requests that are available only to front ends: labels of a new queue, attachments of
//! deliveries, receipts, settlements within one queue, and moves between any two queues.
//!
//! Each request passes the permission check, and is answered through the session's outbox, as those
//! of the protocol are. None creates a queue implicitly. `session/local.rs` has their types and
//! permissions, and docs/adr/protocols/0060 the reasons.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use prost::Message;
use qwerq_core::dispatch::{KEY_BATCH_MAX, Redeemed};
use qwerq_core::entry::MESSAGES_PER_ENTRY_MAX;
use qwerq_proto::{ErrorCode, Opcode, wire};

use crate::limits::{ATTACHMENT_BYTES_MAX, ITEM_MEMORY_BYTES, MESSAGE_BYTES_MAX};
use crate::net::requests;
use crate::policies::QueueView;
use crate::session::local::{
    self, LocalRequest, MoveStep, QueueChange, QueueNames, Receive, ReceivedFields, Redeem,
    SettleLeases,
};
use crate::session::{Caller, Claim, Requester, action_of};
use crate::shard::{
    ATTEMPTS, Command, FIRST_FAILED_AT, PublishCommand, REDEEMED, SOURCE_QUEUE, WithReceipts,
};
use crate::timestamp;
use crate::token::Right;

use super::local::decode_answer;
use super::pending::{OnDrop, Pending};
use super::{Broker, LocalSession};

/// A message that [`LocalSession::receive`] has leased.
#[derive(Debug, Clone, PartialEq)]
pub struct Received {
    /// The delivery, without a lease id.
    pub message: wire::Delivered,
    /// The receipt for [`LocalSession::redeem`], signed with a key of the queue.
    pub receipt: Bytes,
    /// The attachment as it was published, or empty.
    pub attachment: Bytes,
    /// The time of the first delivery. If that delivery had no receipt, the time at which it ended.
    pub first_delivered_at_ms: u64,
    /// The attempt number. For a dead letter, it includes the attempts in earlier queues.
    pub deliveries: u32,
    /// The queue that a dead letter comes from.
    pub source_queue: Option<String>,
}

/// A FETCHED whose messages are not decoded yet.
#[derive(Message)]
struct Encoded {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    messages: Vec<Bytes>,
}

impl Received {
    fn decode(encoded: Bytes) -> Result<Received, wire::Error> {
        let mut message: wire::Delivered = decode_answer(Opcode::Fetch, encoded.clone())?;
        let ReceivedFields { attachment, first_delivered_at_ms } =
            decode_answer(Opcode::Fetch, encoded)?;
        let receipt = std::mem::take(&mut message.lease_id);
        let header = |name| {
            message
                .headers
                .iter()
                .find(|header| header.name == name)
                .map(|header| header.value.as_str())
        };
        let earlier: u32 = header(ATTEMPTS).and_then(|count| count.parse().ok()).unwrap_or(0);
        let before = header(FIRST_FAILED_AT)
            .filter(|_| earlier > 0)
            .and_then(|at| timestamp::parse_ms(at).ok());
        Ok(Received {
            receipt,
            attachment,
            first_delivered_at_ms: before.unwrap_or(first_delivered_at_ms),
            deliveries: message.attempt.saturating_add(earlier),
            source_queue: header(SOURCE_QUEUE).map(str::to_owned),
            message,
        })
    }
}

impl LocalSession {
    /// Creates a queue without a group. It needs `manage`, and `publish` for a dead letter queue
    /// that it names.
    ///
    /// # Errors
    /// Those of QUEUE_CREATE. `queue-exists` whatever options the queue has.
    pub async fn create_queue(&self, change: QueueChange) -> Result<(), wire::Error> {
        self.request(Opcode::QueueCreate, LocalRequest::Create(Box::new(change))).await
    }

    /// Changes the options and labels of a queue. It needs the same permissions as creating one. A
    /// longer time to live also applies to the stored messages.
    ///
    /// # Errors
    /// Those of QUEUE_UPDATE.
    pub async fn update_queue(&self, change: QueueChange) -> Result<(), wire::Error> {
        self.request(Opcode::QueueUpdate, LocalRequest::Update(Box::new(change))).await
    }

    /// Publishes to an existing queue. An item may have an attachment without the permission
    /// `manage`.
    ///
    /// An attachment stays with its message, and only [`LocalSession::receive`] and a dump return
    /// it. It counts toward `max_bytes`, but not toward `max_message_bytes`. A redrive with another
    /// payload drops it.
    ///
    /// `violations` lists, by index, the items that the front end could not convert with the
    /// contract. The queue treats them as payloads that violate the contract.
    ///
    /// # Errors
    /// Those of PUBLISH. If the queue does not exist, the result of each item is `queue-not-found`,
    /// and so is the error.
    pub async fn publish_existing(
        &self,
        publish: wire::Publish,
        violations: Vec<(usize, wire::Error)>,
    ) -> Result<wire::PublishAck, wire::Error> {
        let own = self.session_for_parts(&publish);
        let session = own.as_ref().unwrap_or(self);
        let mut claim = local::claim(Right::Publish, &publish.queue);
        claim.items = &publish.items;
        let (pending, requester) = session.permit(Opcode::Publish, claim)?;
        let items = publish.items.len();
        let bytes = publish.encoded_len();
        check_count("messages", items, qwerq_proto::PUBLISH_ITEMS_MAX)?;
        if bytes > MESSAGE_BYTES_MAX as usize
            || publish.items.iter().any(|item| item.attachment.len() > ATTACHMENT_BYTES_MAX)
        {
            let text = format!(
                "the messages have {bytes} bytes with their attachments; send fewer or smaller \
                 ones"
            );
            return Err(ErrorCode::MessageTooLarge.with(text));
        }

        let client = &session.0.client;
        let mut place = client.enter_window(bytes as u64)?;
        place.keep(self.reserved(), bytes as u64 + items as u64 * ITEM_MEMORY_BYTES);
        let mut command = PublishCommand::new(requester, publish, Some(place), Instant::now());
        command.may_create = false;
        command.violations = violations;
        requests::submit_publish(self.shared(), client, command).await;
        let ack: wire::PublishAck =
            decode_answer(Opcode::Publish, pending.reply(OnDrop::Finish).await?)?;
        let refusal = ack.results.first().and_then(|result| result.error.as_ref());
        refusal
            .filter(|error| error.known_code() == Some(ErrorCode::QueueNotFound))
            .cloned()
            .map_or(Ok(ack), Err)
    }

    /// Leases messages, and creates the group as FETCH does. Dropping the future ends the wait.
    ///
    /// # Errors
    /// Those of FETCH.
    pub async fn receive(&self, receive: Receive) -> Result<Vec<Received>, wire::Error> {
        let (pending, requester) =
            self.permit(Opcode::Fetch, local::consuming(&receive.queue, &receive.group))?;
        let Receive { queue, group, max, wait_ms, visibility_timeout_ms, runs } = receive;
        check_count("messages", max as usize, KEY_BATCH_MAX)?;
        let with = WithReceipts { runs, hides_nothing: visibility_timeout_ms == Some(0) };
        let visibility_timeout_ms = visibility_timeout_ms.unwrap_or(0);
        let fetch = wire::Fetch {
            queue,
            group,
            max,
            wait_ms,
            visibility_timeout_ms,
            detached: true,
            ..wire::Fetch::default()
        };
        self.shared().send(Command::Receive(requester, Box::new(fetch), with));
        decode_answer::<Encoded>(Opcode::Fetch, pending.reply(OnDrop::Cancel).await?)?
            .messages
            .into_iter()
            .map(Received::decode)
            .collect()
    }

    /// Sends ACK, NACK, REJECT, RELEASE or EXTEND_VISIBILITY for leases of `queue`, and waits for
    /// the confirmation. A lease of another queue is refused as stale. It needs `consume`.
    ///
    /// # Errors
    /// `forbidden`, and those of every request.
    pub async fn settle(
        &self,
        opcode: Opcode,
        queue: String,
        settle: wire::Settle,
    ) -> Result<wire::Settled, wire::Error> {
        self.demand_consume(opcode, &queue)?;
        let settle = wire::Settle { confirm: true, ..settle };
        self.request(opcode, LocalRequest::Settle(SettleLeases { opcode, queue, settle })).await
    }

    /// Redeems receipts, and returns one outcome for each once the changes are durable. It needs
    /// `consume` for the group.
    ///
    /// # Errors
    /// `forbidden`, `queue-not-found`, and those of every request.
    pub async fn redeem(&self, redeem: Redeem) -> Result<Vec<Redeemed>, wire::Error> {
        check_count("receipts", redeem.receipts.len(), MESSAGES_PER_ENTRY_MAX)?;
        let outcomes: Vec<u8> = self.request(Opcode::Ack, LocalRequest::Redeem(redeem)).await?;
        Ok(outcomes.into_iter().map(|outcome| REDEEMED[usize::from(outcome)]).collect())
    }

    /// Moves a batch of messages, which restarts their time to live. It needs `manage` for their
    /// queue, and `publish` for each destination.
    ///
    /// # Errors
    /// Those of REDRIVE.
    pub async fn move_messages(&self, step: MoveStep) -> Result<wire::Redriven, wire::Error> {
        self.request(Opcode::Redrive, LocalRequest::Move(step)).await
    }

    /// Sends a local request and waits for its reply. A refusal is recorded in the audit trail
    /// under the opcode `like`.
    async fn request<Answer: Message + Default>(
        &self,
        like: Opcode,
        request: LocalRequest,
    ) -> Result<Answer, wire::Error> {
        let (pending, requester) = self.permit(like, request.claim())?;
        self.shared().send(Command::Local(requester, Box::new(request)));
        decode_answer(like, pending.reply(OnDrop::Finish).await?)
    }

    /// Checks the permissions of a new request, and assigns its id.
    fn permit(
        &self,
        like: Opcode,
        claim: Claim<'_>,
    ) -> Result<(Pending<'_>, Requester), wire::Error> {
        let pending = Pending::new(self);
        let requester = self
            .caller()
            .permit((self.0.client.session, Some(pending.id)), claim)
            .inspect_err(|error| self.shared().denied(self.caller(), &action_of(like), error))?;
        Ok((pending, requester))
    }
}

fn check_count(what: &str, count: usize, max: usize) -> Result<(), wire::Error> {
    if count <= max {
        return Ok(());
    }
    Err(ErrorCode::InvalidArgument
        .with(format!("the request has {count} {what}; the maximum is {max}")))
}

impl Broker {
    /// Returns the options and labels of a queue, without checking permissions. The result is
    /// cached until the queue changes.
    pub async fn queue(&self, name: &str) -> Option<Arc<QueueView>> {
        if let Some(view) = self.shared.policies.views.get(name) {
            return Some(view);
        }
        let name = name.to_owned();
        self.shared.query(move |shard| Ok(shard.view_of(&name))).await.flatten()
    }

    /// Returns the sorted names of the queues for which `caller` has any permission.
    pub async fn queue_names(&self, caller: &Caller, mut wanted: QueueNames) -> Vec<Arc<str>> {
        let limit = if wanted.limit == 0 { usize::MAX } else { wanted.limit };
        let mut names = Vec::new();
        while names.len() < limit {
            let next = wanted.clone();
            let page = self
                .shared
                .query(move |shard| Ok(shard.queue_names(&next)))
                .await
                .unwrap_or_default();
            let Some(last) = page.last() else { break };
            wanted.after = last.to_string();
            names.extend(page.into_iter().filter(|name| caller.principal.knows(name)));
        }
        names.truncate(limit);
        names
    }
}
