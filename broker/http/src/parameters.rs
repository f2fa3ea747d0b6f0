//! Refuses a request that changes something if it has a parameter that its route does not declare.
//!
//! A client that sends `DELETE ..?only_if_empty=true` relies on the condition, so ignoring it could
//! lose messages. `route` applies this check to every handler whose method is not safe. The
//! extractors refuse unknown keys in the bodies that they read.

use axum::body::to_bytes;
use axum::extract::Request;
use axum::http::{Method, Uri};
use percent_encoding::percent_decode_str;
use qwerq_proto::{ErrorCode, Excerpt};
use utoipa::openapi::RefOr;
use utoipa::openapi::path::{Operation, ParameterIn};

use crate::extract::{Nothing, parse};
use crate::problem::Problem;

/// The tracing ids that every route accepts, in lower case and without `_` and `-`.
const TRACING_IDS: [&str; 5] = ["correlationid", "requestid", "trace", "traceid", "traceparent"];

/// The maximum size of the body of a DELETE, which may only be an empty object.
const DELETE_BODY_BYTES_MAX: usize = 1 << 10;

/// Returns the names of the query parameters in a handler's `#[utoipa::path]`.
pub(crate) fn declared(operation: &Operation) -> impl Iterator<Item = String> {
    operation.parameters.iter().flatten().filter_map(|parameter| match parameter {
        RefOr::T(it) if it.parameter_in == ParameterIn::Query => Some(it.name.clone()),
        _ => None,
    })
}

/// Whether the request changes something, and has a query or a body that no handler reads.
pub(crate) fn needs_check(request: &Request) -> bool {
    let method = request.method();
    !method.is_safe() && (request.uri().query().is_some() || method == Method::DELETE)
}

/// Refuses the request, or leaves only the `declared` parameters in its query.
pub(crate) async fn check(request: &mut Request, declared: &[String]) -> Result<(), Problem> {
    if let Some(query) = request.uri().query() {
        let kept = declared_pairs(query, declared)?;
        set_query(request, &kept);
    }

    if request.method() == Method::DELETE {
        let body = to_bytes(std::mem::take(request.body_mut()), DELETE_BODY_BYTES_MAX).await;
        if !body.is_ok_and(|body| body.is_empty() || parse::<Nothing>(&body).is_ok()) {
            let why = "a DELETE takes no body, so nothing was changed; send it without one";
            return Err(Problem::new(ErrorCode::InvalidArgument, why));
        }
    }
    Ok(())
}

/// Replaces the query of a request with some of its own `name=value` pairs, joined by `&`.
pub(crate) fn set_query(request: &mut Request, query: &str) {
    let mark = if query.is_empty() { "" } else { "?" };
    let target = format!("{}{mark}{query}", request.uri().path());
    let mut parts = request.uri().clone().into_parts();
    parts.path_and_query = Some(target.parse().expect("it has the characters of a valid target"));
    *request.uri_mut() = Uri::from_parts(parts).expect("only the query has changed");
}

/// Returns the query without the cache buster `_` and the tracing ids.
fn declared_pairs(query: &str, declared: &[String]) -> Result<String, Problem> {
    let mut kept = Vec::new();
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let name = pair.split_once('=').map_or(pair, |(name, _)| name);
        let name = percent_decode_str(name).decode_utf8_lossy();
        if declared.iter().any(|known| *known == name) {
            kept.push(pair);
        } else if name != "_" && !is_tracing_id(&name) {
            return Err(unknown(&name, declared));
        }
    }
    Ok(kept.join("&"))
}

fn is_tracing_id(name: &str) -> bool {
    TRACING_IDS.contains(&name.replace(['_', '-'], "").to_ascii_lowercase().as_str())
}

fn unknown(name: &str, declared: &[String]) -> Problem {
    let name = Excerpt::<64>::from(name);
    let takes = match declared {
        [] => "no query parameters".to_owned(),
        names => format!("only `{}` in its query", names.join("`, `")),
    };
    let why = format!(
        "unknown query parameter `{name}`, so nothing was changed; this route takes {takes}, and \
         /api/v1/openapi.json lists the keys of its body"
    );
    Problem::new(ErrorCode::InvalidArgument, why)
}
