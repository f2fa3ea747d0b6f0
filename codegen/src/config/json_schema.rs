//! The JSON Schema of `qwerq.toml`, for editors. `docs/qwerq.schema.json` is its committed form.
//!
//! It describes keys and value formats. `qwer-q apply` does the checks that need a contract or a
//! broker.

use qwerq_proto::PRIORITY_MAX;
use qwerq_proto::controls::INHERIT;
use qwerq_proto::queue_option::{QueueOption, ValueKind};
use serde_json::{Map, Value, json};

use super::keys::{Section, Shape};

/// One or more numbers with units, such as `1m30s`.
const SPAN: &str = "\\+?(([0-9]+(\\.[0-9]*)?|\\.[0-9]+)(ns|us|\u{b5}s|\u{3bc}s|ms|s|m|h|d))+";

/// The schema as text. It uses only keywords of draft 4, which editors of TOML read.
#[must_use]
pub fn json_schema() -> String {
    let one_or_more = json!({ "type": ["string", "array"], "items": { "type": "string" } });
    let output = json!({
        "type": "object",
        "additionalProperties": false,
        "required": ["lang", "out"],
        "properties": {
            "lang": word(&["go", "java", "proto", "python", "rust", "typescript", "ts"], "The language."),
            "out": text("The folder for the generated code."),
            "import_suffix": word(&["js", "ts", "none"], "TypeScript: the file extension used in import paths."),
            "erasable_syntax": { "type": "boolean", "description": "TypeScript: generate enums as constant objects, so that Node can run the files without compiling them." },
            "module": text("Go and proto: the Go import path of `out`. Needed only if it cannot be \
                derived from a go.mod."),
            "java_package": text("Java and proto: the Java package of the services. Default: \
                queues."),
            "strict": flag("Make unknown keys, missing fields and undeclared groups compile \
                errors. Defaults to true."),
            "ts_nocheck": flag("TypeScript: mark the generated files with @ts-nocheck."),
            "files": table(&shape(Shape::Text), "Maps .proto files to their existing code. A key \
                is a file, a pattern with *, or a prefix that ends in /."),
            "go_packages": word(&["auto", "import", "copy"], "Go: whether the packages that \
                go_package names are imported, or copied into the output."),
            "extern_path": table(&shape(Shape::Text), "Rust: maps protobuf paths to existing \
                types or modules, as in prost-build."),
            "type_attribute": table(&one_or_more, "Rust: attributes for types, by protobuf path."),
            "field_attribute": table(&one_or_more, "Rust: attributes for fields, by protobuf \
                path."),
            "router_error_type": flag("Rust: let the handlers of a job router choose their error \
                type."),
            "queues": texts("The queues to generate clients for; * is a wildcard. Default: all."),
            "subset": {
                "type": "object",
                "additionalProperties": { "type": "array", "items": { "type": "string" } },
                "description": "All languages but Rust: for each queue, the fields that its \
                    consumers read.",
            },
            "runtime": word(&["copy", "package"], "Go, Python and TypeScript: whether the client \
                runtime is copied into the output or imported as a package."),
            "with": {
                "type": "array",
                "items": { "enum": ["otel", "validate"] },
                "description": "Optional features. validate: check value rules in the client. \
                    otel (Go only): OpenTelemetry hooks.",
            },
        },
    });
    let infer = json!({
        "type": "object",
        "additionalProperties": false,
        "required": ["out"],
        "properties": {
            "rust": described(one_or_more.clone(), "The Rust files and folders whose types have \
                qwerq attributes."),
            "json_schema": text("A JSON Schema file, such as one from zod or pydantic."),
            "out": text("The .proto file to create or update."),
            "queue": text("With `json_schema`: the queue to declare."),
            "message": text("With `json_schema`: the name of the message."),
            "package": text("The protobuf package of a new file."),
        },
    });
    let schema = json!({
        "$schema": "http://json-schema.org/draft-04/schema#",
        "title": "qwerq.toml",
        "type": "object",
        "additionalProperties": false,
        "properties": {
            "owner": text("The team that owns the queues and groups that this file declares."),
            "from": described(one_or_more, "The folder of .proto files, a list of folders, or an \
                image built by buf or protoc."),
            "include": texts("Additional folders to search for imports."),
            "exclude": texts("Files and folders under `from` to skip; * is a wildcard."),
            "infer": { "type": "array", "items": infer, "description": "The models from which `gen` and `dev` update .proto files." },
            "output": { "type": "array", "items": output, "description": "The code to generate, with one entry per output folder." },
            "queue": { "type": "array", "items": section(Section::Queue), "description": "The queues." },
        },
    });
    format!("{schema:#}\n")
}

fn text(description: &str) -> Value {
    json!({ "type": "string", "description": description })
}

fn texts(description: &str) -> Value {
    json!({ "type": "array", "items": { "type": "string" }, "description": description })
}

