//! Services: methods that answer calls, each on a queue of its own, and the loop that has them do
//! so. Knows requests and replies as bytes; what they mean is in the closures that generated code
//! makes. The typed handle to one such queue is `service`.

use std::fmt;
use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use qwerq_proto::ErrorCode;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::app::stop::Stop;
use crate::call::{Call, CallInfo, Responder, ServeOptions};
use crate::contract::ContractInfo;
use crate::error::Error;
use crate::log::Log;
use crate::message::Message;
use crate::shared::Shared;
use crate::status::Status;
use crate::turn;
use crate::worker::attempt::caught;
use crate::worker::handlers::STUCK_AFTER;
use crate::worker::running::finish;

/// How long a responder that stops waits for calls that are on their way to it.
const LEAVE_LIMIT: Duration = Duration::from_secs(5);

/// What [`App::service`](crate::App::service) takes: the server that `#[qwerq::service]` makes of a
/// trait, such as `PricingServer::new(desk)`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not the server of a service",
    label = "not a server",
    note = "`#[qwerq::service] trait Pricing` makes a `PricingServer`; pass \
        `PricingServer::new(..)` with what implements the trait"
)]
pub trait Serve {
    /// Its methods, one for each contract.
    fn methods(self) -> Vec<Method>;
}

type Answering = Pin<Box<dyn Future<Output = Result<Bytes, Status>> + Send>>;

/// A method of a service: a contract and what answers its calls. Cheap to clone.
#[derive(Clone)]
pub struct Method {
    service: &'static str,
    contract: ContractInfo,
    handler: Arc<dyn Fn(Bytes, CallInfo) -> Answering + Send + Sync>,
}

impl Method {
    /// What generated code says.
    #[doc(hidden)]
    pub fn new<Req, Rep, H, F>(service: &'static str, contract: ContractInfo, handler: H) -> Method
    where
        Req: prost::Message + Default,
        Rep: prost::Message,
        H: Fn(Req, CallInfo) -> F + Send + Sync + 'static,
        F: Future<Output = Result<Rep, Status>> + Send + 'static,
    {
        let handler = move |payload: Bytes, info: CallInfo| -> Answering {
            let answering = match Req::decode(payload) {
                Ok(request) => Ok(handler(request, info)),
                Err(error) => {
                    let text = format!(
                        "the request to {} is not a {}: {error}",
                        contract.queue, contract.message_type
                    );
                    Err(Status::new(ErrorCode::SchemaViolation, text))
                }
            };
            Box::pin(async move { Ok(answering?.await?.encode_to_vec().into()) })
        };
        Method { service, contract, handler: Arc::new(handler) }
    }

    /// The service's name.
    #[must_use]
    pub fn service(&self) -> &'static str {
        self.service
    }

    /// The queue that its calls go to.
    #[must_use]
    pub fn queue(&self) -> &'static str {
        self.contract.queue
    }

    pub(crate) fn serve_options(&self, options: ServeOptions) -> ServeOptions {
        ServeOptions { contract: self.contract.known_fingerprint(), ..options }
    }

    /// Answers one request. A panic and an `internal` error are the responder's fault, so they are
    /// logged.
    pub(crate) async fn answer(
        &self,
        payload: Bytes,
        info: CallInfo,
        log: &Log,
    ) -> Result<Bytes, Status> {
        match caught(async { (self.handler)(payload, info).await }).await {
            Ok(Err(status)) if status.code == ErrorCode::Internal => {
                log.call_failed(self.queue(), &status.message);
                Err(status)
            }
            Ok(answered) => answered,
            Err(panic) => {
                log.call_failed(self.queue(), &format!("the handler panicked: {panic}"));
                Err(Status::new(ErrorCode::Internal, "the handler panicked"))
            }
        }
    }
}

impl fmt::Debug for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Method")
            .field("service", &self.service)
            .field("contract", &self.contract)
            .finish_non_exhaustive()
    }
}

/// Answers a method's calls until `stop`; what has begun is finished.
pub(crate) async fn answer_calls(
    method: Method,
    responder: Responder,
    at_once: usize,
    stop: Stop,
) -> Result<(), Error> {
    let (running, ended) = take_calls(&method, responder, at_once, stop.stopping()).await;
    finish(running, &stop).await;
    ended
}

/// Takes calls until `stop`, or until serving ends; an error is what ended it. Calls that the
/// broker hands over before it hears of the end are taken too, as far as handlers are free. They
/// may still run.
pub(crate) async fn take_calls(
    method: &Method,
    mut responder: Responder,
    at_once: usize,
    stop: impl Future<Output = ()>,
) -> (JoinSet<()>, Result<(), Error>) {
    let (mut running, shared) = (JoinSet::new(), Arc::clone(responder.shared()));
    let mut stop = pin!(stop);
    let mut leaving = false;
    // Until then a broker that answers has agreed to the end.
    let mut agreed = pin!(tokio::time::sleep(LEAVE_LIMIT));
    let ended = loop {
        tokio::select! {
            biased;
            () = &mut stop, if !leaving => {
                leaving = true;
                responder.leave();
                agreed.as_mut().reset(Instant::now() + LEAVE_LIMIT);
            }
            () = &mut agreed, if leaving => break Ok(()),
            Some(_) = running.join_next(), if !running.is_empty() => {}
            next = responder.next(), if leaving || running.len() < at_once => match next {
                Some(Ok(call)) if running.len() < at_once => drop(running.spawn(answer(method.clone(), call, Arc::clone(&shared), at_once))),
                // It comes as the responder leaves, and no handler is free.
                Some(Ok(call)) => call.turn_away(),
                Some(Err(error)) => break Err(error),
                None => break Ok(()),
            },
        }
    };
    (running, ended)
}

/// Answers one call. Its caller may have gone, or the connection; then nobody waits for what became
/// of it.
async fn answer(method: Method, call: Call, shared: Arc<Shared>, at_once: usize) {
    turn::before_handler(&shared, u32::try_from(at_once).unwrap_or(u32::MAX)).await;
    let queue = method.queue();
    let answered = {
        let mut answering = pin!(method.answer(call.payload.clone(), call.info(), &shared.log));
        match tokio::time::timeout_at(call.deadline + STUCK_AFTER, &mut answering).await {
            Ok(answered) => answered,
            Err(_) => {
                // It keeps its place, so the responder takes fewer calls from now on.
                shared.log.warn(format_args!(
                    "a handler of queue {queue} is stuck: it still runs \
                        {STUCK_AFTER:?} after its call has ended"
                ));
                answering.await
            }
        }
    };
    let sent = match answered {
        Ok(reply) => call.reply(Message::new(reply)),
        Err(status) => call.fail(status.code, status.message),
    };
    if let Err(error @ Error::Refused(_)) = sent {
        shared.log.call_failed(queue, &error.to_string());
    }
}
