//! A queue whose contract has a reply type: typed calls and typed serving over the untyped client.

use std::fmt;
use std::future::Future;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use crate::call::serving::{Method, take_calls};
use crate::call::{Responder, ServeOptions, Served, TIMEOUT_DEFAULT};
use crate::client::Client;
use crate::contract::ContractInfo;
use crate::contract::any::AnyCallContract;
use crate::contract::subset::{OmittedField, encode_whole, whole_reply};
use crate::contract::value_rules::PayloadCheck;
use crate::error::{DecodeError, Error};
use crate::message::{Headers, Message};
use crate::payload::{Encode, Payload};
use crate::queue::named::create_named;
use crate::rpc::CallInfo;
use crate::rpc::error::CallError;
use crate::rpc::status::Status;
use crate::shared::call::Call;
use qwerq_proto::ErrorCode;

/// A handle to a queue that is called with `Req` and replies with `Rep`. Cheap to clone.
///
/// ```no_run
/// # async fn example(pricing: qwerq::Service<u64, u64>, item: u64) -> Result<(), qwerq::Error> {
/// let quote = pricing.call(&item).await?;
/// println!("{quote:?}");
/// # Ok(())
/// # }
/// ```
pub struct Service<Req, Rep> {
    client: Client,
    contract: ContractInfo,
    /// The queue to use instead of the contract's.
    named: Option<Arc<str>>,
    reply_type: &'static str,
    value_rules: Option<PayloadCheck>,
    omitted_from_request: OmittedField<Req>,
    omitted_from_reply: OmittedField<Rep>,
    headers: Headers,
}

impl Client {
    /// Returns a typed handle for calling and serving the queue of contract `C`.
    #[must_use]
    pub fn service<C: AnyCallContract>(&self) -> Service<C::Body, C::ReplyBody> {
        Service::new::<C>(self)
    }
}

