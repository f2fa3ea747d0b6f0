//! The client: a cheap handle to one connection that comes back by itself. Every call here is one
//! hop to `publisher`, `subscription`, `admin` or `call`; the connection itself lives in
//! `connection` and `session`.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use qwerq_proto::op::Operation;
use qwerq_proto::{ErrorCode, Opcode, op, wire};
use tokio::sync::oneshot;

use crate::builder::ClientBuilder;
use crate::call::{Call, ServeOptions};
use crate::client_users::Users;
use crate::connection;
use crate::connection_state::ConnectionState;
use crate::contract::{CallContract, Contract};
use crate::delivery::{Delivery, LeaseId, Settlement};
use crate::delivery_decoder::Fetched;
use crate::error::Error;
use crate::feature::Needed;
use crate::flow_control::FlowOptions;
use crate::hooks::HookList;
use crate::lease::{Keep, Taken};
use crate::message::{Message, Published};
use crate::outcome::Outcome;
use crate::publish_all::BatchError;
use crate::publish_batch::PublishQueue;
use crate::publish_window::Window;
use crate::publisher::{Publisher, Receipt};
use crate::queue::Queue;
use crate::reconnect;
use crate::request::{Encoded, Reply, Request, undecodable};
use crate::retry_key::RetryKeys;
use crate::service::Service;
use crate::settlement::{Note, Say};
use crate::shared::{AnyBuffer, Command, Open, Shared};
use crate::shutdown::{CONFIRM_LIMIT, Close};
use crate::subscription::{ConsumeOptions, PREFETCH_MAX, StartAt, Subscription};
use crate::subscription_buffer::SubscriptionBuffer;
use crate::wire_time::{YEAR, millis};

/// A connection to a broker. Cheap to clone; all clones share the connection and the publish
/// window.
///
/// When the last clone (publishers and subscriptions included) is dropped, what was published and
/// settled still goes out; use [`Client::close`] to know that it has.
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

/// The fields that a consumer reads; `None`: all. See [`Contract::READS`].
pub(crate) type Reads = Option<&'static [&'static str]>;

pub(crate) fn reads_to_wire(reads: Reads) -> Option<wire::Reads> {
    reads.map(|fields| wire::Reads {
        fields: fields.iter().map(|field| (*field).to_owned()).collect(),
    })
}

/// How to pull messages. See [`Client::fetch`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FetchOptions {
    /// The consumer group. Empty: `default`.
    pub group: String,
    /// Messages at most. 0: 1.
    pub max: u32,
    /// How long to wait for the first one.
    pub wait: Duration,
    /// How long a lease lasts between renewals. `None`: as the queue says.
    pub visibility_timeout: Option<Duration>,
    /// The leases outlive this connection and are not renewed: they end by timeout, or by whoever
    /// presents the lease id.
    pub detached: bool,
    /// Where a new group begins.
    pub start_at: Option<StartAt>,
    /// The fingerprint of the contract that the consumer was generated from.
    pub contract: Option<[u8; 32]>,
}

impl Client {
    /// Connects to the broker at `host:port`, or to the leader of a cluster by some of its nodes,
    /// `a:9876,b:9876,c:9876`.
    ///
    /// # Errors
    /// See [`ClientBuilder::connect`].
    pub async fn connect(address: impl Into<String>) -> Result<Client, Error> {
        Client::builder(address).connect().await
    }

    /// Settings first, then [`ClientBuilder::connect`].
    #[must_use]
    pub fn builder(address: impl Into<String>) -> ClientBuilder {
        ClientBuilder::new(address.into())
    }

    pub(crate) async fn connect_with(settings: ClientBuilder) -> Result<Client, Error> {
        let shared = Arc::new(Shared::new(settings));
        connection::start(Arc::clone(&shared)).await?;
        Ok(Client { handle: Arc::new(Handle { shared, users: Users::default() }) })
    }

    /// A handle for publishing to one queue: batches, pipelining.
    #[must_use]
    pub fn publisher(&self, queue: &str) -> Publisher {
        self.publisher_under(queue, None)
    }

    /// A publisher that declares a contract by its fingerprint, so that the broker judges payloads
    /// by that version.
    #[must_use]
    pub fn publisher_under(&self, queue: &str, contract: Option<[u8; 32]>) -> Publisher {
        Publisher::new(self.clone(), self.shared().publish_queue(queue, contract))
    }

