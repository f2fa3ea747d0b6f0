//! An invalid rule is reported with its file and line, and skipped. The contract still loads, and
//! its other rules apply.

use bytes::Bytes;
use qwerq_contracts::{Contract, Unknown, descriptor_set};

use super::{NOW_MS, broken, contract, seeded, set_of};
use crate::rng::Rng;

#[test]
fn invalid_rule_is_skipped_and_reported_with_its_line() {
    let contract = contract(
        "proto3",
        r#"message M {
          string a = 1 [(buf.validate.field).int64.gte = 1];
          string b = 2 [(buf.validate.field).string.min_len = 1,
            (buf.validate.field).string.pattern = "("];
          int32 c = 3 [(buf.validate.field).cel = { id: "c", expression: "this.size() > 1" }];
          repeated string d = 4 [(buf.validate.field).string.min_len = 1];
          repeated int32 e = 5 [(buf.validate.field).repeated.items.int64.gt = 1];
          repeated M f = 6 [(buf.validate.field).repeated.unique = true];
          double g = 7 [(buf.validate.field).double = { lt: nan }];
          option (buf.validate.message).cel_expression = "this.bb == ''";
          option (buf.validate.message).oneof = { fields: ["a", "z"] };
        }"#,
    );
    let expected = [
        "m.proto:11: M: the expression of the rule `this.bb == ''` is not valid: M has no field \
         `bb` (line 1, column 6); did you mean `b`?",
        "m.proto:12: M: the rule `oneof` names the field `z`, which the message does not have",
        "m.proto:3: M.a: the rules `int64` do not apply to the type string; write `string`",
        "m.proto:5: M.b: the pattern `(` of `string.pattern` is not valid: unclosed group",
        "m.proto:6: M.c: the expression of the rule `c` is not valid: there is no function \
         `int.size()` (line 1, column 6); write `string.",
        "m.proto:7: M.d: the rules `string` do not apply to a list; write `repeated`, and \
         `repeated.items` for its elements",
        "m.proto:8: M.e: the rules `repeated.items.int64` do not apply to the type int32; write \
         `repeated.items.int32`",
        "m.proto:9: M.f: `repeated.unique` does not apply to messages",
        "m.proto:10: M.g: `double.lt` is NaN",
    ];
    let found: Vec<String> =
        contract.value_rules().invalid_rules().iter().map(ToString::to_string).collect();
    assert!(
        found.len() == expected.len()
            && found.iter().zip(expected).all(|(found, expected)| found.starts_with(expected)),
        "{found:#?}"
    );
    assert_eq!(
        (contract.value_rules().count(), broken(&contract, &[])),
        (1, vec!["b string.min_len".to_owned()])
    );
}

#[test]
fn older_and_newer_validate_proto_rules_are_supported() {
    let validate = r#"syntax = "proto2"; package buf.validate; import "google/protobuf/descriptor.proto";
        extend google.protobuf.MessageOptions { optional MessageRules message = 1159; }
        extend google.protobuf.FieldOptions { optional FieldConstraints field = 1159; optional PredefinedRules predefined = 1160; }
        message Rule { optional string id = 1; optional string message = 2; optional string expression = 3; }
        message PredefinedRules { repeated Rule cel = 1; }
        message MessageRules { optional bool disabled = 1; }
        message FieldConstraints { optional StringRules string = 14; optional bool skipped = 24; optional bool ignore_empty = 26; optional bool future = 90; }
        message StringRules {
          optional uint64 min_len = 2;
          optional bool upper = 91 [(predefined).cel = { id: "string.upper", expression: "!rules.upper || this == this.upperAscii()" }];
        }"#;
    let text = r#"syntax = "proto3"; import "buf/validate/validate.proto";
        message M {
          string a = 1 [(buf.validate.field) = { string: { min_len: 2 }, ignore_empty: true }];
          string b = 2 [(buf.validate.field) = { string: { min_len: 2 }, skipped: true }];
          string c = 3 [(buf.validate.field) = { string: { upper: true }, future: true }];
          Off d = 4;
        }
        message Off { option (buf.validate.message).disabled = true; string s = 1 [(buf.validate.field).string.min_len = 1]; }"#;
    let contract = Contract::compile(
        &set_of(&[("buf/validate/validate.proto", validate), ("m.proto", text)]),
        "M",
        None,
    )
    .unwrap();
    assert_eq!(broken(&contract, b"\x22\x00"), [""; 0]);
    assert_eq!(
        broken(&contract, b"\x0a\x01a\x12\x01b\x1a\x01c"),
        ["a string.min_len", "c string.upper"]
    );

    let [unknown] = contract.value_rules().invalid_rules() else {
        panic!("{:?}", contract.value_rules().invalid_rules())
    };
    assert_eq!(unknown.why, "this version of the broker does not know the rule with the number 90");
}

