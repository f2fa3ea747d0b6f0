//! A filter sees what a decoder would see, however the bytes are arranged.

use qwerq_contracts::{Contract, EvaluationError};

use super::{all_hold, delimited, evaluate, order};
use crate::compile::compile_sources;

#[test]
fn occurrences_are_merged_as_protobuf_merges_them() {
    let parts = [
        order(
            r#"{"totalCents": "1", "customer": {"country": "DE", "tags": ["a"]}, "counters": {"k": 1}, "sizes": [1], "payer": {"id": "1"}}"#,
        ),
        order(r#"{"card": "4242", "createdAt": "1970-01-01T00:00:05Z", "coupon": "a"}"#),
        order(
            r#"{"totalCents": "2", "customer": {"id": "7", "tags": ["b"]}, "counters": {"k": 2}, "payer": {"country": "FR"}}"#,
        ),
        order(r#"{"createdAt": "1970-01-01T00:00:00.5Z", "coupon": ""}"#),
        // An unpacked element, an entry without key and value, an explicit zero, and an unknown
        // field.
        vec![14 << 3, 3, 5 << 3 | 2, 0, 3 << 3, 0, 0xf8, 0x07, 1],
    ];
    all_hold(
        r#"
        total_cents == 2 && customer.country == "DE" && customer.id == 7 && customer.tags == ["a", "b"]
        counters == {"k": 2, "": 0} && sizes == [1, -2] && !has(status)
        !has(card) && payer.country == "FR" && payer.id == 0
        created_at == "1970-01-01T00:00:05.5Z" && coupon == "a"
        "#,
        &parts.concat(),
    );
}

#[test]
fn proto2_has_defaults_groups_and_closed_enums() {
    let text = r#"syntax = "proto2"; enum E { A = 3; B = 4; }
        message M { optional E e = 1; repeated E es = 2; map<int32, E0> m = 3; optional sint32 n = 4 [default = -5];
          optional bytes b = 5 [default = "\001"]; optional group G = 6 { optional float f = 1 [default = 1.5]; optional int32 i = 2; }
          oneof o { int32 x = 7; E y = 8; } }
        enum E0 { Z = 0; }"#;
    let contract = Contract::compile(&compile_sources(&[("m.proto", text)]), "M", None).unwrap();
    let holds = |expression: &str, payload: &[u8]| {
        assert_eq!(
            contract.filter(expression).unwrap().matches(payload, 0),
            Ok(true),
            "{expression}"
        )
    };
    holds("e == A && n == -5 && b == b'\\x01' && g.f == 1.5 && !has(e) && !has(g)", b"");
    holds(
        "e == B && es == [A] && m.size() == 0 && x == 1",
        b"\x08\x04\x08\x09\x12\x02\x09\x03\x1a\x04\x08\x01\x10\x09\x38\x01\x40\x09",
    );
    holds("g.i == 2 && g.f == 0.0 && has(g.f)", b"\x33\x10\x02\x34\x33\x0d\0\0\0\0\x34");
}

#[test]
fn malformed_payload_cannot_be_evaluated() {
    for payload in [
        b"{\"a\": 1}".to_vec(),
        vec![0x0a, 5, 1],
        vec![0x08, 1],
        delimited(1, &delimited(1, b"\xff")),
        vec![0x0b; 10_000],
    ] {
        assert_eq!(
            evaluate("customer.country == 'DE'", &payload),
            Err(EvaluationError::Malformed),
            "{payload:?}"
        );
    }
    assert_eq!(
        evaluate("total_cents == 0", &delimited(1, b"\xff")),
        Ok(true),
        "what is not read does not matter"
    );
}
