//! The interface to the `qwerq-dashboard` crate: the routes that it adds and the data that its
//! pages read.
//!
//! The dashboard is a crate of its own so that the first build can leave it unoptimised. No request
//! of the API runs its code.

use std::pin::Pin;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, Method, header};
use axum::middleware::Next;
use axum::response::Response;
use utoipa_axum::router::OpenApiRouter;

pub use crate::api::clients::{Connection, Consumer, all as consumers, connected};
pub use crate::extract::caller;
pub use crate::problem::{Problem, status};
pub use crate::problem_view::ProblemView;
pub use crate::router_totals::RouterTotals;

use crate::HttpState;

/// The future that a middleware returns.
pub type PendingResponse = Pin<Box<dyn Future<Output = Response> + Send>>;

/// The routes and middleware that the dashboard adds to the HTTP port. The routes include their
/// OpenAPI descriptions.
#[derive(Debug, Clone, Copy)]
pub struct Dashboard {
    /// The pages that need the token or a login. There must be at least one.
    pub pages: fn() -> OpenApiRouter<HttpState>,
    /// The routes that a visitor needs before signing in.
    pub open: fn() -> OpenApiRouter<HttpState>,
    /// Middleware that replaces a problem with a page. It runs only when a browser asks for a page.
    pub instead_of_problems: fn(Request, Next) -> PendingResponse,
}

/// Middleware for the group of routes that has the dashboard's pages.
pub(crate) async fn instead_of_problems(
    State(dashboard): State<Dashboard>,
    request: Request,
    next: Next,
) -> Response {
    let is_page = *request.method() == Method::GET
        && accepts_html(request.headers())
        && !request.uri().path().starts_with("/api/");
    if is_page {
        (dashboard.instead_of_problems)(request, next).await
    } else {
        next.run(request).await
    }
}

fn accepts_html(headers: &HeaderMap) -> bool {
    headers
        .get(header::ACCEPT)
        .and_then(|value| value.to_str().ok())
        .is_some_and(|value| value.contains("text/html"))
}
