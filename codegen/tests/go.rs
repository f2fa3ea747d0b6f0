//! The Go output: its golden tree, its packages, and the schemas that Go cannot express.

use std::{fs, path::Path};

use crate::support::gen_go::{language, runtime};
use qwerq_codegen::{
    contract::{GoOptions, Language, Runtime},
    generate,
    output::OutputFile,
};

/// protoc-gen-go's option `M`: a package elsewhere is imported, one below the module is where its
/// text goes.
#[test]
fn the_files_setting_moves_a_file_or_imports_an_existing_package() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let write = |name: &str, text: &str| {
        fs::write(dir.path().join(name), format!("syntax = \"proto3\";\n{text}")).expect("written")
    };
    write("status.proto", "package google.rpc; message Status { int32 code = 1; }");
    write("money.proto", "package shop.v1; message Money { int64 units = 1; }");
    write(
        "order.proto",
        "package shop.v1; import \"money.proto\"; import \"status.proto\"; message Order { Money \
         price = 1; google.rpc.Status status = 2; }",
    );
    let with = |files: &[(&str, &str)]| {
        let files = files
            .iter()
            .map(|(file, package)| ((*file).to_owned(), (*package).to_owned()))
            .collect();
        let language =
            Language::Go(GoOptions { files, ..GoOptions::of("example.com/shop/queues") });
        generate(&crate::support::request_in(language, dir.path()))
    };
    let output = with(&[
        ("stat*.proto", "google.golang.org/genproto/googleapis/rpc/status"),
        ("money.proto", "example.com/shop/queues/money;cash"),
    ]);
    let output = output.unwrap_or_else(|diagnostics| panic!("{diagnostics}"));
    let files: Vec<String> = output
        .files
        .iter()
        .map(|file| file.path.display().to_string())
        .filter(|path| path.ends_with(".pb.go"))
        .collect();
    assert_eq!(files, ["money/money.pb.go", "shop/v1/order.pb.go"]);

    let order = &output
        .files
        .iter()
        .find(|file| file.path.ends_with("order.pb.go"))
        .expect("just listed")
        .text;
    assert!(order.contains("*cash.Money") || order.contains("*money.Money"), "{order}");
    assert!(
        order.contains("\"google.golang.org/genproto/googleapis/rpc/status\"")
            && order.contains("*status.Status"),
        "{order}"
    );
    for (files, said) in [
        (
            &[("statsu.proto", "example.com/shop/queues/status")][..],
            "`files` has statsu.proto, but the output has no such file",
        ),
        (&[("money.proto", "no path")], "money.proto cannot be the Go package \"no path\""),
        (&[("money.proto", "example.com/shop/queues")], "money.proto cannot be the Go package"),
        (
            &[("money.proto", "example.com/shop/queues/qwerq")],
            "money.proto cannot be the Go package",
        ),
    ] {
        let refused = with(files).expect_err(said).to_string();
        assert!(refused.contains(said), "{refused}");
    }
}

/// The whole output but the runtime, which is the same for everybody. `cargo xtask bless` rewrites
/// it.
#[test]
fn the_golden_tree_is_current() {
    let own = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/go");
    let mut output = generate(&crate::support::request_in(language(), &own.join("in")))
        .unwrap_or_else(|diagnostics| panic!("{diagnostics}"));
    let runtime: Vec<_> =
        output.files.extract_if(.., |file| file.path.starts_with("qwerq")).collect();
    assert!(runtime.iter().all(|file| file.text.starts_with("// Code generated ")
        && file.text.contains("DO NOT EDIT.\n// SPDX-License-Identifier: Apache-2.0\n\n")));
    if std::env::var_os("QWERQ_BLESS").is_some() {
        output.write(&own.join("out")).expect("the golden folder is writable");
        fs::write(own.join("warnings.txt"), format!("{}\n", output.warnings))
            .expect("the golden folder is writable");
    }

    let stale: Vec<String> =
        output.check(&own.join("out")).expect("readable").iter().map(ToString::to_string).collect();
    assert!(stale.is_empty(), "run `cargo xtask bless` and read the diff:\n{}", stale.join("\n"));
    assert_eq!(
        fs::read_to_string(own.join("warnings.txt")).expect("warnings.txt"),
        format!("{}\n", output.warnings)
    );
}

