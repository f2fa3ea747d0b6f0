//! Access control for HTTP: the token (or the cookie of a login), the Host header and the Origin
//! header.
//!
//! A web page can make a browser send requests to a broker on the same machine, through a name that
//! resolves to 127.0.0.1. The page cannot choose the Host header, so a broker without a token
//! accepts only host names that it knows. The page cannot choose its Origin either, or send JSON
//! without a preflight. So requests that change something are checked for both; `extract.rs` checks
//! the content type. `login.rs` keeps the logins.

use std::borrow::Cow;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::{Arc, LazyLock};

use axum::extract::{Request, State};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use qwerq_broker::front_end::{Broker, Interface};
use qwerq_broker::token::{Principal, Tokens};
use qwerq_proto::ErrorCode;
use qwerq_web::peer::Peer;
use qwerq_web::token::bearer;

use super::login::{Logins, end_with_login, uses_login};
use super::problem::Problem;

/// The methods and headers that CORS allows. A test compares the headers with those of the OpenAPI
/// document.
const CORS_METHODS: &str = "GET, POST, PUT, PATCH, DELETE";
const CORS_REQUEST_HEADERS: &str =
    "authorization, content-type, idempotency-key, accept, qwerq-message";
const CORS_RESPONSE_HEADERS: &str =
    "location, retry-after, qwerq-message, qwerq-dropped, qwerq-removed";

/// How long a browser may cache a preflight response, in seconds.
const CORS_MAX_AGE_S: &str = "600";

/// The access rules of the port.
#[derive(Debug)]
pub(crate) struct Access {
    broker: Broker,
    /// Lower case, without ports.
    allowed_hosts: Vec<String>,
    /// Lower case, without a trailing slash.
    allowed_origins: Vec<String>,
    logins: Logins,
}

impl Access {
    /// Creates the rules. `allowed_hosts` are case-insensitive names without ports, and matter only
    /// if the broker has no tokens. `allowed_origins` are the other sites whose pages may use this
    /// port, such as `https://app.example`.
    pub(crate) fn new(
        broker: Broker,
        allowed_hosts: &[String],
        allowed_origins: &[String],
    ) -> Access {
        let origin = |origin: &String| origin.trim_end_matches('/').to_ascii_lowercase();
        Access {
            broker,
            allowed_hosts: allowed_hosts.iter().map(|host| host.to_ascii_lowercase()).collect(),
            allowed_origins: allowed_origins.iter().map(origin).collect(),
            logins: Logins::default(),
        }
    }

    /// The broker's tokens.
    pub(crate) fn tokens(&self) -> &Tokens {
        self.broker.tokens()
    }

    /// The browser sessions.
    pub(crate) fn logins(&self) -> &Logins {
        &self.logins
    }

    /// Returns the owner of a request's token. If the broker has tokens, a request without one is
    /// refused. A valid cookie does not override a wrong Authorization header.
    fn check_token(&self, request: &Request) -> Result<Principal, Problem> {
        let headers = request.headers();
        let known = match headers.contains_key(header::AUTHORIZATION) {
            true => self.tokens().authenticate(bearer(headers).unwrap_or_default())?,
            false => match self.logins.authenticate(request) {
                Some(principal) => Some(principal),
                None => self.tokens().authenticate("")?,
            },
        };
        known.ok_or_else(|| {
            Problem::new(
                ErrorCode::Unauthorized,
                "send the broker's token as `Authorization: Bearer TOKEN`",
            )
        })
    }

    /// If the broker has no tokens, checks that the request uses an allowed host name.
    fn check_name(&self, request: &Request) -> Result<(), Problem> {
        if self.tokens().are_none() { self.check_host(request) } else { Ok(()) }
    }

    /// Refuses a request from a page of another site if it changes something or opens a WebSocket.
    fn check_origin(&self, request: &Request) -> Result<(), Problem> {
        let is_safe_method =
            matches!(*request.method(), Method::GET | Method::HEAD | Method::OPTIONS);
        if is_safe_method && !request.headers().contains_key(header::UPGRADE) {
            return Ok(());
        }

        for origin in request.headers().get_all(header::ORIGIN) {
            if !self.is_own_origin(origin, request.headers()) && !self.allows(origin) {
                let text = format!(
                    "web pages from origin {:?} may not use this broker; to allow them, start it \
                     with --allowed-origins",
                    String::from_utf8_lossy(origin.as_bytes())
                );
                return Err(Problem::new(ErrorCode::OriginRefused, text));
            }
        }
        Ok(())
    }

    /// Whether the page came from this port. The scheme is ignored, because a proxy may change it.
    fn is_own_origin(&self, origin: &HeaderValue, headers: &HeaderMap) -> bool {
        let authority = origin
            .to_str()
            .ok()
            .and_then(|origin| origin.strip_prefix("http://").or(origin.strip_prefix("https://")));
        let host = headers.get(header::HOST).and_then(|host| host.to_str().ok());
        authority.zip(host).is_some_and(|(authority, host)| authority.eq_ignore_ascii_case(host))
    }

