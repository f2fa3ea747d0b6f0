//! The way of every request: who asks, the body, which node answers, the action, and the answer in the client's protocol.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, Method, header};
use axum::response::Response;
use qwerq_broker::front_end::Phase;
use qwerq_proto::ErrorCode;
use qwerq_web::body;
use qwerq_web::deadline::{Overdue, within};
use qwerq_web::server::{Peer, client_name};

use crate::access::{self, Credential};
use crate::actions::{self, Call};
use crate::error::{Error, Kind};
use crate::forward::{self, FORWARDED_PROTO};
use crate::names::Place;
use crate::protocol::Protocol;
use crate::{Endpoint, NAME};

/// How long a request may take, with its body and its wait for a message.
const TIMEOUT: Duration = Duration::from_secs(60);

/// SQS takes this header as the system attribute `AWSTraceHeader`.
pub(crate) const TRACE_ID: &str = "x-amzn-trace-id";

/// Answers a request for any path.
pub(crate) async fn answer(State(endpoint): State<Arc<Endpoint>>, Extension(peer): Extension<Peer>, request: Request) -> Response {
    let protocol = Protocol::of(request.headers());
    match within(TIMEOUT, request, |request| carry_out(&endpoint, &peer, protocol, request)).await {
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

async fn carry_out(endpoint: &Arc<Endpoint>, peer: &Peer, protocol: Protocol, request: Request) -> Result<Response, Error> {
    let broker = &endpoint.broker;
    if request.method() != Method::POST {
        return Err(Kind::MethodNotAllowed.with("The SQS port takes only POST. Probes and the dashboard are on the HTTP port."));
    }
    if broker.phase() == Phase::Starting {
        return Err(ErrorCode::Starting.with("the broker is starting; try again in a moment").into());
    }
    let address = forward::first_sender(broker, request.headers()).unwrap_or(peer.address);
    let caller = access::admit(broker, request.headers(), address).await?;
    let (head, body) = request.into_parts();
    let body = body::read(Request::from_parts(head.clone(), body), protocol.entries_memory()).await?;
    let place = place(&head, peer);
    if let Some(response) = endpoint.forwarder.pass_on(broker, peer, (&head, &body), place.scheme).await? {
        return Ok(response);
    }
    let (action, parameters) = protocol.read(&head, body)?;
    // The first word names the SDK and its version.
    let client = client_name(&head.headers, NAME);
    let mut call = Call {
        endpoint,
        session: broker.session(caller, client.split(' ').next().unwrap_or(NAME)),
        peer,
        place,
        path: head.uri.path(),
        trace_id: text_of(&head.headers, TRACE_ID),
    };
    let result = actions::run(&mut call, &action, &parameters).await?;
    Ok(protocol.answer(&action, result))
}

/// URLs have the scheme and the host by which the client has come, also through a proxy.
fn place<'a>(head: &'a Parts, peer: &Peer) -> Place<'a> {
    const HOST_BYTES_MAX: usize = 300;
    let host =
        text_of(&head.headers, header::HOST.as_str()).filter(|host| host.len() <= HOST_BYTES_MAX && host.parse::<Authority>().is_ok());
    let is_encrypted = text_of(&head.headers, FORWARDED_PROTO).map_or(peer.is_encrypted, |scheme| scheme.starts_with("https"));
    Place {
        scheme: if is_encrypted { "https" } else { "http" },
        host: host.unwrap_or("localhost"),
        region: Credential::of(&head.headers).region,
    }
}

/// The value of a header, if it is ASCII.
pub(crate) fn text_of<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}
