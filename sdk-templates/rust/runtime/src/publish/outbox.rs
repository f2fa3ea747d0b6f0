//! A queue's outbox in PostgreSQL: the program inserts a row in its transaction, and
//! `qwer-q outbox relay` sends it after the commit.
//!
//! This module is independent of the broker and of database drivers. `outbox_row` encodes the rows.

use std::fmt;
use std::marker::PhantomData;
use std::sync::LazyLock;

use qwerq_proto::ErrorCode;

use crate::contract::ContractInfo;
use crate::contract::any::AnyContract;
use crate::contract::subset::encode_whole;
use crate::error::Error;
use crate::id::MessageId;
use crate::message::{Message, PublishOptions};
use crate::publish::all::{Outgoing, at_index, with_options};
use crate::publish::outbox_row;

const INSERT: &str = "insert into qwerq_outbox (queue, message_id, payload, contract, options) select m ->> 'queue', coalesce(cast(m ->> 'id' as uuid), gen_random_uuid()), decode(m ->> 'payload', 'base64'), decode(m ->> 'contract', 'hex'), m -> 'options' from json_array_elements(cast(cast($1 as text) as json)) with ordinality as messages (m, n) order by n";

/// The insert for the schema in `QWERQ_DATABASE_SCHEMA`, if that is set.
static STATEMENT: LazyLock<String> = LazyLock::new(|| {
    let schema = std::env::var("QWERQ_DATABASE_SCHEMA").unwrap_or_default().replace('"', "\"\"");
    if schema.is_empty() {
        return INSERT.to_owned();
    }
    INSERT.replace("qwerq_outbox", &format!("\"{schema}\".qwerq_outbox"))
});

/// The number of inserts in this transaction that await their second attempt.
const DEFERRED: &str =
    "cast(coalesce(nullif(current_setting('qwerq.deferrals', true), ''), '0') as int)";

/// Inserts if an earlier statement has given the transaction an id, which is never so in autocommit
/// mode. Otherwise, or if it would overtake a deferred insert, it defers itself.
static FIRST_ATTEMPT: LazyLock<String> = LazyLock::new(|| {
    insert_if(&format!(
        "case when pg_current_xact_id_if_assigned() is not null and {DEFERRED} = 0 then true else \
         set_config('qwerq.deferrals', cast({DEFERRED} + 1 as text), true) is null end"
    ))
});

/// Inserts if a deferral is still recorded. In autocommit mode, it ends with its statement.
static SECOND_ATTEMPT: LazyLock<String> = LazyLock::new(|| {
    insert_if(&format!(
        "case when {DEFERRED} > 0 then set_config('qwerq.deferrals', cast({DEFERRED} - 1 as \
         text), true) is not null else pg_current_xact_id_if_assigned() is not null end"
    ))
});

fn insert_if(condition: &str) -> String {
    format!("{}where (select {condition}) order by n", STATEMENT.trim_end_matches("order by n"))
}

/// The outbox of the queue of contract `C`. Generated code has one for each queue:
/// `queues::outbox().orders()`.
///
/// It builds an SQL statement for you to execute in your transaction, which inserts nothing unless
/// a transaction is open. If the tables are not on the search path, set
/// `QWERQ_DATABASE_SCHEMA`.
///
/// ```text
/// let row = queues::outbox().orders().row(&order)?;
/// let mut insert = row.checked();
/// while let Some(sql) = insert.pending() {
///     // With sqlx: query(sql).bind(row.parameter()).execute(&mut *tx).await?.rows_affected()
///     insert.record(tx.execute(sql, &[&row.parameter()]).await?)?;
/// }
/// ```
pub struct QueueOutbox<C>(PhantomData<fn() -> C>);

/// A statement that inserts messages into the outbox, and its one parameter.
#[derive(Debug, Clone)]
#[must_use = "nothing is published until the statement is executed in a transaction"]
pub struct OutboxInsert {
    parameter: String,
    ids: Vec<MessageId>,
    queue: &'static str,
    messages: Vec<Message>,
}

