//! The TypeScript output against its golden trees, `tests/golden/*/typescript`, and the runtime's
//! generated wire messages.

use std::path::Path;

use prost::Message;
use prost_types::field_descriptor_proto::Type;
use qwerq_codegen::{
    contract::{Language, Request, Runtime, TypeScriptOptions, TypeSource},
    generate, generate_with,
    settings::Settings,
};

use crate::support::{
    assert_golden, cases,
    es::{self, case_request, emit},
    plugin::RawFiles,
    short_descriptor,
};

#[test]
fn golden_trees_are_current() {
    for case in cases() {
        let output = emit(&case_request(&case));
        assert_golden(&output, &case, "typescript", "typescript-warnings.txt");
    }
}

/// The runtime speaks the protocol in messages that this compiler emitted.
#[test]
fn the_runtimes_wire_messages_are_current() {
    // Pages load wire_pb.ts, so what no client says or reads stays out.
    const READ_BY_HAND: [&str; 5] =
        ["SchemaChanged", "PublishAck", "PublishResult", "Deliver", "Progress"];
    let runtime = Path::new(env!("CARGO_MANIFEST_DIR")).join("../sdk-templates/typescript/runtime");
    let files = ["src", "test", "test/support"]
        .into_iter()
        .flat_map(|folder| std::fs::read_dir(runtime.join(folder)).expect("a folder"));
    let written = files
        .map(|file| file.expect("a file").path())
        .filter(|path| path.is_file() && !path.to_string_lossy().ends_with("_pb.ts"));
    let code: String = written
        .map(|path| std::fs::read_to_string(path).expect("a source is text"))
        .filter(|source| !source.contains("wire_management_pb"))
        .collect();
    let named: Vec<_> = code
        .split(|c: char| !c.is_alphanumeric())
        .filter_map(|word| word.strip_suffix("Schema"))
        .collect();
    compare_wire("wire_pb.ts", is_used_by_client, |name| {
        named.contains(&name) && !READ_BY_HAND.contains(&name)
    });
    compare_wire("wire_management_pb.ts", is_used_for_management, |name| {
        MANAGEMENT_FIELDS.iter().any(|(message, _)| *message == name)
    });

    // The broker of `testing` needs the messages that clients read and write by hand.
    compare_wire("wire_broker_pb.ts", is_used_by_client, |name| {
        ["PublishAck", "PublishResult", "Error", "Deliver", "Delivered", "Header", "Progress"]
            .contains(&name)
    });
}

/// Fields that the client has no use for.
const UNUSED_FIELDS: &[(&str, &[&str])] = &[
    ("HelloAck", &["broker_id"]),
    ("PublishItem", &["attachment", "contract"]),
    ("SchemaVersion", &["router", "owner", "token", "rpc_removed"]),
    ("Parts", &["ended"]),
    ("MessageStatusResponse", &["result_version", "published_at_ms", "due_at_ms", "ended_at_ms"]),
    ("QueueOptions", &["groups", "dead_letter_queue", "on_unmatched"]),
    ("QueueUpdate", &["labels", "removed_labels", "changes_mode"]),
    (
        "QueueInfo",
        &[
            "unmatched",
            "unmatched_dropped",
            "records",
            "owner",
            "origin",
            "next_delayed",
            "keys_last_ms",
        ],
    ),
    ("GroupInfo", &["owner"]),
    ("Consume", &["filter"]),
    ("Delivered", &["unique_key"]),
    ("Peek", &["start_at", "filter", "with_copies"]),
    ("Fetched", &["searched", "skipped"]),
    ("DeadLetters", &["error", "filter"]),
    ("Purged", &["searched"]),
    ("Redrive", &["end_seq"]),
    ("Redriven", &["searched", "end_seq"]),
    ("Done", &["dropped", "removed", "repeated"]),
    ("QueueListResponse", &["controls", "labels", "defaults", "declarations"]),
    ("QueueList", &["search", "limit", "mode", "with_setup"]),
    ("SchemaGet", &["fingerprint", "digests_only", "omits_sources", "file_digest"]),
    ("SchemaRegister", &["rules"]),
    (
        "SchemaResponse",
        &[
            "value_rules",
            "rules",
            "rule_warnings",
            "schema_mode",
            "file_digests",
            "source_digests",
            "file",
        ],
    ),
    ("Harm", &["clients", "further_clients", "messages"]),
    ("SchemaClients", &["forgot_clients", "copies", "unlisted_copies"]),
    ("Explanation", &["next"]),
];

