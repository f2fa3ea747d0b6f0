//! Middleware that refuses a mutating request if ignoring one of its options would change more than
//! the client asked for, such as `DELETE ..?dry_run=true`, or if the option contradicts the request.
//!
//! It checks the query, and the body of a DELETE. The extractors refuse unknown keys in all other
//! bodies. `vocabulary` classifies the names, and `route` has the rules.

mod route;
mod vocabulary;

use std::collections::BTreeMap;
use std::sync::OnceLock;

use axum::RequestExt;
use axum::body::{Body, to_bytes};
use axum::extract::{FromRequest, MatchedPath, Query, RawPathParams, Request, State};
use axum::http::{Method, Uri};
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use qwerq_proto::{ErrorCode, Excerpt};
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use crate::extract::{BodyKind, RawBody};
use crate::problem::Problem;
use crate::{HttpState, json_text, openapi};
use route::{Route, Verdict};
use vocabulary::{Vocabulary, is_harmless, normalized};

/// Maximum size of a DELETE body that is searched for options. A larger one is refused.
const DELETE_BODY_BYTES_MAX: usize = 64 << 10;

/// The values that a request already has in its path and body, by normalized name. A list has
/// several values.
type Stated = BTreeMap<String, Vec<String>>;

/// Refuses the request, or passes it on without its redundant parameters, which a route with a
/// strict query would refuse.
pub(crate) async fn refuse(
    State(state): State<HttpState>,
    mut request: Request,
    next: Next,
) -> Result<Response, Problem> {
    let is_delete = request.method() == Method::DELETE;
    let has_query = !request.method().is_safe() && request.uri().query().is_some();
    if !is_delete && !has_query {
        return Ok(next.run(request).await);
    }

    let vocabulary = vocabulary(&state);
    let path = request.extensions().get::<MatchedPath>().map_or("", MatchedPath::as_str);
    if let Some(route) = vocabulary.route(request.method(), path) {
        let stated = stated_in_path(&mut request).await;
        if is_delete {
            check_delete_body(vocabulary, route, &stated, &mut request).await?;
        }
        if has_query {
            check_query(vocabulary, route, stated, &mut request).await?;
        }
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

async fn stated_in_path(request: &mut Request) -> Stated {
    let parameters = request.extract_parts::<RawPathParams>().await.ok();
    let pairs = parameters.iter().flatten();
    pairs.map(|(name, value)| (normalized(name), vec![value.to_owned()])).collect()
}

async fn check_query(
    vocabulary: &Vocabulary,
    route: &Route,
    mut stated: Stated,
    request: &mut Request,
) -> Result<(), Problem> {
    let uri = request.uri().clone();
    let mut kept = Vec::new();
    // By normalized name: the name as it was sent, its values, and their text in the query.
    let mut options: BTreeMap<String, (String, Vec<String>, Vec<&str>)> = BTreeMap::new();
    for pair in uri.query().unwrap_or_default().split('&') {
        let Some((name, value)) = decode(pair) else { continue };
        let is_declared = route.query.contains(&name);
        if !is_declared && is_harmless(&name, &value) {
            continue;
        }
        if is_declared || !vocabulary.is_option(&name) {
            kept.push(pair);
            continue;
        }
        let (_, values, pairs) =
            options.entry(normalized(&name)).or_insert((name, Vec::new(), Vec::new()));
        values.push(value);
        pairs.push(pair);
    }

    if options.keys().any(|option| route.body.contains(option)) {
        let body = read_json_body(request).await?;
        stated.extend(fields_of(&body, |option| options.contains_key(option)));
    }

    for (option, (name, values, pairs)) in &options {
        match route.judge(name, values, stated.get(option)) {
            Verdict::Redundant => {}
            Verdict::Unrelated => kept.extend(pairs),
            Verdict::Contradicts => {
                let advice = "the path or the JSON body has a different value for it";
                return Err(ignored(name, "query", advice));
            }
            Verdict::Matters if route.body.contains(option) => {
                return Err(ignored(name, "query", "put it in the JSON body"));
            }
            Verdict::Matters => {
                let advice = "/api/v1/openapi.json lists the supported parameters";
                return Err(ignored(name, "query", advice));
            }
        }
    }

    let uri = format!("{}?{}", uri.path(), kept.join("&"));
    *request.uri_mut() = uri.parse().expect("a valid URI stays valid without some parameters");
    Ok(())
}

/// Reads the body if it is JSON, and leaves it in the request for the route's extractor.
async fn read_json_body(request: &mut Request) -> Result<RawBody, Problem> {
    if BodyKind::of(request.headers()) != Some(BodyKind::Json) {
        return Ok(RawBody(Bytes::new()));
    }

    let (parts, body) = std::mem::take(request).into_parts();
    let body = RawBody::from_request(Request::from_parts(parts.clone(), body), &()).await?;
    *request = Request::from_parts(parts, Body::empty());
    request.extensions_mut().insert(body.clone());
    Ok(body)
}

/// Returns the wanted fields of a JSON object. The route's extractor reports a malformed body.
fn fields_of(RawBody(body): &RawBody, is_wanted: impl Fn(&str) -> bool) -> Stated {
    let text = json_text::text(body).unwrap_or_default();
    let object: BTreeMap<String, &RawValue> = serde_json::from_str(text).unwrap_or_default();

    let fields = object.into_iter().map(|(name, value)| (normalized(&name), value));
    fields
        .filter(|(option, value)| is_wanted(option) && value.get() != "null")
        .filter_map(|(option, value)| {
            Some((option, texts(serde_json::from_str(value.get()).ok()?)))
        })
        .collect()
}

/// Writes a JSON value as a query would: a string without quotes, and a list as its elements.
fn texts(value: Value) -> Vec<String> {
    match value {
        Value::String(text) => vec![text],
        Value::Array(elements) => elements.into_iter().flat_map(texts).collect(),
        other => vec![other.to_string()],
    }
}

/// Checks the body of a DELETE, which no route reads. It may be a JSON object or a form.
async fn check_delete_body(
    vocabulary: &Vocabulary,
    route: &Route,
    stated: &Stated,
    request: &mut Request,
) -> Result<(), Problem> {
    let body = to_bytes(std::mem::take(request.body_mut()), DELETE_BODY_BYTES_MAX).await;
    let body = body.map_err(|_| {
        Problem::new(ErrorCode::InvalidArgument, "a DELETE takes no body; send it without one")
    })?;
    let fields: Vec<(String, Vec<String>)> =
        match serde_json::from_slice::<Map<String, Value>>(&body) {
            Ok(object) => object.into_iter().map(|(name, value)| (name, texts(value))).collect(),
            Err(_) => {
                let form = String::from_utf8_lossy(&body);
                form.split('&')
                    .filter_map(|pair| pair.split_once('='))
                    .map(|(name, value)| (name.to_owned(), vec![value.to_owned()]))
                    .collect()
            }
        };

    for (name, values) in fields {
        let is_harmless = matches!(&values[..], [value] if is_harmless(&name, value));
        if is_harmless || !vocabulary.is_option(&name) {
            continue;
        }
        let verdict = route.judge(&name, &values, stated.get(&normalized(&name)));
        if matches!(verdict, Verdict::Contradicts | Verdict::Matters) {
            return Err(ignored(&name, "body", "a DELETE takes no body"));
        }
    }
    Ok(())
}

/// Decodes one `name=value` of a query as the extractors do. Returns `None` if it is empty.
fn decode(pair: &str) -> Option<(String, String)> {
    let uri: Uri = format!("/?{pair}").parse().ok()?;
    Query::<Vec<(String, String)>>::try_from_uri(&uri).ok()?.0.pop()
}

/// Returns the error for an option in the query or body, as named by `place`, that the route would
/// ignore.
pub(crate) fn ignored(name: &str, place: &str, advice: &str) -> Problem {
    let name = Excerpt::<64>::from(name);
    Problem::new(
        ErrorCode::InvalidArgument,
        format!(
            "this route would ignore `{name}` in the {place}, so nothing was changed; {advice}"
        ),
    )
}