/// The sources of a Go package, as they lie below the runtime in an output.
fn sources(package: &Path, folder: &str) -> Vec<String> {
    let names = fs::read_dir(package)
        .expect("the package")
        .map(|entry| entry.expect("an entry").file_name().into_string().expect("a name"));
    let sources = names.filter(|name| name.ends_with(".go") && !name.ends_with("_test.go"));
    sources.map(|name| Path::new("qwerq").join(folder).join(name).display().to_string()).collect()
}

/// The files of the runtime in an output, sorted.
fn copied(options: GoOptions) -> Vec<OutputFile> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/go/in");
    let mut output =
        generate(&crate::support::request_in(Language::Go(options), &folder)).expect("generates");
    output.files.extract_if(.., |file| file.path.starts_with("qwerq")).collect()
}

fn paths(files: &[OutputFile]) -> Vec<String> {
    files.iter().map(|file| file.path.display().to_string()).collect()
}

/// Every file that a Go program needs is in the list of what is copied, and no test is.
#[test]
fn the_whole_runtime_is_part_of_the_output() {
    let mut wanted =
        [sources(&runtime(), ""), sources(&runtime().join("qwerqtest"), "qwerqtest")].concat();
    wanted.sort();
    let options = GoOptions::of("example.com/shop/queues");
    assert_eq!(paths(&copied(options.clone())), wanted);
    assert!(copied(GoOptions { runtime: Runtime::Package, ..options.clone() }).is_empty());

    wanted.extend(sources(&runtime().join("../otel"), "qwerqotel"));
    wanted.sort();
    let with_hooks = copied(GoOptions { otel: true, ..options });
    assert_eq!(paths(&with_hooks), wanted);
    let hooks = with_hooks
        .iter()
        .find(|file| file.path.ends_with("qwerqotel/hooks.go"))
        .expect("just listed");
    assert!(
        hooks.text.contains("\tqwerq \"example.com/shop/queues/qwerq\"\n")
            && !hooks.text.contains("github.com/jonas"),
        "{}",
        hooks.text
    );

    let version = format!("const Version = \"{}\"", env!("CARGO_PKG_VERSION"));
    assert!(
        fs::read_to_string(runtime().join("dial_options.go")).expect("readable").contains(&version),
        "the runtime's version is another"
    );
}

#[test]
fn colliding_names_are_an_error_that_names_both() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let text = "syntax = \"proto3\";\npackage p;\nmessage A {\n  enum Kind {\n    B = 0;\n  }\n}\n\
        message A_B {}\n";
    fs::write(dir.path().join("clash.proto"), text).expect("written");
    let refused = generate(&crate::support::request_in(language(), dir.path()))
        .expect_err("it would not compile")
        .to_string();
    assert!(
        refused.contains("clash.proto:8:1: value p.A.Kind.B and message p.A_B are both A_B in Go"),
        "{refused}"
    );

    let module = Language::Go(GoOptions::of("no path"));
    let refused = generate(&crate::support::request_in(module, dir.path()))
        .expect_err("no import path")
        .to_string();
    assert!(refused.contains("\"no path\" is not the import path of a Go package"), "{refused}");
}

#[test]
fn a_message_set_is_an_error_since_the_program_would_panic_at_its_start() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let text = "syntax = \"proto2\";\npackage p;\nmessage Set {\n  option message_set_wire_format \
        = true;\n  extensions 4 to max;\n}\n";
    fs::write(dir.path().join("set.proto"), text).expect("written");
    let refused = generate(&crate::support::request_in(language(), dir.path()))
        .expect_err("Go does not know them")
        .to_string();
    assert!(refused.contains("set.proto:3:1: p.Set is a message set"), "{refused}");
}
