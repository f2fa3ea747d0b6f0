//! Messages in a response: as JSON, or as one raw payload with the other fields in a header.

use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use qwerq_broker::front_end::LocalSession;
use qwerq_core::MessageId;
use qwerq_json::{Body, Message, TrackedMessage};
use qwerq_proto::{ErrorCode, wire};
use qwerq_web::contracts::{TypeCache, Typed};
use qwerq_web::stored_types::StoredTypes;
use serde::Serialize;

use crate::problem::Problem;

/// The header that carries the other fields of a message when the body is its raw payload.
pub(crate) const MESSAGE_HEADER: &str = "qwerq-message";

/// A page with more payload bytes than this keeps its bodies as text instead of trees.
const TREE_BYTES_MAX: usize = 64 << 10;

/// Converts messages, decoding each with the contract version that accepted it.
pub(crate) async fn decode_all(
    session: &LocalSession,
    contracts: &TypeCache,
    queue: &str,
    delivered: &[wire::Delivered],
) -> Vec<Message> {
    decode_as(session, contracts, queue, delivered, None).await
}

/// Like [`decode_all`]. With a `reader`, the queue's own messages are decoded with that version, as
/// a generated client would decode them.
pub(crate) async fn decode_as(
    session: &LocalSession,
    contracts: &TypeCache,
    queue: &str,
    delivered: &[wire::Delivered],
    reader: Option<&Typed>,
) -> Vec<Message> {
    let mut types = StoredTypes::default();
    let mut messages = Vec::with_capacity(delivered.len());
    let mut bytes = 0;
    for delivered in delivered {
        let typed = types.of_message(contracts, session, queue, delivered).await;
        let descriptor = match (&typed, reader) {
            (Some(written), Some(reader)) if !written.is_foreign => Some(&reader.types.message),
            (written, _) => written.as_ref().and_then(|written| written.descriptor.as_ref()),
        };
        let mut message = Message::new(queue, delivered, descriptor);
        if typed.is_some_and(|typed| typed.is_foreign) {
            message = message.with_raw_payload(&delivered.payload);
        }
        bytes += delivered.payload.len();
        if bytes > TREE_BYTES_MAX {
            compact(&mut message.body);
        }
        messages.push(message);
    }
    messages
}

/// Reduces the memory of a body that waits for the rest of its page.
pub(crate) fn compact(body: &mut Option<Body>) {
    if let Some(body) = body {
        body.compact();
    }
}

/// Converts a message in one group, with its result.
pub(crate) async fn decode_tracked(
    session: &LocalSession,
    contracts: &TypeCache,
    queue: &str,
    tracked: &wire::Tracked,
) -> TrackedMessage {
    let mut types = StoredTypes::default();
    let mut message_type = None;
    let mut raw = None;
    if let Some(message) = &tracked.message {
        let typed = types.of_message(contracts, session, queue, message).await;
        if typed.as_ref().is_some_and(|typed| typed.is_foreign) {
            raw = Some(&message.payload);
        }
        message_type = typed.and_then(|typed| typed.descriptor);
    }
    let result_type =
        types.of_answer(contracts, session, queue, tracked.result_version, tracked.result()).await;
    let mut converted =
        TrackedMessage::new(queue, tracked, message_type.as_ref(), result_type.as_ref());
    if let Some(raw) = raw {
        converted = converted.with_raw_payload(raw);
    }
    compact(&mut converted.payload.body);
    if let Some(result) = &mut converted.result {
        compact(&mut result.body);
    }
    converted
}

/// The form of the response that a client asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ResponseFormat {
    /// JSON.
    Json,
    /// The raw payload of one message.
    Raw,
}

