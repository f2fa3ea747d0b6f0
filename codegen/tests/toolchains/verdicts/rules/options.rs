//! Options of one's own: each text sets options that [`DEFINED`] defines.

use super::Rule;

/// The options.
pub(crate) const DEFINED: &str = r#"syntax = "proto2";
package own;
import "google/protobuf/descriptor.proto";
import "google/protobuf/any.proto";
enum Colour { RED = 0; BLUE = 4; }
message Note {
  optional string text = 1;
  repeated int32 counts = 2;
  optional Colour colour = 3;
  optional Note inner = 4;
  repeated Note notes = 5;
  map<string, int32> sizes = 6;
  optional double weight = 7;
  optional bool is_set = 8;
  optional bytes raw = 9;
  optional google.protobuf.Any any = 10;
  oneof way { int32 by_land = 11; int32 by_sea = 12; }
  optional group Part = 13 { optional int32 a = 1; }
  extensions 100 to 199;
}
message Strict { required int32 id = 1; optional string text = 2; }
extend Note { optional int32 more = 100; repeated Note most = 101; }
extend google.protobuf.FileOptions { optional Note of_file = 50001; }
extend google.protobuf.MessageOptions { optional Note of_message = 50001; }
extend google.protobuf.FieldOptions {
  optional int32 whole = 50001;
  optional uint32 natural = 50002;
  optional int64 long = 50003;
  optional uint64 natural_long = 50004;
  optional float small = 50005;
  optional double real = 50006;
  optional bool flag = 50007;
  optional string text = 50008;
  optional bytes raw = 50009;
  optional Colour colour = 50010;
  optional Note note = 50011;
  repeated int32 wholes = 50012;
  repeated Note notes = 50013;
  optional Strict strict = 50014;
  repeated string texts = 50015;
  optional string for_files = 50016 [targets = TARGET_TYPE_FILE];
  optional string for_fields = 50017 [targets = TARGET_TYPE_FIELD];
  optional sint32 zigzag = 50018;
  optional fixed64 fixed = 50019;
}
extend google.protobuf.OneofOptions { optional Note of_oneof = 50001; }
extend google.protobuf.EnumOptions { optional Note of_enum = 50001; }
extend google.protobuf.EnumValueOptions { optional Note of_value = 50001; }
extend google.protobuf.ServiceOptions { optional Note of_service = 50001; }
extend google.protobuf.MethodOptions { optional Note of_method = 50001; }
extend google.protobuf.ExtensionRangeOptions { optional Note of_range = 50001; }
"#;

