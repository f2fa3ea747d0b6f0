//! The executor for protovalidate's conformance suite. `cargo xtask conformance` passes it to the
//! harness.
//!
//! It reads one `TestConformanceRequest` from stdin and writes the response to stdout. It compiles
//! contracts and validates payloads with the same functions as the broker. A case also fails if the
//! fast walk and the exact walk disagree.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::{self, Read as _, Write as _};
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use prost::Message;
use prost_reflect::{DescriptorPool, MessageDescriptor};
use prost_types::{Any, FieldDescriptorProto, field_descriptor_proto::Type};
use qwerq_contracts::{Contract, StoredFiles, Unknown, Violation, descriptor_pool};

type Fallible<T> = Result<T, Box<dyn Error>>;

fn main() -> Fallible<()> {
    let mut input = Vec::new();
    io::stdin().read_to_end(&mut input)?;
    let request = Request::decode(input.as_slice())?;
    let files = StoredFiles::of_set(request.fdset.clone())?;
    let pool = descriptor_pool(&request.fdset)?;
    let mut response = Response::default();
    for (name, case) in request.cases {
        let verdict = judge(&files, &pool, &case)
            .unwrap_or_else(|error| Verdict::Unexpected(error.to_string()));
        response.results.insert(name, TestResult { verdict: Some(verdict) });
    }
    Ok(io::stdout().write_all(&response.encode_to_vec())?)
}

fn judge(files: &StoredFiles, pool: &DescriptorPool, case: &Any) -> Fallible<Verdict> {
    let name = case.type_url.rsplit('/').next().unwrap_or_default();
    let contract = files.contract(name, None, files.fingerprint(name, None)?)?;
    if let Some(rule) = contract.value_rules().invalid_rules().first() {
        return Ok(Verdict::CompilationError(rule.to_string()));
    }

    let violations = violations(&contract, &case.value)?;
    let root = pool.get_message_by_name(name).ok_or("the descriptors lack the type")?;
    let mut listed = Vec::new();
    for violation in violations {
        let detail = violation.detail.ok_or(violation.message)?;
        if detail.unevaluated {
            return Ok(Verdict::RuntimeError(detail.message));
        }
        listed.push(Listed {
            rule_id: Some(violation.rule),
            message: Some(detail.message),
            for_key: detail.for_key.then_some(true),
            field: path(Some(root.clone()), &violation.path, pool)?,
            rule: path(
                pool.get_message_by_name("buf.validate.FieldRules"),
                &detail.rule_path,
                pool,
            )?,
        });
    }

    Ok(if listed.is_empty() {
        Verdict::Success(true)
    } else {
        Verdict::Violations(Violations { violations: listed })
    })
}

/// Returns the violations that the exact walk finds. Fails if the broker's result or the fast walk
/// disagrees with it.
fn violations(contract: &Contract, payload: &[u8]) -> Fallible<Vec<Violation>> {
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis().try_into()?;
    let violations = contract.rule_violations(payload, now_ms);
    if contract.validate_with_rules(payload, Unknown::Accept, now_ms).err().as_ref()
        != violations.first()
    {
        return Err("the verdict is not the first violation".into());
    }
    // No case repeats a field, so the fast walk must accept every valid payload.
    if contract.value_rules().count() > 0
        && contract.fast_walk_accepts(payload, Unknown::Accept, now_ms) != violations.is_empty()
    {
        return Err("the fast walk and the exact walk disagree".into());
    }
    Ok(violations)
}

