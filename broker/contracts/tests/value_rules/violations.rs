//! The content of rule violations, and which value a rule checks if a field occurs several times.

use qwerq_contracts::registry::{ContractVersion, Registry};
use qwerq_contracts::{Contract, StoredFiles, Unknown, ViolationKind};

use super::{HEAD, NOW_MS, broken, contract, payload, set_of};
use crate::support::delimited;

const ORDER: &str = r#"
message M {
  string email = 1 [(buf.validate.field).string.email = true];
  int64 total_cents = 2 [(buf.validate.field).int64.gt = 0];
  repeated Line lines = 3 [(buf.validate.field).repeated.max_items = 2];
  map<string, int32> counters = 4 [(buf.validate.field).map = { keys: { string: { max_len: 3 } }, values: { int32: { gte: 0, lt: 10 } } }];
  google.protobuf.Timestamp at = 5 [(buf.validate.field).timestamp.lt_now = true];
  Line main = 6;
  oneof payment { string card = 7 [(buf.validate.field).string.len = 4]; bool cash = 8; }
  option (buf.validate.message).cel = { id: "small", message: "too large", expression: "this.total_cents < 1000" };
}
message Line { string sku = 1 [(buf.validate.field).required = true]; uint32 quantity = 2 [(buf.validate.field).uint32.gt = 0]; }
"#;

const VALID: &str = r#"{"email": "a@b.de", "totalCents": 5}"#;

