//! The HTTP cases: each route of the OpenAPI document, with each parameter, and with each text and
//! list in its body.

use std::rc::Rc;

use serde_json::{Map, Value, json};

use super::{Case, Texts};
use crate::rights::{ADMIN, CONTRACT, request};
use crate::support::broker::Broker;
use crate::support::http::ask;

/// Placeholders for the values that a case puts into a body.
const TEXT: &str = "@text";
const LIST: &str = "@list";
const OBJECTS: &str = "@objects";
const MAP: &str = "@map";

/// The HTTP server refuses a longer request head before routing it.
const HEAD_TEXT_BYTES_MAX: usize = 30_000;

/// The alternatives of a schema, without references.
fn forms<'a>(document: &'a Value, schema: &'a Value) -> Vec<&'a Value> {
    if let Some(name) = schema["$ref"].as_str() {
        return forms(document, document.pointer(&name[1..]).expect("the document has it"));
    }
    match ["oneOf", "anyOf", "allOf"].iter().find_map(|key| schema[key].as_array()) {
        Some(alternatives) => {
            alternatives.iter().flat_map(|schema| forms(document, schema)).collect()
        }
        None => vec![schema],
    }
}

fn is(schema: &Value, kind: &str) -> bool {
    schema["type"] == kind || schema["type"][0] == kind
}

/// Returns a valid value for a field, so that the request gets as far as possible.
fn usual(document: &Value, schema: &Value, name: &str) -> Value {
    let schema = forms(document, schema)[0];
    match name {
        "queue" | "name" | "queues" => json!("orders"),
        "group" => json!("billing"),
        "right" => json!("look"),
        "cron" => json!("@yearly"),
        "version" => json!(1),
        "payload_text" => json!(""),
        "files" => json!({"order.proto": CONTRACT}),
        "message" if is(schema, "string") => json!("01KBCS6XTW0000000000000001"),
        "lease_id" => json!("00"),
        "lease_ids" => json!(["00"]),
        _ if is(schema, "object") => {
            let is_required = |name: &str| {
                schema["required"]
                    .as_array()
                    .is_some_and(|required| required.contains(&json!(name)))
            };
            let properties = schema["properties"].as_object().into_iter().flatten();
            let given = properties.filter(|(name, _)| {
                is_required(name)
                    || ["payload_text", "files", "queues", "cron"].contains(&name.as_str())
            });
            given.map(|(name, schema)| (name.clone(), usual(document, schema, name))).collect()
        }
        _ if is(schema, "array") => json!([usual(document, &schema["items"], "")]),
        _ if is(schema, "string") => json!("beginning"),
        _ => json!(1),
    }
}

/// Returns one value of the schema for each text or list field, with a placeholder in that field.
fn templates(document: &Value, schema: &Value) -> Vec<Value> {
    let mut found = Vec::new();
    for form in forms(document, schema) {
        if let Some(properties) = form["properties"].as_object() {
            for (name, property) in properties {
                let mut object: Map<String, Value> =
                    usual(document, form, "").as_object().cloned().unwrap_or_default();
                if name == "body" || name.ends_with("_base64") {
                    // These fields exclude each other.
                    object.retain(|other, _| !["payload_text", "files"].contains(&other.as_str()));
                }
                for template in templates(document, property) {
                    object.insert(name.clone(), template);
                    found.push(object.clone().into());
                }
            }
        } else if is(form, "array") {
            found.extend(templates(document, &form["items"]).into_iter().map(|item| json!([item])));
            found.push(json!(if is(&form["items"], "string") { LIST } else { OBJECTS }));
        } else if form["additionalProperties"].is_object() {
            found.extend([json!({TEXT: "a"}), json!({"a": TEXT}), json!(MAP)]);
        } else if is(form, "string") {
            found.push(json!(TEXT));
        } else if form["type"].is_null() {
            // Any JSON: a payload.
            found.extend([json!({"id": TEXT}), json!({TEXT: 1}), json!({"id": OBJECTS})]);
        }
    }
    found
}

fn percent_encoded(text: &str) -> String {
    text.bytes()
        .map(|byte| {
            if byte.is_ascii_alphanumeric() {
                char::from(byte).to_string()
            } else {
                format!("%{byte:02X}")
            }
        })
        .collect()
}

