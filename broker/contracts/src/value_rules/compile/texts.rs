//! Reads the standard rules of strings, bytes, `Any` and field masks, except patterns. Ids and
//! messages are those of validate.proto.

use memchr::memmem::Finder;

use super::{
    draft::{Draft, Rule, shown_list},
    options::each,
};
use crate::formats::{self, address, uri};
use crate::value_rules::standard::{Test, TextTest};

/// A format rule's field number and name, the format's name in messages, and its check.
type Format = (u32, &'static str, &'static str, fn(&[u8]) -> bool);

const STRING_FORMATS: [Format; 19] = [
    (12, "email", "email address", formats::is_email),
    (13, "hostname", "hostname", address::is_hostname),
    (14, "ip", "IP address", |text| address::is_ip(text, 0)),
    (15, "ipv4", "IPv4 address", |text| address::is_ip(text, 4)),
    (16, "ipv6", "IPv6 address", |text| address::is_ip(text, 6)),
    (17, "uri", "URI", uri::is_uri),
    (21, "address", "hostname, or ip address", |text| {
        address::is_hostname(text) || address::is_ip(text, 0)
    }),
    (22, "uuid", "UUID", formats::is_uuid),
    (26, "ip_with_prefixlen", "IP prefix", |text| address::is_ip_prefix(text, 0, false)),
    (27, "ipv4_with_prefixlen", "IPv4 address with prefix length", |text| {
        address::is_ip_prefix(text, 4, false)
    }),
    (28, "ipv6_with_prefixlen", "IPv6 address with prefix length", |text| {
        address::is_ip_prefix(text, 6, false)
    }),
    (29, "ip_prefix", "IP prefix", |text| address::is_ip_prefix(text, 0, true)),
    (30, "ipv4_prefix", "IPv4 prefix", |text| address::is_ip_prefix(text, 4, true)),
    (31, "ipv6_prefix", "IPv6 prefix", |text| address::is_ip_prefix(text, 6, true)),
    (32, "host_and_port", "host (hostname or IP address) and port pair", |text| {
        address::is_host_and_port(text, true)
    }),
    (33, "tuuid", "trimmed UUID", formats::is_trimmed_uuid),
    (35, "ulid", "ULID", formats::is_ulid),
    (37, "protobuf_fqn", "fully-qualified Protobuf name", formats::is_protobuf_name),
    (38, "protobuf_dot_fqn", "fully-qualified Protobuf name with a leading dot", |text| {
        text.strip_prefix(b".").is_some_and(formats::is_protobuf_name)
    }),
];

const BYTES_FORMATS: [Format; 4] = [
    (10, "ip", "IP address", |bytes| matches!(bytes.len(), 4 | 16)),
    (11, "ipv4", "IPv4 address", |bytes| bytes.len() == 4),
    (12, "ipv6", "IPv6 address", |bytes| bytes.len() == 16),
    (15, "uuid", "UUID", |bytes| bytes.len() == 16),
];

pub(super) fn string_or_bytes(draft: &mut Draft<'_>) {
    if draft.kind == "string" { string(draft) } else { bytes(draft) }
}

fn string(draft: &mut Draft<'_>) {
    let quoted = |text: &[u8]| format!("`{}`", lossy(text));
    text(draft, 1, "const", "must equal", quoted, equal);
    lengths(draft, [(19, "len"), (2, "min_len"), (3, "max_len")], "characters", TextTest::Chars);
    lengths(
        draft,
        [(20, "len_bytes"), (4, "min_bytes"), (5, "max_bytes")],
        "bytes",
        TextTest::Bytes,
    );
    text(draft, 7, "prefix", "does not have prefix", quoted, |prefix| {
        TextTest::Prefix(prefix.into())
    });
    text(draft, 8, "suffix", "does not have suffix", quoted, |suffix| {
        TextTest::Suffix(suffix.into())
    });
    text(draft, 9, "contains", "does not contain substring", quoted, |part| contains(part, true));
    text(draft, 23, "not_contains", "contains substring", quoted, |part| contains(part, false));
    lists(draft, [10, 11]);
    formats(draft, &STRING_FORMATS);
    if draft.flag(18) {
        draft.add(
            18,
            "uri_ref",
            Test::Text(TextTest::Format(uri::is_uri_reference)),
            "must be a valid URI Reference".to_owned(),
        );
    }
    header(draft);
    draft.knows(&[34]);
}

fn bytes(draft: &mut Draft<'_>) {
    text(draft, 1, "const", "must be", |bytes| hex::encode(bytes), equal);
    lengths(draft, [(13, "len"), (2, "min_len"), (3, "max_len")], "bytes", TextTest::Bytes);
    text(
        draft,
        5,
        "prefix",
        "does not have prefix",
        |bytes| hex::encode(bytes),
        |prefix| TextTest::Prefix(prefix.into()),
    );
    text(
        draft,
        6,
        "suffix",
        "does not have suffix",
        |bytes| hex::encode(bytes),
        |suffix| TextTest::Suffix(suffix.into()),
    );
    text(
        draft,
        7,
        "contains",
        "does not contain",
        |bytes| hex::encode(bytes),
        |part| contains(part, true),
    );
    lists(draft, [8, 9]);
    formats(draft, &BYTES_FORMATS);
    draft.knows(&[14]);
}

