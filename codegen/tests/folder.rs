//! A folder of .proto files as the source: what its qwerq.toml says, and what is wrong with it.

use std::{fs, path::Path};

use prost::Message;
use prost_types::FileDescriptorSet;
use qwerq_codegen::{
    config::Config,
    contract::{ContractSource, Language, Request},
    folder, generate,
};

/// What reading a folder of these files says.
fn outcome(files: &[(&str, &str)]) -> String {
    let dir = tempfile::tempdir().expect("a temporary directory");
    for (name, text) in files {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("mkdir");
        fs::write(path, text).expect("write");
    }

    let relative = |text: String| {
        text.replace(&format!("{}/", dir.path().display()), "").replace(&shown(dir.path()), "DIR")
    };
    match folder::read(dir.path(), &[]) {
        Err(diagnostics) => relative(diagnostics.to_string()),
        Ok(folder) => {
            let queues: Vec<String> = folder
                .contracts
                .iter()
                .map(|contract| format!("{}: {}", contract.queue, contract.message_type))
                .collect();
            let roots = folder.types.roots.join(" ");
            relative(format!("{roots} | {}\n{}", queues.join(", "), folder.warnings))
                .trim_end()
                .to_owned()
        }
    }
}

fn shown(path: &Path) -> String {
    path.display().to_string()
}

const ORDER: (&str, &str) = (
    "shop/v1/order.proto",
    "syntax = \"proto3\"; package shop.v1; import \"shop/v1/money.proto\"; message Order { Money \
     m = 1; }",
);
const MONEY: (&str, &str) =
    ("shop/v1/money.proto", "syntax = \"proto3\"; package shop.v1; message Money {}");

#[test]
fn folders_are_read_as_the_snapshot_says() {
    let toml = |text: &'static str| ("qwerq.toml", text);
    let skipped = ("node_modules/x/broken.proto", "not proto");
    let cases = [
        outcome(&[
            ORDER,
            MONEY,
            skipped,
            toml(
                "[[queue]]\nname = \"orders\"\nmessage = \"shop.v1.Order\"\nreply = \
                 \"shop.v1.Money\"\n",
            ),
        ]),
        outcome(&[ORDER, MONEY]),
        outcome(&[("readme.md", "")]),
        outcome(&[
            ORDER,
            MONEY,
            toml(
                "[[queue]]\nname = \"orders\"\nmessage = \"shop.Order\"\n\n[[queue]]\nname = \
                 \"b\"\nmessage = \"shop.v1.Order\"\nreply = \"Money\"\n",
            ),
        ]),
        outcome(&[
            ORDER,
            MONEY,
            toml("[[queue]]\nname = \"orders\"\nmesage = \"shop.v1.Order\"\n"),
        ]),
        outcome(&[ORDER, MONEY, toml("[[queue]\n")]),
        outcome(&[
            ORDER,
            ("a.proto", "syntax = \"proto3\"; mesage A {}"),
            ("b.proto", "syntax = \"proto3\"; message B { C c = 1; }"),
        ]),
    ];
    insta::assert_snapshot!(cases.join("\n----\n"));
}

const QUEUE: &str = "[[queue]]\nname = \"orders\"\nmessage = \"shop.v1.Order\"\n";
const NEW: &str =
    "syntax = \"proto3\"; package shop.v1; message Order { string id = 1; int64 cents = 2; }";
const COMMENTED: &str = "syntax = \"proto3\";\npackage shop.v1;\n// An order.\nmessage Order { \
    int64 cents = 2; string id = 1; }";
const OLD: &str =
    "syntax = \"proto3\"; package shop.v1; message Order { string id = 1; string cents = 2; }";
const OLDER: &str = "syntax = \"proto3\"; package shop.v1; message Order { string id = 1; }";

/// A folder with these files.
fn written(files: &[(&str, &[u8])]) -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a temporary directory");
    for (name, bytes) in files {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("mkdir");
        fs::write(path, bytes).expect("write");
    }
    dir
}

