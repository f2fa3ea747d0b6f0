//! The work for one payload is bounded over all its rules and elements, and so is the work to
//! compile the rules of a contract.

use qwerq_contracts::Unknown;

use super::{NOW_MS, broken, contract};
use crate::support::delimited;

#[test]
fn all_elements_and_rules_share_the_steps_of_their_message() {
    let digits = "[0, 1, 2, 3, 4, 5, 6, 7, 8, 9]";
    let rule = format!("{digits}.all(a, {digits}.all(b, this > 0))");
    let costly = contract(
        "proto3",
        &format!(
            r#"message M {{ repeated int32 ns = 1 [(buf.validate.field).repeated.items.cel_expression = "{rule}"]; }}"#
        ),
    );
    assert_eq!(broken(&costly, &delimited(1, &[1; 5])), [""; 0]);

    let violations = costly.rule_violations(&delimited(1, &[1; 100]), NOW_MS);
    let [violation] = violations.as_slice() else { panic!("{violations:?}") };
    assert!(
        violation.message.ends_with(
            "cannot be evaluated: it takes more steps than are allowed for a message of this size"
        ),
        "{violation}"
    );
    assert!(costly.validate_with_rules(&delimited(1, &[1; 100]), Unknown::Accept, NOW_MS).is_err());
}

#[test]
fn large_payloads_with_ordinary_rules_have_enough_steps() {
    let large = contract(
        "proto3",
        r#"message M {
          repeated string ids = 1 [(buf.validate.field).repeated = { unique: true, items: { string: { pattern: "^[0-9]+$" } } }];
          string text = 2 [(buf.validate.field).string = { max_len: 2000000, not_contains: "aab", pattern: "^a*$" }];
        }"#,
    );
    let ids: Vec<u8> = (0..20_000).flat_map(|id| delimited(1, id.to_string().as_bytes())).collect();
    let payload = [ids, delimited(2, &[b'a'; 1_000_000])].concat();
    assert_eq!(broken(&large, &payload), [""; 0]);
    assert_eq!(broken(&large, &[payload, delimited(1, b"7")].concat()), ["ids repeated.unique"]);
}

#[test]
fn message_with_hundreds_of_rules_is_checked() {
    let fields: String = (1..=300)
        .map(|n| format!("int32 f{n} = {n} [(buf.validate.field).int32.gt = 0];"))
        .collect();
    let wide = contract("proto3", &format!("message M {{ {fields} }}"));
    let mut payload = Vec::new();
    (1..=300).rev().for_each(|number| prost::encoding::int32::encode(number, &1, &mut payload));
    assert!(wide.fast_walk_accepts(&payload, Unknown::Refuse, NOW_MS));
    prost::encoding::int32::encode(200, &0, &mut payload);
    assert_eq!(broken(&wide, &payload), ["f200 int32.gt"]);
}

#[test]
fn maximum_nesting_is_evaluated_and_violations_are_capped() {
    let rule = format!("{}this.s == ''{}", "[1].all(x, ".repeat(46), ")".repeat(46));
    let text = format!(
        r#"message M {{ repeated M inner = 1; string s = 2 [(buf.validate.field).string.len = 0]; bytes pad = 3;
        option (buf.validate.message).cel_expression = "{rule}"; }}"#
    );
    let deep = contract("proto3", &text);
    let nested = |leaf: Vec<u8>| {
        [(0..100).fold(leaf, |inner, _| delimited(1, &inner)), delimited(3, &[0; 10_000])].concat()
    };
    assert_eq!(broken(&deep, &nested(Vec::new())), [""; 0]);
    assert_eq!(broken(&deep, &nested(delimited(2, b"a"))).len(), 2);
    let many =
        [delimited(1, &delimited(2, b"a")).repeat(2_000), delimited(3, &[0; 100_000])].concat();
    assert_eq!(broken(&deep, &many).len(), 1_000);
}

#[test]
fn compiling_ends_when_a_contract_has_too_many_rules() {
    // One long expression is compiled again for each field that uses it.
    let rule = format!("{:4000}", "this > 0");
    let fields: String = (1..=200)
        .map(|n| format!("optional int32 f{n} = {n} [(buf.validate.field).int32.(long) = true];"))
        .collect();
    let extension = format!(
        r#"extend buf.validate.Int32Rules {{ optional bool long = 1001 [(buf.validate.predefined).cel = {{ expression: "{rule}" }}]; }}"#
    );
    let contract = contract("proto2", &format!("{extension} message M {{ {fields} }}"));
    let count = contract.value_rules().count();
    let invalid_rules = contract.value_rules().invalid_rules();
    assert_eq!((count + invalid_rules.len(), count / 10), (200, 12));
    assert!(
        invalid_rules.last().unwrap().why.contains("more rules than the broker compiles"),
        "{invalid_rules:?}"
    );
}

#[test]
fn nested_loops_over_unbounded_lists_produce_a_warning() {
    for (expression, is_nested) in [
        ("this.lines.all(a, this.lines.exists_one(b, a.id == b.id))", true),
        ("this.lines.all(a, a.id in this.ids)", true),
        ("this.lines.all(a, a.tags.all(b, a.tags.exists_one(c, b == c)))", true),
        ("this.lines.all(a, a.tags.all(b, b != a.id))", false),
        ("this.lines.all(a, a.id in this.stock && [1, 2].exists(b, b == a.id))", false),
        ("this.lines.map(a, a.id).unique()", false),
        ("this.few.all(a, this.few.exists_one(b, a == b))", false),
    ] {
        let definitions = format!(
            "message L {{ int32 id = 1; repeated int32 tags = 2; }} message M {{ option (buf.validate.message).cel_expression = '{expression}';
            repeated L lines = 1; repeated int32 ids = 2; map<int32, bool> stock = 3;
            repeated int32 few = 4 [(buf.validate.field).repeated.max_items = 30]; }}"
        );
        let contract = super::contract("proto3", &definitions);
        assert_eq!(
            (contract.value_rules().count(), contract.value_rules().warnings().len()),
            (2, is_nested.into()),
            "{expression}"
        );
    }
}
