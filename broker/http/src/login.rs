//! Browser login sessions. A browser sends the token once, and gets a cookie that scripts cannot
//! read.
//!
//! A login is a random id, whose digest this process keeps in memory, so a restart ends all logins.
//! Clients that send the token with each request need no login. Long polls and WebSockets end with
//! their login: see [`end_with_login`].

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use axum::Extension;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use qwerq_broker::front_end::Caller;
use qwerq_broker::token::Principal;
use qwerq_json::ProblemBody;
use qwerq_proto::ErrorCode;
use qwerq_web::peer::Peer;
use serde::Deserialize;
use sha2::{Digest, Sha256};
use tokio::sync::watch;
use tokio::time::timeout_at;
use utoipa::ToSchema;

use super::HttpState;
use super::access::Access;
use super::extract::{JsonBody, NoBody, Nothing};
use super::login_cookies;
use super::problem::Problem;

/// How long a login lasts.
const LIFETIME: Duration = Duration::from_secs(12 * 60 * 60);

/// Maximum number of logins. Beyond that, the token with the most logins loses its oldest one.
const LOGINS_MAX: usize = 1_024;

/// The active logins.
#[derive(Debug, Default)]
pub(crate) struct Logins {
    /// Keyed by the digest of the id, so that lookup timing does not reveal how much of an id was
    /// correct.
    known: Mutex<HashMap<[u8; 32], LoginState>>,
}

/// One login.
#[derive(Debug)]
struct LoginState {
    principal: Principal,
    until: Instant,
    /// Carries no values. Dropping it wakes each [`LoginEnd`].
    alive: watch::Sender<()>,
}

impl LoginState {
    fn is_valid(&self) -> bool {
        self.until > Instant::now() && self.principal.check().is_ok()
    }
}

/// A request extension that signals when the request's login ends.
#[derive(Debug, Clone)]
pub(crate) struct LoginEnd {
    until: Instant,
    alive: watch::Receiver<()>,
}

impl LoginEnd {
    /// Completes when the user logs out or the login expires.
    pub(crate) async fn reached(mut self) {
        let _either = timeout_at(self.until.into(), self.alive.changed()).await;
    }
}

impl Logins {
    /// Begins a login for the owner of a token, and returns its id.
    fn begin(&self, principal: Principal) -> String {
        let id: [u8; 32] = rand::random();
        let id = hex::encode(id);
        let mut known = self.lock();
        known.retain(|_, login| login.is_valid());
        if known.len() >= LOGINS_MAX {
            let mut of_token: HashMap<String, Vec<(Instant, [u8; 32])>> = HashMap::new();
            #[expect(
                clippy::iter_over_hash_type,
                reason = "the oldest login is the same in any order"
            )]
            for (digest, login) in known.iter() {
                of_token
                    .entry(login.principal.to_string())
                    .or_default()
                    .push((login.until, *digest));
            }
            let most_logins = of_token.into_values().max_by_key(Vec::len).unwrap_or_default();
            if let Some((_, oldest)) = most_logins.into_iter().min() {
                known.remove(&oldest);
            }
        }

        known.insert(
            digest(&id),
            LoginState {
                principal,
                until: Instant::now() + LIFETIME,
                alive: watch::Sender::new(()),
            },
        );
        id
    }

    /// Returns the owner of a request's login cookie. A login is valid only as long as its token.
    pub(crate) fn authenticate(&self, request: &Request) -> Option<Principal> {
        self.find(request, |login| login.principal.clone())
    }

    /// Applies `read` to the request's login, if it has a valid one.
    fn find<T>(&self, request: &Request, read: impl Fn(&LoginState) -> T) -> Option<T> {
        let known = self.lock();
        login_cookies::accepted_ids(request)
            .find_map(|id| known.get(&digest(id)).filter(|login| login.is_valid()))
            .map(read)
    }

    fn end(&self, headers: &HeaderMap) {
        let mut known = self.lock();
        for id in login_cookies::ids(headers) {
            known.remove(&digest(id));
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<[u8; 32], LoginState>> {
        // A panic cannot leave the data inconsistent.
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn digest(id: &str) -> [u8; 32] {
    Sha256::digest(id).into()
}

/// Whether a request that has passed the access check was authenticated by its login cookie.
pub(crate) fn uses_login(request: &Request) -> bool {
    let caller = request.extensions().get::<Arc<Caller>>();
    caller.is_some_and(|caller| !matches!(caller.principal, Principal::Anonymous(_)))
        && !request.headers().contains_key(header::AUTHORIZATION)
}

/// Runs a request after the access check. A request that was authenticated by a login, such as a
/// waiting fetch, is cancelled when the login ends. A WebSocket outlives its request, so it gets
/// the [`LoginEnd`] and must watch it itself.
pub(crate) async fn end_with_login<F: Future<Output = Response>>(
    access: &Access,
    mut request: Box<Request>,
    next: impl FnOnce(Box<Request>) -> F,
) -> Response {
    if let Some(end) = access
        .logins()
        .find(&request, |login| LoginEnd { until: login.until, alive: login.alive.subscribe() })
    {
        request.extensions_mut().insert(end.clone());
        tokio::select! {
            biased;
            response = next(request) => return response,
            () = end.reached() => {}
        }
    }

    (
        [(header::WWW_AUTHENTICATE, "Bearer")],
        Problem::new(ErrorCode::Unauthorized, "the login session is no longer valid; log in again"),
    )
        .into_response()
}

/// The body of a login.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Login {
    /// The broker's token. Spaces around it are ignored.
    token: String,
}

/// Log in
///
/// Sets the cookie that a browser presents instead of the token. A broker without tokens sets no
/// cookie.
#[utoipa::path(
    post, path = "/api/v1/login", tag = "access", security(()), request_body = Login,
    responses(
        (status = 204, description = "Logged in", headers(("set-cookie" = String, description = "The login, for twelve hours"))),
        (status = 401, description = "The token is wrong", body = ProblemBody, content_type = "application/problem+json"),
    )
)]
pub(crate) async fn login(
    State(state): State<HttpState>,
    peer: Option<Extension<Peer>>,
    headers: HeaderMap,
    JsonBody(login): JsonBody<Login>,
) -> Result<Response, Problem> {
    let access: &Arc<Access> = state.access();
    // A pasted token often ends with a space or a line break.
    let token = login.token.trim();
    if !matches!(
        access.tokens().authenticate(token),
        Ok(Some(Principal::Admin | Principal::Token(_)))
    ) {
        state.broker.learn_tokens(peer.as_ref().map(|Extension(peer)| peer.address.ip())).await?;
    }
    match access.tokens().authenticate(token)? {
        Some(Principal::Anonymous(_)) => Ok(StatusCode::NO_CONTENT.into_response()),
        Some(principal) => {
            // The new cookie replaces the old one, so end the old login now: no logout could reach
            // it later.
            access.logins().end(&headers);
            let is_encrypted = peer.is_some_and(|Extension(peer)| peer.is_encrypted);
            let id = access.logins().begin(principal);
            Ok(login_cookies::set(&headers, &id, LIFETIME, is_encrypted))
        }
        None => {
            access.tokens().refuse(peer.map(|Extension(peer)| peer.address.ip())).await;
            let text = "the broker does not know this token; use the value of --auth-token, or a \
                secret from `qwer-q token create`";
            Err(Problem::new(ErrorCode::Unauthorized, text))
        }
    }
}