/// The descriptor set of a text, as a build leaves it.
fn image(text: &str) -> Vec<u8> {
    let dir = written(&[("shop/v1/order.proto", text.as_bytes())]);
    qwerq_codegen::compile::compile(
        &dir.path().join("shop/v1/order.proto"),
        &[dir.path().to_owned()],
    )
    .expect("good text")
    .descriptor_set
}

/// The names of the files that a folder's contracts are made of, or what is wrong.
fn contract_files(dir: &Path) -> Result<Vec<Vec<String>>, String> {
    let folder = folder::read(dir, &[]).map_err(|error| error.to_string())?;
    let names = |contract: &ContractSource| {
        let set = FileDescriptorSet::decode(contract.descriptor_set.clone()).expect("a set");
        std::iter::once(contract.queue.clone())
            .chain(set.file.into_iter().map(|file| file.name.expect("a name")))
            .collect()
    };
    Ok(folder.contracts.iter().map(names).collect())
}

#[test]
fn a_missing_folder_is_an_error() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let error =
        folder::read(&dir.path().join("prto"), &[]).expect_err("it is not there").to_string();
    assert!(error.contains("prto: cannot read the folder: "), "{error}");
}

#[test]
fn equal_definitions_are_merged_under_the_files_own_path() {
    let image = image(NEW);
    let dir = written(&[
        ("image.binpb", &image),
        ("order - Copy.proto", COMMENTED.as_bytes()),
        ("shop/v1/order.proto", NEW.as_bytes()),
        ("qwerq.toml", QUEUE.as_bytes()),
    ]);
    assert_eq!(
        contract_files(dir.path()),
        Ok(vec![vec!["orders".to_owned(), "shop/v1/order.proto".to_owned()]])
    );
}

#[test]
fn different_definitions_of_a_queues_message_are_an_error_until_qwerq_toml_decides() {
    for other in [OLD, OLDER] {
        let image = image(other);
        for (name, bytes) in [
            ("shop/v1/order - Copy.proto", other.as_bytes()),
            ("old/order.proto", other.as_bytes()),
            ("image.binpb", &image),
        ] {
            let files = [
                (name, bytes),
                ("shop/v1/order.proto", NEW.as_bytes()),
                ("qwerq.toml", QUEUE.as_bytes()),
            ];
            let dir = written(&files);
            let error = contract_files(dir.path()).expect_err("two definitions");
            assert!(
                error.contains("shop.v1.Order is not the same in ")
                    && error.contains(name)
                    && error.contains("shop/v1/order.proto"),
                "{error}"
            );
            for decision in [
                format!("{QUEUE}proto = \"shop/v1/order.proto\"\n"),
                format!("exclude = [{name:?}]\n{QUEUE}"),
            ] {
                fs::write(dir.path().join("qwerq.toml"), decision).expect("write");
                let folder =
                    folder::read(dir.path(), &[]).unwrap_or_else(|error| panic!("{name}: {error}"));
                let request = Request {
                    language: Language::Rust,
                    contracts: folder.contracts,
                    types: Some(folder.types),
                };
                let output = generate(&request).unwrap_or_else(|error| panic!("{name}: {error}"));
                assert!(
                    output.files.iter().any(|file| file.text.contains("pub cents: i64")),
                    "{name}"
                );
            }
        }
    }
}

