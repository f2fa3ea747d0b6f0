//! Reads a request body within the broker's memory budget, without parsing it.

use axum::extract::rejection::BytesRejection;
use axum::extract::{DefaultBodyLimit, FromRequest, Request};
use axum::http::{HeaderMap, StatusCode, header};
use bytes::Bytes;
use qwerq_proto::{ErrorCode, MAX_FRAME_BYTES, wire};

use super::server::Peer;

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
    mut request: Request,
    entries_memory: fn(&[u8]) -> Result<u64, wire::Error>,
) -> Result<Bytes, wire::Error> {
    if let Some(encoding) = encoding_of(request.headers()) {
        let text = format!(
            "the body is compressed ({encoding}), and the broker would store it without \
             decompressing it; send it without Content-Encoding"
        );
        return Err(ErrorCode::Unsupported.with(text));
    }

    let peer = request.extensions().get::<Peer>().cloned();
    if let Some(peer) = &peer {
        let length = length_of(request.headers());
        // A chunked body may be tiny, so it is checked only after it has arrived.
        if !request.headers().contains_key(header::TRANSFER_ENCODING) {
            peer.check_headroom(length).await?;
        }
        peer.reserve(length).await;
    }

    DefaultBodyLimit::max(BYTES_MAX).apply(&mut request);
    let body = Bytes::from_request(request, &()).await.map_err(unread)?;
    let entries_memory = entries_memory(&body)?;
    if let Some(peer) = &peer {
        peer.body_read(body.len(), entries_memory).await?;
    }
    Ok(body)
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

fn unread(rejection: BytesRejection) -> wire::Error {
    match rejection.status() {
        StatusCode::PAYLOAD_TOO_LARGE => ErrorCode::FrameTooLarge
            .with(format!("the body is longer than {BYTES_MAX} bytes"))
            .detail("limit", BYTES_MAX),
        _ => ErrorCode::InvalidArgument
            .with(format!("the body cannot be read: {}", rejection.body_text())),
    }
}
