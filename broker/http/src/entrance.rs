//! Passes each request to the router, or directly to the handler of a publish, fetch or settlement.
//!
//! axum's layers cost more than such a request itself. The direct way calls the same middleware
//! functions, in the order in which `router` layers them, and the same handler.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::Method;
use axum::response::{IntoResponse, Response};
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use qwerq_broker::front_end::Task;
use qwerq_web::peer::Peer;
use qwerq_web::server::Handler;

use crate::route::{AnyHandler, queue_and_rest};
use crate::{HttpState, access, api, middleware};

/// A POST route of a queue that bypasses the router.
pub(crate) struct DirectRoute {
    /// The part of its path after the queue.
    action: String,
    timeout: Duration,
    handler: AnyHandler,
}

impl DirectRoute {
    /// Takes the result of `handler!`.
    pub(crate) fn new(timeout: Duration, (path, handler): (String, AnyHandler)) -> DirectRoute {
        let (_, action) = queue_and_rest(&path).expect("it is the route of a queue");
        DirectRoute { action: action.to_owned(), timeout, handler }
    }
}

/// The handler of the HTTP port.
pub(crate) struct Entrance {
    state: HttpState,
    direct: Vec<DirectRoute>,
    router: TowerToHyperService<Router>,
}

impl Entrance {
    pub(crate) fn new(state: HttpState, router: Router) -> Entrance {
        Entrance { state, direct: api::direct_routes(), router: TowerToHyperService::new(router) }
    }

    /// Returns the index of the request's direct route.
    fn direct_route(&self, request: &Request) -> Option<usize> {
        let (_, action) = queue_and_rest(request.uri().path())?;
        let at = self.direct.iter().position(|route| route.action == action)?;
        (request.method() == Method::POST).then_some(at)
    }

    async fn run_directly(self: Arc<Self>, at: usize, request: Box<Request>) -> Response {
        let state = &self.state;
        let route = &self.direct[at];
        let handle = |request: Box<Request>| route.handler.run(*request, state);
        let rest = |request| middleware::rest(state, route.timeout, request, handle);
        let guarded = |request| access::guard(state.access(), request, rest);
        middleware::all(&state.broker, request, guarded).await
    }
}

impl Handler for Entrance {
    fn handle(self: Arc<Self>, peer: Peer, mut request: Request) -> Task<Response> {
        let sender = self.state.forwarder.sender(peer, request.headers());
        request.extensions_mut().insert(sender);
        match self.direct_route(&request) {
            Some(at) => Box::pin(self.run_directly(at, Box::new(request))),
            None => Box::pin(async move { self.router.call(request).await.into_response() }),
        }
    }
}
