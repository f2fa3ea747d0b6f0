//! What only editions have. The other tables are tried in editions too.

use super::Rule;

/// Options that set a feature.
pub(crate) const FEATURES: &[Rule] = &[
    ("explicit", "features.field_presence = EXPLICIT"),
    ("implicit", "features.field_presence = IMPLICIT"),
    ("required", "features.field_presence = LEGACY_REQUIRED"),
    ("presence-unknown", "features.field_presence = FIELD_PRESENCE_UNKNOWN"),
    ("presence-number", "features = { field_presence: 7 }"),
    ("open", "features.enum_type = OPEN"),
    ("closed", "features.enum_type = CLOSED"),
    ("packed", "features.repeated_field_encoding = PACKED"),
    ("expanded", "features.repeated_field_encoding = EXPANDED"),
    ("utf8", "features.utf8_validation = NONE"),
    ("delimited", "features.message_encoding = DELIMITED"),
    ("prefixed", "features.message_encoding = LENGTH_PREFIXED"),
    ("json", "features.json_format = LEGACY_BEST_EFFORT"),
    ("style", "features.enforce_naming_style = STYLE_LEGACY"),
    ("style-2024", "features.enforce_naming_style = STYLE2024"),
    ("visibility", "features.default_symbol_visibility = STRICT"),
    ("empty", "features = {}"),
    ("as-message", "features = { utf8_validation: VERIFY }"),
    ("no-feature", "features.nothing = true"),
    ("no-value", "features.json_format = NOTHING"),
    ("go-level", "features.(pb.go).api_level = API_OPEN"),
    ("go-prefix", "features.(pb.go).strip_enum_prefix = STRIP_ENUM_PREFIX_STRIP"),
    ("go-as-message", "features = { [pb.go] { legacy_unmarshal_json_enum: true } }"),
    ("cpp-string", "features.(pb.cpp).string_type = CORD"),
    ("cpp-unstable", "features.(pb.cpp).repeated_type = PROXY"),
    ("java-removed", "features.(pb.java).use_old_outer_classname_default = true"),
    ("java-nest", "features.(pb.java).nest_in_file_class = YES"),
    ("java-value-removed", "features.(pb.java).nest_in_file_class = LEGACY"),
];

/// Where a feature can be written: `@` is the option.
pub(crate) const FEATURE_PLACES: &[Rule] = &[
    (
        "file",
        "option @;\nmessage M { int32 a = 1; map<string, M> b = 2; repeated Kind c = 3; M d = 4; \
         oneof way { M e = 5; } }",
    ),
    ("message", "message M {\n  option @;\n}"),
    ("number", "message M {\n  int32 a = 1 [@];\n}"),
    ("string", "message M {\n  string a = 1 [@];\n}"),
    ("bytes", "message M {\n  bytes a = 1 [@];\n}"),
    ("enum-field", "message M {\n  Kind a = 1 [@];\n}"),
    ("message-field", "message M {\n  M a = 1 [@];\n}"),
    ("numbers", "message M {\n  repeated int32 a = 1 [@];\n}"),
    ("strings", "message M {\n  repeated string a = 1 [@];\n}"),
    ("messages", "message M {\n  repeated M a = 1 [@];\n}"),
    ("map", "message M {\n  map<string, M> a = 1 [@];\n}"),
    ("map-of-numbers", "message M {\n  map<int32, Kind> a = 1 [@];\n}"),
    ("member", "message M {\n  oneof way { M a = 1 [@]; }\n}"),
    ("oneof", "message M {\n  oneof way { option @; int32 a = 1; }\n}"),
    ("range", "message M {\n  extensions 5 to 9 [@];\n}"),
    ("extension", "message M { extensions 5; }\nextend M { M a = 5 [@]; }"),
    ("enum", "message M {\n  enum E { option @; NONE = 0; }\n  E a = 1;\n}"),
    ("value", "message M {\n  enum E { NONE = 0 [@]; }\n  E a = 1;\n}"),
    ("service", "message M {}\nservice Desk { option @; }"),
    ("method", "message M {}\nservice Desk { rpc Get(M) returns (M) { option @; } }"),
];

