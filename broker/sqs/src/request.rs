//! The steps of every request: authenticate, read the body, forward to the leader or run the
//! action, and answer in the client's protocol.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::http::header::AsHeaderName;
use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, header};
use axum::response::Response;
use bytes::Bytes;
use qwerq_broker::front_end::{Caller, ClientId, Task};
use qwerq_web::body;
use qwerq_web::deadline::{Overdue, within};
use qwerq_web::forward::{FORWARDED_PROTO, Failure};
use qwerq_web::peer::{Peer, client_name};
use qwerq_web::server::Handler;

use crate::access::{self, Credential};
use crate::actions::{self, Call};
use crate::error::{Error, Kind};
use crate::names::Location;
use crate::protocol::Protocol;
use crate::{Endpoint, NAME};

/// Timeout of a whole request, including reading its body and waiting for messages.
const TIMEOUT: Duration = Duration::from_secs(60);

const RECEIVE: &str = "ReceiveMessage";

/// Minimum duration of a receive while the broker is unavailable, because clients poll again
/// immediately.
const EMPTY_ANSWER_DELAY: Duration = Duration::from_millis(100);

/// SQS maps this header to the system attribute `AWSTraceHeader`.
const TRACE_ID: HeaderName = HeaderName::from_static("x-amzn-trace-id");

/// A request whose body has been read.
#[derive(Clone, Copy)]
struct Incoming<'a> {
    head: &'a Parts,
    body: &'a Bytes,
}

impl Handler for Endpoint {
    fn handle(self: Arc<Self>, peer: Peer, request: Request) -> Task<Response> {
        let peer = self.forwarder.sender(peer, request.headers());
        Box::pin(answer(self, peer, request))
    }
}

/// Answers a request for any path.
async fn answer(endpoint: Arc<Endpoint>, peer: Peer, request: Request) -> Response {
    let protocol = Protocol::of(request.headers());
    match within(TIMEOUT, request, |request| handle(&endpoint, &peer, protocol, request)).await {
        Ok(Ok(response)) => response,
        Ok(Err(error)) => protocol.refusal(&error),
        Err(Overdue::Unfinished(error)) => protocol.refusal(&error.into()),
        Err(Overdue::Unread(error)) => {
            let mut response = protocol.refusal(&Kind::RequestTimeout.with(error.message));
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
            response
        }
    }
}

async fn handle(
    endpoint: &Arc<Endpoint>,
    peer: &Peer,
    protocol: Protocol,
    request: Request,
) -> Result<Response, Error> {
    let (head, body) = request.into_parts();
    check_method(&head, protocol)?;
    let caller =
        match access::admit(&endpoint.broker, &head.headers, peer).await.map_err(Error::from) {
            Err(error) if error.kind != Kind::ServiceUnavailable => return Err(error),
            caller => caller,
        };
    let body = match head.method {
        Method::GET | Method::HEAD => Bytes::new(),
        _ => body::read(Some(peer), &head.headers, body, protocol.entries_memory()).await?,
    };
    let request = Incoming { head: &head, body: &body };
    match async { run(endpoint, peer, protocol, caller?, request).await }.await {
        // Some consumers exit on the first 5xx from a poll, which every restart and election would
        // cause.
        Err(error) if error.kind == Kind::ServiceUnavailable && is_receive(protocol, request) => {
            tracing::debug!(
                target: "qwerq_broker::sqs",
                error = error.message,
                "returning an empty response to a receive"
            );
            tokio::time::sleep(EMPTY_ANSWER_DELAY).await;
            Ok(protocol.answer(RECEIVE, b"{}".to_vec()))
        }
        answered => answered,
    }
}

fn is_receive(protocol: Protocol, request: Incoming<'_>) -> bool {
    protocol.read(request.head, request.body.clone()).is_ok_and(|(action, _)| action == RECEIVE)
}

