//! A queue's outbox in PostgreSQL: the program inserts a row in its transaction, and
//! `qwer-q outbox relay` sends it after the commit.
//!
//! This module is independent of the broker and of database drivers. `outbox_row` encodes the rows.

use std::fmt;
use std::marker::PhantomData;

use crate::contract::{Contract, ContractInfo};
use crate::error::Error;
use crate::id::MessageId;
use crate::message::{Message, PublishOptions};
use crate::outbox_row;
use crate::publish_all::{Outgoing, with_options};
use crate::subset::require_whole;
use crate::value_rules::payload_check;

const INSERT: &str = "insert into qwerq_outbox (queue, message_id, payload, contract, options) select m ->> 'queue', coalesce(cast(m ->> 'id' as uuid), gen_random_uuid()), decode(m ->> 'payload', 'base64'), decode(m ->> 'contract', 'hex'), m -> 'options' from json_array_elements(cast(cast($1 as text) as json)) with ordinality as messages (m, n) order by n";

/// The outbox of the queue of contract `C`. Generated code has one for each queue:
/// `queues::outbox().orders()`.
///
/// It builds an SQL statement for you to execute in your transaction. It never sees the connection,
/// so it cannot detect if you run the statement on a pool by mistake.
///
/// ```text
/// let row = queues::outbox().orders().row(&order)?;
/// transaction.execute(row.statement(), &[&row.parameter()]).await?;                 // tokio-postgres
/// sqlx::query(row.statement()).bind(row.parameter()).execute(&mut *transaction).await?;
/// ```
pub struct QueueOutbox<C>(PhantomData<fn() -> C>);

/// A statement that inserts messages into the outbox, and its one parameter.
#[derive(Debug, Clone)]
#[must_use = "nothing is published until the statement is executed in a transaction"]
pub struct OutboxInsert {
    statement: &'static str,
    parameter: String,
    ids: Vec<MessageId>,
}

impl<C: Contract> QueueOutbox<C> {
    /// Creates the outbox for a generated contract or a `#[qwerq::queue]` struct.
    #[must_use]
    pub const fn new() -> QueueOutbox<C> {
        QueueOutbox(PhantomData)
    }

    /// Checks a message, and returns the statement that inserts it.
    ///
    /// # Errors
    /// Fails with [`Error::Refused`] if the message violates its [value rules](crate::ValueRules)
    /// or a limit that every broker enforces.
    pub fn row(&self, message: &C::Message) -> Result<OutboxInsert, Error> {
        self.row_with(message, PublishOptions::new())
    }

    /// Like [`QueueOutbox::row`], with headers, keys or delays. Delays and TTLs start when the
    /// relay publishes the message.
    ///
    /// # Errors
    /// See [`QueueOutbox::row`]. It also refuses an attachment and parts.
    pub fn row_with(
        &self,
        message: &C::Message,
        options: PublishOptions,
    ) -> Result<OutboxInsert, Error> {
        self.rows([Outgoing { message, options }], &PublishOptions::new())
    }

    /// Builds one statement that inserts several messages. Items and options are those of
    /// [`Queue::publish_all_with`](crate::Queue::publish_all_with).
    ///
    /// # Errors
    /// Returns the error of the first invalid message; see [`QueueOutbox::row_with`].
    pub fn rows<'m, I>(&self, messages: I, options: &PublishOptions) -> Result<OutboxInsert, Error>
    where
        I: IntoIterator<Item: Into<Outgoing<'m, C::Message>>>,
    {
        outbox_row::check_storable(options)?;
        let mut encoded = Vec::new();
        for item in messages {
            let Outgoing { message, options: own } = item.into();
            require_whole(C::OMITTED_FROM_MESSAGE(message))?;
            let payload = prost::Message::encode_to_vec(message);
            payload_check::<C>().map_or(Ok(()), |check| check(&payload))?;
            encoded.push(Message::new(payload).with(own));
        }
        let encoded = with_options(encoded, options).map_err(|results| {
            results
                .into_iter()
                .find_map(Result::err)
                .expect("a batch is refused because of a message")
        })?;
        let contract = ContractInfo::of::<C>();
        let ids: Vec<MessageId> = encoded
            .iter()
            .map(|message| message.options.id.unwrap_or_else(|| MessageId(rand::random())))
            .collect();
        let rows =
            encoded.iter().zip(&ids).map(|(message, id)| outbox_row::row(&contract, *id, message));
        let parameter = format!("[{}]", rows.collect::<Result<Vec<_>, _>>()?.join(","));
        Ok(OutboxInsert { statement: INSERT, parameter, ids })
    }
}

impl OutboxInsert {
    /// Returns the SQL statement, which is the same for all messages.
    #[must_use]
    pub fn statement(&self) -> &'static str {
        self.statement
    }

    /// Returns the text to bind to the statement's `$1` parameter.
    #[must_use]
    pub fn parameter(&self) -> &str {
        &self.parameter
    }

    /// Returns the ids that the messages will have, in input order.
    #[must_use]
    pub fn ids(&self) -> &[MessageId] {
        &self.ids
    }
}

impl<C: Contract> Default for QueueOutbox<C> {
    fn default() -> QueueOutbox<C> {
        QueueOutbox::new()
    }
}

impl<C> Clone for QueueOutbox<C> {
    fn clone(&self) -> QueueOutbox<C> {
        *self
    }
}

impl<C> Copy for QueueOutbox<C> {}

impl<C: Contract> fmt::Debug for QueueOutbox<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("QueueOutbox").field(&C::QUEUE).finish()
    }
}
