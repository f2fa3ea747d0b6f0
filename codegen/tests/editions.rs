//! Code for text in editions, and for contracts with value rules.

use std::fs;
use std::path::Path;

use qwerq_codegen::compile::compile;
use qwerq_codegen::contract::{GoOptions, Language, Request, Runtime, TypeScriptOptions};
use qwerq_codegen::generate;

use crate::support::request_in;

fn languages() -> [Language; 4] {
    let go = GoOptions { runtime: Runtime::Package, ..GoOptions::of("example.com/shop") };
    let typescript =
        TypeScriptOptions { runtime: Runtime::Package, ..TypeScriptOptions::default() };
    [
        Language::Rust,
        Language::Go(go),
        Language::Python(Runtime::Package),
        Language::TypeScript(typescript),
    ]
}

/// Paths and texts.
fn emitted(request: &Request) -> Vec<(String, String)> {
    let output = generate(request).unwrap_or_else(|diagnostics| panic!("{diagnostics}"));
    output.files.iter().map(|file| (file.path.display().to_string(), file.text.clone())).collect()
}

/// A folder with one file for each queue, which carries the message `NAME.M`.
fn folder(files: &[(&str, &str)]) -> tempfile::TempDir {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let queues: String = files
        .iter()
        .map(|(name, _)| format!("[[queue]]\nname = \"{name}\"\nmessage = \"{name}.M\"\n"))
        .collect();
    fs::write(folder.path().join("qwerq.toml"), queues).expect("writable");
    for (name, text) in files {
        fs::write(folder.path().join(format!("{name}.proto")), text).expect("writable");
    }
    folder
}

#[test]
fn text_gives_the_code_that_the_descriptors_of_protoc_give() {
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/edition/in");
    let folder = tempfile::tempdir().expect("a temporary directory");
    fs::copy(golden.join("edition.proto.txt"), folder.path().join("edition.proto"))
        .expect("writable");
    fs::copy(golden.join("qwerq.toml"), folder.path().join("qwerq.toml")).expect("writable");
    for language in languages() {
        assert_eq!(
            emitted(&request_in(language.clone(), folder.path())),
            emitted(&request_in(language, &golden))
        );
    }
}

const OLD: &str = r#"syntax = "proto3"; package old; import "buf/validate/validate.proto"; import "google/protobuf/descriptor.proto";
    message M { string id = 1 [(buf.validate.field).string.uuid = true]; google.protobuf.FileOptions options = 2; }"#;
const NEW: &str = r#"edition = "2024"; package new; import "google/protobuf/descriptor.proto"; import option "buf/validate/validate.proto";
    message M { repeated int32 ids = 1 [(buf.validate.field).repeated.items.int32 = { in: [1, 2] }]; google.protobuf.FileOptions options = 2; }"#;

#[test]
fn in_a_folder_each_contract_has_the_descriptors_that_it_has_alone() {
    let folder = folder(&[("old", OLD), ("new", NEW)]);
    for contract in request_in(Language::Rust, folder.path()).contracts {
        let alone = compile(&folder.path().join(format!("{}.proto", contract.queue)), &[])
            .expect("good text")
            .descriptor_set;
        assert!(contract.descriptor_set == alone, "{}", contract.queue);
    }
}

#[test]
fn rules_add_no_code_unless_a_file_extends_them() {
    let predefined = r#"edition = "2023"; package own; import "buf/validate/validate.proto";
        extend buf.validate.StringRules { bool sku = 1801 [(buf.validate.predefined).cel = { id: "sku", expression: "this != ''" }]; }
        message M { string id = 1 [(buf.validate.field).string.(sku) = true]; }"#;
    let plain = folder(&[("old", OLD), ("new", NEW)]);
    let extending = folder(&[("own", predefined)]);
    for language in languages() {
        let has_rules = |folder: &Path| {
            emitted(&request_in(language.clone(), folder))
                .iter()
                .any(|(path, _)| path.contains("validate"))
        };
        assert!(!has_rules(plain.path()), "{language:?}");
        // Rust has no extensions.
        assert_eq!(
            has_rules(extending.path()),
            !matches!(language, Language::Rust),
            "{language:?}"
        );
    }
}

#[test]
fn go_gets_the_predefined_rules_of_an_import_with_the_types_of_protovalidate() {
    let rules = r#"syntax = "proto2"; package house; import "buf/validate/validate.proto";
        extend buf.validate.StringRules { optional bool sku = 1801 [(buf.validate.predefined).cel = { expression: "this != 'HOUSE'" }]; }"#;
    let item = r#"syntax = "proto3"; package own; import "buf/validate/validate.proto"; import "house.proto";
        message M { string id = 1 [(buf.validate.field).string.(house.sku) = true]; }"#;
    let folder = folder(&[("own", item)]);
    std::fs::write(folder.path().join("house.proto"), rules).expect("the folder takes files");
    let go = languages()
        .into_iter()
        .find(|language| matches!(language, Language::Go(_)))
        .expect("Go is a language");
    let files = emitted(&request_in(go, folder.path()));
    let text = |name: &str| {
        files
            .iter()
            .find(|(path, _)| path.ends_with(name))
            .map(|(_, text)| text.as_str())
            .unwrap_or_default()
    };
    assert!(
        text("house.pb.go").contains("HOUSE")
            && text("house.pb.go").contains("buf.build/gen/go/bufbuild/protovalidate")
    );
    assert!(text("own.pb.go").contains("/house\"") && text("validate.pb.go").is_empty());
}
