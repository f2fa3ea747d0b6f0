//! Pulls messages without a subscription, and settles leases by id.

use std::sync::Arc;
use std::time::Duration;

use qwerq_proto::{op, wire};

use crate::client::Client;
use crate::codec::delivery_decoder::Fetched;
use crate::codec::wire_time::millis;
use crate::consume_options::StartAt;
use crate::contract::declared::Declared;
use crate::error::Error;
use crate::id::LeaseId;
use crate::lease::delivery::Delivery;
use crate::lease::settlement::{LeaseAction, Note, Settlement};
use crate::lease::{Keep, Taken};
use crate::shared::Command;
use crate::shared::request::Encoded;
use crate::sync::outcome::Outcome;

/// Options for [`Client::fetch`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FetchOptions {
    /// The consumer group. Defaults to `default` if empty.
    pub group: String,
    /// The maximum number of messages to fetch. Defaults to 1 if 0.
    pub max: u32,
    /// How long to wait for the first message. Defaults to zero, which returns immediately.
    pub wait: Duration,
    /// How long a lease lasts between renewals. Defaults to the queue's visibility timeout.
    pub visibility_timeout: Option<Duration>,
    /// Whether the leases outlive this connection. Detached leases are not renewed. They last until
    /// they expire or are settled with [`Client::settle_leases`]. Defaults to `false`.
    pub detached: bool,
    /// The start position if the group is new. Defaults to the oldest message.
    pub start_at: Option<StartAt>,
    /// The fingerprint of the contract that the consumer was generated from.
    pub contract: Option<[u8; 32]>,
}

impl Client {
    /// Pulls up to `max` messages, waiting up to `wait` for the first one. Messages that arrive
    /// after the future is dropped are released.
    ///
    /// If the client closes before the batch is settled, only its oldest unsettled message uses up
    /// an attempt.
    ///
    /// ```no_run
    /// # async fn example(client: qwerq::Client) -> Result<(), qwerq::Error> {
    /// let options = qwerq::FetchOptions { max: 10, ..Default::default() };
    /// for delivery in client.fetch("orders", options).await? {
    ///     println!("{:?}", delivery.payload);
    ///     delivery.ack()?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Fails with [`Error::Refused`] (`queue-not-found`, `group-required`, ...),
    /// [`Error::Disconnected`], [`Error::Closed`].
    pub async fn fetch(&self, queue: &str, options: FetchOptions) -> Result<Vec<Delivery>, Error> {
        self.fetch_reading(queue, options, Declared::default()).await
    }

    /// Like [`Client::fetch`], for a typed consumer.
    pub(crate) async fn fetch_reading(
        &self,
        queue: &str,
        options: FetchOptions,
        declared: Declared,
    ) -> Result<Vec<Delivery>, Error> {
        let request = wire::Fetch {
            queue: queue.to_owned(),
            group: options.group,
            max: options.max.max(1),
            wait_ms: millis(options.wait),
            visibility_timeout_ms: options.visibility_timeout.map(millis).unwrap_or_default(),
            detached: options.detached,
            start_at: options.start_at.map(StartAt::into_wire),
            contract: options.contract.map_or_else(bytes::Bytes::new, |contract| {
                bytes::Bytes::copy_from_slice(&contract)
            }),
            reads: declared.reads_to_wire(),
            descriptors: declared.descriptors,
            claims: true,
        };
        let reply = self.exchange(Encoded::new(op::Fetch, &request)).await?;
        let arrivals = Fetched::decode(&reply.payload)?.arrivals;
        self.shared().log.deliveries(queue, &arrivals);
        let keep = if options.detached { Keep::Detached } else { Keep::Renewed };
        let mut deliveries = reply.leases.deliveries(
            &queue.into(),
            arrivals,
            None,
            keep,
            tokio::time::Instant::now(),
        );
        let taken = Taken::Together(self.next_batch());
        deliveries.retain_mut(|delivery| delivery.take(taken));
        Ok(deliveries)
    }

    /// Settles leases by id, such as detached ones, and waits until that is durable. Returns one
    /// result per lease.
    ///
    /// # Errors
    /// Fails with [`Error::Closed`]. Individual results can be `stale-lease` or
    /// [`Error::Disconnected`].
    pub async fn settle_leases(
        &self,
        settlement: Settlement,
        leases: &[LeaseId],
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let outcome = Arc::new(Outcome::new());
        let note = Note {
            action: LeaseAction::Settle(settlement),
            leases: leases.to_vec(),
            outcome: Some(Arc::clone(&outcome)),
        };
        self.shared().command(Command::Settle(note))?;
        let mut places = 0..u32::try_from(leases.len())
            .map_err(|_| Error::protocol("too many leases in one request"))?;
        let mut results = Vec::with_capacity(leases.len());
        std::future::poll_fn(|cx| outcome.poll_range(&mut places, &mut results, cx)).await;
        Ok(results)
    }
}
