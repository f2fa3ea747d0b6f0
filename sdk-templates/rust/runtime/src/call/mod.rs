//! Request/reply over a queue. Calls are never stored, and each has a deadline.

pub(crate) mod error;
pub(crate) mod service;
pub(crate) mod serving;
pub(crate) mod status;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use qwerq_proto::{ErrorCode, FRAME_OVERHEAD_BYTES, Opcode, op, wire};
use tokio::time::Instant;

use crate::call::error::CallError;
use crate::client::users::ConsumerHandle;
use crate::client::{Client, Declared};
use crate::codec::wire_time::millis;
use crate::consume::buffer::SubscriptionBuffer;
use crate::contract::ContractInfo;
use crate::error::Error;
use crate::publish::message::{Headers, Message};

/// Options for [`Client::serve`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServeOptions {
    /// The maximum number of calls handled concurrently. Defaults to 32 if 0.
    pub concurrency: u32,
    /// The fingerprint of the contract that the responder was generated from.
    pub contract: Option<[u8; 32]>,
}

impl ServeOptions {
    /// Returns the effective concurrency.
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

/// The default responder concurrency, matching the broker's.
pub(crate) const CONCURRENCY_DEFAULT: u32 = 32;

/// The default call timeout, matching the broker's.
pub(crate) const TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);

/// The longest that the broker lets a call wait.
const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// Extra time after the deadline to wait for the broker's more informative timeout error.
const LAST_WORD: Duration = Duration::from_millis(250);

tokio::task_local! {
    /// The id of the call whose handler runs in this task. A broker that is about to stop still
    /// accepts the calls of a running handler.
    static HANDLED_CALL: Bytes;
}

impl Client {
    /// Sends a request to a responder on `queue` and waits for the reply.
    ///
    /// Waits up to `timeout`, plus 250 ms for the broker to report the timeout. A zero `timeout`
    /// selects the default of 30 s. Dropping the future cancels the call.
    ///
    /// ```no_run
    /// # async fn example(client: qwerq::Client) -> Result<(), qwerq::Error> {
    /// use std::time::Duration;
    /// use qwerq::Message;
    ///
    /// let reply = client.call("echo", Message::new("hello"), Duration::from_secs(5)).await?;
    /// println!("{:?}", reply.payload);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Fails with [`Error::Unavailable`] (`no-responders`, `responder-lost`, `overloaded` or
    /// `timeout`), [`Error::Refused`] if the request or reply violates the contract, or the error
    /// that the responder returned.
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
        mut request: Message,
        timeout: Duration,
    ) -> Result<Replied, Error> {
        let ends = self.shared().settings.hooks.before_call(queue, &mut request);
        let result = self.send_call(queue, contract, request, timeout).await;
        for end in ends.into_iter().rev() {
            end(&result);
        }
        result
    }

    async fn send_call(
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
            can_resend: true,
            parent_call_id: HANDLED_CALL.try_with(Bytes::clone).unwrap_or_default(),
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
        self.shared().log.broker_warning(queue, &response.warning);
        match response.error {
            Some(error) => Err(Error::from_responder(error, queue)),
            None => Ok(Replied {
                payload: response.payload,
                headers: Headers::from_wire(response.headers),
                schema_version: response.schema_version,
            }),
        }
    }

    /// Serves the calls of a queue, which need not exist: nothing is stored.
    ///
    /// ```no_run
    /// # async fn example(client: qwerq::Client) -> Result<(), qwerq::Error> {
    /// use qwerq::{Message, ServeOptions};
    ///
    /// let mut calls = client.serve("echo", ServeOptions::default()).await?;
    /// while let Some(call) = calls.next().await {
    ///     let call = call?;
    ///     let reply = Message::new(call.payload.clone());
    ///     call.reply(reply)?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Fails with `reply-type-missing`; in strict mode also `contract-required`; see [`Error`].
    pub async fn serve(&self, queue: &str, options: ServeOptions) -> Result<Responder, Error> {
        Responder::open(self, queue, options, Declared::default()).await
    }
}

/// Builds the response that declines a call before it has started.
pub(crate) fn not_started(call_id: Bytes) -> wire::CallResponse {
    let error = ErrorCode::ResponderLost
        .with("the responder stopped before it started this call; retry the call");
    wire::CallResponse {
        call_id,
        error: Some(error),
        not_started: true,
        ..wire::CallResponse::default()
    }
}

/// A stream of incoming calls on a queue, created by [`Client::serve`].
///
/// It resubscribes after a reconnect. Calls buffered from the lost connection are discarded, and
/// their callers receive an error.
#[derive(Debug)]
pub struct Responder {
    client: ConsumerHandle,
    buffer: Arc<SubscriptionBuffer<Call>>,
    ready: VecDeque<Call>,
    over: bool,
}

impl Responder {
    /// Serves the queue of a contract, and declares that contract.
    async fn typed(
        client: &Client,
        contract: &ContractInfo,
        options: ServeOptions,
    ) -> Result<Responder, Error> {
        let options = ServeOptions { contract: contract.known_fingerprint(), ..options };
        Responder::open(client, contract.queue, options, Declared::of(contract)).await
    }

