//! Server-side RFC 6455 framing: parses the client's frame headers and writes the server's.
//!
//! It performs no I/O and does not interpret payloads.

use std::io::Cursor;

use bytes::{Buf, BytesMut};
use tungstenite::protocol::frame::FrameHeader;
use tungstenite::protocol::frame::coding::{Control, Data, OpCode};

pub(super) const CONTINUATION: OpCode = OpCode::Data(Data::Continue);
pub(super) const TEXT: OpCode = OpCode::Data(Data::Text);
pub(super) const BINARY: OpCode = OpCode::Data(Data::Binary);
pub(super) const CLOSE: OpCode = OpCode::Control(Control::Close);
pub(super) const PING: OpCode = OpCode::Control(Control::Ping);
pub(super) const PONG: OpCode = OpCode::Control(Control::Pong);

/// The maximum payload size of a control frame.
pub(super) const CONTROL_BYTES_MAX: usize = 125;

/// A client's frame header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Header {
    /// Whether this is the last frame of its message.
    pub(super) fin: bool,
    pub(super) opcode: OpCode,
    pub(super) mask: [u8; 4],
    pub(super) length: u64,
}

impl Header {
    pub(super) fn is_control(&self) -> bool {
        matches!(self.opcode, OpCode::Control(_))
    }
}

/// Removes a frame header from the front of `raw`. Returns `None` if it is incomplete.
///
/// # Errors
/// Returns a description of the client's violation of the RFC.
pub(super) fn take_header(raw: &mut BytesMut) -> Result<Option<Header>, &'static str> {
    let mut cursor = Cursor::new(&raw[..]);
    let parsed = FrameHeader::parse(&mut cursor)
        .map_err(|_| "a WebSocket frame has an opcode that RFC 6455 does not define")?;
    let Some((parsed, length)) = parsed else { return Ok(None) };

    if parsed.rsv1 || parsed.rsv2 || parsed.rsv3 {
        return Err("a WebSocket frame has reserved bits set, and no extension was negotiated");
    }
    let mask = parsed.mask.ok_or("a WebSocket frame from the client is not masked")?;
    let header_bytes = parsed.len(length);
    if cursor.position() != header_bytes as u64 || length > i64::MAX.cast_unsigned() {
        return Err("the length of a WebSocket frame is not written in the shortest form");
    }

    let header = Header { fin: parsed.is_final, opcode: parsed.opcode, mask, length };
    if header.is_control() && (!header.fin || length > CONTROL_BYTES_MAX as u64) {
        return Err("a WebSocket control frame is fragmented, or has more than 125 bytes");
    }
    raw.advance(header_bytes);
    Ok(Some(header))
}

/// Unmasks `bytes`, which start at offset `at` of their frame's payload.
pub(super) fn unmask(mask: [u8; 4], at: u64, bytes: &mut [u8]) {
    let shift = usize::try_from(at % 4).expect("below 4");
    let key: [u8; 8] = std::array::from_fn(|i| mask[(shift + i) % 4]);
    let word = u64::from_ne_bytes(key);
    let (chunks, rest) = bytes.as_chunks_mut();
    for chunk in chunks {
        *chunk = (u64::from_ne_bytes(*chunk) ^ word).to_ne_bytes();
    }
    for (byte, key) in rest.iter_mut().zip(key) {
        *byte ^= key;
    }
}

/// Builds the header of an unfragmented, unmasked message of `length` bytes.
pub(super) fn header_of(opcode: OpCode, length: usize) -> Vec<u8> {
    let header = FrameHeader { opcode, ..FrameHeader::default() };
    let mut bytes = Vec::new();
    header.format(length as u64, &mut bytes).expect("writing to a vector cannot fail");
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_of_every_length_are_parsed_only_when_complete() {
        for length in [0, 125, 126, 65_535, 65_536, 1 << 40] {
            let mut bytes = header_of(BINARY, length);
            bytes[1] |= 0x80;
            bytes.extend_from_slice(&[1, 2, 3, 4]);
            for cut in 0..bytes.len() {
                assert_eq!(
                    take_header(&mut BytesMut::from(&bytes[..cut])),
                    Ok(None),
                    "{cut} of {bytes:?}"
                );
            }
            let mut raw = BytesMut::from(&bytes[..]);
            let expected =
                Header { fin: true, opcode: BINARY, mask: [1, 2, 3, 4], length: length as u64 };
            assert_eq!(take_header(&mut raw), Ok(Some(expected)));
            assert!(raw.is_empty());
        }
    }

    #[test]
    fn invalid_frame_headers_are_refused() {
        for (bytes, says) in [
            (&[0xc2, 0x80, 0, 0, 0, 0][..], "reserved"),
            (&[0x82, 0x00], "masked"),
            (&[0x83, 0x80, 0, 0, 0, 0], "opcode"),
            (&[0x8b, 0x80, 0, 0, 0, 0], "opcode"),
            (&[0x09, 0x80, 0, 0, 0, 0], "control"),
            (&[0x89, 0xfe, 0, 126, 0, 0, 0, 0], "control"),
            (&[0x82, 0xfe, 0, 125, 0, 0, 0, 0], "shortest"),
            (&[0x82, 0xff, 0, 0, 0, 0, 0, 0, 0xff, 0xff, 0, 0, 0, 0], "shortest"),
            (&[0x82, 0xff, 0x80, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0], "shortest"),
        ] {
            let refused = take_header(&mut BytesMut::from(bytes)).unwrap_err();
            assert!(refused.contains(says), "{bytes:x?}: {refused}");
        }
    }

    #[test]
    fn a_payload_is_unmasked_correctly_at_any_split() {
        let mask = [0x11, 0x22, 0x33, 0x44];
        let plain: Vec<u8> = (0..100).collect();
        let masked: Vec<u8> =
            plain.iter().enumerate().map(|(i, byte)| byte ^ mask[i % 4]).collect();
        for cut in 0..masked.len() {
            let mut bytes = masked.clone();
            let (head, tail) = bytes.split_at_mut(cut);
            unmask(mask, 0, head);
            unmask(mask, cut as u64, tail);
            assert_eq!(bytes, plain, "cut at {cut}");
        }
    }
}
