//! Whole files, and what they import.

use super::Rule;

/// What the texts below can import.
pub(crate) const IMPORTED: &[Rule] = &[
    ("other.proto", "syntax = \"proto3\";\nmessage Other {}\n"),
    ("passes.proto", "syntax = \"proto3\";\nimport public \"other.proto\";\n"),
    ("passes-again.proto", "syntax = \"proto3\";\nimport public \"passes.proto\";\n"),
    (
        "hides.proto",
        "syntax = \"proto3\";\nimport \"other.proto\";\nmessage Hides { Other other = 1; }\n",
    ),
    (
        "closed.proto",
        "syntax = \"proto2\";\nenum Closed { OPEN = 0; }\nenum Late { ONE = 1; }\nmessage Old { \
         optional Closed state = 1; }\n",
    ),
    ("open.proto", "syntax = \"proto3\";\nenum Unbarred { OPEN = 0; }\n"),
    ("lite.proto", "syntax = \"proto3\";\noption optimize_for = LITE_RUNTIME;\nmessage Lite {}\n"),
    ("circle.proto", "syntax = \"proto3\";\nimport \"m.proto\";\n"),
    ("public-circle.proto", "syntax = \"proto3\";\nimport public \"m.proto\";\n"),
    ("broken.proto", "syntax = \"proto3\";\nmessage Broken {\n"),
    ("unlinked.proto", "syntax = \"proto3\";\nmessage Unlinked { Nothing a = 1; }\n"),
    ("same.proto", "syntax = \"proto3\";\nmessage M {}\n"),
    (
        "shop.proto",
        "syntax = \"proto3\";\npackage shop;\nmessage Order {}\nmessage Desk { message Part {} }\n",
    ),
    ("shop/item.proto", "syntax = \"proto3\";\npackage shop.item;\nmessage Item {}\n"),
    (
        "extended.proto",
        "syntax = \"proto2\";\nmessage Extended { extensions 5 to 9; }\nextend Extended { \
         optional int32 first = 5; }\n",
    ),
    ("reserving.proto", "syntax = \"proto3\";\nmessage Reserving { reserved 1 to 5, 3; }\n"),
];

