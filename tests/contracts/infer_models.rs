//! `contract infer --rust` and `--json-schema`: what they write, keep and refuse.

use std::collections::BTreeMap;

use qwerq_codegen::compile::compile;
use qwerq_contracts::message_descriptor;
use serde_json::json;

use crate::support::cli::{contains_all, words};
use crate::support::examples::copy_sources;
use crate::support::project::{NOBODY, Project};
use crate::support::rng::Rng;
use crate::support::root;

pub(crate) const PROTO: &str = "proto/jobs.proto";
pub(crate) const UNCHANGED: &str = "nothing to change\n";

pub(crate) fn infer_rust(project: &Project, exit: i32, source: &str) -> String {
    project.write("src/main.rs", source);
    project.run_in("", exit, &words("contract infer --rust src --out proto/jobs.proto"))
}

pub(crate) fn infer_schema(project: &Project, exit: i32, schema: &str) -> String {
    project.write("job.json", schema);
    let command = "contract infer --json-schema job.json -q jobs --out proto/jobs.proto";
    project.run_in("", exit, &words(command))
}

pub(crate) fn job(fields: &str) -> String {
    format!("#[qwerq::queue(\"jobs\")]\nstruct Job {{ {fields} }}\n")
}

#[test]
fn every_supported_rust_type_is_inferred() {
    let project = Project::empty();
    copy_sources(&root().join("tests/data/existing-types/rust"), project.folder.path());
    let source = project.read("src/main.rs");
    infer_rust(&project, 0, &source);

    assert_eq!(project.read(PROTO), project.read("expected.proto"));
    project.exits_with(0, NOBODY, &[]);
    assert_eq!(infer_rust(&project, 0, &source), UNCHANGED);
}

#[test]
fn edits_by_the_user_survive_with_any_line_ending() {
    const BEFORE: &str = r#"syntax = "proto3";
package shop.v1;
import "buf/validate/validate.proto"; // for the rules

message Job {
    /* Mine. */
    bytes id = 0x2 [(buf.validate.field).bytes = { len: 16 }];
    // Obsolete.
    bool urgent = 3; // };
    sint64 total = 4;
    string note = 1;
    reserved 5 to 6, 100 to max;
}
"#;
    const AFTER: &str = r#"syntax = "proto3";
package shop.v1;
import "buf/validate/validate.proto"; // for the rules
import "google/protobuf/timestamp.proto";

message Job {
    /* Mine. */
    bytes id = 0x2 [(buf.validate.field).bytes = { len: 16 }];
    // In cents.
    sint64 total = 4;
    optional string note = 1;
    reserved 5 to 6, 100 to max;
    optional google.protobuf.Timestamp at = 7;
    // Obsolete.
    // };
    reserved 3;
    reserved "urgent";
}
"#;
    const CONFIG: &str = "# Ours.\n[[queue]]\nname = \"jobs\" # busy\nmax_deliveries = 3\n";
    let source = job(
        "at: Option<SystemTime>,\n/// Theirs.\nid: Uuid,\n/// In cents.\ntotal: money::Cents, note: Option<String>",
    );

    for (mark, ending) in [("", "\n"), ("\u{feff}", "\r\n"), ("", "\r")] {
        let saved = |text: &str| format!("{mark}{}", text.replace('\n', ending));
        let project = Project::new(&saved(CONFIG));
        project.write(PROTO, &saved(BEFORE));
        assert!(!infer_rust(&project, 0, &saved(&source)).contains("warning"));

        assert_eq!(project.read(PROTO), saved(AFTER));
        let config = CONFIG.replace("max_", "message = \"shop.v1.Job\"\nmax_");
        assert_eq!(project.read("qwerq.toml"), saved(&config));
        assert_eq!(infer_rust(&project, 0, &saved(&source)), UNCHANGED);
    }
}

#[test]
fn a_possible_rename_stops_until_the_file_states_it() {
    for (statement, expected) in
        [("string client = 1;", "client = 1"), ("reserved 1; reserved \"user\";", "client = 2")]
    {
        let project = Project::empty();
        infer_rust(&project, 0, &job("user: String"));
        let before = project.read(PROTO);
        let refusal = infer_rust(&project, 1, &job("client: String"));
        contains_all(&refusal, &["#[qwerq(name = \"user\")]", "reserved 1; reserved \"user\";"]);
        assert_eq!(project.read(PROTO), before);
        let advised = job("#[qwerq(name = \"user\")] client: String");
        assert_eq!(infer_rust(&project, 0, &advised), UNCHANGED);

        project.edit(PROTO, "string user = 1;", statement);
        infer_rust(&project, 0, &job("client: String"));
        contains_all(&project.read(PROTO), &[expected]);
    }
}