/// The messages and fields for managing queues from code, which only typed queues load. No fields
/// means all of them.
const MANAGEMENT_FIELDS: &[(&str, &[&str])] = &[
    ("Control", &["queue", "group", "lane", "pause", "resume"]),
    ("Controlled", &["pause"]),
    ("Controls", &["pause"]),
    ("Done", &["dropped", "removed", "repeated"]),
    ("PublishItem", &["payload", "headers", "ordering_key", "ttl_ms", "lane", "priority"]),
    ("QueueCopy", &[]),
    ("QueueInfo", &["options", "depth", "ready", "delayed", "backing_off", "in_flight"]),
    ("QueueName", &[]),
    ("QueueOptions", &[]),
    (
        "ScheduleInfo",
        &[
            "name",
            "cron",
            "every_ms",
            "tz",
            "missed",
            "message",
            "paused",
            "next",
            "last_run",
            "jitter_ms",
            "from_code",
            "contract_warning",
        ],
    ),
    ("ScheduleList", &[]),
    ("ScheduleListResponse", &[]),
    ("ScheduleName", &[]),
    ("ScheduleSet", &[]),
];

/// Decides by the names of a message and of its field whether the field is generated.
type FieldFilter = fn(&str, &str) -> bool;

fn is_used_by_client(message: &str, field: &str) -> bool {
    !UNUSED_FIELDS.iter().any(|(name, unused)| *name == message && unused.contains(&field))
}

fn is_used_for_management(message: &str, field: &str) -> bool {
    MANAGEMENT_FIELDS
        .iter()
        .all(|(name, used)| *name != message || used.is_empty() || used.contains(&field))
}

/// Removes the unused fields of a message, and the oneofs that are empty then.
fn remove_unused_fields(message: &mut prost_types::DescriptorProto, is_used: FieldFilter) {
    let name = message.name().to_owned();
    message.field.retain(|field| is_used(&name, field.name()));
    let all = std::mem::take(&mut message.oneof_decl);
    for index in message.field.iter_mut().filter_map(|field| field.oneof_index.as_mut()) {
        let oneof = &all[usize::try_from(*index).expect("an index")];
        if message.oneof_decl.last() != Some(oneof) {
            message.oneof_decl.push(oneof.clone());
        }
        *index = i32::try_from(message.oneof_decl.len() - 1).expect("there are few");
    }
}

/// Compares a file of the runtime with the code for some messages of wire.proto, and for those that
/// they contain.
fn compare_wire(file: &str, is_used: FieldFilter, is_wanted: impl Fn(&str) -> bool) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let folder = qwerq_codegen::folder::read(&root.join("proto/proto"), &[])
        .unwrap_or_else(|diagnostics| panic!("{diagnostics}"));
    let mut set = prost_types::FileDescriptorSet::decode(folder.types.descriptor_set.clone())
        .expect("a descriptor set");
    let wire = set.file.last_mut().expect("wire.proto");
    for message in &mut wire.message_type {
        remove_unused_fields(message, is_used);
    }
    let mut wanted: Vec<String> = wire
        .message_type
        .iter()
        .map(|message| message.name().to_owned())
        .filter(|name| is_wanted(name))
        .collect();
    let mut done = 0;
    while let Some(name) = wanted.get(done) {
        let fields = wire
            .message_type
            .iter()
            .filter(|message| message.name() == name)
            .flat_map(|message| &message.field);
        let inner: Vec<_> = fields
            .filter_map(|field| field.type_name().strip_prefix(".qwerq.v1."))
            .map(str::to_owned)
            .collect();
        wanted.extend(inner.into_iter().filter(|name| !wanted.contains(name)).collect::<Vec<_>>());
        done += 1;
    }

    wire.message_type.retain(|message| wanted.iter().any(|name| name == message.name()));
    // A comment is found by its message's place in the file, which has changed. wire.proto has the
    // comments.
    wire.source_code_info = None;
    // Enums are numbers there.
    wire.enum_type.clear();
    for field in wire
        .message_type
        .iter_mut()
        .flat_map(|message| &mut message.field)
        .filter(|field| field.r#type() == Type::Enum)
    {
        field.set_type(Type::Uint32);
        field.type_name = None;
    }

    let short = short_descriptor::short(wire);
    let types = TypeSource { descriptor_set: set.encode_to_vec().into(), ..folder.types };
    let output = generate(&es::request(&TypeScriptOptions::default(), types))
        .unwrap_or_else(|diagnostics| panic!("{diagnostics}"));
    let [wire] = output.files.as_slice() else { panic!("one file") };
    let text = without_comments(&with_descriptor(&wire.text, &short));
    let path = root.join("sdk-templates/typescript/runtime/src").join(file);
    if std::env::var_os("QWERQ_BLESS").is_some() {
        std::fs::write(&path, &text).expect("the runtime's folder is writable");
    }
    let there = std::fs::read_to_string(&path).expect(file);
    assert_eq!(there, text, "{file} is stale: run `cargo xtask bless`");
}

