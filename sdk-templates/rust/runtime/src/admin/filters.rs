//! Filters: CEL expressions over the fields of a payload, such as `customer.country == "DE"`. The
//! broker checks and evaluates them.
//!
//! `dead_letters.rs` has the filter of dead letters.

use std::sync::Arc;

use qwerq_proto::{ErrorCode, op, wire};

use crate::admin::controls::Target;
use crate::client::Client;
use crate::codec::delivery_decoder::Fetched;
use crate::consume::subscription::Subscription;
use crate::consume_options::{ConsumeOptions, StartAt};
use crate::contract::declared::Declared;
use crate::error::Error;
use crate::lease::delivery::Peeked;
use crate::shared::buffer::SubscriptionBuffer;
use crate::shared::request::Encoded;

pub use qwerq_proto::wire::Searched;

/// One step of a search. See [`Client::search`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SearchStep {
    /// The matching messages, oldest first. May be empty even if more steps follow; check
    /// `next_seq`.
    pub messages: Vec<Peeked>,
    /// Where the next step begins. `None` if the search has reached the end of the queue.
    pub next_seq: Option<u64>,
    /// How many messages this step has read, and how many of them it could not evaluate.
    pub searched: Searched,
}

/// On the wire an empty expression is no filter, and would choose all messages.
pub(crate) fn checked(expression: &str) -> Result<String, Error> {
    match expression {
        "" => Err(Error::local(
            ErrorCode::InvalidExpression,
            "the filter is empty; write an expression such as `total_cents > 100`",
        )),
        _ => Ok(expression.to_owned()),
    }
}

impl Client {
    /// Looks for up to `max` stored messages that match an expression, from `from_seq` on, without
    /// leasing them. The broker reads a bounded number of messages, so call this again with
    /// [`SearchStep::next_seq`].
    ///
    /// # Errors
    /// Fails with `invalid-expression`, `contract-required` or `queue-not-found`; see [`Error`].
    pub async fn search(
        &self,
        queue: &str,
        expression: &str,
        from_seq: u64,
        max: u32,
    ) -> Result<SearchStep, Error> {
        let request = wire::Peek {
            queue: queue.to_owned(),
            from_seq,
            max,
            start_at: None,
            filter: checked(expression)?,
            with_copies: false,
        };
        let reply = self.exchange(Encoded::new(op::Peek, &request)).await?;
        let Fetched { arrivals, next_seq, searched } = Fetched::decode(&reply.payload)?;
        Ok(SearchStep {
            messages: arrivals.into_iter().map(Peeked::new).collect(),
            next_seq,
            searched: searched.unwrap_or_default(),
        })
    }

    /// Follows the [tail](ConsumeOptions::tail), and gets only the messages that match an
    /// expression.
    ///
    /// # Errors
    /// See [`Client::search`].
    pub async fn tail_where(
        &self,
        queue: &str,
        expression: &str,
        options: ConsumeOptions,
    ) -> Result<Subscription, Error> {
        let mut buffer = SubscriptionBuffer::new(self.next_subscription(), queue.into());
        buffer.filter = checked(expression)?;
        let declared = Declared::default();
        Subscription::open(self, Arc::new(buffer), options.tail(), declared, false).await
    }

    /// Creates a consumer group that receives only the messages matching a CEL expression. The
    /// broker settles all others for it. `options` override the queue's, as in
    /// [`Client::create_group_with`].
    ///
    /// # Errors
    /// Fails with `group-exists`, [`harmful-change`](Client::accepting_harm), or any error of
    /// [`Client::search`].
    pub async fn create_group_where(
        &self,
        queue: &str,
        group: &str,
        expression: &str,
        start_at: StartAt,
        options: wire::QueueOptions,
    ) -> Result<wire::Controlled, Error> {
        let changes = wire::OptionChanges {
            set: Some(options),
            inherit: Vec::new(),
            filter: Some(checked(expression)?),
        };
        self.update_target(&Target::queue(queue).group(group), changes, Some(start_at)).await
    }

    /// Sets or removes a consumer group's filter. The change also applies to waiting messages, and
    /// those that no longer match any group are dead-lettered.
    ///
    /// # Errors
    /// Fails with `group-not-found`, [`harmful-change`](Client::accepting_harm), or any error of
    /// [`Client::search`].
    pub async fn set_group_filter(
        &self,
        queue: &str,
        group: &str,
        expression: Option<&str>,
    ) -> Result<wire::Controlled, Error> {
        let filter = Some(expression.map(checked).transpose()?.unwrap_or_default());
        self.update_own_options(
            &Target::queue(queue).group(group),
            wire::OptionChanges { filter, ..wire::OptionChanges::default() },
        )
        .await
    }
}