#[test]
fn a_renamed_variant_keeps_its_message() {
    let project = Project::empty();
    let source = |variant: &str| format!("#[qwerq::queue(\"jobs\")] enum Job {{ {variant} }}");
    infer_rust(&project, 0, &source("User { id: u64, age: u64 }"));
    let renamed = source("Person { age: u64, id: u64 }");
    contains_all(&infer_rust(&project, 1, &renamed), &["may be a rename"]);

    project.edit(PROTO, "user = 1", "person = 1");
    assert_eq!(infer_rust(&project, 0, &renamed), UNCHANGED);
}

#[test]
fn the_lock_protects_the_numbers_of_a_deleted_file() {
    let project = Project::empty();
    infer_rust(&project, 0, &job("a: String, b: HashMap<String, u8>, c: u32, d: bool"));
    project.exits_with(0, NOBODY, &[]);
    std::fs::remove_file(project.path(PROTO)).expect("the file exists");

    infer_rust(&project, 0, &job("e: f64, c: String, b: HashMap<String, u8>, a: String"));
    contains_all(&project.read(PROTO), &["a = 1", "b = 2", "e = 5", "c = 6"]);
}

#[test]
fn a_type_that_cannot_be_seen_is_an_error_with_a_remedy() {
    for (ty, items, remedy) in [
        ("Decimal", "", "#[qwerq(string)]"),
        ("Value", "use toml::Value;", "`toml::Value` is unknown"),
        ("Id", "use other::Id; mod local { type Id = u32; }", "`other::Id` is unknown"),
        ("Duration", "struct Duration { days: u8 }", "add `#[qwerq::message]` to `Duration`"),
        ("Color", "enum Color { Red }", "#[qwerq::enumeration]"),
        ("Option<Vec<Vec<String>>>", "", "#[qwerq(with = module)]"),
        ("A", "type A = B; type B = A;", "is unknown"),
    ] {
        let project = Project::empty();
        let refusal = infer_rust(&project, 1, &(job(&format!("field: {ty}")) + items));
        contains_all(&refusal, &["src/main.rs", "`Job.field`", remedy]);
        assert_eq!(project.files().len(), 1);
    }
}

#[test]
fn types_are_found_through_reexported_modules() {
    for (models, path) in [
        ("pub mod v2; pub use v2::ids;", "crate::models::ids::Id"),
        ("pub mod v2; pub use self::v2::ids as keys;", "models::keys::Id"),
        ("pub mod v2; pub use v2::*; pub use super::*;", "models::models::ids::Id"),
        ("pub mod v2; pub use v2 as latest; pub use latest::ids::*;", "models::Id"),
        ("#[path = \"v2/ids.rs\"] pub mod keys;", "models::keys::Id"),
        ("pub use std::num; pub use a as b; pub use b as a;", "models::num::NonZeroU64"),
    ] {
        let project = Project::empty();
        project.write("src/models/mod.rs", models);
        project.write("src/models/v2/mod.rs", "pub mod ids;");
        project.write("src/models/v2/ids.rs", "#[derive(qwerq::Field)] pub struct Id(u64);");
        infer_rust(&project, 0, &format!("mod models; use {path} as Key; {}", job("key: Key")));
        contains_all(&project.read(PROTO), &["uint64 key"]);
    }
}