impl ResponseFormat {
    /// The first supported type in the Accept header. JSON if there is no such header, or if it
    /// accepts anything.
    pub(crate) fn of(headers: &HeaderMap) -> ResponseFormat {
        let named = headers
            .get_all(header::ACCEPT)
            .iter()
            .filter_map(|value| value.to_str().ok())
            .flat_map(|value| value.split(','));
        let essences = named
            .map(|range| range.split(';').next().unwrap_or_default().trim().to_ascii_lowercase());
        for essence in essences {
            match essence.as_str() {
                "application/json" | "application/*" | "*/*" => return ResponseFormat::Json,
                "application/x-protobuf" | "application/protobuf" | "application/octet-stream" => {
                    return ResponseFormat::Raw;
                }
                _ => {}
            }
        }
        ResponseFormat::Json
    }
}

/// Responds with the raw payload of the first message, and its other fields in the header
/// `qwerq-message`. Responds with 204 if there is no message.
pub(crate) fn raw(queue: &str, delivered: &[wire::Delivered]) -> Result<Response, Problem> {
    let Some(first) = delivered.first() else {
        return Ok(StatusCode::NO_CONTENT.into_response());
    };
    let value = message_header(&Message::head(queue, first))?;
    let headers = [
        (header::HeaderName::from_static(MESSAGE_HEADER), value),
        (header::CONTENT_TYPE, content_type(first.schema_version)),
    ];
    Ok((headers, first.payload.clone()).into_response())
}

/// The content type of a raw payload.
pub(crate) fn content_type(schema_version: u32) -> HeaderValue {
    HeaderValue::from_static(if schema_version > 0 {
        "application/x-protobuf"
    } else {
        "application/octet-stream"
    })
}

/// Serialises a value as JSON for a header, escaping non-ASCII characters.
pub(crate) fn message_header(value: &impl Serialize) -> Result<HeaderValue, Problem> {
    let text = serde_json::to_string(value).expect("maps with text for keys");
    let mut escaped = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            ' '..='~' => escaped.push(letter),
            other => {
                let mut units = [0; 2];
                for unit in other.encode_utf16(&mut units) {
                    escaped.push_str(&format!("\\u{unit:04x}"));
                }
            }
        }
    }

    HeaderValue::from_str(&escaped).map_err(|_| {
        Problem::new(
            ErrorCode::Internal,
            "the message metadata does not fit in a header; request \
            JSON instead",
        )
    })
}

/// Parses an id.
pub(crate) fn parse_id(text: &str) -> Result<Bytes, Problem> {
    let id: MessageId = text
        .parse()
        .map_err(|error| Problem::new(ErrorCode::InvalidArgument, format!("{text:?}: {error}")))?;
    Ok(Bytes::copy_from_slice(&id.0))
}

/// Answers with JSON, or with the payload of the first message if the client wants it raw.
pub(crate) fn answer(
    format: ResponseFormat,
    queue: &str,
    delivered: &[wire::Delivered],
    json: impl Serialize,
) -> Result<Response, Problem> {
    match format {
        ResponseFormat::Json => Ok(axum::Json(json).into_response()),
        ResponseFormat::Raw => raw(queue, delivered),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_header_escapes_non_ascii_characters() {
        let value = message_header(&serde_json::json!({"a": "ü\u{1F600}\n"})).unwrap();
        assert_eq!(value.to_str().unwrap(), r#"{"a":"\u00fc\ud83d\ude00\n"}"#);
    }

    #[test]
    fn accept_chooses_between_json_and_bytes() {
        for (accept, format) in [
            ("*/*", ResponseFormat::Json),
            ("application/json", ResponseFormat::Json),
            ("application/x-protobuf", ResponseFormat::Raw),
            ("text/html, application/octet-stream;q=0.9, */*;q=0.1", ResponseFormat::Raw),
            ("text/html", ResponseFormat::Json),
        ] {
            let headers =
                HeaderMap::from_iter([(header::ACCEPT, HeaderValue::from_static(accept))]);
            assert_eq!(ResponseFormat::of(&headers), format, "{accept}");
        }
        assert_eq!(ResponseFormat::of(&HeaderMap::new()), ResponseFormat::Json);
    }
}
