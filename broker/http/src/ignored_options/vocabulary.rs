//! Classifies the names of parameters. A name is an option if any REST route takes it, so the list
//! grows with the OpenAPI document.

use std::collections::{BTreeMap, BTreeSet};

use axum::http::Method;
use serde_json::Value;

use super::route::Route;

/// Options that no route takes, but that users know from the command line or from other APIs.
/// Normalized.
const FOREIGN_OPTIONS: &[&str] = &[
    "check",
    "consumer",
    "delayed",
    "except",
    "exclude",
    "ifempty",
    "ifunused",
    "keep",
    "match",
    "messageid",
    "newerthan",
    "noop",
    "olderthan",
    "only",
    "prefix",
    "preview",
    "query",
    "selector",
    "simulate",
    "tenant",
    "validateonly",
    "whatif",
];

/// Cache busters, tracing ids and output preferences. Normalized.
const HARMLESS: &[&str] = &[
    "cache",
    "cachebust",
    "cachebuster",
    "cb",
    "correlationid",
    "format",
    "nocache",
    "nonce",
    "pretty",
    "r",
    "rand",
    "random",
    "requestid",
    "rnd",
    "t",
    "timestamp",
    "trace",
    "traceid",
    "traceparent",
    "v",
];

/// The names that the REST API takes.
pub(super) struct Vocabulary {
    /// By lower-case method and path template.
    routes: BTreeMap<(String, String), Route>,
    /// The normalized names of all selectors and options.
    options: BTreeSet<String>,
}

impl Vocabulary {
    /// Collects the names from an OpenAPI document.
    pub(super) fn of(document: &Value) -> Vocabulary {
        let mut routes = BTreeMap::new();
        let mut options: BTreeSet<String> =
            FOREIGN_OPTIONS.iter().map(|name| (*name).to_owned()).collect();
        for (path, item) in
            entries(&document["paths"]).filter(|(path, _)| path.starts_with("/api/"))
        {
            for (method, operation) in entries(item) {
                let contents = entries(&operation["requestBody"]["content"]);
                let body: BTreeSet<String> = contents
                    .flat_map(|(_, content)| properties(document, &content["schema"]))
                    .map(|name| normalized(&name))
                    .collect();
                let query = parameters(operation, "query");
                let in_path = parameters(operation, "path");

                options.extend(query.iter().chain(&in_path).map(|name| normalized(name)));
                options.extend(body.iter().cloned());
                let route = Route::new(method, path, query, body);
                routes.insert((method.clone(), path.clone()), route);
            }
        }

        // In a query, a token is the credential for a proxy and selects nothing.
        options.remove("token");
        Vocabulary { routes, options }
    }

    pub(super) fn route(&self, method: &Method, path: &str) -> Option<&Route> {
        self.routes.get(&(method.as_str().to_ascii_lowercase(), path.to_owned()))
    }

    /// Whether a client that sends this name expects it to change what the request does.
    pub(super) fn is_option(&self, name: &str) -> bool {
        let name = normalized(name);
        self.options.contains(&name) || name.starts_with("dry")
    }
}

/// Whether the request means the same without this parameter.
pub(super) fn is_harmless(name: &str, value: &str) -> bool {
    let is_cache_buster =
        name.bytes().all(|byte| byte.is_ascii_digit() || matches!(byte, b'_' | b'.'));
    let normal = normalized(name);
    let is_real_run = normal == "dryrun" && (value.eq_ignore_ascii_case("false") || value == "0");
    is_cache_buster
        || is_real_run
        || name.starts_with("utm_")
        || HARMLESS.contains(&normal.as_str())
}

/// Removes case, separators, an index, a unit and a plural, so that `dryRun`, `ids[0]` and `delay`
/// match `dry_run`, `id` and `delay_ms`. A common synonym becomes the name that bodies use.
pub(super) fn normalized(name: &str) -> String {
    let base = name.split(['[', '.']).next().unwrap_or_default();
    let letters: String = base
        .chars()
        .filter(char::is_ascii_alphanumeric)
        .map(|letter| letter.to_ascii_lowercase())
        .collect();

    match letters.trim_end_matches("ms").trim_end_matches('s') {
        "consumergroup" => "group",
        "count" | "limit" | "n" => "max",
        "filter" => "where",
        other => other,
    }
    .to_owned()
}

fn parameters(operation: &Value, place: &str) -> BTreeSet<String> {
    let in_place = elements(&operation["parameters"]).filter(|parameter| parameter["in"] == place);
    in_place.filter_map(|parameter| parameter["name"].as_str()).map(str::to_owned).collect()
}

/// The top-level keys of the objects that a schema allows.
fn properties(document: &Value, schema: &Value) -> Vec<String> {
    let referenced = schema["$ref"]
        .as_str()
        .and_then(|reference| document.pointer(reference.trim_start_matches('#')));
    let combined =
        ["allOf", "anyOf", "oneOf"].into_iter().flat_map(|keyword| elements(&schema[keyword]));
    let inherited = combined.chain(referenced).flat_map(|schema| properties(document, schema));
    entries(&schema["properties"]).map(|(name, _)| name.clone()).chain(inherited).collect()
}

fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn elements(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}
