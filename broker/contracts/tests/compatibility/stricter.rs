//! Which changes of value rules are stricter.

use qwerq_contracts::bundled;
use qwerq_contracts::compatibility::{Rule, Version, compare};

use crate::compile::compile_sources;

/// The old field, the new field, and whether the rules become stricter from old to new and from new
/// to old. `@` stands for `(buf.validate.field)`, and `#` for the field's name.
const CASES: &[(&str, &str, [bool; 2])] = &[
    ("int64 # = 1 [deprecated = true]", "int64 # = 1 [@.int64.gt = 0]", [true, false]),
    ("int64 # = 1 [@.int64.gt = -1]", "int64 # = 1 [@.int64.gt = 0]", [true, false]),
    ("sint32 # = 1 [@.sint32.gt = -2]", "sint32 # = 1 [@.sint32.gte = -1]", [false, false]),
    ("int32 # = 1 [@.int32.gt = 0]", "int64 # = 1 [@.int64.gt = 0]", [false, true]),
    ("uint32 # = 1 [@.uint32.example = 1]", "uint32 # = 1 [@.uint32.gte = 0]", [false, false]),
    ("double # = 1 [@.double.lte = -0.5]", "double # = 1 [@.double.lt = -0.5]", [true, false]),
    ("float # = 1 [@.float.gte = -1]", "float # = 1 [@.float.gte = 0]", [true, false]),
    ("int32 # = 1 [@.int32 = { gt: 9, lt: 5 }]", "int32 # = 1 [@.int32.gt = 9]", [true, false]),
    (
        "int32 # = 1 [@.int32 = { gt: 0, lt: 9 }]",
        "int32 # = 1 [@.int32 = { in: [1, 8] }]",
        [true, false],
    ),
    (
        "int32 # = 1 [@.int32 = { not_in: [1] }]",
        "int32 # = 1 [@.int32 = { not_in: [2, 1] }]",
        [true, false],
    ),
    (
        "string # = 1 [@.string = { in: ['a', 'b'] }]",
        "string # = 1 [@.string.const = 'a']",
        [true, false],
    ),
    (
        "string # = 1 [@.string = { in: ['a', 'b'] }]",
        "string # = 1 [@.string = { in: ['b', 'a'] }]",
        [false, false],
    ),
    (
        "string # = 1 [@.string = { min_len: 2, max_len: 5 }]",
        "string # = 1 [@.string.len = 5]",
        [true, false],
    ),
    (
        "string # = 1 [@.string.prefix = 'a']",
        "string # = 1 [@.string.prefix = 'ab']",
        [true, false],
    ),
    (
        "string # = 1 [@.string.not_contains = 'ab']",
        "string # = 1 [@.string.not_contains = 'a']",
        [true, false],
    ),
    (
        "string # = 1 [@.string.pattern = 'a']",
        "string # = 1 [@.string.pattern = 'b']",
        [true, true],
    ),
    ("string # = 1 [@.string.ip = true]", "string # = 1 [@.string.ipv4 = true]", [true, false]),
    ("string # = 1 [@.required = false]", "string # = 1 [@.required = true]", [true, false]),
    (
        "string # = 1 [@.string.email = true, @.ignore = IGNORE_ALWAYS]",
        "string # = 1 [@.string.email = true]",
        [true, false],
    ),
    (
        "string # = 1 [@.string.email = true, @.ignore = IGNORE_IF_ZERO_VALUE]",
        "string # = 1 [@.string.email = true]",
        [true, false],
    ),
    (
        "optional string # = 1 [@.string.min_len = 1]",
        "string # = 1 [@.string.min_len = 1]",
        [true, false],
    ),
    (
        "optional string # = 1 [@.string.max_len = 1]",
        "string # = 1 [@.string.max_len = 1]",
        [false, false],
    ),
    (
        "string # = 1 [@.cel = { id: 'a', expression: 'this != \"\"' }]",
        "string # = 1 [@.cel_expression = 'this != \"\"']",
        [false, false],
    ),
    (
        "string # = 1 [@.cel_expression = 'this != \"a\"']",
        "string # = 1 [@.cel_expression = 'this != \"b\"']",
        [true, true],
    ),
    (
        "repeated int32 # = 1 [@.repeated.items.int32.lt = 5]",
        "repeated int32 # = 1 [@.repeated.items.int32.lt = 4]",
        [true, false],
    ),
    (
        "map<string, string> # = 1 [@.map.keys.string.len = 1]",
        "map<string, string> # = 1 [@.map.values.string.len = 1]",
        [true, true],
    ),
    (
        "Duration # = 1 [@.duration.lt = { seconds: 1 }]",
        "Duration # = 1 [@.duration.lt = { nanos: 5 }]",
        [true, false],
    ),
    // Expressions are compared by meaning, not by spelling.
    (
        "string # = 1 [@.cel_expression = 'this!=\"a\"']",
        "string # = 1 [@.cel_expression = \"( this != 'a' ) // why\"]",
        [false, false],
    ),
    (
        "int32 # = 1 [@.cel_expression = 'this > 0']",
        "int32 # = 1 [@.cel_expression = 'this < 9 && this > 0']",
        [true, false],
    ),
    (
        "int32 # = 1 [@.cel_expression = 'this > 0 ? \"\" : \"a\"']",
        "int32 # = 1 [@.cel_expression = 'this > 0 ? \"\" : \"b\"']",
        [false, false],
    ),
    (
        "string # = 1 [@.cel_expression = 'this.matches(\"a\")']",
        "string # = 1 [@.cel_expression = 'this.matches(\"b\")']",
        [true, true],
    ),
    (
        "option (buf.validate.message).cel_expression = 'this.a > 0'; int32 a = 1",
        "option (buf.validate.message).cel_expression = 'this.b > 0'; int32 b = 1",
        [false, false],
    ),
    // The rule is unchanged, but the values that it reads or the messages that it reaches change.
    (
        "int32 # = 1 [@.cel_expression = 'this < 9']",
        "int64 # = 1 [@.cel_expression = 'this < 9']",
        [false, true],
    ),
    ("int64 # = 1 [@.int64.lt = 9]", "uint64 # = 1 [@.uint64.lt = 9]", [true, false]),
    (
        "int64 # = 1 [@.int64 = { gt: 0, lt: 9 }]",
        "uint32 # = 1 [@.uint32 = { gt: 0, lt: 9 }]",
        [false, false],
    ),
    ("string # = 1 [@.string.max_len = 3]", "bytes # = 1 [@.bytes.max_len = 3]", [true, true]),
    ("optional int32 # = 1 [@.required = true]", "int32 # = 1 [@.required = true]", [true, false]),
    (
        "option (buf.validate.message).cel_expression = 'has(this.#)'; optional int32 # = 1",
        "option (buf.validate.message).cel_expression = 'has(this.#)'; int32 # = 1",
        [true, true],
    ),
    (
        "option (buf.validate.message).cel_expression = 'this.# > 0'; optional int32 # = 1",
        "option (buf.validate.message).cel_expression = 'this.# > 0'; int32 # = 1",
        [false, false],
    ),
    (
        "enum E { A = 0; B = 1; } E # = 1 [@.enum.defined_only = true]",
        "enum E { A = 0; } E # = 1 [@.enum.defined_only = true]",
        [true, false],
    ),
    (
        "enum E { A = 0; B = 1; } map<string, E> # = 1 [@.map.values.enum.defined_only = true]",
        "enum E { A = 0; } map<string, E> # = 1 [@.map.values.enum.defined_only = true]",
        [true, false],
    ),
    (
        "enum E { A = 0; B = 1; } E # = 1 [@.cel_expression = 'this == B']",
        "enum E { A = 0; B = 2; } E # = 1 [@.cel_expression = 'this == B']",
        [true, true],
    ),
    (
        "message N { int32 i = 1 [@.int32.gt = 0]; } N # = 1 [@.ignore = IGNORE_ALWAYS]",
        "message N { int32 i = 1 [@.int32.gt = 0]; } N # = 1",
        [true, false],
    ),
    (
        "message N { int32 i = 1 [@.int32.gt = 0]; } repeated N # = 1 [@.repeated.items.ignore = \
         IGNORE_ALWAYS]",
        "message N { int32 i = 1 [@.int32.gt = 0]; } repeated N # = 1",
        [true, false],
    ),
    (
        "option (buf.validate.message).oneof = { fields: ['#'] }; string # = 1 [@.string.email = \
         true]",
        "string # = 1 [@.string.email = true]",
        [true, false],
    ),
    (
        "option (buf.validate.message).oneof = { fields: ['#'], required: true }; optional int32 \
         # = 1",
        "option (buf.validate.message).oneof = { fields: ['#'], required: true }; int32 # = 1",
        [true, false],
    ),
    (
        "option (buf.validate.message).oneof = { fields: ['#'] }; int32 # = 1; int32 c = 2",
        "option (buf.validate.message).oneof = { fields: ['#', 'c'] }; int32 # = 1; int32 c = 2",
        [true, false],
    ),
    // Publishers leave out a field that they do not know.
    ("reserved 2", "string # = 1 [@.string.min_len = 1]", [true, false]),
    ("reserved 2", "string # = 1 [@.string.max_len = 1]", [false, false]),
    ("reserved 2", "optional string # = 1 [@.string.email = true]", [false, false]),
    ("reserved 2", "Duration # = 1 [@.required = true]", [true, false]),
    ("reserved 2", "repeated string # = 1 [@.repeated.items.string.email = true]", [false, false]),
    ("reserved 2", "option (buf.validate.message).cel_expression = 'true'", [true, false]),
    (
        "oneof o { int32 # = 1; }",
        "oneof o { option (buf.validate.oneof).required = true; int32 # = 1; }",
        [true, false],
    ),
];

