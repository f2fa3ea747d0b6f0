//! Request and reply through a queue: `call` asks, `serve` answers. Nothing is stored; deadlines
//! end everything.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use qwerq_proto::{ErrorCode, FRAME_OVERHEAD_BYTES, Opcode, op, wire};
use tokio::time::Instant;

use crate::client::Client;
use crate::client_users::ConsumerHandle;
use crate::error::Error;
use crate::message::{Headers, Message};
use crate::subscription_buffer::SubscriptionBuffer;
use crate::wire_time::millis;

/// How to serve calls.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServeOptions {
    /// Calls that this responder takes on at once. 0: 32.
    pub concurrency: u32,
    /// The fingerprint of the contract that the responder was generated from.
    pub contract: Option<[u8; 32]>,
}

impl ServeOptions {
    /// Calls at once, with the default put in.
    pub(crate) fn at_once(&self) -> usize {
        let concurrency =
            if self.concurrency == 0 { CONCURRENCY_DEFAULT } else { self.concurrency };
        concurrency as usize
    }
}

/// The answer to a call.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Replied {
    /// The reply's payload.
    pub payload: Bytes,
    /// The reply's headers.
    pub headers: Headers,
    /// The version of the contract that accepted the reply; 0 on a queue without one.
    pub schema_version: u32,
}

/// Calls that a responder takes on at once that does not say; the broker's default.
pub(crate) const CONCURRENCY_DEFAULT: u32 = 32;

/// How long a call waits that does not say; the broker's default.
pub(crate) const TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);

/// The longest that the broker lets a call wait.
const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// How much longer than the deadline a caller waits for the broker's word on it, which says more
/// than silence does.
const LAST_WORD: Duration = Duration::from_millis(250);

impl Client {
    /// Asks whoever serves `queue` and waits for the reply, at most `timeout` and a moment for the
    /// broker to say that it has passed. 0 is the broker's 30 s. Dropping the future cancels the
    /// call.
    ///
    /// # Errors
    /// [`Error::Unavailable`] with `no-responders`, `responder-lost`, `overloaded` or `timeout`;
    /// [`Error::Refused`] when request or reply break the contract, or with what the responder
    /// answered.
    pub async fn call(
        &self,
        queue: &str,
        request: Message,
        timeout: Duration,
    ) -> Result<Replied, Error> {
        self.call_under(queue, None, request, timeout).await
    }

    pub(crate) async fn call_under(
        &self,
        queue: &str,
        contract: Option<[u8; 32]>,
        request: Message,
        timeout: Duration,
    ) -> Result<Replied, Error> {
        self.shared().yield_without_runtime().await;
        self.check(&request)?;
        let patience = if timeout.is_zero() { TIMEOUT_DEFAULT } else { timeout.min(TIMEOUT_MAX) };
        let call = wire::Call {
            queue: queue.to_owned(),
            payload: request.payload,
            headers: request.options.headers.into_wire(),
            timeout_ms: millis(patience),
            contract: contract
                .map_or_else(Bytes::new, |contract| Bytes::copy_from_slice(&contract)),
            ..wire::Call::default()
        };
        let asking = self.ask(op::Call, &call);
        let response =
            tokio::time::timeout(patience + LAST_WORD, asking).await.unwrap_or_else(|_| {
                let text = format!(
                    "neither a responder of queue {queue} nor the broker replied \
                within {patience:?}"
                );
                Err(Error::local(ErrorCode::Timeout, text))
            })?;
        match response.error {
            Some(error) => Err(error.into()),
            None => Ok(Replied {
                payload: response.payload,
                headers: Headers::from_wire(response.headers),
                schema_version: response.schema_version,
            }),
        }
    }

    /// Serves the calls of a queue, which need not exist: nothing is stored.
    ///
    /// # Errors
    /// `reply-type-missing`; in strict mode also `contract-required`; see [`Error`].
    pub async fn serve(&self, queue: &str, options: ServeOptions) -> Result<Responder, Error> {
        Responder::open(self, queue, options).await
    }
}

