//! /api/v1/tokens: the tokens and their permissions. Only admins may use these routes.

use axum::Json;
use axum::http::StatusCode;
use qwerq_broker::front_end::LocalSession;
use qwerq_broker::token;
use qwerq_json::{Secret, Token, TokenRight};
use qwerq_proto::{ErrorCode, duration, op, wire};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;

use crate::HttpState;
use crate::extract::{JsonBody, Path, Session};
use crate::problem::Problem;

pub(super) fn routes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new()
        .routes(routes!(list, create))
        .routes(routes!(info, revoke))
        .routes(routes!(rotate))
}

/// All tokens.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Tokens {
    tokens: Vec<Token>,
    /// Whether the broker has no tokens, so that every client has full access.
    open: bool,
}

/// The name, permissions and lifetime of a new token.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewToken {
    #[schema(example = "billing")]
    name: String,
    rights: Vec<TokenRight>,
    /// The time until it expires, such as `90d`. Default: never.
    #[schema(example = "90d")]
    expires_in: Option<String>,
}

/// The options of a secret rotation.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Rotation {
    /// How long the old secret remains valid, such as `1h`. By default it is invalidated
    /// immediately.
    #[schema(example = "1h")]
    keep_former: Option<String>,
}

/// List all tokens
#[utoipa::path(get, path = "/api/v1/tokens", tag = "access", responses((status = 200, description = "Tokens, by name", body = Tokens)))]
pub(crate) async fn list(Session(session): Session) -> Result<Json<Tokens>, Problem> {
    let listed = listed(&session).await?;
    Ok(Json(Tokens {
        tokens: listed.tokens.into_iter().map(Token::from).collect(),
        open: listed.open,
    }))
}

/// Create a token
///
/// A broker's first token must have the `admin` permission. From then on, requests without a token
/// are refused.
#[utoipa::path(
    post, path = "/api/v1/tokens", tag = "access", request_body = NewToken,
    responses((status = 200, description = "The token's secret", body = Secret))
)]
pub(crate) async fn create(
    Session(session): Session,
    JsonBody(new): JsonBody<NewToken>,
) -> Result<Json<Secret>, Problem> {
    let secret = token::new_secret(&new.name);
    let create = wire::TokenCreate {
        name: new.name.clone(),
        rights: new
            .rights
            .into_iter()
            .map(|right| wire::TokenRight { right: right.right, queues: right.queues })
            .collect(),
        secret_hash: token::hash_of(secret.expose()).to_vec().into(),
        valid_ms: millis("expires_in", new.expires_in)?,
    };
    session.ask(op::TokenCreate, &create).await?;
    Ok(Json(Secret { name: new.name, secret: secret.expose().to_owned() }))
}

/// Get a token
#[utoipa::path(
    get, path = "/api/v1/tokens/{token}", tag = "access", params(("token" = String, Path, description = "Name of the token")),
    responses((status = 200, description = "The token", body = Token))
)]
pub(crate) async fn info(
    Session(session): Session,
    Path(name): Path<String>,
) -> Result<Json<Token>, Problem> {
    let found = listed(&session).await?.tokens.into_iter().find(|token| token.name == name);
    found
        .map(|token| Json(token.into()))
        .ok_or_else(|| session.broker().tokens().not_found(&name).into())
}

/// Revoke a token
///
/// Its connections are closed immediately.
#[utoipa::path(
    delete, path = "/api/v1/tokens/{token}", tag = "access", params(("token" = String, Path, description = "Name of the token")),
    responses((status = 204, description = "Revoked"))
)]
pub(crate) async fn revoke(
    Session(session): Session,
    Path(name): Path<String>,
) -> Result<StatusCode, Problem> {
    session.ask(op::TokenRevoke, &wire::TokenRevoke { name }).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Rotate the secret of a token
#[utoipa::path(
    post, path = "/api/v1/tokens/{token}/rotate", tag = "access", params(("token" = String, Path, description = "Name of the token")),
    request_body = Rotation,
    responses((status = 200, description = "The new secret", body = Secret))
)]
pub(crate) async fn rotate(
    Session(session): Session,
    Path(name): Path<String>,
    JsonBody(rotation): JsonBody<Rotation>,
) -> Result<Json<Secret>, Problem> {
    let secret = token::new_secret(&name);
    let rotate = wire::TokenRotate {
        name: name.clone(),
        secret_hash: token::hash_of(secret.expose()).to_vec().into(),
        keep_former_ms: millis("keep_former", rotation.keep_former)?,
    };
    session.ask(op::TokenRotate, &rotate).await?;
    Ok(Json(Secret { name, secret: secret.expose().to_owned() }))
}

async fn listed(session: &LocalSession) -> Result<wire::TokenListResponse, Problem> {
    Ok(session.ask(op::TokenList, &wire::TokenList {}).await?)
}

/// Parses an optional duration.
fn millis(field: &str, text: Option<String>) -> Result<u64, Problem> {
    let Some(text) = text else { return Ok(0) };
    match duration::parse_ms(&text) {
        Ok(0) => Err(Problem::new(
            ErrorCode::InvalidArgument,
            format!("`{field}` must be greater than 0"),
        )
        .detail("field", field)),
        Ok(ms) => Ok(ms),
        Err(error) => Err(Problem::new(ErrorCode::InvalidArgument, format!("`{field}`: {error}"))
            .detail("field", field)),
    }
}
