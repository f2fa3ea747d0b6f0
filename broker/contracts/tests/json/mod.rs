//! The JSON mapping: error messages, limits and editions. `oracles/json` compares it with Python's
//! protobuf.

mod random_text;
mod transcoder;

use std::path::Path;

use qwerq_contracts::Contract;
use qwerq_contracts::json::{Json, JsonError, decode, encode};

use crate::support::json::{descriptor, pool};

#[test]
fn errors_report_the_path_and_the_expected_value() {
    let pool = pool();
    for (name, text, path, part) in [
        (
            "mapping.Known",
            r#"{"tree":{"rest":[{},{"left":{"name":5}}]}}"#,
            "tree.rest[1].left.name",
            "expected a string, found 5",
        ),
        (
            "mapping.Known",
            r#"{"tree":{"nmae":"x"}}"#,
            "tree.nmae",
            "mapping.Tree has no such field; it has name, left, rest",
        ),
        (
            "mapping.Maps",
            r#"{"bools":{"true":{"number":"many"}}}"#,
            "bools[true].number",
            "-9223372036854775808 to 9223372036854775807",
        ),
        ("mapping.Maps", r#"{"int32s":{"x":1}}"#, "int32s[x]", "found \"x\""),
        ("mapping.Lists", r#"{"int32s":[1,null]}"#, "int32s[1]", "found null"),
        ("mapping.Names", r#"{"first":1,"second":"x"}"#, "second", "`first` is also set"),
        ("mapping.Names", r#"{"fooBar":1,"foo_bar":1}"#, "foo_bar", "given twice"),
        (
            "mapping.Scalars",
            r#"{"fEnum":"GREEN"}"#,
            "fEnum",
            "a value of the enum mapping.Color, found \"GREEN\"",
        ),
        ("mapping.Scalars", "[]", "", "expected an object, a mapping.Scalars, found an array"),
        ("mapping.Scalars", "{", "", "not JSON: EOF"),
        ("mapping.Known", r#"{"any":{"@type":"a/b.C"}}"#, "any.@type", "no message \"b.C\""),
        ("mapping.Known", r#"{"struct":{"a":[1,{"b":1,"b":2}]}}"#, "struct.a[1].b", "given twice"),
        (
            "legacy.Old",
            r#"{"[legacy.steps]":["x"]}"#,
            "[legacy.steps][0]",
            "-2147483648 to 2147483647",
        ),
    ] {
        let error = decode(&descriptor(&pool, name), text.as_bytes()).expect_err(text);
        assert_eq!(error.path, path, "{text}");
        assert!(error.message.contains(part), "{text}: {error}");
    }

    // The second of two timestamps has a negative number of nanoseconds.
    let payload = b"\xaa\x01\x00\xaa\x01\x0b\x10\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01";
    let error: JsonError =
        encode(&descriptor(&pool, "mapping.Known"), payload).expect_err("it has no JSON form");
    assert_eq!(error.path, "timestamps[1]");
}

#[test]
fn nesting_is_limited_to_100_messages() {
    let pool = pool();
    let tree = descriptor(&pool, "mapping.Tree");
    let known = descriptor(&pool, "mapping.Known");
    let nested = |levels: usize| {
        format!("{}{}", "{\"rest\":[".repeat(levels), "]}".repeat(levels)).replace("[]", "[{}]")
    };
    let payload = decode(&tree, nested(99).as_bytes()).expect("100 messages");
    assert_eq!(encode(&tree, &payload).map(|json| json.to_string()), Ok(nested(99)));
    assert!(decode(&tree, nested(100).as_bytes()).is_err());

    let lists =
        |levels: usize| format!("{{\"value\":{}{}}}", "[".repeat(levels), "]".repeat(levels));
    assert!(decode(&known, lists(49).as_bytes()).is_ok());
    assert!(decode(&known, lists(50).as_bytes()).is_err());
    assert!(decode(&known, lists(100_000).as_bytes()).is_err());

    // An Any contains its own payload, so the depth must be counted across it.
    let mut any = Vec::new();
    for _ in 0..20_000 {
        let mut outer = b"\x0a\x15x/google.protobuf.Any\x12".to_vec();
        let mut length = any.len();
        while length >= 0x80 {
            outer.push(u8::try_from(length & 0x7f).expect("seven bits") | 0x80);
            length >>= 7;
        }
        outer.push(u8::try_from(length).expect("seven bits"));
        outer.extend_from_slice(&any);
        any = outer;
        if any.len() > 200_000 {
            break;
        }
    }

    let descriptor = descriptor(&pool, "google.protobuf.Any");
    let error = encode(&descriptor, &any).expect_err("too deep");
    assert!(error.message.contains("are nested more than"), "{error}");
}

#[test]
fn round_trip_produces_canonical_json() {
    let pool = pool();
    let scalars = descriptor(&pool, "mapping.Scalars");
    let json = encode(
        &scalars,
        &decode(&scalars, br#"{"oDouble":1,"fInt64":"5","fBytes":"_w"}"#).expect("it fits"),
    )
    .expect("it fits");
    assert_eq!(json.to_string(), r#"{"fInt64":"5","fBytes":"/w==","oDouble":1.0}"#);
    let Json::Object(entries) = json else { panic!("it is an object") };
    assert_eq!(entries.len(), 3);
}

#[test]
fn contracts_in_editions_have_json_in_their_lowered_form() {
    let set = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../tests/data/contracts/editions.protoc.binpb");
    let set = std::fs::read(set).expect("it is there");
    let pool = Contract::compile(&set, "ed.Doc", None)
        .and_then(|contract| contract.pool())
        .expect("it is a contract");
    let doc = descriptor(&pool, "ed.Doc");
    let text = r#"{"id":"a","part":{"data":"eA=="},"grade":"GRADE_ONE","[ed.extra]":{"data":""}}"#;
    let payload = decode(&doc, text.as_bytes()).expect("it fits");
    assert_eq!(payload.as_ref(), b"\x0a\x01a\x1b\x0a\x01x\x1c\x40\x01\xa2\x06\x02\x0a\x00");
    assert_eq!(encode(&doc, &payload).map(|json| json.to_string()).as_deref(), Ok(text));
    assert!(decode(&doc, br#"{"grade":7}"#).is_err(), "the enum is closed");
}