/// Reads a path such as `lines[2].[pkg.extension]` or `labels["env"]`.
fn path(
    mut message: Option<MessageDescriptor>,
    mut text: &str,
    pool: &DescriptorPool,
) -> Fallible<Option<Path>> {
    let mut elements = Vec::new();
    while !text.is_empty() {
        let end = if text.starts_with('[') {
            text.find(']').map(|end| end + 1)
        } else {
            text.find(['.', '['])
        };
        let name;
        (name, text) = text.split_at(end.unwrap_or(text.len()));
        let field = match name.strip_prefix('[') {
            Some(name) => pool
                .get_extension_by_name(name.trim_end_matches(']'))
                .map(|field| (field.field_descriptor_proto().clone(), field.kind())),
            None => message
                .take()
                .and_then(|message| message.get_field_by_name(name))
                .map(|field| (field.field_descriptor_proto().clone(), field.kind())),
        };

        // A name that is not a field is a oneof.
        let mut element = Element { field_name: Some(name.to_owned()), ..Element::default() };
        if let Some((field, kind)) = field {
            (element.field_number, element.field_type, message) =
                (field.number, field.r#type, kind.as_message().cloned());
        }

        if let Some(rest) = text.strip_prefix('[') {
            let subscript;
            (subscript, text) = rest.split_at(
                if rest.starts_with('"') {
                    rest.find("\"]").map(|end| end + 1)
                } else {
                    rest.find(']')
                }
                .ok_or("no `]`")?,
            );
            text = &text[1..];
            element.subscript =
                Some(match message.clone().filter(MessageDescriptor::is_map_entry) {
                    Some(entry) => {
                        let key = entry.map_entry_key_field();
                        let value = entry.map_entry_value_field();
                        (element.key_type, element.value_type) = (
                            key.field_descriptor_proto().r#type,
                            value.field_descriptor_proto().r#type,
                        );
                        message = value.kind().as_message().cloned();
                        map_key(key.field_descriptor_proto(), subscript)?
                    }
                    None => Subscript::Index(subscript.parse()?),
                });
        }
        elements.push(element);
        text = text.strip_prefix('.').unwrap_or(text);
    }
    Ok((!elements.is_empty()).then_some(Path { elements }))
}

fn map_key(field: &FieldDescriptorProto, text: &str) -> Fallible<Subscript> {
    Ok(match field.r#type() {
        Type::Bool => Subscript::Bool(text.parse()?),
        Type::String => Subscript::String(serde_json::from_str(text)?),
        Type::Uint32 | Type::Uint64 | Type::Fixed32 | Type::Fixed64 => {
            Subscript::Uint(text.parse()?)
        }
        _ => Subscript::Int(text.parse()?),
    })
}

// The messages of harness.proto and validate.proto.

#[derive(Message)]
struct Request {
    #[prost(bytes = "bytes", tag = "2")]
    fdset: Bytes,
    #[prost(btree_map = "string, message", tag = "3")]
    cases: BTreeMap<String, Any>,
}

#[derive(Message)]
struct Response {
    #[prost(btree_map = "string, message", tag = "1")]
    results: BTreeMap<String, TestResult>,
}

#[derive(PartialEq, Message)]
struct TestResult {
    #[prost(oneof = "Verdict", tags = "1, 2, 3, 4, 5")]
    verdict: Option<Verdict>,
}

#[derive(PartialEq, prost::Oneof)]
enum Verdict {
    #[prost(bool, tag = "1")]
    Success(bool),
    #[prost(message, tag = "2")]
    Violations(Violations),
    #[prost(string, tag = "3")]
    CompilationError(String),
    #[prost(string, tag = "4")]
    RuntimeError(String),
    #[prost(string, tag = "5")]
    Unexpected(String),
}

#[derive(PartialEq, Message)]
struct Violations {
    #[prost(message, repeated, tag = "1")]
    violations: Vec<Listed>,
}

#[derive(PartialEq, Message)]
struct Listed {
    #[prost(string, optional, tag = "2")]
    rule_id: Option<String>,
    #[prost(string, optional, tag = "3")]
    message: Option<String>,
    #[prost(bool, optional, tag = "4")]
    for_key: Option<bool>,
    #[prost(message, optional, tag = "5")]
    field: Option<Path>,
    #[prost(message, optional, tag = "6")]
    rule: Option<Path>,
}

#[derive(PartialEq, Message)]
struct Path {
    #[prost(message, repeated, tag = "1")]
    elements: Vec<Element>,
}

#[derive(PartialEq, Message)]
struct Element {
    #[prost(int32, optional, tag = "1")]
    field_number: Option<i32>,
    #[prost(string, optional, tag = "2")]
    field_name: Option<String>,
    #[prost(int32, optional, tag = "3")]
    field_type: Option<i32>,
    #[prost(int32, optional, tag = "4")]
    key_type: Option<i32>,
    #[prost(int32, optional, tag = "5")]
    value_type: Option<i32>,
    #[prost(oneof = "Subscript", tags = "6, 7, 8, 9, 10")]
    subscript: Option<Subscript>,
}

#[derive(PartialEq, prost::Oneof)]
enum Subscript {
    #[prost(uint64, tag = "6")]
    Index(u64),
    #[prost(bool, tag = "7")]
    Bool(bool),
    #[prost(int64, tag = "8")]
    Int(i64),
    #[prost(uint64, tag = "9")]
    Uint(u64),
    #[prost(string, tag = "10")]
    String(String),
}
