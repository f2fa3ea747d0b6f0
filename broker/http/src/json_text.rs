//! Accepts JSON as tools and editors send it. A byte order mark is skipped. Any encoding other than
//! UTF-8 is refused.
//!
//! This module does not parse JSON; `extract.rs` does.

use qwerq_proto::ErrorCode;

use super::problem::Problem;

/// Returns the JSON in `bytes`, without a byte order mark or surrounding whitespace.
pub(crate) fn text(bytes: &[u8]) -> Result<&str, Problem> {
    let bytes = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
    let at = match std::str::from_utf8(bytes) {
        Ok(text) => match bytes.iter().take(2).position(|byte| *byte == 0) {
            None => return Ok(text.trim_matches([' ', '\t', '\r', '\n'])),
            // UTF-16 of ASCII text is valid UTF-8 with NUL bytes. The JSON parser would refuse it
            // without naming the encoding.
            Some(at) => at,
        },
        Err(error) => error.valid_up_to(),
    };
    let why = format!(
        "the JSON is not in UTF-8: byte {at} is 0x{:02x}; PowerShell 5 sends UTF-8 with \
         `charset=utf-8` in the Content-Type",
        bytes[at]
    );
    Err(Problem::new(ErrorCode::InvalidArgument, why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_order_mark_is_skipped() {
        for bytes in [&b"{}"[..], b"\xef\xbb\xbf{}", b"\xef\xbb\xbf\r\n{}\r\n"] {
            assert_eq!(text(bytes).expect("JSON"), "{}");
        }
        assert_eq!(text(b"").expect("nothing"), "");
    }

    #[test]
    fn non_utf8_json_is_refused_with_the_offending_byte() {
        let utf16 = |order: fn(u16) -> [u8; 2], text: &str| {
            text.encode_utf16().flat_map(order).collect::<Vec<u8>>()
        };
        for (bytes, name) in [
            (utf16(u16::to_le_bytes, "\u{feff}{}"), "not in UTF-8: byte 0 is 0xff"),
            (utf16(u16::to_be_bytes, "\u{feff}{}"), "not in UTF-8: byte 0 is 0xfe"),
            (utf16(u16::to_le_bytes, "{}"), "not in UTF-8: byte 1 is 0x00"),
            (utf16(u16::to_be_bytes, "[{}]"), "not in UTF-8: byte 0 is 0x00"),
            (b"{\0\0\0}\0\0\0".to_vec(), "not in UTF-8: byte 1 is 0x00"),
            (b"{\"name\": \"J\xfcrgen\"}".to_vec(), "not in UTF-8: byte 11 is 0xfc"),
        ] {
            let problem = text(&bytes).expect_err(name).into_body();
            let said = serde_json::to_string(&problem).expect("a problem is JSON");
            assert!(said.contains(name), "{name:?} in {said}");
        }
    }
}