/// A file's text with the short form of its descriptor instead of the usual one.
fn with_descriptor(text: &str, short: &str) -> String {
    let (before, rest) = text.split_once("fileDesc(\"").expect("a descriptor");
    let (_, after) = rest.split_once("\")").expect("the end of a descriptor");
    let imported = "import { fileDesc, messageDesc } from \"@bufbuild/protobuf/codegenv2\";\n";
    assert!(before.contains(imported), "the import of fileDesc");
    let before = before.replace(imported, &imported.replace("fileDesc, ", ""));
    let before = before.replace(
        "from \"@bufbuild/protobuf\";\n",
        "from \"@bufbuild/protobuf\";\n\nimport { wireFile } from \"./wire_file.js\";\n",
    );
    format!("{before}wireFile(`{short}`){after}")
}

/// Removes the comments, which only repeat the declarations, and the spacing within each message.
/// Every project gets a copy of these files.
fn without_comments(text: &str) -> String {
    let mut kept = "// Generated from wire.proto by `cargo xtask bless`.\n".to_owned();
    let mut is_in_type = false;
    for line in text.lines() {
        let is_comment = ["//", "/*", "*"].iter().any(|start| line.trim_start().starts_with(start));
        if is_comment || (is_in_type && line.is_empty()) {
            continue;
        }
        is_in_type = line.ends_with('{') || (is_in_type && line != "};");
        kept += line;
        kept.push('\n');
    }
    kept.replace("\n\nexport const ", "\nexport const ")
        .replace("*/\n  messageDesc", "*/ messageDesc")
}

#[test]
fn output_does_not_depend_on_the_order_of_contracts() {
    for case in cases() {
        let forward = case_request(&case);
        let mut backward = forward.clone();
        backward.contracts.reverse();
        assert_eq!(emit(&forward).files, emit(&backward).files);
    }
}

/// Descriptor sets come from anywhere, and names become code.
#[test]
fn names_that_no_proto_can_hold_are_refused() {
    let with_message = |name: &str, file: &str| {
        let message =
            prost_types::DescriptorProto { name: Some(name.to_owned()), ..Default::default() };
        let file = prost_types::FileDescriptorProto {
            name: Some(file.to_owned()),
            message_type: vec![message],
            ..Default::default()
        };
        let set = RawFiles { file: vec![file.encode_to_vec().into()] };
        let types = TypeSource {
            roots: vec![file.name().to_owned()],
            descriptor_set: set.encode_to_vec().into(),
            ..TypeSource::default()
        };
        generate(&es::request(&TypeScriptOptions::default(), types))
    };
    assert!(with_message("Order", "a/b.proto").is_ok());
    for (name, file, said) in [
        ("A = 1; process.exit(); type B", "a.proto", "is not a valid name in protobuf"),
        ("A", "../a.proto", "cannot be a path in the output folder"),
        ("A", "/a.proto", "cannot be a path in the output folder"),
        ("A", "a\n.proto", "cannot be a path in the output folder"),
    ] {
        let refused = with_message(name, file).expect_err(file).to_string();
        assert!(refused.contains(said), "{refused}");
    }
}

#[test]
fn the_runtime_may_be_a_package() {
    let shop = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/shop");
    let language =
        Language::TypeScript(TypeScriptOptions { runtime: Runtime::Package, ..Default::default() });
    let output = generate(&Request { language, ..case_request(&shop) })
        .unwrap_or_else(|diagnostics| panic!("{diagnostics}"));
    let text = |name: &str| {
        output
            .files
            .iter()
            .find(|file| file.path == Path::new(name))
            .expect("it is emitted")
            .text
            .as_str()
    };
    assert!(text("index.ts").contains("export * from \"qwerq\";"));
    assert!(
        text("queues.ts").contains(
            "import { connectClient, makeOutbox, makeQueue, makeService } from \"qwerq\";"
        )
    );
    assert!(text("queues.ts").contains("// Runtime: the package qwerq 0.3.x"));
    assert!(
        !output.files.iter().any(|file| file.path.starts_with("qwerq")),
        "it is no part of the output"
    );
}

#[test]
fn every_file_is_marked_for_linters_and_the_library_also_for_tsc() {
    let shop = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/shop");
    for ts_nocheck in [false, true] {
        let mut settings = Settings::default();
        settings.ts_nocheck = ts_nocheck;
        let output = generate_with(&case_request(&shop), &settings).expect("the case is valid");

        for file in &output.files {
            let header: Vec<_> = file
                .text
                .lines()
                .take_while(|line| line.is_empty() || line.starts_with('/'))
                .collect();
            let markers =
                ["/* eslint-disable */", "biome-ignore-all lint: generated", "// @ts-nocheck"];
            let counts =
                markers.map(|marker| header.iter().filter(|line| line.contains(marker)).count());
            let is_library = file.path.starts_with("qwerq");
            let expected = [1, 1, usize::from(ts_nocheck || is_library)];
            assert_eq!(counts, expected, "{}", file.path.display());

            let skips_coverage = header.iter().any(|line| line.contains("istanbul ignore file"));
            assert_eq!(skips_coverage, is_library, "{}", file.path.display());
        }
    }
}