#[test]
fn unrelated_option_with_the_same_number_is_ignored() {
    let text = r#"syntax = "proto3"; import "google/protobuf/descriptor.proto";
        extend google.protobuf.FieldOptions { string own = 1159; }
        message M { string a = 1 [(own) = "\x1a\x02\x20\x01"]; }"#;
    let contract = Contract::compile(&set_of(&[("m.proto", text)]), "M", None).unwrap();
    assert_eq!(
        (contract.value_rules().count(), contract.value_rules().invalid_rules()),
        (0, &[][..])
    );
}

#[test]
fn contract_with_corrupt_options_still_loads() {
    let files: Vec<Bytes> = Contract::restore(&seeded::SET, "seeded.All", None)
        .unwrap()
        .take_files()
        .into_iter()
        .map(|file| file.content)
        .collect();
    let (own, imports) = files.split_last().unwrap();

    // Each option begins with this tag, and then has its length.
    let options: Vec<usize> =
        (0..own.len() - 2).filter(|at| own[*at..].starts_with(&[0xba, 0x48])).collect();
    let mut rng = Rng::new(1);
    let mut loaded = 0;
    let mut invalid_rules = 0;
    let payloads: Vec<Vec<u8>> = (0..20).map(|_| seeded::message(&mut rng, "seeded.All")).collect();
    for _ in 0..20 {
        let mut damaged = own.to_vec();
        for &at in options.iter().filter(|at| (1..128).contains(&own[**at + 2])) {
            damaged[at + 3 + rng.below(own[at + 2].into())] ^=
                u8::from(rng.percent(40)) << rng.below(8);
        }

        let contract = Contract::restore(
            &descriptor_set(imports.iter().chain([&damaged.into()])),
            "seeded.All",
            None,
        )
        .expect("it loads");
        (loaded, invalid_rules) = (
            loaded + contract.value_rules().count(),
            invalid_rules + contract.value_rules().invalid_rules().len(),
        );
        for payload in &payloads {
            assert_eq!(
                broken(&contract, payload).is_empty(),
                contract.validate_with_rules(payload, Unknown::Accept, NOW_MS).is_ok()
            );
        }
    }
    assert!(loaded > 1_000 && invalid_rules > 100, "{loaded} rules, {invalid_rules} invalid");
}

#[test]
fn a_warning_names_the_fields_with_rules_of_protoc_gen_validate() {
    let older = "syntax = 'proto2'; package validate; import 'google/protobuf/descriptor.proto';
        extend google.protobuf.FieldOptions { optional FieldRules rules = 1071; } message FieldRules { optional bool on = 1; }
        extend google.protobuf.OneofOptions { optional bool required = 1071; }";
    let text = "syntax = 'proto3'; import 'validate/validate.proto'; message N { string id = 1 [(validate.rules).on = true]; }
        message M { oneof by { option (validate.required) = true; N n = 1; } }";
    let set = super::set_of(&[("validate/validate.proto", older), ("m.proto", text)]);
    let contract = qwerq_contracts::Contract::restore(&set, "M", None).expect("it links");
    let [warning] = contract.value_rules().warnings() else {
        panic!("{:?}", contract.value_rules().warnings())
    };
    assert!(warning.contains("protoc-gen-validate on M.by, N.id;"), "{warning}");
}
