//! /api/v1/schemas/{queue}/validate: checks whether a queue would accept a payload, without
//! publishing it.

use axum::Json;
use axum::extract::State;
use qwerq_core::options::Rules;
use qwerq_json::RuleViolation;
use qwerq_proto::{ErrorCode, Opcode};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;

use crate::HttpState;
use crate::extract::{JsonBody, Path, Session};
use crate::problem::Problem;

use super::new_message;

pub(super) fn routes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new().routes(routes!(validate))
}

/// The payload to check: one of `body`, `payload_text` and `payload_base64`.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Payload {
    /// The message as protobuf JSON.
    #[schema(value_type = Option<Value>)]
    body: Option<Box<RawValue>>,
    /// The payload, as text.
    payload_text: Option<String>,
    /// The payload, in base64.
    payload_base64: Option<String>,
}

/// The response for a valid payload.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Valid {
    /// The active contract version, which validated it.
    version: u32,
    /// The encoded size of the payload.
    bytes: usize,
    /// The value rules that it breaks, which the queue does not enforce.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    violations: Vec<RuleViolation>,
}

/// Validate a payload
///
/// Checks it against the active version and the queue's mode, as a publish would, but stores
/// nothing. A violation returns the same error as a publish, with the field in `details.path`.
/// `violations` lists all broken value rules, even if the queue does not enforce them.
#[utoipa::path(
    post, path = "/api/v1/schemas/{queue}/validate", tag = "schemas", params(("queue" = String, Path, description = "The queue")),
    request_body = Payload,
    responses((status = 200, description = "The payload is valid", body = Valid))
)]
pub(crate) async fn validate(
    State(state): State<HttpState>,
    Session(session): Session,
    Path(queue): Path<String>,
    JsonBody(Payload { body, payload_text, payload_base64 }): JsonBody<Payload>,
) -> Result<Json<Valid>, Problem> {
    let Some(typed) = state.contracts.active(&session, Opcode::SchemaGet, &queue).await? else {
        let error = ErrorCode::SchemaNotFound
            .with(format!("queue `{queue}` has no contract, so no payload can be checked"));
        return Err(error.detail("queue", &queue).into());
    };

    let payload = new_message::payload(
        body.as_deref(),
        payload_text.as_deref(),
        payload_base64.as_deref(),
        Some(&typed),
    )?;
    let payload = payload.ok_or_else(new_message::no_payload)?;
    let unknown = session.broker().unknown_fields(&queue);
    let version = typed.version.version;
    let bytes = payload.len();
    let now_ms = session.broker().arrival_ms();
    typed
        .version
        .contract
        .validate(&payload, unknown)
        .map_err(|violation| violation.to_error(version))?;

    // An expression can take milliseconds, and must not block other requests.
    let broken = tokio::task::spawn_blocking(move || {
        typed.version.contract.rule_violations(&payload, now_ms)
    })
    .await;
    let broken = broken
        .map_err(|_| Problem::new(ErrorCode::Internal, "the value rules cannot be evaluated"))?;
    let violations = broken.iter().map(RuleViolation::from).collect();
    let enforces = session
        .broker()
        .contracts()
        .get(&queue)
        .is_some_and(|contract| contract.rules() == Rules::Enforce);
    match broken.first() {
        Some(first) if enforces => {
            Err(Problem::from(first.to_error(version)).with_violations(violations))
        }
        _ => Ok(Json(Valid { version, bytes, violations })),
    }
}