#[test]
fn an_annotated_item_is_inferred_or_reported() {
    const ITEM: &str = "#[qwerq::queue(\"mails\")] struct Mail {}";
    const SKIPPED: &str = "skipped the type `Mail` of `mails`";
    let short = ITEM.replace("qwerq::", "");
    for (source, expected) in [
        (format!("use qwerq::*; {short}"), "+ queue mails"),
        (format!("use qwerq::queue; fn f() {{ {short} }}"), "+ queue mails"),
        (format!("mod all {{ pub use qwerq::queue; }} use all::*; {short}"), "+ queue mails"),
        (format!("#[macro_use] extern crate qwerq; {short}"), "+ queue mails"),
        (format!("cfg_if! {{ if #[cfg(unix)] {{ {ITEM} }} }}"), SKIPPED),
        (format!("impl Job {{ fn f() {{ {ITEM} }} }}"), SKIPPED),
        (format!("fn f() {{ if true {{ {ITEM} }} }}"), SKIPPED),
        (format!("const _: () = {{ {ITEM} }};"), SKIPPED),
        (
            "macro_rules! m { ($n:ident) => { #[qwerq::message] pub struct $n {} } }".to_owned(),
            "skipped the type `$n`",
        ),
        ("#[qwerq::queue(MAILS)] struct Mail {}".to_owned(), "skipped `Mail`"),
        ("#[qwerq::message(\"a.b.Mail\")] struct Mail {}".to_owned(), "skipped the types Mail"),
    ] {
        let project = Project::empty();
        infer_rust(&project, 0, &job(""));
        contains_all(&infer_rust(&project, 0, &(job("") + &source)), &[expected]);
    }

    let project = Project::empty();
    contains_all(&infer_rust(&project, 1, &format!("m! {{ {ITEM} }}")), &[SKIPPED]);
    let in_tests = format!("{} m! {{ #[test] fn f() {{ {ITEM} }} }}", job(""));
    assert!(!infer_rust(&project, 0, &in_tests).contains("skipped"));
}

#[test]
fn invalid_queue_and_field_names_are_refused() {
    let project = Project::empty();
    contains_all(&infer_rust(&project, 1, &job("größe: u8")), &["`Job.größe`", "qwerq(name"]);
    let source = job("").replace("jobs", "my jobs");
    contains_all(&infer_rust(&project, 1, &source), &["`my jobs` is not a valid queue name"]);
}

#[test]
fn deeply_nested_rust_is_refused_but_comparisons_and_shifts_are_not() {
    let project = Project::empty();
    for (open, close) in
        [("Box<", ">"), ("HashMap<u8, ", ">"), ("[", "]"), ("&", ""), ("&'a mut *const ", "")]
    {
        let source = job(&format!("a: {}u8{}", open.repeat(5_000), close.repeat(5_000)));
        contains_all(&infer_rust(&project, 1, &source), &["main.rs", "more than 100 levels"]);
    }

    let comparisons = "if a < b {} ".repeat(200);
    let shifts = "a << b, ".repeat(200);
    let source = format!("{} fn f() {{ {comparisons} g({shifts}); }}", job("a: u8"));
    contains_all(&infer_rust(&project, 0, &source), &["+ message Job"]);
}

#[test]
fn a_newtype_that_is_a_map_of_itself_is_refused() {
    let source = job("tree: Tree") + "#[derive(qwerq::Field)] struct Tree(HashMap<String, Tree>);";
    contains_all(&infer_rust(&Project::empty(), 1, &source), &["`Job.tree`", "is unknown"]);
}

#[test]
fn changes_that_could_misread_or_leak_data_are_reported() {
    for (before, after, exit, expected) in [
        ("T(u8, u8, u8)", "T(u8, u8)", 1, "another length"),
        ("A { x: u8 }", "B { x: u8, y: u8 }", 1, "may be a rename"),
        ("A { x: u8 }", "A(String)", 0, "warning: `Job.a` stays"),
        ("A(i64)", "A(f64)", 0, "= `Job.a` stays `int64`"),
        ("A { x: Option<u8> }", "A { x: u8 }", 0, "= `Job.A.x` stays `optional uint32`"),
        ("A", "A { #[serde(skip)] password: String }", 1, "#[qwerq(skip)]"),
    ] {
        let project = Project::empty();
        let source = |variant: &str| format!("#[qwerq::queue(\"jobs\")] enum Job {{ {variant} }}");
        infer_rust(&project, 0, &source(before));
        contains_all(&infer_rust(&project, exit, &source(after)), &[expected]);
    }
}

#[test]
fn an_enum_keeps_its_zero_and_the_numbers_in_the_lock() {
    let project = Project::empty();
    let source =
        |values: &str| format!("{} #[qwerq::enumeration] enum K {{ {values} }}", job("k: K"));
    infer_rust(&project, 0, &source("Low = 0, High = 2"));
    project.exits_with(0, NOBODY, &[]);
    contains_all(&infer_rust(&project, 1, &source("High = 2")), &["needs a value 0"]);

    project.edit(PROTO, "K_HIGH = 2;", "");
    contains_all(&infer_rust(&project, 1, &source("Low = 0, Urgent = 2")), &["which is taken"]);
}

