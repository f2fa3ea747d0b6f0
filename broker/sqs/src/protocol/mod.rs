//! The two SQS protocols. Actions handle only JSON; `form.rs` and `xml.rs` translate from and to
//! the older query protocol.

mod form;
mod xml;

use std::borrow::Cow;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::Response;
use bytes::Bytes;
use qwerq_proto::wire;
use qwerq_web::json_lists;
use serde_json::json;

use crate::error::{Error, Kind};
use crate::message::uuid;
use crate::request::text_of;

/// The header that names the action in the JSON protocol.
const TARGET: HeaderName = HeaderName::from_static("x-amz-target");

const REQUEST_ID: HeaderName = HeaderName::from_static("x-amzn-requestid");

/// The JSON that an action without a result returns.
const NO_RESULT: &[u8] = b"null";

/// The encoding of a client's requests and responses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    Json,
    /// Forms and XML.
    Query,
}

impl Protocol {
    pub(crate) fn of(headers: &HeaderMap) -> Protocol {
        let content_type = text_of(headers, header::CONTENT_TYPE).unwrap_or_default();
        let is_json = content_type.contains("json")
            || (headers.contains_key(TARGET) && !content_type.contains("form-urlencoded"));
        if is_json { Protocol::Json } else { Protocol::Query }
    }

    /// Returns the function that counts a body's entries before parsing and estimates their memory.
    /// Forms have their own limit.
    pub(crate) fn entries_memory(self) -> fn(&[u8]) -> Result<u64, wire::Error> {
        match self {
            Protocol::Json => json_lists::check_object,
            Protocol::Query => |_| Ok(0),
        }
    }

    /// Returns a request's action, and its parameters as JSON.
    pub(crate) fn read(self, head: &Parts, body: Bytes) -> Result<(Cow<'_, str>, Bytes), Error> {
        if self == Protocol::Query {
            let (action, parameters) = form::read(head.uri.query().unwrap_or_default(), &body)?;
            return Ok((action.into(), parameters));
        }
        let action =
            text_of(&head.headers, TARGET).and_then(|target| target.strip_prefix("AmazonSQS."));
        let action = action.ok_or_else(|| {
            Kind::MissingAction
                .with("Name the action in a header, such as X-Amz-Target: AmazonSQS.ListQueues.")
        })?;
        match body.trim_ascii() {
            // PHP writes an empty object as an empty list.
            b"" | b"[]" => Ok((action.into(), Bytes::from_static(b"{}"))),
            [b'{', ..] => Ok((action.into(), body)),
            _ => Err(Kind::Serialization.with("The body must be a JSON object.")),
        }
    }

    /// Builds the response for an action's JSON result.
    pub(crate) fn answer(self, action: &str, result: Vec<u8>) -> Response {
        let result = Some(result).filter(|result| result != NO_RESULT);
        self.response(StatusCode::OK, |request_id| match self {
            Protocol::Json => result.unwrap_or_else(|| b"{}".to_vec()),
            Protocol::Query => xml::answer(action, result, request_id).into_bytes(),
        })
    }

    /// Builds an error response.
    pub(crate) fn refusal(self, error: &Error) -> Response {
        let fault = if error.kind.is_fault_of_sender() { "Sender" } else { "Receiver" };
        let mut response = self.response(error.kind.status(), |request_id| match self {
            Protocol::Json => {
                json!({"__type": format!("com.amazonaws.sqs#{}", error.kind.name()), "message": error.message}).to_string().into_bytes()
            }
            Protocol::Query => xml::refusal(error, fault, request_id).into_bytes(),
        });
        let code = HeaderValue::try_from(format!("{};{fault}", error.kind.code()))
            .expect("codes are ASCII");
        response.headers_mut().insert("x-amzn-query-error", code);
        if error.kind == Kind::MethodNotAllowed {
            response
                .headers_mut()
                .insert(header::ALLOW, HeaderValue::from_static("GET, HEAD, POST"));
        }
        response
    }

    fn response(self, status: StatusCode, body: impl FnOnce(&str) -> Vec<u8>) -> Response {
        let request_id = uuid(rand::random());
        let mut response = Response::new(Body::from(body(&request_id)));
        *response.status_mut() = status;
        let content_type =
            if self == Protocol::Json { "application/x-amz-json-1.0" } else { "text/xml" };
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
        response.headers_mut().insert(
            REQUEST_ID,
            HeaderValue::from_maybe_shared(Bytes::from(request_id)).expect("a UUID is ASCII"),
        );
        response
    }
}
