//! Random JSON text for a message type. Most values are valid, and many are at a boundary.

use prost_reflect::{Kind, MessageDescriptor};

use crate::rng::Rng;

const INTEGERS: &str = r#"0 0 1 2 127 128 2147483647 "0" "7" "+1" "007" 1.0 1e3 2E0 -0 "\u0031""#;
const REALS: &str = r#"0 0.0 -0 -0.0 0.1 -3 1e-400 3.4028235e38 "1.5" "NaN" "-Infinity" 16777217"#;
const BYTES: &str = r#""" "YQ==" "YQ" "-_A" "+\/A=""#;
const CHARACTERS: &str = r#"a b ! # [ ] é 😀 word \" \\ \/ \n \u0000 \u00e9 \ud83d\ude00"#;
const ODD: &str = r#"null null true false {} [] [null] "" "x" -1 0.5 01 1. - 1e 1e999 3.5e38 nul
    2147483648 -2147483649 4294967296 9223372036854775807 -9223372036854775808 9999999999999999999
    -9223372036854775809 18446744073709551615 18446744073709551616 "\ud800" "\x" truex [1,]"#;

/// Returns a message with up to `depth` levels of nested messages.
pub(super) fn message(rng: &mut Rng, descriptor: &MessageDescriptor, depth: usize) -> String {
    let kind = |number| descriptor.get_field(number).expect("a standard field").kind();
    match descriptor.full_name().strip_prefix("google.protobuf.") {
        None | Some("Empty") => {
            let fields = fields(rng, descriptor, depth);
            joined(rng, '{', fields, '}')
        }
        Some("Timestamp") => word(rng, r#""1970-01-01T00:00:00Z" "1969-01-31T09:30:00.5+01:00""#),
        Some("Duration") => word(rng, r#""0s" "-1.5s" "3\u0073""#),
        Some("FieldMask") => word(rng, r#""" "a.fooBar,b""#),
        Some("Struct") => value(rng, &kind(1), depth),
        Some("ListValue") => list(rng, &kind(1), depth),
        Some("Value") => {
            let member = rng.pick(&[1, 2, 3, 4, 5, 6][..if depth == 0 { 4 } else { 6 }]);
            value(rng, &kind(member), depth)
        }
        Some("Any") => {
            let tree = descriptor.parent_pool().get_message_by_name("mapping.Tree");
            let mut fields = fields(rng, &tree.expect("a test type"), depth);
            fields.push(r#""@type":"x/mapping.Tree""#.to_owned());
            joined(rng, '{', fields, '}')
        }
        Some(_) => value(rng, &kind(1), depth),
    }
}

fn fields(rng: &mut Rng, message: &MessageDescriptor, depth: usize) -> Vec<String> {
    let declared = message.fields().map(|field| {
        ([field.name(), field.json_name()].map(str::to_owned), field.kind(), field.is_list())
    });
    let extensions = message
        .extensions()
        .map(|field| ([field.json_name(); 2].map(str::to_owned), field.kind(), field.is_list()));

    let chance = if depth == 0 { 0 } else { rng.pick(&[10, 25, 50]) };
    let mut entries = Vec::new();
    for (names, kind, is_list) in declared.chain(extensions) {
        let times = if rng.percent(chance) { 1 + usize::from(rng.percent(1)) } else { 0 };
        for _ in 0..times {
            let key = names[rng.below(2)].replace('e', rng.pick(&["e", "e", "\\u0065"]));
            let json = match is_list {
                _ if rng.percent(5) => "null".to_owned(),
                true => list(rng, &kind, depth),
                false => value(rng, &kind, depth),
            };
            entries.push(format!("\"{key}\"{}{json}", rng.pick(&[":", " : "])));
        }
    }
    entries
}

fn list(rng: &mut Rng, kind: &Kind, depth: usize) -> String {
    let elements = (0..rng.below(4)).map(|_| value(rng, kind, depth)).collect();
    joined(rng, '[', elements, ']')
}

fn value(rng: &mut Rng, kind: &Kind, depth: usize) -> String {
    match kind {
        _ if rng.percent(3) => word(rng, ODD),
        Kind::Message(entry) if entry.is_map_entry() => map(rng, entry, depth),
        Kind::Message(inner) => message(rng, inner, depth.saturating_sub(1)),
        Kind::Enum(values) if values.name() == "NullValue" && rng.percent(70) => "null".to_owned(),
        Kind::Enum(values) if rng.percent(70) => {
            let value = values.values().nth(rng.below(values.values().len()));
            format!("{:?}", value.expect("an index in range").name())
        }
        Kind::String => {
            // Lengths around 128 and 16,384 change the size of the enclosing length prefixes.
            let plain = if rng.percent(1) { 16_370 } else { rng.pick(&[0, 0, 0, 115]) };
            let plain = "x".repeat(plain + rng.below(2) * rng.below(16));
            let rest: String = (0..rng.below(3)).map(|_| word(rng, CHARACTERS)).collect();
            format!("\"{plain}{rest}\"")
        }
        Kind::Bytes => word(rng, BYTES),
        Kind::Bool => word(rng, "true false"),
        Kind::Float | Kind::Double => word(rng, REALS),
        _ => word(rng, INTEGERS),
    }
}

fn map(rng: &mut Rng, entry: &MessageDescriptor, depth: usize) -> String {
    let entries = (0..rng.below(4)).map(|_| {
        let key = value(rng, &entry.map_entry_key_field().kind(), depth);
        let quote = if key.starts_with('"') { "" } else { "\"" };
        format!("{quote}{key}{quote}:{}", value(rng, &entry.map_entry_value_field().kind(), depth))
    });
    let entries = entries.collect();
    joined(rng, '{', entries, '}')
}

fn joined(rng: &mut Rng, open: char, mut items: Vec<String>, close: char) -> String {
    if rng.percent(50) {
        rng.shuffle(&mut items);
    }
    let gap = rng.pick(&["", "", " ", "\r\n\t"]);
    format!("{gap}{open}{gap}{}{gap}{close}{gap}", items.join(&format!("{gap},{gap}")))
}

fn word(rng: &mut Rng, words: &str) -> String {
    rng.pick(&words.split_whitespace().collect::<Vec<_>>()).to_owned()
}