#[test]
fn subsets_and_other_contracts_are_skipped_and_their_types_imported() {
    let project = Project::new(
        "from = \"proto\"\n[[queue]]\nname = \"prices\"\nmessage = \"shop.Money\"\n\
         [[queue]]\nname = \"theirs\"\n",
    );
    project.write("proto/shop/money.proto", "syntax = \"proto3\"; package shop; message Money {}");
    let others = r#"
        #[qwerq::queue("prices")] struct Price {}
        #[qwerq::queue("theirs")] struct Theirs { line: Line }
        #[qwerq::queue("orders", subset)] struct Order { id: Unseen }
        #[qwerq::message] struct Line {}
        #[cfg(test)] mod tests { #[qwerq::queue("test")] struct Test {} }"#;
    let printed = infer_rust(&project, 0, &(job("price: Price") + others));

    contains_all(&printed, &["skipped the queue prices", "queue theirs", "queue orders"]);
    assert!(printed.starts_with("+ message Job\n+ queue jobs\nwrote"), "{printed}");
    contains_all(&project.read(PROTO), &["import \"shop/money.proto\";", "shop.Money price = 1;"]);
}

#[test]
fn random_changes_never_give_a_number_another_meaning() {
    for seed in 0..3 {
        let mut rng = Rng::new(seed);
        let project = Project::empty();
        project.write("Cargo.toml", "[package]\nname = 'jobs'\n");
        let mut ids = vec![0];
        let mut previous = BTreeMap::new();
        let mut used = Vec::new();
        for _ in 0..12 {
            // Adding and removing in one step would be refused as a possible rename.
            if rng.percent(60) {
                let new: Vec<usize> =
                    (0..9).filter(|id| !ids.contains(id) && rng.percent(30)).collect();
                ids.extend(new);
            } else {
                ids.truncate(1 + rng.below(ids.len()));
            }
            rng.shuffle(&mut ids);
            infer_rust(&project, 0, &source_with(&ids));
            assert_eq!(infer_rust(&project, 0, &source_with(&ids)), UNCHANGED, "seed {seed}");

            let current = numbers(&project);
            assert_eq!(current.len(), 4 * ids.len() + 2, "seed {seed}");
            for (name, number) in &current {
                match previous.get(name) {
                    Some(before) => assert_eq!(number, before, "seed {seed}: {name}"),
                    None => assert!(!used.contains(number), "seed {seed}: {name} reuses a number"),
                }
            }
            used.extend(current.values().copied());
            previous = current;
        }
    }
}

/// Returns a struct, an enum with data, a struct variant and a plain enum with these members.
fn source_with(ids: &[usize]) -> String {
    let mut fields = String::new();
    let mut variants = String::new();
    let mut values = String::new();
    for id in ids {
        fields += &format!("f{id}: {},", ["String", "Option<Level>", "Vec<Step>"][id % 3]);
        variants += &format!("V{id}{},", ["", "(u8)", "(u8, bool)", "{ a: f32 }"][id % 4]);
        values += &format!("V{id},");
    }
    format!(
        "{} #[qwerq::message] enum Step {{ {variants} All {{ {fields} }} }}
         #[qwerq::enumeration] enum Level {{ {values} }}",
        job(&fields)
    )
}

/// Compiles the file, and returns the type and number of each member of [`source_with`].
fn numbers(project: &Project) -> BTreeMap<String, (&'static str, i64)> {
    let set = compile(&project.path(PROTO), &[]).expect("it compiles").descriptor_set;
    let job = message_descriptor(&set, "jobs.v1.Job").expect("the job exists");
    let pool = job.parent_pool();

    let mut numbers = BTreeMap::new();
    for name in ["jobs.v1.Job", "jobs.v1.Step", "jobs.v1.Step.All"] {
        for field in pool.get_message_by_name(name).expect("the message exists").fields() {
            numbers.insert(field.full_name().to_owned(), (name, field.number().into()));
        }
    }
    for value in pool.get_enum_by_name("jobs.v1.Level").expect("the enum exists").values() {
        numbers.insert(value.name().to_owned(), ("Level", value.number().into()));
    }
    numbers
}

