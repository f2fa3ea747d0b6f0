//! `contract infer` for fields that a message may lack: defaults, nulls and optional lists.

use std::fs;

use serde_json::{Value, json};

use crate::infer_models::{PROTO, UNCHANGED, infer_rust, infer_schema, job};
use crate::support::cli::{contains_all, words};
use crate::support::project::{NOBODY, Project};
use crate::support::root;

const ITEMS: &str = "
    #[qwerq::enumeration] enum Level { Low }
    #[qwerq::enumeration] enum Mode { Unspecified, Fast }
    #[qwerq::message] struct Line {}
    #[qwerq::oneof(\"jobs.v1.Job.new\")] enum Target { Url(String) }
    #[derive(Default, qwerq::Field)] struct Count(u32);
    #[derive(qwerq::Field)] struct Id(Uuid);";

const UNFILLED: &str = "warning: `Job.new`: older messages lack it";

/// Returns a closed object whose properties are all required, as zod exports them.
fn object(properties: &Value) -> String {
    let required: Vec<&String> = properties.as_object().expect("an object").keys().collect();
    json!({"properties": properties, "required": required, "additionalProperties": false})
        .to_string()
}

#[test]
fn the_contract_that_the_macros_are_tested_with_is_the_inferred_one() {
    const FILE: &str = "tests/backups/proto/backups.proto";
    let runtime = root().join("sdk-templates/rust/runtime");
    let read = |path: &str| fs::read_to_string(runtime.join(path)).expect("the file exists");
    let project = Project::empty();
    project.write("src/lib.rs", &read("tests/own_types/presence.rs"));
    project.write("tests/backups/qwerq.toml", &read("tests/backups/qwerq.toml"));
    let older =
        "syntax = \"proto3\";\n\npackage backups.v1;\n\nmessage Backup {\n  string name = 1;\n}\n";
    project.write(FILE, older);

    let infer = words("contract infer --rust ../../src --out proto/backups.proto");
    project.run_in("tests/backups", 0, &infer);

    // These two fields are optional only because they were added to their messages later.
    let plain = read(FILE).replace("optional bool private", "bool private");
    assert_eq!(project.read(FILE), plain.replace("optional uint32 files", "uint32 files"));

    let limits = "  optional uint32 files = 1;\n  optional string note = 2;\n";
    project.write(FILE, &read(FILE).replace(limits, ""));
    project.run_in("tests/backups", 0, &infer);
    assert_eq!(project.read(FILE), read(FILE));
    assert_eq!(project.run_in("tests/backups", 0, &infer), UNCHANGED);
}

#[test]
fn a_new_rust_field_gets_presence_or_a_warning_if_older_messages_need_it() {
    for (field, declaration, is_unfilled) in [
        ("#[serde(default)] new: u32", "  uint32 new", false),
        ("#[serde(default)] new: Count", "  uint32 new", false),
        ("#[serde(default)] new: Vec<Id>", "repeated string new", false),
        ("#[serde(default)] new: Option<Id>", "optional string new", false),
        ("#[serde(default)] new: Line", "  Line new", true),
        ("#[serde(default)] new: Mode", "optional Mode new", false),
        ("#[serde(default = \"f\")] new: String", "optional string new", false),
        ("#[serde(default = \"f\")] new: HashMap<u8, u8>", "optional NewMap new", false),
        ("new: Mode", "  Mode new", false),
        ("new: Vec<u8>", "  bytes new", false),
        ("new: Id", "  string new", true),
        ("new: Level", "  Level new", true),
        ("new: Box<Line>", "  Line new", true),
        ("new: SystemTime", "Timestamp new", true),
        ("new: NonZeroU32", "  uint32 new", true),
        ("new: [u8; 4]", "  bytes new", true),
        ("new: Target", "oneof new", true),
        ("#[qwerq(string)] new: IpAddr", "  string new", true),
    ] {
        let project = Project::empty();
        infer_rust(&project, 0, &(job("id: Id") + ITEMS));
        let source = job(&format!("id: Id, {field}")) + ITEMS;
        let printed = infer_rust(&project, 0, &source);

        assert_eq!(printed.contains(UNFILLED), is_unfilled, "{field}: {printed}");
        contains_all(&project.read(PROTO), &[declaration]);
        assert_eq!(infer_rust(&project, 0, &source), UNCHANGED, "{field}");
    }
}

