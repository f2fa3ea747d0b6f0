//! Where the compiler and protoc do not agree about a text.

/// A rule of the table, and why.
pub(crate) const DIFFERENCES: &[(&str, &str)] = &[
    ("fields/default-string-not-utf8", NOT_UTF8),
    ("messages/json-name-not-utf8", NOT_UTF8),
    ("options/string-not-utf8", NOT_UTF8),
    ("options/text-not-utf8", NOT_UTF8),
    ("words/text-not-utf8", NOT_UTF8),
    ("words/text-escape-unicode-beyond", NOT_UTF8),
    ("words/text-escape-unicode-lone-surrogate", NOT_UTF8),
    (
        "extensions/of-message-set-high",
        "The libraries that read payloads know no field numbers beyond 536870911.",
    ),
    (
        "files/extension-of-import-taken",
        "Two extensions of one number cannot be told apart in a payload; protoc only warns when \
         they are in two files.",
    ),
    (
        "options/float-infinite",
        "The library that reads options takes `inf` as a word; `1e999` says the same.",
    ),
    ("options/float-no-number", "The library that reads options takes `nan` as a word."),
    (
        "options/text-extension-without-package",
        "The library that reads options wants the full name of an extension in a message's text.",
    ),
    (
        "options/text-group-lower-case",
        "The library that reads options wants the name of a group as it is declared.",
    ),
    (
        "options/text-enum-unknown-number",
        "The number of an enum's value in a message's text is taken as it is.",
    ),
    (
        "options/message-required-missing",
        "A message that is the value of an option may lack required fields.",
    ),
];

const NOT_UTF8: &str =
    "A descriptor set with a string that is not UTF-8 cannot be read by most libraries.";
