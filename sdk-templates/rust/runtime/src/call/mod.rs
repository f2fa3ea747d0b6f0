//! Request/reply over a queue: sending calls, and the `Responder` handle that receives them. Calls
//! are never stored, and each has a deadline. `rpc` has their values and errors.

pub(crate) mod named;
pub(crate) mod service;
pub(crate) mod serving;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use qwerq_proto::{ErrorCode, op, wire};

use crate::client::Client;
use crate::client::users::ConsumerHandle;
use crate::codec::wire_time::millis;
use crate::consume_options::{ConsumeOptions, PREFETCH_MAX};
use crate::contract::ContractInfo;
use crate::contract::declared::Declared;
use crate::error::Error;
use crate::message::{Headers, Message};
use crate::rpc::{Replied, TIMEOUT_MAX};
use crate::shared::buffer::SubscriptionBuffer;
use crate::shared::call::{Call, HANDLED_CALL};
use crate::shared::{AnyBuffer, Open, Shared, yielding};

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

/// The default responder concurrency, matching the broker's.
pub(crate) const CONCURRENCY_DEFAULT: u32 = 32;

/// The default call timeout, matching the broker's.
pub(crate) const TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);

/// Extra time after the deadline to wait for the broker's more informative timeout error.
const LAST_WORD: Duration = Duration::from_millis(250);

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
        Responder::open(self, queue, options, Declared::default(), Served::ByProgram).await
    }

    async fn open_serve(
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
}

/// Who takes the calls of a [`Responder`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Served {
    /// A loop of the program, which may hold any number of calls.
    ByProgram,
    /// This library, which runs at most [`ServeOptions::concurrency`] handlers. `app` is the id
    /// of its app, or 0.
    ByHandlers { app: u32 },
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
    /// Serves `queue`, and declares that its handler was written for `contract`.
    async fn typed(
        client: &Client,
        queue: &str,
        contract: &ContractInfo,
        options: ServeOptions,
        served: Served,
    ) -> Result<Responder, Error> {
        let options = ServeOptions { contract: contract.known_fingerprint(), ..options };
        Responder::open(client, queue, options, Declared::of(contract), served).await
    }

    async fn open(
        client: &Client,
        queue: &str,
        options: ServeOptions,
        declared: Declared,
        served: Served,
    ) -> Result<Responder, Error> {
        let mut buffer = SubscriptionBuffer::new(client.next_subscription(), queue.into());
        if let Served::ByHandlers { app } = served {
            buffer.limits_handlers = true;
            buffer.app = app;
        }
        let buffer = Arc::new(buffer);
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
            yielding::before_handler(self.shared(), 1).await;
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

    pub(crate) fn shared(&self) -> &Arc<Shared> {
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
