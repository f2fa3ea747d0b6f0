//! The cookies that carry the id of a login.
//!
//! Browsers share cookies among all ports of a host, so they also get cookies whose names end with
//! the port. A broker ignores the ids of other brokers.
//!
//! The login cookie is `SameSite=Strict`, so no other site can cause a request to the API with it.
//! A browser also withholds it when the user follows a link, such as one in an alert. For that case
//! there is a second, `SameSite=Lax` cookie. It is accepted only for pages, which change nothing.

use std::time::Duration;

use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};

/// The name of the login cookie, without the port.
pub(crate) const COOKIE: &str = "qwerq_login";

/// The name of the cookie for links from other sites, without the port.
const LINK_COOKIE: &str = "qwerq_link";

/// Returns the login ids that may authenticate a request.
pub(crate) fn accepted_ids(request: &Request) -> impl Iterator<Item = &str> {
    let is_page = matches!(*request.method(), Method::GET | Method::HEAD)
        && !request.uri().path().starts_with("/api/")
        && !request.headers().contains_key(header::UPGRADE);
    let of_link = values(request.headers(), LINK_COOKIE).filter(move |_| is_page);
    ids(request.headers()).chain(of_link)
}

/// Returns the values of all login cookies.
pub(crate) fn ids(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    values(headers, COOKIE)
}

fn values<'a>(headers: &'a HeaderMap, prefix: &'static str) -> impl Iterator<Item = &'a str> {
    let lines = headers.get_all(header::COOKIE).iter().filter_map(|value| value.to_str().ok());
    lines
        .flat_map(|line| line.split(';'))
        .filter_map(move |pair| Some(pair.trim().strip_prefix(prefix)?.split_once('=')?.1))
}

/// Builds the response that sets the cookies, given the headers of its request. With `is_secure`,
/// the browser sends them only over TLS.
pub(crate) fn set(request: &HeaderMap, id: &str, lifetime: Duration, is_secure: bool) -> Response {
    // Programs expect the name in the OpenAPI document. Browsers always send an origin.
    let mut cookies = vec![(COOKIE.to_owned(), "Strict")];
    if let Some(port) = request.get(header::ORIGIN).map(port) {
        cookies.push((format!("{COOKIE}_{port}"), "Strict"));
        cookies.push((format!("{LINK_COOKIE}_{port}"), "Lax"));
    }

    let secure = if is_secure { "; Secure" } else { "" };
    let seconds = lifetime.as_secs();
    let mut response = StatusCode::NO_CONTENT.into_response();
    for (name, same_site) in cookies {
        let cookie = format!(
            "{name}={id}; Path=/; HttpOnly; SameSite={same_site}; Max-Age={seconds}{secure}"
        );
        let cookie = HeaderValue::from_str(&cookie).expect("digits and our own text");
        response.headers_mut().append(header::SET_COOKIE, cookie);
    }
    response
}

/// Returns the port in the client's URL, or 0 if that names none. Behind a tunnel or in a
/// container, it is not the port that the broker listens on.
fn port(origin: &HeaderValue) -> u16 {
    let address = Uri::try_from(origin.as_bytes()).ok();
    address.and_then(|address| address.port_u16()).unwrap_or(0)
}