#[test]
fn types_that_no_queue_carries_may_grow_and_may_not_contradict_each_other() {
    let paid = "syntax = \"proto3\"; package shop; message Money { int64 cents = 1; } message \
        Paid { Money money = 1; }";
    let refunded = |money: &str| {
        format!(
            "syntax = \"proto3\"; package shop; message Money {{ {money} }} message Refunded {{ \
             Money money = 1; }}"
        )
    };
    let read = |money: &str| {
        let dir = written(&[
            ("paid.proto", paid.as_bytes()),
            ("refunded.proto", refunded(money).as_bytes()),
        ]);
        let folder = folder::read(dir.path(), &[])?;
        generate(&Request {
            language: Language::Rust,
            contracts: folder.contracts,
            types: Some(folder.types),
        })
        .map(|output| {
            (
                output.files.iter().map(|file| file.text.as_str()).collect::<String>(),
                folder.warnings.to_string(),
            )
        })
    };
    let (text, warnings) = read("int64 cents = 1; string currency = 2;").expect("it grew");
    assert!(
        text.contains("pub currency") && text.matches("pub struct Money").count() == 1,
        "{text}"
    );
    assert!(
        warnings.contains("paid.proto has an older version of shop.Money than refunded.proto"),
        "{warnings}"
    );

    let error = read("string cents = 1;").expect_err("it contradicts").to_string();
    assert!(
        error.contains(
            "shop.Money is not the same in paid.proto and in refunded.proto: field \
             shop.Money.cents"
        ),
        "{error}"
    );
}

#[test]
fn two_versions_of_a_file_conflict_unless_one_is_a_superset() {
    let text = |a: &str, b: &str| {
        format!("syntax = \"proto3\"; package shop.v1; message A {{ {a} }} message B {{ {b} }}")
    };
    let short = "string id = 1;";
    let long = "string id = 1; string note = 2;";
    let read = |there: &str, built: &str| {
        let image = image(built);
        folder::read(
            written(&[("image.binpb", &image), ("shop/v1/order.proto", there.as_bytes())]).path(),
            &[],
        )
    };
    let error = read(&text(long, short), &text(short, long))
        .expect_err("each has what the other lacks")
        .to_string();
    assert!(
        error.contains(
            "shop/v1/order.proto and in image.binpb, and neither is a superset of the \
                other"
        ),
        "{error}"
    );
    assert_eq!(
        read(&text(long, long), &text(short, long)).expect("the text has everything").types.roots,
        ["shop/v1/order.proto"]
    );
}

#[test]
fn a_broken_file_that_no_queue_needs_is_a_warning_when_reading_only_queues() {
    let dir = written(&[
        ("order.proto", NEW.as_bytes()),
        ("draft.proto", b"syntax = \"proto3\"; mesage Draft {}"),
        ("qwerq.toml", QUEUE.as_bytes()),
    ]);
    let error = folder::read(dir.path(), &[]).expect_err("every type counts").to_string();
    assert!(error.contains("draft.proto:1:20") && error.contains("`exclude = "), "{error}");
    let config = Config::read(&dir.path().join("qwerq.toml")).expect("good").expect("there");
    let folder = folder::read_queues(dir.path(), &[], &config).expect("the queue's file is good");
    assert_eq!(folder.contracts.len(), 1);
    assert!(
        folder.warnings.to_string().starts_with("warning: ") && folder.warnings.0.len() == 1,
        "{}",
        folder.warnings
    );
}