/// What follows the first line of a file, in each edition.
pub(crate) const OF_EDITIONS: &[Rule] = &[
    (
        "implicit-default",
        "message M {\n  int32 a = 1 [features.field_presence = IMPLICIT, default = 3];\n}",
    ),
    (
        "implicit-file-default",
        "option features.field_presence = IMPLICIT;\nmessage M {\n  int32 a = 1 [default = 3];\n}",
    ),
    (
        "implicit-file-default-in-oneof",
        "option features.field_presence = IMPLICIT;\nmessage M {\n  oneof way { int32 a = 1 \
         [default = 3]; }\n}",
    ),
    (
        "implicit-file-default-of-extension",
        "option features.field_presence = IMPLICIT;\nmessage M { extensions 5; }\nextend M { \
         int32 a = 5 [default = 3]; }",
    ),
    (
        "implicit-closed",
        "import \"closed.proto\";\nmessage M {\n  Closed a = 1 [features.field_presence = \
         IMPLICIT];\n}",
    ),
    (
        "implicit-closed-in-map",
        "import \"closed.proto\";\noption features.field_presence = IMPLICIT;\nmessage M {\n  \
         map<int32, Closed> a = 1;\n}",
    ),
    (
        "implicit-closed-repeated",
        "import \"closed.proto\";\noption features.field_presence = IMPLICIT;\nmessage M {\n  \
         repeated Closed a = 1;\n}",
    ),
    (
        "closed-begins-at-one",
        "enum E { option features.enum_type = CLOSED; ONE = 1; }\nmessage M {\n  E a = 1;\n}",
    ),
    (
        "closed-begins-at-one-in-map",
        "enum E { option features.enum_type = CLOSED; ONE = 1; }\nmessage M {\n  map<int32, E> a \
         = 1;\n}",
    ),
    (
        "feature-twice",
        "message M {\n  int32 a = 1 [features.field_presence = IMPLICIT, features.field_presence \
         = EXPLICIT];\n}",
    ),
    (
        "features-two",
        "message M {\n  string a = 1 [features.field_presence = IMPLICIT, \
         features.utf8_validation = NONE];\n}",
    ),
    (
        "delimited-lazy",
        "message M {\n  M a = 1 [features.message_encoding = DELIMITED, lazy = true];\n}",
    ),
    (
        "json-conflict-of-outer",
        "message M {\n  option features.json_format = LEGACY_BEST_EFFORT;\n  message N { int32 \
         a_b = 1; int32 ab = 2 [json_name = \"aB\"]; }\n  N n = 1;\n}",
    ),
    ("ctype", "message M {\n  string a = 1 [ctype = CORD];\n}"),
    ("java-files", "option java_multiple_files = true;\nmessage M {}"),
    ("java-utf8", "option java_string_check_utf8 = true;\nmessage M {}"),
    ("java-utf8-false", "option java_string_check_utf8 = false;\nmessage M {}"),
    ("optional", "message M {\n  optional int32 a = 1;\n}"),
    ("required", "message M {\n  required int32 a = 1;\n}"),
    ("group", "message M {\n  group A = 1 {}\n}"),
    ("group-repeated", "message M {\n  repeated group A = 1 {}\n}"),
    ("group-in-oneof", "message M {\n  oneof way { group A = 1 {} }\n}"),
    ("type-with-dot", "message M {\n  .M a = 1;\n}"),
    ("fields-on-one-line", "message M { M a = 1;M b = 2;/* c */.M c = 3; map<int32, M> d = 4; }"),
    (
        "field-names-of-keywords",
        "message M {\n  int32 export = 1; int32 local = 2; int32 edition = 3; int32 optional = 4; \
         int32 group = 5;\n}",
    ),
    (
        "type-named-export",
        "option features.enforce_naming_style = STYLE_LEGACY;\nmessage export {}\nmessage M {\n  \
         export a = 1;\n}",
    ),
    ("type-named-local", "message local {}\nmessage M {\n  local a = 1;\n}"),
    ("type-named-map", "message map {}\nmessage M {\n  map a = 1;\n}"),
    (
        "type-of-package-local",
        "option features.enforce_naming_style = STYLE_LEGACY;\npackage local;\nmessage M {\n  \
         local.M a = 1;\n}",
    ),
    ("reserved", "message M {\n  reserved a, _b, max, to;\n  reserved 1 to max;\n}"),
    ("reserved-own", "message M {\n  reserved a;\n  int32 a = 1;\n}"),
    ("reserved-twice", "message M {\n  reserved a, a;\n}"),
    ("reserved-without-comma", "message M {\n  reserved a b;\n}"),
    ("reserved-word-and-number", "message M {\n  reserved a, 1;\n}"),
    ("reserved-number-and-word", "message M {\n  reserved 1, a;\n}"),
    ("reserved-dotted", "message M {\n  reserved a.b;\n}"),
    ("reserved-of-enum", "enum E { NONE = 0; reserved ONE, TWO; }\nmessage M {\n  E a = 1;\n}"),
    (
        "export",
        "export message M {\n  export message N {}\n  local enum E { NONE = 0; }\n  N n = 1; E e \
         = 2;\n}\nlocal message L {}\nexport enum F { F_NONE = 0; }",
    ),
    ("export-service", "export service Desk {}"),
    ("export-field", "message M {\n  export int32 a = 1;\n}"),
    ("export-twice", "export local message M {}"),
    ("export-oneof", "message M {\n  export oneof way { int32 a = 1; }\n}"),
    (
        "export-value",
        "enum E { option features.enforce_naming_style = STYLE_LEGACY; export = 0; local = 1; }",
    ),
    (
        "strict-nested-message",
        "option features.default_symbol_visibility = STRICT;\nmessage M {\n  export message N \
         {}\n}",
    ),
    (
        "strict-nested-enum",
        "option features.default_symbol_visibility = STRICT;\nmessage M {\n  export enum E { NONE \
         = 0; }\n}",
    ),
    (
        "strict-namespace",
        "option features.default_symbol_visibility = STRICT;\nmessage M {\n  export enum E { NONE \
         = 0; }\n  reserved 1 to max;\n}",
    ),
    (
        "strict-namespace-exported",
        "option features.default_symbol_visibility = STRICT;\nexport message M {\n  export enum E \
         { NONE = 0; }\n  reserved 1 to max;\n}",
    ),
    ("import-weak", "import weak \"other.proto\";\nmessage M {}"),
    ("import-public", "import public \"other.proto\";\nmessage M {\n  Other a = 1;\n}"),
    (
        "import-option",
        "import option \"notes.proto\";\nmessage M {\n  int32 a = 1 [(note) = \"a\", (sizes) = 1, \
         (sizes) = 2];\n}",
    ),
    (
        "import-option-after",
        "import \"other.proto\";\nimport option \"notes.proto\";\nmessage M {\n  Other a = 1 \
         [(note) = \"a\"];\n}",
    ),
    (
        "import-option-before",
        "import option \"notes.proto\";\nimport \"other.proto\";\nmessage M {}",
    ),
    ("import-option-type", "import option \"other.proto\";\nmessage M {\n  Other a = 1;\n}"),
    (
        "import-option-passed-type",
        "import option \"passes.proto\";\nmessage M {\n  Other a = 1;\n}",
    ),
    (
        "import-option-and-passed",
        "import \"passes.proto\";\nimport option \"other.proto\";\nmessage M {\n  Other a = 1;\n}",
    ),
    (
        "import-option-twice",
        "import \"other.proto\";\nimport option \"other.proto\";\nmessage M {}",
    ),
    ("import-option-lite", "import option \"lite.proto\";\nmessage M {}"),
    (
        "option-for-the-source",
        "import \"notes.proto\";\nmessage M {\n  int32 a = 1 [(draft) = 1];\n  int32 b = 2 \
         [(draft) = 1, (detail) = { hidden: 1, plain: 2 }];\n}",
    ),
    (
        "option-with-features",
        "import \"notes.proto\";\nmessage M {\n  int32 a = 1 [(detail) = { plain: 0, zero: 0, \
         inner { zero: 1 } }];\n}",
    ),
    (
        "option-of-other-target",
        "import \"notes.proto\";\nmessage M {\n  int32 a = 1 [(detail).of_file = 1];\n}",
    ),
    (
        "option-of-later-edition",
        "import \"notes.proto\";\nmessage M {\n  int32 a = 1 [(later) = 1];\n}",
    ),
    (
        "declaration",
        "message M { extensions 5 [declaration = { number: 5, full_name: \".a\", type: \"int32\" \
         }]; }\nextend M { int32 a = 5; }",
    ),
    (
        "declaration-broken",
        "message M { extensions 5 [declaration = { number: 5, full_name: \".a\", type: \"int32\" \
         }]; }\nextend M { int64 a = 5; }",
    ),
    (
        "value-rules",
        "import \"buf/validate/validate.proto\";\nmessage M {\n  string a = 1 \
         [(buf.validate.field).string.min_len = 0, features.field_presence = IMPLICIT];\n}",
    ),
    (
        "descriptor-type",
        "import \"google/protobuf/descriptor.proto\";\nmessage M {\n  \
         google.protobuf.FileDescriptorProto a = 1;\n}",
    ),
    ("name-message", "message lower {}"),
    ("name-message-underscore", "message A_B {}"),
    ("name-message-capitals", "message AB2 {}"),
    ("name-field", "message M {\n  int32 aB = 1;\n}"),
    ("name-field-digit", "message M {\n  int32 a_1 = 1;\n}"),
    ("name-field-digit-joined", "message M {\n  int32 a1_b2 = 1;\n}"),
    ("name-field-underscores", "message M {\n  int32 a__b = 1;\n}"),
    ("name-field-first", "message M {\n  int32 _a = 1;\n}"),
    ("name-field-last", "message M {\n  int32 a_ = 1;\n}"),
    ("name-oneof", "message M {\n  oneof Way { int32 a = 1; }\n}"),
    ("name-enum", "enum kind { NONE = 0; }"),
    ("name-value", "enum E { None = 0; }"),
    ("name-value-digit", "enum E { E_1 = 0; }"),
    ("name-package", "package Shop;"),
    ("name-package-part", "package shop.V1;"),
    ("name-package-underscore", "package shop._a;"),
    ("name-package-fits", "package my_shop.v1;"),
    ("name-service", "service desk {}"),
    ("name-method", "message M {}\nservice Desk { rpc get(M) returns (M); }"),
    ("name-extension", "message M { extensions 5; }\nextend M { int32 A = 5; }"),
    (
        "name-legacy-file",
        "option features.enforce_naming_style = STYLE_LEGACY;\nmessage M {\n  int32 aB = 1 \
         [features.field_presence = IMPLICIT];\n}",
    ),
    (
        "name-legacy-message",
        "message M {\n  option features.enforce_naming_style = STYLE_LEGACY;\n  message n { int32 \
         aB = 1; }\n  n N = 1;\n}",
    ),
    (
        "name-legacy-field",
        "message M {\n  map<int32, M> aB = 1 [features.enforce_naming_style = STYLE_LEGACY];\n}",
    ),
    (
        "name-legacy-oneof",
        "message M {\n  oneof Way { option features.enforce_naming_style = STYLE_LEGACY; int32 aB \
         = 1; }\n}",
    ),
    (
        "name-legacy-other-field",
        "message M {\n  int32 a = 1 [features.enforce_naming_style = STYLE_LEGACY]; int32 aB = \
         2;\n}",
    ),
    (
        "name-legacy-ended",
        "option features.enforce_naming_style = STYLE_LEGACY;\nmessage M {\n  option \
         features.enforce_naming_style = STYLE2024;\n  int32 aB = 1;\n}",
    ),
    ("use-top", "import \"visible.proto\";\nmessage M {\n  Top a = 1;\n}"),
    ("use-nested", "import \"visible.proto\";\nmessage M {\n  Top.Inner a = 1;\n}"),
    ("use-nested-export", "import \"visible.proto\";\nmessage M {\n  Top.Shown a = 1;\n}"),
    ("use-local", "import \"visible.proto\";\nmessage M {\n  Hidden a = 1;\n}"),
    ("use-local-enum", "import \"visible.proto\";\nmessage M {\n  Top.Level a = 1;\n}"),
    ("use-export-in-local", "import \"visible.proto\";\nmessage M {\n  Hidden.Shown a = 1;\n}"),
    ("use-local-in-map", "import \"visible.proto\";\nmessage M {\n  map<int32, Hidden> a = 1;\n}"),
    ("use-local-extended", "import \"visible.proto\";\nextend Hidden { int32 a = 5; }"),
    (
        "use-local-in-rpc",
        "import \"visible.proto\";\nservice Desk { rpc Get(Top) returns (Hidden); }",
    ),
    ("use-export-all", "import \"all-exported.proto\";\nmessage M {\n  Wide.Inner a = 1;\n}"),
    ("use-local-all", "import \"all-local.proto\";\nmessage M {\n  Narrow a = 1;\n}"),
];