impl<Req, Rep> Service<Req, Rep>
where
    Req: Payload,
    Rep: Payload,
{
    pub(crate) fn new<C: AnyCallContract<Body = Req, ReplyBody = Rep>>(
        client: &Client,
    ) -> Service<Req, Rep> {
        Service {
            value_rules: C::PAYLOAD_CHECK,
            omitted_from_request: C::OMITTED_FROM_BODY,
            omitted_from_reply: C::OMITTED_FROM_REPLY_BODY,
            ..Service::of(client, ContractInfo::of::<C>(), C::REPLY_NAME)
        }
    }

    /// A handle by values instead of a [`AnyCallContract`]; for generated code.
    #[doc(hidden)]
    #[must_use]
    pub fn of(
        client: &Client,
        contract: ContractInfo,
        reply_type: &'static str,
    ) -> Service<Req, Rep> {
        Service {
            client: client.clone(),
            contract,
            named: None,
            reply_type,
            value_rules: None,
            omitted_from_request: |_| None,
            omitted_from_reply: |_| None,
            headers: Headers::new(),
        }
    }

    /// Returns the contract that this handle was made for.
    #[must_use]
    pub fn contract(&self) -> &ContractInfo {
        &self.contract
    }

    /// Returns a handle with the same contract that calls and serves the queue called `name`, for
    /// example to call one replica. This does not contact the broker. The handle's
    /// [`contract`](Service::contract) still names the declared queue.
    ///
    /// ```no_run
    /// # async fn example(stock: qwerq::Service<u64, u64>, item: u64) -> Result<(), qwerq::Error> {
    /// let available = stock.named("depots.berlin.get_stock").call(&item).await?;
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn named(&self, name: &str) -> Service<Req, Rep> {
        Service { named: Some(name.into()), ..self.clone() }
    }

    /// Creates the queue called `name` with the options and the contract that this method has on
    /// the broker, which then validates its requests and replies. It is safe to call at every
    /// startup.
    ///
    /// # Errors
    /// See [`Queue::create_named`](crate::Queue::create_named).
    pub async fn create_named(&self, name: &str) -> Result<(), Error> {
        create_named(&self.client, self.queue_name(), name).await
    }

    /// Returns the queue that this handle uses, which may not be the one in its contract.
    fn queue_name(&self) -> &str {
        self.named.as_deref().unwrap_or(self.contract.queue)
    }

    /// Returns a copy of this handle that adds a header to each call, such as the caller's
    /// credentials. The handler finds it in [`CallInfo::headers`].
    #[must_use]
    pub fn with_header(&self, name: &str, value: &str) -> Service<Req, Rep> {
        let mut copy = self.clone();
        copy.headers.push(name, value);
        copy
    }

    /// Replaces the headers of each call; for generated code.
    #[doc(hidden)]
    #[must_use]
    pub fn with_headers(self, headers: &Headers) -> Service<Req, Rep> {
        Service { headers: headers.clone(), ..self }
    }

    /// Sends a request and waits up to 30 s for the reply.
    ///
    /// # Errors
    /// See [`Client::call`]; [`Error::Decode`] when the reply is not a `Rep`.
    pub async fn call(&self, request: &Req) -> Result<Rep, Error> {
        self.call_within(TIMEOUT_DEFAULT, request).await
    }

    /// Sends a request and waits up to `timeout` for the reply.
    ///
    /// # Errors
    /// See [`Service::call`].
    pub async fn call_within(&self, timeout: Duration, request: &Req) -> Result<Rep, Error> {
        let mut message = Message::new(encode_whole(request, self.omitted_from_request)?);
        message.options.headers = self.headers.clone();
        self.value_rules.map_or(Ok(()), |check| check(&message.payload))?;
        let fingerprint = self.contract.known_fingerprint();
        let replied =
            self.client.call_under(self.queue_name(), fingerprint, message, timeout).await?;
        Rep::decode_payload(replied.payload)
            .map_err(|source| decode_error(self.queue_name(), self.reply_type, source))
    }

    /// Serves up to 32 calls concurrently with `handler`, until the client closes or the future is
    /// dropped.
    ///
    /// A panic is reported to the caller as `internal`. Handlers are not interrupted at the
    /// caller's deadline; they can check [`CallInfo::remaining`].
    ///
    /// # Errors
    /// Fails like [`Client::serve`], or with the error that later ends the subscription.
    pub async fn serve<H, F>(&self, handler: H) -> Result<(), Error>
    where
        H: Fn(Req, CallInfo) -> F + Send + Sync + 'static,
        F: Future<Output = Result<Rep, Status>> + Send + 'static,
        Req: 'static,
        Rep: 'static,
    {
        self.serve_until(std::future::pending(), ServeOptions::default(), handler).await
    }

    /// Like [`Service::serve`], but stops accepting calls when `stop` completes, then waits for
    /// running handlers.
    ///
    /// # Errors
    /// See [`Service::serve`].
    pub async fn serve_until<H, F>(
        &self,
        stop: impl Future<Output = ()>,
        options: ServeOptions,
        handler: H,
    ) -> Result<(), Error>
    where
        H: Fn(Req, CallInfo) -> F + Send + Sync + 'static,
        F: Future<Output = Result<Rep, Status>> + Send + 'static,
        Req: 'static,
        Rep: 'static,
    {
        let handler = move |request, info| {
            let reply = handler(request, info);
            async move { reply.await.map_err(CallError::from) }
        };
        self.serve_with_codes(stop, options, handler).await
    }

    /// Like [`Service::serve_until`], for a handler that fails with a [`CallError`].
    ///
    /// # Errors
    /// See [`Service::serve`].
    pub async fn serve_with_codes<H, F>(
        &self,
        stop: impl Future<Output = ()>,
        options: ServeOptions,
        handler: H,
    ) -> Result<(), Error>
    where
        H: Fn(Req, CallInfo) -> F + Send + Sync + 'static,
        F: Future<Output = Result<Rep, CallError>> + Send + 'static,
        Req: 'static,
        Rep: 'static,
    {
        let at_once = options.at_once();
        let omitted = self.omitted_from_reply;
        let mut method = Method::new("", self.contract, move |request, info| {
            let reply = handler(request, info);
            async move { whole_reply(reply.await, omitted) }
        });
        method.named.clone_from(&self.named);
        let responder = method.open(&self.client, options, 0).await?;
        let (mut running, ended) = take_calls(&method, responder, at_once, stop).await;
        while running.join_next().await.is_some() {}
        ended
    }

    /// Returns a responder for receiving calls in a manual loop.
    ///
    /// # Errors
    /// See [`Client::serve`].
    pub async fn responder(
        &self,
        options: ServeOptions,
    ) -> Result<TypedResponder<Req, Rep>, Error> {
        let queue = self.queue_name();
        let inner =
            Responder::typed(&self.client, queue, &self.contract, options, Served::ByProgram)
                .await?;
        Ok(TypedResponder {
            inner,
            queue: queue.to_owned(),
            contract: self.contract,
            omitted_from_reply: self.omitted_from_reply,
            request: PhantomData,
        })
    }
}

