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
    let handler = AnyHandler { run: handler, declared: parameters::declared(&operation).collect() };

    for method in &methods {
        *router = std::mem::take(router).on(method.to_method_filter(), handler.clone());
    }
    paths.add_path_operation(&path, methods, operation);
}

#[derive(Clone)]
struct AnyHandler {
    run: fn(Request, HttpState) -> ResponseFuture,
    /// The names of its query parameters.
    declared: Arc<[String]>,
}

impl Handler<AnyHandler, HttpState> for AnyHandler {
    type Future = ResponseFuture;

    fn call(self, mut request: Request, state: HttpState) -> ResponseFuture {
        if request.method().is_safe() {
            return (self.run)(request, state);
        }
        Box::pin(async move {
            match parameters::check(&mut request, &self.declared).await {
                Ok(()) => (self.run)(request, state).await,
                Err(problem) => problem.into_response(),
            }
        })
    }
}
