//! Accepts JSON as tools and editors send it. A byte order mark is skipped. Any encoding other than
//! UTF-8 is refused, with an error that names it.
//!
//! This module does not parse JSON; `extract.rs` does.

use qwerq_proto::ErrorCode;

use super::problem::Problem;

/// Returns the JSON in `bytes`, without a byte order mark or surrounding whitespace.
pub(crate) fn text(bytes: &[u8]) -> Result<&str, Problem> {
    let refused = |why: String| Problem::new(ErrorCode::InvalidArgument, why);
    if let Some(encoding) = wide_encoding(bytes) {
        return Err(refused(format!("the JSON is in {encoding}; send it in UTF-8")));
    }
    let bytes = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
    let text = std::str::from_utf8(bytes).map_err(|error| {
        let at = error.valid_up_to();
        refused(format!(
            "the JSON is not in UTF-8: byte {at} is 0x{:02x}; PowerShell 5 sends UTF-8 with \
             `charset=utf-8` in the Content-Type",
            bytes[at]
        ))
    })?;
    Ok(text.trim_matches([' ', '\t', '\r', '\n']))
}

/// Detects UTF-16 and UTF-32 by their byte order mark, or by the zero bytes beside the first
/// character, which in JSON is always ASCII.
fn wide_encoding(bytes: &[u8]) -> Option<&'static str> {
    match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, ..] | [_, 0, 0, 0, ..] => Some("UTF-32"),
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, _, ..] | [_, 0, ..] => Some("UTF-16"),
        _ => None,
    }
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
    fn non_utf8_json_is_refused_with_its_encoding() {
        let utf16 = |order: fn(u16) -> [u8; 2], text: &str| {
            text.encode_utf16().flat_map(order).collect::<Vec<u8>>()
        };
        for (bytes, name) in [
            (utf16(u16::to_le_bytes, "\u{feff}{}"), "UTF-16"),
            (utf16(u16::to_be_bytes, "\u{feff}{}"), "UTF-16"),
            (utf16(u16::to_le_bytes, "{}"), "UTF-16"),
            (utf16(u16::to_be_bytes, "[{}]"), "UTF-16"),
            (b"{\0\0\0}\0\0\0".to_vec(), "UTF-32"),
            (b"{\"name\": \"J\xfcrgen\"}".to_vec(), "not in UTF-8: byte 11 is 0xfc"),
        ] {
            let problem = text(&bytes).expect_err(name).into_body();
            let said = serde_json::to_string(&problem).expect("a problem is JSON");
            assert!(said.contains(name), "{name:?} in {said}");
        }
    }
}