/// Whole files.
pub(crate) const FIRST_LINES: &[Rule] = &[
    ("2022", "edition = \"2022\";"),
    ("2026", "edition = \"2026\";"),
    ("proto3", "edition = \"proto3\";"),
    ("as-syntax", "syntax = \"2023\";"),
    ("syntax-editions", "syntax = \"editions\";"),
    ("number", "edition = 2023;"),
    ("single-quotes", "edition = '2023';\nmessage M { int32 a = 1; }"),
    ("in-parts", "edition = \"20\" \"24\";\nmessage M { int32 a = 1; }"),
    ("on-lines", "// A comment.\nedition\n=\n\"2023\"\n;\nmessage M { int32 a = 1; }"),
    ("semicolon-missing", "edition = \"2023\"\nmessage M {}"),
    ("alone", "edition"),
    ("value-missing", "edition ="),
    ("second", "package shop;\nedition = \"2023\";"),
    ("twice", "edition = \"2023\";\nedition = \"2023\";"),
    ("and-syntax", "edition = \"2023\";\nsyntax = \"proto3\";"),
    (
        "proto3-uses-local",
        "syntax = \"proto3\";\nimport \"visible.proto\";\nmessage M { Hidden a = 1; }",
    ),
    (
        "proto3-uses-top",
        "syntax = \"proto3\";\nimport \"visible.proto\";\nmessage M { Top a = 1; }",
    ),
    (
        "proto3-uses-closed",
        "syntax = \"proto3\";\nimport \"all-exported.proto\";\nmessage M { Shut a = 1; }",
    ),
    (
        "proto3-uses-option",
        "syntax = \"proto3\";\nimport \"notes.proto\";\nmessage M { int32 a = 1 [(detail) = { \
         zero: 0, inner { plain: 0 } }]; }",
    ),
    ("proto3-export", "syntax = \"proto3\";\nexport message M {}"),
    ("proto3-import-option", "syntax = \"proto3\";\nimport option \"other.proto\";"),
    (
        "proto3-imports-features",
        "syntax = \"proto3\";\nimport \"google/protobuf/go_features.proto\";\nmessage M {}",
    ),
];