/// What a responder says of a call that it will not begin.
pub(crate) fn not_started(call_id: Bytes) -> wire::CallResponse {
    let error = ErrorCode::ResponderLost
        .with("the responder stopped before it began with this call; call again");
    wire::CallResponse {
        call_id,
        error: Some(error),
        not_started: true,
        ..wire::CallResponse::default()
    }
}

/// Yields the calls of a queue. It is opened again after every reconnect; calls of the lost
/// connection vanish from it, their callers have been told.
#[derive(Debug)]
pub struct Responder {
    client: ConsumerHandle,
    buffer: Arc<SubscriptionBuffer<Call>>,
    ready: VecDeque<Call>,
    over: bool,
}

impl Responder {
    async fn open(client: &Client, queue: &str, options: ServeOptions) -> Result<Responder, Error> {
        let buffer = Arc::new(SubscriptionBuffer::new(client.next_subscription(), queue.into()));
        let mut responder = Responder {
            client: ConsumerHandle::new(client.clone(), buffer.number),
            buffer: Arc::clone(&buffer),
            ready: VecDeque::new(),
            over: false,
        };
        match client.open_serve(buffer, options).await {
            Ok(_) => Ok(responder),
            Err(error) => {
                responder.over = true;
                Err(error)
            }
        }
    }

    /// The next call. `None` when serving has ended; before that, once, the error that ended it, if
    /// any. Cancel safe.
    pub async fn next(&mut self) -> Option<Result<Call, Error>> {
        if !self.ready.is_empty() {
            crate::turn::before_handler(self.shared(), 1).await;
        }
        loop {
            while let Some(call) = self.ready.pop_front() {
                if !call.remaining().is_zero() {
                    return Some(Ok(call));
                }
            }
            let refilled =
                std::future::poll_fn(|cx| self.buffer.poll_take(&mut self.ready, cx)).await;
            self.over |= !matches!(refilled, Some(Ok(())));
            if let Err(error) = refilled? {
                return Some(Err(error));
            }
        }
    }

    pub(crate) fn shared(&self) -> &Arc<crate::shared::Shared> {
        self.client.shared()
    }

    /// Asks for no more calls. [`Responder::next`] gives those that are on their way still, and
    /// then nothing.
    pub(crate) fn leave(&mut self) {
        if !std::mem::replace(&mut self.over, true) {
            self.client.unsubscribe_and_forget(self.buffer.number);
        }
    }

    /// Stops serving. Calls that were handed out can still be replied to, the others go to another
    /// responder.
    ///
    /// # Errors
    /// [`Error::Disconnected`] or [`Error::Closed`].
    pub async fn close(mut self) -> Result<(), Error> {
        if std::mem::replace(&mut self.over, true) {
            return Ok(());
        }
        self.turn_away_waiting();
        self.client.unsubscribe(self.buffer.number, true).await
    }
}

impl Responder {
    /// Nobody will take a call from here any more.
    fn turn_away_waiting(&mut self) {
        self.buffer.end(None);
        self.ready.drain(..).chain(self.buffer.clear()).for_each(Call::turn_away);
    }
}

impl Drop for Responder {
    fn drop(&mut self) {
        self.turn_away_waiting();
        self.leave();
    }
}

/// What a handler may know of a call beside its request.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CallInfo {
    /// The request's headers.
    pub headers: Headers,
    /// The version of the contract that the request was accepted under; 0 on a queue without one.
    pub schema_version: u32,
    /// When the caller stops waiting.
    pub deadline: Instant,
}

impl CallInfo {
    /// Time until the caller stops waiting.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }
}

/// A question that waits for its reply. Dropped without one, the caller is told so.
#[derive(Debug)]
#[non_exhaustive]
#[must_use = "the caller waits for a reply"]
pub struct Call {
    /// The request's payload.
    pub payload: Bytes,
    /// The request's headers.
    pub headers: Headers,
    /// The version of the contract that the request was accepted under; 0 on a queue without one.
    pub schema_version: u32,
    /// When the caller stops waiting.
    pub deadline: Instant,
    client: WeakClient,
    call_id: Bytes,
    answered: bool,
}