    /// Returns whether `--allowed-origins` lists the origin.
    fn allows(&self, origin: &HeaderValue) -> bool {
        let Ok(origin) = origin.to_str() else { return false };
        self.allowed_origins.iter().any(|allowed| origin.eq_ignore_ascii_case(allowed))
    }

    /// Returns the request's Origin if `--allowed-origins` lists it.
    fn allowed_origin(&self, request: &Request) -> Option<HeaderValue> {
        request.headers().get(header::ORIGIN).filter(|origin| self.allows(origin)).cloned()
    }

    /// Refuses a request to a host name that is not allowed.
    fn check_host(&self, request: &Request) -> Result<(), Problem> {
        let mut named = named_hosts(request).peekable();
        if named.peek().is_none() {
            return Err(foreign_host(""));
        }
        match named.find(|host| !self.is_allowed_host(host)) {
            Some(foreign) => Err(foreign_host(&foreign)),
            None => Ok(()),
        }
    }

    /// Returns whether a Host header value is an IP address, localhost or an allowed name.
    fn is_allowed_host(&self, host: &str) -> bool {
        let Ok(authority) = host.parse::<Authority>() else {
            return false;
        };
        if host.contains('@') {
            return false;
        }
        let name = authority.host();
        let address = name.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
        name.eq_ignore_ascii_case("localhost")
            || name.parse::<Ipv4Addr>().is_ok()
            || address.is_some_and(|address| address.parse::<Ipv6Addr>().is_ok())
            || self.allowed_hosts.iter().any(|allowed| name.eq_ignore_ascii_case(allowed))
    }
}

/// Middleware for scrapers: it requires the token if one is set, and does not check the host name.
pub(crate) async fn require_token(
    State(access): State<Arc<Access>>,
    mut request: Request,
    next: Next,
) -> Response {
    match authorize(&access, &mut request, |access, request| access.check_token(request).map(Some))
        .await
    {
        Ok(()) => next.run(request).await,
        Err(problem) => {
            let address = token_sender(&request);
            refused(&access, address, problem).await
        }
    }
}

/// Middleware for routes that check the token themselves: the login, and WebSockets that send
/// HELLO.
pub(crate) async fn without_token(
    State(access): State<Arc<Access>>,
    request: Request,
    next: Next,
) -> Response {
    let checks = |access: &Access, request: &Request| {
        access.check_name(request)?;
        access.check_origin(request).map(|()| None)
    };
    guarded(&access, Box::new(request), |request| next.run(*request), checks).await
}

/// Middleware for all other routes: it checks the token first, or the host name if the broker has
/// no tokens.
pub(crate) fn guard<F: Future<Output = Response>>(
    access: &Access,
    request: Box<Request>,
    next: impl FnOnce(Box<Request>) -> F,
) -> impl Future<Output = Response> {
    let checks = |access: &Access, request: &Request| {
        let principal = access.check_token(request)?;
        if !is_forwarded(request) {
            access.check_name(request)?;
            access.check_origin(request)?;
        }
        Ok(Some(principal))
    };
    guarded(access, request, next, checks)
}

/// Whether a follower has forwarded the request. The client has addressed that node, so its rules
/// for hosts and origins apply, and it adds the CORS headers.
fn is_forwarded(request: &Request) -> bool {
    request.extensions().get::<Peer>().is_some_and(|peer| peer.is_forwarded)
}

/// The access checks for a group of routes. Checks that authenticate a token return its owner.
type Checks = fn(&Access, &Request) -> Result<Option<Principal>, Problem>;

/// Runs `checks`. A cluster node fetches the latest tokens before it refuses a request that has
/// one.
async fn authorize(access: &Access, request: &mut Request, checks: Checks) -> Result<(), Problem> {
    let mut decided = checks(access, request);
    let is_unknown_token = |problem: &Problem| {
        problem.code() == ErrorCode::Unauthorized.name() || access.tokens().are_none()
    };
    if let Some(address) =
        token_sender(request).filter(|_| decided.as_ref().is_err_and(is_unknown_token))
    {
        Box::pin(access.broker.learn_tokens(Some(address))).await?;
        decided = checks(access, request);
    }
    if let Some(principal) = decided? {
        attach_caller(request, principal);
    }
    Ok(())
}

