//! The query parameter `reveal`, with which a request asks for the real values of masked fields.
//! The broker checks the permission and writes the audit record.

use std::sync::Arc;

use axum::extract::Request;
use axum::http::Method;
use qwerq_broker::front_end::Caller;
use qwerq_proto::ErrorCode;
use qwerq_proto::mask::Reveal;
use utoipa::openapi::path::{Operation, ParameterBuilder, ParameterIn};
use utoipa::openapi::schema::{ObjectBuilder, Type};

use crate::parameters::set_query;
use crate::problem::Problem;

/// The GET routes that show messages or select them by their content, without `/api/v1/`.
const READING: [&str; 16] = [
    "find",
    "queues/{queue}/delayed",
    "queues/{queue}/dlq",
    "queues/{queue}/dlq/by-error",
    "queues/{queue}/explain",
    "queues/{queue}/finished",
    "queues/{queue}/groups/{group}/messages",
    "queues/{queue}/groups/{group}/messages/by-error",
    "queues/{queue}/groups/{group}/messages/{seq}",
    "queues/{queue}/groups/{group}/preview",
    "queues/{queue}/lanes",
    "queues/{queue}/messages",
    "queues/{queue}/messages/{message}/status",
    "queues/{queue}/refusals",
    "queues/{queue}/schedules/{schedule}",
    "streams/{queue}/messages",
];

/// The routes that change something and accept `reveal`, because their filter or payload may
/// involve a masked field.
const CHANGING: [(Method, &str); 5] = [
    (Method::PATCH, "queues/{queue}/groups/{group}"),
    (Method::POST, "queues/{queue}/dlq/purge"),
    (Method::POST, "queues/{queue}/dlq/redrive"),
    (Method::POST, "queues/{queue}/finished/purge"),
    (Method::POST, "queues/{queue}/messages/purge"),
];

/// Moves the parameter from the query to the request's caller, so that no handler needs to know it.
pub(crate) fn take(request: &mut Request) -> Result<(), Problem> {
    let Some(query) = request.uri().query().filter(|query| query.contains("reveal")) else {
        return Ok(());
    };
    let (given, kept): (Vec<&str>, Vec<&str>) =
        query.split('&').partition(|pair| pair.split('=').next() == Some("reveal"));
    let reveal = match given[..] {
        [] => return Ok(()),
        ["reveal=true"] => Reveal::Always,
        ["reveal=false"] => Reveal::Never,
        _ => return Err(ErrorCode::InvalidArgument.with("`reveal` must be true or false").into()),
    };

    let kept = kept.join("&");
    set_query(request, &kept);
    if let Some(caller) = request.extensions_mut().get_mut::<Arc<Caller>>() {
        Arc::make_mut(caller).reveal = reveal;
    }
    Ok(())
}

/// Adds the parameter to an operation of the OpenAPI document, if it has an effect there.
pub(crate) fn describe(path: &str, method: &Method, operation: &mut Operation) {
    let path = path.trim_start_matches("/api/v1/");
    let reads = method == Method::GET && READING.contains(&path);
    if !reads && !CHANGING.contains(&(method.clone(), path)) {
        return;
    }
    let text =
        "Use the real values of masked fields. Needs the `manage` permission, and is audited.";
    let parameter = ParameterBuilder::new()
        .name("reveal")
        .parameter_in(ParameterIn::Query)
        .description(Some(text))
        .schema(Some(ObjectBuilder::new().schema_type(Type::Boolean)));
    operation.parameters.get_or_insert_default().push(parameter.build().into());
}
