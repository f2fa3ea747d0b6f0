//! The client handle: connects, sends requests and closes. `publish`, `consume`, `call`, `admin` and
//! `queue` add their own methods to it. It passes work to the connection task through `shared`.

pub(crate) mod users;

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use prost::Message as _;
use qwerq_proto::op::Operation;
use qwerq_proto::{ErrorCode, Opcode, op, wire};
use tokio::sync::oneshot;

use crate::client::users::Users;
use crate::codec::wire_time::YEAR;
use crate::connection;
use crate::error::Error;
use crate::hooks::HookList;
use crate::message::{Message, Published};
use crate::pending::batch::PublishQueue;
use crate::pending::window::Window;
use crate::settings::ClientBuilder;
use crate::shared::request::{Encoded, Reply, Request, undecodable};
use crate::shared::shutdown::{CONFIRM_LIMIT, Close};
use crate::shared::state::ConnectionState;
use crate::shared::{Command, Open, Shared, publishes};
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
    /// Whether the broker refuses this handle's harmful changes. See [`Client::accepting_harm`].
    pub(crate) refuses_harm: bool,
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
        Client { handle: self.handle.upgrade().unwrap_or_else(closed), refuses_harm: true }
    }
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
        let handle = Arc::new(Handle { shared, users: Users::default() });
        Ok(Client { handle, refuses_harm: true })
    }

    /// Returns the current connection state. A new client starts out connected.
    #[must_use]
    pub fn state(&self) -> ConnectionState {
        *self.shared().connection.borrow()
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
    /// another call has closed the client. Also fails with the error of a submitted message that
    /// neither its receipt nor a handler's attempt has reported.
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
        let close = Close { grace: grace.min(YEAR), reply: Some(reply) };
        match self.shared().command(Command::Close(close)) {
            Ok(()) => closed.await.unwrap_or(Ok(()))?,
            // The client is already closing or closed.
            Err(_) => self.shared().closed().await?,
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
        O::decode(self.exchange(Encoded::new(operation, request)).await?.payload)
            .map_err(|error| undecodable(O::REPLY, &error))
    }

    /// Sends a request and waits for the frame of its reply.
    pub(crate) async fn exchange(&self, request: Encoded) -> Result<Reply, Error> {
        let Encoded { opcode, reply: expected, payload, may_repeat } = request;
        self.shared().yield_without_runtime().await;
        self.check_frame(payload.len())?;
        let (reply, answer) = oneshot::channel();
        let id = self.shared().next_request();
        self.shared().command(Command::Request(Request {
            id,
            opcode,
            payload,
            may_repeat,
            refused: 0,
            encoded_at: tokio::time::Instant::now(),
            reply,
        }))?;
        let mut waiting = CancelOnDrop { shared: self.shared(), id: Some(id), answer };
        let answered = (&mut waiting.answer).await;
        waiting.id = None;
        answered.unwrap_or(Err(Error::Closed))?.expect(expected)
    }

    pub(crate) async fn subscribe(&self, open: Open) -> Result<wire::ConsumeAck, Error> {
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
            publishes::resolve_all(
                self.shared(),
                &unwanted,
                &Error::Disconnected { maybe_stored: false },
            );
        }
        !never_sent
    }

    /// Validates the options and the frame size. The broker enforces the queue's own size limit.
    pub(crate) fn check(&self, message: &Message) -> Result<(), Error> {
        message.options.check()?;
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

impl ClientBuilder {
    /// Connects to the broker and performs the handshake.
    ///
    /// Tries the addresses in random order and follows redirects to the leader. Each address is
    /// tried once unless [`ClientBuilder::wait`] is set. While a cluster has no leader, it retries
    /// for 10 s.
    ///
    /// # Errors
    /// Fails with [`Error::Connect`] if no broker or leader is reachable, [`Error::Refused`] if the
    /// token is rejected, or [`Error::Protocol`] if client and broker share no protocol version.
    pub async fn connect(self) -> Result<Client, Error> {
        Client::connect_with(self).await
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
