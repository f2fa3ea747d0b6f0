//! Which requests a follower forwards to the leader, and the errors if that fails.
//!
//! Publishers and workers may talk to any node. Operators' requests get `not-leader`, because their
//! responses may be streamed. `qwerq_web::forward` has the mechanism.

use axum::body::Body;
use axum::extract::Request;
use axum::http::Method;
use axum::response::Response;
use qwerq_broker::front_end::Broker;
use qwerq_proto::ErrorCode;
use qwerq_web::forward::Failure;
use qwerq_web::peer::Peer;

use crate::HttpState;
use crate::extract::read_body;
use crate::login::uses_login;
use crate::problem::Problem;
use crate::route::queue_and_rest;

/// Where a request is handled.
pub(crate) enum Place {
    /// This node must handle the request.
    Here(Request),
    /// The leader has responded.
    Leader(Response),
}

/// What a request does while the leader has it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// It has an effect, so its response matters.
    Acts,
    /// It only waits, and ending it loses nothing.
    Polls,
}

/// Returns `None` for a request that is not forwarded.
fn kind_of(request: &Request) -> Option<Kind> {
    let (_, rest) = queue_and_rest(request.uri().path())?;
    match (request.method(), rest) {
        (&Method::POST, "fetch") => Some(Kind::Polls),
        (
            &Method::POST,
            "messages" | "delayed/cancel" | "call" | "ack" | "nack" | "reject" | "release"
            | "extend" | "progress",
        ) => Some(Kind::Acts),
        (&Method::GET, _) if rest.starts_with("messages/") && rest.ends_with("/status") => {
            Some(Kind::Polls)
        }
        _ => None,
    }
}

/// Forwards a request that has passed the access checks, if it is one of a publisher or a worker.
pub(crate) async fn forward(state: &HttpState, request: Request) -> Result<Place, Problem> {
    // Only this node knows its logins.
    let uses_login = uses_login(&request);
    let peer = request.extensions().get::<Peer>().cloned();
    let (Some(kind), Some(peer), false) = (kind_of(&request), peer, uses_login) else {
        return Ok(Place::Here(request));
    };

    let (head, body) = request.into_parts();
    let body = read_body(Some(&peer), &head.headers, body, |_| Ok(0)).await?;
    peer.waits(body.len());

    let forwarded = tokio::select! {
        biased;
        forwarded = state.forwarder.forward(&peer, &head, &body) => forwarded,
        () = state.forwarder.ends_long_polls(), if kind == Kind::Polls => {
            let text = "this node is shutting down; send the request to another node";
            return Err(Problem::new(ErrorCode::Draining, text));
        }
    };
    match forwarded.map_err(|failure| problem(&state.broker, failure))? {
        Some(response) => Ok(Place::Leader(response)),
        None => {
            // The handler reserves the body's memory anew.
            peer.waits(0);
            Ok(Place::Here(Request::from_parts(head, Body::from(body))))
        }
    }
}

fn problem(broker: &Broker, failure: Failure) -> Problem {
    match failure {
        Failure::NoLeader(error) | Failure::ClientGone(error) => error.into(),
        Failure::NotReached { leader, why } | Failure::Unsupported { leader, why } => {
            tracing::debug!(target: "qwerq_broker::http::forward", leader, why, "a request cannot be forwarded");
            let status = broker.cluster_status().expect("only a node of a cluster forwards");
            status.not_leader().into()
        }
        Failure::Lost { leader } => {
            let text = format!(
                "the request was forwarded to node {leader}, which has not answered; it may have \
                 taken effect, so check before you repeat it"
            );
            Problem::new(ErrorCode::Timeout, text)
        }
    }
}