#[test]
fn a_violation_has_the_path_the_id_and_the_message_of_its_rule() {
    let order = contract("proto3", ORDER);
    assert_eq!((order.value_rules().count(), order.value_rules().invalid_rules()), (11, &[][..]));
    let bad = r#"{"email": "a", "totalCents": 5000, "lines": [{"sku": "a", "quantity": 1}, {"quantity": 1}], "counters": {"a\"\n\u001b": 10}}"#;
    let bad = payload(&order, bad);
    let messages: Vec<String> = order
        .rule_violations(&bad, NOW_MS)
        .into_iter()
        .map(|violation| violation.message)
        .collect();
    let expected = [
        "the message breaks the rule `small`: too large",
        "field `email` breaks the rule `string.email`: must be a valid email address",
        "field `lines[1].sku` breaks the rule `required`: value is required",
        r#"the key of `counters["a\"\n\u{1b}"]` breaks the rule `string.max_len`: must be at most 3 characters"#,
        r#"field `counters["a\"\n\u{1b}"]` breaks the rule `int32.gte_lt`: must be greater than or equal to 0 and less than 10"#,
    ];
    assert_eq!(messages, expected);
    assert_eq!(order.validate(&bad, Unknown::Refuse), Ok(()));

    let error = order
        .validate_with_rules(&payload(&order, r#"{"email": "a@b.de"}"#), Unknown::Refuse, NOW_MS)
        .unwrap_err()
        .to_error(3);
    let details = ["violation", "path", "rule"].map(|name| error.details[name].as_str());
    assert_eq!(details, ["rule", "total_cents", "int64.gt"]);
}

#[test]
fn the_wire_format_is_checked_before_the_rules() {
    let order = contract("proto3", ORDER);
    let kind = |payload: &[u8], unknown| {
        order.validate_with_rules(payload, unknown, NOW_MS).err().map(|violation| violation.kind)
    };
    let unknown_field = [payload(&order, VALID), vec![0xf8, 0x07, 1]].concat();
    assert_eq!(kind(&unknown_field, Unknown::Accept), None);
    assert_eq!(kind(&unknown_field, Unknown::Refuse), Some(ViolationKind::UnknownField));
    assert_eq!(kind(&[0x10, 0, 0x0a, 1, 0xff], Unknown::Accept), Some(ViolationKind::Utf8));
    assert_eq!(order.rule_violations(&[0x10], NOW_MS)[0].kind, ViolationKind::Truncated);
}

#[test]
fn rules_use_the_callers_time_as_now() {
    let order = contract("proto3", ORDER);
    let dated =
        [payload(&order, VALID), payload(&order, r#"{"at": "2026-01-01T00:00:00Z"}"#)].concat();
    assert_eq!(order.validate_with_rules(&dated, Unknown::Refuse, NOW_MS), Ok(()));
    assert_eq!(
        order.validate_with_rules(&dated, Unknown::Refuse, NOW_MS - 1).unwrap_err().rule,
        "timestamp.lt_now"
    );
}

#[test]
fn rules_check_the_merged_value_of_a_field() {
    let order = contract("proto3", ORDER);
    let valid = payload(&order, VALID);
    assert!(order.fast_walk_accepts(&valid, Unknown::Refuse, NOW_MS));
    let entry = |value: u8| delimited(4, &[0x0a, 1, b'k', 0x10, value]);
    for (more, expected) in [
        (vec![0x10, 0], &["total_cents int64.gt"][..]),
        (vec![0x10, 0, 0x10, 1], &[]),
        ([delimited(7, b"1"), vec![0x40, 1]].concat(), &[]),
        ([vec![0x40, 1], delimited(7, b"1")].concat(), &["card string.len"]),
        ([entry(10), entry(1)].concat(), &[]),
        ([entry(1), entry(10)].concat(), &["counters[\"k\"] int32.gte_lt"]),
        ([delimited(6, b"\x0a\x01a"), delimited(6, b"\x10\x01")].concat(), &[]),
        (
            [delimited(6, b"\x0a\x01a\x10\x01"), delimited(6, b"\x0a\x00")].concat(),
            &["main.sku required"],
        ),
    ] {
        let whole = [valid.clone(), more].concat();
        assert_eq!(broken(&order, &whole), expected);
        assert!(!order.fast_walk_accepts(&whole, Unknown::Accept, NOW_MS));
    }
}

#[test]
fn a_rule_that_cannot_be_evaluated_is_broken() {
    let ratio = contract(
        "proto3",
        r#"message M { int32 n = 1 [(buf.validate.field).cel_expression = "10 / this > 0"]; }"#,
    );
    let violation = ratio.validate_with_rules(&[], Unknown::Accept, NOW_MS).unwrap_err();
    assert_eq!(
        violation.message,
        "field `n` breaks the rule `10 / this > 0`: cannot be evaluated: a number is divided by \
         zero"
    );
}

#[test]
fn a_reply_has_the_rules_of_its_own_type() {
    let set = set_of(&[(
        "m.proto",
        &format!("syntax = 'proto3'; {HEAD} message Plain {{ int32 n = 1; }} {ORDER}"),
    )]);
    let call = Contract::compile(&set, "Plain", Some("Line")).unwrap();
    assert_eq!(call.validate_with_rules(&[], Unknown::Refuse, NOW_MS), Ok(()));
    assert_eq!(
        call.validate_reply_with_rules(&[], Unknown::Refuse, NOW_MS).unwrap_err().path,
        "sku"
    );
    assert_eq!(Contract::compile(&set, "Plain", None).unwrap().value_rules().count(), 0);
}

#[test]
fn two_queues_with_one_fingerprint_keep_their_own_predefined_rules() {
    // The second text also has its fields in another order, so its tables number the types
    // differently.
    let text = |operator: &str, fields: [&str; 2]| {
        format!(
            r#"syntax = "proto2"; {HEAD}
            extend buf.validate.Int32Rules {{
              optional int32 limit = 1001 [(buf.validate.predefined).cel = {{ id: "limit", expression: "this {operator} rule" }}];
            }}
            message A {{ optional int32 n = 1 [(buf.validate.field).int32.(limit) = 5]; }} message B {{ optional string s = 1; }}
            message M {{ {} }}"#,
            fields.concat()
        )
    };
    let a = "optional A a = 1;";
    let b = "optional B b = 2;";
    let registry = Registry::new();
    for (queue, text) in [("below", text("<", [a, b])), ("above", text(">", [b, a]))] {
        let files = StoredFiles::of_set(set_of(&[("m.proto", &text)]).into()).unwrap();
        let contract = files.contract("M", None, files.fingerprint("M", None).unwrap()).unwrap();
        registry.install(queue, ContractVersion { version: 1, registered_at: 0, contract }, true);
    }

    let [below, above] = ["below", "above"]
        .map(|queue| registry.get(queue).unwrap().active().unwrap().contract.clone());
    assert!(below.shares_tables_with(&above) && below.value_rules().depends_on_files());
    assert_eq!(
        (broken(&below, b"\x0a\x02\x08\x01"), broken(&above, b"\x0a\x02\x08\x01")),
        (vec![], vec!["a.n limit".to_owned()])
    );
}