fn word(words: &[&str], description: &str) -> Value {
    json!({ "enum": words, "description": description })
}

fn flag(description: &str) -> Value {
    json!({ "type": "boolean", "description": description })
}

fn table(values: &Value, description: &str) -> Value {
    described(json!({ "type": "object", "additionalProperties": values }), description)
}

fn section(section: Section) -> Value {
    let mut properties = Map::new();
    for key in section.keys() {
        properties.insert(key.name.to_owned(), described(shape(key.shape), key.sentence));
    }
    for (key, option) in section.options() {
        let sentence =
            option.sentence_naming(|other| other.flag.unwrap_or(other.name).replace('-', "_"));
        let schema = match section {
            Section::Queue => {
                described(values(option), &format!("{sentence} Default: {}.", option.default))
            }
            _ => described(
                json!({ "anyOf": [values(option), { "enum": [INHERIT] }] }),
                &format!("{sentence} Default: the queue's."),
            ),
        };
        properties.insert(key, schema);
    }

    let mut schema =
        json!({ "type": "object", "additionalProperties": false, "properties": properties });
    let needs = |key: &str| json!({ "required": [key] });
    match section {
        Section::Queue => schema["anyOf"] = json!([needs("name"), needs("service"), needs("jobs")]),
        Section::Group => schema["required"] = json!(["name"]),
        Section::Schedule => {
            (schema["required"], schema["oneOf"]) =
                (json!(["name"]), json!([needs("cron"), needs("every")]))
        }
    }
    schema
}

fn described(mut schema: Value, description: &str) -> Value {
    schema["description"] = description.into();
    schema
}

fn shape(shape: Shape) -> Value {
    match shape {
        Shape::Text => json!({ "type": "string" }),
        Shape::Word(words) => json!({ "enum": words }),
        Shape::Duration => duration(&format!("0|{SPAN}")),
        Shape::Approvals => {
            let pattern = r"^\s*(([0-9a-fA-F]{12,64}|[\w.:-]+:[0-9a-fA-F]{16})(\s+|$))*$";
            let one = json!({ "type": "string", "pattern": pattern });
            json!({ "type": ["string", "array"], "pattern": pattern, "items": one })
        }
        Shape::Priority => json!({ "type": "integer", "minimum": 0, "maximum": PRIORITY_MAX }),
        Shape::Body => json!({ "type": ["object", "string"] }),
        Shape::Headers => json!({ "type": "object", "additionalProperties": { "type": "string" } }),
        Shape::Attributes => {
            json!({ "type": "object", "additionalProperties": { "type": ["string", "integer", "boolean"] } })
        }
        Shape::Tables(of) => json!({ "type": "array", "items": section(of) }),
    }
}

/// Text of this form, or the number 0.
fn duration(pattern: &str) -> Value {
    json!({ "type": ["string", "integer"], "pattern": format!("^({pattern})$"), "minimum": 0, "maximum": 0 })
}

fn values(option: &QueueOption) -> Value {
    let number_or = |least: u8, pattern: &str| json!({ "type": ["integer", "string"], "minimum": least, "pattern": format!("^({pattern})$") });
    let text = |pattern: &str| json!({ "type": "string", "pattern": format!("^({pattern})$") });
    match option.kind {
        ValueKind::Word(_) => json!({ "enum": option.kind.words().collect::<Vec<_>>() }),
        ValueKind::Compatibility => {
            text("(none|wire|wire-json|source)(,(backward|forward|full)(,(last|all))?)?")
        }
        ValueKind::Count => number_or(1, "[0-9]+"),
        ValueKind::CountOrNone => number_or(1, "none|[0-9]+"),
        ValueKind::CountOrAuto => number_or(1, "auto|[0-9]+"),
        ValueKind::Duration => duration(&format!("0|{SPAN}")),
        ValueKind::DurationAboveZero => text(SPAN),
        ValueKind::DurationOrNone => duration(&format!("none|0|{SPAN}")),
        ValueKind::DurationOrAuto => duration(&format!("auto|0|{SPAN}")),
        ValueKind::Backoff => duration(&format!("none|(0|{SPAN})(\\.\\.(0|{SPAN}))?")),
        ValueKind::Size => number_or(0, "[0-9]+(KiB|MiB|GiB|TiB)?"),
        ValueKind::SizeOrAuto => number_or(0, "auto|[0-9]+(KiB|MiB|GiB|TiB)?"),
        ValueKind::FieldPath => text("[A-Za-z0-9_]+(\\.[A-Za-z0-9_]+)*"),
        ValueKind::QueueName => text("[A-Za-z0-9][A-Za-z0-9._-]{0,250}"),
        ValueKind::Rate => text(&format!("none|[0-9]+ */ *(ms|s|m|h|d|{SPAN})")),
    }
}