/// Files that they can import.
pub(crate) const IMPORTED_EDITIONS: &[Rule] = &[
    (
        "visible.proto",
        "edition = \"2024\";\nmessage Top { message Inner {} export message Shown {} enum Level { \
         LOW = 0; } }\nlocal message Hidden { export message Shown {} extensions 5; }\n",
    ),
    (
        "all-exported.proto",
        "edition = \"2024\";\noption features.default_symbol_visibility = EXPORT_ALL;\nmessage \
         Wide { message Inner {} }\nenum Shut { option features.enum_type = CLOSED; SHUT = 0; }\n",
    ),
    (
        "all-local.proto",
        "edition = \"2024\";\noption features.default_symbol_visibility = LOCAL_ALL;\nmessage \
         Narrow {}\n",
    ),
    (
        "notes.proto",
        "edition = \"2023\";\nimport \"google/protobuf/descriptor.proto\";\nmessage Detail {\n  \
         int32 plain = 1;\n  int32 zero = 2 [features.field_presence = IMPLICIT];\n  Detail inner \
         = 3 [features.message_encoding = DELIMITED];\n  int32 hidden = 4 [retention = \
         RETENTION_SOURCE];\n  int32 of_file = 5 [targets = TARGET_TYPE_FILE];\n}\nextend \
         google.protobuf.FieldOptions {\n  string note = 50001;\n  repeated int32 sizes = \
         50002;\n  int32 draft = 50003 [retention = RETENTION_SOURCE];\n  Detail detail = \
         50004;\n  int32 later = 50005 [feature_support = { edition_introduced: EDITION_2024 \
         }];\n}\n",
    ),
];
