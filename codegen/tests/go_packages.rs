//! Go outputs that import existing packages instead of generating them.

use std::fs;

use qwerq_codegen::contract::{GoOptions, Language};
use qwerq_codegen::generate_with;
use qwerq_codegen::output::Output;
use qwerq_codegen::settings::Settings;

const SOURCES: [(&str, &str); 3] = [
    (
        "acme/money/v1/money.proto",
        r#"syntax = "proto3"; package acme.money.v1;
        option go_package = "example.com/common/cash;moneypb";
        message Money {}"#,
    ),
    (
        "acme/shop/v1/order.proto",
        r#"syntax = "proto3"; package acme.shop.v1; import "acme/money/v1/money.proto";
        message Order { acme.money.v1.Money total = 1; }"#,
    ),
    (
        "qwerq.toml",
        "[[queue]]\nname = \"orders\"\nmessage = \"acme.shop.v1.Order\"\n\
         [[queue]]\nname = \"payments\"\nmessage = \"acme.money.v1.Money\"\n",
    ),
];

fn generate(files: &[(&str, &str)], imports: &[&str]) -> Output {
    let dir = tempfile::tempdir().expect("a temporary directory");
    for (name, text) in SOURCES {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().expect("it is in a folder")).expect("writable");
        fs::write(path, text).expect("writable");
    }

    let files = files.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
    let language = Language::Go(GoOptions { files, ..GoOptions::of("example.com/shop/queues") });
    let mut settings = Settings::default();
    settings.go_imports = imports.iter().map(ToString::to_string).collect();
    generate_with(&crate::support::request_in(language, dir.path()), &settings)
        .unwrap_or_else(|diagnostics| panic!("{diagnostics}"))
}

/// Checks one import line of the clients, and the list of generated message files.
#[track_caller]
fn check(output: &Output, import: &str, generated: &[&str]) {
    let clients = output.files.iter().find(|file| file.path.ends_with("queues.go"));
    let clients = &clients.expect("the output has clients").text;
    assert!(clients.contains(&format!("\t{import}\n")), "{clients}");

    let paths = output.files.iter().map(|file| file.path.display().to_string());
    assert_eq!(paths.filter(|path| path.ends_with(".pb.go")).collect::<Vec<_>>(), generated);
    assert_eq!(output.warnings.to_string(), "");
}

#[test]
fn a_prefix_maps_a_whole_tree() {
    let output = generate(&[("acme/", "example.com/gen")], &[]);
    check(&output, r#"shopv1 "example.com/gen/acme/shop/v1""#, &[]);
    check(&output, r#"moneyv1 "example.com/gen/acme/money/v1""#, &[]);
}

#[test]
fn a_longer_key_wins_over_a_prefix_and_its_import_has_an_alias() {
    let files = [("acme/", "example.com/gen"), ("acme/money/*", "example.com/money/v1")];
    check(&generate(&files, &[]), r#"v1 "example.com/money/v1""#, &[]);
}

#[test]
fn a_go_package_inside_the_mapped_tree_is_used() {
    let output = generate(&[("acme/", "example.com/common")], &[]);
    check(&output, r#"moneyv1 "example.com/common/cash""#, &[]);
}

#[test]
fn an_existing_go_package_is_imported_unless_files_overrides_it() {
    let existing = ["example.com/common/cash"];
    let order = ["acme/shop/v1/order.pb.go"];
    check(&generate(&[], &existing), r#"moneypb "example.com/common/cash""#, &order);

    let output = generate(&[("acme/money/", "example.com/gen/")], &existing);
    check(&output, r#"moneyv1 "example.com/gen/acme/money/v1""#, &order);
}

#[test]
fn a_copy_of_a_file_that_existing_code_imports_gets_a_warning() {
    let warnings = generate(&[("acme/shop/", "example.com/gen")], &[]).warnings.to_string();
    assert!(warnings.contains("add acme/money/v1/money.proto to `files`"), "{warnings}");
}