#[test]
fn existing_fields_keep_their_types_even_if_only_the_lock_has_them() {
    let project = Project::empty();
    infer_rust(&project, 0, &job("a: bool, b: Option<u8>, c: Vec<u32>, d: Option<Vec<u32>>"));
    project.exits_with(0, NOBODY, &[]);
    let before = project.read(PROTO);

    let fields = "a: bool, b: Option<u8>, c: Vec<u32>, d: Option<Vec<u32>>";
    let source = format!("#[serde(default = \"f\")] {}", job(fields));
    assert_eq!(infer_rust(&project, 0, &source), UNCHANGED);

    fs::remove_file(project.path(PROTO)).expect("the file exists");
    infer_rust(&project, 0, &source);
    assert_eq!(project.read(PROTO), before);
}

#[test]
fn a_list_that_becomes_optional_is_reported_and_keeps_its_type() {
    let project = Project::empty();
    infer_rust(&project, 0, &job("tags: Vec<String>"));
    let printed = infer_rust(&project, 0, &job("tags: Option<Vec<String>>"));
    contains_all(&printed, &["nothing to change", "warning: `Job.tags`", "a new name"]);
}

#[test]
fn a_new_wrapper_hides_no_type_that_the_message_uses() {
    let project = Project::empty();
    let items = "#[qwerq::message] struct TagsList {}";
    infer_rust(&project, 0, &(job("old: TagsList") + items));
    let source = job("old: TagsList, tags: Option<Vec<String>>") + items;
    infer_rust(&project, 0, &source);

    contains_all(&project.read(PROTO), &["optional TagsDataList tags"]);
    assert_eq!(infer_rust(&project, 0, &source), UNCHANGED);
}

#[test]
fn a_new_property_tells_its_default_from_every_value_that_is_sent() {
    let list = json!({"type": "array", "items": {"type": "string"}});
    for (property, declaration, is_unfilled) in [
        (json!({"type": "integer", "default": 30}), "optional int64 new", false),
        (json!({"allOf": [{"type": "boolean", "default": true}]}), "optional bool new", false),
        (json!({"type": ["string", "null"], "default": null}), "optional string new", false),
        (json!({"type": ["integer", "null"], "default": 30}), "protobuf.Value new", false),
        (json!({"allOf": [list], "default": []}), "repeated string new", false),
        (json!({"allOf": [list], "default": ["a"]}), "protobuf.ListValue new", false),
        (
            json!({"anyOf": [list, {"type": "null"}], "default": null}),
            "protobuf.ListValue new",
            false,
        ),
        (json!({"anyOf": [list, {"type": "null"}], "default": []}), "protobuf.Value new", false),
        (json!({"type": "integer", "minimum": 0}), "  int64 new", false),
        (json!({"type": "integer", "exclusiveMinimum": 0}), "  int64 new", true),
        (json!({"type": "string", "format": "uuid"}), "  string new", true),
        (json!({"enum": ["a", "b"]}), "  string new", true),
        (json!({"properties": {}}), "  New new", true),
        (json!({"allOf": [list], "minItems": 1}), "repeated string new", true),
    ] {
        let project = Project::empty();
        let id = json!({"type": "string", "format": "uuid"});
        assert!(!infer_schema(&project, 0, &object(&json!({"id": id}))).contains("warning"));
        let schema = object(&json!({"id": id, "new": property}));
        let printed = infer_schema(&project, 0, &schema);

        assert_eq!(printed.contains(UNFILLED), is_unfilled, "{property}: {printed}");
        contains_all(&project.read(PROTO), &[declaration]);
        assert_eq!(infer_schema(&project, 0, &schema), UNCHANGED, "{property}");
    }
}

#[test]
fn a_required_property_that_gains_a_default_keeps_its_field() {
    let project = Project::empty();
    let mut properties =
        json!({"fee": {"type": "integer"}, "tags": {"type": "array", "items": {"type": "string"}}});
    infer_schema(&project, 0, &object(&properties));

    properties["fee"]["default"] = json!(500);
    properties["tags"]["default"] = json!(["a"]);
    assert_eq!(infer_schema(&project, 0, &object(&properties)), UNCHANGED);

    // pydantic no longer requires such a property.
    let mut schema = json!({"properties": properties, "additionalProperties": false});
    assert_eq!(infer_schema(&project, 0, &schema.to_string()), UNCHANGED);

    schema["properties"]["fee"] = json!({"type": ["integer", "null"], "default": null});
    schema["properties"]["tags"]["type"] = json!(["array", "null"]);
    infer_schema(&project, 0, &schema.to_string());
    contains_all(&project.read(PROTO), &["optional int64 fee", "repeated string tags"]);
}

