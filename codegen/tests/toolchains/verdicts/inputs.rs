//! The inputs: every rule of the table at every place where it can stand.

use std::collections::{BTreeMap, BTreeSet};

use qwerq_contracts::bundled;

use super::rules::{
    editions::{FEATURE_PLACES, FEATURES, FIRST_LINES, IMPORTED_EDITIONS, OF_EDITIONS},
    enums::ENUMS,
    extensions::EXTENSIONS,
    fields::FIELDS,
    files::{FILES, IMPORTED},
    messages::MESSAGES,
    options::{DEFINED, OPTIONS, PLACES, VALUES},
    services::SERVICES,
    words::WORDS,
};

/// The name of the root file.
pub(crate) const ROOT: &str = "m.proto";

/// A root file and all that it can import.
pub(crate) struct Input {
    /// `messages/number-zero/nested/proto3`.
    pub(crate) name: String,
    pub(crate) files: BTreeMap<String, String>,
}

impl Input {
    /// `messages/number-zero`: the table and the rule.
    pub(crate) fn rule(&self) -> &str {
        Input::rule_of(&self.name)
    }

    pub(crate) fn rule_of(name: &str) -> &str {
        name.match_indices('/').nth(1).map_or(name, |(end, _)| &name[..end])
    }
}

/// Where a rule stands: a name, and the text around it, in which `@` is the rule.
type Place = (&'static str, &'static str);

const OF_MESSAGES: &[Place] =
    &[("outside", "message M {\n@\n}"), ("nested", "message Outer {\n  message M {\n@\n  }\n}")];
const OF_MESSAGES_IN_PROTO2: &[Place] = &[
    ("group", "message Outer {\n  repeated group M = 1 {\n@\n  }\n}"),
    (
        "group-in-extension",
        "message Open { extensions 5; }\nextend Open {\n  optional group M = 5 {\n@\n  }\n}",
    ),
];

const KINDS: &str = "\nenum Kind { ZERO = 0; ONE = 1; }\nmessage Part {}";
const OF_FIELDS: &[Place] = &[
    ("singular", "message M {\n  %# a = 1 @;\n}"),
    ("repeated", "message M {\n  repeated # a = 1 @;\n}"),
    ("in-oneof", "message M {\n  oneof way {\n    # a = 1 @;\n  }\n}"),
    ("in-map", "message M {\n  map<int32, #> a = 1 @;\n}"),
];
const OF_FIELDS_IN_PROTO2: &[Place] = &[
    ("extension", "message M { extensions 5; }\nextend M {\n  optional # a = 5 @;\n}"),
    ("required", "message M {\n  required # a = 1 @;\n}"),
];

const OF_ENUMS: &[Place] = &[
    ("outside", "enum Kind {\n@\n}\nmessage M { %Kind kind = 1; }"),
    ("nested", "message M {\n  enum Kind {\n@\n  }\n  repeated Kind kinds = 1;\n}"),
];

const OPEN: &str = "message M {}\nenum Kind { ZERO = 0; }\nmessage Open { optional int32 a = 1; \
    extensions 100 to 199; }\nmessage Wide { extensions 100 to max; }\nmessage Set { option \
    message_set_wire_format = true; extensions 4 to max; }\nmessage Declared { extensions 4 to 6 \
    [declaration = { number: 4, full_name: \".declared\", type: \"int32\" }, declaration = { \
    number: 6, reserved: true }]; }\n";

