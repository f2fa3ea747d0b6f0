//! Host names, IP addresses, their prefixes, and ports. A `version` is 4, 6, or 0 for both; any
//! other matches nothing.

use std::net::{Ipv4Addr, Ipv6Addr};

use super::alphanumeric_or;

/// Checks a host name. Its last label must not be all digits, and may be followed by a dot.
pub(crate) fn is_hostname(text: &[u8]) -> bool {
    let name = text.strip_suffix(b".").unwrap_or(text);
    let mut labels = name.rsplit(|byte| *byte == b'.');
    name.len() <= 253
        && labels.next().is_some_and(|last| is_label(last) && !last.iter().all(u8::is_ascii_digit))
        && labels.all(is_label)
}

/// One part of a host name.
pub(super) fn is_label(label: &[u8]) -> bool {
    const LABEL: [bool; 256] = alphanumeric_or(b"-");
    (1..=63).contains(&label.len())
        && label[0] != b'-'
        && label[label.len() - 1] != b'-'
        && label.iter().all(|byte| LABEL[usize::from(*byte)])
}

/// Checks an IP address. An IPv6 address may have a zone, as in `fe80::1%en0`.
pub(crate) fn is_ip(text: &[u8], version: i64) -> bool {
    let is_v6 = || match split_once(text, b'%') {
        Some((address, zone)) => !zone.is_empty() && v6(address).is_some(),
        None => v6(text).is_some(),
    };
    matches!(version, 0 | 4) && v4(text).is_some() || matches!(version, 0 | 6) && is_v6()
}

/// Checks an address with a prefix length. With `strict`, all bits after the prefix must be 0.
pub(crate) fn is_ip_prefix(text: &[u8], version: i64, strict: bool) -> bool {
    let Some((address, length)) = split_once(text, b'/') else { return false };
    let (bits, width) = match (v4(address), v6(address), version) {
        (Some(address), _, 0 | 4) => (u128::from(address.to_bits()) << 96, 32),
        (_, Some(address), 0 | 6) => (address.to_bits(), 128),
        _ => return false,
    };
    decimal(length).is_some_and(|length| {
        length <= width && (!strict || bits.checked_shl(length).unwrap_or(0) == 0)
    })
}

/// Checks a host name, IPv4 address or bracketed IPv6 address, followed by a colon and a port.
pub(crate) fn is_host_and_port(text: &[u8], port_required: bool) -> bool {
    let (is_host, rest) = if text.starts_with(b"[") {
        let Some(end) = text.iter().rposition(|byte| *byte == b']') else { return false };
        (is_ip(&text[1..end], 6), &text[end + 1..])
    } else {
        let (host, rest) =
            text.split_at(text.iter().position(|byte| *byte == b':').unwrap_or(text.len()));
        (is_hostname(host) || is_ip(host, 4), rest)
    };
    let is_port = |port| decimal(port).is_some_and(|port| port <= 65_535);
    is_host
        && if rest.is_empty() {
            !port_required
        } else {
            rest.strip_prefix(b":").is_some_and(is_port)
        }
}

fn v4(text: &[u8]) -> Option<Ipv4Addr> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

pub(super) fn v6(text: &[u8]) -> Option<Ipv6Addr> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

/// Up to five digits, without a sign or a leading zero.
fn decimal(text: &[u8]) -> Option<u32> {
    let is_plain = (1..=5).contains(&text.len())
        && text.iter().all(u8::is_ascii_digit)
        && (text[0] != b'0' || text.len() == 1);
    is_plain.then(|| text.iter().fold(0, |number, digit| number * 10 + u32::from(digit - b'0')))
}

pub(super) fn split_once(text: &[u8], separator: u8) -> Option<(&[u8], &[u8])> {
    text.iter().position(|byte| *byte == separator).map(|at| (&text[..at], &text[at + 1..]))
}
