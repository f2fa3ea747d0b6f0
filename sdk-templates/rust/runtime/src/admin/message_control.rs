//! Operator requests that inspect, retry, reject or drop individual messages.
//!
//! Inspecting a message does not lease it. A change is never sent twice, because a second retry
//! would end the attempt that the first one has started.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use qwerq_proto::{op, wire};

use crate::client::Client;
use crate::codec::delivery_decoder::Arrival;
use crate::error::Error;
use crate::id::MessageId;
use crate::lease::delivery::Peeked;

pub use qwerq_proto::wire::{FailedAttempt, MessageList, MessageState, MessageStates};

/// A stored message and its state in each consumer group.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct MessageInfo {
    /// The message.
    pub message: Peeked,
    /// The message's state and recent failed attempts in each requested group.
    pub states: Vec<MessageState>,
    /// The stack trace of the last failed attempt, by group.
    pub stacks: BTreeMap<String, String>,
}

fn named(queue: &str, group: &str, seq: Option<u64>) -> wire::MessageName {
    wire::MessageName {
        queue: queue.to_owned(),
        group: group.to_owned(),
        seq,
        ..wire::MessageName::default()
    }
}

fn retrying(queue: &str, group: &str) -> wire::RetryingMessages {
    wire::RetryingMessages { queue: queue.to_owned(), group: group.to_owned() }
}

impl Client {
    /// Returns a page of the messages that are in flight, or that wait for their next attempt.
    ///
    /// # Errors
    /// Fails with `queue-not-found`, `group-not-found` or `invalid-argument`; see [`Error`].
    pub async fn list_messages(&self, list: &MessageList) -> Result<MessageStates, Error> {
        self.ask(op::MessageList, list).await
    }

    /// Returns the message at a position, with its state in one group or in all groups.
    ///
    /// # Errors
    /// Fails with `message-not-found`, or any error of [`Client::list_messages`].
    pub async fn message(
        &self,
        queue: &str,
        group: Option<&str>,
        seq: u64,
    ) -> Result<MessageInfo, Error> {
        self.find_message(named(queue, group.unwrap_or_default(), Some(seq))).await
    }

    /// Like [`Client::message`], but finds the first message with this id that the group has not
    /// settled. This is slower, because the broker must search for it.
    ///
    /// # Errors
    /// See [`Client::message`].
    pub async fn message_by_id(
        &self,
        queue: &str,
        group: Option<&str>,
        id: MessageId,
    ) -> Result<MessageInfo, Error> {
        let id = Bytes::copy_from_slice(id.as_bytes());
        self.find_message(wire::MessageName { id, ..named(queue, group.unwrap_or_default(), None) })
            .await
    }

    async fn find_message(&self, mut name: wire::MessageName) -> Result<MessageInfo, Error> {
        loop {
            match self.ask(op::MessageGet, &name).await? {
                wire::MessageInfo { message: Some(message), states, stacks, .. } => {
                    let encoded = Bytes::from(message.encode_to_vec());
                    return Ok(MessageInfo {
                        message: Peeked::new(Arrival::decode(&encoded, &encoded)?),
                        states,
                        stacks: stacks.into_iter().collect(),
                    });
                }
                wire::MessageInfo { next_seq: Some(next), .. } if next > name.from_seq => {
                    name.from_seq = next
                }
                _ => {
                    return Err(Error::protocol(format_args!(
                        "MESSAGE_INFO has no message, and no later position to search at"
                    )));
                }
            }
        }
    }

    /// Retries a message immediately. A running attempt ends and is counted, and its lease becomes
    /// stale. The message stays first in line for its ordering key. `group` may be empty if the
    /// queue has only one group.
    ///
    /// # Errors
    /// Fails with `wrong-message-state` if the group has settled the message or has not tried it,
    /// `group-required`, or any error of [`Client::message`]. After [`Error::Disconnected`] the
    /// change may or may not have been applied; [`Client::message`] shows which.
    pub async fn retry_message(&self, queue: &str, group: &str, seq: u64) -> Result<(), Error> {
        self.ask(op::MessageRetry, &named(queue, group, Some(seq))).await.map(drop)
    }

    /// Counts the failed messages that will be retried by their last error, in one group or in all
    /// groups.
    ///
    /// # Errors
    /// See [`Client::list_messages`].
    pub async fn retrying_by_error(
        &self,
        queue: &str,
        group: Option<&str>,
    ) -> Result<wire::RetryingKinds, Error> {
        self.ask(op::RetryingByError, &retrying(queue, group.unwrap_or_default())).await
    }

    /// Ends the backoff of all failed messages of a group, and returns their number. Snoozed
    /// messages and running attempts are not affected. `group` may be empty if the queue has only
    /// one group.
    ///
    /// # Errors
    /// Fails with `group-required`, or any error of [`Client::list_messages`]. After
    /// [`Error::Disconnected`], only some messages may have been retried.
    pub async fn retry_all_messages(&self, queue: &str, group: &str) -> Result<u64, Error> {
        Ok(self.ask(op::MessagesRetry, &retrying(queue, group)).await?.retried)
    }

    /// Makes the delayed message with this id due now, for all groups.
    ///
    /// # Errors
    /// Fails with `message-not-found` if there is no such delayed message, `wrong-message-state` if
    /// it waits for parts, or any error of [`Client::list_messages`].
    pub async fn run_delayed(&self, queue: &str, id: MessageId) -> Result<(), Error> {
        let name = wire::CancelDelayed {
            queue: queue.to_owned(),
            delay_key: String::new(),
            id: Bytes::copy_from_slice(id.as_bytes()),
        };
        self.ask(op::DelayedRun, &name).await.map(drop)
    }

    /// Makes a message a dead letter of one group, whatever the queue's `on_failure` is. `reason`
    /// becomes its error, and may be empty.
    ///
    /// # Errors
    /// Same as [`Client::retry_message`], but the message need not have been tried. It must not be
    /// a dead letter.
    pub async fn reject_message(
        &self,
        queue: &str,
        group: &str,
        seq: u64,
        reason: &str,
    ) -> Result<(), Error> {
        self.ask(
            op::MessageReject,
            &wire::MessageName { reason: reason.to_owned(), ..named(queue, group, Some(seq)) },
        )
        .await
        .map(drop)
    }

    /// Settles a message for one group without handling it.
    ///
    /// # Errors
    /// Same as [`Client::retry_message`], but the message need not have been tried.
    pub async fn drop_message(&self, queue: &str, group: &str, seq: u64) -> Result<(), Error> {
        self.ask(op::MessageDrop, &named(queue, group, Some(seq))).await.map(drop)
    }
}