#[test]
fn a_reply_may_be_anywhere_and_a_service_is_a_queue_for_each_rpc() {
    let question: (&str, &[u8]) = (
        "question.proto",
        b"syntax = \"proto3\"; package shop; message Question { string id = 1; }",
    );
    let answer: (&str, &[u8]) =
        ("answer.proto", b"syntax = \"proto3\"; package shop; message Answer { string text = 1; }");
    let desk: (&str, &[u8]) = (
        "desk.proto",
        b"syntax = \"proto3\"; package shop; import \"answer.proto\"; import \"question.proto\"; \
            service Desk { rpc Ask (Question) returns (Answer); rpc Hear (Question) returns \
            (stream Answer); }",
    );
    let queue = |reply: &str| {
        format!(
            "[[queue]]\nname = \"desk.ask\"\nmessage = \"shop.Question\"\nreply = \"{reply}\"\n"
        )
    };
    let files = |files: &[(&str, &[u8])], toml: &str| {
        contract_files(written(&[files, &[("qwerq.toml", toml.as_bytes())]].concat()).path())
    };
    let names =
        |names: &[&str]| Ok(vec![names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>()]);
    assert_eq!(
        files(&[question, answer], &queue("shop.Answer")),
        names(&["desk.ask", "answer.proto", "question.proto"])
    );
    // The service comes with it, so that clients have its rpcs together.
    assert_eq!(
        files(&[question, answer, desk], &queue("shop.Answer")),
        names(&["desk.ask", "answer.proto", "question.proto", "desk.proto"])
    );

    let empty = "google.protobuf.Empty";
    assert_eq!(
        files(&[question], &queue(empty)),
        names(&["desk.ask", "google/protobuf/empty.proto", "question.proto"])
    );

    let service = "[[queue]]\nservice = \"shop.Desk\"\n";
    assert_eq!(
        files(&[question, answer, desk], service),
        names(&["desk.ask", "answer.proto", "question.proto", "desk.proto"])
    );

    let folder = folder::read(
        written(&[question, answer, desk, ("qwerq.toml", service.as_bytes())]).path(),
        &[],
    )
    .expect("one rpc is left");
    assert!(
        folder.warnings.to_string().contains("rpc Hear of shop.Desk streams"),
        "{}",
        folder.warnings
    );
    let error = files(&[question, answer], &queue("shop.Nothing")).expect_err("there is none");
    assert!(error.contains("no file of the folder defines the reply type shop.Nothing"), "{error}");
}

#[test]
fn a_chain_of_imports_is_not_compiled_repeatedly() {
    const FILES: usize = 1_500;
    let dir = tempfile::tempdir().expect("a temporary directory");
    for at in 0..FILES {
        // The order of the names is not that of the imports.
        let import = if at > 0 { format!("import \"{}.proto\"; ", at - 1) } else { String::new() };
        let text = format!("syntax = \"proto3\"; {import}message M{at} {{}}");
        std::fs::write(dir.path().join(format!("{at}.proto")), text)
            .expect("the folder takes files");
    }
    std::fs::write(dir.path().join("qwerq.toml"), "[[queue]]\nname = \"q\"\nmessage = \"M700\"\n")
        .expect("the folder takes files");
    let folder = qwerq_codegen::folder::read(dir.path(), &[]).expect("good text");
    assert_eq!(folder.types.roots.len(), FILES);
    // The contract has its own imports and nothing else.
    assert_eq!(folder.sources["q"].len(), 701);
}

#[test]
fn a_contract_is_unchanged_when_its_files_must_be_compiled_separately() {
    let order: &[u8] = b"syntax = \"proto3\";\npackage shop.v1;\nimport \"money.proto\";\n// An \
        order.\nmessage Order { Money total = 1 [deprecated = true]; }";
    let money: &[u8] =
        b"syntax = \"proto3\";\npackage shop.v1;\nmessage Money { int64 cents = 1; }";
    let contract = |more: &[(&str, &[u8])]| {
        let files = [
            &[("order.proto", order), ("money.proto", money), ("qwerq.toml", QUEUE.as_bytes())],
            more,
        ]
        .concat();
        let dir = written(&files);
        let config = Config::read(&dir.path().join("qwerq.toml")).expect("good").expect("there");
        let folder =
            folder::read_queues(dir.path(), &[], &config).expect("the queue's files are good");
        (
            folder.contracts[0].descriptor_set.clone(),
            folder.sources["orders"].clone(),
            folder.warnings.0.len(),
        )
    };
    let (together, texts, warnings) = contract(&[]);
    assert_eq!((texts.len(), warnings), (2, 0));

    let broken: &[u8] = b"mesage Draft {}";
    let again: &[u8] =
        b"syntax = \"proto3\";\npackage shop.v1;\nmessage Money { int64 cents = 1; }\n";
    for (name, text, warnings) in [("draft.proto", broken, 1), ("money - Copy.proto", again, 0)] {
        assert_eq!(
            contract(&[(name, text)]),
            (together.clone(), texts.clone(), warnings),
            "{name}"
        );
    }
}