/// An outbox insert that takes effect only within a transaction.
///
/// Its statement runs once, or twice if the transaction has not written anything yet.
// The caller drives the loop, because a future that holds a borrowing async closure is not `Send`.
#[derive(Debug)]
#[must_use = "nothing is published until the pending statement is executed"]
pub struct CheckedInsert {
    pending_rows: u64,
    is_retry: bool,
}

impl<C: AnyContract> QueueOutbox<C> {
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
    pub fn row(&self, message: &C::Body) -> Result<OutboxInsert, Error> {
        self.row_with(message, PublishOptions::new())
    }

    /// Like [`QueueOutbox::row`], with headers, keys or delays. Delays and TTLs start when the
    /// relay publishes the message.
    ///
    /// # Errors
    /// See [`QueueOutbox::row`]. It also refuses an attachment and parts.
    pub fn row_with(
        &self,
        message: &C::Body,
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
        I: IntoIterator<Item: Into<Outgoing<'m, C::Body>>>,
    {
        outbox_row::check_storable(options)?;
        let mut encoded = Vec::new();
        let messages: Vec<Outgoing<'m, C::Body>> = messages.into_iter().map(Into::into).collect();
        let count = messages.len();
        for (index, Outgoing { message, options: own }) in messages.into_iter().enumerate() {
            let locate = |error| at_index(error, index, count);
            let payload = encode_whole(message, C::OMITTED_FROM_BODY).map_err(locate)?;
            C::PAYLOAD_CHECK.map_or(Ok(()), |check| check(&payload)).map_err(locate)?;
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
        Ok(OutboxInsert { parameter, ids, queue: contract.queue, messages: encoded })
    }
}

impl OutboxInsert {
    /// Starts an insert that verifies its transaction and its row count. [`QueueOutbox`] has an
    /// example.
    pub fn checked(&self) -> CheckedInsert {
        CheckedInsert { pending_rows: self.ids.len() as u64, is_retry: false }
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

    /// Returns the queue and the message that the relay would publish for each row.
    pub(crate) fn messages(&self) -> impl Iterator<Item = (&'static str, Message)> {
        let with_ids = self.messages.iter().zip(&self.ids);
        with_ids.map(|(message, id)| (self.queue, message.clone().id(*id)))
    }
}

impl CheckedInsert {
    /// Returns the statement to execute with [`OutboxInsert::parameter`], or `None` once the
    /// messages are inserted. Pass its row count to [`CheckedInsert::record`].
    #[must_use]
    pub fn pending(&self) -> Option<&'static str> {
        let statement = if self.is_retry { &SECOND_ATTEMPT } else { &FIRST_ATTEMPT };
        (self.pending_rows > 0).then(|| statement.as_str())
    }

    /// Records how many rows the pending statement has inserted.
    ///
    /// # Errors
    /// Fails with `invalid-argument` if rows are missing, or if no transaction is open, in which
    /// case nothing was inserted.
    pub fn record(&mut self, inserted: u64) -> Result<(), Error> {
        let expected = self.pending_rows;
        if inserted == 0 && !self.is_retry {
            self.is_retry = true;
            return Ok(());
        }

        self.pending_rows = 0;
        let text = match inserted {
            _ if inserted >= expected => return Ok(()),
            0 => "the outbox got a pool or a connection without a transaction, which would commit \
                  the message by itself; run the statement in a transaction"
                .to_owned(),
            _ => format!(
                "the outbox inserted {inserted} of {expected} rows; roll back, and check the \
                 driver and the triggers of qwerq_outbox"
            ),
        };
        Err(Error::local(ErrorCode::InvalidArgument, text))
    }
}

impl<C: AnyContract> Default for QueueOutbox<C> {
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

impl<C: AnyContract> fmt::Debug for QueueOutbox<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("QueueOutbox").field(&C::CONTRACT.queue).finish()
    }
}