/// Calls wait in buffers, which the client owns; they must not keep it alive.
type WeakClient = std::sync::Weak<crate::shared::Shared>;

impl Call {
    pub(crate) fn new(call: wire::Call, client: WeakClient, now: Instant) -> Call {
        let deadline = now + Duration::from_millis(call.timeout_ms).min(TIMEOUT_MAX);
        if let Some(shared) = client.upgrade() {
            shared.calls_held.fetch_add(1, Ordering::Relaxed);
        }
        Call {
            payload: call.payload,
            headers: Headers::from_wire(call.headers),
            schema_version: call.schema_version,
            deadline,
            client,
            call_id: call.call_id,
            answered: false,
        }
    }

    /// Time until the caller stops waiting.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// What a handler may know of the call beside its request.
    #[must_use]
    pub fn info(&self) -> CallInfo {
        CallInfo {
            headers: self.headers.clone(),
            schema_version: self.schema_version,
            deadline: self.deadline,
        }
    }

    /// Replies.
    ///
    /// # Errors
    /// [`Error::Closed`]; `message-too-large` if no frame can carry the reply, and the caller gets
    /// that error too. A reply that comes too late is discarded by the broker.
    pub fn reply(self, reply: Message) -> Result<(), Error> {
        let response = wire::CallResponse {
            payload: reply.payload,
            headers: reply.options.headers.into_wire(),
            ..wire::CallResponse::default()
        };
        self.answer(response)
    }

    /// Replies that the request cannot be served.
    ///
    /// # Errors
    /// [`Error::Closed`].
    pub fn fail(self, code: ErrorCode, message: impl Into<String>) -> Result<(), Error> {
        // The message is the responder's own, so it is not cut as those of the broker are.
        let error = wire::Error { message: message.into(), ..code.with("") };
        self.answer(wire::CallResponse { error: Some(error), ..wire::CallResponse::default() })
    }

    /// Says that nothing was begun, so that the broker gives the call to another responder. One of
    /// a5a4c78 passes the error on.
    pub(crate) fn turn_away(self) {
        if self.remaining().is_zero() {
            return;
        }
        // Without a connection the caller has been told already.
        let _ = self.answer(not_started(Bytes::new()));
    }

    fn answer(mut self, response: wire::CallResponse) -> Result<(), Error> {
        self.send(response)
    }

    fn send(&mut self, response: wire::CallResponse) -> Result<(), Error> {
        self.answered = true;
        let response =
            wire::CallResponse { call_id: std::mem::take(&mut self.call_id), ..response };
        let shared = self.client.upgrade().ok_or(Error::Closed)?;
        shared.calls_held.fetch_sub(1, Ordering::Relaxed);
        let (bytes, room) = (response.encoded_len(), shared.frame_room());
        if bytes + 4 <= room + FRAME_OVERHEAD_BYTES as usize {
            return shared.post(Opcode::CallResponse, response.encode_to_vec());
        }
        // The broker would close the connection, and end all other calls and leases with it.
        let text =
            format!("the reply has {bytes} bytes, and one frame carries {room}; reply with less");
        let refusal = wire::CallResponse {
            call_id: response.call_id,
            error: Some(ErrorCode::MessageTooLarge.with(&*text)),
            ..Default::default()
        };
        shared.post(Opcode::CallResponse, refusal.encode_to_vec())?;
        Err(Error::local(ErrorCode::MessageTooLarge, text))
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        if !self.answered {
            // Clocks differ by a moment: the caller may still wait, and should hear what it would
            // hear a moment later.
            let error = match self.remaining().is_zero() {
                true => ErrorCode::Timeout.with("the deadline passed before the responder replied"),
                false => ErrorCode::Internal.with("the responder dropped the call without a reply"),
            };
            // Whoever is disconnected or closed has lost the caller already.
            let _ = self
                .send(wire::CallResponse { error: Some(error), ..wire::CallResponse::default() });
        }
    }
}
