//! URIs and references by the grammar of RFC 3986, with the zones of RFC 6874 in addresses.

use super::{
    address::{split_once, v6},
    alphanumeric_or,
};

const SCHEME: [bool; 256] = alphanumeric_or(b"+-.");
const UNRESERVED: [bool; 256] = alphanumeric_or(b"-._~");
const HOST: [bool; 256] = alphanumeric_or(b"-._~!$&'()*+,;=");
const USER: [bool; 256] = alphanumeric_or(b"-._~!$&'()*+,;=:");
/// The characters of a path, a query or a fragment. They are the same once the URI is split at the
/// first `?` and `#`.
const PATH: [bool; 256] = alphanumeric_or(b"-._~!$&'()*+,;=:@/?");

pub(crate) fn is_uri(text: &[u8]) -> bool {
    split_once(text, b':').is_some_and(|(scheme, rest)| {
        scheme.first().is_some_and(u8::is_ascii_alphabetic)
            && scheme.iter().all(|byte| SCHEME[usize::from(*byte)])
            && follows_scheme(rest)
    })
}

/// Checks a URI or a relative reference. A relative reference has no colon in its first segment.
pub(crate) fn is_uri_reference(text: &[u8]) -> bool {
    match text.iter().find(|byte| matches!(byte, b':' | b'/' | b'?' | b'#')) {
        Some(b':') => is_uri(text),
        _ => follows_scheme(text),
    }
}

fn follows_scheme(text: &[u8]) -> bool {
    let (mut path, fragment) = split_once(text, b'#').unwrap_or((text, b""));
    if let Some(rest) = path.strip_prefix(b"//") {
        let authority;
        (authority, path) = rest.split_at(
            rest.iter().position(|byte| matches!(byte, b'/' | b'?')).unwrap_or(rest.len()),
        );
        if !is_authority(authority) {
            return false;
        }
    }
    is_encoded(path, &PATH) && is_encoded(fragment, &PATH)
}

fn is_authority(text: &[u8]) -> bool {
    let (user, rest) = split_once(text, b'@').unwrap_or((b"", text));
    let (is_host, port) = match rest.strip_prefix(b"[") {
        Some(rest) => split_once(rest, b']')
            .map_or((false, rest), |(address, port)| (is_ip_literal(address), port)),
        None => {
            let (host, port) =
                rest.split_at(rest.iter().position(|byte| *byte == b':').unwrap_or(rest.len()));
            (is_encoded_text(host, &HOST), port)
        }
    };
    let is_port = port.is_empty()
        || port.strip_prefix(b":").is_some_and(|digits| digits.iter().all(u8::is_ascii_digit));
    is_encoded(user, &USER) && is_host && is_port
}

fn is_ip_literal(text: &[u8]) -> bool {
    if let Some((version, address)) =
        text.strip_prefix(b"v").and_then(|future| split_once(future, b'.'))
    {
        let is_version = !version.is_empty() && version.iter().all(u8::is_ascii_hexdigit);
        return is_version
            && !address.is_empty()
            && address.iter().all(|byte| USER[usize::from(*byte)]);
    }
    match split_once(text, b'%') {
        Some((address, zone)) => {
            v6(address).is_some()
                && zone
                    .strip_prefix(b"25")
                    .is_some_and(|zone| !zone.is_empty() && is_encoded_text(zone, &UNRESERVED))
        }
        None => v6(text).is_some(),
    }
}

/// Whether the text has only these characters and escapes such as `%2F`.
fn is_encoded(text: &[u8], allowed: &[bool; 256]) -> bool {
    decode(text, allowed, |_| {})
}

/// Like `is_encoded`, but the decoded bytes must also be UTF-8.
fn is_encoded_text(text: &[u8], allowed: &[bool; 256]) -> bool {
    if !text.contains(&b'%') {
        return is_encoded(text, allowed);
    }
    let mut decoded = Vec::new();
    decode(text, allowed, |byte| decoded.push(byte)) && std::str::from_utf8(&decoded).is_ok()
}

fn decode(text: &[u8], allowed: &[bool; 256], mut each: impl FnMut(u8)) -> bool {
    let mut bytes = text.iter();
    while let Some(&byte) = bytes.next() {
        let mut digit = || u8::try_from(char::from(*bytes.next()?).to_digit(16)?).ok();
        match byte {
            b'%' => match digit().zip(digit()) {
                Some((high, low)) => each(high << 4 | low),
                None => return false,
            },
            _ if allowed[usize::from(byte)] => each(byte),
            _ => return false,
        }
    }
    true
}