#[test]
fn a_password_is_masked_unless_the_file_opts_out() {
    let project = Project::empty();
    let before = r#"syntax = "proto3";
package jobs.v1;
message Job {
  optional string old = 1;
  optional string old_key = 2 [json_name = "old_key"];
  optional string shown = 3 [debug_redact = false];
}
"#;
    project.write(PROTO, before);
    let password = json!({"type": "string", "format": "password"});
    let schema = json!({"type": "object", "properties": {
        "old": password, "old_key": password, "shown": password,
        "maybe": {"anyOf": [password, {"type": "null"}]},
        "several": {"type": "array", "items": password},
    }})
    .to_string();

    infer_schema(&project, 0, &schema);
    let fields = [
        "old = 1 [debug_redact = true];",
        "old_key = 2 [json_name = \"old_key\", debug_redact = true];",
        "shown = 3 [debug_redact = false];",
        "maybe = 4 [debug_redact = true];",
        "several = 5 [debug_redact = true];",
    ];
    contains_all(&project.read(PROTO), &fields);
    assert_eq!(infer_schema(&project, 0, &schema), UNCHANGED);
}

#[test]
fn a_changed_schema_updates_the_file_and_reports_each_finding_once() {
    let project = Project::empty();
    let mut schema = json!({"type": "object", "required": ["user_id"], "properties": {
        "user_id": {"type": "string", "description": "Who.\r\nmessage X {}\u{1b}"},
        "size": {"type": ["integer", "string"]},
        "line": {"properties": {"count": {"type": "integer"}}},
    }});
    let printed = infer_schema(&project, 0, &format!("\u{feff}{schema:#}").replace('\n', "\r\n"));
    contains_all(&printed, &["`Job.size`", "Value"]);
    let proto = project.read(PROTO);
    contains_all(&proto, &["// message X", "  string user_id = 3 [json_name = \"user_id\"];"]);
    assert!(!proto.contains('\u{1b}'));

    project.write(PROTO, &proto.replace("Line", "Item").replace("user_id =", "owner ="));
    schema["properties"]["line"]["properties"]["article"] = json!({"type": "string"});
    let printed = infer_schema(&project, 0, &schema.to_string());
    assert_eq!(printed, "+ Job.Item.article = 2\nwrote proto/jobs.proto; next, run `qwer-q gen`\n");

    schema["properties"]["user_id"] = json!({"type": "integer"});
    contains_all(&infer_schema(&project, 0, &schema.to_string()), &["`Job.owner` stays `string`"]);
}

#[test]
fn keys_that_the_schema_allows_and_the_contract_refuses_are_reported() {
    let project = Project::empty();
    let mut schema = json!({"properties": {
        "closed": {"allOf": [{"properties": {}}], "unevaluatedProperties": false},
        "open": {"properties": {}},
    }});
    let printed = infer_schema(&project, 0, &schema.to_string());
    contains_all(&printed, &["leaves `Job`, `Job.Open` open", "additionalProperties"]);
    assert_eq!(infer_schema(&project, 0, &schema.to_string()), UNCHANGED);

    schema["allOf"] = json!([{
        "if": {"required": ["open"]},
        "then": {"properties": {"iban": {}, "open": {}}},
        "else": {"$ref": "#"},
    }]);
    schema["dependentSchemas"] = json!({"open": {"properties": {"bic": {}}}});
    contains_all(
        &infer_schema(&project, 0, &schema.to_string()),
        &["`Job` refuses `bic`, `iban`,"],
    );
}

#[test]
fn remote_references_and_oversized_schemas_are_refused() {
    let mut doubling = json!({"$ref": "#/$defs/0", "$defs": {"25": {"type": "string"}}});
    for level in 0..25 {
        let next = json!({"$ref": format!("#/$defs/{}", level + 1)});
        doubling["$defs"][level.to_string()] = json!({"anyOf": [next, next]});
    }

    for (schema, reason) in [
        (json!({"$ref": "other.json#/a"}), "is not local"),
        (json!({"$ref": "#/$defs/Missing"}), "has no target"),
        (json!({"$ref": "#"}), "64 levels"),
        (json!({"id": 1}), "not a JSON Schema"),
        (json!({"type": "object", "title": "a".repeat(4 << 20)}), "4 MiB"),
        (doubling, "20000 subschemas"),
    ] {
        let project = Project::empty();
        contains_all(&infer_schema(&project, 1, &schema.to_string()), &["job.json", reason]);
        assert_eq!(project.files().len(), 1);
    }
}