/// Runs `checks` and then the handler, and handles CORS.
async fn guarded<F: Future<Output = Response>>(
    access: &Access,
    mut request: Box<Request>,
    next: impl FnOnce(Box<Request>) -> F,
    checks: Checks,
) -> Response {
    let foreign = access.allowed_origin(&request).filter(|_| !is_forwarded(&request));
    let response = match authorize(access, &mut request, checks).await {
        // A browser sends no token with a preflight, so the preflight is answered before the token
        // is checked. It reveals only which origins are allowed.
        _ if foreign.is_some() && is_preflight(&request) => preflight(),
        // The rare branches are boxed, so that the future of every other request stays small.
        Ok(()) if uses_login(&request) => Box::pin(end_with_login(access, request, next)).await,
        Ok(()) => next(request).await,
        Err(problem) => {
            let address = token_sender(&request);
            Box::pin(refused(access, address, problem)).await
        }
    };
    match foreign {
        Some(origin) => with_cors_headers(origin, response),
        None => response,
    }
}

/// Adds the authenticated caller to the request as an extension.
fn attach_caller(request: &mut Request, principal: Principal) {
    let peer = request.extensions().get::<Peer>().expect("the entrance adds it to each request");
    let caller = peer.caller(principal, Interface::Http);
    request.extensions_mut().insert(caller);
}

/// The client's address, if the request has presented a token.
fn token_sender(request: &Request) -> Option<IpAddr> {
    let peer = request
        .extensions()
        .get::<Peer>()
        .filter(|_| request.headers().contains_key(header::AUTHORIZATION));
    peer.map(|peer| peer.address.ip())
}

/// Builds the response to a refused request. A 401 includes `WWW-Authenticate`, and is delayed if
/// the address has presented many wrong tokens.
async fn refused(access: &Access, address: Option<IpAddr>, problem: Problem) -> Response {
    if problem.code() == ErrorCode::Unauthorized.name() {
        access.tokens().refuse(address).await;
    }
    let mut response = problem.into_response();
    if response.status() == StatusCode::UNAUTHORIZED {
        response.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    response
}

fn is_preflight(request: &Request) -> bool {
    request.method() == Method::OPTIONS
        && request.headers().contains_key(header::ACCESS_CONTROL_REQUEST_METHOD)
}

fn preflight() -> Response {
    let headers = [
        (header::ACCESS_CONTROL_ALLOW_METHODS, CORS_METHODS),
        (header::ACCESS_CONTROL_ALLOW_HEADERS, CORS_REQUEST_HEADERS),
        (header::ACCESS_CONTROL_MAX_AGE, CORS_MAX_AGE_S),
    ];
    (StatusCode::NO_CONTENT, headers).into_response()
}

/// Lets a page of `origin` read the response.
fn with_cors_headers(origin: HeaderValue, mut response: Response) -> Response {
    let headers = response.headers_mut();
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(
        header::ACCESS_CONTROL_EXPOSE_HEADERS,
        HeaderValue::from_static(CORS_RESPONSE_HEADERS),
    );
    headers.append(header::VARY, HeaderValue::from_static("origin"));
    response
}

fn foreign_host(host: &str) -> Problem {
    let text = format!(
        "this broker has no token, so it accepts requests only for IP addresses, localhost and \
         --allowed-hosts, not for {host:?}"
    );
    Problem::new(ErrorCode::OriginRefused, text)
}

/// Adds the security headers for browsers to a response.
pub(crate) fn add_security_headers(headers: &mut HeaderMap) {
    /// The headers of a response that has only a content type. Copying them is much faster than
    /// inserting them.
    static USUAL: LazyLock<HeaderMap> = LazyLock::new(|| {
        let mut headers = HeaderMap::new();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(""));
        insert_security_headers(&mut headers);
        headers
    });

    match headers.get(header::CONTENT_TYPE).filter(|_| headers.len() == 1) {
        Some(content_type) => {
            let mut usual = USUAL.clone();
            *usual.get_mut(header::CONTENT_TYPE).expect("it has one") = content_type.clone();
            *headers = usual;
        }
        None => insert_security_headers(headers),
    }
}

fn insert_security_headers(headers: &mut HeaderMap) {
    for (name, value) in [
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::X_FRAME_OPTIONS, "DENY"),
        (header::REFERRER_POLICY, "same-origin"),
        (header::CONTENT_SECURITY_POLICY, "default-src 'none'; frame-ancestors 'none'"),
        (header::CACHE_CONTROL, "no-store"),
        (header::HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
        (header::HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
    ] {
        // A page with its own scripts and styles has set its own policy.
        headers.entry(name).or_insert(HeaderValue::from_static(value));
    }
}

/// Every host that the request names, in its target and in its Host headers. Proxies and servers
/// differ in which one they use, so all of them must be allowed.
fn named_hosts(request: &Request) -> impl Iterator<Item = Cow<'_, str>> {
    let target = request.uri().authority().map(|authority| authority.as_str().into());
    let headers = request.headers().get_all(header::HOST).iter();
    target.into_iter().chain(headers.map(|value| String::from_utf8_lossy(value.as_bytes())))
}
