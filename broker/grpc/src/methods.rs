//! Finds the method of a path, and runs it here or on the leader.

use bytes::Bytes;
use connectrpc::dispatcher::{RequestStream, StreamingResult, UnaryResult};
use connectrpc::{
    CodecFormat, ConnectError, Dispatcher, MethodDescriptor, Payload, RequestContext, Response,
};
use qwerq_contracts::rpc::Package;
use qwerq_proto::wire;

use crate::call::{Call, QueueCall};
use crate::forward::forward;
use crate::{health, publish, reflection, settle, status, take};

/// A method that the port serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Method {
    Publish,
    PublishBatch,
    Take,
    Renew,
    Ack,
    Retry,
    Reject,
    Health,
    ReflectionStream,
    /// One request of such a stream, which a follower has forwarded.
    ReflectionRequest,
}

impl Method {
    /// Returns the method of a path, which is given without its first slash. The name of a queue's
    /// service is ignored, because its package says all that the broker needs.
    pub(crate) fn of(path: &str) -> Option<Method> {
        let (service, name) = path.split_once('/')?;
        Some(match (service.starts_with("qwerq.q_"), name) {
            (true, "Publish") => Method::Publish,
            (true, "PublishBatch") => Method::PublishBatch,
            (true, "Take") => Method::Take,
            (true, "Renew") => Method::Renew,
            (true, "Ack") => Method::Ack,
            (true, "Retry") => Method::Retry,
            (true, "Reject") => Method::Reject,
            _ if path == health::PATH => Method::Health,
            _ if path == reflection::FORWARDED_PATH => Method::ReflectionRequest,
            _ if reflection::PATHS.contains(&path) => Method::ReflectionStream,
            _ => return None,
        })
    }
}

/// The methods of the port, for `connectrpc`.
pub(crate) struct Methods;

impl Dispatcher for Methods {
    fn lookup(&self, path: &str) -> Option<MethodDescriptor> {
        Some(match Method::of(path)? {
            Method::ReflectionStream => MethodDescriptor::bidi_streaming(),
            _ => MethodDescriptor::unary(false),
        })
    }

    fn call_unary(
        &self,
        _: &str,
        context: RequestContext,
        request: Payload,
        format: CodecFormat,
    ) -> UnaryResult {
        Box::pin(async move {
            let reply = run(&context, request.bytes().clone(), format).await?;
            Ok(Response::new(reply.into()))
        })
    }

    fn call_bidi_streaming(
        &self,
        _: &str,
        context: RequestContext,
        requests: RequestStream,
        format: CodecFormat,
    ) -> StreamingResult {
        Box::pin(std::future::ready(match format {
            CodecFormat::Proto => Ok(Response::new(reflection::answer_each(context, requests))),
            _ => Err(ConnectError::unimplemented("reflection takes protobuf, not JSON")),
        }))
    }

    fn call_server_streaming(
        &self,
        path: &str,
        _: RequestContext,
        _: Bytes,
        _: CodecFormat,
    ) -> StreamingResult {
        Box::pin(std::future::ready(Err(unknown(path))))
    }

    fn call_client_streaming(
        &self,
        path: &str,
        _: RequestContext,
        _: RequestStream,
        _: CodecFormat,
    ) -> UnaryResult {
        Box::pin(std::future::ready(Err(unknown(path))))
    }
}

fn unknown(path: &str) -> ConnectError {
    ConnectError::unimplemented(format!("method not found: {}", qwerq_proto::excerpt(path)))
}

/// Runs a unary method, and returns its encoded reply.
async fn run(
    context: &RequestContext,
    request: Bytes,
    format: CodecFormat,
) -> Result<Bytes, ConnectError> {
    let call = Call::of(context);
    let path = context.path().unwrap_or_default().trim_start_matches('/');
    let method = Method::of(path).ok_or_else(|| unknown(path))?;
    if method == Method::Health {
        return health::check(&call.endpoint.broker, request, format);
    }

    // Boxed, so that the future of every other request stays small.
    if call.endpoint.broker.may_follow()
        && let Some(reply) = Box::pin(forward(&call, context, path, &request, format)).await?
    {
        return Ok(reply);
    }
    if method == Method::ReflectionRequest {
        return Box::pin(reflection::answer(&call, request)).await.map_err(status::of);
    }

    let (package, _) = Package::split(path, '.').ok_or_else(|| unknown(path))?;
    let call = QueueCall::new(&call, context, format, package);
    run_for_queue(&call, method, request).await.map_err(status::of)
}

async fn run_for_queue(
    call: &QueueCall<'_>,
    method: Method,
    request: Bytes,
) -> Result<Bytes, wire::Error> {
    match method {
        Method::Publish => call.encode(&publish::one(call, call.decode(request).await?).await?),
        Method::PublishBatch => {
            call.encode(&publish::batch(call, call.decode(request).await?).await?)
        }
        Method::Take => Box::pin(take::take(call, call.decode(request).await?)).await,
        Method::Renew => call.encode(&settle::renew(call, call.decode(request).await?).await?),
        Method::Ack => call.encode(&settle::ack(call, call.decode(request).await?).await?),
        Method::Retry => call.encode(&settle::retry(call, call.decode(request).await?).await?),
        Method::Reject => call.encode(&settle::reject(call, call.decode(request).await?).await?),
        Method::Health | Method::ReflectionStream | Method::ReflectionRequest => {
            unreachable!("these methods belong to no queue")
        }
    }
}