    /// A typed handle to the queue of contract `C`.
    #[must_use]
    pub fn queue<C: Contract>(&self) -> Queue<C::Message> {
        Queue::new::<C>(self)
    }

    /// A typed handle for calling and serving the queue of contract `C`.
    #[must_use]
    pub fn service<C: CallContract>(&self) -> Service<C::Message, C::Reply> {
        Service::new::<C>(self)
    }

    /// Publishes one message and waits until it is durable. Concurrent publishes share frames.
    ///
    /// # Errors
    /// See [`Publisher::publish`].
    pub async fn publish(&self, queue: &str, message: Message) -> Result<Published, Error> {
        self.publisher(queue).publish(message).await
    }

    /// Hands one message in without waiting for its result. See [`Publisher::submit`].
    ///
    /// # Errors
    /// See [`Publisher::submit`].
    pub async fn submit(&self, queue: &str, message: Message) -> Result<Receipt, Error> {
        self.publisher(queue).submit(message).await
    }

    /// Publishes many and fails when one of them is refused. See [`Publisher::publish_all`].
    ///
    /// # Errors
    /// See [`Publisher::publish_all`].
    pub async fn publish_all(
        &self,
        queue: &str,
        messages: impl IntoIterator<Item = Message>,
    ) -> Result<Vec<Published>, BatchError> {
        self.publisher(queue).publish_all(messages).await
    }

    /// Publishes many; one result each, in their order. One bad message does not fail its
    /// neighbours.
    pub async fn publish_batch(
        &self,
        queue: &str,
        messages: impl IntoIterator<Item = Message>,
    ) -> Vec<Result<Published, Error>> {
        self.publisher(queue).publish_batch(messages).await
    }

    /// Publishes all or none. See [`Publisher::publish_atomic`].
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

    /// Opens a subscription.
    ///
    /// # Errors
    /// [`Error::Refused`] (`queue-not-found`, `group-required`, `invalid-name`, ...),
    /// [`Error::Disconnected`], [`Error::Closed`].
    pub async fn consume(
        &self,
        queue: &str,
        options: ConsumeOptions,
    ) -> Result<Subscription, Error> {
        self.consume_reading(queue, options, None).await
    }

    /// The same for a consumer that reads some fields only.
    pub(crate) async fn consume_reading(
        &self,
        queue: &str,
        options: ConsumeOptions,
        reads: Reads,
    ) -> Result<Subscription, Error> {
        let buffer: Arc<SubscriptionBuffer<Delivery>> =
            Arc::new(SubscriptionBuffer::new(self.next_subscription(), queue.into()));
        Subscription::open(self, buffer, options, reads, false).await
    }

    /// Pulls up to `max` messages, waiting up to `wait` for the first one. What arrives after the
    /// future was dropped goes back.
    ///
    /// The program works on the oldest of them: when the client closes, only that one of the
    /// unsettled ones costs an attempt.
    ///
    /// # Errors
    /// [`Error::Refused`] (`queue-not-found`, `group-required`, ...), [`Error::Disconnected`],
    /// [`Error::Closed`].
    pub async fn fetch(&self, queue: &str, options: FetchOptions) -> Result<Vec<Delivery>, Error> {
        self.fetch_reading(queue, options, None).await
    }

    /// The same for a consumer that reads some fields only.
    pub(crate) async fn fetch_reading(
        &self,
        queue: &str,
        options: FetchOptions,
        reads: Reads,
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
            reads: reads_to_wire(reads),
        };
        let reply = self.exchange(Encoded::new(None, op::Fetch, &request)).await?;
        let arrivals = Fetched::decode(&reply.payload)?.arrivals;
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

    /// Settles leases by their ids, such as detached ones, and waits until that is durable; one
    /// result each.
    ///
    /// # Errors
    /// [`Error::Closed`]; the results say `stale-lease` or [`Error::Disconnected`].
    pub async fn settle_leases(
        &self,
        settlement: Settlement,
        leases: &[LeaseId],
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let outcome = Arc::new(Outcome::new());
        let note = Note {
            say: Say::Settle(settlement),
            leases: leases.to_vec(),
            outcome: Some(Arc::clone(&outcome)),
        };
        self.shared().command(Command::Settle(note))?;
        let mut places =
            0..u32::try_from(leases.len()).map_err(|_| Error::protocol("more than 4 G leases"))?;
        let mut results = Vec::with_capacity(leases.len());
        std::future::poll_fn(|cx| outcome.poll_range(&mut places, &mut results, cx)).await;
        Ok(results)
    }