    async fn open(
        client: &Client,
        queue: &str,
        options: ServeOptions,
        declared: Declared,
    ) -> Result<Responder, Error> {
        let buffer = Arc::new(SubscriptionBuffer::new(client.next_subscription(), queue.into()));
        let mut responder = Responder {
            client: ConsumerHandle::new(client.clone(), buffer.number),
            buffer: Arc::clone(&buffer),
            ready: VecDeque::new(),
            over: false,
        };
        match client.open_serve(buffer, options, declared).await {
            Ok(_) => Ok(responder),
            Err(error) => {
                responder.over = true;
                Err(error)
            }
        }
    }

    /// Waits for the next call. Returns `None` once serving has ended. If an error ended it, that
    /// error is returned first. Cancel safe.
    pub async fn next(&mut self) -> Option<Result<Call, Error>> {
        if !self.ready.is_empty() {
            crate::consume::yielding::before_handler(self.shared(), 1).await;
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

    pub(crate) fn shared(&self) -> &Arc<crate::client::shared::Shared> {
        self.client.shared()
    }

    /// Unsubscribes. [`Responder::next`] still yields calls that are already in transit.
    pub(crate) fn leave(&mut self) {
        if !std::mem::replace(&mut self.over, true) {
            self.client.unsubscribe_and_forget(self.buffer.number);
        }
    }

    /// Stops serving. Calls already received can still be answered. Buffered calls go to another
    /// responder.
    ///
    /// # Errors
    /// Fails with [`Error::Disconnected`] or [`Error::Closed`].
    pub async fn close(mut self) -> Result<(), Error> {
        if std::mem::replace(&mut self.over, true) {
            return Ok(());
        }
        self.turn_away_waiting();
        self.client.unsubscribe(self.buffer.number, true).await
    }
}

impl Responder {
    /// Closes the buffer and declines the calls in it.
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

/// The metadata of a call, passed to its handler with the request.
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
    /// Returns the time left until the caller's deadline.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }
}

/// An incoming request that awaits a reply. If it is dropped without one, the caller receives an
/// error.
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
type WeakClient = std::sync::Weak<crate::client::shared::Shared>;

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

    /// Returns the time left until the caller's deadline.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Returns the call's headers, schema version and deadline.
    #[must_use]
    pub fn info(&self) -> CallInfo {
        CallInfo {
            headers: self.headers.clone(),
            schema_version: self.schema_version,
            deadline: self.deadline,
        }
    }

    /// Runs `work` as this call's handler, so that a broker that is about to stop still accepts the
    /// calls that `work` makes. A service method does not need this.
    pub fn run_as_handler<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        HANDLED_CALL.scope(self.call_id.clone(), work)
    }

    /// Sends the reply to the caller.
    ///
    /// # Errors
    /// Fails with [`Error::Closed`], or with `message-too-large` if the reply exceeds the frame
    /// limit, which the caller also receives. The broker discards late replies.
    pub fn reply(self, reply: Message) -> Result<(), Error> {
        let response = wire::CallResponse {
            payload: reply.payload,
            headers: reply.options.headers.into_wire(),
            ..wire::CallResponse::default()
        };
        self.answer(response)
    }

    /// Sends an error to the caller instead of a reply.
    ///
    /// # Errors
    /// Fails with [`Error::Closed`].
    pub fn fail(self, code: ErrorCode, message: impl Into<String>) -> Result<(), Error> {
        self.fail_with(CallError::new(code.name(), message))
    }

    /// Like [`Call::fail`], for an error with an application's code or with details.
    ///
    /// # Errors
    /// See [`Call::reply`].
    pub fn fail_with(self, error: CallError) -> Result<(), Error> {
        let error = Some(error.into_wire());
        self.answer(wire::CallResponse { error, ..wire::CallResponse::default() })
    }

    /// Declines the call, so that the broker routes it to another responder. Release a5a4c78
    /// forwards the error to the caller instead.
    pub(crate) fn turn_away(self) {
        if self.remaining().is_zero() {
            return;
        }
        // If the connection is gone, the caller has already received an error.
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
        let bytes = response.encoded_len();
        let room = shared.frame_room();
        if bytes + 4 <= room + FRAME_OVERHEAD_BYTES as usize {
            return shared.post(Opcode::CallResponse, response.encode_to_vec());
        }

        // The broker would close the connection, and end all other calls and leases with it.
        let text = format!(
            "the reply has {bytes} bytes, which exceeds the frame limit of {room}; send a \
                smaller reply"
        );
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
            // The caller's clock may lag slightly, so report the timeout that it is about to see
            // anyway.
            let error = match self.remaining().is_zero() {
                true => ErrorCode::Timeout.with("the deadline passed before the responder replied"),
                false => ErrorCode::Internal.with("the responder dropped the call without a reply"),
            };
            // If the connection is gone, the caller has already received an error.
            let _ = self
                .send(wire::CallResponse { error: Some(error), ..wire::CallResponse::default() });
        }

        // A closing client stops accepting frames when it is idle, so this must follow the reply.
        if let Some(shared) = self.client.upgrade() {
            shared.release_call();
        }
    }
}