/// A version in which case `n` is the message `Cn`, so that the bundled file is compiled once.
fn version<'a>(fields: impl Iterator<Item = &'a str>, name: &str) -> Version {
    let mut messages = String::new();
    let mut root = String::new();
    for (case, field) in fields.enumerate() {
        let field = field
            .replace('@', "(buf.validate.field)")
            .replace('#', name)
            .replace("Duration", "google.protobuf.Duration");
        messages.push_str(&format!("message C{case} {{ {field}; }}\n"));
        root.push_str(&format!("C{case} c{case} = {};\n", case + 1));
    }

    let imports =
        format!("import '{}'; import 'google/protobuf/duration.proto';", bundled::VALIDATE);
    let text = format!("syntax = 'proto3'; {imports}\n{messages}message M {{ {root} }}");
    let set = compile_sources(&[
        (bundled::VALIDATE, bundled::text(bundled::VALIDATE).expect("it is bundled")),
        ("s.proto", &text),
    ]);
    Version::compile(&set, "M", None).expect("it links")
}

#[test]
fn a_rule_is_stricter_if_it_can_refuse_what_the_old_ones_accept() {
    // Fields are paired by their numbers.
    let old = version(CASES.iter().map(|case| case.0), "a");
    let new = version(CASES.iter().map(|case| case.1), "b");
    let changes =
        [compare(&old, &new), compare(&new, &old)].map(|changes| changes.expect("small types"));
    for (case, (before, after, expected)) in CASES.iter().enumerate() {
        let is_stricter = changes.each_ref().map(|changes| {
            let mut of_case = changes
                .iter()
                .filter(|change| change.path.split('.').next() == Some(&format!("C{case}")));
            of_case.any(|change| change.rule == Rule::ValueRuleStricter)
        });
        assert_eq!(is_stricter, *expected, "{before} -> {after}");
    }

    assert_eq!(compare(&new, &new), Ok(Vec::new()));
    let bound = changes[0]
        .iter()
        .find(|change| change.path == "C1.a" && change.rule == Rule::ValueRuleStricter)
        .expect("it is stricter");
    assert_eq!((&*bound.before, &*bound.after), ("int64.gt = -1", "int64.gt = 0"));
}
