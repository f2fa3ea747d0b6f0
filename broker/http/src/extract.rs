//! Request extractors that wrap those of axum and report failures as RFC 9457 problems.
//!
//! Every route that changes something takes [`JsonBody`], [`RawBody`] or [`NoBody`], and each of
//! them checks the Content-Type. A form on another site can send a body without a preflight, but
//! only as form data or text.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, StatusCode, header};
use bytes::Bytes;
use percent_encoding::percent_decode_str;
use qwerq_broker::front_end::{Caller, ClientId, LocalSession};
use qwerq_proto::{ErrorCode, wire};
use qwerq_web::peer::{Peer, client_name};
use qwerq_web::{body, json_lists};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::HttpState;
use super::json_text;
use super::problem::Problem;
use super::route::queue_and_rest;

/// The kind of a body, according to its Content-Type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BodyKind {
    /// `application/json`.
    Json,
    /// A raw payload: `application/x-protobuf`, `application/protobuf` or
    /// `application/octet-stream`.
    Raw,
}

impl BodyKind {
    /// Returns `None` if the Content-Type is missing or unsupported.
    pub(crate) fn of(headers: &HeaderMap) -> Option<BodyKind> {
        let mut values = headers.get_all(header::CONTENT_TYPE).iter();
        let (value, None) = (values.next()?, values.next()) else {
            return None;
        };
        let value = value.to_str().ok()?;
        let essence = value.split(';').next().unwrap_or_default().trim();
        let is = |name: &str| essence.eq_ignore_ascii_case(name);
        if is("application/json") {
            return Some(BodyKind::Json);
        }
        let raw = ["application/x-protobuf", "application/protobuf", "application/octet-stream"];
        raw.into_iter().any(is).then_some(BodyKind::Raw)
    }
}

/// Parameters of the path.
#[derive(Debug)]
pub(crate) struct Path<T>(pub(crate) T);

impl<S: Send + Sync, T: DeserializeOwned + Send> FromRequestParts<S> for Path<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Path<T>, Problem> {
        match axum::extract::Path::from_request_parts(parts, state).await {
            Ok(axum::extract::Path(value)) => Ok(Path(value)),
            Err(rejection) => Err(Problem::new(
                ErrorCode::InvalidArgument,
                format!("the path is not valid: {}", rejection.body_text()),
            )),
        }
    }
}

/// The queue in a path below `/api/v1/queues/`. Unlike [`Path`], it needs no router.
#[derive(Debug)]
pub(crate) struct QueueName(pub(crate) String);

impl<S: Send + Sync> FromRequestParts<S> for QueueName {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<QueueName, Problem> {
        let (queue, _) = queue_and_rest(parts.uri.path()).expect("it is the route of a queue");
        match percent_decode_str(queue).decode_utf8() {
            Ok(queue) => Ok(QueueName(queue.into_owned())),
            Err(_) => Err(Problem::new(
                ErrorCode::InvalidArgument,
                "the path is not valid: the name of the queue is not UTF-8",
            )),
        }
    }
}

/// Parameters of the query string.
#[derive(Debug)]
pub(crate) struct Query<T>(pub(crate) T);

impl<S: Send + Sync, T: DeserializeOwned> FromRequestParts<S> for Query<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Query<T>, Problem> {
        match axum::extract::Query::try_from_uri(&parts.uri) {
            Ok(axum::extract::Query(value)) => Ok(Query(value)),
            Err(rejection) => Err(Problem::new(
                ErrorCode::InvalidArgument,
                format!("the query is not valid: {}", rejection.body_text()),
            )),
        }
    }
}

/// A body in JSON.
#[derive(Debug)]
pub(crate) struct JsonBody<T>(pub(crate) T);

impl<S: Send + Sync, T: DeserializeOwned> FromRequest<S> for JsonBody<T> {
    type Rejection = Problem;

    async fn from_request(request: Request, _: &S) -> Result<JsonBody<T>, Problem> {
        parse(&read_json(request).await?).map(JsonBody)
    }
}