/// Builds the target and the extra headers of a request, with the value from `odd` in one
/// parameter.
fn head(
    document: &Value,
    path: &str,
    parameters: &[Value],
    odd: Option<(&Value, &str)>,
) -> (String, Vec<(String, String)>) {
    let mut target = path.to_owned();
    let mut query = Vec::new();
    let mut headers = Vec::new();
    for parameter in parameters {
        let name = parameter["name"].as_str().expect("a name");
        let value = match odd.filter(|(odd, _)| *odd == parameter) {
            Some((_, text)) => text.to_owned(),
            None if parameter["required"] == true => {
                usual(document, &parameter["schema"], name).to_string().replace('"', "")
            }
            None => continue,
        };
        match parameter["in"].as_str() {
            Some("path") => {
                target = target.replace(&format!("{{{name}}}"), &percent_encoded(&value))
            }
            Some("query") => query.push(format!("{name}={}", percent_encoded(&value))),
            _ => headers.push((name.to_owned(), json!({"ordering_key": value}).to_string())),
        }
    }
    (format!("{target}?{}", query.join("&")), headers)
}

/// Sends a request. Returns the length of the body if it is a problem response, and otherwise 0.
fn send(
    broker: &Broker,
    secret: &str,
    method: &str,
    (target, further): &(String, Vec<(String, String)>),
    body: &str,
) -> usize {
    let bearer = format!("Bearer {secret}");
    let content_type =
        if further.is_empty() { "application/json" } else { "application/octet-stream" };
    let mut headers = vec![("authorization", bearer.as_str()), ("content-type", content_type)];
    headers.extend(further.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    let answer = ask(broker.http, method, target, &headers, body.as_bytes());
    assert!(answer.status < 500, "{method} {target}: {}", answer.text());
    if answer.header("content-type") == Some("application/problem+json") {
        answer.body.len()
    } else {
        0
    }
}

pub(super) fn cases<'a>(broker: &Broker, texts: &'a Texts) -> Vec<Case<'a>> {
    let document = request(broker, ADMIN, "GET", "/api/v1/openapi.json", &Value::Null).ok();
    let repeated = |entry: &str| {
        format!("{}{entry}", format!("{entry},").repeat(texts.huge_bytes / (entry.len() + 1)))
    };
    let mut fillings: Vec<(&str, &str, Rc<str>)> = texts
        .all
        .iter()
        .map(|(what, text)| (TEXT, *what, json!(text).to_string().into()))
        .collect();
    fillings.push((LIST, "a huge list", format!("[{}]", repeated("\"\"")).into()));
    fillings.push((OBJECTS, "a huge list", format!("[{}]", repeated("{}")).into()));
    fillings.push((MAP, "a huge map", format!("{{{}}}", repeated("\"\":\"\"")).into()));
    let mut cases = Vec::new();
    for (path, operations) in document["paths"].as_object().expect("paths") {
        for (method, operation) in operations.as_object().expect("operations") {
            let method: Rc<str> = method.to_uppercase().into();
            let parameters = operation["parameters"].as_array().map_or(&[][..], Vec::as_slice);
            let schema = operation.pointer("/requestBody/content/application~1json/schema");
            let body =
                schema.map_or_else(String::new, |schema| usual(&document, schema, "").to_string());
            for (parameter, (what, text)) in parameters
                .iter()
                .flat_map(|parameter| texts.all.iter().map(move |text| (parameter, text)))
            {
                let head = head(
                    &document,
                    path,
                    parameters,
                    Some((parameter, &text[..text.len().min(HEAD_TEXT_BYTES_MAX)])),
                );
                let name = format!("{method} {path} {}: {what}", parameter["name"]);
                let method = Rc::clone(&method);
                let body = body.clone();
                cases.push(Case {
                    name,
                    send: Box::new(move |broker, secret| {
                        send(broker, secret, &method, &head, &body)
                    }),
                });
            }

            for template in schema.map(|schema| templates(&document, schema)).unwrap_or_default() {
                for (placeholder, what, filling) in &fillings {
                    let template = template.to_string();
                    let Some((before, after)) = template.split_once(&format!("\"{placeholder}\""))
                    else {
                        continue;
                    };
                    let before = before.to_owned();
                    let after = after.to_owned();
                    let filling = Rc::clone(filling);
                    let name = format!("{method} {path} {template}: {what}");
                    let method = Rc::clone(&method);
                    let head = head(&document, path, parameters, None);
                    let send = move |broker: &Broker, secret: &str| {
                        send(broker, secret, &method, &head, &[&before, &*filling, &after].concat())
                    };
                    cases.push(Case { name, send: Box::new(send) });
                }
            }
        }
    }
    cases
}
