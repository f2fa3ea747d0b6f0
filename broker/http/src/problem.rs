//! Errors over HTTP: an RFC 9457 problem with the broker's stable error code.
//!
//! The codes and their pages are those of the protocol (docs/errors/). This module only maps each
//! code to a status.

use axum::Json;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use qwerq_json::{NestedError, ProblemBody, RuleViolation};
use qwerq_proto::{APPLICATION_ERROR, ErrorCode, Excerpt, wire};

/// The media type of a problem.
pub(crate) const PROBLEM_JSON: &str = "application/problem+json";

/// The base URL of the error codes' pages.
const PAGES: &str = concat!(env!("CARGO_PKG_REPOSITORY"), "/blob/main/docs/errors/");

/// The HTTP status of a problem. For an item of a batch it is the status that the item would have
/// on its own.
pub(crate) fn status_of(body: &ProblemBody) -> StatusCode {
    StatusCode::from_u16(body.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

/// An error response.
#[derive(Debug)]
pub struct Problem(Box<ProblemBody>);

impl Problem {
    /// Creates a problem for an error that this crate detects before the request reaches the
    /// broker.
    pub(crate) fn new(code: ErrorCode, detail: impl Into<String>) -> Problem {
        code.with(detail).into()
    }

    /// Overrides the error code's usual status.
    pub(crate) fn with_status(mut self, status: StatusCode) -> Problem {
        self.0.status = status.as_u16();
        self
    }

    /// Prepends text to the detail.
    pub(crate) fn after(mut self, text: &str) -> Problem {
        self.0.detail = format!("{text}: {}", self.0.detail);
        self
    }

    /// Adds a machine-readable detail.
    pub(crate) fn detail(mut self, name: &str, value: impl ToString) -> Problem {
        self.0.details.insert(name.to_owned(), Excerpt::<4_096>::from(value.to_string()).into());
        self
    }

    /// Adds the value rules that a payload breaks.
    pub(crate) fn with_violations(mut self, violations: Vec<RuleViolation>) -> Problem {
        self.0.violations = violations;
        self
    }

    /// The stable name of its code.
    pub(crate) fn code(&self) -> &str {
        &self.0.code
    }

    /// Converts the problem to a protocol error.
    pub(crate) fn to_wire(&self) -> wire::Error {
        let body = &self.0;
        let details = body.details.clone().into_iter().collect();
        wire::Error {
            code: body.number,
            name: body.code.clone(),
            message: body.detail.clone(),
            details,
            ..wire::Error::default()
        }
    }

    /// Its JSON body, for responses with a result for each item.
    pub(crate) fn into_body(self) -> ProblemBody {
        *self.0
    }

    /// Converts the problem for use as a field of another object.
    pub(crate) fn nested(self) -> NestedError {
        NestedError::Problem(self.0)
    }
}

impl From<wire::Error> for Problem {
    fn from(error: wire::Error) -> Problem {
        let known = error.known_code();
        let (page, title) = if error.code == APPLICATION_ERROR {
            (
                "README.md#application-errors".to_owned(),
                "The handler rejected the call with an error code of its own.",
            )
        } else {
            (format!("{}.md", error.name), known.map_or("", ErrorCode::summary))
        };
        Problem(Box::new(ProblemBody {
            kind: format!("{PAGES}{page}"),
            title: title.to_owned(),
            status: known.map_or(StatusCode::INTERNAL_SERVER_ERROR, status).as_u16(),
            detail: error.message,
            number: error.code,
            details: error.details.into_iter().collect(),
            retry_after_ms: (error.retry_after_ms > 0).then_some(error.retry_after_ms),
            code: error.name,
            violations: Vec::new(),
        }))
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let status = status_of(&self.0);
        let retry_after_s = self.0.retry_after_ms.map(|ms| ms.div_ceil(1_000));
        let refusal = matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN)
            .then(|| self.to_wire());
        let mut response = (status, Json(self.0)).into_response();
        if let Some(refusal) = refusal {
            // For `denials.rs`.
            response.extensions_mut().insert(refusal);
        }
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(PROBLEM_JSON));
        if let Some(seconds) = retry_after_s {
            headers.insert(header::RETRY_AFTER, HeaderValue::from(seconds));
        }
        response
    }
}

/// Returns the HTTP status of an error code.
///
/// A 5xx status means that the broker itself has a problem, and a load balancer may then take it
/// out of service. So a call without a responder does not get one.
pub fn status(code: ErrorCode) -> StatusCode {
    use ErrorCode as E;
    match code {
        E::InvalidArgument
        | E::InvalidExpression
        | E::InvalidName
        | E::GroupRequired
        | E::InvalidHeader
        | E::Unsupported
        | E::UnknownSubscription
        | E::TlsRequired => StatusCode::BAD_REQUEST,
        E::Unauthorized => StatusCode::UNAUTHORIZED,
        E::ReservedQueue | E::OriginRefused | E::Forbidden => StatusCode::FORBIDDEN,
        E::QueueNotFound
        | E::GroupNotFound
        | E::GroupNotDeclared
        | E::SchemaNotFound
        | E::TokenNotFound
        | E::ScheduleNotFound
        | E::MessageNotFound => StatusCode::NOT_FOUND,
        E::MessageTooLarge | E::FrameTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        E::SchemaViolation | E::SchemaInvalid | E::TypeNotFound => StatusCode::UNPROCESSABLE_ENTITY,
        E::QueueExists
        | E::QueueFull
        | E::DedupFull
        | E::StaleLease
        | E::SubscriptionExists
        | E::AtomicRefused
        | E::WrongMode
        | E::GroupExists
        | E::TokenExists
        | E::ScheduleExists
        | E::WrongMessageState
        | E::ContractRequired
        | E::SchemaIncompatible
        | E::ContractUnknown
        | E::VersionRetired
        | E::RecordsOff
        | E::MessageFailed
        | E::HarmfulChange
        | E::DefinitionChanged
        | E::ReplyTypeMissing => StatusCode::CONFLICT,
        E::NoResponders | E::ResponderLost => StatusCode::FAILED_DEPENDENCY,
        E::Overloaded => StatusCode::TOO_MANY_REQUESTS,
        E::NotLeader | E::Draining | E::Cancelled | E::Starting => StatusCode::SERVICE_UNAVAILABLE,
        E::Timeout => StatusCode::GATEWAY_TIMEOUT,
        E::StorageFull => StatusCode::INSUFFICIENT_STORAGE,
        E::MalformedMessage => StatusCode::BAD_REQUEST,
        E::MalformedFrame
        | E::HelloRequired
        | E::HelloTimeout
        | E::VersionUnsupported
        | E::UnnegotiatedFlag
        | E::HeartbeatLost
        | E::CorrelationRequired
        | E::Internal => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wire_error_keeps_its_code_and_details() {
        let problem = Problem::from(
            ErrorCode::Overloaded.with("wait").detail("queue", "orders").retry_after_ms(10),
        );
        let json = serde_json::to_value(&problem.0).unwrap();
        assert_eq!(
            json,
            serde_json::json!({
                "type": format!("{PAGES}overloaded.md"),
                "title": ErrorCode::Overloaded.summary(),
                "status": 429,
                "detail": "wait",
                "code": "overloaded",
                "number": 2001,
                "details": {"queue": "orders"},
                "retry_after_ms": 10,
            })
        );

        let response = problem.into_response();
        assert_eq!(response.headers()["retry-after"], "1");
        assert_eq!(response.headers()["content-type"], PROBLEM_JSON);
    }
}