pub(crate) const FILES: &[Rule] = &[
    // The first line.
    ("syntax-none", "message M { optional int32 a = 1; }"),
    ("syntax-none-without-label", "message M { int32 a = 1; }"),
    ("syntax-unknown", "syntax = \"proto4\"; message M {}"),
    ("syntax-proto1", "syntax = \"proto1\"; message M {}"),
    ("syntax-capital", "syntax = \"Proto3\"; message M {}"),
    ("syntax-empty", "syntax = \"\"; message M {}"),
    ("syntax-single-quotes", "syntax = 'proto3'; message M { int32 a = 1; }"),
    ("syntax-joined", "syntax = \"proto\" \"3\"; message M { int32 a = 1; }"),
    ("syntax-escaped", "syntax = \"proto\\063\"; message M { int32 a = 1; }"),
    ("syntax-word", "syntax = proto3; message M {}"),
    ("syntax-colon", "syntax: \"proto3\"; message M {}"),
    ("syntax-without-semicolon", "syntax = \"proto3\" message M {}"),
    ("syntax-twice", "syntax = \"proto3\"; syntax = \"proto3\"; message M {}"),
    ("syntax-second", "package a; syntax = \"proto3\"; message M {}"),
    ("syntax-after-semicolon", "; syntax = \"proto3\"; message M {}"),
    ("syntax-after-comment", "// a\n/* b */ syntax = \"proto3\"; message M { int32 a = 1; }"),
    // Packages.
    (
        "package",
        "syntax = \"proto3\"; package a.b.c; message M { a.b.c.M m = 1; b.c.M n = 2; c.M o = 3; }",
    ),
    ("package-twice", "syntax = \"proto3\"; package a; package b; message M {}"),
    ("package-twice-same", "syntax = \"proto3\"; package a; package a; message M {}"),
    ("package-last", "syntax = \"proto3\"; message M { a.M m = 1; } package a;"),
    ("package-empty", "syntax = \"proto3\"; package ; message M {}"),
    ("package-quoted", "syntax = \"proto3\"; package \"a\"; message M {}"),
    ("package-dot-first", "syntax = \"proto3\"; package .a; message M {}"),
    ("package-dot-last", "syntax = \"proto3\"; package a.; message M {}"),
    ("package-two-dots", "syntax = \"proto3\"; package a..b; message M {}"),
    ("package-digit-first", "syntax = \"proto3\"; package 1a; message M {}"),
    ("package-dash", "syntax = \"proto3\"; package a-b; message M {}"),
    ("package-spaced", "syntax = \"proto3\"; package a . b; message M {}"),
    ("package-of-keywords", "syntax = \"proto3\"; package message.enum.package; message M {}"),
    ("package-like-message", "syntax = \"proto3\"; package M; message M { M m = 1; }"),
    (
        "package-like-imported-message",
        "syntax = \"proto3\"; package Other; import \"other.proto\"; message M {}",
    ),
    (
        "message-like-imported-package",
        "syntax = \"proto3\"; import \"shop.proto\"; message shop {}",
    ),
    (
        "message-like-deeper-package",
        "syntax = \"proto3\"; package shop; import \"shop/item.proto\"; message item {}",
    ),
    (
        "package-shared",
        "syntax = \"proto3\"; package shop; import \"shop.proto\"; message M { Order a = 1; \
         shop.Order b = 2; .shop.Order c = 3; }",
    ),
    (
        "package-shared-same-message",
        "syntax = \"proto3\"; package shop; import \"shop.proto\"; message Order {}",
    ),
    (
        "package-inner-hides-outer",
        "syntax = \"proto3\"; package a.shop; import \"shop.proto\"; message M { shop.Order a = \
         1; }",
    ),
    (
        "package-inner-hides-outer-dot",
        "syntax = \"proto3\"; package a.shop; import \"shop.proto\"; message M { .shop.Order a = \
         1; }",
    ),
    // Imports.
    ("import", "syntax = \"proto3\"; import \"other.proto\"; message M { Other a = 1; }"),
    ("import-unused", "syntax = \"proto3\"; import \"other.proto\"; message M {}"),
    ("import-last", "syntax = \"proto3\"; message M { Other a = 1; } import \"other.proto\";"),
    (
        "import-twice",
        "syntax = \"proto3\"; import \"other.proto\"; import \"other.proto\"; message M {}",
    ),
    (
        "import-twice-public",
        "syntax = \"proto3\"; import \"other.proto\"; import public \"other.proto\"; message M {}",
    ),
    ("import-missing", "syntax = \"proto3\"; import \"nothing.proto\"; message M {}"),
    ("import-empty", "syntax = \"proto3\"; import \"\"; message M {}"),
    ("import-word", "syntax = \"proto3\"; import other; message M {}"),
    ("import-without-semicolon", "syntax = \"proto3\"; import \"other.proto\" message M {}"),
    (
        "import-joined",
        "syntax = \"proto3\"; import \"other\" \".proto\"; message M { Other a = 1; }",
    ),
    (
        "import-relative",
        "syntax = \"proto3\"; import \"./other.proto\"; message M { Other a = 1; }",
    ),
    ("import-from-above", "syntax = \"proto3\"; import \"../other.proto\"; message M {}"),
    ("import-around", "syntax = \"proto3\"; import \"shop/../other.proto\"; message M {}"),
    ("import-two-slashes", "syntax = \"proto3\"; import \"shop//item.proto\"; message M {}"),
    ("import-slash-first", "syntax = \"proto3\"; import \"/other.proto\"; message M {}"),
    ("import-backslash", "syntax = \"proto3\"; import \"shop\\\\item.proto\"; message M {}"),
    (
        "import-in-folder",
        "syntax = \"proto3\"; import \"shop/item.proto\"; message M { shop.item.Item a = 1; }",
    ),
    ("import-itself", "syntax = \"proto3\"; import \"m.proto\"; message M {}"),
    ("import-circle", "syntax = \"proto3\"; import \"circle.proto\"; message M {}"),
    (
        "import-public-circle",
        "syntax = \"proto3\"; import public \"public-circle.proto\"; message M {}",
    ),
    ("import-hidden", "syntax = \"proto3\"; import \"hides.proto\"; message M { Other a = 1; }"),
    (
        "import-hidden-beside",
        "syntax = \"proto3\"; import \"hides.proto\"; import \"other.proto\"; message M { Other a \
         = 1; Hides b = 2; }",
    ),
    (
        "import-passed-on",
        "syntax = \"proto3\"; import \"passes.proto\"; message M { Other a = 1; }",
    ),
    (
        "import-passed-on-twice",
        "syntax = \"proto3\"; import \"passes-again.proto\"; message M { Other a = 1; }",
    ),
    (
        "import-passed-on-in-map",
        "syntax = \"proto3\"; import \"passes-again.proto\"; message M { map<string, Other> a = \
         1; }",
    ),
    (
        "import-passed-on-in-rpc",
        "syntax = \"proto3\"; import \"passes-again.proto\"; service Desk { rpc Take (Other) \
         returns (Other); }",
    ),
    (
        "import-public",
        "syntax = \"proto3\"; import public \"other.proto\"; message M { Other a = 1; }",
    ),
    ("import-weak", "syntax = \"proto3\"; import weak \"other.proto\"; message M { Other a = 1; }"),
    ("import-private", "syntax = \"proto3\"; import private \"other.proto\"; message M {}"),
    ("import-option", "syntax = \"proto3\"; import option \"other.proto\"; message M {}"),
    ("import-public-weak", "syntax = \"proto3\"; import public weak \"other.proto\"; message M {}"),
    ("import-broken", "syntax = \"proto3\"; import \"broken.proto\"; message M {}"),
    ("import-unlinked", "syntax = \"proto3\"; import \"unlinked.proto\"; message M {}"),
    (
        "import-odd",
        "syntax = \"proto3\"; import \"reserving.proto\"; message M { Reserving a = 1; }",
    ),
    ("import-same-message", "syntax = \"proto3\"; import \"same.proto\"; message M {}"),
    (
        "import-well-known",
        "syntax = \"proto3\"; import \"google/protobuf/timestamp.proto\"; message M { \
         google.protobuf.Timestamp a = 1; }",
    ),
    (
        "import-well-known-missing",
        "syntax = \"proto3\"; message M { google.protobuf.Timestamp a = 1; }",
    ),
    (
        "import-well-known-unknown",
        "syntax = \"proto3\"; import \"google/protobuf/moment.proto\"; message M {}",
    ),
    ("import-lite", "syntax = \"proto3\"; import \"lite.proto\"; message M { Lite a = 1; }"),
    (
        "import-lite-in-lite",
        "syntax = \"proto3\"; import \"lite.proto\"; option optimize_for = LITE_RUNTIME; message \
         M { Lite a = 1; }",
    ),
    // Enums of the other syntax.
    ("closed-enum", "syntax = \"proto3\"; import \"closed.proto\"; message M { Closed a = 1; }"),
    (
        "closed-enum-repeated",
        "syntax = \"proto3\"; import \"closed.proto\"; message M { repeated Closed a = 1; }",
    ),
    (
        "closed-enum-optional",
        "syntax = \"proto3\"; import \"closed.proto\"; message M { optional Closed a = 1; }",
    ),
    (
        "closed-enum-in-oneof",
        "syntax = \"proto3\"; import \"closed.proto\"; message M { oneof way { Closed a = 1; } }",
    ),
    (
        "closed-enum-in-map",
        "syntax = \"proto3\"; import \"closed.proto\"; message M { map<string, Closed> a = 1; }",
    ),
    (
        "closed-enum-in-proto2",
        "syntax = \"proto2\"; import \"closed.proto\"; message M { optional Closed a = 1; }",
    ),
    (
        "closed-enum-in-message",
        "syntax = \"proto3\"; import \"closed.proto\"; message M { Old a = 1; }",
    ),
    (
        "open-enum-in-proto2",
        "syntax = \"proto2\"; import \"open.proto\"; message M { optional Unbarred a = 1 [default \
         = OPEN]; }",
    ),
    (
        "late-enum-in-map",
        "syntax = \"proto2\"; import \"closed.proto\"; message M { map<string, Late> a = 1; }",
    ),
    // Extensions of other files.
    (
        "extension-of-import",
        "syntax = \"proto2\"; import \"extended.proto\"; extend Extended { optional int32 more = \
         6; }",
    ),
    (
        "extension-of-import-taken",
        "syntax = \"proto2\"; import \"extended.proto\"; extend Extended { optional int32 more = \
         5; }",
    ),
    (
        "extension-of-import-in-proto3",
        "syntax = \"proto3\"; import \"extended.proto\"; extend Extended { int32 more = 6; }",
    ),
    (
        "extension-of-options-in-proto3",
        "syntax = \"proto3\"; import \"google/protobuf/descriptor.proto\"; extend \
         google.protobuf.FieldOptions { string note = 50001; }",
    ),
    (
        "extension-of-options-taken",
        "syntax = \"proto3\"; import \"google/protobuf/descriptor.proto\"; extend \
         google.protobuf.FieldOptions { string note = 50001; int32 other = 50001; }",
    ),
    (
        "extension-of-options-not-imported",
        "syntax = \"proto3\"; extend google.protobuf.FieldOptions { string note = 50001; }",
    ),
    (
        "extension-of-options-low",
        "syntax = \"proto3\"; import \"google/protobuf/descriptor.proto\"; extend \
         google.protobuf.FieldOptions { string note = 5; }",
    ),
    (
        "extension-of-options-optional",
        "syntax = \"proto3\"; import \"google/protobuf/descriptor.proto\"; extend \
         google.protobuf.FieldOptions { optional string note = 50001; }",
    ),
    (
        "extension-of-timestamp",
        "syntax = \"proto3\"; import \"google/protobuf/timestamp.proto\"; extend \
         google.protobuf.Timestamp { string note = 50001; }",
    ),
    // Options of the file.
    (
        "option",
        "syntax = \"proto3\"; option java_package = \"a\"; option go_package = \"b\"; message M {}",
    ),
    (
        "option-twice",
        "syntax = \"proto3\"; option java_package = \"a\"; option java_package = \"b\"; message M \
         {}",
    ),
    ("option-last", "syntax = \"proto3\"; message M {} option java_package = \"a\";"),
    ("option-unknown", "syntax = \"proto3\"; option nothing = \"a\"; message M {}"),
    ("option-unknown-extension", "syntax = \"proto3\"; option (nothing) = \"a\"; message M {}"),
    ("option-text-as-word", "syntax = \"proto3\"; option java_package = a; message M {}"),
    ("option-text-as-number", "syntax = \"proto3\"; option java_package = 1; message M {}"),
    (
        "option-bool-as-text",
        "syntax = \"proto3\"; option java_multiple_files = \"true\"; message M {}",
    ),
    ("option-bool", "syntax = \"proto3\"; option java_multiple_files = true; message M {}"),
    ("option-enum", "syntax = \"proto3\"; option optimize_for = CODE_SIZE; message M {}"),
    ("option-enum-unknown", "syntax = \"proto3\"; option optimize_for = NOTHING; message M {}"),
    ("option-enum-number", "syntax = \"proto3\"; option optimize_for = 1; message M {}"),
    ("option-without-semicolon", "syntax = \"proto3\"; option java_package = \"a\" message M {}"),
    ("option-of-message", "syntax = \"proto3\"; option map_entry = true; message M {}"),
    (
        "option-of-old-services",
        "syntax = \"proto3\"; option py_generic_services = true; message M {}",
    ),
    ("option-removed", "syntax = \"proto3\"; option php_generic_services = true; message M {}"),
    (
        "option-features",
        "syntax = \"proto3\"; option features.field_presence = EXPLICIT; message M {}",
    ),
    ("option-utf8", "syntax = \"proto2\"; option java_string_check_utf8 = true; message M {}"),
    // Depth.
    ("deep-messages", "DEEP 31"),
    ("too-deep-messages", "DEEP 32"),
    ("far-too-deep-messages", "DEEP 200"),
];
