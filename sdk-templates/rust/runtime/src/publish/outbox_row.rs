//! Encodes a message as a JSON outbox row. The broker sees it only after the commit, so limits
//! common to all brokers are checked here.

use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use qwerq_proto::{ErrorCode, FRAME_OVERHEAD_BYTES, MAX_FRAME_BYTES};

use crate::codec::wire_time::{epoch_millis, millis};
use crate::contract::ContractInfo;
use crate::error::Error;
use crate::id::MessageId;
use crate::message::flow_control::check_length;
use crate::message::{HEADER_BYTES_MAX, HEADERS_MAX, Headers, Message, PublishOptions};
use crate::publish::all::KEY_BYTES_MAX;

/// These mark a redriven copy. They are dropped, so that a handler can forward all headers.
const REDRIVE_MARKS: [&str; 2] = ["qwerq-redrive-group", "qwerq-redrive-offset"];
const MESSAGE_BYTES_MAX: usize = (MAX_FRAME_BYTES - FRAME_OVERHEAD_BYTES) as usize;

/// One element of the statement's parameter.
pub(crate) fn row(
    contract: &ContractInfo,
    id: MessageId,
    Message { payload, options }: &Message,
) -> Result<String, Error> {
    if payload.len() > MESSAGE_BYTES_MAX {
        let size = payload.len();
        let text = format!(
            "the message has {size} bytes, but no queue accepts more than {MESSAGE_BYTES_MAX}; \
             publish a reference to the data"
        );
        return Err(Error::local(ErrorCode::MessageTooLarge, text));
    }

    let mut members = vec![
        format!("\"queue\":{}", text("queue", contract.queue)?),
        format!("\"id\":\"{}\"", hex::encode(id.as_bytes())),
    ];
    members.extend(
        options
            .flow()
            .and_then(|flow| flow.contract)
            .or(contract.known_fingerprint())
            .map(|fingerprint| format!("\"contract\":\"{}\"", hex::encode(fingerprint))),
    );
    members.push(format!("\"options\":{}", stored_options(options)?));
    Ok(format!("{{{},\"payload\":\"{}\"}}", members.join(","), BASE64.encode(payload)))
}

/// Rejects options that an outbox row cannot store.
pub(crate) fn check_storable(options: &PublishOptions) -> Result<(), Error> {
    match options.flow() {
        Some(flow)
            if !flow.attachment.is_empty() || flow.parts.is_some() || flow.part.is_some() =>
        {
            Err(invalid(
                "an outbox takes no attachment and no parts; publish this message directly",
            ))
        }
        _ => Ok(()),
    }
}

fn stored_options(options: &PublishOptions) -> Result<String, Error> {
    let flow = options.flow().cloned().unwrap_or_default();
    check_storable(options)?;
    options.check()?;
    let is_set = |key: Option<&str>| key.is_some_and(|key| !key.is_empty());
    let has_delay_key = is_set(flow.delay_key.as_deref());
    if options.delay.is_some() && options.deliver_at.is_some() {
        return Err(invalid("the message has a delay and a deliver_at; give one of them"));
    }
    if flow.max_delay.is_some() && !has_delay_key {
        return Err(invalid("max_delay requires a delay_key; give a delay_key too"));
    }

    if is_set(flow.unique_key.as_deref()) && has_delay_key {
        return Err(invalid("the message has a unique_key and a delay_key; give one of them"));
    }

    let mut members = Vec::new();
    if !options.headers.is_empty() {
        members.push(format!("\"headers\":{}", headers(&options.headers)?));
    }
    let keys = [
        ("ordering_key", &options.ordering_key),
        ("idempotency_key", &options.idempotency_key),
        ("lane", &flow.lane),
        ("delay_key", &flow.delay_key),
        ("unique_key", &flow.unique_key),
    ];
    for (name, key) in keys {
        let Some(key) = key.as_deref().filter(|key| !key.is_empty()) else { continue };
        check_length(name, key, KEY_BYTES_MAX)?;
        members.push(format!("\"{name}\":{}", text(name, key)?));
    }

    let numbers = [
        ("priority", flow.priority.map(u64::from)),
        ("delay_ms", options.delay.map(millis)),
        ("max_delay_ms", flow.max_delay.map(millis)),
        ("deliver_at_ms", options.deliver_at.map(epoch_millis)),
        ("ttl_ms", options.ttl.map(millis)),
    ];
    members.extend(
        numbers
            .into_iter()
            .filter_map(|(name, number)| number.map(|number| format!("\"{name}\":{number}"))),
    );
    Ok(format!("{{{}}}", members.join(",")))
}

fn headers(given: &Headers) -> Result<String, Error> {
    let headers: Headers = given.iter().filter(|(name, _)| !REDRIVE_MARKS.contains(name)).collect();
    let wrong = |why: String| Err(Error::local(ErrorCode::InvalidHeader, why));
    let bytes = headers.size_bytes();
    if headers.len() > HEADERS_MAX {
        return wrong(format!(
            "the message has {} headers; use at most {HEADERS_MAX}",
            headers.len()
        ));
    }

    if bytes > HEADER_BYTES_MAX {
        return wrong(format!("the headers have {bytes} bytes; use at most {HEADER_BYTES_MAX}"));
    }
    let mut members = Vec::new();
    for (at, (name, value)) in headers.iter().enumerate() {
        if name.is_empty() || name.starts_with("qwerq-") {
            return wrong(
                "the name of a header is empty or starts with `qwerq-`, which is the broker's \
                 reserved prefix; choose another name"
                    .to_owned(),
            );
        }
        if headers.iter().take(at).any(|(other, _)| other == name) {
            return wrong(format!(
                "the header {name:?} is given twice; header names must be unique"
            ));
        }
        members.push(format!(
            "{}:{}",
            text("name of a header", name)?,
            text("value of a header", value)?
        ));
    }
    Ok(format!("{{{}}}", members.join(",")))
}

/// Encodes a JSON string. Rejects U+0000, which would abort the PostgreSQL transaction.
fn text(what: &str, value: &str) -> Result<String, Error> {
    let mut json = String::from('"');
    for character in value.chars() {
        match character {
            '\0' => {
                return Err(invalid(format!(
                    "the {what} has the character U+0000, which PostgreSQL cannot store; remove it"
                )));
            }
            '"' | '\\' | '\x01'..='\x1f' => write!(json, "\\u{:04x}", u32::from(character))
                .expect("writing to a String cannot fail"),
            _ => json.push(character),
        }
    }
    json.push('"');
    Ok(json)
}

fn invalid(why: impl Into<String>) -> Error {
    Error::local(ErrorCode::InvalidArgument, why)
}