/// All of them, each name once.
pub(crate) fn all() -> Vec<Input> {
    let mut inputs = Inputs::default();
    for syntax in ["proto2", "proto3", "2023", "2024"] {
        let more = |places: &'static [Place]| if syntax == "proto2" { places } else { &[] };
        for (rule, text) in MESSAGES {
            for (place, around) in OF_MESSAGES.iter().chain(more(OF_MESSAGES_IN_PROTO2)) {
                inputs.add(&["messages", rule, place, syntax], syntax, &around.replace('@', text));
            }
        }
        for (rule, text) in FIELDS {
            let (kind, options) = text.split_once(' ').expect("a type and options");
            for (place, around) in OF_FIELDS.iter().chain(more(OF_FIELDS_IN_PROTO2)) {
                let text = around.replace('#', kind).replace('@', options) + KINDS;
                inputs.add(&["fields", rule, place, syntax], syntax, &text);
            }
        }
        for (rule, text) in ENUMS {
            for (place, around) in OF_ENUMS {
                inputs.add(&["enums", rule, place, syntax], syntax, &around.replace('@', text));
            }
        }
        for (rule, text) in SERVICES {
            let text =
                format!("message M {{}}\nenum Kind {{ ZERO = 0; }}\nservice Desk {{\n{text}\n}}");
            inputs.add(&["services", rule, syntax], syntax, &text);
        }
        for (rule, text) in WORDS {
            inputs.add(&["words", rule, syntax], syntax, text);
        }
    }
    for (rule, text) in EXTENSIONS {
        inputs.add(&["extensions", rule, "outside"], "proto2", &format!("{OPEN}{text}"));
        inputs.add(
            &["extensions", rule, "nested"],
            "proto2",
            &format!("{OPEN}message Around {{\n{text}\n}}"),
        );
    }
    for (rule, text) in FILES {
        inputs.file(&["files", rule], &deep(text).unwrap_or_else(|| (*text).to_owned()));
    }
    let own = |text: &str| format!("import \"own.proto\";\n{text}");
    for (rule, text) in OPTIONS {
        inputs.add(
            &["options", rule],
            "proto2",
            &own(&format!("message M {{\n  optional int32 a = 1 [{text}];\n}}")),
        );
    }
    for (place, around) in PLACES {
        for (rule, text) in VALUES {
            inputs.add(&["options", place, rule], "proto2", &own(&around.replace('@', text)));
        }
    }
    add_editions(&mut inputs);
    inputs.0
}

fn add_editions(inputs: &mut Inputs) {
    for edition in ["2023", "2024"] {
        for (rule, option) in FEATURES {
            let language = ["go", "cpp", "java"]
                .into_iter()
                .find(|language| option.contains(&format!("pb.{language}")));
            let import = language
                .map(|language| format!("import \"google/protobuf/{language}_features.proto\";\n"))
                .unwrap_or_default();
            for (place, around) in FEATURE_PLACES {
                inputs.add(
                    &["features", rule, place, edition],
                    edition,
                    &format!("{import}{}{KINDS}", around.replace('@', option)),
                );
            }
        }
        for (rule, text) in OF_EDITIONS {
            inputs.add(&["editions", rule, edition], edition, text);
        }
    }
    for (rule, text) in FIRST_LINES {
        inputs.file(&["first-lines", rule], text);
    }
}

#[derive(Default)]
struct Inputs(Vec<Input>);

impl Inputs {
    fn add(&mut self, name: &[&str], syntax: &str, text: &str) {
        let label = if syntax == "proto2" { "optional " } else { "" };
        let word = if syntax.starts_with("proto") { "syntax" } else { "edition" };
        self.file(name, &format!("{word} = \"{syntax}\";\n{}\n", text.replace('%', label)));
    }

    fn file(&mut self, name: &[&str], text: &str) {
        let mut files = BTreeMap::from([(ROOT.to_owned(), text.to_owned())]);
        let mut waiting = BTreeSet::from([text.to_owned()]);
        while let Some(text) = waiting.pop_first() {
            // Strings that follow each other are one name.
            let text = text.replace("\" \"", "");
            // protoc does not have validate.proto.
            let more = [
                ("own.proto", DEFINED),
                (bundled::VALIDATE, bundled::text(bundled::VALIDATE).expect("it is bundled")),
            ];
            for (name, imported) in IMPORTED.iter().chain(IMPORTED_EDITIONS).copied().chain(more) {
                if text.contains(name) && !files.contains_key(name) {
                    files.insert(name.to_owned(), imported.to_owned());
                    waiting.insert(imported.to_owned());
                }
            }
        }
        self.0.push(Input { name: name.join("/"), files });
    }
}

/// `DEEP 3`: three messages in each other.
fn deep(text: &str) -> Option<String> {
    let depth: usize = text.strip_prefix("DEEP ")?.parse().ok()?;
    let open: String = (0..depth).map(|at| format!("message M{at} {{\n")).collect();
    Some(format!("syntax = \"proto3\";\n{open}{}", "}\n".repeat(depth)))
}
