//! The sign-in page. It has its own URL, and also replaces any other page for a visitor who is not
//! signed in.

use askama::Template;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use serde::Deserialize;
use utoipa::IntoParams;

use super::extract::LenientQuery;
use super::frame::{Appearance, Frame, page, page_with};

/// The query parameters of the sign-in page.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(super) struct Params {
    /// The dashboard path to open after signing in.
    next: String,
}

#[derive(Template)]
#[template(path = "sign_in.html")]
struct SignIn {
    frame: Frame,
    next: String,
}

/// The login page
#[utoipa::path(
    get, path = "/login", tag = "dashboard", security(()), params(Params),
    responses((status = 200, description = "The page", body = String, content_type = "text/html"))
)]
pub(super) async fn sign_in(
    headers: HeaderMap,
    LenientQuery(params): LenientQuery<Params>,
) -> Response {
    page(&content(Appearance::of(&headers, false), &params.next))
}

/// Renders the sign-in page in place of `path`. After signing in, the browser continues to `path`.
pub(super) fn in_place_of(path: &str, appearance: Appearance) -> Response {
    page_with(StatusCode::UNAUTHORIZED, &content(appearance, path))
}

fn content(appearance: Appearance, next: &str) -> SignIn {
    SignIn { frame: appearance.bare_frame("Sign in"), next: own_path(next).to_owned() }
}

/// Limits the target of a redirect to a path of this origin. `//host` and `/\host` name another
/// origin, also with a tab or a line break in between, which browsers remove. The page's
/// script removes a placeholder such as `{name}`.
fn own_path(next: &str) -> &str {
    let is_own = next.starts_with('/')
        && !next.starts_with("//")
        && !next.contains(|c: char| c == '\\' || c == '{' || c.is_control())
        && !next.starts_with("/login");
    if is_own { next } else { "/" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sign_in_redirects_only_to_same_origin_paths() {
        for (next, path) in [
            ("/queues/a?x=1", "/queues/a?x=1"),
            ("", "/"),
            ("//evil.example", "/"),
            ("/\\evil.example", "/"),
            ("/\t/evil.example", "/"),
            ("/\r\n/evil.example", "/"),
            ("/{name}/evil.example", "/"),
            ("https://evil.example", "/"),
            ("javascript:alert(1)", "/"),
            ("/login?next=/", "/"),
        ] {
            assert_eq!(own_path(next), path);
        }
    }
}
