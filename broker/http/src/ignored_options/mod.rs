//! Middleware that refuses a mutating request with a selector or an option that its route would
//! ignore, such as `DELETE ..?dry_run=true`.
//!
//! It checks the query, and the body of a DELETE. The extractors refuse unknown keys in all other
//! bodies. `vocabulary` classifies the names.

mod vocabulary;

use std::sync::OnceLock;

use axum::RequestExt;
use axum::body::to_bytes;
use axum::extract::{MatchedPath, Query, RawPathParams, Request, State};
use axum::http::{Method, Uri};
use axum::middleware::Next;
use axum::response::Response;
use qwerq_proto::{ErrorCode, Excerpt};
use serde_json::{Map, Value};

use crate::problem::Problem;
use crate::{HttpState, openapi};
use vocabulary::{Vocabulary, is_harmless};

/// The largest body of a DELETE that is searched for options. A larger one is refused.
const DELETE_BODY_BYTES_MAX: usize = 64 << 10;

/// Refuses the request, or passes it on without its harmless parameters, which a route with a
/// strict query would refuse.
pub(crate) async fn refuse(
    State(state): State<HttpState>,
    mut request: Request,
    next: Next,
) -> Result<Response, Problem> {
    if request.method() == Method::DELETE {
        check_delete_body(&state, &mut request).await?;
    }
    if !request.method().is_safe() && request.uri().query().is_some() {
        check_query(&state, &mut request).await?;
    }
    Ok(next.run(request).await)
}

fn vocabulary(state: &HttpState) -> &'static Vocabulary {
    static VOCABULARY: OnceLock<Vocabulary> = OnceLock::new();
    VOCABULARY.get_or_init(|| {
        Vocabulary::of(
            &serde_json::from_str(openapi::document(state.clone())).expect("the document is JSON"),
        )
    })
}

async fn check_query(state: &HttpState, request: &mut Request) -> Result<(), Problem> {
    let in_path = request.extract_parts::<RawPathParams>().await.ok();
    let vocabulary = vocabulary(state);
    let path = request.extensions().get::<MatchedPath>().map_or("", MatchedPath::as_str);
    let Some(route) = vocabulary.route(request.method(), path) else { return Ok(()) };

    let mut kept = Vec::new();
    for pair in request.uri().query().unwrap_or_default().split('&') {
        let Some((name, value)) = decode(pair) else { continue };
        let is_declared = route.query.contains(&name);
        let repeats_path =
            in_path.iter().flatten().any(|parameter| parameter == (name.as_str(), value.as_str()));
        if !is_declared && (repeats_path || is_harmless(&name, &value)) {
            continue;
        }
        if !is_declared && vocabulary.is_option(&name) {
            let advice = if route.body.contains(&name) {
                "put it in the JSON body"
            } else {
                "/api/v1/openapi.json lists the supported parameters"
            };
            return Err(ignored(&name, "query", advice));
        }
        kept.push(pair);
    }

    let uri = format!("{}?{}", request.uri().path(), kept.join("&"));
    *request.uri_mut() = uri.parse().expect("a valid URI stays valid without some parameters");
    Ok(())
}

/// No DELETE route reads its body, which may be a JSON object or a form.
async fn check_delete_body(state: &HttpState, request: &mut Request) -> Result<(), Problem> {
    let body = to_bytes(std::mem::take(request.body_mut()), DELETE_BODY_BYTES_MAX).await;
    let body = body.map_err(|_| {
        Problem::new(ErrorCode::InvalidArgument, "a DELETE takes no body; send it without one")
    })?;
    let fields: Vec<(String, String)> = match serde_json::from_slice::<Map<String, Value>>(&body) {
        Ok(object) => object.into_iter().map(|(name, value)| (name, value.to_string())).collect(),
        Err(_) => {
            let form = String::from_utf8_lossy(&body);
            form.split('&')
                .filter_map(|pair| pair.split_once('='))
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect()
        }
    };

    match fields
        .iter()
        .find(|(name, value)| !is_harmless(name, value) && vocabulary(state).is_option(name))
    {
        Some((name, _)) => Err(ignored(name, "body", "a DELETE takes no body")),
        None => Ok(()),
    }
}

/// Decodes one `name=value` of a query as the extractors do. Returns `None` if it is empty.
fn decode(pair: &str) -> Option<(String, String)> {
    let uri: Uri = format!("/?{pair}").parse().ok()?;
    Query::<Vec<(String, String)>>::try_from_uri(&uri).ok()?.0.pop()
}

/// The refusal of an option in the `place` of a request.
pub(crate) fn ignored(name: &str, place: &str, advice: &str) -> Problem {
    let name = Excerpt::<64>::from(name);
    Problem::new(
        ErrorCode::InvalidArgument,
        format!(
            "this route would ignore `{name}` in the {place}, so nothing was changed; {advice}"
        ),
    )
}
