//! Reads a request body within the broker's memory budget, without parsing it.

use axum::body::Body;
use axum::http::{HeaderMap, header};
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::body::Body as _;
use qwerq_proto::{ErrorCode, MAX_FRAME_BYTES, wire};

use super::peer::Peer;

/// Maximum size of a request body, in bytes. It equals the protocol's frame limit.
pub const BYTES_MAX: usize = MAX_FRAME_BYTES as usize;

/// Reserves memory for a body, waiting if necessary, and reads it. `entries_memory` checks the body
/// and returns the additional memory needed to parse it.
///
/// # Errors
/// Returns `unsupported` for a compressed body, `frame-too-large` for an oversized one,
/// `invalid-argument` for a truncated one, `storage-full` for a large one near the memory limit, or
/// the error of `entries_memory`.
pub async fn read(
    peer: Option<&Peer>,
    headers: &HeaderMap,
    body: Body,
    entries_memory: fn(&[u8]) -> Result<u64, wire::Error>,
) -> Result<Bytes, wire::Error> {
    if let Some(encoding) = encoding_of(headers) {
        let text = format!(
            "the body is compressed ({encoding}), and the broker would store it without \
             decompressing it; send it without Content-Encoding"
        );
        return Err(ErrorCode::Unsupported.with(text));
    }

    let connection = peer.map(Peer::state);
    if let Some(connection) = connection {
        let length = length_of(headers);
        // A chunked body may be tiny, so it is checked only after it has arrived.
        if !headers.contains_key(header::TRANSFER_ENCODING) {
            connection.check_headroom(length).await?;
        }
        connection.reserve(length).await;
    }

    let body = collect(body, BYTES_MAX).await?;
    let entries_memory = entries_memory(&body)?;
    if let Some(connection) = connection {
        connection.body_read(body.len() as u64, entries_memory).await?;
    }
    Ok(body)
}

/// Reads a body of at most `bytes_max` bytes. One that arrives in one piece is not copied.
pub(crate) async fn collect(mut body: Body, bytes_max: usize) -> Result<Bytes, wire::Error> {
    let declared = body.size_hint().exact().and_then(|length| usize::try_from(length).ok());
    let mut collected = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|error| {
            ErrorCode::InvalidArgument.with(format!("the body cannot be read: {error}"))
        })?;
        let Ok(piece) = frame.into_data() else { continue };
        if collected.len() + piece.len() > bytes_max {
            let text = format!("the body is longer than {bytes_max} bytes");
            return Err(ErrorCode::FrameTooLarge.with(text).detail("limit", bytes_max));
        }

        if collected.is_empty() {
            if declared == Some(piece.len()) {
                return Ok(piece);
            }
            collected.reserve(declared.unwrap_or(0).min(bytes_max));
        }
        collected.extend_from_slice(&piece);
    }
    Ok(collected.freeze())
}

/// The Content-Encoding of a body, if it has one.
fn encoding_of(headers: &HeaderMap) -> Option<String> {
    let encodings = headers
        .get_all(header::CONTENT_ENCODING)
        .iter()
        .map(|encoding| String::from_utf8_lossy(encoding.as_bytes()));
    encodings
        .map(|encoding| encoding.trim().to_ascii_lowercase())
        .find(|encoding| !matches!(encoding.as_str(), "" | "identity"))
}

/// Returns an upper bound on the body's length: its declared length, or the limit if it is chunked.
fn length_of(headers: &HeaderMap) -> u64 {
    let most = BYTES_MAX as u64;
    let is_chunked = headers.contains_key(header::TRANSFER_ENCODING);
    let length =
        headers.get(header::CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
    if is_chunked { most } else { length.unwrap_or(0).min(most) }
}