#[test]
fn a_property_that_may_be_omitted_tells_that_from_null_and_from_an_empty_list() {
    let project = Project::empty();
    let schema = json!({"additionalProperties": false, "properties": {
        "title": {"type": "string"},
        "note": {"type": ["string", "null"]},
        "tags": {"type": "array", "items": {"type": "string"}},
        "limits": {"type": "object", "additionalProperties": {"type": "integer"}},
        "cc": {"type": "array", "items": {"type": "string"}, "default": []},
    }});
    infer_schema(&project, 0, &schema.to_string());
    contains_all(
        &project.read(PROTO),
        &["optional string title", ".Value note", "ListValue tags", "Struct limits", "string cc"],
    );
    assert_eq!(infer_schema(&project, 0, &schema.to_string()), UNCHANGED);
}

#[test]
fn a_default_factory_of_pydantic_keeps_a_list_typed_and_a_field_plain() {
    let project = Project::empty();
    let mut schema = json!({"title": "Job", "required": ["fee"], "properties": {
        "fee": {"type": "integer"},
        "ids": {"type": "array", "items": {"type": "integer"}},
    }});
    infer_schema(&project, 0, &schema.to_string());
    contains_all(&project.read(PROTO), &["  int64 fee", "repeated int64 ids"]);

    schema["required"] = json!([]);
    assert_eq!(infer_schema(&project, 0, &schema.to_string()), UNCHANGED);
}

#[test]
fn a_member_that_serde_skips_stops_inference_until_the_program_decides() {
    for source in [
        job("#[serde(skip)] password: String"),
        job("#[cfg_attr(feature = \"json\", serde(default, skip_serializing))] password: String"),
        job("#[serde(skip)] new: Option<Target>") + ITEMS,
        "#[qwerq::queue(\"jobs\")] enum Job { Password(#[serde(skip)] String) }".to_owned(),
        "#[qwerq::queue(\"jobs\")] enum Job { #[serde(skip)] Login { key: String } }".to_owned(),
    ] {
        let project = Project::empty();
        contains_all(&infer_rust(&project, 1, &source), &["serde skips it", "#[qwerq(skip)]"]);
        assert!(!project.path(PROTO).exists(), "{source}");
    }

    let project = Project::empty();
    infer_rust(&project, 0, &job("a: bool, #[serde(skip)] #[qwerq(skip)] password: String"));
    assert!(!project.read(PROTO).contains("password"));

    project.edit(PROTO, "bool a = 1;", "bool a = 1;\n  string password = 2;");
    let source = job("a: bool, #[serde(skip)] password: String");
    assert_eq!(infer_rust(&project, 0, &source), UNCHANGED);
}

#[test]
fn a_contract_that_is_inferred_from_scratch_keeps_null_and_has_plain_fields_for_other_defaults() {
    let project = Project::empty();
    let schema = object(&json!({
        "days": {"type": "integer", "default": 30},
        "limit": {"type": ["integer", "null"], "default": 5},
        "tags": {"type": ["array", "null"], "items": {"type": "string"}},
    }));
    let printed = infer_schema(&project, 0, &schema);
    contains_all(&printed, &["`Job.limit`: null differs", "`Job.tags`: null differs"]);
    contains_all(
        &project.read(PROTO),
        &["  int64 days", "protobuf.Value limit", "protobuf.Value tags"],
    );
    assert_eq!(infer_schema(&project, 0, &schema), UNCHANGED);

    let project = Project::empty();
    let source = job("#[serde(default = \"f\")] days: u32");
    infer_rust(&project, 0, &source);
    contains_all(&project.read(PROTO), &["  uint32 days"]);
    assert_eq!(infer_rust(&project, 0, &source), UNCHANGED);
}

#[test]
fn an_own_struct_for_a_message_that_is_named_like_a_wrapper_stays_a_struct() {
    let project = Project::empty();
    project.write("Cargo.toml", "[package]\nname = 'jobs'");
    let source = job("days: Option<Days>")
        + "#[qwerq::message(\"jobs.v1.Job.DaysOrNull\")] struct Days { value: Option<u32> }";
    infer_rust(&project, 0, &source);
    assert_eq!(infer_rust(&project, 0, &source), UNCHANGED);
}