/// Allows GET only for read-only actions, because a link or image on any web page can trigger one.
/// HEAD is allowed for health checks.
fn check_method(head: &Parts, protocol: Protocol) -> Result<(), Error> {
    let only_reads =
        || protocol.read(head, Bytes::new()).is_ok_and(|(action, _)| actions::only_reads(&action));
    let text = match head.method {
        Method::POST => return Ok(()),
        Method::GET | Method::HEAD if access::may_be_dns_rebinding(&head.headers) => {
            "A browser can use GET only with an IP address or localhost."
        }
        Method::GET | Method::HEAD if only_reads() => return Ok(()),
        _ => {
            "Use POST. GET works for actions that only read, such as /?Action=ListQueues. Probes \
             and the dashboard are on the HTTP port."
        }
    };
    Err(Kind::MethodNotAllowed.with(text))
}

/// Runs the action locally, or forwards it to the leader.
async fn run(
    endpoint: &Arc<Endpoint>,
    peer: &Peer,
    protocol: Protocol,
    caller: Arc<Caller>,
    request: Incoming<'_>,
) -> Result<Response, Error> {
    let broker = &endpoint.broker;
    let head = request.head;
    // Boxed, so that the future of every other request stays small.
    if broker.may_follow()
        && let Some(response) = Box::pin(forward(endpoint, peer, protocol, request)).await?
    {
        return Ok(response);
    }

    let (action, parameters) = protocol.read(head, request.body.clone())?;
    // The first word names the SDK and its version.
    let client = client_name(&head.headers, NAME).split(' ').next().unwrap_or(NAME);
    let call = Call {
        endpoint,
        session: peer.sessions().get(broker, &caller, ClientId::named(client)),
        peer,
        head,
        trace_id: text_of(&head.headers, TRACE_ID),
    };
    let result = actions::run(&call, &action, &parameters).await?;
    Ok(protocol.answer(&action, result))
}

/// Returns the leader's response, or `None` if this node leads.
async fn forward(
    endpoint: &Endpoint,
    peer: &Peer,
    protocol: Protocol,
    request: Incoming<'_>,
) -> Result<Option<Response>, Error> {
    let ends_poll = async {
        endpoint.forwarder.ends_long_polls().await;
        is_receive(protocol, request)
    };
    tokio::select! {
        biased;
        forwarded = endpoint.forwarder.forward(peer, request.head, request.body) => forwarded.map_err(not_forwarded),
        true = ends_poll => Err(Kind::ServiceUnavailable.with("This node is shutting down. Retry the request.")),
    }
}

fn not_forwarded(failure: Failure) -> Error {
    let (kind, leader, why) = match failure {
        Failure::NoLeader(error) | Failure::ClientGone(error) => return error.into(),
        Failure::NotReached { leader, why } => {
            (Kind::ServiceUnavailable, leader, format!("its SQS port cannot be reached: {why}"))
        }
        Failure::Unsupported { leader, why } => {
            let remedy = "start all nodes with --sqs-port and the same TLS settings";
            (Kind::Misconfigured, leader, format!("{why}; {remedy}"))
        }
        Failure::Lost { leader } => {
            let why = "it has not answered; the request may have taken effect";
            (Kind::ServiceUnavailable, leader, why.to_owned())
        }
    };
    kind.with(format!("Node {leader} leads the cluster, and {why}."))
}

/// Returns the scheme and host that the client used, even through a proxy, for building queue URLs.
pub(crate) fn location<'a>(head: &'a Parts, peer: &Peer) -> Location<'a> {
    const HOST_BYTES_MAX: usize = 300;
    let host = text_of(&head.headers, header::HOST)
        .filter(|host| host.len() <= HOST_BYTES_MAX && host.parse::<Authority>().is_ok());
    let is_encrypted = text_of(&head.headers, FORWARDED_PROTO)
        .map_or(peer.is_encrypted, |scheme| scheme.starts_with("https"));
    Location {
        scheme: if is_encrypted { "https" } else { "http" },
        host: host.unwrap_or("localhost"),
        region: Credential::of(&head.headers).region,
    }
}

/// The value of a header, if it is ASCII.
pub(crate) fn text_of(headers: &HeaderMap, name: impl AsHeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}
