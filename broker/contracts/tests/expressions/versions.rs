//! Compatibility of a group's filter with new contract versions.

use qwerq_contracts::Contract;

use super::ORDER;
use crate::compile::compile_sources;

const FILTER: &str = "customer.country == 'DE' && total_cents > 5 && status == 'PAID' && \
    lines.exists(l, l.quantity > 1)";

/// Replaces `old` with `new` in the schema, and returns the filter's conflict with that version.
fn error_after(old: &str, new: &str) -> Option<String> {
    let text = include_str!("order.proto").replacen(old, new, 1);
    assert_ne!(text, include_str!("order.proto"), "{old}");
    let set = compile_sources(&[("order.proto", text.as_str())]);
    let changed = Contract::compile(&set, "shop.v1.Order", None).expect("it compiles");
    changed.filter_error_after(Some(&*ORDER), FILTER).map(|error| error.message)
}

#[test]
fn a_version_may_not_change_how_a_filtered_field_is_encoded() {
    for (old, new, expected) in [
        ("string country = 1;", "", "has no field `country`"),
        (
            "string country = 1;",
            "string country = 9;",
            "the number of field `country` changes from 1 to 9",
        ),
        ("Customer customer = 1;", "Customer customer = 30;", "the number of field `customer`"),
        ("uint32 quantity = 2;", "uint32 quantity = 9;", "the number of field `quantity`"),
        ("int64 total_cents", "sint64 total_cents", "from int64 to sint64"),
        ("PAID = 2;", "PAID = 3;", "the value `PAID` of field `status`"),
    ] {
        let error = error_after(old, new).unwrap_or_default();
        assert!(error.contains(expected), "{new}: {error}");
    }
}

#[test]
fn changes_that_preserve_filtered_values_do_not_conflict() {
    for (old, new) in [
        ("string note = 20;", "string note = 21;"),
        ("uint32 quantity", "uint64 quantity"),
        ("PAID = 2;", "PAID = 2; SHIPPED = 3;"),
    ] {
        assert_eq!(error_after(old, new), None, "{new}");
    }
}

#[test]
fn filter_conflicts_if_a_value_that_it_reads_changes_meaning() {
    let contract = |fields: &str| {
        let (syntax, fields) =
            fields.strip_prefix("proto2").map_or(("proto3", fields), |fields| ("proto2", fields));
        let text = format!(
            "syntax = '{syntax}'; import 'google/protobuf/wrappers.proto'; message M {{ {fields} \
             }}"
        );
        Contract::compile(&compile_sources(&[("m.proto", text.as_str())]), "M", None)
            .expect("it compiles")
    };
    for (filter, old, new, expected) in [
        ("has(a)", "optional int32 a = 1;", "int32 a = 1;", Some("field `a` loses its presence")),
        ("a > 0", "optional int32 a = 1;", "int32 a = 1;", None),
        ("a < 5", "int64 a = 1;", "uint64 a = 1;", Some("from int64 to uint64")),
        ("a < 5", "int64 a = 1;", "int32 a = 1;", Some("from int64 to int32")),
        ("a < 5", "uint32 a = 1;", "int64 a = 1;", None),
        ("a - a < 5", "uint32 a = 1;", "int64 a = 1;", Some("from uint32 to int64")),
        ("size(a) > 1", "string a = 1;", "bytes a = 1;", Some("from string to bytes")),
        (
            "size(a) > 1",
            "string a = 1;",
            "repeated string a = 1;",
            Some("from a single value to a list"),
        ),
        ("1 in a", "map<int64, bool> a = 1;", "map<sint64, bool> a = 1;", Some("in the map `a`")),
        (
            "a < 5",
            "google.protobuf.Int64Value a = 1;",
            "google.protobuf.UInt64Value a = 1;",
            Some("from int64 to uint64"),
        ),
        (
            "a > 0",
            "int32 a = 1; int32 b = 2;",
            "oneof o { int32 a = 1; int32 b = 2; }",
            Some("shares a oneof with `b`"),
        ),
        ("a > 0", "oneof o { int32 a = 1; }", "oneof o { int32 a = 1; int32 b = 2; }", None),
        ("a == 'B'", "enum E { A = 0; B = 1; } E a = 1;", "string a = 1;", Some("to string")),
        (
            "a == B",
            "enum E { A = 0; B = 1; } E a = 1;",
            "enum E { A = 0; B = 1; C = 2; } E a = 1;",
            None,
        ),
        ("a != A", "enum E { A = 0; B = 1; } E a = 1;", "enum E { A = 0; } E a = 1;", None),
        (
            "a != A",
            "proto2 enum E { A = 0; B = 1; } optional E a = 1;",
            "proto2 enum E { A = 0; } optional E a = 1;",
            Some("loses the value `B`"),
        ),
        (
            "a > 0",
            "proto2 optional int32 a = 1 [default = 1];",
            "proto2 optional int32 a = 1;",
            Some("the default of field `a`"),
        ),
        (
            "a.i > 0",
            "message N { int32 i = 1; bool j = 2; } N a = 1;",
            "message O { int32 i = 1; } O a = 1;",
            None,
        ),
        (
            "a != b",
            "message N { bool j = 2; } N a = 1; N b = 2;",
            "message N {} N a = 1; N b = 2;",
            Some("field `j` is removed"),
        ),
        (
            "a.exists(x, x != b)",
            "message N { bool j = 2; } repeated N a = 1; N b = 2;",
            "message N {} repeated N a = 1; N b = 2;",
            Some("`j`"),
        ),
        ("a > 0 || b > 0", "int32 a = 1;", "int32 a = 1; int32 b = 2;", None),
        (
            "a > 0 || b > 0",
            "int32 a = 1;",
            "int32 a = 3; int32 b = 2;",
            Some("the number of field `a`"),
        ),
        ("has(this.a)", "int32 a = 1;", "int32 a = 1; M this = 2;", Some("changes its meaning")),
    ] {
        let error = contract(new)
            .filter_error_after(Some(&contract(old)), filter)
            .map(|error| error.message);
        assert!(
            expected.map_or(error.is_none(), |expected| error
                .as_ref()
                .is_some_and(|error| error.contains(expected))),
            "{filter}: {new}: {error:?}"
        );
    }
}
