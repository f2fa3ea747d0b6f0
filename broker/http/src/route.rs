//! Adds handlers to a router and to the OpenAPI document.
//!
//! axum compiles a stack of services for each handler type. Here all handlers have one type, so
//! that stack is compiled once instead of more than a hundred times.

use std::pin::Pin;
use std::sync::Arc;

use axum::extract::Request;
use axum::handler::Handler;
use axum::response::{IntoResponse, Response};
use utoipa::openapi::path::{HttpMethod, Operation};
use utoipa_axum::PathItemExt;
use utoipa_axum::router::UtoipaMethodRouter;

use crate::{HttpState, parameters};

/// Like [`utoipa_axum::routes`]: takes the `#[utoipa::path]` handlers of one path, and returns the
/// argument of `OpenApiRouter::routes`.
#[macro_export]
macro_rules! routes {
    ($($handler:path),+) => {{
        let mut route = $crate::route::Route::default();
        $(
            let mut schemas = ::std::mem::take(&mut route.0);
            let description = ::utoipa_axum::routes!(@resolve_types $handler : schemas);
            route.0 = schemas;
            $crate::route::add(&mut route, description, |request, state| {
                ::axum::handler::Handler::call($handler, request, state)
            });
        )+
        route
    }};
}

/// Returns the path of a `#[utoipa::path]` handler, and the handler as the router would call it.
macro_rules! handler {
    ($handler:path) => {{
        let mut schemas = Vec::new();
        let (path, operation, _) = ::utoipa_axum::routes!(@resolve_types $handler : schemas);
        let handler = $crate::route::AnyHandler::new(&operation, |request, state| {
            ::axum::handler::Handler::call($handler, request, state)
        });
        (path, handler)
    }};
}

/// The schemas, operations and handlers of one path.
pub type Route = UtoipaMethodRouter<HttpState>;

type ResponseFuture = Pin<Box<dyn Future<Output = Response> + Send>>;

/// Adds a handler with its path, operation and methods. [`routes!`](crate::routes) calls this.
///
/// A handler that changes something receives only the query parameters that its operation declares.
pub fn add(
    route: &mut Route,
    description: (String, Operation, Vec<HttpMethod>),
    handler: fn(Request, HttpState) -> ResponseFuture,
) {
    let (_, paths, router) = route;
    let (path, operation, methods) = description;
    let handler = AnyHandler::new(&operation, handler);

    for method in &methods {
        *router = std::mem::take(router).on(method.to_method_filter(), handler.clone());
    }
    paths.add_path_operation(&path, methods, operation);
}

/// Splits `/api/v1/queues/QUEUE/REST` into the queue, which is still percent-encoded, and the rest.
pub(crate) fn queue_and_rest(path: &str) -> Option<(&str, &str)> {
    path.strip_prefix("/api/v1/queues/")?.split_once('/')
}

/// The handler of any route.
#[derive(Clone)]
pub(crate) struct AnyHandler {
    run: fn(Request, HttpState) -> ResponseFuture,
    /// The names of its query parameters.
    declared: Arc<[String]>,
}

impl AnyHandler {
    pub(crate) fn new(
        operation: &Operation,
        run: fn(Request, HttpState) -> ResponseFuture,
    ) -> AnyHandler {
        AnyHandler { run, declared: parameters::declared(operation).collect() }
    }

    /// Checks the parameters of a request that changes something, and runs the handler.
    pub(crate) fn run(&self, mut request: Request, state: &HttpState) -> ResponseFuture {
        let state = state.clone();
        if !parameters::needs_check(&request) {
            return (self.run)(request, state);
        }

        let AnyHandler { run, declared } = self.clone();
        Box::pin(async move {
            match parameters::check(&mut request, &declared).await {
                Ok(()) => run(request, state).await,
                Err(problem) => problem.into_response(),
            }
        })
    }
}

impl Handler<AnyHandler, HttpState> for AnyHandler {
    type Future = ResponseFuture;

    fn call(self, request: Request, state: HttpState) -> ResponseFuture {
        self.run(request, &state)
    }
}