/// Log out
#[utoipa::path(
    post, path = "/api/v1/logout", tag = "access", security(()), request_body = Nothing,
    responses((status = 204, description = "Logged out", headers(("set-cookie" = String, description = "Deletes the cookie"))))
)]
pub(crate) async fn logout(
    State(state): State<HttpState>,
    headers: HeaderMap,
    NoBody: NoBody,
) -> Response {
    state.access().logins().end(&headers);
    login_cookies::set(&headers, "", Duration::ZERO, false)
}

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::*;
    use crate::login_cookies::COOKIE;

    fn request(cookie: &str) -> Request {
        Request::builder().header(header::COOKIE, cookie).body(Body::empty()).unwrap()
    }

    #[test]
    fn a_login_is_known_until_it_ends() {
        let logins = Logins::default();
        let one = logins.begin(Principal::Admin);
        let other = logins.begin(Principal::Admin);
        assert!(logins.authenticate(&request(&format!("theme=dark; {COOKIE}={one}"))).is_some());
        for wrong in ["", "0", &one[1..], &format!("{one}0")] {
            assert!(
                logins.authenticate(&request(&format!("{COOKIE}={wrong}"))).is_none(),
                "{wrong:?}"
            );
        }
        assert!(logins.authenticate(&request(&format!("x{COOKIE}={one}"))).is_none());
        logins.end(request(&format!("{COOKIE}={one}")).headers());
        assert!(logins.authenticate(&request(&format!("{COOKIE}={one}"))).is_none());
        assert!(logins.authenticate(&request(&format!("{COOKIE}={other}"))).is_some());
    }

    #[test]
    fn a_token_that_logs_in_too_often_ends_only_its_own_logins() {
        let logins = Logins::default();
        let other = logins.begin(Principal::Anonymous(Arc::default()));
        let first = logins.begin(Principal::Admin);
        for _ in 0..LOGINS_MAX {
            logins.begin(Principal::Admin);
        }
        assert!(logins.authenticate(&request(&format!("{COOKIE}={first}"))).is_none());
        assert!(logins.authenticate(&request(&format!("{COOKIE}={other}"))).is_some());
        assert_eq!(logins.lock().len(), LOGINS_MAX);
    }
}
