//! The client handle. Its methods delegate to `publisher`, `subscription`, `admin` and `call`. The
//! connection is managed by `connection` and `session`.

pub(crate) mod builder;
pub(crate) mod identity;
pub(crate) mod shared;
pub(crate) mod shutdown;
pub(crate) mod users;

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use prost::Message as _;
use qwerq_proto::op::Operation;
use qwerq_proto::{ErrorCode, Opcode, op, wire};
use tokio::sync::oneshot;

use crate::call::service::Service;
use crate::call::{Call, ServeOptions};
use crate::client::builder::ClientBuilder;
use crate::client::shared::{AnyBuffer, Command, Open, Shared};
use crate::client::shutdown::{CONFIRM_LIMIT, Close};
use crate::client::users::Users;
use crate::codec::delivery_decoder::Fetched;
use crate::codec::wire_time::{YEAR, millis};
use crate::connection;
use crate::connection::feature::Needed;
use crate::connection::reconnect;
use crate::connection::request::{Encoded, Reply, Request, undecodable};
use crate::connection::state::ConnectionState;
use crate::consume::buffer::SubscriptionBuffer;
use crate::consume::delivery::{Delivery, LeaseId, Settlement};
use crate::consume::settlement::{LeaseAction, Note};
use crate::consume::subscription::{ConsumeOptions, PREFETCH_MAX, StartAt, Subscription};
use crate::contract::ContractInfo;
use crate::contract::any::{AnyCallContract, AnyContract};
use crate::error::Error;
use crate::hooks::HookList;
use crate::lease::{Keep, Taken};
use crate::publish::all::BatchError;
use crate::publish::batch::PublishQueue;
use crate::publish::flow_control::FlowOptions;
use crate::publish::message::{Message, Published};
use crate::publish::publisher::{Publisher, Receipt};
use crate::publish::window::Window;
use crate::queue::Queue;
use crate::sync::outcome::Outcome;

/// A connection to a broker. Cheap to clone; all clones share the connection and the publish
/// window.
///
/// Pending publishes and settlements are still sent after the last clone is dropped, counting those
/// in publishers and subscriptions. Call [`Client::close`] to wait for their confirmation.
///
/// The client lives on the runtime that connected it. When that runtime ends, as at the end of
/// `main`, the client waits up to 5 s until the broker has confirmed what was published and
/// settled, and logs a warning if it has not. After that the client is closed.
#[derive(Clone)]
pub struct Client {
    handle: Arc<Handle>,
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("settings", &self.shared().settings).finish_non_exhaustive()
    }
}

/// Ends the connection task when the last client is gone.
struct Handle {
    shared: Arc<Shared>,
    users: Users,
}

impl Drop for Handle {
    fn drop(&mut self) {
        // A client that was closed before has nothing left to close.
        let _ = self
            .shared
            .command(Command::Close(Close { grace: self.shared.settings.grace, reply: None }));
    }
}

/// A reference to a client that neither keeps it open nor counts as one of its handles.
pub(crate) struct WeakClient {
    handle: Weak<Handle>,
    shared: Arc<Shared>,
}

impl WeakClient {
    pub(crate) fn new(client: &Client) -> WeakClient {
        WeakClient { handle: Arc::downgrade(&client.handle), shared: Arc::clone(client.shared()) }
    }

    /// Returns the client. If its last handle was dropped, it is closed and its requests fail.
    pub(crate) fn upgrade(&self) -> Client {
        let closed =
            || Arc::new(Handle { shared: Arc::clone(&self.shared), users: Users::default() });
        Client { handle: self.handle.upgrade().unwrap_or_else(closed) }
    }
}

/// What a typed consumer declares about its contract, apart from the fingerprint.
#[derive(Debug, Clone, Default)]
pub(crate) struct Declared {
    reads: Option<&'static [&'static str]>,
    pub(crate) descriptors: bytes::Bytes,
}

impl Declared {
    pub(crate) fn of(contract: &ContractInfo) -> Declared {
        Declared { reads: contract.reads, descriptors: contract.descriptors_to_wire() }
    }