/// Reads the body of [`JsonBody`]. The future is boxed, so that it is compiled once and not for
/// each route.
fn read_json(request: Request) -> Pin<Box<dyn Future<Output = Result<Bytes, Problem>> + Send>> {
    Box::pin(async move {
        if BodyKind::of(request.headers()) != Some(BodyKind::Json) {
            return Err(content_type("this route takes application/json"));
        }
        let RawBody(bytes) = RawBody::from_request(request, &()).await?;
        Ok(bytes)
    })
}

/// An empty object.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Nothing {}

/// No body, or an empty object.
#[derive(Debug)]
pub(crate) struct NoBody;

impl<S: Send + Sync> FromRequest<S> for NoBody {
    type Rejection = Problem;

    async fn from_request(request: Request, state: &S) -> Result<NoBody, Problem> {
        let RawBody(body) = RawBody::from_request(request, state).await?;
        match body.is_empty() {
            true => Ok(NoBody),
            false => parse::<Nothing>(&body).map(|_| NoBody),
        }
    }
}

/// An unparsed body: a raw payload, or JSON whose entry counts are within the limits.
#[derive(Debug)]
pub(crate) struct RawBody(pub(crate) Bytes);

impl<S: Send + Sync> FromRequest<S> for RawBody {
    type Rejection = Problem;

    async fn from_request(request: Request, _: &S) -> Result<RawBody, Problem> {
        let (head, body) = request.into_parts();
        RawBody::read(&head, body).await
    }
}

/// A request's headers, and its body or the reason why that was refused. Unlike the extractor
/// `HeaderMap`, it does not copy the headers.
#[derive(Debug)]
pub(crate) struct HeadersAndBody(pub(crate) HeaderMap, pub(crate) Result<RawBody, Problem>);

impl<S: Send + Sync> FromRequest<S> for HeadersAndBody {
    type Rejection = Infallible;

    async fn from_request(request: Request, _: &S) -> Result<HeadersAndBody, Infallible> {
        let (head, body) = request.into_parts();
        let body = RawBody::read(&head, body).await;
        Ok(HeadersAndBody(head.headers, body))
    }
}

impl RawBody {
    async fn read(head: &Parts, body: Body) -> Result<RawBody, Problem> {
        let Some(kind) = BodyKind::of(&head.headers) else {
            let what = "POST, PUT and PATCH take application/json, application/x-protobuf or \
                application/octet-stream";
            return Err(content_type(what));
        };

        let entries_memory: fn(&[u8]) -> _ =
            if kind == BodyKind::Json { json_lists::check_body } else { |_| Ok(0) };
        read_body(head.extensions.get(), &head.headers, body, entries_memory).await.map(RawBody)
    }
}

/// Reads a body within the memory budget; see [`body::read`].
pub(crate) async fn read_body(
    peer: Option<&Peer>,
    headers: &HeaderMap,
    body: Body,
    entries_memory: fn(&[u8]) -> Result<u64, wire::Error>,
) -> Result<Bytes, Problem> {
    body::read(peer, headers, body, entries_memory).await.map_err(|error| {
        match error.known_code() {
            Some(ErrorCode::Unsupported) => {
                Problem::from(error).with_status(StatusCode::UNSUPPORTED_MEDIA_TYPE)
            }
            _ => error.into(),
        }
    })
}

/// Parses a body that must be a JSON object.
pub(crate) fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Problem> {
    parse_text(json_text::text(bytes)?)
}

/// Like [`parse`], for an element of an array.
pub(crate) fn parse_element<T: DeserializeOwned>(element: &RawValue) -> Result<T, Problem> {
    parse_text(element.get())
}

fn parse_text<T: DeserializeOwned>(text: &str) -> Result<T, Problem> {
    check_object(text)?;
    serde_json::from_str(text).map_err(invalid_body)
}

fn invalid_body(error: serde_json::Error) -> Problem {
    Problem::new(ErrorCode::InvalidArgument, format!("invalid request body: {error}"))
}