pub(super) fn any(draft: &mut Draft<'_>) {
    for (number, name, wanted, message) in [
        (2, "in", true, "type URL must be in the allow list"),
        (3, "not_in", false, "type URL must not be in the block list"),
    ] {
        let list = draft.list(number);
        if !list.is_empty() {
            draft.add(
                number,
                name,
                Test::Text(TextTest::Listed { list: sorted(&list), wanted }),
                message.to_owned(),
            );
        }
    }
}

pub(super) fn field_mask(draft: &mut Draft<'_>) {
    let masks = draft.list(1);
    if !masks.is_empty() {
        let paths: Vec<&[u8]> = masks.into_iter().flat_map(|mask| each(mask, 1)).collect();
        let test = Test::PathsEqual(paths.iter().map(|path| (*path).into()).collect());
        draft.add(1, "const", test, format!("must equal paths {}", shown(&paths)));
    }

    for (number, name, wanted, words) in [
        (2, "in", true, "must only contain paths in"),
        (3, "not_in", false, "must not contain any paths in"),
    ] {
        let list = draft.list(number);
        if !list.is_empty() {
            draft.add(
                number,
                name,
                Test::PathsWithin { paths: sorted(&list), wanted },
                format!("{words} {}", shown(&list)),
            );
        }
    }
    draft.knows(&[4]);
}

/// A rule whose value is a text.
fn text(
    draft: &mut Draft<'_>,
    number: u32,
    name: &'static str,
    words: &str,
    show: fn(&[u8]) -> String,
    test: fn(&[u8]) -> TextTest,
) {
    if let Some(value) = draft.bytes(number) {
        draft.add(number, name, Test::Text(test(value)), format!("{words} {}", show(value)));
    }
}

/// Reads the rules for an exact, a minimum and a maximum length.
fn lengths(
    draft: &mut Draft<'_>,
    rules: [(u32, &'static str); 3],
    unit: &str,
    test: fn(usize, usize) -> TextTest,
) {
    for ((number, name), words) in rules.into_iter().zip(["", "at least ", "at most "]) {
        let Some(value) = draft.varint(number) else { continue };
        let length = usize::try_from(value).unwrap_or(usize::MAX);
        let min = if name.starts_with("max") { 0 } else { length };
        let max = if name.starts_with("min") { usize::MAX } else { length };
        draft.add(
            number,
            name,
            Test::Text(test(min, max)),
            format!("must be {words}{value} {unit}"),
        );
    }
}

fn lists(draft: &mut Draft<'_>, [within, without]: [u32; 2]) {
    for (number, name, wanted, words) in
        [(within, "in", true, "must be in list"), (without, "not_in", false, "must not be in list")]
    {
        let list = draft.list(number);
        if !list.is_empty() {
            draft.add(
                number,
                name,
                Test::Text(TextTest::Listed { list: sorted(&list), wanted }),
                format!("{words} {}", shown(&list)),
            );
        }
    }
}

fn formats(draft: &mut Draft<'_>, formats: &[Format]) {
    for &(number, name, called, has_format) in formats {
        if draft.flag(number) {
            draft.rules.push(Rule {
                number,
                name,
                options: 1,
                tests: format_tests(name, called, has_format),
            });
        }
    }
}

/// An empty value is reported with a separate rule id, which ends in `_empty`.
fn format_tests(
    id: &str,
    called: &str,
    has_format: fn(&[u8]) -> bool,
) -> Vec<(Test, String, String)> {
    let short = called.replace(" (hostname or IP address)", "");
    vec![
        (
            Test::Text(TextTest::FormatOrEmpty(has_format)),
            id.to_owned(),
            format!("must be a valid {called}"),
        ),
        (
            Test::Text(TextTest::Bytes(1, usize::MAX)),
            format!("{id}_empty"),
            format!("value is empty, which is not a valid {short}"),
        ),
    ]
}

/// `well_known_regex`, with `strict`.
fn header(draft: &mut Draft<'_>) {
    let is_strict = draft.varint(25) != Some(0);
    let check =
        |strict: fn(&[u8]) -> bool| if is_strict { strict } else { formats::is_loose_header };
    let tests = match draft.varint(24) {
        Some(1) => format_tests(
            "well_known_regex.header_name",
            "HTTP header name",
            check(formats::is_header_name),
        ),
        Some(2) => {
            let test = Test::Text(TextTest::Format(check(formats::is_header_value)));
            vec![(
                test,
                "well_known_regex.header_value".to_owned(),
                "must be a valid HTTP header value".to_owned(),
            )]
        }
        None | Some(0) => return,
        Some(other) => {
            return draft.invalid_rules.push((
                24,
                format!("this version of the broker does not know the `well_known_regex` {other}"),
            ));
        }
    };
    draft.rules.push(Rule { number: 24, name: "well_known_regex", options: 1, tests });
}

fn equal(value: &[u8]) -> TextTest {
    TextTest::Listed { list: vec![value.into()], wanted: true }
}

fn contains(part: &[u8], wanted: bool) -> TextTest {
    TextTest::Contains { part: Box::new(Finder::new(part).into_owned()), wanted }
}

fn sorted(list: &[&[u8]]) -> Vec<Box<[u8]>> {
    let mut list = list.to_vec();
    list.sort_unstable();
    list.dedup();
    list.iter().map(|text| (*text).into()).collect()
}

fn shown(list: &[&[u8]]) -> String {
    shown_list(list.iter().map(|text| lossy(text)))
}

fn lossy(text: &[u8]) -> String {
    String::from_utf8_lossy(text).into_owned()
}