    pub(crate) fn reads_to_wire(&self) -> Option<wire::Reads> {
        self.reads.map(|fields| wire::Reads {
            fields: fields.iter().map(|field| (*field).to_owned()).collect(),
        })
    }
}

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
    /// Connects to the broker at `host:port` with default settings. For a cluster, list some of its
    /// nodes, as in `a:9876,b:9876,c:9876`, and the client finds the leader.
    ///
    /// ```no_run
    /// # async fn example() -> Result<(), qwerq::Error> {
    /// let client = qwerq::Client::connect("localhost:9876").await?;
    /// println!("connected to QWER-Q {}", client.broker_version());
    /// client.close().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`ClientBuilder::connect`].
    pub async fn connect(address: impl Into<String>) -> Result<Client, Error> {
        Client::builder(address).connect().await
    }

    /// Returns a builder for a client with custom settings. Finish it with
    /// [`ClientBuilder::connect`].
    #[must_use]
    pub fn builder(address: impl Into<String>) -> ClientBuilder {
        ClientBuilder::new(address.into())
    }

    pub(crate) async fn connect_with(settings: ClientBuilder) -> Result<Client, Error> {
        let shared = Arc::new(Shared::new(settings));
        connection::start(Arc::clone(&shared)).await?;
        Ok(Client { handle: Arc::new(Handle { shared, users: Users::default() }) })
    }

    /// Returns a publisher for one queue, which supports batching and pipelining.
    #[must_use]
    pub fn publisher(&self, queue: &str) -> Publisher {
        self.publisher_under(queue, None)
    }

    /// Returns a publisher whose payloads the broker validates against the contract version with
    /// this fingerprint.
    #[must_use]
    pub fn publisher_under(&self, queue: &str, contract: Option<[u8; 32]>) -> Publisher {
        Publisher::new(self.clone(), self.shared().publish_queue(queue, contract))
    }

    /// Returns a typed handle to the queue of contract `C`.
    #[must_use]
    pub fn queue<C: AnyContract>(&self) -> Queue<C::Body> {
        Queue::new::<C>(self)
    }

    /// Returns a typed handle for calling and serving the queue of contract `C`.
    #[must_use]
    pub fn service<C: AnyCallContract>(&self) -> Service<C::Body, C::ReplyBody> {
        Service::new::<C>(self)
    }

    /// Publishes one message and waits until it is durable. Concurrent publishes share frames.
    ///
    /// ```no_run
    /// # async fn example(client: qwerq::Client) -> Result<(), qwerq::Error> {
    /// let message = qwerq::Message::new("hello").idempotency_key("order-42");
    /// let published = client.publish("orders", message).await?;
    /// println!("stored as {}", published.id);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Publisher::publish`].
    pub async fn publish(&self, queue: &str, message: Message) -> Result<Published, Error> {
        self.publisher(queue).publish(message).await
    }

    /// Queues a message for sending without waiting for the broker's confirmation. See
    /// [`Publisher::submit`].
    ///
    /// # Errors
    /// See [`Publisher::submit`].
    pub async fn submit(&self, queue: &str, message: Message) -> Result<Receipt, Error> {
        self.publisher(queue).submit(message).await
    }

    /// Publishes a batch and fails if any message is refused. See [`Publisher::publish_all`].
    ///
    /// ```no_run
    /// # async fn example(client: qwerq::Client) -> Result<(), qwerq::Error> {
    /// let messages = ["first", "second"].map(qwerq::Message::new);
    /// client.publish_all("orders", messages).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Publisher::publish_all`].
    pub async fn publish_all(
        &self,
        queue: &str,
        messages: impl IntoIterator<Item = Message, IntoIter = impl Iterator<Item = Message>>,
    ) -> Result<Vec<Published>, BatchError> {
        self.publisher(queue).publish_all(messages).await
    }

    /// Publishes a batch and returns one result per message, in order. A refused message does not
    /// affect the others.
    pub async fn publish_batch(
        &self,
        queue: &str,
        messages: impl IntoIterator<Item = Message, IntoIter = impl Iterator<Item = Message>>,
    ) -> Vec<Result<Published, Error>> {
        self.publisher(queue).publish_batch(messages).await
    }

    /// Publishes a batch atomically: either all messages are stored or none are. See
    /// [`Publisher::publish_atomic`].
    ///
    /// # Errors
    /// See [`Publisher::publish_atomic`].
    pub async fn publish_atomic(
        &self,
        queue: &str,
        messages: impl IntoIterator<Item = Message>,
    ) -> Result<Vec<Published>, Error> {
        self.publisher(queue).publish_atomic(messages).await
    }

    /// Subscribes to a queue. Receive its messages with [`Subscription::next`].
    ///
    /// ```no_run
    /// # async fn example(client: qwerq::Client) -> Result<(), qwerq::Error> {
    /// let options = qwerq::ConsumeOptions::new().group("billing");
    /// let mut orders = client.consume("orders", options).await?;
    /// while let Some(delivery) = orders.next().await {
    ///     let delivery = delivery?;
    ///     if delivery.payload.is_empty() {
    ///         delivery.reject("empty order")?;
    ///     } else {
    ///         delivery.ack()?;
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Fails with [`Error::Refused`] (`queue-not-found`, `group-required`, `invalid-name`, ...),
    /// [`Error::Disconnected`], [`Error::Closed`].
    pub async fn consume(
        &self,
        queue: &str,
        options: ConsumeOptions,
    ) -> Result<Subscription, Error> {
        self.consume_reading(queue, options, Declared::default()).await
    }

    /// Like [`Client::consume`], for a typed consumer.
    pub(crate) async fn consume_reading(
        &self,
        queue: &str,
        options: ConsumeOptions,
        declared: Declared,
    ) -> Result<Subscription, Error> {
        let buffer: Arc<SubscriptionBuffer<Delivery>> =
            Arc::new(SubscriptionBuffer::new(self.next_subscription(), queue.into()));
        Subscription::open(self, buffer, options, declared, false).await
    }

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
        };
        let reply = self.exchange(Encoded::new(None, op::Fetch, &request)).await?;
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

    /// Shuts the client down gracefully.
    ///
    /// Subscriptions end, and prefetched messages are released without using up an attempt. The
    /// client waits up to [`ClientBuilder::grace`] for deliveries and calls that the program still
    /// holds. Publishes and calls keep working meanwhile. A received message that is still
    /// unsettled after that uses up an attempt.
    ///
    /// The connection closes once the broker has confirmed all publishes and settlements, or has
    /// not replied for 5 s. Later operations return [`Error::Closed`].
    ///
    /// # Errors
    /// Fails with [`Error::Disconnected`] when something was not confirmed, even if a signal or
    /// another call has closed the client. It also returns a failure that no receipt has reported;
    /// see [`Publisher::with_retry_keys`].
    pub async fn close(&self) -> Result<(), Error> {
        self.close_within(self.shared().settings.grace).await
    }

    /// Like [`Client::close`], with a custom grace period. Zero returns unsettled messages to the
    /// queue immediately. A second call during shutdown can only shorten the period.
    ///
    /// # Errors
    /// See [`Client::close`].
    pub async fn close_within(&self, grace: Duration) -> Result<(), Error> {
        let (reply, closed) = oneshot::channel();
        if self
            .shared()
            .command(Command::Close(Close { grace: grace.min(YEAR), reply: Some(reply) }))
            .is_err()
        {
            // The client is already closing or closed.
            self.shared().closed().await?;
        } else {
            closed.await.unwrap_or(Ok(()))?;
        }
        self.shared().unreported.check()
    }

    pub(crate) fn users(&self) -> &Users {
        &self.handle.users
    }

    /// Ends all subscriptions and responders. Messages that the program has taken keep their
    /// leases.
    pub(crate) fn end_consumers(&self) {
        let numbers = self.users().consumers().clone();
        for number in numbers {
            self.unsubscribe_and_forget(number);
        }
    }

    /// Whether this is the only handle, apart from those inside subscriptions and responders.
    pub(crate) fn is_last(&self) -> bool {
        let consumers = self.users().consumers();
        Arc::strong_count(&self.handle) == 1 + consumers.len()
    }

    /// Waits until the broker has confirmed all settlements so far, and leaves the client open.
    pub(crate) async fn confirm_settlements(&self) -> Result<(), Error> {
        if self.state() == ConnectionState::Reconnecting {
            // The leases ended with the connection, which was already logged.
            return Ok(());
        }
        // An empty confirmed ack acts as a barrier for all earlier settlements.
        let nothing = wire::Settle { confirm: true, ..wire::Settle::default() };
        match tokio::time::timeout(CONFIRM_LIMIT, self.ask(op::Ack, &nothing)).await {
            // A token that may not settle has settled nothing.
            Ok(Ok(_) | Err(Error::Refused(_))) => Ok(()),
            Ok(Err(Error::Closed)) => self.shared().closed().await,
            Ok(Err(error)) => Err(error),
            Err(_) => Err(Error::Disconnected { maybe_stored: true }),
        }
    }

    /// Waits for this client's pending publishes to the queue, so that a request cannot overtake
    /// them.
    pub(crate) async fn after_earlier_publishes(&self, queue: &str) {
        // The order of the frames is not enough: a publish is sent again after `overloaded` and
        // after a lost connection.
        for mut batches in self.shared().unanswered_publishes(queue) {
            // No value ever comes, so this returns when the last batch is gone.
            let _ = batches.changed().await;
        }
    }

    /// Sends a request and waits for its reply.
    pub(crate) async fn ask<O: Operation>(
        &self,
        operation: O,
        request: &O::Request,
    ) -> Result<O::Reply, Error> {
        self.ask_needing(None, operation, request).await
    }

    /// Like `ask`, but sends the request only if the broker has the `needed` feature.
    pub(crate) async fn ask_needing<O: Operation>(
        &self,
        needed: Option<Needed>,
        operation: O,
        request: &O::Request,
    ) -> Result<O::Reply, Error> {
        O::decode(self.exchange(Encoded::new(needed, operation, request)).await?.payload)
            .map_err(|error| undecodable(O::REPLY, &error))
    }

    /// Sends a request and waits for the frame of its reply.
    pub(crate) async fn exchange(&self, request: Encoded) -> Result<Reply, Error> {
        let Encoded { opcode, reply: expected, payload, may_repeat, needed } = request;
        self.shared().yield_without_runtime().await;
        self.check_frame(payload.len())?;
        let (reply, answer) = oneshot::channel();
        let id = self.shared().next_request();
        self.shared().command(Command::Request(Request {
            id,
            opcode,
            payload,
            may_repeat,
            needed,
            refused: 0,
            encoded_at: tokio::time::Instant::now(),
            reply,
        }))?;
        let mut waiting = CancelOnDrop { shared: self.shared(), id: Some(id), answer };
        let answered = (&mut waiting.answer).await;
        waiting.id = None;
        answered.unwrap_or(Err(Error::Closed))?.expect(expected)
    }

    pub(crate) async fn open_consume(
        &self,
        buffer: Arc<SubscriptionBuffer<Delivery>>,
        options: ConsumeOptions,
        declared: Declared,
        adaptive: bool,
    ) -> Result<wire::ConsumeAck, Error> {
        self.subscribe(Open {
            buffer: AnyBuffer::Deliveries(buffer),
            options: Arc::new(options),
            declared,
            adaptive,
        })
        .await
    }

    pub(crate) async fn open_serve(
        &self,
        buffer: Arc<SubscriptionBuffer<Call>>,
        options: ServeOptions,
        declared: Declared,
    ) -> Result<wire::ConsumeAck, Error> {
        let options = ConsumeOptions {
            prefetch: options.concurrency.min(PREFETCH_MAX),
            concurrency: options.concurrency,
            contract: options.contract,
            ..ConsumeOptions::default()
        };
        self.subscribe(Open {
            buffer: AnyBuffer::Calls(buffer),
            options: Arc::new(options),
            declared,
            adaptive: false,
        })
        .await
    }

    async fn subscribe(&self, open: Open) -> Result<wire::ConsumeAck, Error> {
        self.shared().yield_without_runtime().await;
        self.shared().check_runtime()?;
        let (reply, opened) = oneshot::channel();
        self.shared().command(Command::Subscribe(open, reply))?;
        opened.await.unwrap_or(Err(Error::Closed))
    }

    pub(crate) async fn unsubscribe(&self, number: u32, keep_leases: bool) -> Result<(), Error> {
        let (reply, ended) = oneshot::channel();
        self.shared().command(Command::Unsubscribe { number, keep_leases, reply: Some(reply) })?;
        ended.await.unwrap_or(Err(Error::Closed))
    }

    pub(crate) fn unsubscribe_and_forget(&self, number: u32) {
        // A closed client has no subscriptions.
        let _ =
            self.shared().command(Command::Unsubscribe { number, keep_leases: true, reply: None });
    }

    pub(crate) fn credit(
        &self,
        number: u32,
        prefetch: u32,
        prefetch_bytes: u64,
    ) -> Result<(), Error> {
        let credit = wire::Credit { subscription: number, prefetch, prefetch_bytes };
        self.shared().post(Opcode::Credit, credit.encode_to_vec())
    }

    pub(crate) fn next_subscription(&self) -> u32 {
        self.shared().next_subscription()
    }

    /// Allocates an id for a batch of deliveries.
    pub(crate) fn next_batch(&self) -> u32 {
        self.shared().next_request()
    }

    pub(crate) fn window(&self) -> &Window {
        &self.shared().window
    }

    pub(crate) fn list(&self, needed: bool, publish_queue: &Arc<PublishQueue>) {
        if needed {
            self.shared().list(publish_queue);
        }
    }

    /// Withdraws abandoned publishes. Returns whether they may already have been sent.
    pub(crate) fn take_back(
        &self,
        publish_queue: &PublishQueue,
        outcome: &Arc<Outcome<Published>>,
    ) -> bool {
        let (unwanted, never_sent) = publish_queue.take_back(outcome);
        if let Some(unwanted) = unwanted {
            reconnect::resolve_all(
                self.shared(),
                &unwanted,
                &Error::Disconnected { maybe_stored: false },
            );
        }
        !never_sent
    }

    /// Validates the options and the frame size. The broker enforces the queue's own size limit.
    pub(crate) fn check(&self, message: &Message) -> Result<(), Error> {
        message.options.flow().map_or(Ok(()), FlowOptions::check)?;
        let headers: usize =
            message.options.headers.iter().map(|(name, value)| name.len() + value.len() + 8).sum();
        self.check_frame(message.payload.len() + headers)
    }

    pub(crate) fn check_frame(&self, bytes: usize) -> Result<(), Error> {
        self.shared().check_runtime()?;
        let room = self.frame_room();
        if bytes <= room {
            return Ok(());
        }
        let text = format!(
            "{bytes} bytes exceed the frame limit of {room} bytes; send a smaller message or batch"
        );
        Err(Error::local(ErrorCode::MessageTooLarge, text))
    }

    pub(crate) fn frame_room(&self) -> usize {
        self.shared().frame_room()
    }

    pub(crate) fn hooks(&self) -> &HookList {
        &self.shared().settings.hooks
    }

    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.handle.shared
    }
}

/// Cancels a request whose future is dropped, and releases any messages in its unread reply.
struct CancelOnDrop<'c> {
    shared: &'c Shared,
    id: Option<u32>,
    answer: oneshot::Receiver<Result<Reply, Error>>,
}

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        let Some(id) = self.id else { return };
        // If the reply arrives later, the session releases its messages.
        self.answer.close();
        // A closed client has no requests, and an answer that does not decode has no leases.
        let _ = match self.answer.try_recv() {
            Ok(Ok(reply)) if reply.opcode == Opcode::Fetched as u8 => {
                reply.leases.release_fetched(&reply.payload, tokio::time::Instant::now())
            }
            _ => self.shared.command(Command::Cancel(id)),
        };
    }
}
