//! Replaces JSON problem responses with pages: the sign-in page for a 401, and an error page
//! otherwise.
//!
//! This applies only when a browser requests a page. API responses are unchanged.

use axum::extract::Request;
use axum::http::{StatusCode, header};
use axum::middleware::Next;
use axum::response::Response;
use qwerq_proto::ErrorCode;

use super::frame::{Appearance, ErrorPage};
use super::sign_in;

/// Middleware for page requests from browsers.
pub(super) async fn instead_of_problems(request: Request, next: Next) -> Response {
    let path = request.uri().path_and_query().map_or("/", |path| path.as_str()).to_owned();
    let appearance = Appearance::of(request.headers(), false);
    let response = next.run(request).await;
    if is_html(&response) {
        return response;
    }

    match response.status() {
        StatusCode::UNAUTHORIZED => {
            let mut page = sign_in::in_place_of(&path, appearance);
            if let Some(challenge) = response.headers().get(header::WWW_AUTHENTICATE) {
                page.headers_mut().insert(header::WWW_AUTHENTICATE, challenge.clone());
            }
            page
        }
        StatusCode::NOT_FOUND => in_words(
            appearance,
            StatusCode::NOT_FOUND,
            ErrorCode::Unsupported,
            "There is no such page.",
        ),
        StatusCode::SERVICE_UNAVAILABLE => {
            let text = "The broker is loading its stored data. Reload this page in a moment.";
            in_words(appearance, StatusCode::SERVICE_UNAVAILABLE, ErrorCode::Starting, text)
        }
        StatusCode::GATEWAY_TIMEOUT => in_words(
            appearance,
            StatusCode::GATEWAY_TIMEOUT,
            ErrorCode::Timeout,
            "The broker took too long to answer.",
        ),
        _ => response,
    }
}

fn in_words(appearance: Appearance, status: StatusCode, code: ErrorCode, text: &str) -> Response {
    ErrorPage { appearance, error: Box::new(code.with(text)) }.with_status(status)
}

fn is_html(response: &Response) -> bool {
    response
        .headers()
        .get(header::CONTENT_TYPE)
        .and_then(|value| value.to_str().ok())
        .is_some_and(|value| value.starts_with("text/html"))
}
