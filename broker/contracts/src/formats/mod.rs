//! Protovalidate's string formats, as defined in validate.proto. Each check takes linear time.

pub(crate) mod address;
pub(crate) mod uri;

use self::address::is_label;

/// An address as the HTML standard defines it for `<input type=email>`.
pub(crate) fn is_email(text: &[u8]) -> bool {
    const LOCAL: [bool; 256] = alphanumeric_or(b".!#$%&'*+/=?^_`{|}~-");
    let local = text.iter().take_while(|byte| LOCAL[usize::from(**byte)]).count();
    local > 0
        && text[local..]
            .strip_prefix(b"@")
            .is_some_and(|domain| domain.split(|byte| *byte == b'.').all(is_label))
}

pub(crate) fn is_uuid(text: &[u8]) -> bool {
    text.len() == 36 && [8, 13, 18, 23].iter().all(|at| text[*at] == b'-') && hex_digits(text) == 32
}

/// A UUID without dashes.
pub(crate) fn is_trimmed_uuid(text: &[u8]) -> bool {
    text.len() == 32 && hex_digits(text) == 32
}

pub(crate) fn is_ulid(text: &[u8]) -> bool {
    let is_digit = |byte: &u8| {
        byte.is_ascii_alphanumeric()
            && !matches!(byte.to_ascii_uppercase(), b'I' | b'L' | b'O' | b'U')
    };
    text.len() == 26 && matches!(text[0], b'0'..=b'7') && text.iter().all(is_digit)
}

/// A name such as `shop.v1.Order`.
pub(crate) fn is_protobuf_name(text: &[u8]) -> bool {
    text.split(|byte| *byte == b'.').all(|part| {
        part.first().is_some_and(|first| !first.is_ascii_digit())
            && part.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_')
    })
}

/// Checks an HTTP header name. Commas are allowed, because the pattern in validate.proto has the
/// range `+-.`.
pub(crate) fn is_header_name(text: &[u8]) -> bool {
    const NAME: [bool; 256] = alphanumeric_or(b"!#$%&'*+,-.^_|~`");
    let name = text.strip_prefix(b":").unwrap_or(text);
    !name.is_empty() && name.iter().all(|byte| NAME[usize::from(*byte)])
}

pub(crate) fn is_header_value(text: &[u8]) -> bool {
    text.iter().all(|byte| !byte.is_ascii_control() || *byte == b'\t')
}

/// The name or the value of a header with `strict: false`.
pub(crate) fn is_loose_header(text: &[u8]) -> bool {
    !text.iter().any(|byte| matches!(byte, 0 | b'\n' | b'\r'))
}

/// Counts hex digits without branching, because random digits would cause mispredictions. The text
/// must be shorter than 256 bytes.
fn hex_digits(text: &[u8]) -> u8 {
    text.iter()
        .map(|byte| {
            u8::from(byte.wrapping_sub(b'0') < 10) | u8::from((byte | 0x20).wrapping_sub(b'a') < 6)
        })
        .sum()
}

/// Builds a table that marks ASCII letters, digits and the bytes in `others`.
const fn alphanumeric_or(others: &[u8]) -> [bool; 256] {
    let mut table = [false; 256];
    let mut byte = 0u8;
    while byte < 128 {
        table[byte as usize] = byte.is_ascii_alphanumeric();
        byte += 1;
    }
    let mut at = 0;
    while at < others.len() {
        table[others[at] as usize] = true;
        at += 1;
    }
    table
}