/// What stands in the brackets behind a field.
pub(crate) const OPTIONS: &[Rule] = &[
    ("int32", "(own.whole) = 5"),
    ("int32-negative", "(own.whole) = -5"),
    ("int32-highest", "(own.whole) = 2147483647"),
    ("int32-too-high", "(own.whole) = 2147483648"),
    ("int32-lowest", "(own.whole) = -2147483648"),
    ("int32-too-low", "(own.whole) = -2147483649"),
    ("int32-float", "(own.whole) = 5.0"),
    ("int32-text", "(own.whole) = \"5\""),
    ("int32-word", "(own.whole) = five"),
    ("int32-message", "(own.whole) = { }"),
    ("int32-twice", "(own.whole) = 5, (own.whole) = 6"),
    ("int32-part", "(own.whole).a = 5"),
    ("uint32-negative", "(own.natural) = -1"),
    ("uint32-too-high", "(own.natural) = 4294967296"),
    ("uint32-highest", "(own.natural) = 4294967295"),
    ("int64-lowest", "(own.long) = -9223372036854775808"),
    ("int64-too-high", "(own.long) = 9223372036854775808"),
    ("uint64-highest", "(own.natural_long) = 18446744073709551615"),
    ("uint64-too-high", "(own.natural_long) = 18446744073709551616"),
    ("sint32-negative", "(own.zigzag) = -7"),
    ("fixed64-negative", "(own.fixed) = -7"),
    ("float", "(own.small) = 1.5"),
    ("float-whole", "(own.small) = 3"),
    ("float-negative-whole", "(own.small) = -3"),
    ("float-beyond", "(own.small) = 1e40"),
    ("float-infinite", "(own.small) = inf"),
    ("float-no-number", "(own.small) = nan"),
    ("float-minus-infinite", "(own.small) = -inf"),
    ("float-minus-word", "(own.small) = -other"),
    ("double-minus-infinite", "(own.real) = -inf"),
    ("double-infinity", "(own.real) = infinity"),
    ("double-large-whole", "(own.real) = 123456789012345678901234567890"),
    ("double-text", "(own.real) = \"1.5\""),
    ("bool", "(own.flag) = true"),
    ("bool-number", "(own.flag) = 1"),
    ("bool-text", "(own.flag) = \"true\""),
    ("bool-other", "(own.flag) = yes"),
    ("string", "(own.text) = \"a\""),
    ("string-joined", "(own.text) = \"a\" \"b\""),
    ("string-word", "(own.text) = a"),
    ("string-number", "(own.text) = 1"),
    ("string-not-utf8", "(own.text) = \"\\377\""),
    ("bytes-not-utf8", "(own.raw) = \"\\377\""),
    ("bytes-word", "(own.raw) = a"),
    ("enum", "(own.colour) = BLUE"),
    ("enum-unknown", "(own.colour) = GREEN"),
    ("enum-number", "(own.colour) = 4"),
    ("enum-text", "(own.colour) = \"BLUE\""),
    ("enum-path", "(own.colour) = own.BLUE"),
    ("enum-minus", "(own.colour) = -BLUE"),
    ("repeated", "(own.wholes) = 1, (own.wholes) = 2"),
    ("repeated-list", "(own.wholes) = [1, 2]"),
    ("repeated-texts", "(own.texts) = \"a\", (own.texts) = \"b\""),
    // Names.
    ("name-without-package", "(whole) = 5"),
    ("name-with-dot", "(.own.whole) = 5"),
    ("name-unknown", "(own.nothing) = 5"),
    ("name-unknown-package", "(other.whole) = 5"),
    ("name-spaced", "( own . whole ) = 5"),
    ("name-without-brackets", "own.whole = 5"),
    ("name-quoted", "(\"own.whole\") = 5"),
    ("name-empty", "() = 5"),
    ("name-of-message", "(own.Note) = { }"),
    ("name-of-other-kind", "(own.of_message) = { }"),
    ("name-of-extension-of-message", "(own.more) = 5"),
    ("name-then-dot", "(own.note). = 5"),
    // Messages.
    ("message", "(own.note) = { text: \"a\" }"),
    ("message-empty", "(own.note) = { }"),
    ("message-word", "(own.note) = a"),
    ("message-number", "(own.note) = 1"),
    ("message-parts", "(own.note).text = \"a\", (own.note).colour = BLUE"),
    ("message-part-twice", "(own.note).text = \"a\", (own.note).text = \"b\""),
    ("message-part-unknown", "(own.note).nothing = 1"),
    ("message-part-deep", "(own.note).inner.inner.text = \"a\""),
    ("message-part-of-extension", "(own.note).(own.more) = 5"),
    ("message-part-of-extension-without-brackets", "(own.note).more = 5"),
    ("message-part-repeated", "(own.note).counts = 1, (own.note).counts = 2"),
    ("message-part-in-repeated", "(own.note).notes.text = \"a\""),
    ("message-part-wrong", "(own.note).text = 1"),
    ("message-part-oneof", "(own.note).by_land = 1"),
    ("message-part-oneof-both", "(own.note).by_land = 1, (own.note).by_sea = 1"),
    ("message-then-part", "(own.note) = { text: \"a\" }, (own.note).colour = BLUE"),
    ("message-part-then-all", "(own.note).colour = BLUE, (own.note) = { text: \"a\" }"),
    (
        "message-inner-then-part",
        "(own.note).inner = { text: \"a\" }, (own.note).inner.colour = BLUE",
    ),
    ("message-repeated", "(own.notes) = { text: \"a\" }, (own.notes) = { text: \"b\" }"),
    ("message-repeated-part", "(own.notes).text = \"a\""),
    ("message-required", "(own.strict) = { id: 1 }"),
    ("message-required-missing", "(own.strict) = { text: \"a\" }"),
    ("target", "(own.for_fields) = \"a\""),
    ("target-other", "(own.for_files) = \"a\""),
    // The text of messages.
    ("text-field-twice", "(own.note) = { text: \"a\" text: \"b\" }"),
    ("text-field-unknown", "(own.note) = { nothing: 1 }"),
    ("text-field-by-number", "(own.note) = { 1: \"a\" }"),
    ("text-field-wrong", "(own.note) = { text: 1 }"),
    ("text-field-without-colon", "(own.note) = { text \"a\" }"),
    ("text-field-camel", "(own.note) = { isSet: true }"),
    ("text-commas", "(own.note) = { text: \"a\", colour: BLUE }"),
    ("text-semicolons", "(own.note) = { text: \"a\"; colour: BLUE; }"),
    ("text-comma-first", "(own.note) = { , text: \"a\" }"),
    ("text-two-commas", "(own.note) = { text: \"a\",, colour: BLUE }"),
    ("text-joined", "(own.note) = { text: \"a\" 'b' }"),
    ("text-enum-number", "(own.note) = { colour: 4 }"),
    ("text-enum-unknown", "(own.note) = { colour: GREEN }"),
    ("text-enum-unknown-number", "(own.note) = { colour: 5 }"),
    ("text-enum-quoted", "(own.note) = { colour: \"BLUE\" }"),
    ("text-bool-number", "(own.note) = { is_set: 1 }"),
    ("text-bool-letter", "(own.note) = { is_set: t }"),
    ("text-bool-capital", "(own.note) = { is_set: True }"),
    ("text-bool-capitals", "(own.note) = { is_set: TRUE }"),
    ("text-double", "(own.note) = { weight: 1.5f }"),
    ("text-double-infinite", "(own.note) = { weight: -inf }"),
    ("text-double-infinity", "(own.note) = { weight: Infinity }"),
    ("text-double-whole", "(own.note) = { weight: 5 }"),
    ("text-int-hexadecimal", "(own.note) = { counts: 0x10 }"),
    ("text-int-float", "(own.note) = { counts: 1.0 }"),
    ("text-int-too-high", "(own.note) = { counts: 2147483648 }"),
    ("text-list", "(own.note) = { counts: [1, 2, 3] }"),
    ("text-list-empty", "(own.note) = { counts: [] }"),
    ("text-list-comma-last", "(own.note) = { counts: [1, 2,] }"),
    ("text-list-of-singular", "(own.note) = { text: [\"a\"] }"),
    ("text-list-of-messages", "(own.note) = { notes: [{ text: \"a\" }, { text: \"b\" }] }"),
    ("text-list-of-messages-without-colon", "(own.note) = { notes [{ text: \"a\" }] }"),
    ("text-message", "(own.note) = { inner { text: \"a\" } }"),
    ("text-message-colon", "(own.note) = { inner: { text: \"a\" } }"),
    ("text-message-angle", "(own.note) = { inner < text: \"a\" > }"),
    ("text-message-mixed", "(own.note) = { inner { text: \"a\" > }"),
    ("text-message-without-end", "(own.note) = { inner { text: \"a\" }"),
    ("text-angle", "(own.note) = < text: \"a\" >"),
    ("text-map", "(own.note) = { sizes { key: \"a\" value: 1 } sizes { key: \"b\" value: 2 } }"),
    (
        "text-map-key-twice",
        "(own.note) = { sizes { key: \"a\" value: 1 } sizes { key: \"a\" value: 2 } }",
    ),
    ("text-map-without-value", "(own.note) = { sizes { key: \"a\" } }"),
    ("text-oneof-both", "(own.note) = { by_land: 1 by_sea: 2 }"),
    ("text-extension", "(own.note) = { [own.more]: 5 }"),
    ("text-extension-unknown", "(own.note) = { [own.nothing]: 5 }"),
    ("text-extension-without-package", "(own.note) = { [more]: 5 }"),
    ("text-extension-round", "(own.note) = { (own.more): 5 }"),
    ("text-extension-of-message", "(own.note) = { [own.most] { text: \"a\" } }"),
    ("text-any", "(own.note) = { any { [type.googleapis.com/own.Note] { text: \"a\" } } }"),
    ("text-any-unknown", "(own.note) = { any { [type.googleapis.com/own.Nothing] { } } }"),
    ("text-any-fields", "(own.note) = { any { type_url: \"a\" value: \"b\" } }"),
    ("text-group", "(own.note) = { Part { a: 1 } }"),
    ("text-group-lower-case", "(own.note) = { part { a: 1 } }"),
    ("text-comment", "(own.note) = { text: \"a\" # note\n }"),
    ("text-comment-of-proto", "(own.note) = { text: \"a\" // note\n }"),
    ("text-not-utf8", "(own.note) = { text: \"\\377\" }"),
    ("text-bytes-not-utf8", "(own.note) = { raw: \"\\377\" }"),
    ("text-brace-in-text", "(own.note) = { text: \"}\" }"),
    ("text-semicolon-only", "(own.note) = { ; }"),
];