fn decode_error(queue: &str, message_type: &str, source: prost::DecodeError) -> Error {
    Error::Decode(Arc::new(DecodeError {
        queue: queue.to_owned(),
        seq: 0,
        message_type: message_type.to_owned(),
        source,
    }))
}

impl<Req, Rep> Clone for Service<Req, Rep> {
    fn clone(&self) -> Service<Req, Rep> {
        Service {
            client: self.client.clone(),
            contract: self.contract,
            named: self.named.clone(),
            reply_type: self.reply_type,
            value_rules: self.value_rules,
            omitted_from_request: self.omitted_from_request,
            omitted_from_reply: self.omitted_from_reply,
            headers: self.headers.clone(),
        }
    }
}

impl<Req, Rep> fmt::Debug for Service<Req, Rep> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Service")
            .field("contract", &self.contract)
            .field("queue", &self.named.as_deref().unwrap_or(self.contract.queue))
            .field("reply_type", &self.reply_type)
            .finish_non_exhaustive()
    }
}

/// Yields decoded calls. See [`Responder`].
#[derive(Debug)]
pub struct TypedResponder<Req, Rep> {
    inner: Responder,
    queue: String,
    contract: ContractInfo,
    omitted_from_reply: OmittedField<Rep>,
    request: PhantomData<fn(Req)>,
}

impl<Req, Rep> TypedResponder<Req, Rep>
where
    Req: Payload,
    Rep: Payload,
{
    /// Waits for the next call, like [`Responder::next`]. Calls that fail to decode are answered
    /// with an error and skipped.
    pub async fn next(&mut self) -> Option<Result<TypedCall<Req, Rep>, Error>> {
        loop {
            let call = match self.inner.next().await? {
                Ok(call) => call,
                Err(error) => return Some(Err(error)),
            };
            match Req::decode_payload(call.payload.clone()) {
                Ok(body) => {
                    return Some(Ok(TypedCall { body, call, omitted: self.omitted_from_reply }));
                }
                Err(source) => {
                    let error = decode_error(&self.queue, self.contract.message_type, source);
                    // If the connection is gone, the caller has already received an error.
                    let _ = call.fail(ErrorCode::SchemaViolation, error.to_string());
                }
            }
        }
    }

    /// Stops serving. See [`Responder::close`].
    ///
    /// # Errors
    /// See [`Responder::close`].
    pub async fn close(self) -> Result<(), Error> {
        self.inner.close().await
    }
}

/// A decoded call that waits for its reply.
#[derive(Debug)]
pub struct TypedCall<Req, Rep> {
    /// The request.
    pub body: Req,
    /// The underlying call, with its headers, deadline and raw payload.
    pub call: Call,
    omitted: OmittedField<Rep>,
}

impl<Req, Rep: Encode> TypedCall<Req, Rep> {
    /// Sends the reply to the caller.
    ///
    /// # Errors
    /// See [`Call::reply`].
    pub fn reply(self, reply: &Rep) -> Result<(), Error> {
        match encode_whole(reply, self.omitted) {
            Ok(payload) => self.call.reply(Message::new(payload)),
            Err(error) => {
                self.call.fail(ErrorCode::Internal, error.to_string())?;
                Err(error)
            }
        }
    }

    /// Sends an error to the caller instead of a reply.
    ///
    /// # Errors
    /// See [`Call::fail`].
    pub fn fail(self, code: ErrorCode, message: impl Into<String>) -> Result<(), Error> {
        self.call.fail(code, message)
    }
}