    /// Closes the client in good order. Subscriptions end, and messages that nobody has taken from
    /// them go back uncounted. Deliveries and calls that the program still holds are waited for, up
    /// to [`ClientBuilder::grace`]; meanwhile it may publish and call. Then it waits until the
    /// broker has confirmed all that was published and settled, and closes the connection; it gives
    /// up when the broker answers nothing for 5 s. A message that was taken and not settled by then
    /// costs an attempt. Whatever is asked of the client after it gives [`Error::Closed`].
    ///
    /// # Errors
    /// [`Error::Disconnected`] when something was not confirmed, also if a signal or another call
    /// has closed the client.
    pub async fn close(&self) -> Result<(), Error> {
        self.close_within(self.shared().settings.grace).await
    }

    /// As [`Client::close`], with another limit for what the program still holds; zero gives it
    /// back at once. While the client closes, a second call may only shorten the time.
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
            // Somebody else closes it, or has done so.
            return self.shared().closed().await;
        }
        closed.await.unwrap_or(Ok(()))
    }

    pub(crate) fn users(&self) -> &Users {
        &self.handle.users
    }

    /// Ends all subscriptions and responders. Messages that the program has taken keep their
    /// leases.
    pub(crate) fn end_consumers(&self) {
        let numbers = self.users().consumers().clone();
        numbers.into_iter().for_each(|number| self.unsubscribe_and_forget(number));
    }

    /// Whether this is the only handle, apart from those inside subscriptions and responders.
    pub(crate) fn is_last(&self) -> bool {
        let consumers = self.users().consumers();
        Arc::strong_count(&self.handle) == 1 + consumers.len()
    }

    /// Waits until the broker has confirmed all settlements so far, and leaves the client open.
    pub(crate) async fn confirm_settlements(&self) -> Result<(), Error> {
        if self.state() == ConnectionState::Reconnecting {
            // The leases have ended with the connection, and the log has said so.
            return Ok(());
        }
        // A confirmation of nothing confirms what was said before it.
        let nothing = wire::Settle { confirm: true, ..wire::Settle::default() };
        match tokio::time::timeout(CONFIRM_LIMIT, self.ask(op::Ack, &nothing)).await {
            // A token that may not settle has settled nothing.
            Ok(Ok(_) | Err(Error::Refused(_))) => Ok(()),
            Ok(Err(Error::Closed)) => self.shared().closed().await,
            Ok(Err(error)) => Err(error),
            Err(_) => Err(Error::Disconnected { maybe_stored: true }),
        }
    }

    /// Waits for the results of what this client has submitted to the queue, so that a request
    /// overtakes no publish.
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

    /// The same for a request whose fields need a feature. Only a broker with that feature gets it.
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
        reads: Reads,
        adaptive: bool,
    ) -> Result<wire::ConsumeAck, Error> {
        self.subscribe(Open {
            buffer: AnyBuffer::Deliveries(buffer),
            options: Arc::new(options),
            reads,
            adaptive,
        })
        .await
    }

    pub(crate) async fn open_serve(
        &self,
        buffer: Arc<SubscriptionBuffer<Call>>,
        options: ServeOptions,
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
            reads: None,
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

    /// A number for messages that the program takes together.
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

    /// Somebody gave up waiting for results of publishes to that queue. Says whether the messages
    /// may have been sent.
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

    /// Refuses wrong options, and what no frame of this connection can carry; the queue's own limit
    /// is the broker's to judge.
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
            "{bytes} bytes are more than the {room} bytes that one frame carries; send less at \
             once"
        );
        Err(Error::local(ErrorCode::MessageTooLarge, text))
    }

    pub(crate) fn frame_room(&self) -> usize {
        self.shared().frame_room()
    }

    pub(crate) fn hooks(&self) -> &HookList {
        &self.shared().settings.hooks
    }

    /// Keys for publishes without one, where they may have to be retried.
    pub(crate) fn retry_keys(&self) -> Option<&RetryKeys> {
        let shared = self.shared();
        shared.is_cluster().then_some(&shared.retry_keys)
    }

    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.handle.shared
    }
}

/// Cancels a request whose future is dropped, and gives back the messages of an answer that nobody
/// has looked at.
struct CancelOnDrop<'c> {
    shared: &'c Shared,
    id: Option<u32>,
    answer: oneshot::Receiver<Result<Reply, Error>>,
}

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        let Some(id) = self.id else { return };
        // From now on the session keeps the answer, and gives its messages back.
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