/// Where else options can stand; `@` is what is set.
pub(crate) const PLACES: &[Rule] = &[
    ("file", "option (own.of_file) = @; message M {}"),
    ("message", "message M { option (own.of_message) = @; }"),
    ("field", "message M { optional int32 a = 1 [(own.note) = @]; }"),
    ("map", "message M { map<string, string> a = 1 [(own.note) = @]; }"),
    ("group", "message M { optional group Part = 1 [(own.note) = @] { } }"),
    ("oneof", "message M { oneof way { option (own.of_oneof) = @; int32 a = 1; } }"),
    ("range", "message M { extensions 4 to 5 [(own.of_range) = @]; }"),
    ("extension", "extend own.Note { optional int32 other = 102 [(own.note) = @]; }"),
    ("enum", "enum E { option (own.of_enum) = @; ZERO = 0; }"),
    ("value", "enum E { ZERO = 0 [(own.of_value) = @]; }"),
    ("service", "service Desk { option (own.of_service) = @; }"),
    (
        "method",
        "message M {} service Desk { rpc Take (M) returns (M) { option (own.of_method) = @; } }",
    ),
];

/// What is set there.
pub(crate) const VALUES: &[Rule] = &[
    ("text", "{ text: \"a\" counts: 1 counts: 2 }"),
    ("unknown", "{ nothing: 1 }"),
    ("wrong", "{ text: 1 }"),
    ("number", "1"),
];
