//! `outbox` and `with = ["validate"]` in generated code. Real drivers are in `clients`.

use std::fs;
use std::path::Path;

use crate::support::cli::contains_all;
use crate::support::project::{NOBODY, Project};

const WITH_RULES: &str = "syntax = \"proto3\";\npackage shop.v1;\nimport \
    \"buf/validate/validate.proto\";\nmessage Order { int64 total_cents = 1 \
    [(buf.validate.field).int64.gt = 0]; }\nmessage Note { string text = 1; }\n";

/// For each language: its name, the generated client file, and its validation library.
const LANGUAGES: [(&str, &str, &str); 4] = [
    ("go", "queues.go", "buf.build/go/protovalidate"),
    ("python", "__init__.py", "from protovalidate import"),
    ("rust", "clients.rs", "::qwerq::ValueRules"),
    ("typescript", "queues.ts", "@bufbuild/protovalidate"),
];

fn project(lang: &str) -> Project {
    let project = Project::new(&format!(
        "from = \"proto\"\n\n[[queue]]\nname = \"orders\"\nmessage = \"shop.v1.Order\"\n\n\
         [[queue]]\nname = \"notes\"\nmessage = \"shop.v1.Note\"\n\n[[output]]\nlang = \
         \"{lang}\"\nout = \"queues\"\n"
    ));
    project.write("proto/order.proto", WITH_RULES);
    project.write("go.mod", "module example.com/shop\n");
    project
}

#[test]
fn only_an_output_with_validate_imports_the_library() {
    for (lang, clients, checker) in LANGUAGES {
        let project = project(lang);
        let clients = format!("queues/{clients}");
        project.ok(NOBODY, &[]);
        assert!(!project.read(&clients).contains(checker), "{lang}");

        project.edit("qwerq.toml", "out = \"queues\"", "out = \"queues\"\nwith = [\"validate\"]");
        project.ok(NOBODY, &[]);
        contains_all(&project.read(&clients), &[checker]);
    }
}

#[test]
fn validate_brings_no_library_if_no_contract_has_rules() {
    for (lang, clients, checker) in LANGUAGES {
        let project = project(lang);
        project.edit("qwerq.toml", "shop.v1.Order", "shop.v1.Note");
        project.edit("qwerq.toml", "out = \"queues\"", "out = \"queues\"\nwith = [\"validate\"]");
        project.ok(NOBODY, &[]);
        assert!(!project.read(&format!("queues/{clients}")).contains(checker), "{lang}");
    }
}

#[test]
fn a_python_folder_of_messages_keeps_the_name_outbox() {
    let project = project("python");
    project.write(
        "proto/outbox/event.proto",
        "syntax = \"proto3\";\npackage outbox;\nmessage Event {}\n",
    );
    project.ok(NOBODY, &[]);
    for file in ["queues/__init__.py", "queues/sync.py"] {
        contains_all(&project.read(file), &["\noutbox_ = _Outbox()"]);
    }
}

#[test]
fn all_clients_have_the_statement_of_the_relays_crate() {
    let read = |path: &str| {
        fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path))
            .expect("it is in the repository")
    };
    let statement = format!("\"{}\"", read("cli/outbox/src/insert.sql").trim());
    for file in [
        "go/runtime/outbox_transaction.go",
        "python/runtime/qwerq/outbox.py",
        "rust/runtime/src/publish/outbox.rs",
        "typescript/runtime/src/outbox_insert.ts",
    ] {
        assert!(read(&format!("sdk-templates/{file}")).contains(&statement), "{file}");
    }
}
