//! `extend` blocks: what a file may add to the message `Open`, which is open from 100 to 199, or to
//! others.

use super::Rule;

pub(crate) const EXTENSIONS: &[Rule] = &[
    ("one", "extend Open { optional int32 more = 100; }"),
    ("last", "extend Open { optional int32 more = 199; }"),
    ("before-range", "extend Open { optional int32 more = 99; }"),
    ("behind-range", "extend Open { optional int32 more = 200; }"),
    ("number-of-field", "extend Open { optional int32 more = 1; }"),
    ("number-twice", "extend Open { optional int32 more = 100; optional int32 other = 100; }"),
    (
        "number-twice-apart",
        "extend Open { optional int32 more = 100; } extend Open { optional int32 other = 100; }",
    ),
    (
        "number-twice-nested",
        "extend Open { optional int32 more = 100; } message Part { extend Open { optional int32 \
         more = 100; } }",
    ),
    (
        "numbers-of-two-messages",
        "extend Open { optional int32 more = 100; } extend Wide { optional int32 other = 100; }",
    ),
    ("name-twice", "extend Open { optional int32 more = 100; optional int32 more = 101; }"),
    ("name-of-message", "extend Open { optional int32 M = 100; }"),
    (
        "name-twice-nested",
        "extend Open { optional int32 more = 100; } message Part { extend Open { optional int32 \
         more = 101; } }",
    ),
    (
        "name-of-nested-field",
        "message Part { optional int32 more = 1; extend Open { optional int32 more = 101; } }",
    ),
    ("empty", "extend Open { }"),
    ("only-semicolon", "extend Open { ; }"),
    ("without-name", "extend { optional int32 more = 100; }"),
    ("unknown", "extend Nothing { optional int32 more = 100; }"),
    ("enum", "extend Kind { optional int32 more = 100; }"),
    ("scalar", "extend int32 { optional int32 more = 100; }"),
    ("closed-message", "extend M { optional int32 more = 100; }"),
    ("itself", "message Part { extensions 5; extend Part { optional Part more = 5; } }"),
    ("required", "extend Open { required int32 more = 100; }"),
    ("repeated", "extend Open { repeated int32 more = 100; }"),
    ("packed", "extend Open { repeated int32 more = 100 [packed = true]; }"),
    ("packed-string", "extend Open { repeated string more = 100 [packed = true]; }"),
    ("without-label", "extend Open { int32 more = 100; }"),
    ("map", "extend Open { map<string, string> more = 100; }"),
    ("group", "extend Open { optional group More = 100 { optional int32 a = 1; } }"),
    ("oneof", "extend Open { oneof way { int32 more = 100; } }"),
    ("message-inside", "extend Open { message Part {} }"),
    ("default", "extend Open { optional int32 more = 100 [default = 5]; }"),
    ("json-name", "extend Open { optional int32 more = 100 [json_name = \"other\"]; }"),
    ("jstype-int32", "extend Open { optional int32 more = 100 [jstype = JS_STRING]; }"),
    ("lazy-int32", "extend Open { optional int32 more = 100 [lazy = true]; }"),
    ("unknown-type", "extend Open { optional Nothing more = 100; }"),
    ("type-with-dot", "extend .Open { optional .M more = 100; }"),
    ("of-message-set", "extend Set { optional M more = 100; }"),
    ("of-message-set-int32", "extend Set { optional int32 more = 100; }"),
    ("of-message-set-repeated", "extend Set { repeated M more = 100; }"),
    ("of-message-set-high", "extend Set { optional M more = 2147483646; }"),
    ("of-wide-high", "extend Wide { optional M more = 536870911; }"),
    ("of-wide-too-high", "extend Wide { optional M more = 536870912; }"),
    ("of-the-library", "extend Wide { optional M more = 19500; }"),
    ("of-declared", "extend Declared { optional int32 declared = 4; }"),
    ("of-declared-other-name", "extend Declared { optional int32 other = 4; }"),
    ("of-declared-other-type", "extend Declared { optional string declared = 4; }"),
    ("of-declared-repeated", "extend Declared { repeated int32 declared = 4; }"),
    ("of-declared-undeclared", "extend Declared { optional int32 other = 5; }"),
    ("of-declared-reserved", "extend Declared { optional int32 other = 6; }"),
];