fn check_object(text: &str) -> Result<(), Problem> {
    // serde would also accept an array of the field values.
    let given = match text.as_bytes().first() {
        None => Some("is empty"),
        Some(b'[') => Some("is an array"),
        Some(b'"') => Some("is a string"),
        Some(b'-' | b'0'..=b'9') => Some("is a number"),
        Some(_) if matches!(text, "null" | "true" | "false") => Some("is not an object"),
        Some(_) => None,
    };
    if let Some(given) = given {
        let why = format!("the body {given}, and this route takes an object");
        return Err(Problem::new(ErrorCode::InvalidArgument, why));
    }
    Ok(())
}

/// Parses a single JSON object, or splits an array into its unparsed elements.
pub(crate) fn parse_one_or_many<T: DeserializeOwned>(
    bytes: &[u8],
) -> Result<OneOrMany<'_, T>, Problem> {
    let text = json_text::text(bytes)?;
    if !text.starts_with('[') {
        return parse_text(text).map(OneOrMany::One);
    }
    let items: Vec<&RawValue> = serde_json::from_str(text).map_err(|error| {
        Problem::new(ErrorCode::InvalidArgument, format!("the body is not a JSON array: {error}"))
    })?;
    Ok(OneOrMany::Many(items))
}

/// A body that is one object, or an array of them.
#[derive(Debug)]
pub(crate) enum OneOrMany<'a, T> {
    /// An object.
    One(T),
    /// An array, whose elements [`parse_element`] parses individually.
    Many(Vec<&'a RawValue>),
}

/// Validates a requested page size, or returns the default.
pub(crate) fn limit(given: Option<usize>, default: usize, max: usize) -> Result<usize, Problem> {
    match given {
        None => Ok(default),
        Some(limit) if (1..=max).contains(&limit) => Ok(limit),
        Some(limit) => Err(Problem::new(
            ErrorCode::InvalidArgument,
            format!("limit is {limit}, but must be 1 to {max}"),
        )),
    }
}

/// Returns the error for an unsupported Content-Type.
fn content_type(what: &str) -> Problem {
    let remedy = "set the Content-Type header, such as `Content-Type: application/json`";
    Problem::new(ErrorCode::Unsupported, format!("{what}; {remedy}"))
        .with_status(StatusCode::UNSUPPORTED_MEDIA_TYPE)
}

/// A broker session that lasts for one request.
#[derive(Debug)]
pub(crate) struct Session(pub(crate) LocalSession);

impl FromRequestParts<HttpState> for Session {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &HttpState) -> Result<Session, Problem> {
        Ok(Session(state.session(caller(parts)?, agent_name(&parts.headers))))
    }
}

/// The sender of a request about messages, whose sessions last beyond the request.
#[derive(Debug)]
pub(crate) struct Sender {
    pub(crate) peer: Peer,
    caller: Arc<Caller>,
}

impl Sender {
    /// Returns the session that the connection keeps for this caller and `client`.
    pub(crate) fn session(&self, state: &HttpState, client: ClientId<'_>) -> LocalSession {
        self.peer.sessions().get(&state.broker, &self.caller, client)
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Sender {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Sender, Problem> {
        let peer = parts.extensions.get::<Peer>().expect("the entrance adds it to each request");
        Ok(Sender { peer: peer.clone(), caller: caller(parts)? })
    }
}

/// Returns the client that the User-Agent names.
pub(crate) fn user_agent(headers: &HeaderMap) -> ClientId<'_> {
    ClientId::named(agent_name(headers))
}

fn agent_name(headers: &HeaderMap) -> &str {
    // A page cannot set its User-Agent, which would name the browser.
    const DASHBOARD: HeaderName = HeaderName::from_static("qwerq-dashboard");
    if headers.contains_key(DASHBOARD) { "dashboard" } else { client_name(headers, "http") }
}

/// Returns the caller that the access check authenticated.
pub fn caller(parts: &Parts) -> Result<Arc<Caller>, Problem> {
    let caller = parts.extensions.get::<Arc<Caller>>().cloned();
    caller.ok_or_else(|| Problem::new(ErrorCode::Internal, "the request has no caller identity"))
}
